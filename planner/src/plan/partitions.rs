//! Statements on partitioned tables, as statements on their partitions.
//!
//! A query of such a table reads all partitions. New rows are computed first, then each goes to the
//! partition that has its key; UPDATE and DELETE run on each partition. An UPDATE of the key takes
//! the rows away and adds them again, wherever they belong.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, RecordBatch};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as LogicalExpr, LogicalPlanBuilder};
use quorate_batch::error::OrSql as _;
use quorate_batch::optimizer::constants::value_of;
use quorate_catalog::bounds::{Bound, Edge, NewBound, Partitioning};
use quorate_catalog::expressions::quoted;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ColumnId, DefaultExpr, TableDef};
use quorate_syntax::names::folded;
use quorate_syntax::print::{ToSql, literal};
use quorate_txn::keys::prefix_end;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{local, parts, sql_with_schema};
use quorate_types::{FormatSettings, PgType, keyenc, style};
use sqlparser::ast::{self, FromTable, Ident, ObjectName, Query, Statement, TableFactor};

use super::Body;
use super::build::{Build, OWN_TABLE, Scope};
use super::partitioned::listed;
use super::with::{CtePlanner, Part, Spread, With};
use crate::dml::plan::{default_expr, parse_own, rows_of_insert, target_scope};
use crate::dml::{DmlKind, derived};
use crate::parse::{Overriding, query_of_expressions};
use crate::plan::OutColumn;

/// The column that says to which partition a row goes.
const PLACE: &str = "quorate_place";

/// Appends a value of a bound to a key, and writes it as every session reads it. Says whether it is
/// NULL.
fn key_of(
    build: &mut Build<'_>,
    sql: &mut String,
    ty: PgType,
    key: &mut Vec<u8>,
) -> SqlResult<bool> {
    let default = Some(DefaultExpr { sql: sql.clone() });
    let column = ColumnDef { default, ..ColumnDef::of(ColumnId(0), "bound".to_owned(), ty) };
    let value = value_of(&default_expr(build, &column)?).or_sql()?;
    quorate_batch::scalar::encode_scalar(&value, ty, key)?;
    if !value.is_null() {
        let text =
            style::with(FormatSettings::default(), || quorate_batch::scalar::to_text(&value, ty))?;
        let text = text.unwrap_or_default();
        *sql = match ty.plain() {
            PgType::Bool => (text == "t").to_string(),
            PgType::Int4 | PgType::Numeric(_) if text.starts_with(|c: char| c.is_ascii_digit()) => {
                text
            }
            _ => literal(&text),
        };
    }
    Ok(value.is_null())
}

/// The key that an end of a range is.
fn end_of(build: &mut Build<'_>, edges: &mut [Edge], types: &[PgType]) -> SqlResult<Vec<u8>> {
    let mut key = Vec::new();
    for (edge, ty) in edges.iter_mut().zip(types) {
        match edge {
            Edge::Min => break,
            Edge::Max => {
                // Behind all values, and before NULL.
                key.push(keyenc::NULL);
                break;
            }
            Edge::Value(sql) => {
                if key_of(build, sql, *ty, &mut key)? {
                    let message = "cannot specify NULL in range bound";
                    return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
                }
            }
        }
    }
    Ok(key)
}

/// Finds the keys of a bound, and writes its values as every session reads them.
pub(super) fn settle_bound(
    new: &mut NewBound,
    (parent, partition): (&str, &str),
    build: &mut Build<'_>,
) -> SqlResult<()> {
    // What is wrong with the table is said when the change is done.
    let Some(parent) = build.catalog.table(parent).cloned() else { return Ok(()) };
    let Some(by) = &parent.partitioning else { return Ok(()) };
    new.bound.check(by)?;
    let mut types = Vec::new();
    for key in &by.keys {
        let column = parent.visible_columns().find(|column| quoted(&column.name) == *key);
        types.push(match column {
            Some(column) => column.ty,
            None => derived::type_of(build, &parent, key, "partition key is not immutable")?,
        });
    }
    match &mut new.bound {
        Bound::Default => {}
        Bound::Hash(..) => types.into_iter().try_for_each(quorate_types::hash::check)?,
        Bound::List(values) => {
            for value in values {
                let mut key = Vec::new();
                key_of(build, value, types[0], &mut key)?;
                let end = prefix_end(&key).to_vec();
                new.spans.push((key, end));
            }
        }
        Bound::Range(from, to) => {
            let span = (end_of(build, from, &types)?, end_of(build, to, &types)?);
            if span.0 >= span.1 {
                let bound = new.bound.sql();
                let ends = bound.trim_start_matches("FOR VALUES FROM ").split_once(" TO ");
                let (from, to) = ends.unwrap_or_default();
                let message = format!("empty range bound specified for partition \"{partition}\"");
                let error = SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message);
                return Err(error.with_detail(format!(
                    "Specified lower bound {from} is greater than or equal to upper bound {to}."
                )));
            }
            new.spans.push(span);
        }
    }
    Ok(())
}

/// What says to which partition rows go.
#[derive(Debug)]
pub struct Routed {
    table: String,
    by: Partitioning,
}

impl Routed {
    /// Refuses rows that no partition takes.
    ///
    /// # Errors
    /// `23514`
    pub fn check(&self, rows: &[RecordBatch]) -> SqlResult<()> {
        for batch in rows {
            let places = batch.column(batch.num_columns() - 1);
            let Some(row) = (0..batch.num_rows()).find(|row| places.is_null(*row)) else {
                continue;
            };
            let table = local(&self.table);
            let message = format!("no partition of relation \"{table}\" found for row");
            let error = SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(table);
            // Behind the columns stand the keys.
            let count = self.by.keys.len();
            let first = batch.num_columns() - 1 - count;
            let value = |at: usize| match batch.column(first + at) {
                column if column.is_null(row) => Ok(String::from("null")),
                column => array_value_to_string(column, row),
            };
            let values = (0..count).map(value).collect::<Result<Vec<_>, _>>()?;
            return Err(error.with_detail(format!(
                "Partition key of the failing row contains ({}) = ({}).",
                self.by.shown_keys(),
                values.join(", ")
            )));
        }
        Ok(())
    }
}

/// The table that a statement writes to, if that is partitioned.
fn target(build: &Build<'_>, statement: &Statement) -> Option<(Arc<TableDef>, DmlKind)> {
    let of = |factor: &TableFactor| match factor {
        TableFactor::Table { name, .. } => build.partitioned(name),
        _ => None,
    };
    match statement {
        Statement::Insert(insert) => match &insert.table {
            ast::TableObject::TableName(name) => Some((build.partitioned(name)?, DmlKind::Insert)),
            _ => None,
        },
        Statement::Update(update) => Some((of(&update.table.relation)?, DmlKind::Update)),
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
            Some((of(&from.first()?.relation)?, DmlKind::Delete))
        }
        _ => None,
    }
}

type Planned = (Body, Option<Vec<OutColumn>>);

/// Plans a statement that writes to a partitioned table, behind the parts that are there; gives
/// these back if it is another one.
pub(super) fn plan(
    build: &mut Build<'_>,
    statement: Statement,
    parts: Vec<Part>,
) -> SqlResult<Result<Planned, (Vec<Part>, Statement)>> {
    let Some((table, kind)) = target(build, &statement) else {
        return Ok(Err((parts, statement)));
    };
    let moves = match &statement {
        Statement::Update(update) => changes_key(build.catalog, &table, update),
        _ => false,
    };
    let spread = Spread {
        kind,
        counted: if moves { DmlKind::Insert } else { kind },
        first: parts.len(),
        returns: false,
    };
    let mut early = CtePlanner { build, parts, silent: vec![] };
    let rows = early.write(statement)?;
    let parts = early.parts;
    let spread = Spread { returns: rows.is_some(), ..spread };
    let query = match rows {
        Some(query) => Statement::Query(Box::new(query)),
        None => query_of_expressions("SELECT 1 WHERE false")?,
    };
    let plan = build.logical(query, Scope::default().for_client())?;
    let template = build.template(plan)?;
    let columns = if spread.returns { Some(build.columns(&template)?) } else { None };
    let main = Box::new(Body::Query(template));
    Ok(Ok((Body::With(With { parts, main, merged: None, spread: Some(spread) }), columns)))
}

/// Whether an UPDATE may bring rows to another partition.
fn changes_key(catalog: &CatalogSnapshot, table: &Arc<TableDef>, update: &ast::Update) -> bool {
    let all = catalog.with_partitions(table);
    let keys: Vec<String> =
        all.iter().filter_map(|t| t.partitioning.as_ref()).flat_map(|by| by.columns()).collect();
    let last = |name: &ObjectName| name.0.last().and_then(|part| part.as_ident()).map(folded);
    update.assignments.iter().any(|assignment| match &assignment.target {
        ast::AssignmentTarget::ColumnName(name) => last(name).is_some_and(|n| keys.contains(&n)),
        ast::AssignmentTarget::Tuple(names) => {
            names.iter().filter_map(last).any(|name| keys.contains(&name))
        }
    })
}

impl CtePlanner<'_, '_> {
    /// Plans a statement on a partitioned table; `None` if it is on another one, else a query of
    /// what it returns, if it does.
    pub(super) fn spread(&mut self, statement: &Statement) -> SqlResult<Option<Option<Query>>> {
        let Some((table, _)) = target(self.build, statement) else { return Ok(None) };
        let rows = match statement {
            Statement::Insert(insert) => self.insert(insert.clone(), &table)?,
            Statement::Update(update) if changes_key(self.build.catalog, &table, update) => {
                self.update_key(update, &table)?
            }
            statement => {
                let partitions: Vec<_> = self.build.catalog.partitions(table.id).cloned().collect();
                let mut rows = Vec::new();
                for partition in partitions {
                    rows.extend(self.write(on_partition(statement, &table, &partition)?)?);
                }
                rows
            }
        };
        all_of(&rows).map(Some)
    }

    /// New rows, each for its partition.
    fn insert(&mut self, mut insert: ast::Insert, table: &Arc<TableDef>) -> SqlResult<Vec<Query>> {
        let alias = match &insert.table_alias {
            Some(alias) => folded(&alias.alias),
            None => local(&table.name).to_owned(),
        };
        let given = |column: &&ColumnDef| column.generated.is_none();
        let list = listed(table.visible_columns().filter(given));
        let plan = rows_of_insert(self.build, &mut insert, table)?;
        let schema = Arc::clone(plan.schema());
        let own = table.visible_columns().filter(given).filter_map(|column| {
            let at = schema.fields().iter().position(|field| *field.name() == column.name)?;
            Some(LogicalExpr::Column(Column::from(schema.qualified_field(at))))
        });
        let own: Vec<LogicalExpr> = own.collect();
        let plan = LogicalPlanBuilder::from(plan).project(own).or_sql()?.build().or_sql()?;
        let template = self.build.template(plan)?;
        let names = table.visible_columns().filter(given).map(|column| column.name.clone());
        let rows = self.hand(&template, names.collect())?;
        self.parts.push(Part::Query(template));

        let catalog = Arc::clone(self.build.catalog);
        let by = table.partitioning.as_ref();
        let by = by.ok_or_else(|| SqlError::internal("a table without partitions"))?;
        let partitions: Vec<Arc<TableDef>> = catalog.partitions(table.id).cloned().collect();
        let mut place = String::from("CAST(CASE");
        for (i, partition) in partitions.iter().enumerate() {
            let condition = catalog.partition_condition(partition);
            place.push_str(&format!(" WHEN {} THEN {i}", condition.unwrap_or_default()));
        }
        place.push_str(if partitions.is_empty() {
            " WHEN false THEN 0 END AS int)"
        } else {
            " END AS int)"
        });
        let keys: Vec<String> =
            (0..).zip(&by.keys).map(|(i, k)| format!("{k} AS quorate_k{i}")).collect();
        let sql = format!(
            "SELECT {list}, {}, {place} AS {PLACE} FROM ({rows}) AS rows",
            keys.join(", "),
            rows = rows.to_sql()
        );
        let plan = self.build.logical(parse_own(&sql)?, Scope::default().for_client())?;
        let names = self.build.outputs.iter().map(|output| output.name.clone()).collect();
        let template = self.build.template(plan)?;
        let rows = self.hand(&template, names)?;
        let (table, by) = (table.name.clone(), by.clone());
        self.parts.push(Part::Routed(template, Routed { table, by }));

        let on = insert.on.as_ref().map_or_else(String::new, ToSql::to_sql);
        let returning = insert.returning.map_or_else(String::new, |items| {
            let items: Vec<String> = items.iter().map(ToSql::to_sql).collect();
            format!(" RETURNING {}", items.join(", "))
        });
        let mut returned = Vec::new();
        for (i, partition) in partitions.iter().enumerate() {
            let sql = format!(
                "INSERT INTO {} AS {} ({list}) SELECT {list} FROM ({rows}) AS rows \
                 WHERE {PLACE} = {i} {on}{returning}",
                sql_with_schema(&partition.name),
                quoted(&alias),
                rows = rows.to_sql()
            );
            returned.extend(self.write(parse_own(&sql)?)?);
        }
        Ok(returned)
    }

    /// Deletes the rows of a partition that an UPDATE changes; a query of what they become.
    fn take_out(
        &mut self,
        leaf: &Arc<TableDef>,
        table: &TableDef,
        assigned: &[(usize, ast::Expr)],
        (alias, selection): (&str, &str),
    ) -> SqlResult<Query> {
        let given = |column: &&ColumnDef| column.generated.is_none();
        let value = |column: &ColumnDef| {
            let place = table.columns.iter().position(|own| own.name == column.name);
            let new = assigned.iter().find(|(at, _)| Some(*at) == place);
            let name = quoted(&column.name);
            match new {
                Some((_, expr)) => {
                    format!("CAST(({expr}) AS {}) AS {name}", column.ty, expr = expr.to_sql())
                }
                None => format!("{}.{name} AS {name}", quoted(alias)),
            }
        };
        let mut items: Vec<String> = table.visible_columns().filter(given).map(value).collect();
        let keys = leaf.primary().columns.iter().filter_map(|part| leaf.column(part.column));
        let keys: Vec<String> = keys.map(|column| quoted(&column.name)).collect();
        let old = keys.iter().enumerate();
        items.extend(old.map(|(i, key)| format!("{}.{key} AS quorate_k{i}", quoted(alias))));
        let sql =
            format!("SELECT {} FROM {OWN_TABLE} AS {}{selection}", items.join(", "), quoted(alias));
        let scope = target_scope(self.build, leaf).for_client();
        let plan = self.build.logical(parse_own(&sql)?, scope)?;
        let names = self.build.outputs.iter().map(|output| output.name.clone()).collect();
        let template = self.build.template(plan)?;
        let rows = self.hand(&template, names)?;
        self.parts.push(Part::Query(template));
        let same = keys.iter().enumerate();
        let same: Vec<String> =
            same.map(|(i, key)| format!("old.{key} = new.quorate_k{i}")).collect();
        let name = sql_with_schema(&leaf.name);
        let delete = format!(
            "DELETE FROM {name} AS old USING ({rows}) AS new WHERE {}",
            same.join(" AND "),
            rows = rows.to_sql()
        );
        self.write(parse_own(&delete)?)?;
        Ok(rows)
    }

    /// Rows whose partition may be another one afterwards.
    fn update_key(&mut self, update: &ast::Update, table: &Arc<TableDef>) -> SqlResult<Vec<Query>> {
        if update.returning.iter().any(|items| crate::dml::returning::names_versions(items, table))
        {
            return Err(SqlError::unsupported("OLD or NEW in an UPDATE of a partition key"));
        }
        if update.from.is_some() {
            return Err(SqlError::unsupported(
                "an UPDATE of a partition key with the help of other tables",
            ));
        }
        let alias = match &update.table.relation {
            TableFactor::Table { alias: Some(alias), .. } => folded(&alias.name),
            _ => local(&table.name).to_owned(),
        };
        let selection = update.selection.as_ref();
        let selection =
            selection.map_or_else(String::new, |own| format!(" WHERE {own}", own = own.to_sql()));
        let assigned = crate::dml::plan::assignments(table, update.assignments.clone())?;
        let catalog = Arc::clone(self.build.catalog);
        let leaves = catalog.with_partitions(table);
        let given = |column: &&ColumnDef| column.generated.is_none();
        let list = listed(table.visible_columns().filter(given));
        let mut moved = Vec::new();
        let names = (alias.as_str(), selection.as_str());
        for leaf in leaves.iter().filter(|leaf| leaf.partitioning.is_none()) {
            let rows = self.take_out(leaf, table, &assigned, names)?;
            moved.push(format!("SELECT {list} FROM ({rows}) AS new", rows = rows.to_sql()));
        }
        if moved.is_empty() {
            return Ok(vec![]);
        }
        let returning = update.returning.as_ref().map_or_else(String::new, |items| {
            let items: Vec<String> = items.iter().map(ToSql::to_sql).collect();
            format!(" RETURNING {}", items.join(", "))
        });
        let insert = format!(
            "INSERT INTO {} AS {} ({list}) {}{returning}",
            sql_with_schema(&table.name),
            quoted(&alias),
            moved.join(" UNION ALL ")
        );
        let overriding = std::mem::replace(&mut self.build.overriding, Overriding::System);
        let rows = self.write(parse_own(&insert)?);
        self.build.overriding = overriding;
        Ok(rows?.into_iter().collect())
    }
}

/// All rows of several queries.
fn all_of(queries: &[Query]) -> SqlResult<Option<Query>> {
    if queries.is_empty() {
        return Ok(None);
    }
    let all: Vec<String> = queries.iter().map(ToSql::to_sql).collect();
    match parse_own(&all.join(" UNION ALL "))? {
        Statement::Query(query) => Ok(Some(*query)),
        _ => Err(SqlError::internal("a SELECT is no query")),
    }
}

/// The same UPDATE or DELETE of a partition, which is called like the table in it.
fn on_partition(
    statement: &Statement,
    table: &TableDef,
    partition: &TableDef,
) -> SqlResult<Statement> {
    let mut own = statement.clone();
    let relation = match &mut own {
        Statement::Update(update) => Some(&mut update.table.relation),
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                &mut delete.from;
            from.first_mut().map(|item| &mut item.relation)
        }
        _ => None,
    };
    let Some(TableFactor::Table { name, alias, .. }) = relation else {
        return Err(SqlError::internal("a table is expected"));
    };
    let (schema, of) = parts(&partition.name);
    let ident = |name: &str| Ident::with_quote('"', name);
    *name = ObjectName::from(vec![ident(schema), ident(of)]);
    alias.get_or_insert_with(|| ast::TableAlias {
        explicit: true,
        name: ident(local(&table.name)),
        columns: vec![],
        at: None,
    });
    Ok(own)
}
