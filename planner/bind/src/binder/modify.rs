//! `UPDATE` and `DELETE`, and what all commands that write have in common.

use std::sync::Arc;

use quorate_catalog::roles::Rights;
use quorate_catalog::row::version;
use quorate_catalog::tables::key_types::KeyTypes;
use quorate_catalog::tables::{Action as Referential, ForeignKeyDef};
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::views::lookup::refuse_write;
use quorate_catalog::{ColumnDef, TableDef};
use quorate_functions::session::SessionValue;
use quorate_syntax::names::folded;
use quorate_syntax::spelling::CURRENT_OF;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::row_id::TID;
use quorate_types::{PgType, RowType};
use sqlparser::ast::{self, SetExpr, TableFactor};

use super::expr::{is_default, name_parts, unnested};
use super::inheritance::Family;
use super::items::{Attribute, Item, Place, check_names};
use super::parts::{Delete, Factor, TableItem, Update};
use super::query::{Output, Tail};
use super::relations::{Opened, Relation, WHOLE_TABLE};
use super::views::{Target, refuse_view};
use super::{Binder, error};
use crate::tree::{
    Action, Body, Bound, Col, Command, CompareOp, Effect, Expr, JoinKind, Kind, Modify, Op, Query,
    Rel, RowShape, Subquery, SubqueryKind,
};

/// A command that writes, with the names of what it returns.
pub(super) type Writing = (Modify, Vec<Output>);

/// The rows that refer to a row which is deleted, or whose key changes.
#[derive(Debug, Clone, Copy)]
pub struct Referring<'t> {
    /// Their table.
    pub table: &'t Arc<TableDef>,
    /// The foreign key.
    pub key: &'t ForeignKeyDef,
    /// The types of the key's columns.
    pub types: &'t [KeyTypes],
    /// What happens to them.
    pub action: Referential,
    /// Whether the key changes. The parameters are its old values in [`KeyTypes::searched`], and
    /// then its new ones in the parent's types.
    pub is_update: bool,
}

/// The command that the body of a query is, if it writes.
pub(super) fn written_by(body: &SetExpr) -> Option<&ast::Statement> {
    match body {
        SetExpr::Insert(change)
        | SetExpr::Update(change)
        | SetExpr::Delete(change)
        | SetExpr::Merge(change) => Some(change),
        _ => None,
    }
}

pub(super) fn place_of(table: &TableDef, name: &ast::ObjectName) -> SqlResult<usize> {
    let name = name_parts(name).into_iter().next().unwrap_or_default();
    table.columns.iter().position(|column| !column.hidden && column.name == name).ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message).about(Mention::Name, &name)
    })
}

/// `428C9` for a value of a column that always gets its own.
pub(super) fn generated_always(column: &ColumnDef, message: String) -> SqlError {
    let error = SqlError::new(SqlState::GENERATED_ALWAYS, message);
    let name = &column.name;
    match column.generated {
        Some(_) => error.with_detail(format!("Column \"{name}\" is a generated column.")),
        None => error.with_detail(format!(
            "Column \"{name}\" is an identity column defined as GENERATED ALWAYS."
        )),
    }
}

impl Action {
    pub(super) fn always(effect: Effect, values: Vec<(usize, Expr)>) -> Self {
        Self { condition: Expr::boolean(true), effect, shared: Vec::new(), values }
    }
}

impl Binder<'_> {
    /// A command that writes, after its `WITH`.
    pub(super) fn modifying_query(&mut self, query: &ast::Query) -> SqlResult<Writing> {
        if !Tail::of(query)?.is_empty() {
            return Err(SqlError::syntax("ORDER BY, LIMIT and FOR UPDATE cannot follow a write"));
        }
        let first = self.named.len();
        self.define(query.with.as_ref())?;
        let statement = written_by(&query.body)
            .ok_or_else(|| SqlError::internal("a query that does not write"))?;
        let mut writing = self.modify(statement)?;
        self.undefine(first, &mut |each| each(&mut writing.0.source));
        Ok(writing)
    }

    pub(super) fn modify(&mut self, statement: &ast::Statement) -> SqlResult<Writing> {
        let first = self.target_reads.len();
        let (target, (mut modify, outputs)) =
            self.in_level(Place::plain("FROM clause of their own query level"), |binder| {
                match statement {
                    ast::Statement::Insert(insert) => binder.insert(insert),
                    ast::Statement::Update(update) => binder.update(update),
                    ast::Statement::Delete(delete) => binder.delete(delete),
                    ast::Statement::Merge(merge) => binder.merge(merge),
                    other => {
                        let word = other
                            .to_string()
                            .split_whitespace()
                            .next()
                            .unwrap_or("this")
                            .to_uppercase();
                        Err(SqlError::unsupported(format_args!("the statement {word}")))
                    }
                }
            })?;
        let is_read = self.through_views(&mut modify, &target, first)?;
        self.with_policies(&mut modify, target.role_of(), is_read)?;
        let mut modify = self.with_triggers(modify)?;
        if self.purpose.fires_only_for_rows {
            modify.triggers.clear();
        }
        Ok((modify, outputs))
    }

    /// The relation that a command writes to. A view comes with its rows.
    pub(super) fn target(
        &mut self,
        name: &[String],
        event: TriggerEvent,
    ) -> SqlResult<(Target, Option<Opened>)> {
        let mut tables = self
            .visible_variables()
            .into_iter()
            .flat_map(|variables| variables.transition_tables());
        if let Some(table) = tables.find(|table| matches!(name, [only] if *only == table.name)) {
            let message = format!(
                "relation \"{}\" cannot be the target of a modifying statement",
                table.name
            );
            return error(SqlState::FEATURE_NOT_SUPPORTED, message);
        }
        match self.find_relation(name)? {
            Relation::Table(def) => {
                if !self.purpose.fills {
                    refuse_write(def)?;
                }
                Ok((Target::table(def), None))
            }
            Relation::View(view) => {
                self.note_read(view.id, view.columns.len() as u32);
                self.open_view_target(view, event).map(|(target, rows)| (target, Some(rows)))
            }
            Relation::Sequence(def) => error(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot change sequence \"{}\"", def.name),
            ),
            Relation::System(_, table) => error(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied: \"{}\" is a system catalog", table.name),
            ),
            Relation::SystemView { .. } => Err(SqlError::unsupported("writing to a system view")),
        }
    }

    pub(super) fn open_target(
        &mut self,
        factor: &TableFactor,
        event: TriggerEvent,
    ) -> SqlResult<(Target, Opened)> {
        let (Factor::Table(TableItem { name, is_only, sample: None }), alias) = Factor::of(factor)?
        else {
            return Err(SqlError::syntax("a table is expected"));
        };
        if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
            return Err(SqlError::syntax("syntax error at or near \"(\""));
        }
        let (target, rows) = self.target(&name_parts(name), event)?;
        let alias = alias.map(|alias| folded(alias.name));
        let mut opened = match (rows, alias) {
            (None, alias) => {
                self.open_table((&target.def, is_only), alias.as_deref(), Rights::UPDATE)?
            }
            (Some(rows), None) => rows,
            (Some(rows), name) => Opened { item: Item { name, schema: None, ..rows.item }, ..rows },
        };
        if is_only && target.def.partitioning.is_some() {
            opened.rel = opened.rel.filter(vec![Expr::boolean(false)]);
        }
        Ok((target, opened))
    }

    /// A command without actions.
    pub(super) fn new_modify(
        &mut self,
        command: Command,
        target: &Target,
        old: (Vec<Col>, Col),
    ) -> SqlResult<Modify> {
        let table = &target.def;
        let bottom = target.bottom();
        let Family { members, carried } = self.families.remove(&old.1).unwrap_or_else(|| {
            let leaves = if bottom.is_view() { Vec::new() } else { self.leaves(bottom) };
            let members = leaves.into_iter().map(|leaf| (leaf, Vec::new())).collect();
            Family { members, carried: Vec::new() }
        });
        let shape = |(leaf, carried)| {
            let shape = match command {
                Command::Delete => self.index_shape(&leaf)?,
                _ => self.row_shape(&leaf)?,
            };
            Ok(RowShape { carried, ..shape })
        };
        let leaves = members.into_iter().map(shape).collect::<SqlResult<_>>()?;
        Ok(Modify {
            command,
            table: Arc::clone(table),
            leaves,
            source: Rel::default(),
            key: old.1,
            old: old.0,
            carried,
            actions: Vec::new(),
            conflict: None,
            new: self.row_columns(table, "new"),
            taken: self.new_column("action", PgType::Text),
            leaf: self.new_column("tableoid", PgType::Oid),
            returning: None,
            stamps_new_rows: false,
            new_key: None,
            skips_domain_failures: false,
            triggers: Vec::new(),
            instead: None,
            guards: Vec::new(),
        })
    }

    /// The target joined with other tables, under a condition.
    fn rows_to_change(
        &mut self,
        (def, target): (&Arc<TableDef>, &mut Opened),
        others: &[ast::TableWithJoins],
        condition: Option<&ast::Expr>,
    ) -> SqlResult<Rel> {
        let others = self.from(others)?;
        check_names(&self.level().items, std::slice::from_ref(&target.item))?;
        self.level().items.insert(0, target.item.clone());
        let mut rel = std::mem::take(&mut target.rel);
        if others != Rel::default() {
            rel = rel.join(JoinKind::Inner, others, Vec::new());
        }
        let condition = match condition {
            None => return Ok(rel),
            Some(ast::Expr::CompoundIdentifier(parts))
                if let [mark, cursor] = parts.as_slice()
                    && mark.value == CURRENT_OF =>
            {
                refuse_view(def, "WHERE CURRENT OF")?;
                self.current_of = Some((folded(cursor), Arc::clone(def)));
                Expr::test(
                    Kind::Compare(CompareOp::Eq),
                    [self.column(target.key), self.extra_parameter(PgType::Bytea)],
                )
            }
            Some(predicate) => {
                self.in_place(Place::plain("WHERE"), |binder| binder.condition(predicate, "WHERE"))?
            }
        };
        Ok(rel.filter(condition.conjuncts()))
    }

    fn update(&mut self, update: &ast::Update) -> SqlResult<(Target, Writing)> {
        let update = Update::of(update)?;
        let (target, mut rows) = self.open_target(update.table, TriggerEvent::Update)?;
        let source =
            self.rows_to_change((&target.def, &mut rows), update.from, update.selection)?;
        let actions = vec![self.assignments(&target.def, update.assignments)?];
        let modify = self.new_modify(Command::Update, &target, (rows.columns, rows.key))?;
        Ok((target, self.returning(Modify { source, actions, ..modify }, update.returning)?))
    }

    fn delete(&mut self, delete: &ast::Delete) -> SqlResult<(Target, Writing)> {
        let delete = Delete::of(delete)?;
        let (target, mut rows) = self.open_target(delete.table, TriggerEvent::Delete)?;
        self.require(target.def.id, Rights::DELETE, None);
        let source =
            self.rows_to_change((&target.def, &mut rows), delete.using, delete.selection)?;
        let actions = vec![Action::always(Effect::Delete, Vec::new())];
        let modify = self.new_modify(Command::Delete, &target, (rows.columns, rows.key))?;
        Ok((target, self.returning(Modify { source, actions, ..modify }, delete.returning)?))
    }

    /// The action for the list after `SET`. Records the privilege to update its columns.
    pub(super) fn assignments(
        &mut self,
        def: &TableDef,
        list: &[ast::Assignment],
    ) -> SqlResult<Action> {
        let mut shared = Vec::new();
        let mut all = Vec::<(usize, Expr)>::new();
        for ast::Assignment { target, value } in list {
            let names = match target {
                ast::AssignmentTarget::ColumnName(name) => std::slice::from_ref(name),
                ast::AssignmentTarget::Tuple(names) => names,
            };
            let places: Vec<usize> =
                names.iter().map(|name| place_of(def, name)).collect::<SqlResult<_>>()?;
            let values = self.in_place(Place::list("UPDATE"), |binder| match target {
                ast::AssignmentTarget::ColumnName(_) => {
                    Ok(vec![binder.value_or_default(value, &def.columns[places[0]])?])
                }
                ast::AssignmentTarget::Tuple(_) => {
                    binder.row_source(def, &places, value, &mut shared)
                }
            })?;
            for (place, value) in places.into_iter().zip(values) {
                let column = &def.columns[place];
                if all.iter().any(|(known, _)| *known == place) {
                    return Err(SqlError::syntax(format!(
                        "multiple assignments to same column \"{}\"",
                        column.name
                    )));
                }
                let is_fixed = column.identity == Some(true) && !self.purpose.replicates;
                if value.is_some() && (column.generated.is_some() || is_fixed) {
                    return Err(generated_always(
                        column,
                        format!("column \"{}\" can only be updated to DEFAULT", column.name),
                    ));
                }
                all.push((
                    place,
                    match value {
                        Some(value) => self.assign_to(value, column)?,
                        None if self.lacks_default_in_view(def, column) => Expr::null(column.ty),
                        None => self.default_of(column)?,
                    },
                ));
            }
        }
        all.sort_by_key(|(place, _)| *place);
        self.require(
            def.id,
            Rights::UPDATE,
            Some(all.iter().map(|(place, _)| def.columns[*place].id).collect()),
        );
        Ok(Action { shared, ..Action::always(Effect::Update, all) })
    }

    /// `None` for `DEFAULT`.
    pub(super) fn value_or_default(
        &mut self,
        expr: &ast::Expr,
        column: &ColumnDef,
    ) -> SqlResult<Option<Expr>> {
        (!is_default(expr)).then(|| self.expr_for_column(expr, column)).transpose()
    }

    /// The values of `SET (a, b) = …`. The row of a subquery is added to `shared`.
    fn row_source(
        &mut self,
        def: &TableDef,
        places: &[usize],
        source: &ast::Expr,
        shared: &mut Vec<(Col, Expr)>,
    ) -> SqlResult<Vec<Option<Expr>>> {
        let values: Vec<Option<Expr>> = match unnested(source) {
            ast::Expr::Tuple(items) if items.len() == places.len() => items
                .iter()
                .zip(places)
                .map(|(expr, place)| self.value_or_default(expr, &def.columns[*place]))
                .collect::<SqlResult<_>>()?,
            ast::Expr::Subquery(query) => {
                let super::query::Bound { rel, outputs, .. } = self.subquery(query)?;
                let value =
                    self.numbered_row(outputs.into_iter().map(|output| output.expr).collect())?;
                let ty = value.ty;
                let subquery = Subquery { kind: SubqueryKind::Scalar, rel, value };
                let col = self.new_column("row", ty);
                shared.push((col, Expr::new(Kind::Subquery(Box::new(subquery)), ty, Vec::new())));
                let row = self.column(col);
                let types = RowType::in_type(ty).into_iter().flat_map(RowType::types);
                types
                    .enumerate()
                    .map(|(place, ty)| Some(Expr::new(Kind::Field(place), ty, vec![row.clone()])))
                    .collect()
            }
            other => match self.row_fields(other)? {
                Some(fields) => fields.into_iter().map(Some).collect(),
                None => {
                    let message = "source for a multiple-column UPDATE item must be a sub-SELECT \
                        or ROW() expression";
                    return error(SqlState::FEATURE_NOT_SUPPORTED, message);
                }
            },
        };
        if values.len() != places.len() {
            return Err(SqlError::syntax("number of columns does not match number of values"));
        }
        Ok(values)
    }

    /// Binds `RETURNING`. The first item of the current query is the table, with its old row.
    pub(super) fn returning(
        &mut self,
        mut modify: Modify,
        list: Option<&[ast::SelectItem]>,
    ) -> SqlResult<Writing> {
        let Some(list) = list else { return Ok((modify, Vec::new())) };
        let def = &modify.table;
        let access = self.unread_access(def.id);
        let [old, new] =
            [&modify.old, &modify.new].map(|row| self.table_item(def, row, Some(access), u32::MAX));
        // A row that an `INSERT` or a `DELETE` lacks is NULL as a whole, and its key is never NULL.
        let key = def.indexes.first().and_then(|key| def.position(key.columns.first()?.column));
        let system = |name: &str, value: Expr| Attribute {
            guard: Some((access, WHOLE_TABLE)),
            ..Attribute::new(name, value)
        };
        let xmax = key.filter(|_| modify.command == Command::Insert).map(|place| {
            // Clients ask whether it is 0, which tells them that an upsert has inserted the row.
            let number = |value| Expr::constant(Datum::Int(value), PgType::Oid);
            let branches = vec![self.column(modify.old[place]).is_null(), number(0), number(1)];
            system("xmax", Expr::new(Kind::Case, PgType::Oid, branches))
        });
        let mut leaf = system("tableoid", self.column(modify.leaf));
        let has_leaf = !def.is_view() && modify.command != Command::Delete;
        let mut shown = new.columns.clone();
        if modify.command == Command::Merge {
            let action = self.column(modify.taken);
            let is_deleted = self.compare(CompareOp::Eq, action.clone(), Expr::text("DELETE"))?;
            for (column, old) in shown.iter_mut().zip(&old.columns) {
                let branches = vec![is_deleted.clone(), old.expr.clone(), column.expr.clone()];
                column.expr = Expr::new(Kind::Case, old.expr.ty, branches);
            }
            if let Some(read) =
                self.level().items[0].system.iter().find(|read| read.name == leaf.name)
            {
                let branches = vec![is_deleted, read.expr.clone(), leaf.expr];
                leaf.expr = Expr::new(Kind::Case, read.expr.ty, branches);
            }
            self.merge_action = Some(action);
        }
        let stamp = Expr::new(Kind::Session(SessionValue::RowVersion), version::TYPE, Vec::new());
        let new_key = self.new_column("key", TID);
        let ctid = system("ctid", self.ctid(new_key, stamp.clone())?);
        let items = &mut self.level().items;
        if has_leaf {
            items[0].system.retain(|column| column.name != leaf.name);
            items[0].system.push(leaf);
        }
        if modify.command != Command::Delete {
            items[0].columns = shown;
            // The key that was read may not be the key of the new row.
            items[0].system.retain(|column| column.name != "ctid");
            items[0].system.extend((has_leaf && modify.command != Command::Merge).then_some(ctid));
            items[0].version = has_leaf.then(|| system(super::versions::NAME, stamp));
        }
        items[0].system.extend(xmax);
        if modify.command == Command::Merge {
            // `*` shows the source first.
            items.rotate_left(1);
        }
        for (name, item, row) in [("old", old, &modify.old), ("new", new, &modify.new)] {
            let presence = key.filter(|_| modify.command != Command::Update);
            let item = Item { presence: presence.map(|place| row[place]), ..item };
            if items.iter().all(|item| item.name.as_deref() != Some(name)) {
                items.push(Item { name: Some(name.to_owned()), is_joined: true, ..item });
            }
        }
        let versions_read = self.versions.reads;
        let mut outputs =
            self.in_place(Place::list("RETURNING"), |binder| binder.select_list(list))?.outputs;
        self.merge_action = None;
        let reads_key = outputs.iter().any(|output| output.expr.columns().contains(&new_key));
        modify.new_key = reads_key.then_some(new_key);
        modify.stamps_new_rows = reads_key || self.versions.reads > versions_read;
        for output in &mut outputs {
            output.expr = self.known(std::mem::take(&mut output.expr))?;
        }
        let values = self.as_declared(outputs.clone())?;
        for (output, value) in outputs.iter_mut().zip(&values) {
            // Readers of the result see it in the declared type.
            let col = self.column_for(&output.name, &output.expr);
            let declared = self.declared_type(&output.expr);
            debug_assert_eq!(value.ty.without_modifier(), declared.without_modifier());
            self.columns[col.index()].ty = declared;
            output.expr = self.column(col);
        }
        modify.returning = Some(values);
        Ok((modify, outputs))
    }

    /// Binds the action of a foreign key, or a query for one row that refers to the key. It needs
    /// no privileges.
    pub fn referring(
        mut self,
        Referring { table, key, types, action, is_update }: Referring<'_>,
    ) -> SqlResult<Bound> {
        let target = self.open_table((table, true), None, Rights::REFERENCES)?;
        let places: Vec<usize> = key.columns.iter().filter_map(|id| table.position(*id)).collect();
        let mut conditions = Vec::new();
        let mut values = Vec::new();
        for (place, types) in places.iter().zip(types) {
            let column = self.column(target.columns[*place]);
            let column = self.convert(column, types.searched(), false)?;
            let old = self.extra_parameter(types.searched());
            conditions.push(self.compare(CompareOp::Eq, column, old)?);
        }
        let source = target.rel.filter(conditions);
        for (place, types) in places.into_iter().zip(types) {
            let column = &table.columns[place];
            let new = self.extra_parameter(types.parent);
            let sets_all = is_update || key.set_on_delete.is_empty();
            if !sets_all && key.columns_set_on_delete().all(|id| id != column.id) {
                continue;
            }
            values.push((
                place,
                match action {
                    Referential::Cascade => self.convert(new, column.ty, false)?,
                    Referential::SetDefault => self.default_of(column)?,
                    _ => Expr::null(column.ty),
                },
            ));
        }
        let (command, change) = match action {
            Referential::NoAction | Referential::Restrict => {
                let count = Expr::int(1);
                let offset = Expr::null(PgType::Int8);
                let rel = source.then(Op::Limit { count, offset, ties: Vec::new() });
                return self.finish(
                    Body::Query(Query { rel, outputs: Vec::new() }),
                    Some(Vec::new()),
                    None,
                );
            }
            Referential::Cascade if !is_update => {
                (Command::Delete, Action::always(Effect::Delete, Vec::new()))
            }
            _ => (Command::Update, Action::always(Effect::Update, values)),
        };
        let modify =
            self.new_modify(command, &Target::table(table), (target.columns, target.key))?;
        let modify = self.with_triggers(Modify { source, actions: vec![change], ..modify })?;
        self.finish(Body::Modify(Box::new(modify)), None, None)
    }
}
