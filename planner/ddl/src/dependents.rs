//! The definitions whose texts name a dropped object. They prevent the drop, or go with it.
//!
//! A resolved text names every type and relation that the binder found in it with its schema, so
//! finding them again needs no binder.

use std::collections::BTreeSet;

use quorate_catalog::expressions::may_contain;
use quorate_catalog::kv::WriteOp;
use quorate_catalog::store::change::after;
use quorate_catalog::store::{self, codec};
use quorate_catalog::triggers::{TriggerDef, TriggerFunction};
use quorate_catalog::types::collations::unmarked;
use quorate_catalog::views::{Reads, Uses};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, CheckDef, DefaultExpr, DomainUse, Link, ObjectId, TableDef,
    TypeDef, TypeKind, types,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::local;

use crate::routines::RoutineOp;
use crate::schemas::SchemaOp;
use crate::sequences::SequenceOp;
use crate::statement::DdlOp;
use crate::tables;
use crate::tables::alter::{drop_dependent_column, gone_indexes};
use crate::tables::{Alteration, TableOp};
use crate::types::TypeOp;
use crate::views::ViewOp;

/// The search for the dependents of some dropped objects.
struct Search<'a> {
    before: &'a CatalogSnapshot,
    op: &'a DdlOp,
    gone: BTreeSet<ObjectId>,
    /// Each dependent in words, with what it depends on.
    found: Vec<(String, ObjectId)>,
}

impl Search<'_> {
    fn dropped_in(&self, sql: &str) -> Option<ObjectId> {
        let name = |id: &ObjectId| self.before.name_by_id(*id).map(local).map(unmarked);
        self.gone.iter().filter_map(name).find(|name| may_contain(sql, name))?;
        self.before.named_in(sql).intersection(&self.gone).next().copied()
    }

    fn dropped_function(&self, trigger: &TriggerDef) -> Option<ObjectId> {
        let TriggerFunction::Routine(id) = trigger.function else { return None };
        self.gone.get(&id).copied()
    }

    /// Whether a text names a dropped object. If so, `what` is noted as its dependent.
    fn depends(&mut self, sql: &str, what: impl FnOnce() -> String) -> bool {
        self.dropped_in(sql).map(|id| self.found.push((what(), id))).is_some()
    }

    /// A dropped object that a query needs. A type takes its columns with it.
    fn needed_by(&self, sql: &str, reads: &Reads, uses: Option<&Uses>) -> Option<ObjectId> {
        let of_column = || {
            let columns = uses?.columns.iter();
            let mut columns =
                columns.filter_map(|(of, id)| self.before.table_by_id(*of)?.column(*id));
            let types = || self.gone.iter().filter_map(|id| self.before.type_by_id(*id));
            columns.find_map(|column| {
                let defined = types().find(|def| def.is_of(column)).map(|def| def.id);
                defined.or_else(|| self.dropped_rows_in(column.ty))
            })
        };
        let read = reads.iter().map(|(id, _)| *id).find(|id| self.gone.contains(id));
        read.or_else(|| self.dropped_in(sql)).or_else(of_column)
    }

    /// The views, materialized views and routines that depend on dropped objects, at any depth.
    fn queries(&mut self, change: &mut CatalogChange) {
        let before = self.before;
        loop {
            let views = before.views().map(|v| (v.id, &v.sql, &v.reads, &v.uses));
            let stored = before.linked_tables(Link::Materialized);
            let stored = stored.filter_map(|t| Some((t.id, t.materialized.as_ref()?)));
            let all =
                views.chain(stored.map(|(id, query)| (id, &query.sql, &query.reads, &query.uses)));
            let needing = all.filter(|(id, ..)| !self.gone.contains(id)).filter_map(
                |(id, sql, reads, uses)| Some((id, self.needed_by(sql, reads, uses.as_ref())?)),
            );
            let routines = before.routines().filter(|def| !self.gone.contains(&def.id));
            let routines = routines.filter_map(|def| {
                let mut parts = def.defined_types().chain(def.support_functions());
                let of_type = parts.find(|id| self.gone.contains(id));
                Some((
                    def.id,
                    of_type.or_else(|| def.texts().find_map(|sql| self.dropped_in(sql)))?,
                ))
            });
            let needing: Vec<_> = needing.chain(routines).collect();
            if needing.is_empty() {
                return;
            }
            for (id, needed) in needing {
                self.gone.insert(id);
                self.found.push((before.described(id), needed));
                match before.table_by_id(id) {
                    Some(table) => tables::change::remove(before, table, change),
                    None if before.routine_by_id(id).is_some() => {
                        change.writes.push(WriteOp::delete(codec::routine_key(id)));
                    }
                    None => change.writes.push(WriteOp::delete(codec::view_key(id))),
                }
            }
        }
    }

    fn drop_checks(&mut self, checks: &mut Vec<CheckDef>, of: &str) {
        checks.retain(|check| {
            !self.depends(&check.sql, || format!("constraint {} on {of}", check.name))
        });
    }

    /// Drops the copies of the constraints that a domain has lost.
    fn forget_checks(&self, domain: &mut DomainUse) {
        for (checks, _) in domain.checks_mut(quorate_types::PgType::Unknown) {
            checks.retain(|check| self.dropped_in(&check.sql).is_none());
        }
    }

    /// The dropped table whose rows the values of a type contain.
    fn dropped_rows_in(&self, ty: quorate_types::PgType) -> Option<ObjectId> {
        let mut tables = types::rows::named_rows(ty).into_iter();
        tables.find(|id| self.gone.contains(id) && self.before.table_by_id(*id).is_some())
    }

    fn drop_default(&mut self, default: &mut Option<DefaultExpr>, of: &str) {
        default.take_if(|default| self.depends(&default.sql, || format!("default value for {of}")));
    }

    fn table(&mut self, table: &TableDef, change: &mut CatalogChange) -> SqlResult<()> {
        let (mut left, of) = (table.clone(), self.before.described(table.id));
        if table
            .partitioning
            .iter()
            .flat_map(|by| &by.keys)
            .any(|key| self.dropped_in(key).is_some())
        {
            let message = format!("cannot drop an object that the partition key of {of} uses");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        // The next steps of an alteration drop the same column from the partitions.
        let follows =
            table.partition_of.is_some() && matches!(self.op, DdlOp::Table(TableOp::Alter { .. }));
        for column in left.columns.iter_mut().filter(|_| !follows) {
            self.drop_default(&mut column.default, &format!("column {} of {of}", column.name));
            column.domain.iter_mut().for_each(|domain| self.forget_checks(domain));
        }
        self.drop_checks(&mut left.checks, &of);
        left.rules.triggers.retain(|trigger| {
            let what = || format!("trigger {} on {of}", trigger.name);
            let function = self.dropped_function(trigger).map(|id| self.found.push((what(), id)));
            function.is_none()
                && !trigger.condition.as_ref().is_some_and(|sql| self.depends(sql, what))
        });
        left.rules.policies.retain(|policy| {
            !policy
                .texts()
                .any(|sql| self.depends(sql, || format!("policy {} on {of}", policy.name)))
        });
        left.indexes.retain(|index| {
            let parts = index.columns.iter().map(|part| part.column).chain(index.predicate);
            let mut texts =
                table.computed.iter().filter(|part| parts.clone().any(|id| id == part.id));
            !texts.any(|part| self.depends(&part.name, || format!("index {}", local(&index.name))))
        });
        left.forget_unused_parts();
        for column in &table.columns {
            let what = || format!("column {} of {of}", column.name);
            let table = self.dropped_rows_in(column.ty).map(|id| self.found.push((what(), id)));
            if table.is_some()
                || column.generated.as_ref().is_some_and(|sql| self.depends(sql, what))
            {
                drop_dependent_column(self.before, &mut left, column, change)?;
            }
        }
        if left == *table {
            return Ok(());
        }
        change.garbage.extend(gone_indexes(table, &left));
        store::change::changed(left, change)
    }

    /// Drops the triggers of views whose functions are dropped.
    fn view_triggers(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        let before = self.before;
        for view in before.views().filter(|view| !view.rules.triggers.is_empty()) {
            let (mut left, of) = ((**view).clone(), before.described(view.id));
            let stays = !self.gone.contains(&view.id);
            left.rules.triggers.retain(|trigger| {
                let function = self.dropped_function(trigger).filter(|_| stays);
                self.found
                    .extend(function.map(|id| (format!("trigger {} on {of}", trigger.name), id)));
                function.is_none()
            });
            change.writes.extend((left != **view).then(|| codec::put_view(&left)).transpose()?);
        }
        Ok(())
    }

    fn expressions(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        self.view_triggers(change)?;
        let is_left = |id: &ObjectId| !self.gone.contains(id);
        let names = self.gone.iter().filter_map(|id| self.before.name_by_id(*id));
        let tables = names.flat_map(|name| self.before.tables_naming(unmarked(local(name))));
        let of_tables = tables.filter(|def| is_left(&def.id)).flat_map(|def| def.texts());
        let of_types =
            self.before.types().filter(|def| is_left(&def.id)).flat_map(|def| def.texts());
        if !of_tables.chain(of_types).any(|sql| self.dropped_in(sql).is_some())
            && self.before.stored_types().all(|ty| self.dropped_rows_in(ty).is_none())
            && self.gone.iter().all(|id| self.before.linked(Link::Calls(*id)).next().is_none())
        {
            return Ok(());
        }
        let left = after(self.before, change)?;
        for def in left.types() {
            let (mut new, of) = (TypeDef::clone(def), left.described(def.id));
            if let Some(table) = self.dropped_rows_in(def.ty()).map(|id| self.before.described(id))
            {
                let message = format!("cannot drop {table} because {of} depends on it");
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
            }
            if let TypeKind::Domain(domain) = &mut new.kind {
                self.drop_default(&mut domain.default, &of);
                self.drop_checks(&mut domain.checks, &of);
                domain.base.iter_mut().for_each(|base| self.forget_checks(base));
            }
            change.writes.extend((new != **def).then(|| codec::put_type(&new)).transpose()?);
        }
        left.tables().try_for_each(|table| self.table(table, change))
    }
}

impl DdlOp {
    /// Whether the statement drops the dependents of what it drops; `None` if it drops nothing that
    /// a text can name.
    pub fn cascades(&self) -> Option<bool> {
        match self {
            Self::Table(TableOp::Drop { cascade, .. })
            | Self::View(ViewOp::Drop { cascade, .. })
            | Self::Sequence(SequenceOp::Drop { cascade, .. })
            | Self::Routine(RoutineOp::Drop { cascade, .. })
            | Self::Schema(SchemaOp::Drop { cascade, .. }) => Some(*cascade),
            Self::Type(TypeOp::Drop { mode, .. }) => Some(mode.cascade),
            // A column takes its sequence with it.
            Self::Table(TableOp::Alter { alterations, .. }) => {
                Some(alterations.iter().any(|alteration| {
                    matches!(alteration, Alteration::DropColumn { cascade: Some(_), .. })
                }))
            }
            _ => None,
        }
    }

    /// Adds to the statement's change what depends on the objects that it drops.
    ///
    /// # Errors
    /// `2BP01` without `CASCADE`.
    pub(crate) fn drop_dependents(
        &self,
        before: &CatalogSnapshot,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let deleted = change.writes.iter().filter(|write| write.value.is_none());
        let gone = deleted.filter_map(|write| codec::object_in(&write.key));
        let gone: BTreeSet<ObjectId> = gone.filter(|id| before.name_by_id(*id).is_some()).collect();
        let Some(cascades) = self.cascades().filter(|_| !gone.is_empty()) else { return Ok(()) };
        let mut search = Search { before, op: self, gone, found: Vec::new() };
        search.queries(change);
        search.expressions(change)?;
        let lines = |line: &dyn Fn(&str, String) -> String| {
            let all = search.found.iter().map(|(what, on)| line(what, before.described(*on)));
            all.collect::<Vec<_>>().join("\n")
        };
        let dropped = lines(&|what, _| format!("drop cascades to {what}"));
        let notice = |message| SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
        match search.found.as_slice() {
            [] => {}
            [(_, needed), ..] if !cascades => {
                let what = before.described(*needed);
                let message = format!("cannot drop {what} because other objects depend on it");
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_detail(lines(&|what, on| format!("{what} depends on {on}")))
                    .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
            }
            [_] => change.notices.push(notice(dropped)),
            several => {
                let message = format!("drop cascades to {} other objects", several.len());
                change.notices.push(notice(message).with_detail(dropped));
            }
        }
        Ok(())
    }
}
