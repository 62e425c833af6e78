//! A tree of joins as a list of relations and conditions, which can be joined in many orders.
//!
//! The right side of a left, semi or anti join keeps its kind and its conditions. It can be added
//! to any set of relations that has all those which these conditions read.

use quorate_bind::tree::{Cols, CompareOp, Expr, JoinKind, Kind, Op, Rel};

use super::pushdown::{push, reads_any};

/// A set of relations, by their places.
pub(super) type Set = u64;

/// A relation of a join.
pub(super) struct Side {
    pub rel: Rel,
    /// How it is joined to those before it.
    pub kind: JoinKind,
    pub columns: Cols,
    /// The columns that it reads of other relations, or of enclosing queries.
    pub outer: Cols,
    /// The relations that it reads.
    pub lateral: Set,
    /// The relations that must be joined before it.
    pub requires: Set,
}

/// A condition of a join, or of a filter above it.
pub(super) struct Condition {
    pub expr: Expr,
    /// The relation whose left, semi or anti join has the condition.
    pub owner: Option<usize>,
    /// The relations that must be joined before it can be tested.
    pub sides: Set,
    /// The relations for whose hash table it gives a key.
    pub keyed: Set,
    /// What the relations test by themselves because of this condition.
    pub implied: Vec<Expr>,
    pub has_subquery: bool,
}

#[derive(Default)]
pub(super) struct Graph {
    pub sides: Vec<Side>,
    pub conditions: Vec<Condition>,
}

impl Graph {
    /// The graph of a join that is not a full one, and of conditions on its rows.
    pub fn new(rel: Rel, conditions: Vec<Expr>) -> Self {
        let mut graph = Self::default();
        graph.split(rel, &mut (Set::BITS - 2));
        graph.add_conditions(conditions, None);
        for place in 0..graph.sides.len() {
            let lateral = graph.reading(&graph.sides[place].outer);
            (graph.sides[place].lateral, graph.sides[place].requires) = (lateral, lateral);
        }
        for place in 0..graph.conditions.len() {
            graph.complete(place);
            graph.restrict_sides(place);
        }
        graph
    }

    pub fn all(&self) -> Set {
        (1 << self.sides.len()) - 1
    }

    /// The relations that have any of some columns.
    fn reading(&self, columns: &Cols) -> Set {
        let has = |(_, side): &(usize, &Side)| !side.columns.is_disjoint(columns);
        self.sides.iter().enumerate().filter(has).map(|(place, _)| 1 << place).sum()
    }

    fn complete(&mut self, place: usize) {
        let Condition { expr, owner, has_subquery, .. } = &self.conditions[place];
        let (mut sides, mut keyed) = (self.reading(&expr.columns()), 0);
        if expr.kind == Kind::Compare(CompareOp::Eq) && !has_subquery {
            let [a, b] = [0, 1].map(|at| self.reading(&expr.args[at].columns()));
            let keys = [a, b].into_iter().filter(|sides| sides.count_ones() == 1 && a & b == 0);
            keyed = keys.sum();
        }
        let is_outer =
            |at: u32| self.sides.get(at as usize).is_some_and(|side| side.kind != JoinKind::Inner);
        match *owner {
            Some(owner) => {
                self.sides[owner].requires |= sides & !(1 << owner);
                sides |= 1 << owner;
            }
            // What was too costly to go to its table is tested last.
            None if sides.count_ones() < 2
                && (*has_subquery || !is_outer(sides.trailing_zeros())) =>
            {
                sides = self.all()
            }
            None => {}
        }
        (self.conditions[place].sides, self.conditions[place].keyed) = (sides, keyed);
    }

    /// Gives each relation what an `OR` over several of them implies for it alone.
    fn restrict_sides(&mut self, place: usize) {
        let Condition { expr, owner, sides, implied, .. } = &mut self.conditions[place];
        if expr.kind != Kind::Or || sides.count_ones() < 2 {
            return;
        }
        for (at, side) in self.sides.iter_mut().enumerate() {
            let is_filtered = owner.map_or(side.kind == JoinKind::Inner, |owner| owner == at);
            let of_side = |branch: &Expr| {
                let mut tests = branch.clone().conjuncts();
                tests.retain(|test| is_plain_test(test, &side.columns));
                (!tests.is_empty()).then(|| Expr::all(tests))
            };
            if is_filtered && let Some(branches) = expr.args.iter().map(of_side).collect() {
                let test = Expr::any(branches);
                side.rel = push(std::mem::take(&mut side.rel), vec![test.clone()]);
                implied.push(test);
            }
        }
    }

    fn add_conditions(&mut self, all: Vec<Expr>, owner: Option<usize>) {
        let condition = |expr: Expr| Condition {
            has_subquery: expr.has_subquery(),
            expr,
            owner,
            sides: 0,
            keyed: 0,
            implied: Vec::new(),
        };
        self.conditions.extend(all.into_iter().map(condition));
    }

    fn add_side(&mut self, rel: Rel, kind: JoinKind) {
        let (columns, outer) = (rel.defined(), rel.outer_columns());
        self.sides.push(Side { rel, kind, columns, outer, lateral: 0, requires: 0 });
    }

    /// Adds the inputs of a join. `budget` is the number of joins that may still be taken apart.
    #[recursive::recursive]
    fn split(&mut self, mut rel: Rel, budget: &mut u32) {
        let is_fixed = is_fixed(&rel);
        let (Op::Join(kind, on), Some(right), Some(left)) =
            (rel.op, rel.inputs.pop(), rel.inputs.pop())
        else {
            unreachable!("a join has two inputs")
        };
        *budget -= 1;
        if is_fixed {
            self.add_side(left, JoinKind::Inner)
        } else {
            self.add(left, budget)
        }
        if kind == JoinKind::Inner {
            self.add(right, budget)
        } else {
            self.add_side(right, kind)
        }
        self.add_conditions(on, (kind != JoinKind::Inner).then(|| self.sides.len() - 1));
    }

    fn add(&mut self, mut rel: Rel, budget: &mut u32) {
        let splits = |rel: &Rel| *budget > 0 && matches!(rel.op, Op::Join(..)) && !is_fixed(rel);
        match &rel.op {
            Op::Filter(all) if splits(&rel.inputs[0]) && are_movable(all, &rel.inputs[0]) => {
                let all = all.clone();
                self.split(rel.inputs.remove(0), budget);
                self.add_conditions(all, None);
            }
            _ if splits(&rel) => self.split(rel, budget),
            _ => self.add_side(rel, JoinKind::Inner),
        }
    }
}

/// Whether a condition compares only some columns with fixed values, and so cannot fail.
fn is_plain_test(test: &Expr, columns: &Cols) -> bool {
    let is_plain = |arg: &Expr| match arg.kind {
        Kind::Column(col) => columns.contains(&col),
        _ => matches!(arg.kind, Kind::Const(_) | Kind::Param(_)),
    };
    matches!(test.kind, Kind::Compare(_) | Kind::In | Kind::IsNull)
        && test.args.iter().all(is_plain)
        && reads_any(test, columns)
}

/// A condition that reads none of a relation's columns gates it, and stays.
fn are_movable(conditions: &[Expr], rel: &Rel) -> bool {
    let defined = rel.defined();
    conditions.iter().all(|one| !one.is_volatile() && reads_any(one, &defined))
}

/// Whether a join must see exactly the left rows that the query gives it.
fn is_fixed(rel: &Rel) -> bool {
    match &rel.op {
        Op::Join(JoinKind::Inner, _) => false,
        Op::Join(kind, on) => {
            let right = &rel.inputs[1];
            *kind == JoinKind::Full
                || on.iter().any(Expr::is_volatile)
                || right.is_volatile() && !right.outer_columns().is_empty()
        }
        _ => false,
    }
}
