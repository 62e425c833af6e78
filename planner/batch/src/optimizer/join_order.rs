//! The order of inner joins, where statistics know all their inputs; else it is the query's.
//!
//! The input with the fewest rows comes first. Then always the one that leaves the fewest, of those
//! that an equality ties to what is there.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, JoinConstraint, JoinType, NullEquality, Result as DfResult};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::statistics::Estimate;
use crate::table::KvTable;

/// Inputs that are ordered at most: a set of them is the bits of a number.
const INPUTS_MAX: usize = 32;

type Inputs = u32;

/// The rule, after conditions have gone down to their tables.
#[derive(Debug)]
pub struct JoinOrder;

impl OptimizerRule for JoinOrder {
    fn name(&self) -> &str {
        "join_order"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _config: &dyn OptimizerConfig,
    ) -> DfResult<Transformed<LogicalPlan>> {
        let ordered = Chain::of(&plan).map(|chain| chain.ordered()).transpose()?.flatten();
        Ok(match ordered {
            Some(joined) => {
                let columns = Projection::new_from_schema(joined, Arc::clone(plan.schema()));
                Transformed::yes(LogicalPlan::Projection(columns))
            }
            None => Transformed::no(plan),
        })
    }
}

/// What must hold of joined rows. Beside each expression stand the inputs that it reads.
enum Condition<'a> {
    Key([(&'a Expr, Inputs); 2]),
    Other(&'a Expr, Inputs),
}

impl<'a> Condition<'a> {
    fn reads(&self) -> Inputs {
        match self {
            Self::Key([(_, left), (_, right)]) => left | right,
            Self::Other(_, inputs) => *inputs,
        }
    }

    /// The condition's two sides, if it is a key between these inputs.
    fn key_between(&self, left: Inputs, right: Inputs) -> Option<(&'a Expr, &'a Expr)> {
        let Self::Key([a, b]) = self else { return None };
        let within = |own: Inputs, all: Inputs| own != 0 && own & !all == 0;
        let sides = [(a, b), (b, a)];
        let found = sides.into_iter().find(|(a, b)| within(a.1, left) && within(b.1, right));
        found.map(|(a, b)| (a.0, b.0))
    }

    fn whole(&self) -> Expr {
        match self {
            Self::Key([(left, _), (right, _)]) => (*left).clone().eq((*right).clone()),
            Self::Other(expr, _) => (*expr).clone(),
        }
    }
}

/// Inner joins of one another, taken apart.
struct Chain<'a> {
    inputs: Vec<(&'a LogicalPlan, Estimate)>,
    conditions: Vec<Condition<'a>>,
}

fn take_apart<'a>(
    plan: &'a LogicalPlan,
    inputs: &mut Vec<&'a LogicalPlan>,
    joins: &mut Vec<&'a Join>,
) {
    match plan {
        LogicalPlan::Join(join)
            if join.join_type == JoinType::Inner
                && join.join_constraint == JoinConstraint::On
                && join.null_equality == NullEquality::NullEqualsNothing =>
        {
            take_apart(&join.left, inputs, joins);
            take_apart(&join.right, inputs, joins);
            joins.push(join);
        }
        other => inputs.push(other),
    }
}

impl<'a> Chain<'a> {
    fn of(plan: &'a LogicalPlan) -> Option<Self> {
        let LogicalPlan::Join(_) = plan else { return None };
        let (mut inputs, mut joins) = (Vec::new(), Vec::new());
        take_apart(plan, &mut inputs, &mut joins);
        if !(3..=INPUTS_MAX).contains(&inputs.len()) {
            return None;
        }
        let estimated = inputs.iter().map(|input| Some((*input, estimate(input)?)));
        let estimated = estimated.collect::<Option<_>>()?;
        let widths = inputs.iter().map(|input| input.schema().fields().len()).enumerate();
        let owners: Vec<Inputs> = widths.flat_map(|(i, width)| vec![1 << i; width]).collect();
        let reads = |expr: &Expr| {
            let mut columns = expr.column_refs().into_iter();
            let all = columns.try_fold(0, |all, column| {
                Some(all | owners.get(plan.schema().maybe_index_of_column(column)?)?)
            });
            all.filter(|_| !expr.is_volatile())
        };
        let mut conditions = Vec::new();
        for join in joins {
            for (left, right) in &join.on {
                conditions.push(Condition::Key([(left, reads(left)?), (right, reads(right)?)]));
            }
            for expr in join.filter.iter().flat_map(split_conjunction) {
                conditions.push(Condition::Other(expr, reads(expr)?));
            }
        }
        Some(Self { inputs: estimated, conditions })
    }

    /// The joins in their best order; `None` if that is the one they have.
    fn ordered(mut self) -> DfResult<Option<Arc<LogicalPlan>>> {
        let all = 0..self.inputs.len();
        let fewer =
            |a: &usize, b: &usize| self.inputs[*a].1.rows.total_cmp(&self.inputs[*b].1.rows);
        let Some(first) = all.clone().min_by(fewer) else { return Ok(None) };
        let (mut plan, mut rows) =
            (Arc::new(self.inputs[first].0.clone()), self.inputs[first].1.clone());
        let (mut order, mut joined): (_, Inputs) = (vec![first], 1 << first);
        while order.len() < self.inputs.len() {
            let step = |next: usize| {
                let (input, own) = &self.inputs[next];
                let keys = self.conditions.iter().filter_map(|c| c.key_between(joined, 1 << next));
                let keys: Vec<_> = keys
                    .map(|(a, b)| (place_of(a, plan.schema()), place_of(b, input.schema())))
                    .collect();
                (keys.is_empty(), rows.joined(own, keys, JoinType::Inner), next)
            };
            let steps = all.clone().filter(|next| joined & 1 << next == 0).map(step);
            let best = steps.min_by(|a, b| a.0.cmp(&b.0).then(a.1.rows.total_cmp(&b.1.rows)));
            let Some((_, left, next)) = best else { return Ok(None) };
            plan = self.join(plan, joined, next)?;
            (rows, joined) = (left, joined | 1 << next);
            order.push(next);
        }
        Ok((!order.is_sorted()).then_some(plan))
    }

    /// Joins one more input, with all conditions that can be evaluated then.
    fn join(
        &mut self,
        left: Arc<LogicalPlan>,
        joined: Inputs,
        next: usize,
    ) -> DfResult<Arc<LogicalPlan>> {
        let (mut on, mut others) = (Vec::new(), Vec::new());
        let is_due = |condition: &mut Condition<'_>| condition.reads() & !(joined | 1 << next) == 0;
        for condition in self.conditions.extract_if(.., is_due) {
            match condition.key_between(joined, 1 << next) {
                Some((left, right)) => on.push((left.clone(), right.clone())),
                None => others.push(condition.whole()),
            }
        }
        Ok(Arc::new(LogicalPlan::Join(Join::try_new(
            left,
            Arc::new(self.inputs[next].0.clone()),
            on,
            conjunction(others),
            JoinType::Inner,
            JoinConstraint::On,
            NullEquality::NullEqualsNothing,
            false,
        )?)))
    }
}

/// The place of the only column that an expression is computed from.
fn place_of(expr: &Expr, schema: &DFSchema) -> Option<usize> {
    let columns = expr.column_refs();
    schema.maybe_index_of_column(columns.iter().next().filter(|_| columns.len() == 1)?)
}

/// What statistics expect of a plan, if they know all its tables.
fn estimate(plan: &LogicalPlan) -> Option<Estimate> {
    Some(match plan {
        LogicalPlan::TableScan(scan) => {
            let table = KvTable::of_source(&scan.source)?;
            let all = || (0..scan.projected_schema.fields().len()).collect();
            let places = scan.projection.clone().unwrap_or_else(all);
            let conjuncts = scan.filters.iter().flat_map(split_conjunction);
            table.statistics.as_ref()?.estimate(&table.table, conjuncts, places).at_most(scan.fetch)
        }
        LogicalPlan::SubqueryAlias(alias) => estimate(&alias.input)?,
        LogicalPlan::Sort(sort) => estimate(&sort.input)?.at_most(sort.fetch),
        LogicalPlan::Limit(limit) => estimate(&limit.input)?,
        LogicalPlan::Filter(filter) => estimate(&filter.input)?.filtered(),
        LogicalPlan::Projection(Projection { expr, input, .. }) => {
            estimate(input)?.projected(expr.iter().map(|expr| place_of(expr, input.schema())))
        }
        LogicalPlan::Aggregate(aggregate) => {
            let (input, schema) = (estimate(&aggregate.input)?, aggregate.input.schema());
            let groups = aggregate.group_expr.iter().map(|expr| place_of(expr, schema));
            Estimate::new(input.grouped(groups), [])
                .projected(vec![None; plan.schema().fields().len()])
        }
        LogicalPlan::Join(Join { left, right, on, join_type, .. }) => {
            let keys =
                on.iter().map(|(a, b)| (place_of(a, left.schema()), place_of(b, right.schema())));
            estimate(left)?.joined(&estimate(right)?, keys, *join_type)
        }
        _ => return None,
    })
}
