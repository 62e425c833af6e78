//! What follows from the columns of a row: generated columns, and the parts of indexes that are
//! expressions.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::Column;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use futures::TryStreamExt as _;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::RunState;
use quorate_batch::exec::values::{Rows, ValuesTable};
use quorate_batch::functions::once::is_volatile_node;
use quorate_catalog::{ColumnDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::local;
use quorate_types::{FormatSettings, PgType, style};

use super::plan::quoted;
use crate::parse::query_of_row;
use crate::plan::build::{Build, OWN_TABLE, Scope};
use crate::plan::instance::Template;
use crate::plan::meaning as semantics;

/// What is computed of each row of a table.
#[derive(Debug)]
pub struct Derived {
    /// Generated columns, by their places.
    generated: Option<(Vec<usize>, Arc<Template>)>,
    /// The computed parts of its indexes.
    parts: Option<Arc<Template>>,
}

/// Plans what is computed of the rows of a table; `None` if nothing is.
///
/// # Errors
/// What is wrong with an expression.
pub fn plan(build: &mut Build<'_>, table: &TableDef) -> SqlResult<Option<Arc<Derived>>> {
    let columns = table.columns.iter().enumerate();
    let places: Vec<usize> =
        columns.filter(|(_, column)| column.generated.is_some()).map(|(i, _)| i).collect();
    if places.is_empty() && table.computed.is_empty() {
        return Ok(None);
    }
    let mut template = |targets: Vec<&ColumnDef>| -> SqlResult<Option<Arc<Template>>> {
        if targets.is_empty() {
            return Ok(None);
        }
        let list = targets.iter().map(|column| column.generated.clone().unwrap_or_default());
        let plan = over_rows(build, table, &list.collect::<Vec<_>>())?;
        let plan = assigned(plan, &targets)?;
        build.template(plan).map(Some)
    };
    // The values must be the same for every session that writes the row.
    let (generated, parts) = style::with(FormatSettings::default(), || {
        let generated = template(places.iter().map(|place| &table.columns[*place]).collect())?;
        Ok::<_, SqlError>((generated, template(table.computed.iter().collect())?))
    })?;
    let generated = generated.map(|template| (places, template));
    Ok(Some(Arc::new(Derived { generated, parts })))
}

/// The type of an expression that rows are to be told apart or found by.
///
/// # Errors
/// What is wrong with it; `42P17` for one that can have another value later.
pub fn type_of(
    build: &mut Build<'_>,
    table: &TableDef,
    sql: &str,
    not_immutable: &str,
) -> SqlResult<PgType> {
    let plan =
        style::with(FormatSettings::default(), || over_rows(build, table, &[sql.to_owned()]))?;
    let changes = |expr: &Expr| Ok(matches!(expr, Expr::Placeholder(_)) || is_volatile_node(expr));
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= expr.exists(changes)?;
            Ok(TreeNodeRecursion::Continue)
        })
    })
    .or_sql()?;
    if found {
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, not_immutable));
    }
    Ok(match PgType::of_field(plan.schema().field(0))? {
        PgType::Unknown => PgType::Text,
        ty => ty,
    })
}

/// The plan of a select list over the visible columns of a table's rows.
pub(super) fn listed(
    build: &mut Build<'_>,
    table: &TableDef,
    list: &[String],
) -> SqlResult<LogicalPlan> {
    let sql =
        format!("SELECT {} FROM {OWN_TABLE} AS {}", list.join(", "), quoted(local(&table.name)));
    let fields = table.visible_columns().map(|c| c.ty.field(&c.name, true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let own = ValuesTable { schema, rows: Rows::Input(None) };
    let query = query_of_row(&sql, "a generated column, constraint, index or conversion")?;
    let plan = build.logical(query, Scope::of(own))?;
    build.engine.analyze(plan)
}

/// The plan of expressions over the visible columns of a table's rows.
///
/// # Errors
/// What is wrong with one.
pub fn over_rows(
    build: &mut Build<'_>,
    table: &TableDef,
    expressions: &[String],
) -> SqlResult<LogicalPlan> {
    let item = |(i, sql): (usize, &String)| format!("({sql}) AS \"quorate_{i}\"");
    let list: Vec<String> = expressions.iter().enumerate().map(item).collect();
    let plan = listed(build, table, &list)?;
    let refused =
        |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)));
    if plan.exists(refused).or_sql()? {
        let message = "aggregate and window functions are not allowed here";
        return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
    }
    Ok(plan)
}

/// The columns of a plan brought to the types of these.
pub(super) fn assigned(plan: LogicalPlan, targets: &[&ColumnDef]) -> SqlResult<LogicalPlan> {
    let schema = Arc::clone(plan.schema());
    let exprs = targets.iter().enumerate().map(|(i, target)| {
        let from = PgType::of_field(schema.field(i))?;
        let column = Expr::Column(Column::from(schema.qualified_field(i)));
        let value = semantics::assignment_cast(column, &from, target)?;
        Ok(value.alias(format!("quorate_as_{i}")))
    });
    let exprs = exprs.collect::<SqlResult<Vec<_>>>()?;
    LogicalPlanBuilder::from(plan).project(exprs).or_sql()?.build().or_sql()
}

/// What a plan over rows of a table gives for these, which may have more than its visible columns.
pub(super) async fn computed(
    template: &Arc<Template>,
    table: &TableDef,
    rows: &RecordBatch,
    state: RunState,
) -> SqlResult<Vec<ArrayRef>> {
    let shown: Vec<usize> =
        (0..table.columns.len()).filter(|i| !table.columns[*i].hidden).collect();
    let stream = template.execute(RunState { input: vec![rows.project(&shown)?], ..state })?;
    let batches: Vec<RecordBatch> = stream.try_collect().await.or_sql()?;
    let batch = concat_batches(template.schema(), &batches)?;
    if batch.num_rows() != rows.num_rows() {
        return Err(SqlError::internal("a value for each row is expected"));
    }
    Ok(batch.columns().to_vec())
}

impl Derived {
    /// Whether indexes have computed parts.
    pub fn has_parts(&self) -> bool {
        self.parts.is_some()
    }

    /// The rows with the values of their generated columns.
    pub async fn generate(
        &self,
        table: &TableDef,
        rows: RecordBatch,
        state: RunState,
    ) -> SqlResult<RecordBatch> {
        let Some((places, template)) = &self.generated else { return Ok(rows) };
        if rows.num_rows() == 0 {
            return Ok(rows);
        }
        let values = computed(template, table, &rows, state).await?;
        let mut columns = rows.columns().to_vec();
        for (place, value) in places.iter().zip(values) {
            columns[*place] = value;
        }
        Ok(RecordBatch::try_new(rows.schema(), columns)?)
    }

    /// The rows with the computed parts of indexes behind their columns.
    pub async fn extend(
        &self,
        table: &TableDef,
        rows: RecordBatch,
        state: RunState,
    ) -> SqlResult<RecordBatch> {
        let Some(template) = &self.parts else { return Ok(rows) };
        if rows.num_rows() == 0 {
            return Ok(rows);
        }
        let values = computed(template, table, &rows, state).await?;
        let mut fields: Vec<_> = rows.schema().fields().iter().cloned().collect();
        fields.extend(
            table
                .computed
                .iter()
                .enumerate()
                .map(|(i, part)| Arc::new(part.ty.field(format!("quorate_part_{i}"), true))),
        );
        let columns = rows.columns().iter().cloned().chain(values).collect();
        Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
    }
}
