//! Schema changes inside a transaction block. Their rows stay at the gateway until the commit
//! (`block_commit`), and only the block's own statements see them.
//!
//! Before the block reads the rows of an existing table, or relies on the parent of a new foreign
//! key, it [holds](super::holds) that table.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::store::change::after;
use quorate_planner::catalog::store::impact::{is_of_session, is_written_alike, new_parents};
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, ObjectId, Work, catalog_span};
use quorate_planner::ddl::locks::only_validates;
use quorate_planner::ddl::{BoundDdl, DdlOp, Step};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn as _, Span, TableMode};

use super::backfill::Author;
use super::block_commit::Recorded;
use super::changer::{SchemaChanger, describe, index_build};
use super::floors::Disturbed;
use super::holds::{Holds, Releases};
use super::operation::Operation;
use super::pins::Pin;
use super::timeline::{Interval, Timeline};
use super::view::CatalogView;
use crate::config::ANNOUNCE_TIMEOUT;
use crate::sequences::restarted::Restarted;

/// The catalog of a transaction, with the schema changes that it has not committed.
#[derive(Debug, Clone)]
pub struct PendingSchema {
    /// The catalog that the transaction's statements use.
    pub view: CatalogView,
    /// The changes, in order.
    pub(super) changes: Vec<Arc<Recorded>>,
    /// Their places among the writes.
    pub(super) timeline: Timeline,
    /// The objects that the new definitions refer to, each with the catalog that it was found in.
    pub(super) dependencies: BTreeMap<ObjectId, Arc<CatalogSnapshot>>,
    /// Whether other changes were committed after its first one.
    pub(super) is_rebased: bool,
    /// Whether other gateways must adopt the changes before they are acknowledged.
    needs_barrier: bool,
    /// Whether a change concerns other sessions, even one that keeps the catalog's version.
    is_shared: bool,
    garbage: Vec<Span>,
    /// Sequences whose reserved values become invalid.
    sequences: Vec<ObjectId>,
    /// The sequences among them that the transaction restarted.
    pub restarted: Restarted,
    /// Tables that the transaction has attached as partitions.
    pub attached: Vec<ObjectId>,
}

impl PendingSchema {
    /// The state of a transaction that has changed nothing.
    pub fn new(view: CatalogView) -> Self {
        Self {
            view,
            changes: Vec::new(),
            timeline: Timeline::default(),
            dependencies: BTreeMap::new(),
            is_rebased: false,
            needs_barrier: false,
            is_shared: false,
            garbage: Vec::new(),
            sequences: Vec::new(),
            restarted: Restarted::default(),
            attached: Vec::new(),
        }
    }

    /// Whether the transaction has changed the schema.
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Makes the commit depend on these objects.
    pub fn depend_on(&mut self, objects: impl Iterator<Item = ObjectId>) {
        for id in objects {
            self.dependencies.entry(id).or_insert_with(|| self.view.base.catalog.clone());
        }
    }

    /// Moves to the newest catalog that the pin allows.
    ///
    /// # Errors
    /// `40001` if that catalog conflicts with the transaction's changes.
    pub fn follow(&mut self, txn: &Txn, pin: &Pin, holds: &Holds) -> Result<(), SqlError> {
        let latest = pin.latest();
        if !Arc::ptr_eq(&latest.catalog, &self.view.base.catalog) {
            self.view.follow(latest, &holds.unheld)?;
            self.is_rebased |= self.has_changes();
            txn.use_catalog(pin.right());
        }
        Ok(())
    }

    /// Whether other transactions can write a table.
    fn is_shared(&self, table: ObjectId) -> bool {
        self.view.base.catalog.table_by_id(table).is_some()
            && !is_of_session(&self.view.catalog, table)
    }

    /// Whether a change only validates constraints that all writers already obey.
    fn validates_online(&self, op: &DdlOp, table: ObjectId) -> bool {
        let defs =
            self.view.base.catalog.table_by_id(table).zip(self.view.whole.table_by_id(table));
        only_validates(op)
            && defs.is_some_and(|(committed, seen)| is_written_alike(committed, seen))
    }

    /// Notes that the later writes follow a change of a catalog.
    fn begin_interval(&mut self, txn: &Txn, before: &CatalogSnapshot, change: &CatalogChange) {
        let count = |catalog: &CatalogSnapshot, id| {
            catalog.table_by_id(id).map(|table| table.recorded.truncations)
        };
        let is_truncated = |id: &ObjectId| {
            count(before, *id)
                .zip(count(&self.view.whole, *id))
                .is_some_and(|(old, new)| old != new)
        };
        let truncated = change.tables.iter().copied().filter(is_truncated).collect();
        self.timeline.begin(txn, Interval { changes: self.changes.len(), truncated });
    }

    /// Records a change. Its writes outside the catalog go to the transaction.
    fn add(
        &mut self,
        txn: &Txn,
        recorded: Recorded,
        change: &CatalogChange,
    ) -> Result<(), SqlError> {
        let span = catalog_span();
        for write in change.writes.iter().filter(|write| !span.contains(&write.key)) {
            txn.write(write.clone())?;
        }
        self.garbage.extend(change.garbage.iter().cloned());
        if !change.writes.is_empty() {
            self.view.write(&recorded.rows)?;
            self.changes.push(Arc::new(recorded));
        }
        Ok(())
    }
}

/// The transaction of a schema change.
pub struct Block<'a> {
    /// The transaction.
    pub txn: &'a Arc<Txn>,
    /// The session's process id.
    pub session: u64,
    /// The transaction's pin.
    pub pin: &'a Pin,
    /// The schema changes so far.
    pub pending: &'a mut PendingSchema,
    /// The tables that the transaction holds.
    pub holds: &'a mut Holds,
    /// Tracks the release of those tables.
    pub releases: &'a Arc<Releases>,
}

impl SchemaChanger {
    /// Announces the schema changes that a transaction has committed as this version.
    ///
    /// # Errors
    /// `40003` if some gateways may not know them yet.
    pub async fn publish(
        self: &Arc<Self>,
        pending: PendingSchema,
        version: u64,
        locks: &TableLocks,
    ) -> Result<(), SqlError> {
        self.sequences.invalidate_everywhere(&pending.sequences).await;
        let version = pending.needs_barrier.then_some(version);
        let _locks = version.and_then(|version| self.release_elsewhere(locks, version));
        self.announce(version, pending.garbage, ANNOUNCE_TIMEOUT).await?;
        if version.is_none() && pending.is_shared {
            Box::pin(self.barrier.wait_until_read()).await;
        }
        Ok(())
    }

    /// Runs a schema change inside a transaction block. Returns notices for the client, and whether
    /// anything changed.
    ///
    /// # Errors
    /// The statement's own errors; `40001` if a table that the block uses was changed by others.
    pub async fn change_in_block(
        self: &Arc<Self>,
        mut block: Block<'_>,
        bound: BoundDdl,
        author: Author,
    ) -> Result<(Vec<SqlError>, bool), SqlError> {
        let op = &bound.op;
        let (catalog, change, recorded) = loop {
            self.catalog.refresh().await?;
            block.pending.follow(block.txn, block.pin, block.holds)?;
            let catalog = block.pending.view.of_home();
            let operation = Operation::statement(bound.clone(), Some(catalog.home()));
            let (change, inputs) = self.apply(&operation, &catalog).await?;
            if !self.hold_for(&mut block, op, &catalog, &change).await? {
                let recorded = Recorded::new(operation, &catalog, inputs, &change);
                break (catalog, change, recorded);
            }
        };
        let is_online =
            change.work.is_some_and(|work| block.pending.validates_online(op, work.table()));
        block.pending.add(block.txn, recorded, &change)?;
        let changed = change.sequences.iter().filter_map(|id| catalog.sequence_by_id(*id));
        let restarted = changed.filter(|def| change.writes.iter().any(|w| w.key == def.key()));
        restarted.for_each(|def| block.pending.restarted.add(def.id));
        let CatalogView { whole, base, .. } = &block.pending.view;
        let placements = whole.new_binding_placements(change.objects(), &base.catalog);
        Box::pin(self.place_ahead(Some(block.txn), placements)).await?;
        if let Some(work) = change.work {
            self.work_in_block(&mut block, work, author, is_online).await?;
        }
        let pending = block.pending;
        pending.begin_interval(block.txn, &catalog, &change);
        let tables = change.tables.iter().filter_map(|id| pending.view.whole.table_by_id(*id));
        let storages = tables.map(|table| table.storage_id);
        storages
            .filter(|id| catalog.table_of_storage(*id).is_none())
            .for_each(|id| block.txn.has_created(id));
        pending
            .attached
            .extend(op.attached().and_then(|name| catalog.table(name)).map(|table| table.id));
        let is_shared = !change.is_temporary(op.temporary().is_some(), &catalog);
        pending.needs_barrier |= is_shared && change.version > catalog.version();
        pending.is_shared |= is_shared && !change.writes.is_empty();
        pending.sequences.extend(change.sequences);
        Ok((change.notices, !change.writes.is_empty()))
    }

    /// Holds the tables that a change needs held. Returns whether there were new ones.
    async fn hold_for(
        self: &Arc<Self>,
        block: &mut Block<'_>,
        op: &DdlOp,
        catalog: &CatalogSnapshot,
        change: &CatalogChange,
    ) -> Result<bool, SqlError> {
        if change.tables.is_empty() {
            return Ok(false);
        }
        // Until the commit, a transaction that deletes a parent does not look for the new children.
        let mut tables = new_parents((catalog, &after(catalog, change)?), change);
        let worked_on = change.work.map(Work::table);
        tables.extend(worked_on.filter(|table| !block.pending.validates_online(op, *table)));
        let mut version = None;
        let tables = Vec::from_iter(tables);
        for table in tables.iter().copied() {
            if block.pending.is_shared(table) && !block.holds.has(table) {
                version = Some(block.holds.add(self, table, (block.pin, block.releases)).await?);
            }
        }
        if let Some(version) = version {
            self.barrier.wait_for_all(version, Disturbed::Tables(&tables)).await?;
            // The block's table locks have waited for them, unless those locks were lost.
            if !self.prepared_writers(&tables, version).await?.is_empty() {
                return Err(quorate_kvclient::errors::table_lock_lost());
            }
        }
        Ok(version.is_some())
    }

    /// Does the work of a change on the rows of its table, and completes the change.
    async fn work_in_block(
        &self,
        block: &mut Block<'_>,
        work: Work,
        author: Author,
        is_online: bool,
    ) -> Result<(), SqlError> {
        let pending = &mut *block.pending;
        let id = work.table();
        let built = pending.view.whole.clone();
        let catalog = pending.view.of_home();
        let keys = catalog.table_by_id(id).into_iter().flat_map(|table| &table.foreign_keys);
        let read = keys.filter(|key| !key.valid).map(|key| key.parent).chain([id]);
        let uses: Vec<_> = read.map(|table| (table, TableMode::RowShare)).collect();
        if !block.pin.right().add_uses(&pending.view.base, &uses) {
            return Err(block.pin.right().refusal());
        }
        if is_online {
            // The gateway that added the constraint may have died before its barrier.
            let version = pending.view.base.catalog.version();
            self.barrier.wait_for_all(version, Disturbed::Tables(&[id])).await?;
        }
        let is_alone = block.holds.count() == 0 && !pending.is_shared(id);
        let txn = if is_alone { block.txn.clone() } else { Arc::new(block.txn.seeing_now()) };
        let restarted = &pending.restarted;
        let fill = async {
            if let Some(build) = index_build(&catalog, work, block.session) {
                self.jobs.builds_index(build);
            }
            match self.backfiller.fill(Some((&txn, restarted)), &catalog, work, author).await {
                // The scan has met a write that may have preceded it.
                Err(error) if is_online && error.sqlstate == SqlState::SERIALIZATION_FAILURE => {
                    let txn = Arc::new(block.txn.seeing_now_for_sure().await);
                    self.backfiller.fill(Some((&txn, restarted)), &catalog, work, author).await
                }
                done => done,
            }
        };
        self.jobs.run(describe(&catalog, work), fill).await?;
        let finish = Operation::Step(Step::Finish(work));
        let (done, inputs) = self.apply(&finish, &built).await?;
        pending.add(block.txn, Recorded::new(finish, &built, inputs, &done), &done)?;
        if pending.is_shared(id) {
            let indexes = built.table_by_id(id).into_iter().flat_map(|table| &table.indexes);
            let new = indexes.filter(|index| index.is_being_built());
            pending.view.hide(new.map(|index| (id, index.id)));
        }
        Ok(())
    }
}
