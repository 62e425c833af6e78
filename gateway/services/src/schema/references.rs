//! Reference tables (rule G2).
//!
//! 1. A reference table that has not been written for a while is *frozen* in the catalog.
//! 2. Each gateway runs a barrier, after which no older transaction commits a write to the table.
//!    It then loads a copy, and serves it while its leased catalog shows the same freeze.
//! 3. A transaction that has written to the table *thaws* it before its commit, and runs a barrier.
//!    Gateways drop their copies when they adopt that catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kvclient::Txn;
use quorate_kvclient::changes::Past;
use quorate_kvclient::copies::TableCopy;
use quorate_kvclient::intent::Intent;
use quorate_planner::catalog::store::impact::{is_read, schema_changed};
use quorate_planner::catalog::{Link, ObjectId, TableDef};
use quorate_planner::ddl::Step;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, TableMode};
use quorate_proto::Timestamp;
use quorate_txn::injected_bugs::Bug;

use super::changer::SchemaChanger;
use super::floors::Disturbed;
use super::pins::Pin;
use super::step_locks::Locker;
use crate::config::{CONFLICT_ATTEMPTS_MAX, REFERENCE_REST};

/// The most memory of one table's copy. A larger table is read from its ranges.
const TABLE_BYTES_MAX: usize = 64 << 20;
/// The most memory of all copies.
const ALL_BYTES_MAX: usize = 256 << 20;
/// After loading a table, a gateway waits so many times as long before it loads that table again.
const LOAD_REST_FACTOR: u32 = 10;

/// For each table, the thaw whose barrier this gateway has run.
#[derive(Debug, Default)]
pub(super) struct Thaws(Mutex<BTreeMap<ObjectId, u64>>);

/// What a task remembers of the reference tables.
#[derive(Debug, Default)]
pub struct Copies(BTreeMap<ObjectId, Watched>);

#[derive(Debug, Default)]
struct Watched {
    /// The table had no writes from this timestamp on, as far as they have been looked for.
    quiet_since: Option<Timestamp>,
    /// The next look or load is not before this time.
    rests_until: Duration,
    /// The definition under which the table was too large.
    too_large: Option<Arc<TableDef>>,
}

impl SchemaChanger {
    /// Thaws a table if it is frozen, and waits until no gateway has a copy. Returns whether that
    /// has taken any step.
    pub async fn thaw(&self, table: &TableDef) -> Result<bool, SqlError> {
        let Some(reference) = table.reference.filter(|_| self.may_have_copies(table)) else {
            return Ok(false);
        };
        if reference.is_frozen {
            self.commit_step(Step::Thaw(table.id)).await?;
            self.catalog.refresh().await?;
            return Ok(true);
        }
        if !Bug::CopiesKept.is_injected() {
            let version = self.catalog.current().version();
            self.barrier.wait_for_all(version, Disturbed::Tables(&[table.id])).await?;
        }
        self.thaws.0.lock().insert(table.id, reference.thawed_at);
        Ok(true)
    }

    fn may_have_copies(&self, table: &TableDef) -> bool {
        let cleared = || self.thaws.0.lock().get(&table.id).copied().unwrap_or_default();
        table
            .reference
            .is_some_and(|reference| reference.is_frozen || reference.thawed_at != cleared())
    }

    /// Thaws the reference tables that a transaction has written. A later freeze then waits for its
    /// commit. `has_turn` says that the transaction keeps others from changing the catalog.
    ///
    /// # Errors
    /// `40001` if a table has to be thawed and cannot be.
    pub async fn thaw_written(
        &self,
        (txn, pin): (&Txn, &Pin),
        has_turn: bool,
    ) -> Result<(), SqlError> {
        for _ in 0..CONFLICT_ATTEMPTS_MAX {
            let catalog = self.catalog.current();
            let mut written = Vec::new();
            for table in catalog.linked_tables(Link::Reference) {
                if table
                    .spans()
                    .iter()
                    .try_fold(false, |any, span| Ok::<_, SqlError>(any || txn.has_written(span)?))?
                {
                    written.push(table);
                }
            }
            match written.iter().find(|table| self.may_have_copies(table)) {
                Some(table) if has_turn && table.is_frozen() => break,
                Some(table) => drop(Box::pin(self.thaw(table)).await?),
                None if written.is_empty() => return Ok(()),
                None if pin.watch(written.iter().map(|table| table.id), &catalog) => return Ok(()),
                None => {}
            }
        }
        Err(schema_changed())
    }

    /// Drops the checks of a commit that copies prove. A thaw then waits for the commit.
    pub fn drop_proven_checks(&self, intent: &mut Intent, pin: &Pin) {
        let catalog = self.catalog.current();
        let proofs: Vec<_> =
            intent.checks.iter().map(|check| self.kv.copies.proving(check, &self.kv)).collect();
        let tables: BTreeSet<ObjectId> = proofs.iter().flatten().copied().collect();
        if !tables.is_empty() && pin.watch(tables, &catalog) {
            let mut proofs = proofs.iter();
            intent.checks.retain(|_| proofs.next().is_some_and(Option::is_none));
        }
    }

    /// Loads the reference tables that are frozen, or else freezes those that are quiet.
    pub async fn keep_copies(&self, all: &mut Copies, frozen: bool) -> Result<(), SqlError> {
        let catalog = self.catalog.current();
        let is_meant = |table: &TableDef| table.is_reference() && table.is_frozen() == frozen;
        all.0.retain(|id, _| catalog.table_by_id(*id).is_some());
        self.thaws.0.lock().retain(|id, _| catalog.table_by_id(*id).is_some());
        let is_changed = |id| catalog.linked(Link::Unfinished).any(|other| other == id);
        let mut outcome = Ok(());
        for table in catalog.linked_tables(Link::Reference).filter(|table| is_meant(table)) {
            let watched = all.0.entry(table.id).or_default();
            if self.kv.clock().monotonic() >= watched.rests_until && !is_changed(table.id) {
                outcome = outcome.and(match frozen {
                    true => self.load_copy(table, watched).await,
                    false => self.freeze_if_quiet(table, watched).await,
                });
            }
        }
        outcome
    }

    async fn freeze_if_quiet(
        &self,
        table: &TableDef,
        watched: &mut Watched,
    ) -> Result<(), SqlError> {
        watched.rests_until = self.kv.clock().monotonic() + REFERENCE_REST;
        let since = watched.quiet_since.take();
        let txn = Txn::begin_fixed(self.kv.clone());
        watched.quiet_since = Some(txn.read_ts());
        let Some(changes_after) = since else { return Ok(()) };
        let mut left = Some(Span::of_prefix(table.prefix()));
        while let Some(span) = left {
            let page = txn.changes(span, Past { changes_after, ..Past::default() }).await?;
            if !page.rows.is_empty() || !page.deleted.is_empty() {
                return Ok(());
            }
            left = page.resume;
        }
        // A transaction that is changing the table's definition would conflict with the freeze.
        let locker = Locker::in_background(&self.kv);
        let _guard = locker.guard();
        let lock = [(table.id, TableMode::ShareUpdateExclusive)];
        locker.locks.lock_without_waiting(&lock, &locker.info).await?;
        self.commit_step(Step::Freeze(table.id)).await?;
        (watched.quiet_since, watched.rests_until) = (None, Duration::ZERO);
        self.catalog.refresh().await.map(drop)
    }

    async fn load_copy(
        &self,
        table: &Arc<TableDef>,
        watched: &mut Watched,
    ) -> Result<(), SqlError> {
        let sizes = self.kv.copies.sizes();
        if sizes.contains_key(&table.id) || watched.too_large.as_ref() == Some(table) {
            return Ok(());
        }
        let version = self.catalog.current().version();
        self.barrier.wait_for_all(version, Disturbed::Tables(&[table.id])).await?;
        if !self.prepared_writers(&[table.id], version).await?.is_empty() {
            watched.rests_until = self.kv.clock().monotonic() + REFERENCE_REST;
            return Ok(());
        }
        let txn = Txn::begin(self.kv.clone(), true).seeing_now_for_sure().await;
        let room = TABLE_BYTES_MAX.min(ALL_BYTES_MAX.saturating_sub(sizes.values().sum()));
        let began = self.kv.clock().monotonic();
        match read_copy(&txn, table, room).await? {
            Some(copy) => self.catalog.serve(copy),
            None => {
                tracing::warn!(
                    table = table.name.dotted(),
                    room,
                    "a reference table is too large to copy"
                );
                watched.too_large = Some(table.clone());
            }
        }
        let now = self.kv.clock().monotonic();
        watched.rests_until = now + now.saturating_sub(began) * LOAD_REST_FACTOR;
        Ok(())
    }
}

/// Reads the rows and indexes of a table; `None` if they take more memory than `room`.
async fn read_copy(
    txn: &Txn,
    table: &Arc<TableDef>,
    room: usize,
) -> Result<Option<TableCopy>, SqlError> {
    let indexes = table.indexes.iter().filter(|index| is_read(index));
    let mut spans: Vec<Span> = indexes.flat_map(|index| table.index_spans(index.id)).collect();
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    let mut rows = Vec::new();
    let mut bytes = 0;
    for span in &spans {
        let mut left = Some(span.clone());
        while let Some(span) = left {
            let page = txn.scan(ScanRequest::all(span)).await?;
            for (key, value) in page.rows {
                bytes += key.len() + value.len() + size_of::<(Bytes, Bytes)>();
                rows.push((key, value));
            }
            if bytes > room {
                return Ok(None);
            }
            left = page.resume;
        }
    }
    Ok(Some(TableCopy { table: table.clone(), spans, rows, read_at: txn.read_ts(), bytes }))
}
