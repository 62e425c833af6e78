//! Finds the triggers that a command fires, and binds their conditions.

use std::sync::Arc;

use quorate_catalog::TableDef;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{columns_of, quoted};
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::triggers::{
    Enabled, MODDATETIME, SUPPRESS_REDUNDANT, TSVECTOR_UPDATE, Timing, TriggerDef, TriggerEvent,
    TriggerFunction,
};
use quorate_syntax::print::literal;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::items::{Attribute, Item};
use super::{Binder, error};
use crate::tree::{
    BoundTrigger, Col, Effect, Expr, Kind, Modify, Op, Rel, RoutineCall, TransitionTable, Trigger,
    Triggers,
};

/// What a command may do to the rows of its table.
struct Changes {
    events: Vec<TriggerEvent>,
    /// The columns that an update assigns, and those that are generated from them.
    updated: Vec<String>,
}

impl Changes {
    /// `is_open` says that a `BEFORE` trigger may change any column.
    fn of(modify: &Modify, is_open: bool) -> Self {
        let mut events = Vec::new();
        let mut updated = Vec::new();
        let columns = &modify.table.columns;
        for action in
            modify.actions.iter().chain(modify.conflict.iter().map(|conflict| &conflict.action))
        {
            match action.effect {
                Effect::Insert => events.push(TriggerEvent::Insert),
                Effect::Delete => events.push(TriggerEvent::Delete),
                Effect::Update => {
                    events.push(TriggerEvent::Update);
                    updated.extend(
                        action.values.iter().map(|(place, _)| columns[*place].name.clone()),
                    );
                }
                Effect::Nothing => {}
            }
        }
        let below = modify.leaves.iter().flat_map(|leaf| &leaf.def.columns);
        for column in columns.iter().chain(below).filter(|_| events.contains(&TriggerEvent::Update))
        {
            let follows = column
                .generated
                .iter()
                .flat_map(|sql| columns_of(sql))
                .any(|read| is_open || updated.contains(&read));
            updated.extend(follows.then(|| column.name.clone()));
        }
        Self { events, updated }
    }

    /// The events for which a trigger fires. `owner` is the table that defines it.
    fn firing(&self, owner: &TableDef, def: &TriggerDef) -> Vec<TriggerEvent> {
        let is_updated = |name: &String| self.updated.contains(name);
        let mut listed = def.columns.iter().filter_map(|id| owner.column(*id));
        let sources = match &def.function {
            TriggerFunction::BuiltIn(name) if name != SUPPRESS_REDUNDANT => def.arguments.get(2..),
            _ => None,
        };
        let is_of_columns = (def.columns.is_empty()
            || listed.any(|column| is_updated(&column.name)))
            && sources.is_none_or(|all| all.iter().any(is_updated));
        let fires = |event: &TriggerEvent| {
            def.enabled != Enabled::Never
                && self.events.contains(event)
                && (*event != TriggerEvent::Update || is_of_columns)
        };
        def.events.iter().copied().filter(fires).collect()
    }
}

impl Binder<'_> {
    pub(super) fn trigger_rows(&mut self, table: &TableDef) -> [Vec<Col>; 2] {
        ["old", "new"].map(|name| self.row_columns(table, name))
    }

    /// Makes `OLD` and `NEW` visible in the current level.
    pub(super) fn add_trigger_rows(&mut self, table: &TableDef, rows: &[Vec<Col>; 2]) {
        for (name, row) in ["old", "new"].into_iter().zip(rows) {
            let item =
                Item { name: Some(name.to_owned()), ..self.table_item(table, row, None, u32::MAX) };
            self.level().items.push(item);
        }
    }

    /// The transition table of a name, in the function of a trigger.
    pub(super) fn transition_table(&mut self, name: &str) -> Option<(Rel, Item)> {
        let table = self
            .visible_variables()?
            .transition_tables()
            .iter()
            .find(|table| table.name == name)?;
        let mut columns = Vec::new();
        let mut attributes = Vec::new();
        for (place, (column, ty)) in table.row.def().fields.iter().enumerate() {
            let field = Expr::new(Kind::Field(place), *ty, vec![Expr::null(table.row.ty())]);
            let col = self.result_column(&format!("{name}.{column}"), *ty, &[field]);
            columns.push(col);
            attributes.push(Attribute::new(column, self.column(col)));
        }
        let item = Item::new(Some(name.to_owned()), attributes);
        Some((Rel::leaf(Op::Input(columns, table.rows)), item))
    }

    /// Adds the triggers to a command that has its actions.
    pub(super) fn with_triggers(&mut self, mut modify: Modify) -> SqlResult<Modify> {
        let catalog = self.context.catalog;
        if modify.table.rules.triggers.is_empty()
            && modify.leaves.iter().all(|leaf| catalog.row_triggers(&leaf.def).is_empty())
        {
            return Ok(modify);
        }
        let mut row_triggers =
            modify.leaves.iter().flat_map(|leaf| catalog.row_triggers(&leaf.def));
        let is_open = row_triggers.any(|(_, def)| {
            def.timing == Timing::Before && def.events.contains(&TriggerEvent::Update)
        });
        let mut changes = Changes::of(&modify, is_open);
        modify.triggers = self.statement_triggers(&modify.table, &changes)?;
        if modify.table.is_view() {
            self.check_domains_of_view(&mut modify)?;
            let all = catalog.row_triggers(&modify.table);
            modify.instead = Some(self.triggers(&modify.table, &all, &changes)?);
        }
        if modify.table.partitioning.is_some() && changes.events.contains(&TriggerEvent::Update) {
            // A row that moves to another partition is deleted and inserted.
            changes.events.extend([TriggerEvent::Delete, TriggerEvent::Insert]);
        }
        for leaf in &mut modify.leaves {
            leaf.triggers = self.triggers(&leaf.def, &catalog.row_triggers(&leaf.def), &changes)?;
        }
        Ok(modify)
    }

    fn statement_triggers(
        &mut self,
        table: &Arc<TableDef>,
        changes: &Changes,
    ) -> SqlResult<Vec<BoundTrigger>> {
        let all = table.rules.triggers.iter().filter(|def| !def.is_for_each_row);
        Ok(self.triggers(table, &all.map(|def| (&**table, def)).collect::<Vec<_>>(), changes)?.list)
    }

    /// The triggers that `TRUNCATE` fires for a table, and the privileges for their conditions.
    pub fn truncate_triggers(
        mut self,
        table: &Arc<TableDef>,
    ) -> SqlResult<(Vec<BoundTrigger>, Vec<Need>)> {
        let changes = Changes { events: vec![TriggerEvent::Truncate], updated: Vec::new() };
        let triggers = self.statement_triggers(table, &changes)?;
        Ok((triggers, self.needs().into_iter().filter(Need::is_call).collect()))
    }

    fn triggers(
        &mut self,
        table: &Arc<TableDef>,
        all: &[(&TableDef, &TriggerDef)],
        changes: &Changes,
    ) -> SqlResult<Triggers> {
        let mut triggers = Triggers::default();
        let catalog = self.context.catalog;
        for (owner, def) in all {
            let enabled = catalog.enabled_for(def, table);
            let def = &TriggerDef { enabled, ..TriggerDef::clone(def) };
            let events = changes.firing(owner, def);
            if events.is_empty() {
                continue;
            }
            if triggers.list.is_empty() && def.is_for_each_row {
                triggers.rows = self.trigger_rows(table);
            }
            let mut call = None;
            let mut assignment = None;
            match &def.function {
                TriggerFunction::Routine(id) => {
                    let gone = || {
                        SqlError::internal(format!(
                            "the function of trigger \"{}\" is gone",
                            def.name
                        ))
                    };
                    let (function, row) = catalog
                        .routine_by_id(*id)
                        .zip(catalog.row_type(&table.name))
                        .ok_or_else(gone)?;
                    let plain = RoutineCall::new(Arc::clone(function), Arc::default(), row.ty())?;
                    let transition_tables = TransitionTable::of(def, row);
                    call = Some(Arc::new(RoutineCall { transition_tables, ..plain }));
                    (self.calls.has_routines, self.calls.may_write) = (true, true);
                }
                TriggerFunction::BuiltIn(name) if name == MODDATETIME => {
                    assignment = Some(self.time_of_change(table, &def.arguments)?)
                }
                TriggerFunction::BuiltIn(name) if name == SUPPRESS_REDUNDANT => {}
                TriggerFunction::BuiltIn(name) => {
                    assignment =
                        Some(self.text_vector(table, &triggers.rows, name, &def.arguments)?)
                }
            }
            let condition = self.over_trigger_rows(
                def.condition.as_deref().unwrap_or("true"),
                table,
                &triggers.rows,
            )?;
            let condition = self.argument(condition, PgType::Bool, "WHEN")?;
            let trigger =
                Arc::new(Trigger { def: TriggerDef::clone(def), table: Arc::clone(table), call });
            triggers.list.push(BoundTrigger { trigger, events, condition, assignment });
        }
        Ok(triggers)
    }

    fn over_trigger_rows(
        &mut self,
        sql: &str,
        table: &TableDef,
        rows: &[Vec<Col>; 2],
    ) -> SqlResult<Expr> {
        self.stored_expr((sql, Role::Trigger.place()), None, |binder, expr| {
            // A table with statement triggers alone has no OLD and NEW.
            if !rows[0].is_empty() {
                binder.add_trigger_rows(table, rows);
            }
            binder.expr(expr)
        })
    }

    /// The column that `moddatetime` sets, and its value.
    fn time_of_change(
        &mut self,
        table: &TableDef,
        arguments: &[String],
    ) -> SqlResult<(usize, Expr)> {
        let named = table.columns.iter().position(|column| arguments == [column.name.clone()]);
        let is_time = |place: &usize| {
            matches!(table.columns[*place].ty.plain(), PgType::Timestamp | PgType::TimestampTz)
        };
        let Some(place) = named.filter(is_time) else {
            return error(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("{MODDATETIME} needs the name of a timestamp column"),
            );
        };
        let now = self.call("now", Vec::new())?;
        Ok((place, self.assign_to(now, &table.columns[place])?))
    }

    /// The column that a built-in trigger fills with the words of others, and its value.
    fn text_vector(
        &mut self,
        table: &TableDef,
        rows: &[Vec<Col>; 2],
        function: &str,
        arguments: &[String],
    ) -> SqlResult<(usize, Expr)> {
        let [target, config, sources @ ..] = arguments else {
            return error(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("{function} needs a tsvector column, a configuration and text columns"),
            );
        };
        let field = |name: &String| format!("new.{}", quoted(name));
        let config = if function == TSVECTOR_UPDATE { literal(config) } else { field(config) };
        let sources: Vec<_> = sources.iter().map(field).collect();
        let sql =
            format!("to_tsvector(({config})::regconfig, concat_ws(' ', {}))", sources.join(", "));
        let place = super::modify::place_of(
            table,
            &vec![sqlparser::ast::Ident::with_quote('"', target)].into(),
        )?;
        let value = self.over_trigger_rows(&sql, table, rows)?;
        Ok((place, self.assign(value, table.columns[place].ty, target)?))
    }
}
