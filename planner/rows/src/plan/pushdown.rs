//! Moves conditions as close to the tables as their meaning permits.
//!
//! A volatile condition stays where it is written. A subquery that gives one value for all rows
//! moves like a parameter. A condition with any other subquery stays above the joins, and becomes a
//! semi join or an anti join there if it can.

use quorate_bind::tree::{
    Col, Cols, CompareOp, Expr, JoinKind, Kind, Op, Rel, Scope, SetOperator, SubqueryKind,
};
use quorate_types::keyenc::Datum;

use super::outer_joins::make_inner_joins;

/// Parts from which on an expression is not copied into a condition.
const COPIED_PARTS_MAX: usize = 200;

pub(super) fn reads_any(expr: &Expr, columns: &Cols) -> bool {
    !expr.columns().is_disjoint(columns)
}

/// Whether a condition has a subquery that is more than one value for the whole statement.
fn is_costly(condition: &Expr) -> bool {
    condition.contains(&|part| match &part.kind {
        Kind::Subquery(subquery) => {
            !matches!(subquery.kind, SubqueryKind::Scalar | SubqueryKind::Array)
                || !subquery.outer_columns().is_empty()
        }
        _ => false,
    })
}

fn may_move(condition: &Expr) -> bool {
    !condition.is_volatile() && !is_costly(condition)
}

/// Whether a condition reads text of some columns as another type, which fails for some rows.
/// Queries guard such a cast by other conditions.
pub(super) fn parses_text(condition: &Expr, columns: &Cols) -> bool {
    condition.contains(&|part| {
        matches!(part.kind, Kind::Cast { .. })
            && part.args[0].ty.is_string()
            && !part.ty.is_string()
            && reads_any(part, columns)
    })
}

/// A condition over the expressions that some columns stand for; `None` if it cannot be.
pub(super) fn substituted<'e>(
    condition: &Expr,
    value_of: impl Fn(Col) -> Option<&'e Expr>,
) -> Option<Expr> {
    let (mut new, parts) = (condition.clone(), std::cell::Cell::new(0));
    let is_large =
        |value: &Expr| value.contains(&|_| parts.replace(parts.get() + 1) > COPIED_PARTS_MAX);
    let mut fits = true;
    new.replace(&mut |part| {
        let value = value_of(part.as_column()?)?;
        fits &= !value.is_volatile() && !value.has_subquery() && !is_large(value);
        // The column's type tells a function how to read a text or a number with limits.
        fits.then(|| value.clone())
    });
    fits.then_some(new)
}

/// Whether an expression is NULL whenever all of some columns are.
#[recursive::recursive]
fn is_null_with(expr: &Expr, columns: &Cols) -> bool {
    let any = || expr.args.iter().any(|arg| is_null_with(arg, columns));
    match &expr.kind {
        Kind::Column(col) => columns.contains(col),
        Kind::Call(function) => function.0.is_strict && any(),
        Kind::Cast { .. } | Kind::Compare(_) | Kind::Not | Kind::Field(_) => any(),
        Kind::In => is_null_with(&expr.args[0], columns),
        _ => false,
    }
}

/// Whether a condition cannot be true where an outer join has set some columns to NULL.
#[recursive::recursive]
pub(super) fn rejects_nulls(condition: &Expr, columns: &Cols) -> bool {
    match (&condition.kind, condition.args.as_slice()) {
        (Kind::And, args) => args.iter().any(|arg| rejects_nulls(arg, columns)),
        (Kind::Or, args) => args.iter().all(|arg| rejects_nulls(arg, columns)),
        (Kind::Not, [test]) if test.kind == Kind::IsNull => is_null_with(&test.args[0], columns),
        (Kind::AnyElement(_), [value, _]) => is_null_with(value, columns),
        _ => is_null_with(condition, columns),
    }
}

/// The rows of a relation for which all conditions hold.
#[recursive::recursive]
pub(super) fn push(mut rel: Rel, conditions: Vec<Expr>) -> Rel {
    let mut conditions: Vec<Expr> = conditions.into_iter().flat_map(Expr::conjuncts).collect();
    if let Op::Filter(filter) = &mut rel.op {
        // A volatile condition sees the rows that it would see without those from above.
        if filter.iter().any(Expr::is_volatile) && !conditions.is_empty() {
            return stop(push(rel, Vec::new()), conditions);
        }
        let all = [std::mem::take(filter), conditions].concat();
        return push(rel.inputs.remove(0), all);
    }
    if rel.op == Op::Barrier {
        return super::barriers::push_through(rel.inputs.remove(0), conditions);
    }
    let defined = if conditions.is_empty() { Cols::new() } else { rel.defined() };
    let mut above = Vec::new();
    above.extend(conditions.extract_if(.., |expr| !may_move(expr) || !reads_any(expr, &defined)));
    if matches!(rel.op, Op::Join(..)) {
        return stop(join(rel, conditions), above);
    }
    let lists = passed(&rel.op, &mut conditions, &defined)
        .into_iter()
        .chain(std::iter::repeat_with(Vec::new));
    rel.inputs = rel.inputs.into_iter().zip(lists).map(|(input, list)| push(input, list)).collect();
    conditions.append(&mut above);
    stop(rel, conditions)
}

/// Takes the conditions that an operator's inputs can test, and returns them for each input.
fn passed(op: &Op, conditions: &mut Vec<Expr>, defined: &Cols) -> Vec<Vec<Expr>> {
    let mut below = |rewrite: &dyn Fn(&Expr) -> Option<Expr>| {
        let mut moved = Vec::new();
        let mut stay = Vec::new();
        for condition in std::mem::take(conditions) {
            match rewrite(&condition) {
                Some(new) => moved.push(new),
                None => stay.push(condition),
            }
        }
        *conditions = stay;
        moved
    };
    let only_of = |keys: &[Expr], expr: &Expr| {
        let is_key = |col: &Col| {
            !defined.contains(col)
                || keys.iter().any(|key| {
                    key.as_column() == Some(*col)
                        && quorate_types::order::equals_are_identical(key.ty)
                })
        };
        expr.columns().iter().all(is_key).then(|| expr.clone())
    };
    match op {
        Op::Sort(_) | Op::Lock(_) => vec![below(&|condition| Some(condition.clone()))],
        Op::Compute(values) if !values.iter().any(|(_, value)| value.is_volatile()) => {
            let value_of =
                |col| values.iter().find(|(known, _)| *known == col).map(|(_, value)| value);
            vec![below(&|condition| {
                substituted(condition, value_of)
                    .filter(|new| !new.columns().iter().any(|col| value_of(*col).is_some()))
            })]
        }
        Op::Compute(values) => vec![below(&|condition| {
            Some(condition.clone())
                .filter(|expr| !values.iter().any(|(col, _)| expr.columns().contains(col)))
        })],
        Op::Distinct(keys) => vec![below(&|condition| only_of(keys, condition))],
        Op::Window(window, _) => vec![below(&|condition| only_of(&window.partition, condition))],
        Op::Aggregate { keys, sets: None, .. } => {
            let columns: Vec<Expr> =
                keys.iter().map(|(col, key)| Expr::column(*col, key.ty)).collect();
            let value_of =
                |col| keys.iter().find(|(known, _)| *known == col).map(|(_, value)| value);
            vec![below(&|condition| substituted(&only_of(&columns, condition)?, value_of))]
        }
        Op::SetOperation(SetOperator::Append, columns, lists) => {
            let within = |list: &[Expr], expr: &Expr| {
                substituted(expr, |col| {
                    columns.iter().position(|known| *known == col).map(|place| &list[place])
                })
            };
            let moved = below(&|condition| {
                lists
                    .iter()
                    .all(|list| within(list, condition).is_some())
                    .then(|| condition.clone())
            });
            lists
                .iter()
                .map(|list| moved.iter().filter_map(|expr| within(list, expr)).collect())
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Applies conditions here: the plain ones first, then those that are joins, then the others.
pub(super) fn stop(rel: Rel, conditions: Vec<Expr>) -> Rel {
    let (costly, plain): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(is_costly);
    let is_constant = |expr: &Expr| {
        let is_exists = |part: &Expr| match &part.kind {
            Kind::Subquery(subquery) => subquery.kind == SubqueryKind::Exists,
            _ => false,
        };
        !expr.is_volatile() && expr.columns().is_empty() && expr.contains(&is_exists)
    };
    let mut joins = Vec::new();
    let mut rest = Vec::new();
    for test in costly {
        match if is_constant(&test) { Err(test) } else { as_join(test, &rel) } {
            Ok(join) => joins.push(join),
            Err(condition) => rest.push(condition),
        }
    }
    let (volatile, mut plain): (Vec<Expr>, Vec<Expr>) =
        plain.into_iter().partition(Expr::is_volatile);
    rest.extend(volatile);
    // As in PostgreSQL, the conditions with the fewest calls are tested first.
    plain.sort_by_cached_key(|condition| {
        let is_last = condition.has_subquery() && parses_text(condition, &condition.columns());
        (is_last, calls_in(condition))
    });
    if joins.is_empty() {
        plain.append(&mut rest);
    }
    let mut rel = with_filter(rel, plain);
    for (kind, right, on) in joins {
        rel = join(Rel { op: Op::Join(kind, on), inputs: vec![rel, right] }, Vec::new());
    }
    with_filter(rel, rest)
}

#[recursive::recursive]
fn calls_in(expr: &Expr) -> usize {
    let is_call = matches!(
        expr.kind,
        Kind::Call(_)
            | Kind::Variadic(_)
            | Kind::Routine(_)
            | Kind::Cast { .. }
            | Kind::Compare(_)
            | Kind::In
            | Kind::AnyElement(_)
            | Kind::SomeElement
    );
    usize::from(is_call) + expr.args.iter().map(calls_in).sum::<usize>()
}

fn with_filter(mut rel: Rel, mut conditions: Vec<Expr>) -> Rel {
    match &mut rel.op {
        Op::Filter(filter) => filter.append(&mut conditions),
        _ => return rel.filter(conditions),
    }
    rel
}

/// `EXISTS`, `NOT EXISTS` or `IN` as the right side of a join with a relation.
fn as_join(condition: Expr, left: &Rel) -> Result<(JoinKind, Rel, Vec<Expr>), Expr> {
    let is_anti = condition.kind == Kind::Not;
    let test = if is_anti { &condition.args[0] } else { &condition };
    let fits = match &test.kind {
        Kind::Subquery(subquery) if subquery.kind == SubqueryKind::Exists => {
            !subquery.rel.is_volatile()
        }
        Kind::Subquery(subquery) if subquery.kind == SubqueryKind::Any && !is_anti => {
            let has_operands = subquery.value.contains(&|part| matches!(part.kind, Kind::Let(_)));
            !has_operands
                && test.args.iter().all(may_move)
                && (!subquery.rel.is_volatile() || subquery.rel.outer_columns().is_empty())
        }
        _ => false,
    };
    if !fits || !reads_any(test, &left.defined()) {
        return Err(condition);
    }
    let Expr { kind: Kind::Subquery(subquery), args, .. } = test.clone() else {
        return Err(condition);
    };
    let mut right = subquery.rel;
    let mut on = subquery.value;
    on.replace(&mut |part| {
        if let Kind::Operand(Scope::Construct, place) = part.kind {
            args.get(place).cloned()
        } else {
            None
        }
    });
    let of_left: Cols = args.iter().flat_map(Expr::columns).collect();
    let compared = &on.columns() - &of_left;
    let keeps_matches = |op: &Op| match op {
        Op::Sort(_) => true,
        Op::Limit { count, offset, .. } => {
            subquery.kind == SubqueryKind::Exists
                && offset.as_const() == Some(&Datum::Null)
                && matches!(count.as_const(), Some(Datum::Int(1..)))
        }
        Op::Distinct(keys) => {
            compared.is_subset(&keys.iter().filter_map(Expr::as_column).collect())
        }
        _ => false,
    };
    while keeps_matches(&right.op) {
        right = right.inputs.remove(0);
    }
    Ok((if is_anti { JoinKind::Anti } else { JoinKind::Semi }, right, on.conjuncts()))
}

/// Takes the conditions that read the left side of a join out of the top of its right side.
#[recursive::recursive]
fn pull_up(rel: &mut Rel, left: &Cols, to: &mut Vec<Expr>) {
    match &mut rel.op {
        Op::Filter(conditions) | Op::Join(JoinKind::Inner, conditions)
            if !conditions.iter().any(Expr::is_volatile) =>
        {
            to.extend(conditions.extract_if(.., |expr| reads_any(expr, left)));
            rel.inputs.iter_mut().for_each(|input| pull_up(input, left, to));
        }
        Op::Compute(values) if values.iter().all(|(_, value)| value.is_plain()) => {
            pull_up(&mut rel.inputs[0], left, to)
        }
        _ => {}
    }
}

/// From `a = b` and `a = 1` follows `b = 1`, which may find the rows of `b`'s table.
fn implied_equalities(conditions: &[Expr], defined: &Cols) -> Vec<Expr> {
    let equalities = || {
        let pairs = conditions.iter().filter(|expr| expr.kind == Kind::Compare(CompareOp::Eq));
        pairs.flat_map(|expr| [(&expr.args[0], &expr.args[1]), (&expr.args[1], &expr.args[0])])
    };
    let is_own = |expr: &Expr| expr.as_column().is_some_and(|col| defined.contains(&col));
    let mut more = Vec::new();
    for (column, value) in
        equalities().filter(|(column, value)| is_own(column) && value.is_plain() && !is_own(value))
    {
        for (_, other) in equalities()
            .filter(|(expr, other)| *expr == column && is_own(other) && other.ty == column.ty)
        {
            let new = Expr::test(Kind::Compare(CompareOp::Eq), [other.clone(), value.clone()]);
            more.extend((!conditions.contains(&new) && !more.contains(&new)).then_some(new));
        }
    }
    more
}

fn join(mut rel: Rel, mut above: Vec<Expr>) -> Rel {
    let (Op::Join(mut kind, on), Some(mut right), Some(mut left)) =
        (rel.op, rel.inputs.pop(), rel.inputs.pop())
    else {
        unreachable!("a join has two inputs")
    };
    let mut on: Vec<Expr> = on.into_iter().flat_map(Expr::conjuncts).collect();
    let mut of_left = left.defined();
    let mut of_right = right.defined();
    let rejects = |columns: &Cols| above.iter().any(|expr| rejects_nulls(expr, columns));
    if kind == JoinKind::Full && (rejects(&of_left) || rejects(&of_right)) {
        if !rejects(&of_left) {
            (left, right, of_left, of_right) = (right, left, of_right, of_left);
        }
        kind = JoinKind::Left;
    }
    if kind == JoinKind::Left && rejects(&of_right) {
        kind = JoinKind::Inner;
    }
    if !right.outer_columns().is_disjoint(&of_left) {
        pull_up(&mut right, &of_left, &mut on);
    }
    let mut to_left = Vec::new();
    let mut to_right = Vec::new();
    if kind == JoinKind::Inner {
        on.append(&mut above);
        above.extend(on.extract_if(.., |expr| !may_move(expr)));
        on.extend(implied_equalities(&on, &(&of_left | &of_right)));
        to_left.extend(on.extract_if(.., |expr| !reads_any(expr, &of_right)));
    }
    if kind == JoinKind::Semi {
        to_left
            .extend(on.extract_if(.., |expr| !expr.is_volatile() && !reads_any(expr, &of_right)));
    }
    if matches!(kind, JoinKind::Inner | JoinKind::Semi) {
        make_inner_joins(&mut left, &on);
    }
    if kind != JoinKind::Full {
        make_inner_joins(&mut right, &on);
        // A side that runs for each left row anyway can use that row to find its own.
        let is_lateral = !right.outer_columns().is_disjoint(&of_left);
        to_left.extend(above.extract_if(.., |expr| may_move(expr) && !reads_any(expr, &of_right)));
        to_right.extend(on.extract_if(.., |expr| {
            may_move(expr)
                && (is_lateral || !reads_any(expr, &of_left))
                && reads_any(expr, &of_right)
        }));
    }
    let is_done = matches!(kind, JoinKind::Semi | JoinKind::Anti)
        && to_left.is_empty()
        && matches!(left.op, Op::Join(JoinKind::Semi | JoinKind::Anti, _));
    let inputs = vec![if is_done { left } else { push(left, to_left) }, push(right, to_right)];
    stop(Rel { op: Op::Join(kind, on), inputs }, above)
}
