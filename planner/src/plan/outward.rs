//! The references of a subquery to the queries around it.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, Join, LogicalPlan};
use quorate_batch::exec::series::Series;

/// Whether a query refers to anything around it.
pub fn refers_outward(query: &LogicalPlan) -> DfResult<bool> {
    Ok(References::of(query)?.any)
}

/// What a query refers to around it.
#[derive(Default)]
pub(super) struct References {
    /// Whether the query has an outer reference.
    pub(super) any: bool,
    /// Whether an outer reference is inside one of the query's own subqueries.
    pub(super) deep: bool,
    /// To what.
    pub(super) columns: Vec<Column>,
}

impl References {
    pub(super) fn of(query: &LogicalPlan) -> DfResult<Self> {
        let mut found = Self::default();
        Outward {
            inner: vec![],
            each: &mut |reference, depth| {
                if let Expr::OuterReferenceColumn(_, column) = reference {
                    found.columns.push(column.clone());
                }
                found.any = true;
                found.deep |= depth > 0;
                Ok(None)
            },
        }
        .plan(query.clone())?;
        Ok(found)
    }
}

/// Goes through the references of a query to those around it.
pub(super) struct Outward<'a> {
    /// Columns of the rows that the subqueries on the way down are asked for.
    pub(super) inner: Vec<DFSchema>,
    /// What a reference becomes, given how many subqueries of the query it stands in.
    pub(super) each: &'a mut dyn FnMut(&Expr, usize) -> DfResult<Option<Expr>>,
}

impl Outward<'_> {
    pub(super) fn plan(&mut self, plan: LogicalPlan) -> DfResult<LogicalPlan> {
        let around = merge_schema(&plan.inputs());
        let names = NamePreserver::new(&plan);
        let plan = plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = self.expression(expr, &around)?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })?;
        match plan.data {
            LogicalPlan::Join(mut join) => {
                join.left = Arc::new(self.plan(Arc::unwrap_or_clone(join.left))?);
                // A LATERAL on the right refers to rows on the left.
                let lateral = is_lateral(&join)?;
                self.inner.extend(lateral.then(|| join.left.schema().as_ref().clone()));
                join.right = Arc::new(self.plan(Arc::unwrap_or_clone(join.right))?);
                self.inner.truncate(self.inner.len() - usize::from(lateral));
                LogicalPlan::Join(join).recompute_schema()
            }
            LogicalPlan::Subquery(subquery) => Ok(LogicalPlan::Subquery(self.subquery(subquery)?)),
            node => node
                .map_children(|child| self.plan(child).map(Transformed::yes))?
                .data
                .recompute_schema(),
        }
    }

    fn subquery(&mut self, subquery: Subquery) -> DfResult<Subquery> {
        let mut references = Vec::with_capacity(subquery.outer_ref_columns.len());
        for reference in subquery.outer_ref_columns {
            let changed = self.reference(reference)?;
            references.extend((!changed.transformed).then_some(changed.data));
        }
        let query = self.plan(Arc::unwrap_or_clone(subquery.subquery))?;
        let spans = subquery.spans;
        Ok(Subquery { subquery: Arc::new(query), outer_ref_columns: references, spans })
    }

    fn reference(&mut self, expr: Expr) -> DfResult<Transformed<Expr>> {
        let Expr::OuterReferenceColumn(_, column) = &expr else { return Ok(Transformed::no(expr)) };
        if self.inner.iter().any(|schema| schema.has_column(column)) {
            return Ok(Transformed::no(expr));
        }
        let depth = self.inner.len();
        Ok((self.each)(&expr, depth)?.map_or(Transformed::no(expr), Transformed::yes))
    }

    fn expression(&mut self, expr: Expr, around: &DFSchema) -> DfResult<Transformed<Expr>> {
        expr.transform_up(|expr| {
            let mut within = |subquery: Subquery| {
                self.inner.push(around.clone());
                let done = self.subquery(subquery);
                self.inner.pop();
                done
            };
            Ok(Transformed::yes(match expr {
                Expr::ScalarSubquery(subquery) => Expr::ScalarSubquery(within(subquery)?),
                Expr::Exists(Exists { subquery, negated }) => {
                    Expr::Exists(Exists { subquery: within(subquery)?, negated })
                }
                Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
                    Expr::InSubquery(InSubquery { expr, subquery: within(subquery)?, negated })
                }
                other => return self.reference(other),
            }))
        })
    }
}

/// Whether the right of a join refers to its left: LATERAL, or a call in FROM. One that belongs to
/// a join further down refers to the left of that.
pub(super) fn is_lateral(join: &Join) -> DfResult<bool> {
    let left = join.left.schema();
    join.right.exists(|node| {
        let found = match node {
            LogicalPlan::Subquery(subquery) => References::of(&subquery.subquery)?,
            LogicalPlan::Extension(extension) if extension.node.as_any().is::<Series>() => {
                References::of(node)?
            }
            _ => return Ok(false),
        };
        let unnamed = found.any && found.columns.is_empty();
        Ok(unnamed || found.columns.iter().any(|column| left.has_column(column)))
    })
}
