//! The order of joins, and how each finds the rows of its right side: by running it for each left
//! row, by batched look-ups in an index, or in a hash table.

use std::collections::HashMap;

use quorate_bind::tree::{Cols, CompareOp, Expr, JoinKind, Kind, Op, Rel, SetOperator};
use quorate_types::PgType;
use quorate_types::order::Comparator;

use super::estimate::{CALL, WORK, sorting};
use super::physical::{Planner, Want, is_order_of};
use super::pushdown::{push, reads_any};
use super::{Lookup, Node, Plan};

/// Relations up to which each is tried as the first of a join.
const STARTS_MAX: usize = 6;

/// Left rows after which look-ups in a table without statistics give way to hashing it: for single
/// keys, and for spans.
const LOOKUPS_MAX: [u64; 2] = [1024, 128];

/// The right side of a join, with what has been planned for it.
struct Side {
    rel: Rel,
    columns: Cols,
    /// The outer columns that it reads.
    outer: Cols,
    /// The plan without join conditions.
    whole: Option<Plan>,
    /// The plans with some join conditions, by their places.
    probes: HashMap<Vec<usize>, Option<Plan>>,
}

impl Side {
    fn new(rel: Rel) -> Self {
        Self {
            columns: rel.defined(),
            outer: rel.outer_columns(),
            rel,
            whole: None,
            probes: HashMap::new(),
        }
    }
}

/// One join of a left side with a [`Side`].
struct Step {
    node: Node,
    /// The inputs after the left one.
    inputs: Vec<Plan>,
    rows: f64,
    cost: f64,
}

/// Whether conditions can reach the indexes of a relation, and planning it again is cheap.
fn is_simple(rel: &Rel) -> bool {
    !rel.is_volatile()
        && !rel.contains(&|op| {
            !matches!(
                op,
                Op::Table(_)
                    | Op::Filter(_)
                    | Op::Compute(_)
                    | Op::SetOperation(SetOperator::Append, ..)
            )
        })
}

/// Splits conditions into the keys of a hash table over the columns `own`, and the rest.
fn hash_keys(conditions: &[Expr], own: &Cols) -> (Vec<[Expr; 2]>, Vec<Expr>) {
    let (mut keys, mut rest) = (Vec::new(), Vec::new());
    let is_inner = |side: &Expr| reads_any(side, own) && side.columns().is_subset(own);
    for condition in conditions {
        let pair = match (&condition.kind, condition.args.as_slice()) {
            (Kind::Compare(CompareOp::Eq), [a, b]) if !condition.is_volatile() => [[a, b], [b, a]]
                .into_iter()
                .find(|[inner, outer]| is_inner(inner) && !reads_any(outer, own)),
            _ => None,
        };
        match pair {
            Some([a, b]) if matches!(Comparator::of(a.ty, b.ty), Some(Comparator::Numbers(..))) => {
                let number = |own: &Expr| match own.ty {
                    PgType::Numeric(None) => own.clone(),
                    _ => Expr::new(
                        Kind::Cast { is_explicit: false },
                        PgType::Numeric(None),
                        vec![own.clone()],
                    ),
                };
                keys.push([number(a), number(b)]);
            }
            Some(pair) => keys.push(pair.map(Expr::clone)),
            None => rest.push(condition.clone()),
        }
    }
    (keys, rest)
}

/// Whether a plan's scans use some outer columns for their keys.
fn probes_by(plan: &Plan, outer: &Cols) -> bool {
    let mut all = true;
    plan.visit(&mut |node| {
        if let Node::Scan(scan) = node {
            all &= scan.access.exprs().any(|value| reads_any(value, outer));
        }
    });
    all
}

#[recursive::recursive]
fn flatten(mut rel: Rel, sides: &mut Vec<Side>, conditions: &mut Vec<Expr>) {
    // Conditions that read no column of a join stay in a filter, which then gates it.
    let Op::Join(JoinKind::Inner, on) = &mut rel.op else { return sides.push(Side::new(rel)) };
    conditions.append(on);
    rel.inputs.into_iter().for_each(|input| flatten(input, sides, conditions));
}

impl Planner<'_> {
    /// A hash table over a plan. Its cost is that of one search; `loops` share that of building it.
    fn hashed(&self, whole: Plan, keys: Vec<[Expr; 2]>, loops: f64, patience: u32) -> Plan {
        let share: f64 = keys.iter().map(|[inner, _]| self.estimator.equal(inner)).product();
        let rows = whole.rows * share;
        let cost = (whole.cost + whole.rows) / loops + WORK * (1.0 + rows);
        Plan { cost, ..Plan::new(Node::Hashed { keys, patience }, vec![whole], rows.max(1.0), 0.0) }
    }

    /// A filter that reads outer columns, in a relation that runs many times.
    pub(super) fn correlated(&mut self, input: Rel, conditions: Vec<Expr>, want: &Want) -> Plan {
        let (own, loops) = (input.defined(), self.loops);
        let outer: Cols = &conditions.iter().flat_map(Expr::columns).collect() - &own;
        let (varying, fixed): (Vec<Expr>, Vec<Expr>) =
            conditions.iter().cloned().partition(|one| reads_any(one, &outer) || one.is_volatile());
        let (keys, rest) = hash_keys(&varying, &own);
        if keys.is_empty() || input.is_volatile() {
            return self.plain_filter(input, conditions, want);
        }
        if matches!(input.op, Op::Table(_)) {
            let direct = self.plain_filter(input.clone(), conditions, want);
            if probes_by(&direct, &outer) {
                return direct;
            }
        }
        let share = self.estimator.share(&rest, &own);
        let whole =
            self.repeated(0.0, |planner| planner.plain_filter(input, fixed, &Want::default()));
        let plan = self.hashed(whole, keys, loops, 1);
        if rest.is_empty() { plan } else { plan.then(Node::Op(Op::Filter(rest)), share) }
    }

    pub(super) fn join(&mut self, mut rel: Rel, want: &Want) -> Plan {
        let Op::Join(kind, on) = &mut rel.op else { unreachable!("the caller has matched a join") };
        let kind = *kind;
        if kind == JoinKind::Inner {
            let (mut sides, mut conditions) = (Vec::new(), Vec::new());
            flatten(rel, &mut sides, &mut conditions);
            return self.ordered_joins(sides, &conditions, want);
        }
        let (on, mut right, left) =
            (std::mem::take(on), Side::new(rel.inputs.remove(1)), rel.inputs.remove(0));
        let (columns, places) = (left.defined(), Vec::from_iter(0..on.len()));
        let mut as_inner = None;
        if kind == JoinKind::Semi && right.outer.is_disjoint(&columns) {
            let is_probed = self.probe(&mut right, &places, &on, &columns).is_some();
            if is_simple(&left) || !is_probed {
                as_inner = self.distinct_join(&left, &right, &on, want);
            }
            // Planning nested joins in both ways would take exponential time.
            if let Some(plan) = as_inner.take_if(|_| !is_simple(&left) || !is_simple(&right.rel)) {
                return plan;
            }
        }
        let keeps_order = kind != JoinKind::Full && is_order_of(want, &columns);
        let left = self.plan(left, &if keeps_order { want.clone() } else { Want::default() });
        let step = self.step(kind, (left.rows, &columns), &mut right, &places, &on);
        let plan = Plan { is_ordered: keeps_order && left.is_ordered, ..joined(left, step) };
        as_inner.filter(|other| total(other, want) < total(&plan, want)).unwrap_or(plan)
    }

    /// A semi join as an inner join with the distinct keys of its right side, which may then lead.
    fn distinct_join(
        &mut self,
        left: &Rel,
        right: &Side,
        on: &[Expr],
        want: &Want,
    ) -> Option<Plan> {
        let (keys, rest) = hash_keys(on, &right.columns);
        if keys.is_empty() || !rest.is_empty() {
            return None;
        }
        let (mut values, mut distinct, mut conditions) = (Vec::new(), Vec::new(), Vec::new());
        for [inner, outer] in keys {
            let key = Expr::column(
                inner.as_column().unwrap_or_else(|| self.new_column("key", inner.ty)),
                inner.ty,
            );
            values.extend(key.as_column().filter(|_| key != inner).map(|col| (col, inner)));
            conditions.push(Expr::test(Kind::Compare(CompareOp::Eq), [outer, key.clone()]));
            distinct.push(key);
        }
        let right = right.rel.clone().compute(values).then(Op::Distinct(distinct));
        Some(self.join(
            Rel { op: Op::Join(JoinKind::Inner, conditions), inputs: vec![left.clone(), right] },
            want,
        ))
    }

    /// The plan of a side with join conditions, if they reach an index.
    fn probe(
        &mut self,
        side: &mut Side,
        places: &[usize],
        on: &[Expr],
        left: &Cols,
    ) -> Option<Plan> {
        if !side.probes.contains_key(places) {
            let conditions = places
                .iter()
                .map(|place| on[*place].clone())
                .filter(|own| !own.is_volatile() && !own.has_subquery());
            let pushed = (!places.is_empty() && is_simple(&side.rel))
                .then(|| push(side.rel.clone(), conditions.collect()));
            let plan =
                pushed.map(|rel| self.repeated(0.0, |planner| planner.plan(rel, &Want::default())));
            side.probes.insert(places.to_vec(), plan.filter(|plan| probes_by(plan, left)));
        }
        side.probes[places].clone()
    }

    /// The cheapest join of so many left rows with a side, on the conditions at some places.
    fn step(
        &mut self,
        kind: JoinKind,
        (count, left): (f64, &Cols),
        side: &mut Side,
        places: &[usize],
        all: &[Expr],
    ) -> Step {
        let on: Vec<Expr> = places.iter().map(|place| all[*place].clone()).collect();
        let is_lateral = !side.outer.is_disjoint(left);
        let times = if is_lateral { count.max(2.0) } else { 1.0 };
        let whole = side
            .whole
            .get_or_insert_with(|| {
                self.repeated(times, |planner| planner.plan(side.rel.clone(), &Want::default()))
            })
            .clone();
        let matches = whole.rows * self.estimator.share(&on, &(left | &side.columns));
        let (size, is_known) = (whole.rows, whole.is_known);
        let (right, rest) = match hash_keys(&on, &side.columns) {
            _ if is_lateral => (whole, on.clone()),
            (keys, rest) => (
                self.hashed(
                    whole,
                    keys,
                    count * if side.outer.is_empty() { self.loops } else { 1.0 },
                    0,
                ),
                rest,
            ),
        };
        let probe = if is_lateral || kind == JoinKind::Full {
            None
        } else {
            self.probe(side, places, all, left)
        };
        let matches = probe.as_ref().map_or(matches, |own| matches.min(own.rows));
        let rows = count
            * match kind {
                JoinKind::Inner => matches,
                JoinKind::Left | JoinKind::Full => matches.max(1.0),
                JoinKind::Semi | JoinKind::Anti => 0.5,
            };
        let plain = Step {
            cost: count * right.cost,
            node: Node::Op(Op::Join(kind, rest.clone())),
            inputs: vec![right],
            rows: rows.max(1.0),
        };
        match probe {
            Some(probe) => {
                probing(plain, probe, (kind, on, rest), (count, is_known.then_some(size)))
            }
            None => plain,
        }
    }

    /// Inner joins, each with the side that is cheapest to add.
    fn ordered_joins(&mut self, mut sides: Vec<Side>, conditions: &[Expr], want: &Want) -> Plan {
        let all: Cols = sides.iter().flat_map(|side| side.columns.iter().copied()).collect();
        let reads: Vec<Cols> = conditions.iter().map(|own| &own.columns() & &all).collect();
        let mut starts = Vec::new();
        for (place, side) in
            sides.iter_mut().enumerate().filter(|(_, side)| side.outer.is_disjoint(&all))
        {
            let whole =
                side.whole.get_or_insert_with(|| self.plan(side.rel.clone(), &Want::default()));
            let mut plan = Plan { is_ordered: want.order.is_empty(), ..whole.clone() };
            if !want.order.is_empty() && is_order_of(want, &side.columns) && is_simple(&side.rel) {
                plan = self.plan(side.rel.clone(), want);
            }
            starts.push((place, plan));
        }
        if sides.len() > STARTS_MAX {
            starts.sort_by(|a, b| a.1.rows.total_cmp(&b.1.rows));
            starts.truncate(1);
        }
        let plans: Vec<Plan> = starts
            .into_iter()
            .map(|start| self.greedy(start, &mut sides, (conditions, &reads), &all))
            .collect();
        plans
            .into_iter()
            .min_by(|a, b| total(a, want).total_cmp(&total(b, want)))
            .expect("the first side reads no other")
    }

    fn greedy(
        &mut self,
        (first, mut plan): (usize, Plan),
        sides: &mut [Side],
        (conditions, reads): (&[Expr], &[Cols]),
        all: &Cols,
    ) -> Plan {
        let mut left: Vec<usize> = (0..sides.len()).filter(|place| *place != first).collect();
        let (mut open, mut have): (Vec<usize>, _) =
            ((0..conditions.len()).collect(), sides[first].columns.clone());
        while !left.is_empty() {
            let has = |side: &Side, col| have.contains(col) || side.columns.contains(col);
            let usable = |side: &Side| {
                open.iter()
                    .copied()
                    .filter(|place| reads[*place].iter().all(|col| has(side, col)))
                    .collect::<Vec<usize>>()
            };
            let ready = left.iter().filter(|place| {
                sides[**place].outer.iter().all(|col| have.contains(col) || !all.contains(col))
            });
            let mut candidates: Vec<(usize, Vec<usize>)> =
                ready.map(|place| (*place, usable(&sides[*place]))).collect();
            if candidates.iter().any(|(_, places)| !places.is_empty()) {
                candidates.retain(|(_, places)| !places.is_empty());
            }
            candidates.truncate(2 * STARTS_MAX);
            let steps = candidates.into_iter().map(|(place, places)| {
                (
                    self.step(
                        JoinKind::Inner,
                        (plan.rows, &have),
                        &mut sides[place],
                        &places,
                        conditions,
                    ),
                    place,
                    places,
                )
            });
            let best = steps.min_by(|a, b| (a.0.cost + a.0.rows).total_cmp(&(b.0.cost + b.0.rows)));
            let (step, place, places) = best.expect("a side reads only those before it");
            plan = Plan { is_ordered: plan.is_ordered, ..joined(plan, step) };
            have.extend(&sides[place].columns);
            left.retain(|own| *own != place);
            open.retain(|own| !places.contains(own));
        }
        plan
    }
}

/// A join that probes an index for each of `count` left rows, if that is cheaper than `plain`.
/// `rest` are the conditions that `plain` tests; `size` is that of the right side, if it is known.
fn probing(
    plain: Step,
    probe: Plan,
    (kind, mut on, rest): (JoinKind, Vec<Expr>, Vec<Expr>),
    (count, size): (f64, Option<f64>),
) -> Step {
    on.retain(|own| own.is_volatile() || own.has_subquery());
    let Node::Scan(scan) = &probe.node else {
        let (cost, node) = (count * probe.cost, Node::Op(Op::Join(kind, on)));
        return if cost < plain.cost {
            Step { node, inputs: vec![probe], cost, ..plain }
        } else {
            plain
        };
    };
    let each = probe.cost - CALL;
    let cost = CALL + count * each;
    // Estimates may be wrong, so a look-up gives way to hashing once it has cost as much.
    let limit = match size {
        Some(_) if cost > plain.cost => return plain,
        Some(size) => (2.0 * size / each).max(16.0) as u64,
        None => LOOKUPS_MAX[usize::from(!scan.access.is_points)],
    };
    let has_keys = matches!(&plain.inputs[0].node, Node::Hashed { keys, .. } if !keys.is_empty());
    let fallback = has_keys.then_some((limit, rest));
    let node =
        Node::Lookup(Box::new(Lookup { kind, on, fallback, has_fallen_back: Default::default() }));
    let inputs = [probe].into_iter().chain(plain.inputs.into_iter().filter(|_| has_keys)).collect();
    Step { node, inputs, cost: plain.cost.min(cost), rows: plain.rows }
}

fn joined(left: Plan, Step { node, mut inputs, rows, cost }: Step) -> Plan {
    let cost = left.cost + cost + rows * WORK;
    inputs.insert(0, left);
    Plan { cost, ..Plan::new(node, inputs, rows, 0.0) }
}

/// The cost of a plan with that of the order which it lacks, or less if a part of it is enough.
fn total(plan: &Plan, want: &Want) -> f64 {
    match want.rows {
        _ if !plan.is_ordered => plan.cost + sorting(plan.rows),
        Some(rows) if rows < plan.rows && !want.order.is_empty() => {
            plan.cost * (rows / plan.rows).max(0.01)
        }
        _ => plan.cost,
    }
}
