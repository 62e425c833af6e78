//! The order of joins, and how each finds the rows of its right side: in a hash table, or by
//! running it with the values of each left row.
//!
//! Plans grow by one relation at a time. Of each set of relations only the cheapest plan is kept,
//! and of each size only the cheapest sets, so a small join is searched exhaustively.

use std::collections::HashMap;

use quorate_bind::tree::{Cols, CompareOp, Expr, JoinKind, Kind, Op, Rel, SortKey, SubqueryKind};
use quorate_types::PgType;
use quorate_types::order::Comparator;

use super::cost::{BATCH, BUILD, Cost, WORK, Want};
use super::join_graph::{Condition, Graph, Set};
use super::nearest::operands;
use super::physical::Planner;
use super::pushdown::{parses_text, push, reads_any};
use super::{Lookup, Node, Plan};

/// The plans of one size that are kept: in a join of up to so many relations, and in a larger one.
const KEPT_MAX: (usize, usize, usize) = (12, 48, 3);

/// The runs for which a lateral relation is planned, before the rows on its left are known.
const LATERAL_LOOPS: f64 = 16.0;

/// The likelihood that a report which expects to stop early reads all its rows.
const RISK: f64 = 0.05;

/// Left rows after which look-ups in a table without statistics give way to hashing it: for single
/// keys, and for spans.
const LOOKUPS_MAX: [u64; 2] = [1024, 128];

/// Splits conditions into the keys of a hash table over the columns `own`, and the rest.
fn hash_keys(conditions: &[Expr], defined: &Cols) -> (Vec<[Expr; 2]>, Vec<Expr>) {
    let mut keys = Vec::new();
    let mut rest = Vec::new();
    let is_inner = |side: &Expr| reads_any(side, defined) && side.columns().is_subset(defined);
    for condition in conditions {
        let pair = match (&condition.kind, condition.args.as_slice()) {
            (Kind::Compare(CompareOp::Eq), [a, b]) if !condition.is_volatile() => [[a, b], [b, a]]
                .into_iter()
                .find(|[inner, outer]| is_inner(inner) && !reads_any(outer, defined)),
            _ => None,
        };
        match pair {
            Some([a, b]) if matches!(Comparator::of(a.ty, b.ty), Some(Comparator::Numbers(..))) => {
                let number = |expr: &Expr| match expr.ty {
                    PgType::Numeric(None) => expr.clone(),
                    _ => Expr::new(
                        Kind::Cast { is_explicit: false },
                        PgType::Numeric(None),
                        vec![expr.clone()],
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

/// Whether a plan finds some of its rows by the values of outer columns.
#[recursive::recursive]
fn probes_by(plan: &Plan, outer: &Cols) -> bool {
    match &plan.node {
        Node::Scan(scan) => scan.is_keyed_by(outer),
        Node::SystemSearch(_, keys) => keys.iter().any(|(_, value)| reads_any(value, outer)),
        _ => plan.inputs.iter().any(|input| probes_by(input, outer)),
    }
}

/// The cost of building a hash table, which is kept unless its rows depend on outer values.
fn building(whole: &Plan, is_kept: bool) -> Cost {
    let once = whole.cost.once;
    let build_cost = whole.cost.total + whole.rows * BUILD;
    if is_kept {
        Cost { once: once + build_cost, ..Cost::default() }
    } else {
        Cost { once, ..Cost::first(build_cost) }
    }
}

/// One relation that is added to those before it.
#[derive(Clone)]
struct Step {
    side: usize,
    /// The places of the conditions of the join, and of those that are tested after it.
    on: Vec<usize>,
    after: Vec<usize>,
    is_probed: bool,
    /// The rows of the join, before the conditions after it.
    rows: f64,
    /// The cost of all steps up to this one.
    cost: Cost,
}

/// A plan for some of the relations.
#[derive(Clone)]
struct Partial {
    /// The place of the first relation's plan among the starts.
    start: usize,
    steps: Vec<Step>,
    set: Set,
    rows: f64,
    cost: Cost,
    ordered: usize,
}

struct Search<'p, 'a> {
    planner: &'p mut Planner<'a>,
    graph: Graph,
    /// The share of rows that each condition keeps.
    shares: Vec<f64>,
    /// The plan of each relation without join conditions.
    wholes: Vec<Plan>,
    /// The plans of relations with some join conditions, if those reach an index.
    probes: HashMap<(usize, Vec<usize>), Option<Plan>>,
    starts: Vec<Plan>,
}

impl Planner<'_> {
    /// A hash table over a plan. Its rows and its cost are those of one search.
    fn hashed(&self, whole: Plan, keys: Vec<[Expr; 2]>, patience: u32) -> Plan {
        let rows =
            whole.rows * keys.iter().map(|[inner, _]| self.estimator.equal(inner)).product::<f64>();
        let cost = building(&whole, true) + Cost::spread(WORK * (1.0 + rows));
        Plan { cost, ..Plan::new(Node::Hashed { keys, patience }, vec![whole], rows.max(1.0), 0.0) }
    }

    /// A filter that reads outer columns, in a relation that runs many times. It runs for each
    /// outer row through an index, unless it is cheaper to hash all rows once.
    pub(super) fn correlated(&mut self, input: Rel, conditions: Vec<Expr>, want: &Want) -> Plan {
        let defined = input.defined();
        let outer: Cols = &conditions.iter().flat_map(Expr::columns).collect() - &defined;
        let (varying, fixed): (Vec<Expr>, Vec<Expr>) =
            conditions.iter().cloned().partition(|one| reads_any(one, &outer) || one.is_volatile());
        // A cast that may fail is no key if there are others. It waits for the rows that they find.
        let safe: Vec<Expr> =
            varying.iter().filter(|one| !parses_text(one, &defined)).cloned().collect();
        let (keys, rest) = match hash_keys(&safe, &defined) {
            (keys, _) if !keys.is_empty() && safe.len() < varying.len() => (keys, varying),
            _ => hash_keys(&varying, &defined),
        };
        if keys.is_empty() || input.is_volatile() {
            return self.plain_filter(input, conditions, want);
        }
        let direct = matches!(input.op, Op::Table(_) | Op::System(..))
            .then(|| self.plain_filter(input.clone(), conditions, want));
        let direct = match direct.filter(|plan| probes_by(plan, &outer)) {
            Some(probe) if self.is_probing => return probe,
            direct => direct,
        };
        let share = self.estimator.share(&rest, &defined);
        let whole =
            self.repeated(1.0, |planner| planner.plain_filter(input, fixed, &Want::default()));
        let mut hashed = self.hashed(whole, keys, 1);
        if !rest.is_empty() {
            hashed = hashed.then(Node::Op(Op::Filter(rest)), share);
        }
        // Hashing costs a whole scan even if far fewer outer rows come than were expected.
        let is_cheaper = |plan: &Plan| {
            !plan.is_known || self.price(plan, want) < 2.0 * self.price(&hashed, want)
        };
        direct.filter(is_cheaper).unwrap_or(hashed)
    }

    /// A join, of whose rows only those are wanted for which some conditions hold.
    pub(super) fn join(&mut self, mut rel: Rel, conditions: Vec<Expr>, want: &Want) -> Plan {
        let Op::Join(JoinKind::Full, on) = &rel.op else {
            return Search::new(self, Graph::new(rel, conditions)).best(want);
        };
        let defined = rel.defined();
        let (keys, rest) = hash_keys(on, &rel.inputs[1].defined());
        let share = self.estimator.share(on, &defined);
        let [left, right] = [(); 2].map(|()| self.plan(rel.inputs.remove(0), &Want::default()));
        let rows = (left.rows * right.rows * share).max(left.rows).max(right.rows);
        let inputs = vec![left, self.hashed(right, keys, 0)];
        let plan = Plan::new(Node::Op(Op::Join(JoinKind::Full, rest)), inputs, rows, rows * WORK);
        let share = self.estimator.share(&conditions, &defined);
        if conditions.is_empty() {
            plan
        } else {
            plan.then(Node::Op(Op::Filter(conditions)), share)
        }
    }
}

impl<'p, 'a> Search<'p, 'a> {
    fn new(planner: &'p mut Planner<'a>, graph: Graph) -> Self {
        let mut wholes = Vec::new();
        for side in &graph.sides {
            let (loops, want) = match side.lateral {
                0 => (
                    if side.outer.is_empty() { 1.0 } else { planner.estimator.loops },
                    Want::default(),
                ),
                _ => (LATERAL_LOOPS, wanted_of(side.kind)),
            };
            let whole = planner.repeated(loops, |planner| planner.plan(side.rel.clone(), &want));
            planner.estimator.assume_distinct(&side.columns, whole.rows);
            wholes.push(whole);
        }
        let all: Cols = graph.sides.iter().flat_map(|side| side.columns.iter().copied()).collect();
        let share = |(place, condition): (usize, &Condition)| {
            if condition.keyed == 0 || condition.sides.count_ones() != 2 {
                let implied = planner.estimator.share(&condition.implied, &all);
                return (planner.estimator.share([&condition.expr], &all) / implied.max(1e-9))
                    .min(1.0);
            }
            // The first equality between two relations stands for all of them.
            let is_alike = |other: &&Condition| {
                other.keyed != 0 && (other.sides, other.owner) == (condition.sides, condition.owner)
            };
            let alike: Vec<&Expr> =
                graph.conditions.iter().filter(is_alike).map(|alike| &alike.expr).collect();
            let is_first = !graph.conditions[..place].iter().any(|other| is_alike(&other));
            if is_first { planner.estimator.joining(&alike) } else { 1.0 }
        };
        let shares = graph.conditions.iter().enumerate().map(share).collect();
        Self { planner, graph, shares, wholes, probes: HashMap::new(), starts: Vec::new() }
    }

    fn exprs(&self, places: &[usize]) -> Vec<Expr> {
        places.iter().map(|place| self.graph.conditions[*place].expr.clone()).collect()
    }

    fn start(&mut self, side: usize, plan: Plan) -> Partial {
        let (cost, rows, ordered) = plan.estimates();
        let start = self.starts.len();
        self.starts.push(plan);
        Partial { start, steps: Vec::new(), set: 1 << side, rows, cost, ordered }
    }

    /// The plans with which the join can begin at a relation. `rows` are those of the whole join.
    fn starts_at(&mut self, place: usize, want: &Want, rows: f64) -> Vec<Plan> {
        let side = &self.graph.sides[place];
        let whole = Plan { ordered: 0, ..self.wholes[place].clone() };
        if side.kind == JoinKind::Semi && side.lateral == 0 {
            // With each key only once, a semi join is an inner join.
            let of_side =
                self.graph.conditions.iter().filter(|condition| condition.owner == Some(place));
            let (keys, rest) = hash_keys(
                &Vec::from_iter(of_side.map(|condition| condition.expr.clone())),
                &side.columns,
            );
            let keys: Vec<Expr> = keys.into_iter().map(|[inner, _]| inner).collect();
            // Groups have each key only once already, whatever else is asked of them.
            if let Op::Aggregate { keys: grouped, sets: None, .. } = &side.rel.op
                && grouped
                    .iter()
                    .all(|(col, _)| keys.iter().any(|key| key.as_column() == Some(*col)))
                && !rest.is_empty()
                && !keys.is_empty()
                && side.requires != 0
            {
                return vec![whole];
            }
            let share = self.planner.estimator.groups(&keys, whole.rows) / whole.rows;
            let is_keyed = !keys.is_empty() && rest.is_empty() && side.requires != 0;
            return Vec::from_iter(
                is_keyed.then(|| whole.then(Node::Op(Op::Distinct(keys)), share)),
            );
        }
        if side.kind != JoinKind::Inner || side.requires != 0 {
            return Vec::new();
        }
        let is_own = |key: &&SortKey| {
            key.expr.columns().is_subset(&side.columns)
                && !key.expr.is_volatile()
                && (!key.expr.has_subquery() || operands(&key.expr).is_some())
        };
        let order: Vec<SortKey> = want.order.iter().take_while(is_own).cloned().collect();
        let count = order.len();
        let ordered_want = Want { order, ..want.before(rows / whole.rows) };
        let helps = match want.rows {
            Some(_) => count > 0 || want.order.is_empty(),
            None => count > 0 && count == want.order.len(),
        };
        if !helps || !self.planner.may_try(&side.rel) {
            return vec![whole];
        }
        let mut plan = self.planner.plan(side.rel.clone(), &ordered_want);
        if want.rows.is_some() && plan.ordered == 0 {
            // Sorting first saves the joins of the rows that are not taken.
            plan = plan.sorted(ordered_want);
        }
        vec![Plan { ordered: plan.ordered.min(count), ..plan }, whole]
    }

    fn best(mut self, want: &Want) -> Plan {
        let count = self.graph.sides.len();
        let written = self.start(0, Plan { ordered: 0, ..self.wholes[0].clone() });
        let rows = (1..count).fold(written, |partial, side| self.extended(&partial, side)).rows;
        let mut partials = Vec::new();
        for side in 0..count {
            for plan in self.starts_at(side, want, rows) {
                partials.push(self.start(side, plan));
            }
        }
        for size in 1..=count {
            let price = |partial: &Partial| {
                let rest = if size < count { partial.rows * WORK } else { 0.0 };
                let cost = partial.cost + Cost::spread(rest);
                self.planner.estimator.price((cost, rows, partial.ordered), want)
                    + self.risk(partial)
            };
            let mut priced: Vec<(f64, Partial)> =
                partials.drain(..).map(|partial| (price(&partial), partial)).collect();
            priced.sort_by(|a, b| a.0.total_cmp(&b.0));
            let mut seen = std::collections::HashSet::new();
            priced.retain(|(_, partial)| seen.insert((partial.set, partial.ordered)));
            priced.truncate(if count <= KEPT_MAX.0 { KEPT_MAX.1 } else { KEPT_MAX.2 });
            if size == count {
                return self.built(&priced[0].1, rows, want);
            }
            for (_, partial) in priced {
                for side in self.next_sides(&partial) {
                    partials.push(self.extended(&partial, side));
                }
            }
        }
        unreachable!("a join has relations")
    }

    /// The price of a report's hope to stop early: its semi joins may keep far fewer rows than
    /// expected.
    fn risk(&self, partial: &Partial) -> f64 {
        let filters = |step: &Step| {
            matches!(self.graph.sides[step.side].kind, JoinKind::Semi | JoinKind::Anti)
        };
        let is_risky = self.planner.estimator.is_report
            && partial.ordered > 0
            && partial.steps.iter().any(filters);
        if is_risky { partial.cost.total * RISK } else { 0.0 }
    }

    /// The relations that can be added next. A product is formed only if it is small or
    /// unavoidable.
    fn next_sides(&self, partial: &Partial) -> Vec<usize> {
        let Graph { sides, conditions } = &self.graph;
        let is_ready = |side: &usize| {
            partial.set >> side & 1 == 0 && sides[*side].requires & !partial.set == 0
        };
        let is_connected = |side: &usize| {
            let joins = |sides: Set| {
                sides >> side & 1 == 1
                    && sides & partial.set != 0
                    && sides & !partial.set == 1 << side
            };
            sides[*side].requires != 0 || conditions.iter().any(|condition| joins(condition.sides))
        };
        let mut ready: Vec<usize> = (0..sides.len()).filter(is_ready).collect();
        if ready.iter().any(is_connected) {
            // The batch engine cannot run a product.
            let is_report = self.planner.estimator.is_report;
            ready.retain(|side| is_connected(side) || !is_report && self.wholes[*side].rows <= 1.0);
        }
        ready
    }

    /// Whether a relation's plan can test a condition itself.
    fn is_probing(&self, side: usize, place: usize) -> bool {
        let condition = &self.graph.conditions[place].expr;
        let columns = &self.graph.sides[side].columns;
        let is_inner = |part: &Expr| match &part.kind {
            Kind::Subquery(subquery) => {
                subquery.kind != SubqueryKind::Scalar
                    || !subquery.outer_columns().is_disjoint(columns)
            }
            _ => false,
        };
        !condition.is_volatile() && !condition.contains(&is_inner)
    }

    /// The plan of a relation with join conditions, if they reach an index.
    fn probe(&mut self, side: usize, on: &[usize]) -> Option<&Plan> {
        let key = (side, on.to_vec());
        if !self.probes.contains_key(&key) {
            let places: Vec<usize> =
                on.iter().copied().filter(|place| self.is_probing(side, *place)).collect();
            let joined = &self.graph.sides[side];
            let conditions = self.exprs(&places);
            let left = &conditions.iter().flat_map(Expr::columns).collect() - &joined.columns;
            let is_worth = !places.is_empty()
                && !joined.rel.is_volatile()
                && self.planner.may_try(&joined.rel);
            let want =
                if places.len() == on.len() { wanted_of(joined.kind) } else { Want::default() };
            let plan = is_worth.then(|| {
                let rel = push(joined.rel.clone(), conditions);
                let before = std::mem::replace(&mut self.planner.is_probing, true);
                let plan = self.planner.repeated(BATCH, |planner| planner.plan(rel, &want));
                self.planner.is_probing = before;
                plan
            });
            self.probes.insert(key.clone(), plan.filter(|plan| probes_by(plan, &left)));
        }
        self.probes[&key].as_ref()
    }

    /// A plan with one more relation.
    fn extended(&mut self, partial: &Partial, side: usize) -> Partial {
        let set = partial.set | 1 << side;
        let kind = self.graph.sides[side].kind;
        let count = partial.rows;
        let conditions = &self.graph.conditions;
        let is_new = |place: &usize| {
            conditions[*place].sides & !set == 0 && conditions[*place].sides & !partial.set != 0
        };
        let is_own = |place: &usize| match kind {
            JoinKind::Inner => !conditions[*place].has_subquery || self.is_probing(side, *place),
            _ => conditions[*place].owner == Some(side),
        };
        let (on, after): (Vec<usize>, Vec<usize>) =
            (0..conditions.len()).filter(is_new).partition(is_own);
        let share = |places: &mut dyn Iterator<Item = &usize>| {
            places.map(|place| self.shares[*place]).product::<f64>()
        };
        let whole = &self.wholes[side];
        let joined = &self.graph.sides[side];
        let matches = whole.rows * share(&mut on.iter());
        let rows = count
            * match kind {
                JoinKind::Inner => matches,
                JoinKind::Left | JoinKind::Full => matches.max(1.0),
                JoinKind::Semi => 1.0 - (-matches).exp(),
                JoinKind::Anti => (-matches).exp().max(0.05),
            };
        let kept = share(&mut after.iter());
        let is_known = whole.is_known;
        let running = |plan: &Plan| {
            let each = plan.cost.of(wanted_of(kind).rows.map_or(1.0, |wanted| wanted / plan.rows));
            Cost { total: count * each, ..plan.cost }
        };
        let plain = if joined.lateral == 0 {
            let found = whole.rows
                * share(&mut on.iter().filter(|place| conditions[**place].keyed >> side & 1 == 1));
            let mut cost = building(whole, joined.outer.is_empty());
            if self.planner.estimator.is_report
                && joined.outer.is_empty()
                && count * 2.0 < whole.rows
            {
                // The batch engine hashes the smaller side.
                cost.once -= (whole.rows - count) * (BUILD - WORK);
            }
            cost + Cost::spread(count * WORK * (1.0 + found))
        } else {
            running(whole)
        };
        let loops = self.planner.estimator.loops;
        let probed =
            self.probe(side, &on).map(|plan| (running(plan), matches!(plan.node, Node::Scan(_))));

        let price = |cost: &Cost| cost.once / loops + cost.of(self.fraction(partial));
        let (is_probed, cost) = match probed {
            Some((cost, _)) if price(&cost) < price(&plain) => (true, cost),
            // Look-ups give way to hashing by themselves, so they are the safer guess.
            Some((_, true)) if !is_known || !self.starts[partial.start].is_known => (true, plain),
            _ => (false, plain),
        };
        let (rows, cost) = (rows.clamp(1.0, 1e30), partial.cost + cost + Cost::spread(rows * WORK));
        let cost = Cost { total: cost.total.max(cost.startup), ..cost };
        let steps =
            partial.steps.iter().cloned().chain([Step { side, on, after, is_probed, rows, cost }]);
        Partial { steps: steps.collect(), set, rows: (rows * kept).max(1.0), cost, ..*partial }
    }

    /// The fraction of a plan's rows that its reader takes.
    fn fraction(&self, partial: &Partial) -> f64 {
        let start = &self.starts[partial.start];
        start.taken.map_or(1.0, |taken| taken / start.rows)
    }

    fn built(mut self, partial: &Partial, rows: f64, want: &Want) -> Plan {
        let fraction = self.planner.estimator.taken(rows, partial.ordered, want) / rows;
        let mut plan = self.starts.swap_remove(partial.start);
        for step in &partial.steps {
            plan.taken = Some(plan.rows * fraction);
            let (node, mut inputs, mut after) = self.joined(step);
            inputs.insert(0, plan);
            let cost = step.cost;
            let taken = Some(step.rows * fraction);
            plan = Plan {
                ordered: partial.ordered,
                cost,
                taken,
                ..Plan::new(node, inputs, step.rows, 0.0)
            };
            after.extend(&step.after);
            if !after.is_empty() {
                let share = step.after.iter().map(|place| self.shares[*place]).product();
                plan = plan.then(Node::Op(Op::Filter(self.exprs(&after))), share);
            }
        }
        plan
    }

    /// The operator of a step, its inputs after the left one, and the conditions that it leaves.
    fn joined(&mut self, step: &Step) -> (Node, Vec<Plan>, Vec<usize>) {
        let probe = self.probe(step.side, &step.on).filter(|_| step.is_probed).cloned();
        let side = &self.graph.sides[step.side];
        let whole = self.wholes[step.side].clone();
        // The batch engine can run a join without subqueries.
        let is_late = |place: &usize| {
            side.kind == JoinKind::Inner && self.graph.conditions[*place].has_subquery
        };
        let (late, on): (Vec<usize>, Vec<usize>) =
            step.on.iter().copied().partition(|place| probe.is_none() && is_late(place));
        let kind = side.kind;
        let size = whole.is_known.then_some(whole.cost.total + whole.rows * BUILD);
        let (plain, rest) = match hash_keys(&self.exprs(&on), &side.columns) {
            _ if side.lateral != 0 => (whole, self.exprs(&on)),
            (keys, rest) => (self.planner.hashed(whole, keys, 0), rest),
        };
        let Some(probe) = probe else { return (Node::Op(Op::Join(kind, rest)), vec![plain], late) };
        let on = self.exprs(&Vec::from_iter(
            on.into_iter().filter(|place| !self.is_probing(step.side, *place)),
        ));
        let is_points = match &probe.node {
            Node::Scan(scan) if scan.is_plain() => scan.access.is_points,
            _ => return (Node::Op(Op::Join(kind, on)), vec![probe], late),
        };
        // Estimates may be wrong, so look-ups give way to hashing once they have cost twice as
        // much.
        let limit = size.map_or(LOOKUPS_MAX[usize::from(!is_points)], |size| {
            (2.0 * size / probe.cost.total).max(16.0) as u64
        });
        let has_keys = matches!(&plain.node, Node::Hashed { keys, .. } if !keys.is_empty());
        let fallback = has_keys.then_some((limit, rest));
        let node = Node::Lookup(Box::new(Lookup {
            kind,
            on,
            fallback,
            has_fallen_back: Default::default(),
        }));
        (node, [probe].into_iter().chain(has_keys.then_some(plain)).collect(), late)
    }
}

/// A semi or anti join needs only the first match.
fn wanted_of(kind: JoinKind) -> Want {
    Want::rows(matches!(kind, JoinKind::Semi | JoinKind::Anti).then_some(1.0))
}
