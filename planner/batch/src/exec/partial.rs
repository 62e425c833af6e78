//! Aggregates beside the data: a scan returns their states for each page, not the rows.
//!
//! This is done for what cannot fail on the way and does not depend on how rows fall into pages:
//! counts, exact sums and averages, and extremes, of plain columns. With `GROUP BY` only where
//! statistics expect few groups: else the states are as many as the rows.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputOrderMode, PlanProperties,
    ReplaceChildrenOptions,
};
use quorate_types::PgType;

use super::scan::{ScanExec, plain_properties};
use crate::error::OrDf as _;
use crate::program::{Aggregates, Summary};
use crate::statistics::Estimate;

/// Groups that are few for a page.
const GROUPS_MAX: f64 = 2_000.0;

/// The states of aggregates after each page of a scan.
#[derive(Debug)]
pub struct PartialScanExec {
    scan: ScanExec,
    summary: Arc<Summary>,
    properties: Arc<PlanProperties>,
}

impl PartialScanExec {
    /// The estimated rows that the node reads, with their grouping columns.
    pub fn estimate(&self) -> Option<Estimate> {
        let groups = self.summary.aggregates().groups.iter().copied().map(Some);
        Some(self.scan.estimate()?.projected(groups))
    }
}

impl DisplayAs for PartialScanExec {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.scan.fmt_as(t, f)?;
        f.write_str(", aggregated beside the data")
    }
}

impl ExecutionPlan for PartialScanExec {
    fn name(&self) -> &'static str {
        "PartialScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        self.scan.apply_expressions(f)
    }

    fn replace_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        _partition: usize,
        _context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        self.scan.batches(Some(Arc::clone(&self.summary)))
    }
}

/// The rule that cuts an aggregation over a long scan in two. Orders and limits are settled before.
#[derive(Debug)]
pub struct PartialAggregates;

impl PhysicalOptimizerRule for PartialAggregates {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let parts = node.downcast_ref::<AggregateExec>().map(in_two).transpose()?.flatten();
            Ok(parts.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        "partial_aggregates"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn in_two(whole: &AggregateExec) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let Some(scan) = whole.input().downcast_ref::<ScanExec>() else { return Ok(None) };
    let Some(aggregates) = aggregates_of(whole, scan) else { return Ok(None) };
    let summary = Arc::new(Summary::new(aggregates, &scan.schema()).or_df()?);
    let states = summary.schema();
    let groups = whole.group_expr().expr().iter().enumerate().map(|(i, (_, name))| {
        (Arc::new(Column::new(states.field(i).name(), i)) as Arc<dyn PhysicalExpr>, name.clone())
    });
    let groups = match whole.group_expr().is_true_no_grouping() {
        true => whole.group_expr().as_final(),
        false => PhysicalGroupBy::new_single(groups.collect()),
    };
    let properties = Arc::new(plain_properties(states));
    let merged = AggregateExec::try_new(
        AggregateMode::Final,
        groups,
        whole.aggr_expr().to_vec(),
        whole.filter_expr().to_vec(),
        Arc::new(PartialScanExec { scan: scan.clone(), summary, properties }),
        whole.input_schema(),
    )?;
    Ok((merged.schema() == whole.schema()).then(|| Arc::new(merged) as Arc<dyn ExecutionPlan>))
}

fn aggregates_of(whole: &AggregateExec, scan: &ScanExec) -> Option<Aggregates> {
    let is_plain = *whole.mode() == AggregateMode::Single
        && *whole.input_order_mode() == InputOrderMode::Linear
        && whole.limit_options().is_none()
        && !whole.group_expr().has_grouping_set()
        && whole.filter_expr().iter().all(Option::is_none);
    if !is_plain || !scan.reads_rows() || scan.is_selective() {
        return None;
    }
    let schema = scan.schema();
    let groups = whole.group_expr().expr().iter().map(|(expr, _)| {
        let (place, ty) = column_of(expr, &schema)?;
        is_ordinary(ty).then_some(place)
    });
    let groups: Vec<usize> = groups.collect::<Option<_>>()?;
    if !groups.is_empty() && scan.estimate()?.grouped(groups.iter().copied().map(Some)) > GROUPS_MAX
    {
        return None;
    }
    let calls = whole.aggr_expr().iter().map(|call| call_of(call, &schema));
    Some(Aggregates { groups, calls: calls.collect::<Option<_>>()? })
}

fn call_of(call: &AggregateFunctionExpr, schema: &Schema) -> Option<(String, Option<usize>)> {
    let (name, arguments) = (call.fun().name(), call.expressions());
    let [argument] = arguments.as_slice() else { return None };
    if call.is_distinct() || !call.order_bys().is_empty() {
        return None;
    }
    let any: &dyn std::any::Any = argument.as_ref();
    if name == "count" && any.downcast_ref::<Literal>().is_some_and(|one| !one.value().is_null()) {
        return Some((name.to_owned(), None));
    }
    let (place, ty) = column_of(argument, schema)?;
    let fits = match name {
        "count" | "min" | "max" => is_ordinary(ty),
        "sum" | "avg" => ty.is_integer() || matches!(ty, PgType::Numeric(Some(_))),
        _ => false,
    };
    fits.then(|| (name.to_owned(), Some(place)))
}

fn column_of(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<(usize, PgType)> {
    let any: &dyn std::any::Any = expr.as_ref();
    let place = any.downcast_ref::<Column>()?.index();
    Some((place, PgType::of_field(schema.field(place)).ok()?))
}

/// Whether equal values of a type are the same bytes, and mean the same on every node.
fn is_ordinary(ty: PgType) -> bool {
    use PgType::{Bool, Date, Numeric, Text, Timestamp, TimestampTz, Uuid, Varchar};
    ty.is_integer()
        || matches!(ty, Bool | Date | Timestamp | TimestampTz | Uuid | Text | Varchar(_))
        || matches!(ty, Numeric(Some(_)))
}
