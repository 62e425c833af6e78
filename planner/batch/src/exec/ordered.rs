//! ORDER BY in subqueries.
//!
//! PostgreSQL sorts there too, and whatever reads the rows gets them in that order: `string_agg`
//! collects them in it. DataFusion takes a sort away that no node above requires. [`KeepOrders`]
//! asks for each of them, with the nodes by which DataFusion keeps the order of the whole result;
//! `OutputRequirements` removes these at the end.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::physical_expr::{Distribution, OrderingRequirements};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;

/// The rule; between those that add and remove the requirements of the result.
#[derive(Debug)]
pub struct KeepOrders;

/// Moves an OFFSET to where its rows still have the columns that they are sorted by.
fn offset_below_projection(
    plan: Arc<dyn ExecutionPlan>,
) -> DfResult<Transformed<Arc<dyn ExecutionPlan>>> {
    if let Some(limit) = plan.downcast_ref::<GlobalLimitExec>()
        && limit.skip() > 0
        && let Some(list) = limit.input().downcast_ref::<ProjectionExec>()
    {
        let below = GlobalLimitExec::new(Arc::clone(list.input()), limit.skip(), limit.fetch());
        let above = ProjectionExec::try_new(list.expr().to_vec(), Arc::new(below))?;
        return Ok(Transformed::yes(Arc::new(above)));
    }
    Ok(Transformed::no(plan))
}

impl PhysicalOptimizerRule for KeepOrders {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let plan = plan.transform_down(offset_below_projection).data()?;
        let kept = plan.transform_up(|plan| {
            let order = match plan.downcast_ref::<GlobalLimitExec>() {
                // DataFusion would move a sort from above below an OFFSET that has no LIMIT.
                Some(limit) if limit.fetch().is_none() => plan.properties().output_ordering(),
                _ => plan.downcast_ref::<SortExec>().map(SortExec::expr),
            };
            let Some(order) = order.cloned().map(OrderingRequirements::from) else {
                return Ok(Transformed::no(plan));
            };
            let (one, fetch) = (Distribution::SinglePartition, plan.fetch());
            let kept = OutputRequirementExec::new(Arc::clone(&plan), Some(order), one, fetch);
            let kept: Arc<dyn ExecutionPlan> = Arc::new(kept);
            // DataFusion loses the limit of a sort that it moves down and then finds needless.
            Ok(Transformed::yes(match fetch {
                Some(_) => Arc::new(GlobalLimitExec::new(kept, 0, fetch)),
                None => kept,
            }))
        });
        kept.data()
    }

    fn name(&self) -> &'static str {
        "KeepOrders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
