//! DDL as a pure function: a statement and a snapshot give the writes that make the next one.

use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::change::CatalogChange;
use crate::ddl::{create_table, drop_table, restart_sequences, set_options, truncate};
use crate::defs::ObjectId;
use crate::operations::DdlOp;
use crate::sharding::reference::set_frozen;
use crate::snapshot::CatalogSnapshot;
use crate::{
    alter_relation, alter_table, alter_type, alter_work, codec, comments, foreign_keys, indexes,
    schemas, sequences, type_ddl, views,
};

impl DdlOp {
    /// Computes the statement's change to a catalog. `ids` returns fresh ids for tables and their
    /// storage; `now` is a reading of the clock.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        let mut change = CatalogChange { version: catalog.version(), ..CatalogChange::default() };
        match self {
            DdlOp::CreateTable { .. } => create_table(catalog, self, ids, now, &mut change)?,
            DdlOp::DropTable { names, if_exists, cascade } => {
                foreign_keys::before_drop(catalog, names, *cascade, &mut change)?;
                for name in names {
                    drop_table(catalog, name, *if_exists, &mut change)?;
                }
            }
            DdlOp::CreateIndex(new) => new.create(catalog, &mut change)?,
            // Converting needs the binder, so the planner adds it.
            DdlOp::Convert => {}
            DdlOp::Rebuild { index, online, if_stale } => {
                crate::rebuilds::begin(catalog, index, (*online, *if_stale), &mut change)?;
            }
            DdlOp::Advance(work) => alter_work::advance(catalog, *work, &mut change)?,
            DdlOp::Finish(work) => alter_work::finish(catalog, *work, now, &mut change)?,
            DdlOp::Hold(table) => alter_work::hold(catalog, *table, &mut change)?,
            DdlOp::SetFrozen(table, to) => set_frozen(catalog, (*table, *to), &mut change)?,
            DdlOp::Load(work) => alter_work::load(catalog, *work, &mut change)?,
            DdlOp::TakeBack(work) => alter_work::take_back(catalog, *work, &mut change)?,
            DdlOp::DropIndex { names, if_exists, .. } => {
                for name in names {
                    indexes::drop(catalog, name, *if_exists, &mut change)?;
                }
            }
            DdlOp::Truncate { names, only, restart, cascade } => {
                refuse_partitioned(catalog, only)?;
                let names = foreign_keys::truncated(catalog, names, *cascade, &mut change)?;
                truncate_all(catalog, &names, *restart, (ids, now), &mut change)?;
            }
            DdlOp::SetOptions { table, if_exists, options } => {
                set_options(catalog, table, *if_exists, options, &mut change)?;
            }
            DdlOp::AlterTable { table, if_exists, alterations } => {
                let how = (*if_exists, alterations.as_slice());
                alter_relation::alter(catalog, table, how, ids, &mut change)?;
            }
            DdlOp::AlterRelation { tag, name, if_exists, alterations } => {
                alter_relation::check_kind(catalog, name, tag)?;
                alter_relation::alter(catalog, name, (*if_exists, alterations), ids, &mut change)?;
            }
            DdlOp::CreateOf(new) => new.create(catalog, ids, now, &mut change)?,
            DdlOp::Refresh { name, concurrently, with_data } => {
                let (how, storage) = ((*concurrently, *with_data), (ObjectId(ids()), now));
                views::refresh(catalog, name, how, storage, &mut change)?;
            }
            other => other.apply_beside_tables(catalog, ids, &mut change)?,
        }
        if let Some((name, _)) = self.temporary().filter(|_| !change.writes.is_empty()) {
            schemas::for_temporary(catalog, name, ObjectId(ids()).unmarked(), &mut change)?;
        }
        change.notices.extend(self.deferral_warning().filter(|_| !change.writes.is_empty()));
        self.drop_dependents(catalog, &mut change)?;
        self.follow_row_types(catalog, &mut change)?;
        self.leave_altered_alone(catalog, &change)?;
        if !change.writes.is_empty() && self.changes_meaning() {
            change.version = catalog.version() + 1;
            change.writes.push(codec::put_version(change.version));
        }
        Ok(change)
    }

    /// Refuses to change a table that is being altered, because a failed alteration restores the
    /// previous definition.
    fn leave_altered_alone(
        &self,
        catalog: &CatalogSnapshot,
        change: &CatalogChange,
    ) -> SqlResult<()> {
        if matches!(self, DdlOp::Finish(_) | DdlOp::TakeBack(_)) {
            return Ok(());
        }
        let mut tables = change.tables.iter().filter_map(|id| catalog.table_by_id(*id));
        match tables.find(|table| table.before.is_some() || table.held) {
            Some(table) => Err(alter_table::under_way(&table.name)),
            None => Ok(()),
        }
    }

    /// Applies statements on types, sequences and comments.
    fn apply_beside_tables(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut dyn FnMut() -> u64,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            DdlOp::CreateType { name, kind } => {
                // The second id is that of its arrays.
                let (id, _) = (ObjectId(ids()).unmarked(), ids());
                type_ddl::create(catalog, name, kind, id, change)?;
            }
            DdlOp::AlterType { name, alteration, domain } => {
                alter_type::alter(catalog, (name, *domain), alteration, change)?;
            }
            DdlOp::DropType { names, mode } => drop_types(catalog, names, *mode, change)?,
            DdlOp::CreateSequence { name, if_not_exists, options } => {
                let id = ObjectId(ids()).unmarked();
                sequences::create(catalog, name, *if_not_exists, options, id, change)?;
            }
            DdlOp::AlterSequence { name, if_exists, options } => {
                sequences::alter(catalog, name, *if_exists, options, change)?;
            }
            DdlOp::DropSequence { names, if_exists, .. } => {
                for name in names {
                    sequences::drop(catalog, name, *if_exists, change)?;
                }
            }
            DdlOp::DropView { names, if_exists, materialized, .. } => {
                views::drop(catalog, names, (*if_exists, *materialized), change)?;
            }
            DdlOp::Withdraw(names) => alter_work::withdraw(catalog, names, change)?,
            DdlOp::Schema(op) => op.apply(catalog, ObjectId(ids()).unmarked(), change)?,
            DdlOp::Routine(op) => op.apply(catalog, ObjectId(ids()).unmarked(), change)?,
            DdlOp::Trigger(op) => change_triggers(op, catalog, change)?,
            DdlOp::Policy(op) => op.apply(catalog, ObjectId(ids()).unmarked(), change)?,
            DdlOp::Database(op) => op.apply(catalog, ObjectId(ids()).unmarked(), change)?,
            DdlOp::Role(op) => op.apply(catalog, ObjectId(ids()).unmarked(), change)?,
            DdlOp::Access(op) => op.apply(catalog, change)?,
            DdlOp::Comment { on, text } => {
                comments::comment(catalog, on, text.as_deref(), change)?;
            }
            _ => return Err(SqlError::internal("a change of tables")),
        }
        Ok(())
    }
}

fn drop_types(
    catalog: &CatalogSnapshot,
    names: &[String],
    mode: type_ddl::DropMode,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    // A type can only contain older ones.
    let mut names: Vec<&String> = names.iter().collect();
    names.sort_by_key(|name| std::cmp::Reverse(catalog.user_type(name).map(|def| def.id)));
    names.dedup();
    for name in names {
        // A table may have columns of several of the types.
        let left = (!change.writes.is_empty()).then(|| crate::after::after(catalog, change));
        type_ddl::drop(left.transpose()?.as_ref().unwrap_or(catalog), name, mode, change)?;
    }
    Ok(())
}

fn truncate_all(
    catalog: &CatalogSnapshot,
    names: &[String],
    restart: bool,
    (ids, now): (&mut dyn FnMut() -> u64, Timestamp),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for name in names {
        if let Some(table) = catalog.table(name).filter(|_| restart) {
            restart_sequences(catalog, table.id, change);
        }
        truncate(catalog, name, (ObjectId(ids()), now), change)?;
    }
    Ok(())
}

/// `TRUNCATE ONLY` must not empty the partitions of a table.
fn refuse_partitioned(catalog: &CatalogSnapshot, only: &[String]) -> SqlResult<()> {
    if only.iter().filter_map(|name| catalog.table(name)).all(|table| table.partitioning.is_none())
    {
        return Ok(());
    }
    let message = "cannot truncate only a partitioned table";
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(
        "Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly.",
    ))
}

fn change_triggers(
    op: &crate::triggers::TriggerOp,
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let is_drop = matches!(op.action, crate::triggers::TriggerAction::Drop(_));
    let changed = match &op.action {
        crate::triggers::TriggerAction::Enable(switched, enabled) => {
            crate::switches::apply(op, (switched, *enabled), catalog, change).map(|()| None)
        }
        _ => op.changed(catalog),
    };
    match changed {
        Ok(None) => Ok(()),
        Ok(Some(table)) if table.before.is_some() || table.held => {
            Err(crate::alter_table::under_way(&table.name))
        }
        Ok(Some(table)) if let Some(view) = catalog.view_by_id(table.id) => {
            let view = crate::defs::ViewDef { rules: table.rules, ..(**view).clone() };
            change.writes.push(crate::codec::put_view(&view)?);
            Ok(())
        }
        Ok(Some(table)) => crate::ddl::changed(table, change),
        Err(error)
            if op.if_exists
                && (error.sqlstate == SqlState::UNDEFINED_TABLE
                    || is_drop && error.sqlstate == SqlState::UNDEFINED_OBJECT) =>
        {
            change.notices.push(SqlError::new(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("{}, skipping", error.message.replace(" for table ", " for relation ")),
            ));
            Ok(())
        }
        Err(error) => Err(error),
    }
}
