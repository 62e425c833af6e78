//! The plan of a whole statement, and the last passes over each of its trees: subqueries, reading
//! ahead, live columns, and the work for the batch engine.

use std::sync::Arc;

use quorate_bind::tree::{
    Body, Bound, Cols, Command, CompareOp, Effect, Expr, JoinKind, Kind, Modify, Op, Query, Rel,
    SetOperator, SubqueryKind,
};
use quorate_catalog::kv::{LockStrength, RowLock};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::cost::Want;
use super::physical::Planner;
use super::questions::{Answers, Values};
use super::{Change, Main, Node, Plan, Planned, Planning, Scan, Selection, Subplan, prune};
use crate::Placement;
use crate::write::{Target, strength_of};

/// The deepest plan that the batch engine runs. Its operators take much stack.
const BATCH_DEPTH_MAX: usize = 200;
/// The estimated rows up to which a subtree is kept in memory instead of being computed again.
const KEPT_ROWS_MAX: f64 = 1e5;
/// The scans for which one operator reads ahead.
const AHEADS_MAX: usize = 16;

impl Planning<'_> {
    /// Plans a statement for any values of its parameters.
    pub fn plan(self, mut bound: Bound) -> SqlResult<Planned> {
        prune::rewrite(&mut bound)?;
        Ok(self.plan_for(bound, Values::default())?.0)
    }

    /// Plans a pruned statement. The plan is correct for the values that give the same answers.
    pub(super) fn plan_for(
        self,
        bound: Bound,
        values: Values<'_>,
    ) -> SqlResult<(Planned, Answers)> {
        let Bound { leases, body, ctes, writes, columns, params, calls, .. } = bound;
        // The batch engine keeps the style with which it starts.
        let engine = self.engine.filter(|_| !calls.configures || calls.reads.is_empty());
        let mut planner = Planner::new(Self { engine, ..self }, values, columns);
        let mut queries = Vec::new();
        for query in ctes {
            let selection = query.map(|query| planner.selection(query)).transpose()?;
            planner.cte_rows.push(selection.as_ref().map(|selection| selection.plan.rows));
            queries.push(selection);
        }
        let writes = writes.into_iter().map(|(id, modify)| Ok((id, planner.change(modify)?)));
        let writes = writes.collect::<SqlResult<_>>()?;
        let main = match body {
            Body::Query(query) => Main::Query(planner.selection(query)?),
            Body::Modify(modify) => Main::Change(Box::new(planner.change(*modify)?)),
        };
        let answers = planner.estimator.asker.take_answers();
        let planned = Planned {
            leases,
            main,
            ctes: queries,
            writes,
            params: params.len(),
            calls,
            engine: engine.filter(|_| self.placement != Placement::Rows).cloned(),
            placement: self.placement,
            bases: planner.estimator.bases,
            usage: self.statistics.map(|statistics| statistics.usage().clone()).unwrap_or_default(),
            subplans: planner.subplans,
            columns: planner.columns,
        };
        Ok((planned, answers))
    }
}

impl Plan {
    /// The rows that the plan is expected to produce before its reader stops.
    fn produced(&self) -> f64 {
        self.taken.map_or(self.rows, |taken| taken.min(self.rows))
    }
}

impl Planner<'_> {
    fn selection(&mut self, Query { rel, mut outputs }: Query) -> SqlResult<Selection> {
        let plan = self.finished(rel, &Want::default(), outputs.iter_mut().collect(), Cols::new());
        Ok(Selection { plan, outputs })
    }

    fn change(&mut self, mut modify: Modify) -> SqlResult<Change> {
        let mut source = std::mem::take(&mut modify.source);
        let mut columns = Cols::new();
        if modify.command != Command::Insert {
            if modify.instead.is_none() {
                source = source.then(Op::Lock(vec![write_lock(&modify)]));
            }
            columns.extend(modify.old.iter().chain(&modify.carried).chain([&modify.key]));
        }
        let source = self.finished(source, &Want::default(), modify.exprs_mut(), columns);
        let target = |leaf: &quorate_bind::tree::RowShape| {
            Target::new(self.planning, &modify, &leaf.def).map(Arc::new)
        };
        let targets = modify.leaves.iter().map(target).collect::<SqlResult<_>>()?;
        Ok(Change { modify, source, targets })
    }

    /// The complete plan of a relation, from whose rows some expressions and columns are read.
    fn finished(
        &mut self,
        rel: Rel,
        want: &Want,
        readers: Vec<&mut Expr>,
        mut needed: Cols,
    ) -> Plan {
        readers.iter().for_each(|expr| expr.add_columns(&mut needed));
        let mut plan = self.root(rel, want, &needed);
        self.subqueries_of(&mut plan);
        let places = self.plan_subqueries(readers, plan.produced());
        let is_repeated = self.estimator.loops > 1.0;
        self.keep_independent(&mut plan, is_repeated);
        self.read_ahead(&mut plan, &places, None);
        set_live(&mut plan, &needed);
        if self.planning.placement != Placement::Rows {
            self.mark_batches(&mut plan, false);
        }
        plan
    }

    #[recursive::recursive]
    fn subqueries_of(&mut self, plan: &mut Plan) {
        plan.inputs.iter_mut().for_each(|input| self.subqueries_of(input));
        let mut places = Vec::new();
        if plan.node.exprs().into_iter().any(Expr::has_subquery) {
            let rows = plan.inputs.first().unwrap_or(plan).produced();
            places = self.plan_subqueries(plan.node.exprs_mut(), rows);
        }
        match (&plan.node, plan.inputs.as_mut_slice()) {
            (Node::Op(Op::Filter(_) | Op::Compute(_) | Op::Aggregate { .. }), [input]) => {
                self.read_ahead(input, &places, None);
            }
            (Node::Op(Op::Join(kind, _)), [left, right]) if *kind != JoinKind::Full => {
                self.read_ahead(left, &[], Some(right));
            }
            _ => {}
        }
    }

    /// Batches the reads of the subqueries at some places, and of a join's right side, which run
    /// for each row of an input.
    fn read_ahead(&mut self, input: &mut Plan, places: &[usize], right: Option<&mut Plan>) {
        let is_needed = !places.is_empty() || right.is_some();
        // An input with effects must not run ahead of its reader.
        if !is_needed
            || input.produced() <= 1.0
            || matches!(input.node, Node::Groups(_))
            || !self.is_pure(input)
        {
            return;
        }
        let (left, mut scans) = (input.defined(), Vec::new());
        let mut collect = |plan: &mut Plan| {
            let inner = plan.defined();
            mark_aheads(plan, (&left, &inner), self.aheads, &mut scans);
        };
        right.into_iter().for_each(&mut collect);
        places.iter().for_each(|place| collect(&mut self.subplans[*place].plan));
        if !scans.is_empty() {
            self.aheads += scans.len();
            let inner =
                std::mem::replace(input, Plan::new(Node::Gate(Vec::new()), Vec::new(), 0.0, 0.0));
            *input = inner.then(Node::ReadAhead(scans), 1.0);
        }
    }

    /// Replaces the subqueries of expressions that are evaluated for so many rows by their plans,
    /// and returns the places of these.
    fn plan_subqueries(&mut self, exprs: Vec<&mut Expr>, rows: f64) -> Vec<usize> {
        let mut places = Vec::new();
        exprs.into_iter().for_each(|expr| self.plan_subqueries_in(expr, rows, &mut places));
        places
    }

    #[recursive::recursive]
    fn plan_subqueries_in(&mut self, expr: &mut Expr, rows: f64, places: &mut Vec<usize>) {
        expr.args.iter_mut().for_each(|arg| self.plan_subqueries_in(arg, rows, places));
        let Kind::Subquery(subquery) = &mut expr.kind else { return };
        let (outer, is_volatile) =
            (subquery.outer_columns(), subquery.rel.is_volatile() || subquery.value.is_volatile());
        let (kind, rel, value) =
            (subquery.kind, std::mem::take(&mut subquery.rel), std::mem::take(&mut subquery.value));
        let (probes, mut values) = match kind == SubqueryKind::Any && outer.is_empty() {
            true => sides_of(value),
            false => (Vec::new(), vec![value]),
        };
        let want = Want::rows((kind == SubqueryKind::Exists).then_some(1.0));
        let repeats = !outer.is_empty() || probes.is_empty() && !expr.args.is_empty();
        let times = if repeats { (self.estimator.loops * rows).max(2.0) } else { 1.0 };
        let plan = self.repeated(times, |planner| {
            planner.finished(rel, &want, values.iter_mut().collect(), Cols::new())
        });
        let plan = if outer.is_empty() && repeats { kept(plan) } else { plan };
        expr.kind = Kind::Planned(self.subplans.len(), outer.into_iter().collect());
        places.push(self.subplans.len());
        self.subplans.push(Subplan { kind, plan, values, probes, is_volatile });
    }

    /// Whether running a plan again from its start has no effect and gives the same rows.
    pub(super) fn is_pure(&self, plan: &Plan) -> bool {
        let mut is_pure = true;
        plan.visit(&mut |node| {
            is_pure &= !matches!(node, Node::Op(Op::Lock(_) | Op::Input(..)));
            is_pure &= !matches!(node, Node::Op(op) if op.has_fold());
            is_pure &= !node.calls_volatile(&self.subplans);
        });
        is_pure
    }

    /// Keeps the rows of each sort, aggregation or the like that a plan would otherwise compute
    /// again for each outer row, although it reads no outer column.
    #[recursive::recursive]
    fn keep_independent(&self, plan: &mut Plan, is_repeated: bool) {
        // These operators are not kept, since they must not see rows that nobody asks for.
        let is_lazy =
            matches!(plan.node, Node::Op(Op::Compute(_) | Op::Filter(_) | Op::Limit { .. }));
        let is_kept = matches!(plan.node, Node::Hashed { .. });
        let is_repeated = is_repeated && !is_kept && (is_lazy || !plan.outer_columns().is_empty());
        let is_join = matches!(plan.node, Node::Op(Op::Join(..)));
        for (place, input) in plan.inputs.iter_mut().enumerate() {
            if is_repeated
                && input.rows <= KEPT_ROWS_MAX
                && matches!(
                    input.node,
                    Node::Op(Op::Aggregate { .. } | Op::Sort(_) | Op::Window(..))
                )
                && !(input.is_nearest() || input.sorts_late_rows)
                && input.outer_columns().is_empty()
                && self.is_pure(input)
            {
                let empty = Plan::new(Node::Gate(Vec::new()), Vec::new(), 0.0, 0.0);
                *input = kept(std::mem::replace(input, empty));
            }
            self.keep_independent(input, is_repeated || is_join && place == 1);
        }
    }

    /// Marks the topmost operators that hold many rows at once and that the engine can run.
    #[recursive::recursive]
    fn mark_batches(&self, plan: &mut Plan, is_within: bool) {
        let Some(engine) = self.planning.engine else { return };
        let holds_rows = match &plan.node {
            Node::Op(
                Op::Aggregate { .. }
                | Op::Sort(_)
                | Op::Window(..)
                | Op::Distinct(_)
                | Op::Join(..),
            )
            | Node::Lookup(_) => true,
            Node::Op(Op::SetOperation(operator, ..)) => *operator != SetOperator::Append,
            _ => false,
        };

        let runs = (is_within || holds_rows) && engine.runs(plan);
        let is_root = runs
            && !is_within
            && !keeps_rows(plan)
            && is_shallow(plan, BATCH_DEPTH_MAX)
            && self.is_pure(plan);
        // Look-ups mostly stay in the row executor, so their left side must reach the engine alone.
        let is_lookup = matches!(plan.node, Node::Lookup(_));
        for (place, input) in plan.inputs.iter_mut().enumerate() {
            let is_apart = is_lookup && place == 0 && input.is_long();
            self.mark_batches(input, !is_apart && (is_root || is_within && runs));
        }
        if is_root {
            let outer = Plan {
                node: Node::Gate(Vec::new()),
                inputs: Vec::new(),
                live: plan.live.clone(),
                actual: Default::default(),
                ..*plan
            };
            let inner = std::mem::replace(plan, outer);
            plan.node = Node::Batch(Arc::new(inner));
        }
    }
}

/// Gives a place in the frame to each scan of a plan whose keys follow from a left row alone. The
/// places begin at `first`.
#[recursive::recursive]
fn mark_aheads(
    plan: &mut Plan,
    (left, inner): (&Cols, &Cols),
    first: usize,
    scans: &mut Vec<Arc<Scan>>,
) {
    let is_known = |expr: &&Expr| {
        let has_operand = expr.contains(&|part| matches!(part.kind, Kind::Operand(..)));
        expr.columns().is_disjoint(inner)
            && !expr.has_subquery()
            && !has_operand
            && !expr.is_volatile()
    };
    let inputs = match &mut plan.node {
        Node::Scan(scan) => {
            let fits = scan.is_plain() && scan.ahead.is_none() && scan.is_keyed_by(left);
            if fits && scans.len() < AHEADS_MAX && scan.exprs()[0].iter().all(is_known) {
                Arc::make_mut(scan).ahead = Some(first + scans.len());
                scans.push(Arc::clone(scan));
            }
            return;
        }
        Node::Batch(batch) => std::slice::from_mut(Arc::make_mut(batch)),
        Node::Lookup(_) => &mut plan.inputs[..1],
        _ => &mut plan.inputs[..],
    };
    inputs.iter_mut().for_each(|input| mark_aheads(input, (left, inner), first, scans));
}

/// The left and the right sides of the equalities that an `IN` tests. Another test has no left
/// sides, and is its own right side.
fn sides_of(test: Expr) -> (Vec<Expr>, Vec<Expr>) {
    let is_equality = |part: &Expr| {
        part.kind == Kind::Compare(CompareOp::Eq) && part.args[0].columns().is_empty()
    };
    if !is_equality(&test) && (test.kind != Kind::And || !test.args.iter().all(is_equality)) {
        return (Vec::new(), vec![test]);
    }
    test.conjuncts().into_iter().map(|mut part| (part.args.remove(0), part.args.remove(0))).unzip()
}

/// Whether a correlated plan holds rows from one run to the next. The batch engine would compute
/// them again for each run.
fn keeps_rows(plan: &Plan) -> bool {
    let mut pending = if plan.outer_columns().is_empty() { Vec::new() } else { vec![plan] };
    while let Some(plan) = pending.pop() {
        if matches!(plan.node, Node::Hashed { .. }) && plan.inputs[0].outer_columns().is_empty() {
            return true;
        }
        pending.extend(&plan.inputs);
    }
    false
}

/// Whether a plan has at most so many levels.
fn is_shallow(plan: &Plan, levels: usize) -> bool {
    levels > 0 && plan.inputs.iter().all(|input| is_shallow(input, levels - 1))
}

/// A plan whose rows are computed once and then read again.
fn kept(plan: Plan) -> Plan {
    let (rows, live) = (plan.rows, plan.live.clone());
    Plan {
        live,
        ..Plan::new(Node::Hashed { keys: Vec::new(), patience: 0 }, vec![plan], rows, 0.0)
    }
}

/// The lock on the rows that a command changes.
fn write_lock(modify: &Modify) -> (Expr, RowLock) {
    let changing = || {
        modify
            .actions
            .iter()
            .filter(|action| matches!(action.effect, Effect::Update | Effect::Delete))
    };
    let strength = changing().map(strength_of).max();
    let (key, applies) = (
        Expr::column(modify.key, PgType::Bytea),
        Expr::any(changing().map(|action| action.condition.clone()).collect()),
    );
    let key =
        match applies == Expr::boolean(true) || applies.is_volatile() || applies.has_subquery() {
            true => key,
            false => {
                Expr::new(Kind::Case, PgType::Bytea, vec![applies, key, Expr::null(PgType::Bytea)])
            }
        };
    (key, RowLock::of_write(strength.unwrap_or(LockStrength::NoKeyUpdate)))
}

#[recursive::recursive]
fn set_live(plan: &mut Plan, needed: &Cols) {
    let defined = plan.defined();
    plan.live = needed.intersection(&defined).copied().collect();
    if let Node::Scan(scan) = &mut plan.node
        && scan.covers(needed) != scan.is_covering
    {
        Arc::make_mut(scan).is_covering ^= true;
    }
    let passes = !matches!(
        plan.node,
        Node::Merge(..)
            | Node::Op(Op::Aggregate { .. } | Op::SetOperation(..) | Op::Recursive { .. })
    );
    let mut below: Cols = plan.live.iter().copied().filter(|_| passes).collect();
    plan.node.exprs().into_iter().for_each(|expr| expr.add_columns(&mut below));
    for input in plan.inputs.iter_mut().skip(1) {
        set_live(input, &below);
    }
    // The right side of a join may read the left one.
    if let [first, others @ ..] = plan.inputs.as_mut_slice() {
        below.extend(others.iter().flat_map(Plan::outer_columns));
        set_live(first, &below);
    }
}
