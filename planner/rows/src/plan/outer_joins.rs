//! Left joins whose filters leave only the rows without a match, or only those with one.

use quorate_bind::tree::{Col, Cols, Expr, JoinKind, Kind, Op, Rel};

use super::pushdown::rejects_nulls;

/// Whether a column of a relation is one of a table that has no NULL there.
fn is_never_null(mut rel: &Rel, col: Col) -> bool {
    while matches!(rel.op, Op::Compute(_) | Op::Filter(_) | Op::Barrier) {
        rel = &rel.inputs[0];
    }
    let Op::Table(table) = &rel.op else { return false };
    let found = table.columns.iter().find(|(_, known)| *known == col);
    found.and_then(|(place, _)| table.def.columns.get(*place)).is_some_and(|def| !def.nullable)
}

/// Makes an anti join of the left join that leaves a column NULL exactly where it finds no match.
/// Returns whether there is one. None of its right columns may be among those that are `read`.
#[recursive::recursive]
fn drop_matches(rel: &mut Rel, col: Col, mut read: Cols) -> bool {
    let (Op::Join(kind, on), [left, right]) = (&mut rel.op, &mut rel.inputs[..]) else {
        return false;
    };
    let of_right = right.defined();
    let (input, other) = match kind {
        JoinKind::Full => return false,
        _ if !of_right.contains(&col) => (left, right),
        JoinKind::Inner => (right, left),
        _ => {
            let is_set = on.iter().any(|one| rejects_nulls(one, &Cols::from([col])));
            let is_anti = (is_set || is_never_null(right, col)) && read.is_disjoint(&of_right);
            if is_anti {
                *kind = JoinKind::Anti;
            }
            return is_anti;
        }
    };
    on.iter().for_each(|one| one.add_columns(&mut read));
    other.add_used(&mut read);
    drop_matches(input, col, read)
}

/// Replaces each `IS NULL` of a filter that asks for the rows without a match by an anti join. The
/// columns `needed` are read above the filter.
pub(super) fn make_anti_joins(filter: &mut Rel, needed: &Cols) {
    let tested = |one: &Expr| one.args.first().filter(|_| one.kind == Kind::IsNull)?.as_column();
    let (Op::Filter(conditions), [input]) = (&mut filter.op, &mut filter.inputs[..]) else {
        return;
    };
    let is_candidate = matches!(input.op, Op::Join(..))
        && conditions.iter().any(|one| one.contains(&|part| tested(part).is_some()));
    if !is_candidate || input.is_volatile() || conditions.iter().any(Expr::is_volatile) {
        return;
    }
    *conditions = conditions.drain(..).flat_map(Expr::conjuncts).collect();
    for place in (0..conditions.len()).rev() {
        let Some(col) = tested(&conditions[place]) else { continue };
        let test = conditions.remove(place);
        let mut read = needed.clone();
        conditions.iter().for_each(|other| other.add_columns(&mut read));
        if !drop_matches(input, col, read) {
            conditions.insert(place, test);
        }
    }
    if conditions.is_empty() {
        *filter = filter.inputs.remove(0);
    }
}

/// Makes inner joins of the left joins in a relation whose rows without a match fail a condition.
#[recursive::recursive]
pub(super) fn make_inner_joins(rel: &mut Rel, conditions: &[Expr]) {
    let (Op::Join(kind, _), [left, right]) = (&mut rel.op, &mut rel.inputs[..]) else { return };
    if *kind == JoinKind::Full || conditions.is_empty() {
        return;
    }
    if *kind == JoinKind::Left {
        let of_right = right.defined();
        if conditions.iter().any(|one| rejects_nulls(one, &of_right)) {
            *kind = JoinKind::Inner;
        }
    }
    make_inner_joins(left, conditions);
    if *kind == JoinKind::Inner {
        make_inner_joins(right, conditions);
    }
}
