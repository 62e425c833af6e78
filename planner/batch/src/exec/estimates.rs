//! The rows that statistics expect of the nodes of a physical plan, and the rule that puts the
//! smaller side of a join first: that one is hashed, or its rows are looked up in the other.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinType, Result as DfResult};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use quorate_types::watchdog;

use super::adaptive::{AdaptiveJoinExec, ReadSideExec};
use super::lookup::LookupJoinExec;
use super::partial::PartialScanExec;
use super::scan::ScanExec;
use super::steps::StepsExec;
use super::{outer, yielding};
use crate::statistics::Estimate;

/// Sides change places if the first has so many times the rows of the second.
const SWAP_FROM: f64 = 1.5;

/// What statistics expect of a node, if they know all its tables.
pub fn estimate(plan: &dyn ExecutionPlan) -> Option<Estimate> {
    watchdog::step();
    let input = |i: usize| estimate(plan.children().get(i)?.as_ref());
    let only = |all: Estimate, places: Option<&[usize]>| match places {
        Some(places) => all.projected(places.iter().copied().map(Some)),
        None => all,
    };
    let all = if let Some(scan) = plan.downcast_ref::<ScanExec>() {
        scan.estimate()?
    } else if let Some(partial) = plan.downcast_ref::<PartialScanExec>() {
        partial.estimate()?
    } else if let Some(steps) = plan.downcast_ref::<StepsExec>() {
        estimate(steps.nodes().last()?.as_ref())?
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        input(0)?.projected(projection.expr().iter().map(|own| place_of(&own.expr)))
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        only(input(0)?.filtered(), filter.projection().as_deref())
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let groups = aggregate.group_expr().expr().iter().map(|(expr, _)| place_of(expr));
        Estimate::new(input(0)?.grouped(groups), vec![None; plan.schema().fields().len()])
    } else if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let keys = join.on().iter().map(|(left, right)| (place_of(left), place_of(right)));
        only(input(0)?.joined(&input(1)?, keys, *join.join_type()), join.projection.as_deref())
    } else if let Some(join) = plan.downcast_ref::<LookupJoinExec>() {
        join.estimate(&input(0)?)?
    } else if let Some(side) = plan.downcast_ref::<ReadSideExec>() {
        side.estimate.clone()?
    } else if plan.is::<AdaptiveJoinExec>() {
        input(2)?
    } else if plan.is::<CrossJoinExec>() {
        input(0)?.joined(&input(1)?, [], JoinType::Inner)
    } else if plan.is::<SortExec>() || passes_rows(plan.name()) {
        input(0)?
    } else {
        return None;
    };
    Some(all.at_most(plan.fetch()))
}

fn passes_rows(node: &str) -> bool {
    [yielding::YIELD, outer::OUTER_SIDE, "LockRowsExec"].contains(&node)
        || node.ends_with("LimitExec")
}

/// The place of the only column that an expression is computed from.
fn place_of(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let columns = collect_columns(expr);
    columns.iter().next().filter(|_| columns.len() == 1).map(|column| column.index())
}

/// The rows of both sides of a join.
pub(super) fn sides(join: &HashJoinExec) -> Option<(f64, f64)> {
    Some((estimate(join.left().as_ref())?.rows, estimate(join.right().as_ref())?.rows))
}

/// See the [module](self).
#[derive(Debug)]
pub struct JoinSides;

impl PhysicalOptimizerRule for JoinSides {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| match node.downcast_ref::<HashJoinExec>() {
            Some(join)
                if !join.null_aware
                    && !matches!(join.join_type(), JoinType::LeftMark | JoinType::RightMark)
                    && sides(join).is_some_and(|(left, right)| left > right * SWAP_FROM) =>
            {
                join.swap_inputs(*join.partition_mode()).map(Transformed::yes)
            }
            _ => Ok(Transformed::no(node)),
        })
        .data()
    }

    fn name(&self) -> &str {
        "join_sides"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
