//! Commands that write to views.
//!
//! A command is bound as if its view were a table, and is then moved down to the view's base, one
//! view at a time. It stops at a table, or at a view with an `INSTEAD OF` trigger.

use std::sync::Arc;

use quorate_catalog::roles::Rights;
use quorate_catalog::triggers::{Timing, TriggerEvent};
use quorate_catalog::views::{CheckOption, ViewDef};
use quorate_catalog::{ColumnDef, ObjectId, TableDef};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::insert::Targets;
use super::items::{Attribute, Item, Place};
use super::parts::Factor;
use super::relations::{Opened, ROW_KEY};
use super::updatable::ViewBase;
use super::{Binder, error};
use crate::tree::{
    Action, Col, Cols, Command, Effect, Expr, Guard, Guarded, Modify, Op, Rel, Rule,
};

/// An automatically updatable view on the way of a command.
pub(super) struct Layer {
    view: Arc<ViewDef>,
    base: ViewBase,
    /// The columns of the base's old row.
    old: Vec<Col>,
    /// The access through which the view reads its base.
    access: usize,
    /// The columns of the view's old row.
    shown: Vec<Col>,
}

/// The relation that a command names.
pub(super) struct Target {
    pub def: Arc<TableDef>,
    /// The views between the command and its rows, the innermost first.
    pub layers: Vec<Layer>,
}

impl Target {
    pub fn table(def: &Arc<TableDef>) -> Self {
        Self { def: Arc::clone(def), layers: Vec::new() }
    }

    /// The table that is written, or the view whose triggers run instead.
    pub fn bottom(&self) -> &Arc<TableDef> {
        self.layers.first().map_or(&self.def, |layer| &layer.base.def)
    }

    /// The view whose owner uses that relation.
    pub fn role_of(&self) -> Option<ObjectId> {
        self.layers.first().filter(|layer| !layer.view.security_invoker).map(|layer| layer.view.id)
    }
}

fn verb(event: TriggerEvent) -> &'static str {
    match event {
        TriggerEvent::Insert => "insert into",
        TriggerEvent::Update => "update",
        TriggerEvent::Delete | TriggerEvent::Truncate => "delete from",
    }
}

fn base_of(binder: &Binder<'_>, view: &ViewDef, event: TriggerEvent) -> SqlResult<ViewBase> {
    let why = match ViewBase::of(binder.context.catalog, &view.sql, &view.reads) {
        Ok(base) if event == TriggerEvent::Delete || base.places.iter().any(Option::is_some) => {
            return Ok(base);
        }
        Ok(_) => "Views that have no updatable columns are not automatically updatable.".into(),
        Err(why) => why,
    };
    let message = format!("cannot {} view \"{}\"", verb(event), view.name.local());
    let hint = format!("Provide an INSTEAD OF {} trigger.", event.word());
    let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    Err(error.with_detail(why).with_hint(hint))
}

impl Layer {
    /// The view as a table whose columns have their own defaults, or those of the base's.
    fn as_table(&self) -> TableDef {
        let mut def = self.view.as_table();
        for (column, place) in def.columns.iter_mut().zip(&self.base.places) {
            if let Some(below) = place.map(|place| self.base.def.columns[place].clone()) {
                let default = column.default.take().or_else(|| below.default.clone());
                *column = ColumnDef { id: column.id, name: column.name.clone(), default, ..below };
            }
        }
        def
    }

    /// The places in the base of the columns that an action gives values to.
    fn places(&self, action: &Action) -> SqlResult<Vec<usize>> {
        let mut places = Vec::new();
        for (place, _) in &action.values {
            let Some(below) = self.base.places[*place] else {
                let verb = if action.effect == Effect::Insert { "insert into" } else { "update" };
                let column = &self.view.columns[*place].name;
                let view = self.view.name.local();
                let message = format!("cannot {verb} column \"{column}\" of view \"{view}\"");
                let why =
                    "View columns that are not columns of their base relation are not updatable.";
                return Err(
                    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(why)
                );
            };
            if places.contains(&below) {
                let name = &self.base.def.columns[below].name;
                return Err(SqlError::syntax(format!(
                    "multiple assignments to same column \"{name}\""
                )));
            }
            places.push(below);
        }
        Ok(places)
    }
}

impl Binder<'_> {
    /// Whether a column belongs to a view, and has only the default of the table below. That one
    /// applies to inserts alone.
    pub(super) fn lacks_default_in_view(&self, def: &TableDef, column: &ColumnDef) -> bool {
        let view = self.context.catalog.view_by_id(def.id);
        let shown = view.and_then(|view| view.columns.iter().find(|of| of.id == column.id));
        shown.is_some_and(|shown| shown.default.is_none()) && column.domain.is_none()
    }

    /// Opens the rows of a view for a command.
    pub(super) fn open_view_target(
        &mut self,
        view: &Arc<ViewDef>,
        event: TriggerEvent,
    ) -> SqlResult<(Target, Opened)> {
        let mut triggers = view.rules.triggers.iter();
        if triggers
            .any(|trigger| trigger.timing == Timing::InsteadOf && trigger.events.contains(&event))
        {
            return self.open_for_triggers(view, event);
        }
        let mut base = match base_of(self, view, event) {
            // A dump stores a routine's body before it creates the triggers.
            Err(_) if self.notes.is_some() => return self.open_for_triggers(view, event),
            base => base?,
        };
        let access = self.unread_access(view.id);
        let of_base = self.target_reads.len();
        let (Target { def, mut layers }, below) =
            self.as_stored(Some(view), |binder| {
                match binder.context.catalog.view_by_id(base.def.id) {
                    Some(inner) => binder.open_view_target(inner, event),
                    None => {
                        let def =
                            binder.context.catalog.table_by_id(base.def.id).unwrap_or(&base.def);
                        let is_only = base.is_only || event == TriggerEvent::Insert;
                        let rows = binder.open_table((def, is_only), None, Rights::UPDATE)?;
                        Ok((Target::table(def), rows))
                    }
                }
            })?;
        base.def = def;
        let view = Arc::clone(view);
        let old = below.columns;
        let access_of_base = self.target_reads[of_base];
        let layer = Layer { view, base, old, access: access_of_base, shown: Vec::new() };
        let (values, condition) = self.seen_through(&layer, below.item)?;
        let mut rel = below.rel.filter(condition.map(Expr::conjuncts).unwrap_or_default());
        if layer.base.is_only && layer.base.def.partitioning.is_some() {
            rel = rel.filter(vec![Expr::boolean(false)]);
        }
        if layer.view.security_barrier {
            rel = rel.then(Op::Barrier);
        }
        let def = Arc::new(layer.as_table());
        let columns = self.row_columns(&def, def.name.local());
        let rel = rel.compute(columns.iter().copied().zip(values).collect());
        let item = self.view_item(&def, &columns, access);
        layers.push(Layer { shown: columns.clone(), ..layer });
        Ok((Target { def, layers }, Opened { rel, item, columns, key: below.key }))
    }

    fn open_for_triggers(
        &mut self,
        view: &ViewDef,
        event: TriggerEvent,
    ) -> SqlResult<(Target, Opened)> {
        let def = Arc::new(self.with_domains(view)?);
        let access = self.unread_access(view.id);
        let (rel, columns) = match event {
            TriggerEvent::Insert => (Default::default(), self.row_columns(&def, "old")),
            _ => self.view_query(view, access).map(|(rel, _, columns)| (rel, columns))?,
        };
        let item = self.view_item(&def, &columns, access);
        let key = self.new_column("key", ROW_KEY);
        let rel = rel.compute(vec![(key, Expr::null(ROW_KEY))]);
        Ok((Target { def, layers: Vec::new() }, Opened { rel, item, columns, key }))
    }

    fn view_item(&self, def: &TableDef, columns: &[Col], access: usize) -> Item {
        let item = self.table_item(def, columns, Some(access), u32::MAX);
        Item { schema: Some(def.name.schema().to_owned()), ..item }
    }

    /// The values of a view's columns for a row of its base, and its condition.
    fn seen_through(&mut self, layer: &Layer, row: Item) -> SqlResult<(Vec<Expr>, Option<Expr>)> {
        let select = &layer.base.select;
        let row = row.aliased(Factor::of(&select.from[0].relation)?.1.as_ref())?;
        self.as_stored(Some(&layer.view), |binder| {
            binder.in_level(Place::plain("updatable views"), |binder| {
                binder.level().items.push(row);
                let outputs = binder.select_list(&select.projection)?.outputs;
                let mut values = Vec::new();
                for (column, output) in layer.view.columns.iter().zip(outputs) {
                    let value = binder.known(output.expr)?;
                    values.push(binder.as_view_column(value, column)?);
                }
                let condition =
                    select.selection.as_ref().map(|expr| binder.condition(expr, "WHERE"));
                Ok((values, condition.transpose()?))
            })
        })
    }

    /// An item for a row of a base that has not been read from it.
    fn written_item(&self, def: &TableDef, row: &[Col], leaf: Col) -> Item {
        let mut item = self.table_item(def, row, None, u32::MAX);
        item.schema = Some(def.name.schema().to_owned());
        item.system.push(Attribute::new("tableoid", self.column(leaf)));
        item.system.push(Attribute::new("ctid", Expr::null(ROW_KEY)));
        item
    }

    /// A row of the written table as the command's view shows it.
    pub(super) fn in_view(
        &mut self,
        target: &Target,
        mut row: Item,
        access: usize,
    ) -> SqlResult<Item> {
        let mut def = &target.bottom().name;
        for layer in &target.layers {
            (row.name, row.schema) = (Some(def.local().to_owned()), Some(def.schema().to_owned()));
            let columns = layer.view.columns.iter().zip(self.seen_through(layer, row)?.0);
            let is_outermost = layer.view.id == target.def.id;
            let attribute = |(column, value): (&ColumnDef, _)| Attribute {
                guard: is_outermost.then_some((access, column.id)),
                ..Attribute::new(&column.name, value)
            };
            (row, def) = (Item::new(None, columns.map(attribute).collect()), &layer.view.name);
        }
        Ok(row)
    }

    /// Moves a command from its view down to the relation that it writes. Returns whether it reads
    /// a column of its target, given the first of its accesses.
    pub(super) fn through_views(
        &mut self,
        modify: &mut Modify,
        target: &Target,
        first: usize,
    ) -> SqlResult<bool> {
        target.layers.iter().for_each(|layer| self.accesses[layer.access].is_needed = false);
        let upserts =
            modify.conflict.iter().any(|conflict| conflict.action.effect == Effect::Update);
        // The conditions of the views read the row that an upsert has found.
        let is_read = upserts && !target.layers.is_empty()
            || self.target_reads[first..].iter().any(|read| self.accesses[*read].is_needed);
        let mut cascades = false;
        for layer in target.layers.iter().rev() {
            self.accesses[layer.access].is_needed = is_read;
            let is_checked = cascades || layer.view.check_option.is_some();
            cascades |= layer.view.check_option == Some(CheckOption::Cascaded);
            self.lower_rows(modify, layer)?;
            let conflict = modify.conflict.iter_mut().map(|conflict| &mut conflict.action);
            for action in modify.actions.iter_mut().chain(conflict) {
                self.as_stored(Some(&layer.view), |binder| binder.lower_action(action, layer))?;
            }
            modify.table = Arc::clone(&layer.base.def);
            if is_checked && modify.command != Command::Delete {
                self.require_visible(modify, layer, Guarded::Written)?;
            }
            if upserts {
                self.require_visible(modify, layer, Guarded::Conflicting)?;
            }
        }
        target.layers.iter().rev().for_each(|layer| self.drop_unread(modify, layer));
        Ok(is_read)
    }

    /// Makes a command fail for a row that a view does not show. Inner views are tested first.
    fn require_visible(
        &mut self,
        modify: &mut Modify,
        layer: &Layer,
        row: Guarded,
    ) -> SqlResult<()> {
        let columns = if row == Guarded::Written { &modify.new } else { &modify.old };
        let item = self.written_item(&modify.table, columns, modify.leaf);
        if let (_, Some(condition)) = self.seen_through(layer, item)? {
            let rule = Rule::View(layer.view.name.local().to_owned());
            modify.guards.insert(0, Guard { row, condition, rule });
        }
        Ok(())
    }

    /// Leaves out the columns of a view that a command does not read. The planner would keep the
    /// volatile ones, as it does for a query.
    fn drop_unread(&self, modify: &mut Modify, layer: &Layer) {
        let mut read = Cols::new();
        modify.exprs_mut().into_iter().for_each(|expr| expr.add_columns(&mut read));
        modify.source.add_used(&mut read);
        for cte in self.ctes.iter().flatten() {
            cte.rel.add_used(&mut read);
            cte.outputs.iter().for_each(|expr| expr.add_columns(&mut read));
        }
        let mut left = vec![&mut modify.source];
        while let Some(Rel { op, inputs }) = left.pop() {
            if let Op::Compute(values) = op {
                values.retain(|(col, value)| {
                    read.contains(col) || !layer.shown.contains(col) || !value.is_volatile()
                });
            }
            left.extend(inputs);
        }
    }

    /// Gives the values of an action to the base's columns, for which the view needs privileges.
    fn lower_action(&mut self, action: &mut Action, layer: &Layer) -> SqlResult<()> {
        let base = &layer.base.def;
        let places = layer.places(action)?;
        let given = std::mem::take(&mut action.values).into_iter().map(|(_, value)| value);
        match action.effect {
            Effect::Insert => {
                action.values =
                    self.insert_action(&Targets::at(base, places), given.collect())?.values;
            }
            Effect::Update => {
                let columns = places.iter().map(|place| base.columns[*place].id).collect();
                self.require(base.id, Rights::UPDATE, Some(columns));
                action.values = places.into_iter().zip(given).collect();
                action.values.sort_by_key(|(place, _)| *place);
            }
            Effect::Delete => drop(self.require(base.id, Rights::DELETE, None)),
            Effect::Nothing => {}
        }
        Ok(())
    }

    /// Makes the rows of a command those of the base. The source computes the view's old row,
    /// unless the command inserts.
    fn lower_rows(&mut self, modify: &mut Modify, layer: &Layer) -> SqlResult<()> {
        let mut lowered = |row: &mut Vec<Col>, name| {
            let below = self.row_columns(&layer.base.def, name);
            (std::mem::replace(row, below.clone()), below)
        };
        let mut rows = vec![lowered(&mut modify.new, "new")];
        rows.extend(
            modify.conflict.iter_mut().map(|conflict| lowered(&mut conflict.excluded, "excluded")),
        );
        match modify.command {
            Command::Insert => rows.push(lowered(&mut modify.old, "old")),
            _ => modify.old.clone_from(&layer.old),
        }
        let leaf = modify.leaf;
        for (above, below) in rows {
            let mut values = Vec::<Option<Expr>>::new();
            let mut failure = Ok(());
            let mut value_of = |part: &Expr| {
                let place = above.iter().position(|col| Some(*col) == part.as_column())?;
                if values.get(place).is_none_or(Option::is_none) {
                    match self.seen_through(layer, self.written_item(&layer.base.def, &below, leaf))
                    {
                        Ok((all, _)) => values = all.into_iter().map(Some).collect(),
                        Err(error) => failure = Err(error),
                    }
                }
                // No two subqueries may define the same columns.
                let value = values.get_mut(place)?;
                value.take_if(|expr| expr.has_subquery()).or_else(|| value.clone())
            };
            modify.exprs_mut().into_iter().for_each(|expr| expr.replace(&mut value_of));
            failure?;
        }
        Ok(())
    }

    /// A value of a view's query in the type that the view's column has had from the start.
    pub(super) fn as_view_column(&mut self, value: Expr, column: &ColumnDef) -> SqlResult<Expr> {
        // The column may be stored without its collation.
        let is_same = |ty: PgType| column.ty.without_modifier() == ty.without_modifier();
        match is_same(value.ty) || is_same(value.ty.uncollated()) {
            true => Ok(value),
            false => self.convert(value, column.ty, false),
        }
    }
}

/// `0A000` if a command names a view, but needs the keys of stored rows.
pub(super) fn refuse_view(def: &TableDef, what: &str) -> SqlResult<()> {
    match def.is_view() {
        true => {
            error(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} on a view is not supported"))
        }
        false => Ok(()),
    }
}
