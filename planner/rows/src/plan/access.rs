//! The index through which a table is read, and the conditions that its keys answer.
//!
//! An index answers equalities on a prefix of its columns (single values, lists, or `= ANY` of an
//! array), and bounds on the column after them. `IS NULL` is an equality too. A part of an index
//! may be an expression, and the index may be partial if the conditions imply its predicate.

use std::sync::Arc;

use quorate_bind::implication::is_implied;
use quorate_bind::tree::{Cols, CompareOp, Expr, Kind, SortKey, Table};
use quorate_catalog::bounds::Bound;
use quorate_catalog::{ColumnId, IndexDef, IndexId, IndexState};
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::keyenc::{self, Datum};
use quorate_types::order::{Comparator, Direction};

use super::estimate::{BOUNDED, CALL, ELEMENTS, Estimator, GET, UNKNOWN_ROWS, WORK, sorting};
use super::physical::Want;
use super::pushdown::reads_any;
use super::{Access, Equal, Node, Plan, Scan};

/// Combinations of values that lists on several columns may give.
const COMBINATIONS_MAX: usize = 4096;

/// What a condition says about one part of an index.
enum Restriction {
    Equal(Equal),
    /// The side (0 for the lower one), the value, and whether it is inclusive.
    Bound(usize, Expr, bool),
    NotNull,
}

struct Chooser<'a> {
    table: &'a Table,
    /// The columns of the table.
    own: Cols,
    conditions: &'a [Expr],
    estimator: &'a Estimator<'a>,
}

/// A path through an index, with the conditions that it answers entirely.
struct Path {
    access: Access,
    answered: Vec<usize>,
    /// The share of the index's entries that it reads, and the number of keys or spans.
    share: f64,
    pieces: f64,
}

/// The cheapest scan of a table.
pub(super) fn best_scan(
    table: &Table,
    conditions: &[Expr],
    want: &Want,
    estimator: &Estimator<'_>,
) -> Plan {
    let own = table.columns.iter().map(|(_, col)| *col).chain(table.key).collect();
    let chooser = Chooser { table, own, conditions, estimator };
    let total = |plan: &Plan| match (plan.is_ordered, want.rows) {
        (true, Some(rows)) if plan.rows > rows => CALL + (plan.cost - CALL) * rows / plan.rows,
        (true, _) => plan.cost,
        (false, _) => plan.cost + sorting(plan.rows),
    };
    let plans = table.def.indexes.iter().filter_map(|index| chooser.plan(index, want));
    plans.min_by(|a, b| total(a).total_cmp(&total(b))).expect("the primary key can always be read")
}

impl Chooser<'_> {
    /// The expression that a part of an index is, if the query has it.
    fn part(&self, id: ColumnId) -> Option<Expr> {
        let def = &self.table.def;
        match def.position(id) {
            Some(place) => {
                let col = self.table.columns.iter().find(|(own, _)| *own == place)?.1;
                Some(Expr::column(col, def.columns[place].ty))
            }
            None => {
                self.table.parts.iter().find(|(own, _)| *own == id).map(|(_, part)| part.clone())
            }
        }
    }

    /// Whether a value is known before the scan starts, and can become a key of this type.
    fn is_value(&self, value: &Expr, of: PgType, ty: PgType) -> bool {
        Comparator::of(ty, of).is_some() && !reads_any(value, &self.own) && !value.is_volatile()
    }

    fn restriction(&self, condition: &Expr, part: &Expr) -> Option<Restriction> {
        let is_part = |own: &Expr| {
            own.kind == part.kind
                && own.args == part.args
                && (own.as_column().is_some() || own.ty == part.ty)
        };
        let is_value = |own: &Expr| self.is_value(own, own.ty, part.ty);
        let equal = |values: &[Expr]| Some(Restriction::Equal(Equal::Values(values.to_vec())));
        match (&condition.kind, condition.args.as_slice()) {
            (Kind::Compare(op), [left, right]) => {
                let (op, value) = match (is_part(left), is_part(right)) {
                    (true, _) if is_value(right) => (*op, right),
                    (_, true) if is_value(left) => (op.flipped(), left),
                    _ => return None,
                };
                let (side, is_inclusive) = match op {
                    CompareOp::Eq => return equal(std::slice::from_ref(value)),
                    CompareOp::Ne => return None,
                    CompareOp::Gt | CompareOp::Ge => (0, op == CompareOp::Ge),
                    CompareOp::Lt | CompareOp::Le => (1, op == CompareOp::Le),
                };
                Some(Restriction::Bound(side, value.clone(), is_inclusive))
            }
            (Kind::In, [value, items @ ..]) if is_part(value) && items.iter().all(is_value) => {
                equal(items)
            }
            (Kind::AnyElement(CompareOp::Eq), [value, array])
                if is_part(value) && self.is_value(array, element_of(array.ty)?, part.ty) =>
            {
                Some(Restriction::Equal(Equal::Elements(array.clone())))
            }
            (Kind::IsNull, [value]) if is_part(value) => Some(Restriction::Equal(Equal::Null)),
            (Kind::Not, [test]) if test.kind == Kind::IsNull && is_part(&test.args[0]) => {
                Some(Restriction::NotNull)
            }
            (Kind::Not, [value]) if is_part(value) => equal(&[Expr::boolean(false)]),
            _ if is_part(condition) => equal(&[Expr::boolean(true)]),
            _ => None,
        }
    }

    fn path(&self, index: IndexId, columns: impl IntoIterator<Item = ColumnId>) -> Path {
        let access = Access {
            index,
            equal: Vec::new(),
            bounds: Default::default(),
            not_null: false,
            is_points: false,
        };
        let (mut path, mut combinations) =
            (Path { access, answered: Vec::new(), share: 1.0, pieces: 1.0 }, 1);
        for part in columns.into_iter().map_while(|id| self.part(id)) {
            let mut found: Vec<(usize, Restriction)> = self
                .conditions
                .iter()
                .enumerate()
                .filter_map(|(place, own)| Some((place, self.restriction(own, &part)?)))
                .collect();
            let count = |own: &Restriction| match own {
                Restriction::Equal(Equal::Values(values)) => Some(values.len()),
                Restriction::Equal(Equal::Elements(_)) => Some(COMBINATIONS_MAX),
                Restriction::Equal(_) => Some(1),
                _ => None,
            };
            let counts =
                found.iter().enumerate().filter_map(|(at, (_, own))| Some((count(own)?, at)));
            let best = counts
                .filter(|(count, _)| combinations == 1 || combinations * count <= COMBINATIONS_MAX)
                .min();
            let Some((count, (place, Restriction::Equal(equal)))) =
                best.map(|(count, at)| (count, found.swap_remove(at)))
            else {
                path.add_bounds(found);
                break;
            };
            let (pieces, share) = match &equal {
                Equal::Null => (1.0, self.estimator.nulls(&part)),
                Equal::Elements(_) => (ELEMENTS, self.estimator.equal(&part)),
                _ => (count as f64, self.estimator.equal(&part)),
            };
            (combinations, path.pieces, path.share) = (
                combinations * count,
                path.pieces * pieces,
                path.share * (pieces * share).min(1.0),
            );
            path.access.equal.push(equal);
            path.answered.push(place);
        }
        path
    }

    /// `WHERE CURRENT OF` names the stored key itself.
    fn by_stored_key(&self) -> Option<Path> {
        let is_it = |own: &Expr| {
            own.kind == Kind::Compare(CompareOp::Eq)
                && own.args[0].as_column()
                    == Some(self.table.key.unwrap_or(quorate_bind::tree::Col(u32::MAX)))
        };
        let place = self.conditions.iter().position(is_it)?;
        let mut path = self.path(IndexId::PRIMARY, []);
        (path.access.equal, path.access.is_points) =
            (vec![Equal::Key(self.conditions[place].args[1].clone())], true);
        Some(Path { answered: vec![place], ..path })
    }

    fn plan(&self, index: &IndexDef, want: &Want) -> Option<Plan> {
        let (def, is_primary) = (&self.table.def, index.id == IndexId::PRIMARY);
        if !is_primary && (index.state != IndexState::Public || index.noted.is_some()) {
            return None;
        }
        let predicate =
            index.predicate.map(|id| self.part(id).filter(|own| is_implied(own, self.conditions)));
        let predicate = predicate.map_or(Some(Vec::new()), |own| own.map(Expr::conjuncts))?;
        let columns: Vec<ColumnId> = index.columns.iter().map(|part| part.column).collect();
        let mut path = self
            .by_stored_key()
            .filter(|_| is_primary)
            .unwrap_or_else(|| self.path(index.id, columns.clone()));
        let has_null = path.access.equal.iter().any(|own| matches!(own, Equal::Null));
        path.access.is_points |=
            (is_primary || index.unique) && path.access.equal.len() == columns.len() && !has_null;
        let reverse =
            self.direction(&path.access, &[columns, def.key_suffix(index)].concat(), &want.order);
        let serves = path.access.is_selective()
            || !predicate.is_empty()
            || reverse.is_some() && !want.order.is_empty();
        if !is_primary && !serves {
            return None;
        }
        let stays = |(place, own): &(usize, &Expr)| {
            !path.answered.contains(place) && !predicate.contains(own)
        };
        let filter: Vec<Expr> =
            self.conditions.iter().enumerate().filter(stays).map(|(_, own)| own.clone()).collect();
        let known = self.estimator.table_rows(self.table);
        let all = known.unwrap_or(UNKNOWN_ROWS) * self.estimator.share(&predicate, &self.own);
        // A longer prefix wins over a shorter one even where both seem to find a single row.
        let read = if path.access.is_points {
            path.pieces.min(all).max(1.0)
        } else {
            1.0 + all * path.share
        };
        let is_covering = is_primary || self.is_covered(index);
        let per_row =
            if path.access.is_points { GET } else { 1.0 } + if is_covering { 0.0 } else { GET };
        let spans = if path.access.is_points { 0.0 } else { GET * (path.pieces + 1.0) };
        let cost = CALL
            + spans
            + read * (per_row + WORK * filter.len().min(1) as f64)
            + if is_covering { 0.0 } else { WORK };
        let found = if path.access.is_points { read } else { all * path.share };
        let rows = (found * self.estimator.share(&filter, &self.own)).max(1.0);
        let (table, pruning) = (self.table.clone(), self.pruning());
        let scan = Scan {
            table,
            access: path.access,
            filter,
            reverse: reverse == Some(true),
            is_covering,
            pruning,
        };
        Some(Plan {
            is_ordered: reverse.is_some(),
            is_known: known.is_some(),
            ..Plan::new(Node::Scan(Arc::new(scan)), Vec::new(), rows, cost)
        })
    }

    /// Whether the index must be read backwards for an order; `None` if it does not have the order.
    fn direction(&self, access: &Access, columns: &[ColumnId], order: &[SortKey]) -> Option<bool> {
        let is_single = |at: usize| match access.equal.get(at) {
            Some(Equal::Values(values)) => values.len() == 1,
            own => matches!(own, Some(Equal::Null | Equal::Key(_))),
        };
        let is_part = |at: usize, key: &SortKey| {
            self.part(columns[at])
                .is_some_and(|own| own.kind == key.expr.kind && own.args == key.expr.args)
        };
        let (mut left, mut reverse) = ((0..columns.len()).filter(|at| !is_single(*at)), None);
        for key in order
            .iter()
            .filter(|key| !(0..columns.len()).any(|at| is_single(at) && is_part(at, key)))
        {
            // The index's key ends with the primary key, so no two rows tie on all of it.
            let Some(at) = left.next().filter(|at| !access.is_points || *at < access.equal.len())
            else {
                break;
            };
            let is_bounded = at < access.equal.len() || at == access.equal.len() && access.not_null;
            let has_nulls =
                !is_bounded && self.table.def.part(columns[at]).is_none_or(|own| own.nullable);
            let Direction { descending, nulls_first } = key.direction;
            if !is_part(at, key)
                || *reverse.get_or_insert(descending) != descending
                || has_nulls && nulls_first != descending
            {
                return None;
            }
        }
        Some(reverse.unwrap_or(false))
    }

    /// Whether an index's entries hold the value of every column that is read.
    fn is_covered(&self, index: &IndexDef) -> bool {
        let def = &self.table.def;
        let is_held =
            |id| index.columns.iter().chain(&def.primary().columns).any(|part| part.column == id);
        let mut columns = self.table.columns.iter().map(|(place, _)| &def.columns[*place]);
        columns.all(|own| {
            is_held(own.id) && !keyenc::is_lossy(own.ty) && !keyenc::drops_blanks(own.ty)
        })
    }

    fn pruning(&self) -> Option<Access> {
        let of = self.table.def.partition_of.as_ref().filter(|of| of.bound != Bound::Default)?;
        let access = self.path(IndexId::PRIMARY, of.columns.iter().copied()).access;
        (access.is_selective() && !access.exprs().any(Expr::has_subquery)).then_some(access)
    }
}

impl Path {
    fn add_bounds(&mut self, restrictions: Vec<(usize, Restriction)>) {
        for (place, restriction) in restrictions {
            match restriction {
                Restriction::Equal(_) => continue,
                Restriction::Bound(side, value, is_inclusive) => {
                    self.access.bounds[side].push((value, is_inclusive))
                }
                Restriction::NotNull => {}
            }
            self.access.not_null = true;
            self.answered.push(place);
        }
        self.share *= match self.access.bounds.iter().filter(|side| !side.is_empty()).count() {
            0 => 1.0,
            1 => BOUNDED,
            _ => 0.005,
        };
    }
}

/// The constant that a count is, if it is one.
pub(super) fn constant_count(count: &Expr) -> Option<f64> {
    if let Some(Datum::Int(count)) = count.as_const() { Some(*count as f64) } else { None }
}
