//! Turns a correlated aggregate of a filter into a join with the groups of its table.
//!
//! `a.x > (SELECT sum(b.y) FROM b WHERE b.k = a.k)` becomes a left join of `a` with
//! `SELECT k, sum(y) FROM b GROUP BY k`, which the batch engine can run. That join also computes
//! groups that no row of `a` asks for, so nothing that is computed for them may fail. A condition
//! that can fail stays above a barrier, where it sees the rows that it saw with its subquery.

use quorate_bind::tree::{
    AggregateCall, Col, Cols, ColumnInfo, CompareOp, Expr, JoinKind, Kind, Op, Rel, Subquery,
    SubqueryKind,
};
use quorate_types::keyenc::{self, Datum};
use quorate_types::{PgType, order};

use super::barriers::is_harmless;
use super::cost::Want;
use super::physical::Planner;
use super::pushdown::{push, reads_any, substituted};
use super::restrictions::under_cast;
use super::{Node, Plan};

/// A correlated aggregate, taken apart.
struct Grouping {
    /// The rows of all groups.
    rows: Rel,
    /// Each column of those rows that names a group, with the outer column that it equals.
    keys: Vec<[Expr; 2]>,
    calls: Vec<(Col, AggregateCall)>,
    value: Expr,
}

fn cannot_fail(call: &AggregateCall, inner: &Cols) -> bool {
    let is_exact = |arg: &Expr| arg.ty.is_integer() || matches!(arg.ty, PgType::Numeric(Some(_)));
    let is_column = |arg: &Expr| arg.as_column().is_some_and(|col| inner.contains(&col));
    let is_safe = match call.name {
        "count" | "min" | "max" => true,
        "sum" | "avg" => call.args.iter().all(is_exact),
        _ => false,
    };
    is_safe && call.args.iter().all(is_column) && call.filter.is_none() && call.order.is_empty()
}

/// Whether a condition is harmless, apart from a cast between two types of times or of numbers.
fn is_plain_test(condition: &Expr) -> bool {
    let is_plain = |arg: &Expr| is_harmless(under_cast(arg).unwrap_or(arg));
    is_harmless(condition)
        || matches!(condition.kind, Kind::Compare(_)) && condition.args.iter().all(is_plain)
}

/// The inner and the outer column of an equality, if equal values always form one group.
fn key_of(condition: &Expr, inner: &Cols, outer: &Cols) -> Option<[Expr; 2]> {
    let (Kind::Compare(CompareOp::Eq), [a, b]) = (&condition.kind, &condition.args[..]) else {
        return None;
    };
    let [key, value] = if reads_any(a, inner) { [a, b] } else { [b, a] };
    let are_alike = key.ty.is_integer() && value.ty.is_integer()
        || key.ty == value.ty && keyenc::can_be_key(key.ty) && order::equals_are_identical(key.ty);
    (are_alike && inner.contains(&key.as_column()?) && outer.contains(&value.as_column()?))
        .then(|| [key.clone(), value.clone()])
}

impl Grouping {
    /// The parts of a subquery over one table that reads `outer` only in equalities.
    fn of(subquery: &Subquery, outer: &Cols) -> Option<Self> {
        let mut value = subquery.value.clone();
        let mut rel = &subquery.rel;
        while let Op::Compute(values) = &rel.op {
            for (col, computed) in values.iter().rev() {
                value = substituted(&value, |read| (read == *col).then_some(computed))?;
            }
            rel = &rel.inputs[0];
        }
        let Op::Aggregate { keys, calls, sets: None } = &rel.op else { return None };
        let Rel { op: Op::Filter(conditions), inputs } = &rel.inputs[0] else { return None };
        let inner = inputs[0].defined();
        let is_plain = subquery.kind == SubqueryKind::Scalar
            && matches!(inputs[0].op, Op::Table(_))
            && keys.is_empty()
            && !value.has_subquery()
            && calls.iter().all(|(_, call)| cannot_fail(call, &inner));
        is_plain.then_some(())?;
        let (fixed, varying): (Vec<Expr>, Vec<Expr>) = conditions
            .iter()
            .cloned()
            .flat_map(Expr::conjuncts)
            .partition(|one| one.columns().is_subset(&inner));
        let keys = varying.iter().map(|one| key_of(one, &inner, outer)).collect::<Option<_>>()?;
        (!varying.is_empty() && fixed.iter().all(is_plain_test)).then(|| Self {
            rows: inputs[0].clone().filter(fixed),
            keys,
            calls: calls.clone(),
            value,
        })
    }

    /// The comparison of a value of the outer rows with a subquery, and the subquery's place in it.
    fn in_condition(condition: &Expr, outer: &Cols) -> Option<(Self, usize)> {
        let Kind::Compare(_) = condition.kind else { return None };
        let place = condition.args.iter().position(Expr::has_subquery)?;
        let Kind::Subquery(subquery) = &condition.args[place].kind else { return None };
        (!condition.is_volatile() && !condition.args[1 - place].has_subquery()).then_some(())?;
        Some((Self::of(subquery, outer)?, place))
    }

    /// The join of some rows with the groups, and the subquery's value in terms of its columns.
    fn joined(self, left: Rel, columns: &mut Vec<ColumnInfo>) -> (Rel, Expr) {
        let Self { rows, calls, mut value, .. } = self;
        let mut keys = Vec::new();
        let mut on = Vec::new();
        for [key, outer] in self.keys {
            let col = Col(columns.len() as u32);
            let known = key.as_column().map(|known| columns[known.index()].clone());
            columns.extend(known);
            on.push(Expr::test(Kind::Compare(CompareOp::Eq), [Expr::column(col, key.ty), outer]));
            keys.push((col, key));
        }
        // A row without a group counts nothing.
        let counts = calls.iter().filter(|(_, call)| call.name == "count");
        let counts = Cols::from_iter(counts.map(|(col, _)| *col));
        value.replace(&mut |part| {
            let or_zero = || vec![part.clone(), Expr::constant(Datum::Int(0), part.ty)];
            counts
                .contains(&part.as_column()?)
                .then(|| Expr::new(Kind::Coalesce, part.ty, or_zero()))
        });
        let groups = rows.then(Op::Aggregate { keys, calls, sets: None });
        (left.join(JoinKind::Left, groups, on), value)
    }
}

/// Whether a filter of a relation has a correlated aggregate that can become a join.
#[recursive::recursive]
fn has_grouping(rel: &Rel) -> bool {
    let is_grouping = |one: &Expr| {
        one.has_subquery() && Grouping::in_condition(one, &rel.inputs[0].defined()).is_some()
    };
    matches!(&rel.op, Op::Filter(conditions) if conditions.iter().any(is_grouping))
        || rel.inputs.iter().any(has_grouping)
}

#[recursive::recursive]
fn join_groups(rel: &mut Rel, columns: &mut Vec<ColumnInfo>) {
    rel.inputs.iter_mut().for_each(|input| join_groups(input, columns));
    let (Op::Filter(conditions), [input]) = (&mut rel.op, &mut rel.inputs[..]) else { return };
    for mut condition in std::mem::take(conditions) {
        if condition.has_subquery()
            && let Some((grouping, place)) = Grouping::in_condition(&condition, &input.defined())
        {
            // The earlier conditions may guard this one.
            let passed = std::mem::take(input).filter(std::mem::take(conditions));
            (*input, condition.args[place]) = grouping.joined(passed, columns);
            if !is_harmless(&condition) {
                *input = std::mem::take(input).then(Op::Barrier);
            }
        }
        conditions.push(condition);
    }
}

/// Whether a plan looks up the groups of a key from some column on, one by one.
#[recursive::recursive]
fn probes_groups(plan: &Plan, first: usize) -> bool {
    match &plan.node {
        Node::Op(Op::Aggregate { keys, .. }) if keys.iter().any(|key| key.0.index() >= first) => {
            !plan.outer_columns().is_empty()
        }
        Node::Lookup(_) => probes_groups(&plan.inputs[0], first),
        _ => plan.inputs.iter().any(|input| probes_groups(input, first)),
    }
}

impl Planner<'_> {
    /// The plan of a relation with joins for its correlated aggregates, if computing all groups is
    /// cheaper than looking them up. The conditions have been pushed down.
    pub(super) fn with_grouped_joins(&mut self, rel: &Rel, want: &Want) -> Option<Plan> {
        if self.estimator.loops > 1.0 || !has_grouping(rel) || rel.is_volatile() {
            return None;
        }
        let first = self.columns.len();
        let mut joined = rel.clone();
        join_groups(&mut joined, &mut self.columns);
        let joined = push(joined, Vec::new());
        self.learn(&joined);
        let effort = self.effort;
        let plan = self.plan_or_report(joined, want);
        self.effort = effort;
        (plan.is_known && plan.is_long() && !probes_groups(&plan, first)).then_some(plan)
    }
}
