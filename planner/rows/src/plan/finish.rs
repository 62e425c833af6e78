//! The last passes over a plan: subqueries, live columns, and the work for the batch engine.

use std::sync::Arc;

use quorate_bind::tree::{
    Cols, Command, CompareOp, Effect, Expr, Kind, Modify, Op, Query, Rel, SetOperator, SubqueryKind,
};
use quorate_catalog::kv::{LockStrength, RowLock};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::physical::{Planner, Want};
use super::{Change, Node, Plan, Selection, Subplan};
use crate::Placement;
use crate::write::{Target, strength_of};

impl Planner<'_> {
    pub(super) fn selection(&mut self, Query { rel, mut outputs }: Query) -> SqlResult<Selection> {
        let plan = self.finished(rel, &Want::default(), outputs.iter_mut().collect(), Cols::new());
        Ok(Selection { plan, outputs })
    }

    pub(super) fn change(&mut self, mut modify: Modify) -> SqlResult<Change> {
        let mut source = std::mem::take(&mut modify.source);
        let mut columns = Cols::new();
        if modify.command != Command::Insert {
            source = source.then(Op::Lock(vec![write_lock(&modify)]));
            columns.extend(modify.old.iter().chain([&modify.key]));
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
        let mut plan = self.root(rel, want);
        for expr in readers {
            self.plan_subqueries(expr, plan.rows);
            expr.add_columns(&mut needed);
        }
        self.subqueries_of(&mut plan);
        set_live(&mut plan, &needed);
        if self.planning.placement != Placement::Rows {
            self.mark_batches(&mut plan, false);
        }
        plan
    }

    #[recursive::recursive]
    fn subqueries_of(&mut self, plan: &mut Plan) {
        if plan.node.exprs().into_iter().any(Expr::has_subquery) {
            let rows = plan.inputs.first().map_or(plan.rows, |input| input.rows);
            plan.node.exprs_mut().into_iter().for_each(|expr| self.plan_subqueries(expr, rows));
        }
        plan.inputs.iter_mut().for_each(|input| self.subqueries_of(input));
    }

    /// Replaces the subqueries of an expression that is evaluated for so many rows by their plans.
    #[recursive::recursive]
    fn plan_subqueries(&mut self, expr: &mut Expr, rows: f64) {
        expr.args.iter_mut().for_each(|arg| self.plan_subqueries(arg, rows));
        let Kind::Subquery(own) = &mut expr.kind else { return };
        let (outer, is_volatile) =
            (own.outer_columns(), own.rel.is_volatile() || own.value.is_volatile());
        let (kind, rel, mut value) =
            (own.kind, std::mem::take(&mut own.rel), std::mem::take(&mut own.value));
        let mut probe = None;
        if kind == SubqueryKind::Any
            && value.kind == Kind::Compare(CompareOp::Eq)
            && outer.is_empty()
            && value.args[0].columns().is_empty()
        {
            let (right, left) = (value.args.remove(1), value.args.remove(0));
            (probe, value) = (Some(left), right);
        }
        let want = Want { order: Vec::new(), rows: (kind == SubqueryKind::Exists).then_some(1.0) };
        let repeats = !outer.is_empty() || probe.is_none() && !expr.args.is_empty();
        let times = if repeats { rows.max(2.0) } else { 0.0 };
        let plan = self
            .repeated(times, |planner| planner.finished(rel, &want, vec![&mut value], Cols::new()));
        let plan = if outer.is_empty() && repeats { kept(plan) } else { plan };
        expr.kind = Kind::Planned(self.subplans.len(), outer.into_iter().collect());
        self.subplans.push(Subplan { kind, plan, value, probe, is_volatile });
    }

    /// Whether running a plan again from its start has no effect and gives the same rows.
    fn is_pure(&self, plan: &Plan) -> bool {
        let is_volatile = |part: &Expr| match part.kind {
            Kind::Planned(place, _) => self.subplans[place].is_volatile,
            _ => false,
        };
        let mut is_pure = true;
        plan.visit(&mut |node| {
            is_pure &= !matches!(node, Node::Op(Op::Lock(_) | Op::Input(_)));
            is_pure &= !node
                .exprs()
                .into_iter()
                .any(|expr| expr.is_volatile() || expr.contains(&is_volatile));
        });
        is_pure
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
        let is_root = runs && !is_within && self.is_pure(plan);
        plan.inputs
            .iter_mut()
            .for_each(|input| self.mark_batches(input, is_root || is_within && runs));
        if is_root {
            let outer = Plan {
                node: Node::Gate(Vec::new()),
                inputs: Vec::new(),
                live: plan.live.clone(),
                returned: Default::default(),
                ..*plan
            };
            let inner = std::mem::replace(plan, outer);
            plan.node = Node::Batch(Arc::new(inner));
        }
    }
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
        modify.actions.iter().filter(|own| matches!(own.effect, Effect::Update | Effect::Delete))
    };
    let strength = changing().map(|action| strength_of(&modify.table, action)).max();
    let (key, applies) = (
        Expr::column(modify.key, PgType::Bytea),
        Expr::any(changing().map(|own| own.condition.clone()).collect()),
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
    let passes = !matches!(
        plan.node,
        Node::Op(Op::Aggregate { .. } | Op::SetOperation(..) | Op::Recursive { .. })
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
