//! Nodes whose parameters DataFusion wants to know at planning time.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::{Expr, Extension, Limit, LogicalPlan};
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::limit::ParamLimit;
use quorate_batch::exec::rows::ParamValues;
use quorate_types::error::SqlResult;

/// Replaces limits and VALUES that hold parameters by nodes of ours.
pub fn limits(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    let has = |expr: &Expr| expr.exists(|e| Ok(matches!(e, Expr::Placeholder(_))));
    let changed = plan.transform_up_with_subqueries(|node| {
        let extension = |node| LogicalPlan::Extension(Extension { node: Arc::new(node) });
        Ok(match node {
            LogicalPlan::Limit(Limit { skip, fetch, input }) => {
                let mut bounds = skip.iter().chain(&fetch);
                if bounds.try_fold(false, |any, expr| has(expr).map(|this| any || this))? {
                    let (skip, fetch) = (skip.map(|e| *e), fetch.map(|e| *e));
                    Transformed::yes(extension(ParamLimit { input, skip, fetch }))
                } else {
                    Transformed::no(LogicalPlan::Limit(Limit { skip, fetch, input }))
                }
            }
            other => Transformed::no(other),
        })
    });
    let changed = changed.data().or_sql()?.transform_up_with_subqueries(|node| {
        let LogicalPlan::Values(values) = &node else { return Ok(Transformed::no(node)) };
        let mut cells = values.values.iter().flatten();
        if !cells.try_fold(false, |any, expr| has(expr).map(|this| any || this))? {
            return Ok(Transformed::no(node));
        }
        let node = ParamValues { schema: Arc::clone(&values.schema), rows: values.values.clone() };
        Ok(Transformed::yes(LogicalPlan::Extension(Extension { node: Arc::new(node) })))
    });
    changed.data().or_sql()
}
