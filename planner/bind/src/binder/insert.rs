//! `INSERT`, `ON CONFLICT`, and the rows of `COPY`.

use std::sync::Arc;

use quorate_catalog::roles::Rights;
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::{ColumnDef, IndexDef, IndexId, TableDef};
use quorate_syntax::assignments::{PART, WHOLE};
use quorate_syntax::inference::Inference;
use quorate_syntax::spelling::Overriding;
use quorate_syntax::tree::expression;
use quorate_types::PgType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, SetExpr};

use super::expr::name_parts;
use super::from::known_as;
use super::items::{Attribute, Item, Place};
use super::modify::{Writing, generated_always, place_of};
use super::parts::Insert;
use super::query::Tail;
use super::views::Target;
use super::{Binder, error};
use crate::implication::{bare, is_implied};
use crate::resolve::comparing::normalized;
use crate::tree::{
    Action, Body, Bound, Col, Cols, Command, Conflict, Effect, Expr, Modify, Op, Rel, RowShape,
};

/// The columns that an `INSERT` gives values for.
pub(super) struct Targets<'t> {
    def: &'t TableDef,
    places: Vec<usize>,
    /// If some values are parts of columns: each one's column, and the expression that sets it.
    parts: Vec<(usize, Option<String>)>,
    /// Whether the statement lists them.
    is_listed: bool,
    overriding: Overriding,
}

impl<'t> Targets<'t> {
    pub fn new(
        def: &'t TableDef,
        names: &[ast::ObjectName],
        overriding: Overriding,
    ) -> SqlResult<Self> {
        let mut places = Vec::new();
        let mut parts = Vec::<(usize, Option<String>)>::new();
        for name in names {
            let place = place_of(def, &ast::ObjectName(name.0[..1].to_vec()))?;
            let part =
                name.0.get(1).and_then(|part| part.as_ident()).map(|ident| ident.value.clone());
            if parts
                .iter()
                .any(|(known, other)| *known == place && (other.is_none() || part.is_none()))
            {
                let message =
                    format!("column \"{}\" specified more than once", def.columns[place].name);
                return error(SqlState::DUPLICATE_COLUMN, message);
            }
            places.extend((!places.contains(&place)).then_some(place));
            parts.push((place, part));
        }
        if parts.iter().all(|(_, part)| part.is_none()) {
            parts.clear();
        }
        if names.is_empty() {
            places.extend((0..def.columns.len()).filter(|place| !def.columns[*place].hidden));
        }
        Ok(Self { def, places, parts, is_listed: !names.is_empty(), overriding })
    }

    /// Whole columns, by their places.
    pub fn at(def: &'t TableDef, places: Vec<usize>) -> Self {
        Self { def, places, parts: Vec::new(), is_listed: true, overriding: Overriding::Nothing }
    }

    /// Keeps as many columns as there are values.
    fn fit(&mut self, width: usize) -> SqlResult<()> {
        let wanted = self.places.len().max(self.parts.len());
        if width > wanted {
            return Err(SqlError::syntax("INSERT has more expressions than target columns"));
        }
        if width < wanted && self.is_listed {
            return Err(SqlError::syntax("INSERT has more target columns than expressions"));
        }
        self.places.truncate(width);
        Ok(())
    }
}

impl Binder<'_> {
    pub(super) fn insert(&mut self, insert: &ast::Insert) -> SqlResult<(Target, Writing)> {
        let insert = Insert::of(insert)?;
        let (target, _) = self.target(&name_parts(insert.table), TriggerEvent::Insert)?;
        let def = Arc::clone(&target.def);
        let mut targets = Targets::new(&def, insert.columns, insert.overriding)?;
        let (source, given) = self.insert_source(&mut targets, insert.source)?;
        let actions = vec![self.insert_action(&targets, given)?];
        let old = (self.row_columns(&def, def.name.local()), self.new_column("key", PgType::Bytea));
        let mut modify =
            Modify { source, actions, ..self.new_modify(Command::Insert, &target, old)? };
        let access = self.unread_access(def.id);
        let name = known_as(insert.table, insert.alias);
        let schema = insert.alias.is_none().then(|| def.name.schema().to_owned());
        let item = Item {
            name: Some(name),
            schema,
            ..self.table_item(&def, &modify.old, Some(access), u32::MAX)
        };
        self.level().items.push(item);
        let conflict =
            insert.conflict.map(|conflict| self.conflict(conflict, (&modify, &target), access));
        modify.conflict = conflict.transpose()?;
        Ok((target, self.returning(modify, insert.returning)?))
    }

    /// The rows, and their values in the types of the columns.
    fn insert_source(
        &mut self,
        targets: &mut Targets<'_>,
        query: Option<&ast::Query>,
    ) -> SqlResult<(Rel, Vec<Expr>)> {
        let Some(query) = query else {
            targets.places.clear();
            return Ok((Rel::default(), Vec::new()));
        };
        let (SetExpr::Values(values), true) = (&*query.body, Tail::of(query)?.is_empty()) else {
            let bound = self.query(query)?;
            targets.fit(bound.outputs.len())?;
            return Ok((
                bound.rel,
                self.insert_row(
                    targets,
                    bound.outputs.into_iter().map(|output| Some(output.expr)).collect(),
                )?,
            ));
        };
        let first = self.named.len();
        let mut rows = Vec::with_capacity(values.rows.len());
        self.define(query.with.as_ref())?;
        let place = Place { has_sets: values.rows.len() == 1, ..Place::list("VALUES") };
        for row in &values.rows {
            if row.len() != values.rows[0].len() {
                return Err(SqlError::syntax("VALUES lists must all be the same length"));
            }
            rows.push(self.in_place(place, |binder| binder.values_row(targets, row))?);
        }
        self.undefine(first, &mut |_| {});
        if rows.len() == 1 {
            let sets = std::mem::take(&mut self.level().sets);
            return Ok((self.with_sets(Rel::default(), sets), rows.remove(0)));
        }
        let columns = targets.places.iter().map(|place| &targets.def.columns[*place]);
        let columns: Vec<Col> =
            columns.map(|column| self.new_column(&column.name, column.ty)).collect();
        let given = columns.iter().map(|col| self.column(*col)).collect();
        Ok((Rel::leaf(Op::Values(columns, rows)), given))
    }

    pub(super) fn values_row(
        &mut self,
        targets: &mut Targets<'_>,
        row: &[ast::Expr],
    ) -> SqlResult<Vec<Expr>> {
        let mut values = Vec::with_capacity(row.len());
        for cell in row {
            let is_star = quorate_syntax::names::is_star(cell);
            match targets.places.get(values.len()).filter(|_| !is_star && targets.parts.is_empty())
            {
                Some(place) => {
                    values.push(self.value_or_default(cell, &targets.def.columns[*place])?)
                }
                None if super::expr::is_default(cell) => values.push(None),
                None => {
                    values.extend(self.expanded(cell)?.into_iter().map(|output| Some(output.expr)))
                }
            }
        }
        targets.fit(values.len())?;
        self.insert_row(targets, values)
    }

    /// Puts the values for elements and fields together.
    fn whole_columns(
        &mut self,
        targets: &Targets<'_>,
        values: Vec<Option<Expr>>,
    ) -> SqlResult<Vec<Option<Expr>>> {
        let mut whole: Vec<Option<Expr>> = vec![None; targets.def.columns.len()];
        for ((place, part), value) in targets.parts.iter().zip(values) {
            whole[*place] = match (part, value) {
                (None, value) => value,
                (Some(_), None) => {
                    return error(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "cannot set an array element or a subfield to DEFAULT",
                    );
                }
                (Some(sql), Some(value)) => {
                    let old =
                        whole[*place].take().unwrap_or(Expr::null(targets.def.columns[*place].ty));
                    let item = Item::new(
                        None,
                        vec![Attribute::new(WHOLE, old), Attribute::new(PART, value)],
                    );
                    Some(self.in_level(Place::plain("INSERT"), |binder| {
                        binder.level().items.push(item);
                        binder.expr(&expression(sql)?)
                    })?)
                }
            };
        }
        Ok(targets.places.iter().map(|place| whole[*place].take()).collect())
    }

    /// Converts values for their columns. `None` stands for `DEFAULT`.
    fn insert_row(
        &mut self,
        targets: &Targets<'_>,
        values: Vec<Option<Expr>>,
    ) -> SqlResult<Vec<Expr>> {
        let values =
            if targets.parts.is_empty() { values } else { self.whole_columns(targets, values)? };
        let value = |(value, place): (Option<Expr>, &usize)| {
            let column = &targets.def.columns[*place];
            let is_fixed = column.generated.is_some()
                || column.identity == Some(true) && targets.overriding != Overriding::System;
            match value
                .filter(|_| column.identity.is_none() || targets.overriding != Overriding::User)
            {
                None => self.default_of(column),
                Some(_) if is_fixed => {
                    let error = generated_always(
                        column,
                        format!(
                            "cannot insert a non-DEFAULT value into column \"{}\"",
                            column.name
                        ),
                    );
                    Err(if column.identity.is_some() {
                        error.with_hint("Use OVERRIDING SYSTEM VALUE to override.")
                    } else {
                        error
                    })
                }
                Some(value) => self.assign_to(value, column),
            }
        };
        values.into_iter().zip(&targets.places).map(value).collect()
    }

    /// Adds the defaults of the other columns, and records the privilege to insert.
    pub(super) fn insert_action(
        &mut self,
        targets: &Targets<'_>,
        given: Vec<Expr>,
    ) -> SqlResult<Action> {
        let Targets { def, places, .. } = targets;
        self.require(
            def.id,
            Rights::INSERT,
            Some(places.iter().map(|place| def.columns[*place].id).collect()),
        );
        let mut values: Vec<(usize, Expr)> = places.iter().copied().zip(given).collect();
        let view = def.is_view().then(|| self.context.catalog.view_by_id(def.id)).flatten();
        for (place, column) in def.columns.iter().enumerate() {
            // The base of an updatable view adds its own defaults.
            let is_of_base = view.is_some_and(|view| view.columns[place].default.is_none())
                && !def.has_instead_trigger(TriggerEvent::Insert);
            if column.default.is_some() && !is_of_base && !places.contains(&place) {
                values.push((place, self.default_of(column)?));
            }
        }
        values.sort_by_key(|(place, _)| *place);
        Ok(Action::always(Effect::Insert, values))
    }

    fn conflict(
        &mut self,
        conflict: &ast::OnConflict,
        (modify, written): (&Modify, &Target),
        access: usize,
    ) -> SqlResult<Conflict> {
        let ast::OnConflict { conflict_target, action } = conflict;
        let def = &modify.table;
        let target = conflict_target.as_ref();
        if modify.leaves.is_empty() && written.bottom().is_view() && target.is_some() {
            return Err(no_arbiter());
        }
        let mut arbiters = Vec::new();
        for leaf in &modify.leaves {
            let indexes = leaf.def.indexes.iter();
            let exclusion = indexes.clone().find(|index| {
                index.exclusion.is_some() && target.is_some_and(|by| names(by, index))
            });
            // A row must find those that the statement has written before it.
            self.calls.may_write |=
                indexes.clone().any(|index| index.searched_exclusion().is_some());
            arbiters.push(match target {
                _ if let Some(index) = exclusion => vec![as_arbiter(index, action)?],
                Some(target) => self.arbiters(target, leaf, (written, access))?,
                None => leaf.def.indexes.iter().map(|index| index.id).collect(),
            });
        }
        let excluded = self.row_columns(def, "excluded");
        // The statement reveals whether a row with the key exists.
        for (leaf, indexes) in
            modify.leaves.iter().zip(&arbiters).filter(|_| target.is_some() && !def.is_view())
        {
            let parts = indexes
                .iter()
                .filter_map(|id| leaf.def.index(*id))
                .flat_map(|index| &index.columns);
            let columns =
                parts.filter_map(|part| def.column_named(&leaf.def.column(part.column)?.name));
            columns.for_each(|column| self.accesses[access].read(column.id));
        }
        let ast::OnConflictAction::DoUpdate(ast::DoUpdate { assignments, selection }) = action
        else {
            return Ok(Conflict {
                arbiters,
                excluded,
                action: Action::always(Effect::Nothing, Vec::new()),
            });
        };
        if target.is_none() {
            let message =
                "ON CONFLICT DO UPDATE requires inference specification or constraint name";
            return Err(
                SqlError::syntax(message).with_hint("For example, ON CONFLICT (column_name).")
            );
        }
        let item = Item {
            name: Some(String::from("excluded")),
            ..self.table_item(def, &excluded, Some(access), u32::MAX)
        };
        self.level().items.push(item);
        let action = self.assignments(def, assignments)?;
        let condition = selection.as_ref().map(|expr| {
            self.in_place(Place::plain("WHERE"), |binder| binder.condition(expr, "WHERE"))
        });
        let condition = condition.unwrap_or(Ok(Expr::boolean(true)))?;
        self.level().items.pop();
        Ok(Conflict { arbiters, excluded, action: Action { condition, ..action } })
    }

    /// The unique indexes of a leaf that a conflict target means.
    fn arbiters(
        &mut self,
        target: &ast::ConflictTarget,
        leaf: &RowShape,
        (written, access): (&Target, usize),
    ) -> SqlResult<Vec<IndexId>> {
        let def = &leaf.def;
        let named = written.bottom();
        let (parts, condition, is_written) = parts_of(target, named)?;
        let mut item = self.table_item(def, &leaf.row, None, u32::MAX);
        if is_written {
            item = self.in_view(written, item, access)?;
        }
        item.name = self.level().items[0].name.clone();
        let (wanted, given) = self.in_level(Place::stored("index expressions"), |binder| {
            binder.level().items.push(item);
            let given =
                condition.map(|sql| binder.condition(&expression(&sql)?, "WHERE")).transpose()?;
            // No variable hides a column of a constraint.
            let variables = binder.variables.take_if(|_| !is_written);
            let wanted = binder.exprs(&parts);
            binder.variables = binder.variables.or(variables);
            Ok((wanted?, given.map(bare).map(Expr::conjuncts).unwrap_or_default()))
        })?;
        let read: Cols = wanted.iter().chain(&given).flat_map(Expr::columns).collect();
        let columns = def.columns.iter().zip(&leaf.row).filter(|(_, col)| read.contains(col));
        let columns = columns.filter(|_| written.layers.is_empty());
        for column in columns.filter_map(|(column, _)| named.column_named(&column.name)) {
            self.accesses[access].read(column.id);
        }
        let part = |id| {
            def.part_place(id).map(|place| match place.checked_sub(def.columns.len()) {
                Some(computed) => leaf.parts[computed].clone(),
                None => self.column(leaf.row[place]),
            })
        };
        // A dump writes the casts that the author of a statement leaves implicit.
        let plain = |expr: &Expr| normalized(bare(expr.clone()));
        let wanted = Vec::from_iter(wanted.iter().map(plain));
        let plainly_given = Vec::from_iter(given.iter().map(plain).flat_map(Expr::conjuncts));
        let is_given = |part: Expr| {
            is_implied(&part, &given)
                || plain(&part).conjuncts().iter().all(|part| plainly_given.contains(part))
        };
        let fits = |index: &&IndexDef| {
            let parts = index.columns.iter().filter_map(|column| part(column.column));
            let parts = Vec::from_iter(parts.map(|part| plain(&part)));
            let predicate = index.predicate.and_then(part).map(bare);
            parts.iter().all(|part| wanted.contains(part))
                && wanted.iter().all(|part| parts.contains(part))
                && predicate.is_none_or(|predicate| predicate.conjuncts().into_iter().all(is_given))
        };
        let found: Vec<&IndexDef> = unique_indexes(def).filter(fits).collect();
        if found.iter().any(|index| index.deferred.is_some()) {
            return Err(deferrable_arbiter());
        }
        // A dump stores a routine's body before it creates the indexes.
        if found.is_empty() && self.notes.is_none() {
            return Err(no_arbiter());
        }
        Ok(found.iter().map(|index| index.id).collect())
    }

    /// Binds `COPY … FROM`: an `INSERT` of rows that the caller supplies for the returned columns.
    pub fn copy_from(
        mut self,
        table: &Arc<TableDef>,
        names: &[String],
        condition: Option<&str>,
    ) -> SqlResult<(Bound, Vec<ColumnDef>)> {
        let leaf = self.new_column("tableoid", PgType::Oid);
        if self.secured(table, None, (&[], leaf))?.is_some() {
            let message = "COPY FROM not supported with row-level security";
            let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            return Err(error.with_hint("Use INSERT statements instead."));
        }
        let listed: Vec<ast::ObjectName> =
            names.iter().map(|name| vec![ast::Ident::with_quote('"', name)].into()).collect();
        let mut targets = Targets::new(table, &listed, Overriding::System)?;
        targets
            .places
            .retain(|place| !names.is_empty() || table.columns[*place].generated.is_none());
        let columns: Vec<ColumnDef> =
            targets.places.iter().map(|place| table.columns[*place].clone()).collect();
        if let Some(column) = columns.iter().find(|column| column.generated.is_some()) {
            let message = format!("column \"{}\" is a generated column", column.name);
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                .with_detail("Generated columns cannot be used in COPY."));
        }
        let inputs: Vec<Col> = columns
            .iter()
            .map(|column| self.new_column(&column.name, super::casts::input_type(column.ty)))
            .collect();
        let given = inputs.iter().map(|col| Some(self.column(*col))).collect();
        let given = self.insert_row(&targets, given)?;
        let mut action = self.insert_action(&targets, given)?;
        // The condition sees the row with its defaults.
        let row = self.row_columns(table, table.name.local());
        let mut values: Vec<(Col, Expr)> =
            row.iter().map(|col| (*col, Expr::null(self.column(*col).ty))).collect();
        for (place, value) in &mut action.values {
            values[*place].1 = std::mem::replace(value, self.column(row[*place]));
        }
        let mut source =
            Rel::leaf(Op::Input(inputs, crate::tree::InputRows::Supplied)).compute(values);
        if let Some(sql) = condition {
            let condition = expression(sql)?;
            let item = self.table_item(table, &row, None, u32::MAX);
            let condition =
                self.in_level(Place::stored("COPY FROM WHERE conditions"), |binder| {
                    binder.level().items.push(item);
                    binder.condition(&condition, "WHERE")
                })?;
            source = source.filter(condition.conjuncts());
        }
        let old = (self.row_columns(table, "old"), self.new_column("key", PgType::Bytea));
        let modify = Modify {
            source,
            actions: vec![action],
            ..self.new_modify(Command::Insert, &Target::table(table), old)?
        };
        let modify = self.with_triggers(modify)?;
        Ok((self.finish(Body::Modify(Box::new(modify)), None, None)?, columns))
    }
}

/// Whether a conflict target is `ON CONSTRAINT` with the name of an index.
fn names(target: &ast::ConflictTarget, index: &IndexDef) -> bool {
    let ast::ConflictTarget::OnConstraint(name) = target else { return false };
    name_parts(name) == [index.name.local()]
}

/// An exclusion constraint that a conflict target names.
fn as_arbiter(index: &IndexDef, action: &ast::OnConflictAction) -> SqlResult<IndexId> {
    match action {
        ast::OnConflictAction::DoUpdate(_) => {
            let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
            error(SqlState::WRONG_OBJECT_TYPE, message)
        }
        _ if index.deferred.is_some() => Err(deferrable_arbiter()),
        _ => Ok(index.id),
    }
}

fn deferrable_arbiter() -> SqlError {
    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion \
        constraints as arbiters";
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

fn no_arbiter() -> SqlError {
    let message =
        "there is no unique or exclusion constraint matching the ON CONFLICT specification";
    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
}

/// The expressions that a conflict target names, its condition, and whether the statement has
/// written them itself.
fn parts_of(
    target: &ast::ConflictTarget,
    def: &TableDef,
) -> SqlResult<(Vec<ast::Expr>, Option<String>, bool)> {
    let constraint = match target {
        ast::ConflictTarget::Columns(names) => {
            return Ok((names.iter().cloned().map(ast::Expr::Identifier).collect(), None, true));
        }
        ast::ConflictTarget::OnConstraint(name) => name_parts(name).pop().unwrap_or_default(),
    };
    if let Some(Inference { parts, condition }) = Inference::of_name(&constraint) {
        return Ok((
            parts.iter().map(|sql| expression(sql)).collect::<SqlResult<_>>()?,
            condition,
            true,
        ));
    }
    let name =
        |column: &ColumnDef| ast::Expr::Identifier(ast::Ident::with_quote('"', &column.name));
    Ok((constraint_columns(def, &constraint)?.map(name).collect(), None, false))
}

fn unique_indexes(def: &TableDef) -> impl Iterator<Item = &IndexDef> {
    let is_hidden = |index: &IndexDef| index.id == IndexId::PRIMARY && def.has_internal_key();
    let is_unique = |index: &IndexDef| index.is_declared_unique() || index.id == IndexId::PRIMARY;
    def.indexes
        .iter()
        .filter(move |index| is_unique(index) && !index.is_being_built() && !is_hidden(index))
}

/// The columns of a unique constraint. Each partition has an index of its own on them.
fn constraint_columns<'t>(
    def: &'t TableDef,
    name: &str,
) -> SqlResult<impl Iterator<Item = &'t ColumnDef> + use<'t>> {
    match unique_indexes(def).find(|index| index.constraint && index.name.local() == name) {
        Some(index) => Ok(index.columns.iter().filter_map(|part| def.column(part.column))),
        None => Err(SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("constraint \"{name}\" for table \"{}\" does not exist", def.name),
        )
        .about(Mention::Name, name)),
    }
}
