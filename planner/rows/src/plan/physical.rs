//! The operator for each node of the bound tree.

use quorate_bind::tree::{
    AggregateCall, Col, Cols, ColumnInfo, Expr, Kind, Op, Rel, SetCall, SetOperator, SortKey,
    Subquery, SubqueryKind, SystemRows, Table,
};
use quorate_types::keyenc::Datum;
use quorate_types::order::Direction;
use quorate_types::{PgType, watchdog};

use super::access::{Setting, best_scan};
use super::barriers::{flattened, is_filtered_table, is_harmless};
use super::cost::{BUILD, Cost, WORK, Want, sorting};
use super::estimate::{Estimator, UNKNOWN_ROWS};
use super::nearest::operands;
use super::pushdown::{push, reads_any, substituted};
use super::questions::Values;
use super::reports::LOOKUP_WEIGHT;
use super::restrictions::varies;
use super::simplify::specialize;
use super::{Node, Plan, Planning, Subplan, system};
use crate::ops::numbering::only_numbers;

/// The rows that a function is taken to return, and a limit that is not known to keep.
const GUESSED_ROWS: f64 = 100.0;
/// The iterations of a recursive query, and the rows of each.
const ITERATIONS: f64 = 10.0;
/// The joins and aggregations that are planned before their alternatives are no longer tried. Each
/// level of nesting would multiply the time.
const EFFORT_MAX: usize = 200;

pub(super) struct Planner<'a> {
    pub planning: Planning<'a>,
    pub estimator: Estimator<'a>,
    pub subplans: Vec<Subplan>,
    /// The columns of the statement, and those that planning adds.
    pub columns: Vec<ColumnInfo>,
    /// The estimated rows of the `WITH` queries that have been planned.
    pub cte_rows: Vec<Option<f64>>,
    /// The scans whose first rows are read ahead.
    pub aheads: usize,
    /// Whether the relation is being planned as the look-up of a join, which has a hash table as
    /// its alternative.
    pub is_probing: bool,
    /// The columns that anything reads but the filters of their own tables.
    read: Cols,
    pub effort: usize,
}

impl Plan {
    /// An operator whose own work costs `cost`, which is spread over its rows.
    pub(super) fn new(node: Node, inputs: Vec<Plan>, rows: f64, cost: f64) -> Self {
        let all = inputs.iter().fold(Cost::spread(cost), |sum, input| sum + input.cost);
        Self {
            node,
            live: Vec::new(),
            rows,
            is_known: !inputs.is_empty() && inputs.iter().all(|input| input.is_known),
            cost: Cost { startup: inputs.first().map_or(0.0, |plan| plan.cost.startup), ..all },
            ordered: 0,
            taken: None,
            is_sorted: false,
            sorts_late_rows: false,
            actual: Default::default(),
            inputs,
        }
    }

    /// An operator above this one that keeps the order of a share of its rows.
    pub(super) fn then(self, node: Node, share: f64) -> Self {
        let Self { rows, ordered, is_sorted, taken, .. } = self;
        let plan = Self::new(node, vec![self], (rows * share).max(1.0), rows * WORK);
        Self { ordered, is_sorted, taken: taken.map(|rows| rows * share), ..plan }
    }

    /// The plan with all its work before its first row.
    pub(super) fn blocking(self) -> Self {
        Self { cost: self.cost.blocking(), ..self }
    }

    pub(super) fn estimates(&self) -> (Cost, f64, usize) {
        (self.cost, self.rows, self.ordered)
    }

    /// Records that a reader relies on the order, which comes from the first input of each
    /// operator.
    pub(super) fn keep_order(&mut self) {
        let mut next = Some(self);
        while let Some(plan) = next.filter(|plan| !plan.is_sorted) {
            plan.is_sorted = true;
            next = plan.inputs.first_mut();
        }
    }

    /// The rows in groups that tie on the leading keys of the plan's order.
    fn in_groups(mut self, order: &[SortKey]) -> Self {
        let keys = order.iter().take(self.ordered).map(|key| key.expr.clone()).collect();
        self.keep_order();
        self.then(Node::Groups(keys), 1.0)
    }

    /// The rows after a sort, unless they have the order already.
    pub(super) fn sorted(mut self, want: Want) -> Self {
        self = self.with_late_rows(&want.order);
        let rows = self.rows;
        let taken = self.taken;
        if self.ordered >= want.order.len() {
            if !want.order.is_empty() {
                self.keep_order();
            }
            return self;
        }
        let plan = if self.ordered > 0 && want.rows.is_some() {
            let input = self.in_groups(&want.order);
            Self::new(Node::Op(Op::Sort(want.order)), vec![input], rows, rows * sorting(1.0, None))
        } else {
            Self::new(Node::Op(Op::Sort(want.order)), vec![self], rows, sorting(rows, want.rows))
                .blocking()
        };
        Self { is_sorted: true, ordered: usize::MAX, taken: want.rows.or(taken), ..plan }
    }
}

/// The leading keys of an order, over the expressions that some columns stand for.
pub(super) fn order_below<'e>(
    want: &Want,
    value_of: impl Fn(Col) -> Option<&'e Expr> + Copy,
) -> Vec<SortKey> {
    // The vector of a search may come from a subquery, which is then planned once more.
    let distance = |key: &Expr| value_of(key.as_column()?).filter(|to| operands(to).is_some());
    let key = |key: &SortKey| {
        let expr = substituted(&key.expr, value_of).or_else(|| distance(&key.expr).cloned())?;
        Some(SortKey { expr, ..*key })
    };
    want.order.iter().map_while(key).collect()
}

impl<'a> Planner<'a> {
    pub fn new(planning: Planning<'a>, values: Values<'a>, columns: Vec<ColumnInfo>) -> Self {
        let estimator = Estimator::new(planning.statistics.map(|statistics| &**statistics), values);
        let (subplans, cte_rows, read, aheads, is_probing, effort) = Default::default();
        Self { planning, estimator, subplans, columns, cte_rows, aheads, is_probing, read, effort }
    }

    /// Runs `plan` for a relation that runs so many times.
    pub fn repeated<T>(&mut self, loops: f64, plan: impl FnOnce(&mut Self) -> T) -> T {
        let before = std::mem::replace(&mut self.estimator.loops, loops.max(1.0));
        let planned = plan(self);
        self.estimator.loops = before;
        planned
    }

    /// Whether a relation may be planned once more, in another way.
    pub fn may_try(&self, rel: &Rel) -> bool {
        self.effort < EFFORT_MAX
            || !rel.contains(&|op| matches!(op, Op::Join(..) | Op::Aggregate { .. }))
    }

    pub fn price(&self, plan: &Plan, want: &Want) -> f64 {
        self.estimator.price(plan.estimates(), want)
    }

    /// The plan of a relation that stands by itself, and of whose rows some columns are read.
    pub fn root(&mut self, mut rel: Rel, want: &Want, read: &Cols) -> Plan {
        specialize(&mut rel, &|condition| self.estimator.asker.truth(condition));
        let rel = push(rel, Vec::new());
        self.read.extend(read);
        self.learn(&rel);
        self.with_grouped_joins(&rel, want).unwrap_or_else(|| self.plan_or_report(rel, want))
    }

    /// Notes the tables of a relation, and the columns that it reads.
    pub fn learn(&mut self, rel: &Rel) {
        self.estimator.learn(rel);
        note_read(rel, &mut self.read);
    }

    #[recursive::recursive]
    pub fn plan(&mut self, mut rel: Rel, want: &Want) -> Plan {
        watchdog::step();
        self.effort += usize::from(matches!(rel.op, Op::Join(..) | Op::Aggregate { .. }));
        let plan = match rel.op {
            Op::Table(table) => self.scan(&table, &[], want),
            Op::Filter(conditions) => self.filter(rel.inputs.remove(0), conditions, want),
            Op::Join(..) => self.join(rel, Vec::new(), want),
            Op::Compute(values) => {
                let order = order_below(want, |col| {
                    values.iter().find(|value| value.0 == col).map(|value| &value.1)
                });
                let input = self.plan_prefix(rel.inputs.remove(0), order, want);
                input.then(Node::Op(Op::Compute(values)), 1.0)
            }
            Op::Sort(order) => {
                let ordered = want.met_by(&order);
                let input_want = Want {
                    order,
                    rows: want.rows.filter(|_| ordered > 0 || want.order.is_empty()),
                };
                Plan { ordered, ..self.plan(rel.inputs.remove(0), &input_want).sorted(input_want) }
            }
            Op::Barrier if is_filtered_table(&rel) => self.filter(rel, Vec::new(), want),
            Op::Barrier => {
                let order = want.order.iter().take_while(|key| is_harmless(&key.expr));
                self.plan_prefix(rel.inputs.remove(0), order.cloned().collect(), want)
            }
            Op::Limit { .. } => self.limit(rel, want),
            Op::Lock(_) => self.plan(rel.inputs.remove(0), want).then(Node::Op(rel.op), 1.0),
            Op::Window(ref window, ref calls) => {
                let key =
                    |key: &Expr| SortKey { expr: key.clone(), direction: Direction::default() };
                let order: Vec<SortKey> =
                    window.partition.iter().map(key).chain(window.order.clone()).collect();
                let ordered = want.met_by(&order);
                let stops_early = only_numbers(calls) && (ordered > 0 || want.order.is_empty());
                let input_want = Want { order, rows: want.rows.filter(|_| stops_early) };
                let input = self.plan(rel.inputs.remove(0), &input_want).sorted(input_want);
                let plan = Plan { ordered, ..input.then(Node::Op(rel.op), 1.0) };
                if stops_early { plan } else { plan.blocking() }
            }
            // Only a reader that stops early makes up for the batch engine, which loses the order.
            Op::Distinct(ref keys) if want.rows.is_some() => {
                let input = self.plan(rel.inputs.remove(0), &want.before(0.5));
                let share = self.estimator.groups(keys, input.rows) / input.rows;
                input.then(Node::Op(rel.op), share)
            }
            Op::SetOperation(SetOperator::Append, ..) if want.rows.is_some() => {
                self.merge(rel, want)
            }
            Op::Aggregate { .. } => self.aggregate(rel, want),
            _ => self.unordered(rel),
        };
        Plan { taken: Some(self.estimator.taken(plan.rows, plan.ordered, want)), ..plan }
    }

    /// Plans a relation that can provide at most these leading keys of a wanted order.
    pub fn plan_prefix(&mut self, rel: Rel, order: Vec<SortKey>, want: &Want) -> Plan {
        let count = order.len();
        let rows = want.rows.filter(|_| !order.is_empty() || want.order.is_empty());
        let order = if count < want.order.len() && rows.is_none() { Vec::new() } else { order };
        let most = order.len();
        let plan = self.plan(rel, &Want { order, rows });
        Plan { ordered: plan.ordered.min(most), ..plan }
    }

    fn scan(&self, table: &Table, conditions: &[Expr], want: &Want) -> Plan {
        let estimator = &self.estimator;
        let catalog = self.planning.catalog;
        best_scan(table, conditions, Setting { estimator, catalog, read: &self.read, want })
    }

    fn limit(&mut self, Rel { op, mut inputs }: Rel, want: &Want) -> Plan {
        let Op::Limit { count, offset, .. } = &op else {
            unreachable!("the caller has matched a limit")
        };
        let known = |expr: &Expr| match expr.as_const() {
            Some(Datum::Null) => None,
            _ => Some(self.estimator.asker.count(expr).unwrap_or(GUESSED_ROWS).max(0.0)),
        };
        let most = known(count);
        let skipped = known(offset).unwrap_or(0.0);
        let needed = [most, want.rows.filter(|_| want.order.is_empty())]
            .into_iter()
            .flatten()
            .reduce(f64::min);
        let input = self.plan(inputs.remove(0), &Want::rows(needed.map(|rows| rows + skipped)));
        let rows = (input.rows - skipped).min(most.unwrap_or(f64::MAX)).max(1.0);
        let startup = input.cost.of(skipped / input.rows);
        let total = input.cost.of((rows + skipped) / input.rows);
        let cost = Cost { startup, total, ..input.cost };
        Plan { rows, cost, ordered: 0, ..input.then(Node::Op(op), 1.0) }
    }

    /// An aggregation of all rows at once, or group by group if its reader stops early.
    fn aggregate(&mut self, rel: Rel, want: &Want) -> Plan {
        if let Some(plan) = self.extremes(&rel) {
            return plan;
        }
        let Op::Aggregate { keys, sets, .. } = &rel.op else {
            unreachable!("the caller has matched one")
        };
        let key = |key: &SortKey| {
            let (_, expr) = keys.iter().find(|(col, _)| key.expr.as_column() == Some(*col))?;
            (!expr.is_volatile() && !expr.has_subquery())
                .then(|| SortKey { expr: expr.clone(), ..*key })
        };
        let order: Vec<SortKey> = want.order.iter().map_while(key).collect();
        if sets.is_some()
            || order.is_empty()
            || want.rows.is_none()
            || rel.is_volatile()
            || !self.may_try(&rel)
        {
            return self.unordered(rel);
        }
        let hashed = self.unordered(rel.clone());
        let Rel { op, mut inputs } = rel;
        let share = hashed.rows / hashed.inputs[0].rows;
        let input =
            self.plan(inputs.remove(0), &Want { order: order.clone(), ..want.before(share) });
        let ordered = input.ordered.min(order.len());
        let grouped = Plan {
            ordered,
            rows: hashed.rows,
            ..input.in_groups(&order).then(Node::Op(op), share)
        };
        // Groups come one by one on one core, and the estimate of when they suffice is weak.
        let weight = if self.estimator.is_report { LOOKUP_WEIGHT } else { 1.0 };
        if ordered > 0 && self.price(&grouped, want) * weight < self.price(&hashed, want) {
            grouped
        } else {
            hashed
        }
    }

    /// Operators that need no order and promise none.
    pub fn unordered(&mut self, Rel { op, inputs }: Rel) -> Plan {
        if let Some(plan) = system::whole(&op) {
            return plan;
        }
        let loops = self.estimator.loops;
        let plan = |(place, input)| {
            let times =
                if place == 1 && matches!(op, Op::Recursive { .. }) { ITERATIONS } else { 1.0 };
            self.repeated(loops * times, |planner| planner.plan(input, &Want::default()))
        };
        let inputs: Vec<Plan> = inputs.into_iter().enumerate().map(plan).collect();
        let all: f64 = inputs.iter().map(|input| input.rows).sum();
        let (rows, is_known) = match &op {
            Op::Values(_, rows) => (rows.len() as f64, true),
            Op::System(table, _) if let SystemRows::Fixed(rows) = &table.rows => {
                (rows.len() as f64, true)
            }
            Op::Aggregate { keys, sets, .. } => {
                let groups = self.estimator.groups(keys.iter().map(|(_, key)| key), all);
                (groups * sets.as_ref().map_or(1.0, |(sets, _)| sets.len() as f64), false)
            }
            Op::Distinct(keys) => (self.estimator.groups(keys, all), false),
            Op::SetOperation(SetOperator::Append, ..) => (all, false),
            Op::SetOperation(..) => (inputs[0].rows, false),
            Op::Input(..) => (UNKNOWN_ROWS, false),
            Op::Sets(calls, _) if let Some(rows) = self.generated(&calls[0]) => (rows, true),
            Op::Cte { id, .. } if let Some(Some(rows)) = self.cte_rows.get(id.0) => (*rows, false),
            Op::WorkTable { .. } => (ITERATIONS, false),
            _ => (GUESSED_ROWS, false),
        };
        let hashes = matches!(op, Op::Aggregate { .. } | Op::Distinct(_));
        let blocks = matches!(op, Op::Aggregate { .. });
        let work = all * WORK + rows * if hashes { BUILD } else { WORK };
        let plan = Plan::new(Node::Op(op), inputs, rows.max(1.0), work);
        Plan { is_known: plan.is_known || is_known, ..if blocks { plan.blocking() } else { plan } }
    }

    /// The rows of a function whose arguments tell their number.
    fn generated(&self, call: &SetCall) -> Option<f64> {
        let count = |expr: &Expr| self.estimator.asker.count(expr);
        match (call.function.map(|function| function.0.name), call.args.as_slice()) {
            (None, _) => Some(1.0),
            (Some("unnest"), [array]) => Some(self.estimator.length(array)),
            (Some("generate_series"), [first, last]) if first.ty.is_integer() => {
                Some(count(last)? - count(first)? + 1.0)
            }
            _ => None,
        }
    }

    fn filter(&mut self, mut input: Rel, mut conditions: Vec<Expr>, want: &Want) -> Plan {
        if input.op == Op::Barrier && is_filtered_table(&input) {
            input = flattened(input, &mut conditions);
        }
        let defined = input.defined();
        let gate: Vec<Expr> = conditions
            .extract_if(.., |one| !one.is_volatile() && !reads_any(one, &defined))
            .collect();
        let is_outer = |one: &Expr| !one.columns().is_subset(&defined);
        let plan = if self.estimator.loops > 1.0
            && conditions.iter().any(is_outer)
            && input.outer_columns().is_empty()
        {
            self.correlated(input, conditions, want)
        } else {
            self.plain_filter(input, conditions, want)
        };
        if gate.is_empty() { plan } else { plan.then(Node::Gate(gate), 1.0) }
    }

    pub fn plain_filter(&mut self, input: Rel, mut conditions: Vec<Expr>, want: &Want) -> Plan {
        if let Some(plan) = system::search(&input.op, &conditions) {
            return plan.then(Node::Op(Op::Filter(conditions)), 1.0);
        }
        let defined = input.defined();
        let is_correlated = |part: &Expr| match &part.kind {
            Kind::Subquery(query) => !query.outer_columns().is_disjoint(&defined),
            _ => false,
        };
        // The subqueries of a filter of its own can be run for many rows at once.
        let has_correlated = conditions.iter().any(|one| one.contains(&is_correlated));
        let is_late = |one: &mut Expr| match input.op {
            Op::Table(_) => has_correlated && (one.contains(&is_correlated) || varies(one)),
            Op::Join(..) => one.is_volatile(),
            _ => true,
        };
        let late: Vec<Expr> = conditions.extract_if(.., is_late).collect();
        let share = self.estimator.share(&late, &defined);
        let want = &want.before(share);
        let mut plan = match &input.op {
            Op::Table(table) => self.scan(table, &conditions, want),
            Op::Join(..) => self.join(input, conditions, want),
            _ => self.plan(input, want),
        };
        plan.taken = Some(self.estimator.taken(plan.rows, plan.ordered, want));
        if late.is_empty() { plan } else { plan.then(Node::Op(Op::Filter(late)), share) }
    }

    /// `min` and `max` of a table as the first rows of indexes, if there are such indexes.
    fn extremes(&mut self, rel: &Rel) -> Option<Plan> {
        let Op::Aggregate { keys, calls, sets: None } = &rel.op else { return None };
        let input = &rel.inputs[0];
        let is_plain = |op: &Op| {
            matches!(
                op,
                Op::Table(_)
                    | Op::Filter(_)
                    | Op::Barrier
                    | Op::SetOperation(SetOperator::Append, ..)
            )
        };
        if !keys.is_empty()
            || calls.is_empty()
            || input.contains(&|op| !is_plain(op))
            || rel.is_volatile()
        {
            return None;
        }
        let mut values = Vec::new();
        let mut cost = Cost::default();
        for (col, AggregateCall { name, args, filter, ty, .. }) in calls {
            let ([value], "min" | "max", None) = (args.as_slice(), *name, filter) else {
                return None;
            };
            let order = vec![SortKey {
                expr: value.clone(),
                direction: Direction::of_index(*name == "max"),
            }];
            let rows = push(input.clone(), vec![value.clone().is_null().negated()]);
            let want = Want { order, rows: Some(1.0) };
            let plan = self.plan(rows.clone(), &want);
            let mut sorts = false;
            plan.visit(&mut |node| sorts |= matches!(node, Node::Op(Op::Sort(_))));
            if value.has_subquery() || plan.ordered == 0 || sorts {
                return None;
            }
            cost =
                cost + Cost { once: plan.cost.once, ..Cost::first(plan.cost.of(1.0 / plan.rows)) };
            let first = Op::Limit {
                count: Expr::int(1),
                offset: Expr::null(PgType::Int8),
                ties: Vec::new(),
            };
            let rel = rows.then(Op::Sort(want.order)).then(first);
            let subquery = Subquery { kind: SubqueryKind::Scalar, rel, value: value.clone() };
            values.push((*col, Expr::new(Kind::Subquery(Box::new(subquery)), *ty, Vec::new())));
        }
        Some(Plan { cost, ..self.plan(Rel::default().compute(values), &Want::default()) })
    }
}

#[recursive::recursive]
fn note_read(rel: &Rel, read: &mut Cols) {
    if !matches!((&rel.op, rel.inputs.first()), (Op::Filter(_), Some(Rel { op: Op::Table(_), .. })))
    {
        rel.op.exprs().into_iter().for_each(|expr| expr.add_columns(read));
    }
    rel.inputs.iter().for_each(|input| note_read(input, read));
}
