//! Schema changes inside a transaction block. The transaction itself writes the catalog rows, so
//! they are rolled back with it, and only its own statements see them before the commit.
//!
//! # Changing an existing table whose rows must be read
//! 1. A separate change marks the table as *held*. A gateway that knows this starts no write to the
//!    table.
//! 2. Barrier: every gateway knows the hold, and transactions that did not can no longer commit.
//!    The block itself switches to the newer catalog, if the hold is its only difference.
//! 3. The block reads the current rows, regardless of its snapshot, and writes the entries and a
//!    definition without the hold.
//! 4. Its commit publishes all of that. If it is rolled back or its gateway dies, the table is
//!    released like an abandoned index ([`crate::schema::abandoned`]).

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_kvclient::Txn;
use quorate_kvclient::runtime;
use quorate_planner::catalog::{
    CatalogChange, CatalogSnapshot, DdlOp, IndexId, ObjectId, Work, catalog_span,
};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, Span};
use tokio::sync::oneshot;

use super::backfill::Author;
use super::builds::BuildGuard;
use super::catalog::{Pin, overtaken};
use super::changer::SchemaChanger;
use super::reading::Uncommitted;
use crate::config::ANNOUNCE_TIMEOUT;

/// Above every version of a stored catalog.
const PRIVATE_VERSION: u64 = 1 << 62;

/// Schema changes of a transaction that has not committed.
#[derive(Debug, Clone, Default)]
pub struct PendingSchema {
    /// The catalog that the transaction's own statements use.
    pub catalog: Option<Arc<CatalogSnapshot>>,
    /// The version that other gateways must adopt before the change is acknowledged.
    pub(crate) version: Option<u64>,
    pub(crate) garbage: Vec<Span>,
    /// Sequences whose reserved values become invalid.
    pub(crate) sequences: Vec<ObjectId>,
    /// The sequences among them that the transaction restarted. Until it ends, their values are
    /// kept in its own writes.
    pub(crate) restarted: Vec<ObjectId>,
    /// Tables that the transaction has attached as partitions.
    pub(crate) attached: Vec<ObjectId>,
    /// Tables that the transaction created, which no other one can write.
    made: BTreeSet<ObjectId>,
    /// Indexes with entries for rows that the snapshot may not show, so the transaction does not
    /// read through them.
    unread: Vec<(ObjectId, IndexId)>,
    /// The catalog of all databases as the transaction read it last.
    last_read: Uncommitted,
}

/// The pending releases of tables that a session has held.
#[derive(Debug, Default)]
pub struct Releases(Mutex<Vec<oneshot::Receiver<()>>>);

impl Releases {
    /// Rolls a change back in the background. After a commit this has no effect.
    pub fn spawn(&self, changer: &Arc<SchemaChanger>, work: Work) {
        let (done, release) = oneshot::channel();
        self.0.lock().push(release);
        let changer = changer.clone();
        runtime::spawn(async move {
            changer.roll_back(work).await;
            let _ = done.send(());
        });
    }

    /// Waits until other sessions can write the tables again.
    pub async fn done(&self) {
        let under_way = std::mem::take(&mut *self.0.lock());
        for release in under_way {
            // A dropped sender also means that the task has ended.
            let _ = release.await;
        }
    }
}

/// Keeps other transactions from writing a table until dropped.
pub struct Held {
    changer: Weak<SchemaChanger>,
    table: ObjectId,
    releases: Arc<Releases>,
    _building: BuildGuard,
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(changer) = self.changer.upgrade() {
            self.releases.spawn(&changer, Work::Held(self.table));
        }
    }
}

/// The transaction of a schema change.
pub struct Block<'a> {
    /// The transaction.
    pub txn: &'a Arc<Txn>,
    /// The pin of the catalog that the transaction uses.
    pub pin: &'a mut Pin,
    /// The schema changes so far.
    pub pending: &'a mut PendingSchema,
    /// The tables that the transaction holds.
    pub held: &'a mut Vec<Held>,
    /// Tracks the release of those tables.
    pub releases: &'a Arc<Releases>,
}

impl SchemaChanger {
    /// Announces the schema changes of a committed transaction. Returns a warning if some gateways
    /// do not know them yet.
    pub async fn publish(self: &Arc<Self>, pending: PendingSchema) -> Option<SqlError> {
        self.sequences.invalidate_everywhere(&pending.sequences).await;
        self.announce(pending.version, pending.garbage, ANNOUNCE_TIMEOUT).await
    }

    /// Runs a schema change inside a transaction block. Returns notices for the client, and whether
    /// anything changed.
    ///
    /// # Errors
    /// The statement's own errors; `40001` if the schema was changed since the block began.
    pub async fn change_in_block(
        self: &Arc<Self>,
        mut block: Block<'_>,
        op: &DdlOp,
        author: Author,
    ) -> Result<(Vec<SqlError>, bool), SqlError> {
        let (mut txn, role) = (block.txn.clone(), author.role);
        let home = block.pin.catalog().home().clone();
        let mut change = self.apply_in_block(&mut block, &txn, (op, role)).await?;
        if let Some(table) = change.0.work.map(Work::table)
            && !block.pending.made.contains(&table)
            && block.held.iter().all(|held| held.table != table)
        {
            txn = self.hold(&mut block, table).await?;
            change = self.apply_in_block(&mut block, &txn, (op, role)).await?;
        } else if !block.held.is_empty() {
            txn = Arc::new(block.txn.seeing_now());
        }
        let (change, catalog) = change;
        let pending = &mut *block.pending;
        let is_new = |table: &&ObjectId| catalog.table_by_id(**table).is_none();
        pending.made.extend(change.tables.iter().filter(is_new));
        pending.attached.extend(op.attached().and_then(|name| catalog.table(name)).map(|it| it.id));
        for write in &change.writes {
            txn.write(write.clone())?;
        }
        let mut version = change.version;
        if let Some(work) = change.work {
            let built = self.read_in(&mut block, &txn).await?;
            let pending = &mut *block.pending;
            self.backfiller.fill_in_block(&txn, &built.around(work.table()), work, author).await?;
            let done = self
                .apply(&DdlOp::Finish(work), &built, quorate_planner::catalog::roles::FIRST)
                .await?;
            for write in &done.writes {
                txn.write(write.clone())?;
            }
            version = done.version;
            pending.garbage.extend(done.garbage);
            if !pending.made.contains(&work.table()) {
                let indexes = built.table_by_id(work.table()).into_iter().flat_map(|t| &t.indexes);
                let new = indexes.filter(|index| !index.is_complete());
                pending.unread.extend(new.map(|index| (work.table(), index.id)));
            }
        }
        let after = CatalogSnapshot::clone(&self.read_in(&mut block, &txn).await?.of(&home));
        let storages =
            change.tables.iter().filter_map(|id| Some(after.table_by_id(*id)?.storage_id));
        storages
            .filter(|id| catalog.table_of_storage(*id).is_none())
            .for_each(|id| txn.has_created(id));
        let pending = block.pending;
        if op.changes_meaning() {
            pending.version = Some(version);
        }
        pending.garbage.extend(change.garbage);
        let changed = change.sequences.iter().filter_map(|id| catalog.sequence_by_id(*id));
        let restarted = changed.filter(|def| change.writes.iter().any(|w| w.key == def.key()));
        pending.restarted.extend(restarted.map(|def| def.id));
        pending.sequences.extend(change.sequences);
        let after = after.without_reading_by(&pending.unread);
        // Plans are cached by version, and other sessions must not find the plans for this private
        // catalog.
        let private = PRIVATE_VERSION | u64::from(runtime::random_i32().cast_unsigned()) << 20;
        pending.catalog = Some(Arc::new(after.as_version(private + version)));
        Ok((change.notices, !change.writes.is_empty()))
    }

    /// The catalog of all databases that a handle of the block's transaction sees.
    async fn read_in(
        &self,
        block: &mut Block<'_>,
        txn: &Txn,
    ) -> Result<Arc<CatalogSnapshot>, SqlError> {
        let newest = self.catalog.committed();
        block.pending.last_read.read(txn, [&newest, block.pin.committed()]).await
    }

    /// Computes the effect of a statement on the catalog that a transaction sees.
    async fn apply_in_block(
        &self,
        block: &mut Block<'_>,
        txn: &Txn,
        (op, role): (&DdlOp, ObjectId),
    ) -> Result<(CatalogChange, Arc<CatalogSnapshot>), SqlError> {
        let catalog = self.read_in(block, txn).await?.of(block.pin.catalog().home());
        Ok((self.apply(op, &catalog, role).await?, catalog))
    }

    /// Blocks other writers of a table until the block ends. Returns a handle of the transaction
    /// that sees the current rows.
    async fn hold(
        self: &Arc<Self>,
        block: &mut Block<'_>,
        table: ObjectId,
    ) -> Result<Arc<Txn>, SqlError> {
        let hold = DdlOp::Hold(table);
        // Nodes of older releases would keep writing.
        self.cluster.check_format(hold.format()).await?;
        let _building = self.builds.begin(table);
        let change = self.commit_change(&hold).await?;
        let (changer, releases) = (Arc::downgrade(self), block.releases.clone());
        block.held.push(Held { changer, table, releases, _building });
        self.catalog.refresh().await?;
        let pin = self.catalog.pin_of(block.pin.catalog().home());
        let went_by = block.pin.catalog().version();
        if pin.catalog().version() != change.version || went_by + 1 != change.version {
            return Err(overtaken());
        }
        block.txn.use_catalog(pin.right());
        // The barrier would wait for our own old pin.
        *block.pin = pin;
        self.barrier.wait_for_all(change.version).await?;
        let txn = Arc::new(block.txn.seeing_now());
        // The hold is the only catalog change that is concurrent with the block's own.
        txn.wrote_now(&catalog_span());
        let catalog = self.read_in(block, &txn).await?;
        let free = DdlOp::TakeBack(Work::Held(table));
        let now = self.kv.clock().now();
        for write in free.apply(&catalog, &mut || 0, now)?.writes {
            txn.write(write)?;
        }
        Ok(txn)
    }
}
