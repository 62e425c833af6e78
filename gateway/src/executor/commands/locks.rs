//! The strong table locks of a session (rule W2): those of schema changes, and `LOCK TABLE`.

use std::sync::Arc;

use quorate_planner::catalog::store::impact::{LockSet, is_object, is_of_session};
use quorate_planner::catalog::{CatalogSnapshot, IndexDef, Link, ObjectId, TableDef};
use quorate_planner::ddl::locks::Trial;
use quorate_planner::ddl::tables::buckets::BucketChange;
use quorate_planner::ddl::views::{RelationKind, ViewOp};
use quorate_planner::ddl::{DdlOp, Origin};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::infoschema::System;
use quorate_planner::kv::{KvTxn as _, TableMode};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::LockTable;
use quorate_services::schema::step_locks::{Locker, is_online};

use super::ddl::needs_transaction;
use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::transaction::State;
use crate::executor::transaction::usage::{is_closed, wait_for_change};

fn is_being_changed(table: &TableDef) -> bool {
    is_closed(table) || table.indexes.iter().any(IndexDef::is_being_built)
}

impl Executor {
    /// The session as a schema change waits for it.
    pub(super) fn locker(&self, text: &str) -> Locker {
        Locker {
            locks: self.txn.locks.clone(),
            info: self.txn.statement_info(&self.settings, &Arc::from(text)),
            advisory: Some(self.advisory.clone()),
        }
    }

    /// Takes the locks of a schema change, whose preparation has looked up these objects. Returns
    /// `true` if the catalog has changed meanwhile: the change may then need other locks.
    pub(crate) async fn lock_for(
        &mut self,
        op: &DdlOp,
        origin: Origin,
        objects: &[ObjectId],
        text: &str,
    ) -> Result<bool, SqlError> {
        let makes_table =
            matches!(op, DdlOp::View(ViewOp::Create(new)) if new.kind == RelationKind::Table);
        let restrictions =
            if makes_table { self.restrictions_on_new_table() } else { self.restrictions() };
        restrictions.check_may_write(op.tag())?;
        // Passwords are costly to prepare, and neither statement waits for transactions.
        if matches!(op, DdlOp::Database(_) | DdlOp::Role(_)) {
            return Ok(false);
        }
        let catalog = self.txn.catalog();
        let bound = self.privileges().issued(&self.settings, op, origin)?;
        let op = &bound.op;
        let mut trial = self.client.watched(|| Ok(Trial::of(&bound, &catalog, &System)))?;
        trial.add_dependencies(&catalog, objects.iter().copied());
        let is_alone = self.txn.is_idle()
            && !self.situation.in_list
            && op.parts(&catalog).is_ok_and(|parts| !needs_transaction(op, &parts));
        if is_alone && (is_online(op) || BucketChange::of(op, &catalog).is_some()) {
            trial.locks.limit(TableMode::ShareUpdateExclusive);
        }
        let Locker { locks, info, .. } = self.locker(text);
        let wanted = trial.locks.to_vec();
        let mark = locks.mark();
        locks.lock(&wanted, &info).await?;
        self.advisory.note_grant();
        self.txn.catch_up();
        if locks.mark() > mark && !Arc::ptr_eq(&catalog, &self.txn.catalog()) {
            return Ok(true);
        }
        // A later thaw for the block's writes would conflict with its change of the same table.
        let changed = wanted.iter().filter(|(_, mode)| !is_alone && !mode.is_weak());
        let mut changed = changed.filter_map(|(id, _)| catalog.table_by_id(*id));
        if let Some(frozen) = changed.find(|table| table.is_frozen() && !is_closed(table)) {
            Box::pin(self.gateway.schema.thaw(frozen)).await?;
            self.txn.catch_up();
            let is_thawed = |table: &Arc<TableDef>| !table.is_frozen();
            if self.txn.catalog().table_by_id(frozen.id).is_none_or(is_thawed) {
                return Ok(true);
            }
        }
        let in_use = trial.error.as_ref().filter(|error| error.sqlstate == SqlState::OBJECT_IN_USE);
        let is_meant = |table: &&Arc<TableDef>| {
            in_use.is_some_and(|error| error.table.as_deref() == Some(table.name.local()))
        };
        if let Some(table) = catalog
            .linked_tables(Link::Unfinished)
            .filter(|table| is_being_changed(table))
            .find(is_meant)
        {
            wait_for_change((self.gateway.catalog(), &locks), table, is_being_changed, &info)
                .await?;
            self.txn.catch_up();
            return Ok(!Arc::ptr_eq(&catalog, &self.txn.catalog()));
        }
        if is_alone && trial.has_work {
            // Queries read the old rows while a table is rewritten.
            locks.admit_queries(&info).await?;
        }
        if (self.situation.in_list || op.fills().is_some()) && self.txn.is_idle() {
            self.begin_implicit();
        }
        if let State::Implicit(open) | State::Block(open) = &mut self.txn.state {
            let used = wanted.iter().filter(|(id, mode)| is_object(*id) && mode.is_weak());
            open.schema.depend_on(used.map(|(id, _)| *id));
        }
        Ok(false)
    }

    /// `LOCK TABLE`
    pub(super) async fn lock_tables(
        &mut self,
        lock: &LockTable,
        text: &str,
    ) -> Result<Outcome, SqlError> {
        if self.situation.in_list && self.txn.is_idle() {
            self.begin_implicit();
        } else if !self.txn.in_block() && !self.situation.in_list {
            let message = "LOCK TABLE can only be used in transaction blocks";
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        let Locker { locks, info, .. } = self.locker(text);
        for (place, name) in lock.tables.iter().enumerate() {
            if self.txn.catalog().id_of_relation(name).is_none() {
                self.txn.catch_up();
            }
            let mut wanted = LockSet::default();
            // After a wait, the name may stand for another table.
            while let now = self.locks_of(name, lock.mode, lock.only.contains(&place))?
                && now != wanted
            {
                wanted = now;
                match lock.nowait {
                    true => locks.lock_without_waiting(&wanted.to_vec(), &info).await?,
                    false => locks.lock(&wanted.to_vec(), &info).await?,
                }
                if lock.mode != TableMode::AccessShare || !self.settings.cached().read_only {
                    self.advisory.note_grant();
                }
                match lock.mode.is_weak() {
                    true => self.txn.use_newest_catalog(),
                    false => self.txn.catch_up(),
                }
            }
            let catalog = self.txn.catalog();
            if lock.mode >= TableMode::Share {
                self.check_unwritten_at_commit(&catalog, &wanted)?;
            } else if let Some(table) = catalog.table(name).filter(|_| !lock.mode.is_weak()) {
                // No write shows that this mode was lost, so the commit validates this lock.
                self.advisory.lock_table(table.id, info.clone(), lock.nowait).await?;
            }
        }
        Ok(tag("LOCK TABLE"))
    }

    /// The locks for a relation of `LOCK TABLE`. A view stands for the relations that it reads.
    fn locks_of(
        &self,
        name: &QualifiedName,
        mode: TableMode,
        is_only: bool,
    ) -> Result<LockSet, SqlError> {
        let catalog = self.txn.catalog();
        let privileges = self.privileges();
        self.temporary.session.check_name(&privileges, name)?;
        let id = catalog.id_of_relation(name).ok_or_else(|| SqlError::undefined_relation(name))?;
        if catalog.sequence_by_id(id).is_some() {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot lock relation \"{name}\""),
            ));
        }
        let mut locks = LockSet::default();
        let mut left = vec![(id, None)];
        let mut seen = Vec::new();
        while let Some((id, through)) = left.pop() {
            privileges.check_lock(id, through, mode)?;
            locks.add_table(&catalog, id, mode);
            let table = catalog.table_by_id(id).filter(|of| !is_only || of.partitioning.is_some());
            let below = table.map(|table| catalog.with_descendants(table));
            below.iter().flatten().for_each(|table| locks.add(&catalog, table.id, mode));
            if let Some(view) = catalog.view_by_id(id).filter(|_| !seen.contains(&id)) {
                let through = Some(id).filter(|_| !view.security_invoker);
                let is_locked = |id: &ObjectId| catalog.sequence_by_id(*id).is_none();
                left.extend(
                    view.reads.iter().map(|(id, _)| *id).filter(is_locked).map(|id| (id, through)),
                );
                seen.push(id);
            }
        }
        Ok(locks)
    }

    /// Lets the transaction commit only if no other one has written the tables since now, even if
    /// a gateway has lost the lock.
    fn check_unwritten_at_commit(
        &self,
        catalog: &CatalogSnapshot,
        locks: &LockSet,
    ) -> Result<(), SqlError> {
        let now = self.txn.running()?.txn.seeing_now();
        let tables = locks.0.keys().filter(|id| !is_of_session(catalog, **id));
        for table in tables.filter_map(|id| catalog.table_by_id(*id)) {
            table.row_spans().into_iter().try_for_each(|rows| now.keep(rows))?;
        }
        Ok(())
    }
}
