//! Which rules of DataFusion's optimizers run, and what we rely on in each.
//!
//! DataFusion's own choice changes with its versions and is made for its own meaning of SQL. Each
//! rule here was read with PostgreSQL's meaning in mind: NULLs, errors in what PostgreSQL does not
//! evaluate, equal values that are not the same bytes. What is not listed does not run.
//!
//! # Logical rules
//!
//! * `optimize_unions`: the branches of a union have the same types after our pass.
//! * `simplify_expressions`: nullability in schemas is true. IN lists: see `Simplify`.
//! * `replace_distinct_aggregate`: rows that are equal are the same bytes (`semantics::distinct`).
//! * `extract_equijoin_predicate`: keys are equal where PostgreSQL says so (`pg_key`).
//! * `eliminate_filter`, `propagate_empty_relation`, `eliminate_limit`: constants that fail have
//!   failed before ([`crate::optimizer::constants`]).
//! * `eliminate_cross_join`: all keys of a chain of joins treat NULL alike, see `CrossJoins`.
//! * `eliminate_outer_join`: only operators are treated as strict, none of our functions.
//! * `push_down_limit`: an outer join has a row for each of its outer rows.
//! * `push_down_filter`: columns that are equal are the same bytes. See also `PushFilters`.
//! * Ours for the order of inner joins (`crate::optimizer::join_order`).
//! * `common_subexpr_eliminate`: what AND, OR and CASE may leave out is not computed before them.
//! * `optimize_projections`: functional dependencies come from primary keys alone.
//!
//! Left out: `rewrite_set_comparison` and `decorrelate_lateral_join` (we do both before),
//! `decorrelate_predicate_subquery` and `scalar_subquery_to_join` (they run earlier, see
//! [`decorrelation`]), `single_distinct_aggregation_to_group_by` (sums sums, which are of another
//! type), `eliminate_duplicated_expr` and `eliminate_group_by_constant` (change the columns of an
//! aggregation), `eliminate_join` (leaves joins out by functional dependencies: what it spares is
//! rare, what it could lose are rows), `filter_null_join_keys`, `unions_to_filter` and the two that
//! move leaf expressions (nothing of ours gains by them).
//!
//! # Physical rules
//!
//! * `OutputRequirements`, first and last: the order of the result outlives the others.
//! * `join_selection`, then ours for the sides of joins, orders by indexes and lookup joins: a
//!   null-aware join keeps its sides.
//! * Ours for constants below outer joins ([`crate::exec::outer`]), before anything is sorted.
//! * Ours that keeps the order of subqueries ([`crate::exec::ordered`]).
//! * `LimitedDistinctAggregation`: any of the groups will do.
//! * `EnsureRequirements`, `CombinePartialFinalAggregate`, `OptimizeAggregateOrder`,
//!   `ProjectionPushdown`, `LimitPushdown`, `PushdownSort`, `SanityCheckPlan`: scans report their
//!   row order accurately.
//! * Ours that sorts where a window no longer finds its order ([`crate::exec::window_order`]).
//!
//! Left out: `LimitPushPastWindows`, `TopKAggregation` and `WindowTopN`, which stop early by what
//! they know of DataFusion's functions, not of ours; and the rules that answer from statistics, for
//! dynamic filters and for several partitions.

pub mod constants;
pub mod extremes;
mod join_order;

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, NullEquality, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Expr, Filter, Join, LogicalPlan, Operator, Projection, TryCast,
};
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::eliminate_filter::EliminateFilter;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::eliminate_outer_join::EliminateOuterJoin;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::optimize_unions::OptimizeUnions;
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::optimizer::replace_distinct_aggregate::ReplaceDistinctWithAggregate;
use datafusion::optimizer::scalar_subquery_to_join::ScalarSubqueryToJoin;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::limit_pushdown::LimitPushdown;
use datafusion::physical_optimizer::limited_distinct_aggregation::LimitedDistinctAggregation;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::pushdown_sort::PushdownSort;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_optimizer::update_aggr_exprs::OptimizeAggregateOrder;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::{ExecutionPlan, expressions};

use crate::exec::concat::WithoutTasks;
use crate::exec::estimates::JoinSides;
use crate::exec::index_order::IndexOrders;
use crate::exec::lock::SmallFirstPages;
use crate::exec::lookup::LookupJoins;
use crate::exec::ordered::KeepOrders;
use crate::exec::outer::OuterConstants;
use crate::exec::partial::PartialAggregates;
use crate::exec::steps::Steps;
use crate::exec::window_order::WindowOrders;
use crate::exec::yielding::Yielding;
use crate::optimizer::join_order::JoinOrder;

type Logical = Arc<dyn OptimizerRule + Send + Sync>;
type Physical = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The logical rules, in their order.
pub fn logical() -> Vec<Logical> {
    vec![
        Arc::new(OptimizeUnions::new()),
        Arc::new(Simplify(SimplifyExpressions::new())),
        Arc::new(ReplaceDistinctWithAggregate::new()),
        Arc::new(ExtractEquijoinPredicate::new()),
        Arc::new(EliminateFilter::new()),
        Arc::new(CrossJoins(EliminateCrossJoin::new())),
        Arc::new(EliminateLimit::new()),
        Arc::new(EmptyRelations(PropagateEmptyRelation::new())),
        Arc::new(EliminateOuterJoin::new()),
        // Filters do not pass limits: they go down after them.
        Arc::new(PushDownLimit::new()),
        Arc::new(PushFilters(PushDownFilter::new())),
        Arc::new(JoinOrder),
        Arc::new(CommonParts(CommonSubexprEliminate::new())),
        Arc::new(OptimizeProjections::new()),
    ]
}

/// The rules that make joins of the subqueries `shapes` picks. Nothing is simplified before, as
/// that would need to know which of them give NULL for no row.
pub fn decorrelation() -> Optimizer {
    Optimizer::with_rules(vec![
        Arc::new(DecorrelatePredicateSubquery::new()),
        Arc::new(ScalarSubqueryToJoin::new()),
    ])
}

/// The physical rules, in their order, with ours among them: lookup joins before the rules that
/// settle orders and limits, and no tasks at the end.
pub fn physical() -> Vec<Physical> {
    vec![
        Arc::new(OutputRequirements::new_add_mode()),
        Arc::new(JoinSelection::new()),
        Arc::new(JoinSides),
        Arc::new(IndexOrders),
        Arc::new(LookupJoins),
        Arc::new(OuterConstants),
        Arc::new(LimitedDistinctAggregation::new()),
        Arc::new(KeepOrders),
        Arc::new(EnsureRequirements::new()),
        Arc::new(CombinePartialFinalAggregate::new()),
        Arc::new(OptimizeAggregateOrder::new()),
        Arc::new(PushProjections(ProjectionPushdown::new())),
        Arc::new(OutputRequirements::new_remove_mode()),
        Arc::new(LimitPushdown::new()),
        Arc::new(PushProjections(ProjectionPushdown::new())),
        Arc::new(PushdownSort::new()),
        Arc::new(WindowOrders),
        Arc::new(PartialAggregates),
        Arc::new(WithoutTasks),
        Arc::new(SmallFirstPages),
        Arc::new(Yielding),
        Arc::new(SanityCheckPlan::new()),
        Arc::new(Steps),
    ]
}

/// DataFusion's rule that moves projections down, kept from filters that have a projection of their
/// own: it would take the places of a filter's output for those of its input.
#[derive(Debug)]
struct PushProjections(ProjectionPushdown);

impl PhysicalOptimizerRule for PushProjections {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.0.optimize(plan.transform_up(projection_above_filter).data()?, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// A filter's own projection as a node above it.
fn projection_above_filter(
    plan: Arc<dyn ExecutionPlan>,
) -> DfResult<Transformed<Arc<dyn ExecutionPlan>>> {
    let filter = plan.downcast_ref::<FilterExec>();
    let Some((filter, places)) = filter.and_then(|own| Some((own, own.projection().clone()?)))
    else {
        return Ok(Transformed::no(plan));
    };
    let whole = FilterExecBuilder::from(filter).apply_projection(None)?.build()?;
    let schema = whole.schema();
    let column = |place: &usize| {
        let alias = schema.field(*place).name().clone();
        ProjectionExpr { expr: Arc::new(expressions::Column::new(&alias, *place)), alias }
    };
    let above = ProjectionExec::try_new(places.iter().map(column), Arc::new(whole))?;
    Ok(Transformed::yes(Arc::new(above)))
}

/// DataFusion's simplification, kept from seeing two IN lists over one value.
///
/// It takes them for sets: `a IN (b) AND a IN (c)` for false though `b = c` may hold, and
/// `a NOT IN (1, 2) OR a NOT IN (3, 4)` for true though `a` may be NULL.
#[derive(Debug)]
struct Simplify(SimplifyExpressions);

impl OptimizerRule for Simplify {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> DfResult<Transformed<LogicalPlan>> {
        let names = NamePreserver::new(&plan);
        let apart = plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let apart = lists_apart(expr)?;
            let renamed = apart.transformed;
            Ok(apart.update_data(|expr| if renamed { name.restore(expr) } else { expr }))
        })?;
        let simplified = self.0.rewrite(apart.data, config)?;
        if !apart.transformed {
            return Ok(simplified);
        }
        simplified.map_data(|plan| Ok(plan.map_expressions(lists_together)?.data))
    }
}

/// What an expression asks to be one of several values, if it does.
fn member(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::InList(InList { expr, .. }) => Some(expr),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let (left, right) = (one_or_member(left)?, one_or_member(right)?);
            (left == right).then_some(left)
        }
        _ => None,
    }
}

/// The value that an operand of OR tests for membership. A single equality counts; NOT IN does not.
fn one_or_member(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, .. }) => Some(left),
        Expr::InList(InList { negated: true, .. }) => None,
        other => member(other),
    }
}

/// Hides all lists over a value but the first in casts that nothing else makes.
fn lists_apart(expr: Expr) -> DfResult<Transformed<Expr>> {
    let mut lists = 0;
    expr.apply(|expr| {
        let list = member(expr).is_some();
        lists += usize::from(list);
        Ok(if list { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
    })?;
    if lists < 2 {
        return Ok(Transformed::no(expr));
    }
    let mut seen: Vec<Expr> = Vec::new();
    expr.transform_down(|expr| {
        let Some(value) = member(&expr) else { return Ok(Transformed::no(expr)) };
        if !seen.contains(value) {
            seen.push(value.clone());
            return Ok(Transformed::new(expr, false, TreeNodeRecursion::Jump));
        }
        let hidden = Expr::TryCast(TryCast::new(
            Box::new(expr),
            datafusion::arrow::datatypes::DataType::Boolean,
        ));
        Ok(Transformed::new(hidden, true, TreeNodeRecursion::Jump))
    })
}

fn lists_together(expr: Expr) -> DfResult<Transformed<Expr>> {
    expr.transform_up(|expr| {
        Ok(match expr {
            Expr::TryCast(cast) => Transformed::yes(*cast.expr),
            other => Transformed::no(other),
        })
    })
}

/// DataFusion's rule that makes joins of a list of tables and a condition, kept from joins for
/// which NULL equals NULL: it would give all keys of a chain one meaning. Many joins keep their
/// order, because it takes the fourth power of their number and cannot be interrupted.
#[derive(Debug)]
struct CrossJoins(EliminateCrossJoin);

impl OptimizerRule for CrossJoins {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> DfResult<Transformed<LogicalPlan>> {
        const CHAIN_MAX: usize = 32;
        fn inner(node: &LogicalPlan) -> Option<&Join> {
            let LogicalPlan::Join(join) = node else { return None };
            (join.join_type == JoinType::Inner).then_some(join)
        }
        let is_left_alone = plan.exists(|node| {
            let mut chain = std::iter::successors(inner(node), |join| inner(&join.left));
            Ok(inner(node).is_some_and(|join| join.null_equality == NullEquality::NullEqualsNull)
                || chain.nth(CHAIN_MAX).is_some())
        })?;
        if is_left_alone { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
    }
}

/// DataFusion's rule that leaves out what has no rows, kept from outer joins: the NULLs that it
/// puts for an empty side do not carry their types. The part of a union that is left is read here:
/// DataFusion would leave its qualifiers out, and push filters past what it computes.
#[derive(Debug)]
struct EmptyRelations(PropagateEmptyRelation);

impl OptimizerRule for EmptyRelations {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> DfResult<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::Join(join) if join.join_type.is_outer() => Ok(Transformed::no(plan)),
            LogicalPlan::Union(union) => {
                let mut parts = union.inputs.iter().filter(|part| match part.as_ref() {
                    LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
                    _ => true,
                });
                let (Some(part), None) = (parts.next(), parts.next()) else {
                    return self.0.rewrite(plan, config);
                };
                let columns = part.schema().columns().into_iter().zip(union.schema.columns());
                let columns = columns.map(|(own, shown)| match own == shown {
                    true => Expr::Column(own),
                    false => Expr::Column(own).alias_qualified(shown.relation, shown.name),
                });
                let rows = Projection::try_new(columns.collect(), Arc::clone(part))?;
                Ok(Transformed::yes(LogicalPlan::Projection(rows)))
            }
            _ => self.0.rewrite(plan, config),
        }
    }
}

/// DataFusion's rule that moves filters down, kept from two mistakes.
///
/// A condition without columns would go below an aggregation of all rows, which gives a row also
/// for none: `SELECT count(*) … HAVING $1 > 2`. And `a = 5 AND a = 5` would be taken for false
/// where only one of the literals carries its type.
#[derive(Debug)]
struct PushFilters(PushDownFilter);

impl OptimizerRule for PushFilters {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> DfResult<Transformed<LogicalPlan>> {
        let LogicalPlan::Filter(filter) = plan else { return self.0.rewrite(plan, config) };
        if gives_a_row_for_none(&filter.input) {
            return Ok(Transformed::no(LogicalPlan::Filter(filter)));
        }
        let Filter { predicate, input, .. } = filter;
        let filter = Filter::new(without_repeats(predicate), input);
        self.0.rewrite(LogicalPlan::Filter(filter), config)
    }
}

/// DataFusion's rule that computes common parts once. Of windows in one order it leaves names in
/// the sort keys of some, and its physical planner takes these for others.
#[derive(Debug)]
struct CommonParts(CommonSubexprEliminate);

impl OptimizerRule for CommonParts {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> DfResult<Transformed<LogicalPlan>> {
        let done = self.0.rewrite(plan, config)?;
        if !done.transformed {
            return Ok(done);
        }
        done.map_data(|plan| plan.transform_down_with_subqueries(without_key_names).data())
    }
}

/// Takes the names off the keys of windows that have names themselves.
fn without_key_names(plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    if !matches!(plan, LogicalPlan::Window(_)) {
        return Ok(Transformed::no(plan));
    }
    plan.map_expressions(|expr| {
        let Expr::Alias(mut alias) = expr else { return Ok(Transformed::no(expr)) };
        let Expr::WindowFunction(window) = alias.expr.as_mut() else {
            return Ok(Transformed::no(Expr::Alias(alias)));
        };
        let sorts = window.params.order_by.iter_mut().map(|sort| &mut sort.expr);
        for key in sorts.chain(&mut window.params.partition_by) {
            *key = std::mem::take(key).unalias();
        }
        Ok(Transformed::yes(Expr::Alias(alias)))
    })
}

/// Whether a plan is an aggregation that has a row for no rows, filters aside.
fn gives_a_row_for_none(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => gives_a_row_for_none(&filter.input),
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.iter().all(|expr| matches!(expr, Expr::GroupingSet(_)))
        }
        _ => false,
    }
}

/// The condition with each equality of a column and a value once.
fn without_repeats(predicate: Expr) -> Expr {
    let mut known: HashMap<Column, ScalarValue> = HashMap::new();
    let mut kept = split_conjunction_owned(predicate);
    kept.retain(|conjunct| {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = conjunct else {
            return true;
        };
        let (Expr::Column(column), Expr::Literal(value, _)) = (left.as_ref(), right.as_ref())
        else {
            return true;
        };
        match known.get(column) {
            Some(same) if same == value => false,
            Some(_) => true,
            None => {
                known.insert(column.clone(), value.clone());
                true
            }
        }
    });
    conjunction(kept).unwrap_or_else(|| Expr::Literal(ScalarValue::Boolean(Some(true)), None))
}
