//! The order that windows rely on.
//!
//! Rows in the order of `a` are in the order of `a, f(a)`, too. DataFusion leaves a sort out for
//! that reason, but its window looks for the order in another way, and fails. [`WindowOrders`]
//! sorts there, above a node that hides the dependencies between the columns.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, replace_children_if_necessary,
};

use super::outer::OuterSideExec;

/// The rule; after those that move sorts and select lists.
#[derive(Debug)]
pub struct WindowOrders;

/// The input in the order of a window, which begins with the order that it has.
fn sorted(
    input: &Arc<dyn ExecutionPlan>,
    window: &dyn WindowExpr,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    let keys = window.partition_by();
    let (known, _) = input.equivalence_properties().find_longest_permutation(keys)?;
    let keys = keys.iter().cloned().map(PhysicalSortExpr::new_default);
    let order = known.into_iter().chain(keys).chain(window.order_by().iter().cloned());
    Ok(match LexOrdering::new(order) {
        Some(order) => {
            Arc::new(SortExec::new(order, Arc::new(OuterSideExec::new(Arc::clone(input)))))
        }
        None => Arc::clone(input),
    })
}

impl PhysicalOptimizerRule for WindowOrders {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let mended = plan.transform_up(|plan| match plan.downcast_ref::<BoundedWindowAggExec>() {
            Some(window) if window.partition_by_sort_keys().is_err() => {
                let input = sorted(window.input(), window.window_expr()[0].as_ref())?;
                replace_children_if_necessary(plan, vec![input]).map(Transformed::yes)
            }
            _ => Ok(Transformed::no(plan)),
        });
        mended.data()
    }

    fn name(&self) -> &'static str {
        "WindowOrders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
