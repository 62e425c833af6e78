//! MERGE: a query that joins the source with the table and says what becomes of each row, and a
//! statement for each of the actions, over what the query gave.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array as _, AsArray, RecordBatch};
use datafusion::arrow::datatypes::Int32Type;
use datafusion::arrow::row::{RowConverter, SortField};
use quorate_catalog::expressions::quoted;
use quorate_catalog::{ColumnDef, TableDef};
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::spelling::NOTHING;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    Expr, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr, MergeInsertKind,
    ObjectName, TableFactor,
};

use super::Body;
use super::build::{Build, OWN_TABLE};
use super::with::{CtePlanner, Part, With};
use crate::dml::plan::{parse_own, target_of, target_scope};

/// What becomes of a row: the number of a clause, below zero if it inserts.
const ACTION: &str = "quorate_action";

/// The rows of the join, and what is asked of them before anything is written.
#[derive(Debug)]
pub struct Merged {
    /// Which part of the statement gives them.
    part: usize,
    /// Their first columns are the key of the row in the table.
    keys: usize,
}

impl Merged {
    /// How many rows of the table change, when the rows of a part are known.
    ///
    /// # Errors
    /// `21000` if one would change twice.
    pub fn count(&self, part: usize, rows: &[RecordBatch]) -> SqlResult<Option<usize>> {
        if part != self.part {
            return Ok(None);
        }
        let (mut count, mut seen) = (0, HashSet::new());
        for batch in rows {
            let fields = batch.schema_ref().fields().iter().take(self.keys);
            let fields = fields.map(|field| SortField::new(field.data_type().clone())).collect();
            let keys = RowConverter::new(fields)?.convert_columns(&batch.columns()[..self.keys])?;
            let actions = batch.columns()[batch.num_columns() - 1].as_primitive::<Int32Type>();
            for row in (0..batch.num_rows()).filter(|row| actions.is_valid(*row)) {
                let action = actions.value(row);
                count += usize::from(action != 0);
                if action > 0 && !seen.insert(keys.row(row).as_ref().to_vec()) {
                    let message = "MERGE command cannot affect row a second time";
                    return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
                        "Ensure that not more than one source row matches any one target row.",
                    ));
                }
            }
        }
        Ok(Some(count))
    }
}

/// Plans a MERGE, behind the parts that are there.
pub(super) fn plan(build: &mut Build<'_>, merge: Merge, parts: Vec<Part>) -> SqlResult<With> {
    if merge.output.is_some() {
        return Err(SqlError::unsupported("OUTPUT of a MERGE"));
    }
    let (table, alias) = target_of(build, &merge.table)?;
    let source = name_of(&merge.source)?;
    let keys: Vec<&ColumnDef> =
        table.primary().columns.iter().filter_map(|part| table.column(part.column)).collect();
    let key = |column: &ColumnDef| format!("{}.{}", quoted(&alias), quoted(&column.name));
    let query = joined(&merge, &keys, (&alias, &source))?;
    let scope = target_scope(build, &table).for_client();
    let plan = build.logical(parse_own(&query)?, scope)?;
    let names = build.outputs.iter().map(|output| output.name.clone()).collect();
    let template = build.template(plan)?;
    let merged = Merged { part: parts.len(), keys: keys.len() };
    let mut early = CtePlanner { build, parts, silent: vec![] };
    let rows = early.hand(&template, names)?;
    early.parts.push(Part::Query(template));
    let rows = format!("({rows}) AS {}", quoted(&source), rows = rows.to_sql());
    let same: Vec<String> = keys
        .iter()
        .enumerate()
        .map(|(i, column)| format!("{} = {}.quorate_k{i}", key(column), quoted(&source)))
        .collect();
    for (i, clause) in merge.clauses.iter().enumerate().filter(|(_, clause)| !is_nothing(clause)) {
        let chosen = format!("{}.{ACTION} = {}", quoted(&source), number(i, clause));
        let matched = format!("{} AND {chosen}", same.join(" AND "));
        let statement = match &clause.action {
            MergeAction::Update(update) => {
                let list: Vec<_> = update.assignments.iter().map(ToSql::to_sql).collect();
                let list = list.join(", ");
                format!("UPDATE {} SET {list} FROM {rows} WHERE {matched}", merge.table.to_sql())
            }
            MergeAction::Delete { .. } => {
                format!("DELETE FROM {} USING {rows} WHERE {matched}", merge.table.to_sql())
            }
            MergeAction::Insert(insert) => {
                let (columns, values) = inserted(insert, &table)?;
                let TableFactor::Table { name, .. } = &merge.table else {
                    return Err(SqlError::syntax("a table is expected"));
                };
                format!(
                    "INSERT INTO {name} ({columns}) SELECT {values} FROM {rows} WHERE {chosen}",
                    name = name.to_sql()
                )
            }
        };
        early.write(parse_own(&statement)?)?;
    }
    if !matches!(early.parts.last(), Some(Part::Write(_))) {
        early.write(parse_own(&format!("DELETE FROM {} WHERE false", merge.table.to_sql()))?)?;
    }
    let mut parts = early.parts;
    let Some(Part::Write(last)) = parts.pop() else {
        return Err(SqlError::internal("a MERGE that writes nothing"));
    };
    Ok(With { parts, main: Box::new(Body::Dml(last)), merged: Some(merged), spread: None })
}

/// The query of the join: the keys of the table's rows, the source's columns, and what becomes of
/// each row.
fn joined(merge: &Merge, keys: &[&ColumnDef], (alias, source): (&str, &str)) -> SqlResult<String> {
    let key = |column: &ColumnDef| format!("{}.{}", quoted(alias), quoted(&column.name));
    let first = keys.first().map(|column| key(column));
    let first = first.ok_or_else(|| SqlError::internal("a table without a key"))?;
    let mut query = String::from("SELECT ");
    for (i, column) in keys.iter().enumerate() {
        query.push_str(&format!("{} AS quorate_k{i}, ", key(column)));
    }
    query.push_str(&format!("{}.*, CAST(CASE", quoted(source)));
    for (i, clause) in merge.clauses.iter().enumerate() {
        let there = if is_matched(clause)? { "IS NOT NULL" } else { "IS NULL" };
        query.push_str(&format!(" WHEN {first} {there}"));
        if let Some(predicate) = &clause.predicate {
            query.push_str(&format!(" AND ({predicate})", predicate = predicate.to_sql()));
        }
        query.push_str(&format!(" THEN {}", number(i, clause)));
    }
    let only_matched = merge.clauses.iter().all(|clause| is_matched(clause).unwrap_or(false));
    let join = if only_matched { "JOIN" } else { "LEFT JOIN" };
    query.push_str(&format!(
        " END AS int) AS {ACTION} FROM {} {join} {OWN_TABLE} AS {} ON {}",
        merge.source.to_sql(),
        quoted(alias),
        merge.on.to_sql()
    ));
    Ok(query)
}

/// What the source is called.
fn name_of(source: &TableFactor) -> SqlResult<String> {
    let last = |name: &ObjectName| name.0.last().and_then(|part| part.as_ident()).map(folded);
    let name = match source {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. } => Some(folded(&alias.name)),
        TableFactor::Table { name, .. } => last(name),
        _ => None,
    };
    name.ok_or_else(|| SqlError::syntax("the source of a MERGE must have an alias"))
}

fn is_matched(clause: &MergeClause) -> SqlResult<bool> {
    match clause.clause_kind {
        MergeClauseKind::Matched => Ok(true),
        MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => Ok(false),
        MergeClauseKind::NotMatchedBySource => {
            Err(SqlError::unsupported("WHEN NOT MATCHED BY SOURCE"))
        }
    }
}

/// Whether a clause is `DO NOTHING`, which is passed to the parser as a marker assignment.
fn is_nothing(clause: &MergeClause) -> bool {
    match &clause.action {
        MergeAction::Update(update) => {
            update.assignments.first().is_some_and(|a| a.target.to_string() == NOTHING)
        }
        MergeAction::Insert(insert) => {
            insert.columns.first().is_some_and(|column| column.to_string() == NOTHING)
        }
        MergeAction::Delete { .. } => false,
    }
}

fn number(i: usize, clause: &MergeClause) -> i32 {
    let number = i32::try_from(i + 1).unwrap_or(i32::MAX);
    match &clause.action {
        _ if is_nothing(clause) => 0,
        MergeAction::Insert(_) => -number,
        _ => number,
    }
}

/// The columns that an action gives values, and these.
fn inserted(insert: &MergeInsertExpr, table: &Arc<TableDef>) -> SqlResult<(String, String)> {
    let MergeInsertKind::Values(values) = &insert.kind else {
        return Err(SqlError::syntax("VALUES is expected"));
    };
    let [row] = values.rows.as_slice() else {
        return Err(SqlError::syntax("one row of VALUES is expected"));
    };
    let columns: Vec<String> = match insert.columns.is_empty() {
        true => table.visible_columns().map(|column| quoted(&column.name)).collect(),
        false => insert.columns.iter().map(ToSql::to_sql).collect(),
    };
    let wrong = |more: &str, than: &str| {
        Err(SqlError::syntax(format!("INSERT has more {more} than {than}")))
    };
    if row.content.len() > columns.len() {
        return wrong("expressions", "target columns");
    }
    if row.content.len() < columns.len() && !insert.columns.is_empty() {
        return wrong("target columns", "expressions");
    }
    let is_default = |expr: &Expr| {
        matches!(expr, Expr::Identifier(name)
        if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("default"))
    };
    let given = columns.into_iter().zip(&row.content).filter(|(_, expr)| !is_default(expr));
    let (columns, values): (Vec<String>, Vec<String>) =
        given.map(|(column, expr)| (column, expr.to_sql())).unzip();
    match columns.is_empty() {
        true => Err(SqlError::unsupported("a MERGE that inserts defaults alone")),
        false => Ok((columns.join(", "), values.join(", "))),
    }
}
