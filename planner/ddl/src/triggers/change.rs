//! Changes the triggers of a relation, also when a column changes.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_catalog::expressions::{columns_of, parse, printed};
use quorate_catalog::store::{self, codec};
use quorate_catalog::triggers::{
    MODDATETIME, SUPPRESS_REDUNDANT, TSVECTOR_UPDATE, TSVECTOR_UPDATE_COLUMN, Timing, TriggerDef,
    TriggerEvent, TriggerFunction,
};
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef};
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{Expr, Ident};

use super::{NewTrigger, TriggerAction, TriggerOp, switches, trees};
use crate::messages;
use crate::subjects::{Subject, Subjects};

fn error<T>(state: SqlState, message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(state, message))
}

/// Whether a condition reads the row `old` or `new`.
fn reads_row(condition: &str, row: &str) -> bool {
    let is_row = |part: &Expr| match part {
        Expr::Identifier(name) => folded(name) == row,
        Expr::CompoundIdentifier(parts) => folded(&parts[0]) == row,
        Expr::QualifiedWildcard(name, _) => {
            name.0[0].as_ident().is_some_and(|ident| folded(ident) == row)
        }
        _ => false,
    };
    parse(condition).is_ok_and(|expr| {
        walk::expressions(&expr, |part| {
            if is_row(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })
        .is_break()
    })
}

impl NewTrigger {
    fn check(&self) -> SqlResult<()> {
        let def = &self.def;
        let reads = |row| def.condition.as_ref().is_some_and(|sql| reads_row(sql, row));
        let message = if def.is_for_each_row && def.events.contains(&TriggerEvent::Truncate) {
            return error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "TRUNCATE FOR EACH ROW triggers are not supported",
            );
        } else if !def.is_for_each_row && (reads("old") || reads("new")) {
            "statement trigger's WHEN condition cannot reference column values"
        } else if def.events.contains(&TriggerEvent::Insert) && reads("old") {
            "INSERT trigger's WHEN condition cannot reference OLD values"
        } else if def.events.contains(&TriggerEvent::Delete) && reads("new") {
            "DELETE trigger's WHEN condition cannot reference NEW values"
        } else {
            return Ok(());
        };
        error(SqlState::INVALID_OBJECT_DEFINITION, message)
    }

    /// Whether a view can have a trigger of this kind.
    fn fits_view(&self) -> SqlResult<bool> {
        let def = &self.def;
        let is_instead = self.def.timing == Timing::InsteadOf;
        let message = match def.condition {
            _ if def.events.contains(&TriggerEvent::Truncate) || def.has_transition_tables() => {
                return Ok(false);
            }
            _ if is_instead && !def.is_for_each_row => "INSTEAD OF triggers must be FOR EACH ROW",
            _ if is_instead != def.is_for_each_row => return Ok(false),
            Some(_) => "triggers on views cannot have WHEN conditions",
            _ if is_instead && !self.columns.is_empty() => {
                "INSTEAD OF triggers cannot have column lists"
            }
            _ => return Ok(true),
        };
        error(SqlState::FEATURE_NOT_SUPPORTED, message)
    }

    fn check_transition_tables(&self, table: &TableDef) -> SqlResult<()> {
        let def = &self.def;
        let invalid = SqlState::INVALID_OBJECT_DEFINITION;
        let is_in_tree = table.partitioning.is_some() || table.partition_of.is_some();
        let refused = |message| error(SqlState::FEATURE_NOT_SUPPORTED, message);
        match def.events.as_slice() {
            _ if !def.has_transition_tables() => Ok(()),
            _ if def.constraint.is_some() => {
                Err(SqlError::syntax("syntax error at or near \"REFERENCING\""))
            }
            _ if def.is_for_each_row && is_in_tree => {
                refused("ROW triggers with transition tables are not supported on partitions")
            }
            _ if def.is_for_each_row && !table.parents.is_empty() => refused(
                "ROW triggers with transition tables are not supported on inheritance children",
            ),
            _ if def.timing != Timing::After => {
                error(invalid, "transition table name can only be specified for an AFTER trigger")
            }
            [TriggerEvent::Truncate] => {
                refused("TRUNCATE triggers with transition tables are not supported")
            }
            [_, _, ..] => refused(
                "transition tables cannot be specified for triggers with more than one event",
            ),
            _ if !self.columns.is_empty() => {
                refused("transition tables cannot be specified for triggers with column lists")
            }
            [TriggerEvent::Delete] if def.new_table.is_some() => {
                error(invalid, "NEW TABLE can only be specified for an INSERT or UPDATE trigger")
            }
            [TriggerEvent::Insert] if def.old_table.is_some() => {
                error(invalid, "OLD TABLE can only be specified for a DELETE or UPDATE trigger")
            }
            _ if def.old_table == def.new_table => {
                error(invalid, "OLD TABLE name and NEW TABLE name cannot be the same")
            }
            _ => Ok(()),
        }
    }

    fn function(&self, catalog: &CatalogSnapshot) -> SqlResult<TriggerFunction> {
        let written = self.function.written.join(".");
        let name = written.trim_start_matches("pg_catalog.");
        let name = match &self.function.written[..] {
            [schemas @ .., last]
                if last == MODDATETIME
                    && self.function.find(catalog).is_err()
                    && schemas
                        .iter()
                        .all(|schema| catalog.qualifies(schema, Some(MODDATETIME))) =>
            {
                MODDATETIME
            }
            _ if name == MODDATETIME => "",
            _ => name,
        };
        if [TSVECTOR_UPDATE, TSVECTOR_UPDATE_COLUMN, SUPPRESS_REDUNDANT, MODDATETIME]
            .contains(&name)
        {
            let def = &self.def;
            let is_for_updates = [SUPPRESS_REDUNDANT, MODDATETIME].contains(&name);
            let fits = |event: &TriggerEvent| {
                *event == TriggerEvent::Update || *event == TriggerEvent::Insert && !is_for_updates
            };
            if def.timing != Timing::Before || !def.is_for_each_row || !def.events.iter().all(fits)
            {
                return error(
                    SqlState::INVALID_OBJECT_DEFINITION,
                    format!("{name} must be fired before a row is written"),
                );
            }
            return Ok(TriggerFunction::BuiltIn(name.to_owned()));
        }
        match self.function.find(catalog)? {
            def if def.is_trigger() => Ok(TriggerFunction::Routine(def.id)),
            _ => error(
                SqlState::INVALID_OBJECT_DEFINITION,
                format!("function {written} must return type trigger"),
            ),
        }
    }

    fn definition(&self, catalog: &CatalogSnapshot, table: &TableDef) -> SqlResult<TriggerDef> {
        self.check()?;
        self.check_transition_tables(table)?;
        for (place, name) in self.columns.iter().enumerate() {
            if self.columns[..place].contains(name) {
                let message = format!("column \"{name}\" specified more than once");
                return error(SqlState::DUPLICATE_COLUMN, message);
            }
        }
        let id = |name: &String| catalog.column_of(&table.name, name).map(|column| column.id);
        let columns = self.columns.iter().map(id).collect::<SqlResult<_>>()?;
        Ok(TriggerDef { columns, function: self.function(catalog)?, ..self.def.clone() })
    }
}

impl TriggerOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let subject = subjects.get(&self.table);
        let changed = match &self.action {
            TriggerAction::Enable(switched, enabled) => {
                switches::apply(self, (switched, *enabled), catalog, subject, change).map(|()| None)
            }
            _ => self.changed(catalog, subject),
        };
        match changed {
            Ok(None) => Ok(()),
            Ok(Some(table)) if table.before.is_some() || table.held => {
                Err(messages::under_way(&table.name))
            }
            Ok(Some(table)) if let Some(view) = catalog.view_by_id(table.id) => {
                let view = ViewDef { rules: table.rules, ..(**view).clone() };
                change.writes.push(codec::put_view(&view)?);
                Ok(())
            }
            Ok(Some(table)) => {
                if let TriggerAction::Create(new) = &self.action
                    && new.def.is_for_each_row
                {
                    trees::drop_replaced(catalog, &table, &new.def.name, change)?;
                }
                store::change::changed(table, change)
            }
            Err(error) if self.if_exists => {
                let message = match (&self.action, error.sqlstate) {
                    (_, SqlState::UNDEFINED_TABLE) => format!("{}, skipping", error.message),
                    (TriggerAction::Drop(name), SqlState::UNDEFINED_OBJECT) => {
                        messages::not_on_relation("trigger", name, &self.table)
                    }
                    _ => return Err(error),
                };
                change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) fn table(
        &self,
        catalog: &CatalogSnapshot,
        subject: Subject<'_>,
    ) -> SqlResult<Arc<TableDef>> {
        let table = match subject.view(catalog) {
            Some(view) => Arc::new(view.as_table()),
            None => Arc::clone(subject.expect_table(catalog)?),
        };
        let is_allowed = match &self.action {
            TriggerAction::Create(new) if table.is_view() => new.fits_view()?,
            TriggerAction::Create(new) => {
                table.materialized.is_none() && new.def.timing != Timing::InsteadOf
            }
            TriggerAction::Enable(..) => !table.is_view(),
            _ => true,
        };
        let message = || format!("relation \"{}\" cannot have this trigger", self.table.local());
        if is_allowed { Ok(table) } else { error(SqlState::WRONG_OBJECT_TYPE, message()) }
    }

    pub(crate) fn missing(&self, name: &str) -> SqlError {
        SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("trigger \"{name}\" for table \"{}\" does not exist", self.table.local()),
        )
    }

    /// The table with its new triggers; `None` if they stay as they are.
    pub(crate) fn changed(
        &self,
        catalog: &CatalogSnapshot,
        subject: Subject<'_>,
    ) -> SqlResult<Option<TableDef>> {
        let old = &self.table(catalog, subject)?;
        let mut table = TableDef::clone(old);
        let place = |name: &String| {
            old.rules
                .triggers
                .iter()
                .position(|trigger| trigger.name == *name)
                .ok_or_else(|| self.missing(name))
        };
        let check_free = |name: &String| match place(name) {
            Ok(_) => error(
                SqlState::DUPLICATE_OBJECT,
                format!("trigger \"{name}\" for relation \"{}\" already exists", old.name.local()),
            ),
            Err(_) => Ok(()),
        };
        let triggers = &mut table.rules.triggers;
        match &self.action {
            TriggerAction::Create(new) => {
                let def = new.definition(catalog, old)?;
                let replaced = if new.replaces {
                    place(&def.name).ok()
                } else {
                    check_free(&def.name).map(|()| None)?
                };
                trees::check_name(catalog, old, &def, new.replaces)?;
                let comment = replaced.and_then(|place| triggers.remove(place).comment);
                triggers.push(TriggerDef { comment, ..def });
            }
            TriggerAction::Drop(name) => drop(triggers.remove(place(name)?)),
            TriggerAction::Rename(name, to) => {
                let place = place(name)?;
                check_free(to)?;
                triggers[place].name.clone_from(to);
                trees::check_name(catalog, old, &triggers[place], false)?;
            }
            TriggerAction::Comment(name, text) => {
                triggers[place(name)?].comment = text.clone().filter(|text| !text.is_empty())
            }
            TriggerAction::Enable(..) => return Err(SqlError::internal("a switch of triggers")),
        }
        triggers.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((table != **old).then_some(table))
    }
}

/// Whether a trigger of the table names a column.
pub fn trigger_reads(table: &TableDef, trigger: &TriggerDef, column: &str) -> bool {
    table.column_named(column).is_some_and(|column| trigger.columns.contains(&column.id))
        || trigger.condition.iter().any(|sql| columns_of(sql).iter().any(|named| named == column))
}

/// Gives a column its new name in the conditions of triggers.
pub(crate) fn rename_in_triggers(table: &mut TableDef, from: &str, to: &str) -> SqlResult<()> {
    for sql in table.rules.triggers.iter_mut().filter_map(|trigger| trigger.condition.as_mut()) {
        let mut expr = parse(sql)?;
        let _ = walk::expressions_mut(&mut expr, |part| {
            if let Expr::CompoundIdentifier(parts) = part
                && folded(&parts[1]) == from
            {
                parts[1] = Ident::with_quote('"', to);
            }
            ControlFlow::<()>::Continue(())
        });
        *sql = printed(&expr);
    }
    Ok(())
}

/// Drops the triggers that name a column.
///
/// # Errors
/// `2BP01` if there is one and the statement does not cascade.
pub(crate) fn drop_triggers_of(
    table: &mut TableDef,
    column: &str,
    cascades: bool,
) -> SqlResult<()> {
    while let Some(place) =
        table.rules.triggers.iter().position(|trigger| trigger_reads(table, trigger, column))
    {
        let trigger = table.rules.triggers.remove(place).name;
        let table = &table.name;
        if !cascades {
            let what = format!("column {column} of table {table}");
            return Err(messages::has_dependents(
                &what,
                &[format!("trigger {trigger} on table {table}")],
            ));
        }
    }
    Ok(())
}
