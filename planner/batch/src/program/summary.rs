//! Partial aggregates: the states that the aggregates of a query have after one page of rows. They
//! are computed by the accumulators of the query itself, and merged at the gateway.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::empty::EmptyExec;
use futures::TryStreamExt as _;
use quorate_functions::aggregates;
use quorate_functions::call::Arg;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use serde::{Deserialize, Serialize};

use crate::aggregates::{Call, Input};
use crate::at_once::run_to_end;
use crate::context::CONFIG;
use crate::error::OrSql as _;

static TASK: LazyLock<Arc<TaskContext>> =
    LazyLock::new(|| Arc::new(TaskContext::default().with_session_config(CONFIG.clone())));

/// What is aggregated, as it travels. Columns are places among those that a scan puts out.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Aggregates {
    /// The columns that make a group.
    pub groups: Vec<usize>,
    /// Each function with its column; `count(*)` has none.
    pub calls: Vec<(String, Option<usize>)>,
}

/// [`Aggregates`] ready for rows.
#[derive(Debug, Clone)]
pub struct Summary {
    /// The aggregation, over an empty input.
    plan: AggregateExec,
    schema: SchemaRef,
}

impl Summary {
    /// For rows of this schema.
    pub fn new(aggregates: Aggregates, rows: &SchemaRef) -> SqlResult<Self> {
        let unknown = |what| SqlError::corrupt(format!("a scan program with an unknown {what}"));
        let column = |place: usize| -> SqlResult<Arc<dyn PhysicalExpr>> {
            let field = rows.fields().get(place).ok_or_else(|| unknown("column"))?;
            Ok(Arc::new(Column::new(field.name(), place)))
        };
        let groups = aggregates.groups.iter().map(|at| Ok((column(*at)?, format!("group {at}"))));
        let groups = PhysicalGroupBy::new_single(groups.collect::<SqlResult<_>>()?);
        let mut calls = Vec::new();
        for (name, place) in &aggregates.calls {
            let argument = place.map_or_else(|| Ok(lit(1_i64)), column)?;
            let ty = PgType::of_field(&*argument.return_field(rows).or_sql()?)?.plain();
            let name = aggregates::named(name).ok_or_else(|| unknown("aggregate"))?;
            let ret = aggregates::resolve(name, &[Arg { ty, literal: None }])?.ret;
            if !Call::is_mergeable(name, ret) {
                return Err(unknown("aggregate"));
            }
            let function = Arc::new(Call::new(name, vec![ty], ret, Input::Values).udaf());
            let call = AggregateExprBuilder::new(function, vec![argument]).schema(Arc::clone(rows));
            calls.push(Arc::new(call.alias(format!("call {}", calls.len())).build().or_sql()?));
        }
        let (filters, none) = (vec![None; calls.len()], Arc::new(EmptyExec::new(Arc::clone(rows))));
        let mode = AggregateMode::Partial;
        let plan = AggregateExec::try_new(mode, groups, calls, filters, none, Arc::clone(rows))
            .or_sql()?;
        Ok(Self { schema: plan.schema(), plan })
    }

    /// The columns of the groups, then the states of each call.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The states after these rows. A page is small: its memory is not accounted.
    pub fn of(&self, rows: Vec<RecordBatch>) -> SqlResult<RecordBatch> {
        let Some(schema) = rows.iter().find(|rows| rows.num_rows() > 0).map(RecordBatch::schema)
        else {
            return Ok(RecordBatch::new_empty(Arc::clone(&self.schema)));
        };
        let input = MemorySourceConfig::try_new_exec(&[rows], schema, None).or_sql()?;
        let plan = AggregateExec::try_new(
            AggregateMode::Partial,
            self.plan.group_expr().clone(),
            self.plan.aggr_expr().to_vec(),
            self.plan.filter_expr().to_vec(),
            input,
            self.plan.input_schema(),
        )
        .or_sql()?;
        let states: Vec<_> =
            run_to_end(plan.execute(0, Arc::clone(&TASK)).or_sql()?.try_collect())?.or_sql()?;
        Ok(concat_batches(&self.schema, &states)?)
    }
}
