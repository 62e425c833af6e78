//! `ORDER BY … LIMIT` by an index that has the order: as many rows are read as are wanted,
//! instead of all, to sort them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties as _, ReplaceChildrenOptions,
};

use super::limit::ParamLimitExec;
use super::lookup;
use super::scan::ScanExec;

/// Rows of the first page where a parameter limits the rows, or filters leave some out.
const FIRST_PAGE_ROWS: usize = 100;

/// The rule; before joins settle which side they look up.
#[derive(Debug)]
pub struct IndexOrders;

impl PhysicalOptimizerRule for IndexOrders {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        ordered(plan, false)
    }

    fn name(&self) -> &'static str {
        "index_orders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// `few`: the plan's consumer stops early.
fn ordered(plan: Arc<dyn ExecutionPlan>, few: bool) -> DfResult<Arc<dyn ExecutionPlan>> {
    if let Some(sort) = plan.downcast_ref::<SortExec>()
        && (few || sort.fetch().is_some())
        && let Some(input) = in_order(sort.input(), sort.expr(), sort.fetch())?
    {
        let preserves = sort.preserve_partitioning();
        let sort = SortExec::new(sort.expr().clone(), input).with_fetch(sort.fetch());
        return Ok(Arc::new(sort.with_preserve_partitioning(preserves)));
    }
    let passes = plan.is::<ProjectionExec>() || plan.name() == "OutputRequirementExec";
    let few = plan.is::<ParamLimitExec>() || (few && passes);
    let children = plan.children().into_iter().map(|child| ordered(Arc::clone(child), few));
    let children = children.collect::<DfResult<Vec<_>>>()?;
    with_children(plan, children)
}

fn with_children(
    plan: Arc<dyn ExecutionPlan>,
    children: Vec<Arc<dyn ExecutionPlan>>,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    let same = plan.children().into_iter().zip(&children).all(|(a, b)| Arc::ptr_eq(a, b));
    if same {
        return Ok(plan);
    }
    plan.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}

/// The plan with one of its tables read so that the rows come in this order; `None` if there is no
/// such way.
fn in_order(
    plan: &Arc<dyn ExecutionPlan>,
    order: &LexOrdering,
    fetch: Option<usize>,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let schema = plan.schema();
    let plain = order.iter().map(|sort| Some((plain_column(&sort.expr, &schema)?, sort.options)));
    let Some(plain) = plain.collect::<Option<Vec<_>>>() else { return Ok(None) };
    let by_keys = plain.iter().zip(order.iter()).any(|((own, _), sort)| !own.eq(&sort.expr));
    let plain = plain.into_iter().map(|(expr, options)| PhysicalSortExpr { expr, options });
    let rows = fetch.unwrap_or(FIRST_PAGE_ROWS).max(1);
    for way in ways(plan, rows)? {
        if !way.equivalence_properties().ordering_satisfy(plain.clone())? {
            continue;
        }
        return Ok(match (by_keys, fetch) {
            (false, _) => Some(way),
            // Later rules do not see that the order is there, and sort these few again.
            (true, Some(_)) => Some(Arc::new(GlobalLimitExec::new(way, 0, fetch))),
            (true, None) => None,
        });
    }
    Ok(None)
}

/// The column by whose values an expression orders: itself, or the numbers whose keys it has.
fn plain_column(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<Arc<dyn PhysicalExpr>> {
    let any: &dyn std::any::Any = expr.as_ref();
    if any.is::<Column>() {
        return Some(Arc::clone(expr));
    }
    let call = any.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == "pg_key")?;
    let inner = plain_column(call.args().first()?, schema)?;
    let is_number = matches!(
        inner.data_type(schema).ok()?,
        DataType::LargeBinary | DataType::Float32 | DataType::Float64
    );
    is_number.then_some(inner)
}

/// The plan with one of its tables read through each index, forward and backward.
fn ways(plan: &Arc<dyn ExecutionPlan>, rows: usize) -> DfResult<Vec<Arc<dyn ExecutionPlan>>> {
    if let Some(scan) = plan.downcast_ref::<ScanExec>() {
        let scans = scan.ways()?.into_iter().flat_map(|scan| [scan.reversed(), scan]);
        let paged = |scan: ScanExec| Arc::new(scan.with_first_page(rows)) as Arc<dyn ExecutionPlan>;
        return Ok(scans.map(paged).collect());
    }
    let mut out = Vec::new();
    if !plan.is::<ProjectionExec>() && !plan.is::<FilterExec>() && !plan.is::<HashJoinExec>() {
        return Ok(out);
    }
    let children: Vec<_> = plan.children().into_iter().map(Arc::clone).collect();
    for (i, child) in children.iter().enumerate() {
        for way in ways(child, rows)? {
            let mut all = children.clone();
            all[i] = way;
            let plan = with_children(Arc::clone(plan), all)?;
            let lookup = plan.downcast_ref::<HashJoinExec>().map(lookup::replace).transpose()?;
            out.push(lookup.flatten().unwrap_or(plan));
        }
    }
    Ok(out)
}
