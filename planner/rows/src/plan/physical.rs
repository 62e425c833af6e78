//! The operator for each node of the bound tree.

use quorate_bind::tree::{
    AggregateCall, Col, Cols, ColumnInfo, Expr, Kind, Op, Rel, SetOperator, SortKey, Subquery,
    SubqueryKind, SystemRows,
};
use quorate_types::order::Direction;
use quorate_types::{PgType, watchdog};

use super::access::{best_scan, constant_count};
use super::estimate::{Estimator, UNKNOWN_ROWS, WORK, sorting};
use super::pushdown::{push, reads_any, substituted};
use super::{Node, Plan, Planning, Subplan};

/// The rows that a function or a `WITH` query is taken to return.
const GUESSED_ROWS: f64 = 100.0;

/// What the reader of a relation would like: an order, and that it needs only so many rows.
#[derive(Debug, Default, Clone)]
pub(super) struct Want {
    pub order: Vec<SortKey>,
    pub rows: Option<f64>,
}

pub(super) struct Planner<'a> {
    pub planning: Planning<'a>,
    pub estimator: Estimator<'a>,
    pub columns: Vec<ColumnInfo>,
    pub subplans: Vec<Subplan>,
    /// How often the relation that is being planned is expected to run.
    pub loops: f64,
}

impl Plan {
    /// An operator whose own work costs `cost`.
    pub(super) fn new(node: Node, inputs: Vec<Plan>, rows: f64, cost: f64) -> Self {
        Self {
            node,
            live: Vec::new(),
            rows,
            is_known: !inputs.is_empty() && inputs.iter().all(|input| input.is_known),
            cost: cost + inputs.iter().map(|input| input.cost).sum::<f64>(),
            is_ordered: false,
            is_sorted: false,
            returned: Default::default(),
            inputs,
        }
    }

    /// An operator above this one that keeps the order of a share of its rows.
    pub(super) fn then(self, node: Node, share: f64) -> Self {
        let (rows, is_ordered) = (self.rows, self.is_ordered);
        Self {
            is_ordered,
            is_sorted: self.is_sorted,
            ..Self::new(node, vec![self], (rows * share).max(1.0), rows * WORK)
        }
    }
}

impl<'a> Planner<'a> {
    pub fn new(planning: Planning<'a>, columns: Vec<ColumnInfo>) -> Self {
        Self {
            planning,
            estimator: Estimator::new(planning.statistics),
            columns,
            subplans: Vec::new(),
            loops: 1.0,
        }
    }

    pub fn new_column(&mut self, name: &str, ty: PgType) -> Col {
        self.columns.push(ColumnInfo { name: name.to_owned(), ty });
        Col(u32::try_from(self.columns.len() - 1).expect("a statement has fewer columns"))
    }

    /// Runs `plan` for a relation that runs so many times as often as the current one.
    pub fn repeated<T>(&mut self, times: f64, plan: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.loops;
        self.loops = if times == 0.0 { 1.0 } else { before * times };
        let planned = plan(self);
        self.loops = before;
        planned
    }

    /// The plan of a relation that stands by itself.
    pub fn root(&mut self, rel: Rel, want: &Want) -> Plan {
        let rel = push(rel, Vec::new());
        self.estimator.learn(&rel);
        self.plan(rel, want)
    }

    #[recursive::recursive]
    pub fn plan(&mut self, mut rel: Rel, want: &Want) -> Plan {
        watchdog::step();
        let any = Want::default();
        let mut plan = match rel.op {
            Op::Table(table) => best_scan(&table, &[], want, &self.estimator),
            Op::Filter(conditions) => self.filter(rel.inputs.remove(0), conditions, want),
            Op::Join(..) => self.join(rel, want),
            Op::Compute(values) => {
                let value_of =
                    |col| values.iter().find(|(own, _)| *own == col).map(|(_, value)| value);
                let key = |key: &SortKey| {
                    Some(SortKey { expr: substituted(&key.expr, value_of)?, ..*key })
                };
                let order: Option<Vec<SortKey>> = want.order.iter().map(key).collect();
                let is_passed = order.is_some();
                let input = self.plan(
                    rel.inputs.remove(0),
                    &order.map_or(any, |order| Want { order, rows: want.rows }),
                );
                let plan = input.then(Node::Op(Op::Compute(values)), 1.0);
                Plan { is_ordered: plan.is_ordered && is_passed, ..plan }
            }
            Op::Sort(order) => {
                let is_wanted = order.starts_with(&want.order);
                Plan {
                    is_ordered: is_wanted,
                    ..self.sorted(rel.inputs.remove(0), order, want.rows.filter(|_| is_wanted))
                }
            }
            Op::Limit { ref count, ref offset, .. } => {
                let most =
                    constant_count(count).or(count.as_const().is_none().then_some(GUESSED_ROWS));
                let rows = most.map(|most| most + constant_count(offset).unwrap_or(0.0));
                let input = self.plan(rel.inputs.remove(0), &Want { order: Vec::new(), rows });
                let share = most.map_or(1.0, |most| (most / input.rows).min(1.0));
                Plan { is_ordered: false, ..input.then(Node::Op(rel.op), share) }
            }
            Op::Lock(_) => self.plan(rel.inputs.remove(0), want).then(Node::Op(rel.op), 1.0),
            Op::Window(ref window, _) => {
                let partition = window
                    .partition
                    .iter()
                    .map(|key| SortKey { expr: key.clone(), direction: Direction::default() });
                let order: Vec<SortKey> = partition.chain(window.order.iter().cloned()).collect();
                let is_ordered = order.starts_with(&want.order);
                Plan {
                    is_ordered,
                    ..self.sorted(rel.inputs.remove(0), order, None).then(Node::Op(rel.op), 1.0)
                }
            }
            Op::Aggregate { .. } if let Some(plan) = self.extremes(&rel) => plan,
            _ => self.unordered(rel),
        };
        plan.is_ordered |= want.order.is_empty();
        plan
    }

    fn sorted(&mut self, rel: Rel, order: Vec<SortKey>, rows: Option<f64>) -> Plan {
        let want = Want { order, rows };
        let mut input = self.plan(rel, &want);
        if input.is_ordered {
            // The order comes from the first input of each operator.
            let mut next = Some(&mut input).filter(|_| !want.order.is_empty());
            while let Some(plan) = next.filter(|plan| !plan.is_sorted) {
                plan.is_sorted = true;
                next = plan.inputs.first_mut();
            }
            return input;
        }
        let rows = input.rows;
        Plan {
            is_sorted: true,
            ..Plan::new(Node::Op(Op::Sort(want.order)), vec![input], rows, sorting(rows))
        }
    }

    /// Operators that need no order and promise none.
    fn unordered(&mut self, Rel { op, inputs }: Rel) -> Plan {
        let times = |place: usize| {
            if place == 1 && matches!(op, Op::Recursive { .. }) { 10.0 } else { 1.0 }
        };
        let plan = |(place, input)| {
            self.repeated(times(place), |planner| planner.plan(input, &Want::default()))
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
            Op::Input(_) => (UNKNOWN_ROWS, false),
            _ => (GUESSED_ROWS, false),
        };
        let plan = Plan::new(Node::Op(op), inputs, rows.max(1.0), (all + rows) * WORK);
        Plan { is_known: plan.is_known || is_known, ..plan }
    }

    fn filter(&mut self, input: Rel, mut conditions: Vec<Expr>, want: &Want) -> Plan {
        let own = input.defined();
        let gate: Vec<Expr> =
            conditions.extract_if(.., |one| !one.is_volatile() && !reads_any(one, &own)).collect();
        let is_outer = |one: &Expr| !one.columns().is_subset(&own);
        let plan = if self.loops > 1.0
            && conditions.iter().any(is_outer)
            && input.outer_columns().is_empty()
        {
            self.correlated(input, conditions, want)
        } else {
            self.plain_filter(input, conditions, want)
        };
        if gate.is_empty() { plan } else { plan.then(Node::Gate(gate), 1.0) }
    }

    pub fn plain_filter(&mut self, input: Rel, conditions: Vec<Expr>, want: &Want) -> Plan {
        if let Op::Table(table) = &input.op {
            return best_scan(table, &conditions, want, &self.estimator);
        }
        let share = self.estimator.share(&conditions, &input.defined());
        let plan = self.plan(
            input,
            &Want { rows: want.rows.map(|rows| rows / share.max(1e-9)), ..want.clone() },
        );
        if conditions.is_empty() {
            plan
        } else {
            plan.then(Node::Op(Op::Filter(conditions)), share)
        }
    }

    /// `min` and `max` of a table as the first rows of indexes, if there are such indexes.
    fn extremes(&mut self, rel: &Rel) -> Option<Plan> {
        let Op::Aggregate { keys, calls, sets: None } = &rel.op else { return None };
        let input = &rel.inputs[0];
        let table = if matches!(input.op, Op::Filter(_)) { &input.inputs[0] } else { input };
        if !keys.is_empty()
            || calls.is_empty()
            || !matches!(table.op, Op::Table(_))
            || input.is_volatile()
        {
            return None;
        }
        let mut values = Vec::new();
        for (col, AggregateCall { name, args, filter, ty, .. }) in calls {
            let ([value], "min" | "max", None) = (args.as_slice(), *name, filter) else {
                return None;
            };
            let order = vec![SortKey {
                expr: value.clone(),
                direction: Direction::of_index(*name == "max"),
            }];
            let rows = push(input.clone(), vec![value.clone().is_null().negated()]);
            if value.has_subquery()
                || !self
                    .plan(rows.clone(), &Want { order: order.clone(), rows: Some(1.0) })
                    .is_ordered
            {
                return None;
            }
            let first = Op::Limit {
                count: Expr::int(1),
                offset: Expr::null(PgType::Int8),
                ties: Vec::new(),
            };
            let subquery = Subquery {
                kind: SubqueryKind::Scalar,
                rel: rows.then(Op::Sort(order)).then(first),
                value: value.clone(),
            };
            values.push((*col, Expr::new(Kind::Subquery(Box::new(subquery)), *ty, Vec::new())));
        }
        Some(self.plan(Rel::default().compute(values), &Want::default()))
    }
}

/// Whether an order is that of some columns alone.
pub(super) fn is_order_of(want: &Want, columns: &Cols) -> bool {
    want.order.iter().all(|key| key.expr.columns().is_subset(columns) && !key.expr.is_volatile())
}
