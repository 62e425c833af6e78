//! Conditions that new rows must fulfil: CHECK constraints of the table, and of the domains that
//! its columns are of. They are a query over the rows.

use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::common::tree_node::TreeNode as _;
use datafusion::logical_expr::LogicalPlan;
use futures::StreamExt;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::RunState;
use quorate_catalog::TableDef;
use quorate_catalog::bounds::BOUND;
use quorate_catalog::expressions::with_column_renamed;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::derived::listed;
use super::write::row_text;
use crate::plan::build::Build;
use crate::plan::instance::Template;

/// What domains call the value that they are asked about.
const VALUE: &str = "value";

/// The conditions of a table.
#[derive(Debug)]
pub struct Checks {
    /// A column for each condition: whether a row fulfils it.
    rows: Arc<Template>,
    conditions: Vec<Condition>,
}

#[derive(Debug)]
struct Condition {
    name: String,
    domain: Option<String>,
}

/// The conditions of a table; `None` if it has none.
///
/// # Errors
/// What is wrong with one.
pub fn plan(build: &mut Build<'_>, table: &TableDef) -> SqlResult<Option<Checks>> {
    let (mut conditions, mut list) = (Vec::new(), Vec::new());
    for column in &table.columns {
        let Some(domain) = &column.domain else { continue };
        for check in &domain.checks {
            list.push(format!("({})", with_column_renamed(&check.sql, VALUE, &column.name)?));
            let (name, domain) = (check.name.clone(), Some(domain.name.clone()));
            conditions.push(Condition { name, domain });
        }
    }
    for check in &table.checks {
        list.push(format!("({})", check.sql));
        conditions.push(Condition { name: check.name.clone(), domain: None });
    }
    if let Some(bound) = build.catalog.partition_condition(table) {
        list.push(format!("({bound})"));
        conditions.push(Condition { name: BOUND.to_owned(), domain: None });
    }
    if conditions.is_empty() {
        return Ok(None);
    }
    let plan = listed(build, table, &list)?;
    let refused = |state, what| {
        let message = format!("{what} functions are not allowed in check constraints");
        Err(SqlError::new(state, message))
    };
    if plan.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_)))).or_sql()? {
        return refused(SqlState::GROUPING_ERROR, "aggregate");
    }
    if plan.exists(|node| Ok(matches!(node, LogicalPlan::Window(_)))).or_sql()? {
        return refused(SqlState::WINDOWING_ERROR, "window");
    }
    for field in plan.schema().fields() {
        let ty = PgType::of_field(field)?;
        if !matches!(ty, PgType::Bool | PgType::Unknown) {
            let message =
                format!("argument of CHECK must be type boolean, not type {}", ty.sql_name());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
    }
    Ok(Some(Checks { rows: build.template(plan)?, conditions }))
}

impl Checks {
    /// Refuses rows of the table, hidden columns included, that do not fulfil a condition.
    ///
    /// # Errors
    /// `23514`
    pub async fn check(
        &self,
        table: &TableDef,
        rows: &RecordBatch,
        state: RunState,
    ) -> SqlResult<()> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let shown: Vec<usize> =
            (0..table.columns.len()).filter(|i| !table.columns[*i].hidden).collect();
        let mut stream =
            self.rows.execute(RunState { input: vec![rows.project(&shown)?], ..state })?;
        let mut before = 0;
        while let Some(batch) = stream.next().await.transpose().or_sql()? {
            for row in 0..batch.num_rows() {
                let fails = |column: &Arc<dyn Array>| match column.as_boolean_opt() {
                    Some(column) => !column.is_null(row) && !column.value(row),
                    None => false,
                };
                if let Some(at) = batch.columns().iter().position(fails) {
                    return Err(self.violation(table, rows, before + row, at)?);
                }
            }
            before += batch.num_rows();
        }
        Ok(())
    }

    fn violation(
        &self,
        table: &TableDef,
        rows: &RecordBatch,
        row: usize,
        at: usize,
    ) -> SqlResult<SqlError> {
        let Condition { name, domain } = &self.conditions[at];
        let error = |message| SqlError::new(SqlState::CHECK_VIOLATION, message);
        Ok(match domain {
            Some(domain) => {
                error(format!("value for domain {domain} violates check constraint \"{name}\""))
                    .on_constraint(name)
            }
            None if name == BOUND => error(format!(
                "new row for relation \"{}\" violates partition constraint",
                table.name
            ))
            .with_detail(format!("Failing row contains ({}).", row_text(table, rows, row)?))
            .on_table(&table.name),
            None => error(format!(
                "new row for relation \"{}\" violates check constraint \"{name}\"",
                table.name
            ))
            .with_detail(format!("Failing row contains ({}).", row_text(table, rows, row)?))
            .on_table(&table.name)
            .on_constraint(name),
        })
    }
}
