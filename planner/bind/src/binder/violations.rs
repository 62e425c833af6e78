//! Queries for a stored row that violates a new constraint.

use std::sync::Arc;

use quorate_catalog::expressions::quoted;
use quorate_catalog::roles::Rights;
use quorate_catalog::tables::ForeignKeyDef;
use quorate_catalog::tables::key_types::KeyTypes;
use quorate_catalog::{ColumnId, IndexDef, TableDef};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use super::Binder;
use super::relations::Opened;
use super::stored::CHECK;
use crate::tree::{
    AggregateCall, Body, Bound, CompareOp, Expr, JoinKind, Op, OutColumn, Query, Rel,
};

/// What is wrong with a row.
#[derive(Debug, Clone, Copy)]
pub enum Violation<'t> {
    /// This column is NULL.
    Null(ColumnId),
    /// This stored condition is false.
    Check(&'t str),
    /// The row is outside the bounds of its partition.
    Bound,
    /// The row refers to none in the parent table.
    Orphan(&'t ForeignKeyDef),
    /// Another row has the same values in the columns of this index.
    Duplicate(&'t IndexDef),
    /// Another row conflicts with it under this exclusion constraint.
    Conflict(&'t IndexDef),
}

impl Violation<'_> {
    /// The columns by which a report names the rows.
    pub fn columns(self, table: &TableDef) -> Vec<ColumnId> {
        let of = |index: &IndexDef| index.columns.iter().map(|part| part.column).collect();
        match self {
            Self::Orphan(key) => key.columns.clone(),
            Self::Duplicate(index) => of(index),
            Self::Null(_) | Self::Check(_) | Self::Bound if !table.has_hidden_key() => {
                of(table.primary())
            }
            _ => Vec::new(),
        }
    }
}

/// Keeps the planner from skipping a partition because of the bound that is being checked.
#[recursive::recursive]
fn forget_bounds(rel: &mut Rel) {
    if let Op::Table(table) = &mut rel.op {
        Arc::make_mut(&mut table.def).partition_of = None;
    }
    rel.inputs.iter_mut().for_each(forget_bounds);
}

/// A query for the rows that violate an exclusion constraint.
fn conflicts(table: &TableDef, index: &IndexDef) -> String {
    let sql = |id| match table.part(id) {
        Some(part) if part.hidden => format!("({})", part.name),
        part => quoted(part.map_or("", |column| &column.name)),
    };
    let parts = Vec::from_iter(index.columns.iter().map(|part| sql(part.column)));
    let list = parts.iter().zip(0..).map(|(sql, place)| format!(", {sql} AS p{place}"));
    let given = parts.iter().map(|sql| format!(" AND num_nulls({sql}) = 0"));
    let rows = format!(
        "(SELECT ctid AS key{} FROM {} WHERE {}{})",
        list.collect::<String>(),
        table.sql_without_children(),
        index.predicate.map_or_else(|| "true".to_owned(), sql),
        given.collect::<String>(),
    );
    if index.excludes_neighbors(table) {
        let last = parts.len() - 1;
        let group = String::from_iter((0..last).map(|place| format!(", p{place}")));
        let before = format!("lag(p{last}) OVER (PARTITION BY true{group} ORDER BY p{last})");
        return format!(
            "SELECT FROM (SELECT p{last} && {before} AS hit FROM {rows} a) b WHERE hit"
        );
    }
    let operators = index.exclusion.iter().flat_map(|exclusion| &exclusion.parts).zip(0..);
    let on =
        operators.map(|((operator, _), at)| format!(" AND a.p{at} {} b.p{at}", operator.sign()));
    format!("SELECT FROM {rows} a JOIN {rows} b ON a.key < b.key{}", on.collect::<String>())
}

impl Binder<'_> {
    /// Binds a query for up to `most` rows with this violation. It needs no privileges. With more
    /// than one, it returns the values of [`Violation::columns`].
    pub fn violation(
        mut self,
        table: &Arc<TableDef>,
        (sought, most): (Violation<'_>, i32),
    ) -> SqlResult<Bound> {
        let mut opened = self.open_table((table, true), None, Rights::REFERENCES)?;
        let readable = TableDef::readable(table);
        let shown = if most > 1 { sought.columns(table) } else { Vec::new() };
        let mut outputs = self.values_of(table, &opened, &shown)?;
        let rows = match sought {
            Violation::Null(id) => {
                let value = self.values_of(table, &opened, &[id])?.remove(0);
                opened.rel.filter(vec![value.is_null()])
            }
            Violation::Check(sql) => {
                let item = self.row_item(&readable, &opened.columns);
                let holds = self.stored_expr((sql, CHECK), item, |binder, expr| {
                    binder.condition(expr, "CHECK")
                })?;
                opened.rel.filter(vec![holds.negated()])
            }
            Violation::Bound => {
                forget_bounds(&mut opened.rel);
                let within = self.partition_bound(&readable, &opened.columns)?;
                opened.rel.filter(vec![within.map_or(Expr::boolean(false), Expr::negated)])
            }
            Violation::Orphan(key) => self.orphans(table, opened, key)?,
            Violation::Duplicate(index) => {
                let (groups, keys) = self.duplicates(table, opened, index)?;
                outputs = keys.into_iter().take(shown.len()).collect();
                groups
            }
            Violation::Conflict(index) => {
                let query = quorate_syntax::tree::query(&conflicts(table, index))?;
                self.as_stored(None, |binder| binder.query(&query))?.rel
            }
        };
        let count = Expr::int(most);
        let offset = Expr::null(PgType::Int8);
        let rel = rows.then(Op::Limit { count, offset, ties: Vec::new() });
        let results = outputs.iter().map(|value| OutColumn::new("key", value.ty)).collect();
        self.finish(Body::Query(Query { rel, outputs }), Some(results), None)
    }

    /// The values of columns, from the rows that can be read while the table is altered.
    fn values_of(
        &self,
        table: &Arc<TableDef>,
        opened: &Opened,
        ids: &[ColumnId],
    ) -> SqlResult<Vec<Expr>> {
        let readable = TableDef::readable(table);
        let value = |id: &ColumnId| {
            let name = &table.column(*id)?.name;
            let place = readable
                .columns
                .iter()
                .position(|column| column.name == *name && !column.hidden)?;
            Some(self.column(opened.columns[place]))
        };
        let values: Option<_> = ids.iter().map(value).collect();
        values.ok_or_else(|| SqlError::internal("a constraint on a column that cannot be read"))
    }

    fn orphans(
        &mut self,
        table: &Arc<TableDef>,
        child: Opened,
        key: &ForeignKeyDef,
    ) -> SqlResult<Rel> {
        let parent = self.context.catalog.table_by_id(key.parent);
        let parent = parent.ok_or_else(|| SqlError::internal("a foreign key without a parent"))?;
        let referenced = self.open_table((parent, true), None, Rights::REFERENCES)?;
        let pairs = std::iter::zip(
            self.values_of(table, &child, &key.columns)?,
            self.values_of(parent, &referenced, &key.parent_columns)?,
        );
        let mut given = Vec::new();
        let mut equal = Vec::new();
        for ((value, sought), types) in pairs.zip(KeyTypes::of(key, table, parent)?) {
            given.push(value.clone().is_null().negated());
            let value = if types.crosses_kinds() { self.cast(value, types.common)? } else { value };
            equal.push(self.compare(CompareOp::Eq, sought, value)?);
        }
        // With `MATCH FULL` a key of which a part is NULL refers to none.
        let referring = if key.full { vec![Expr::any(given)] } else { given };
        Ok(child.rel.filter(referring).join(JoinKind::Anti, referenced.rel, equal))
    }

    fn duplicates(
        &mut self,
        table: &Arc<TableDef>,
        opened: Opened,
        index: &IndexDef,
    ) -> SqlResult<(Rel, Vec<Expr>)> {
        let ids: Vec<ColumnId> = index.columns.iter().map(|part| part.column).collect();
        let values = self.values_of(table, &opened, &ids)?;
        let given = values.iter().filter(|_| !index.nulls_equal);
        let given = given.map(|value| value.clone().is_null().negated()).collect();
        let keys =
            Vec::from_iter(values.into_iter().map(|expr| (self.column_for("key", &expr), expr)));
        let shown = keys.iter().map(|(column, _)| self.column(*column)).collect();
        let count = self.new_column("count", PgType::Int8);
        let call = AggregateCall::plain("count", Vec::new(), PgType::Int8);
        let groups = Op::Aggregate { keys, calls: vec![(count, call)], sets: None };
        let repeated = self.compare(CompareOp::Gt, self.column(count), Expr::int(1))?;
        Ok((opened.rel.filter(given).then(groups).filter(vec![repeated]), shown))
    }
}
