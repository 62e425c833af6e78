//! Gives a shard group other buckets while it is in use (rule G6).
//!
//! 1. The tables are copied from a snapshot into storage that the catalog does not name.
//! 2. The copy catches up with the writers, in rounds that get shorter.
//! 3. The tables are locked and held, and a last round follows the barrier.
//! 4. One change of the catalog gives all tables their copies.

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::large::ahead::ahead_key;
use quorate_kvclient::{Txn, runtime};
use quorate_planner::catalog::store::impact::LockSet;
use quorate_planner::catalog::stream_records::StreamRecord;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, ObjectId, Work};
use quorate_planner::ddl::Step;
use quorate_planner::ddl::tables::buckets::{BucketChange, BucketCopy};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::{KvTxn as _, LockStrength, RowLock, Span, TableMode};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::Bucket;

use super::changer::SchemaChanger;
use super::group_copy::GroupCopy;
use super::step_locks::{Locker, StepLock};
use crate::config::ANNOUNCE_TIMEOUT;
use crate::{jobs, statistics};

/// Writers may be stopped after a round that was this short.
const SHORT_ROUND: Duration = Duration::from_millis(100);

/// The time between two rounds while the locks are awaited.
const LOCK_WAIT_ROUND: Duration = Duration::from_secs(1);

/// Cleans up after a change that has failed, or whose statement is dropped.
struct Unpublished {
    changer: Option<Arc<SchemaChanger>>,
    held: Vec<ObjectId>,
}

impl Drop for Unpublished {
    fn drop(&mut self) {
        let Some(changer) = self.changer.take() else { return };
        let held = std::mem::take(&mut self.held);
        runtime::spawn_if_running(async move {
            for table in held {
                changer.roll_back(Work::Held(table)).await;
            }
            // Only the search can tell whether a commit with an unknown outcome has published it.
            changer.suspect_leak();
        });
    }
}

/// The part of the publishing transaction that lies outside the catalog. The transaction has the
/// turn, which the search for garbage needs too.
///
/// # Errors
/// `40001` if that search may have freed the copy (rule I5).
pub(super) async fn add_to_publication(
    txn: &Txn,
    catalog: &CatalogSnapshot,
    copy: &BucketCopy,
) -> SqlResult<()> {
    let searched = Span::new(ahead_key(), [&ahead_key()[..], &[0]].concat());
    if txn.committed_since(searched, copy.began).await?.is_none_or(|writes| !writes.is_empty()) {
        let message = "the copy of the shard group was given up while this node did not answer";
        return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
    }
    let tables = copy.change.members.iter().filter_map(|member| catalog.table_by_id(member.id));
    for table in tables.filter(|table| table.is_publishable()) {
        let database = catalog.database_id(table.name.database());
        let record = StreamRecord::Rewritten(table.id);
        txn.write(record.put(database, &table.storage_id.0.to_be_bytes()))?;
    }
    Ok(())
}

impl SchemaChanger {
    /// Keeps other schema changes from the tables of a group, until the session's locks end.
    pub(super) async fn lock_group(change: &BucketChange, locker: &Locker) -> SqlResult<()> {
        let lock = |id| (id, TableMode::ShareUpdateExclusive);
        let locks = Vec::from_iter(change.members.iter().map(|member| lock(member.id)));
        locker.locks.lock(&locks, &locker.info).await
    }

    /// Runs a change of buckets as a job.
    pub(super) async fn change_buckets(
        self: &Arc<Self>,
        change: BucketChange,
        catalog: &Arc<CatalogSnapshot>,
        locker: &Locker,
    ) -> SqlResult<()> {
        change.check(catalog)?;
        let first = &change.members[0];
        let name = first.group().and_then(|group| group.name.clone());
        let description = match name {
            Some(name) => format!("new buckets for shard group {name}"),
            None => format!("new buckets for table {}", first.name),
        };
        let _building =
            Vec::from_iter(change.members.iter().map(|table| self.builds.begin(table.id)));
        self.jobs.run(description, Box::pin(self.copy_and_publish(change, catalog, locker))).await
    }

    async fn copy_and_publish(
        self: &Arc<Self>,
        change: BucketChange,
        catalog: &Arc<CatalogSnapshot>,
        locker: &Locker,
    ) -> SqlResult<()> {
        let mut unpublished = Unpublished { changer: Some(self.clone()), held: Vec::new() };
        // The lock keeps the search for garbage away, and the snapshot keeps its traces.
        let guard = Txn::begin_fixed(self.kv.clone());
        guard.lock_key(ahead_key(), RowLock::of_write(LockStrength::Share)).await?;
        let first_storage = self.cluster.allocate_storage_ids(change.members.len() as u64).await?;
        let copy = BucketCopy { change, first_storage, began: guard.read_ts() };
        self.split_new_buckets(&copy).await?;
        let mut rows = GroupCopy::load((&self.kv, &self.backfiller), catalog, &copy).await?;
        self.catch_up(&mut rows).await?;

        jobs::phase("waiting for writers");
        let members = || copy.change.members.iter().map(|member| member.id);
        let mut locks = LockSet::default();
        members().for_each(|id| locks.add_table(catalog, id, TableMode::AccessExclusive));
        let _lock = self.lock_while_catching_up(locker, locks, &mut rows).await?;
        let hold = self.commit_step(Step::HoldGroup(copy.change.clone())).await?;
        unpublished.held.extend(members());
        jobs::unless_canceled(self.announce_once(Some(hold.version))).await?;

        jobs::phase("publishing");
        // Another node's clock may have been ahead when it committed (rule Z1).
        let clock = self.kv.clock();
        runtime::wait_until_passed(clock, clock.now().bound_after(clock.max_offset())).await;
        if !Bug::LastChangesUncopied.is_injected() {
            rows.catch_up(true).await?;
        }
        let CatalogChange { version, garbage, .. } =
            self.commit_step_for(Step::PublishBuckets(copy.clone()), locker).await?;
        unpublished.changer = None;
        self.keep_statistics(&copy);
        self.announce(Some(version), garbage, ANNOUNCE_TIMEOUT).await
    }

    /// Catches up until a round is short, or no shorter than the one before.
    async fn catch_up(&self, rows: &mut GroupCopy<'_>) -> SqlResult<()> {
        jobs::phase("catching up");
        let mut previous = Duration::MAX;
        loop {
            let began = self.kv.clock().monotonic();
            rows.catch_up(false).await?;
            let took = self.kv.clock().monotonic().saturating_sub(began);
            if took <= SHORT_ROUND || took >= previous {
                return Ok(());
            }
            previous = took;
        }
    }

    /// Takes the locks. A long transaction delays them, and the last round must stay short.
    async fn lock_while_catching_up(
        &self,
        locker: &Locker,
        locks: LockSet,
        rows: &mut GroupCopy<'_>,
    ) -> SqlResult<StepLock> {
        let (has_ended, mut end) = tokio::sync::oneshot::channel::<()>();
        let lock = async {
            let _has_ended = has_ended;
            locker.lock_step(locks).await
        };
        let follow = async {
            while runtime::within(LOCK_WAIT_ROUND, &mut end).await.is_none() {
                rows.catch_up(true).await?;
            }
            Ok(())
        };
        futures::future::try_join(lock, follow).await.map(|(lock, ())| lock)
    }

    /// Cuts the added buckets into ranges like the present ones, or the last range would get all.
    async fn split_new_buckets(&self, copy: &BucketCopy) -> SqlResult<()> {
        let first = &copy.change.members[0];
        let moved = copy.moved(0, first);
        let (Some(old), Some(new)) = (first.group(), moved.group()) else { return Ok(()) };
        let (shares, _) = self.kv.shares_of(old.span(), false, usize::MAX).await?;
        let cuts = shares.iter().filter_map(|share| Bucket::of(&share.start));
        let mut cuts = Vec::from_iter(cuts.map(|bucket| bucket.number));
        cuts.retain(|number| (1..old.count()).contains(number));
        if cuts.is_empty() {
            return Ok(());
        }
        let is_cut = |number: &u16| {
            let place = number % old.count();
            place == 0 || cuts.contains(&place)
        };
        let added = (old.count()..new.count()).filter(is_cut);
        let starts = added.map(|number| new.bucket(number).start()).collect();
        jobs::unless_canceled(self.cluster.split_at(starts)).await
    }

    /// Gives the copies the statistics of the tables, so that no plan changes.
    fn keep_statistics(&self, copy: &BucketCopy) {
        let known = self.backfiller.planner.statistics();
        for (place, member) in copy.change.members.iter().enumerate() {
            let Some(gathered) = known.of(member) else { continue };
            let storage = copy.moved(place, member).storage_id;
            known.put(storage, gathered.clone());
            let kv = self.kv.clone();
            runtime::spawn(async move {
                if let Err(error) = statistics::stored::put(&kv, storage, &gathered).await {
                    tracing::debug!(%error, "the statistics are gathered again");
                }
            });
        }
    }
}
