//! Barriers: no expression from above that can fail, or that has an effect, sees a row which the
//! relation below rejects.
//!
//! * Above the filters of one table, all conditions join its scan, behind those filters. A scan
//!   tests its conditions in order, and finding keys in an index evaluates nothing on a row. So
//!   every index stays usable.
//! * Above any other relation, only harmless conditions and sort keys pass.
//!
//! The barrier itself is no operator of the plan.

use quorate_bind::tree::{Cols, Expr, Kind, Op, Rel, SetOperator};
use quorate_functions::cast::keeps_value;
use quorate_types::PgType;

use super::pushdown::{push, reads_any, stop};

/// Whether an expression neither fails nor has an effect, whatever its operands are.
pub(super) fn is_harmless(expr: &Expr) -> bool {
    !expr.contains(&|part| match &part.kind {
        Kind::Const(_) | Kind::Column(_) | Kind::Param(_) | Kind::Session(_) | Kind::Collate(_) => {
            false
        }
        Kind::Compare(_) | Kind::Same | Kind::In | Kind::AnyElement(_) | Kind::IsNull => false,
        Kind::And | Kind::Or | Kind::Not | Kind::Case | Kind::Coalesce => false,
        Kind::Cast { .. } => {
            let from = part.args[0].ty;
            let is_widened =
                from.is_integer() && matches!(part.ty, PgType::Int8 | PgType::Numeric(None));
            !is_widened && !keeps_value(from, part.ty)
        }
        Kind::Routine(call) => !call.def.properties.is_leakproof,
        _ => true,
    })
}

/// The values that must be computed first for a condition to be harmless, such as `now() - $1` in a
/// comparison. `None` if that does not help.
fn values_of<'e>(condition: &'e Expr, columns: &Cols) -> Option<Vec<&'e Expr>> {
    if is_harmless(condition) {
        return Some(Vec::new());
    }
    let is_value = |value: &&Expr| {
        let has_routine = value.contains(&|part| matches!(part.kind, Kind::Routine(_)));
        !(reads_any(value, columns) || value.is_volatile() || value.has_subquery() || has_routine)
    };
    let values = Vec::from_iter(condition.args.iter().filter(|arg| !is_harmless(arg)));
    let compares = matches!(condition.kind, Kind::Compare(_) | Kind::In | Kind::AnyElement(_));
    (compares && values.iter().all(is_value)).then_some(values)
}

/// Whether a relation is a table under filters that its scan tests itself.
pub(super) fn is_filtered_table(mut rel: &Rel) -> bool {
    let is_correlated = |part: &Expr| match &part.kind {
        Kind::Subquery(subquery) => !subquery.outer_columns().is_empty(),
        _ => false,
    };
    loop {
        match &rel.op {
            Op::Table(_) => return true,
            Op::Barrier => {}
            Op::Filter(all)
                if !all.iter().any(|expr| expr.is_volatile() || expr.contains(&is_correlated)) => {}
            _ => return false,
        }
        rel = &rel.inputs[0];
    }
}

/// Takes such a relation apart: returns its table, and puts its conditions before the given ones.
pub(super) fn flattened(mut rel: Rel, conditions: &mut Vec<Expr>) -> Rel {
    while let Some(input) = rel.inputs.pop() {
        if let Op::Filter(earlier) = rel.op {
            conditions.splice(..0, earlier);
        }
        rel = input;
    }
    rel
}

/// The rows of a barrier over a relation for which all conditions hold.
pub(super) fn push_through(input: Rel, conditions: Vec<Expr>) -> Rel {
    let mut input = push(input, Vec::new());
    match input.op {
        Op::Table(_) | Op::Barrier => push(input, conditions),
        // These reject no row, so the barrier can stand below them.
        Op::Compute(_) | Op::Sort(_) | Op::SetOperation(SetOperator::Append, ..) => {
            input.inputs = input.inputs.into_iter().map(|rel| rel.then(Op::Barrier)).collect();
            push(input, conditions)
        }
        _ if is_filtered_table(&input) => stop(input.then(Op::Barrier), conditions),
        _ => {
            let (columns, mut below, mut above) = (input.defined(), Vec::new(), Vec::new());
            for condition in conditions {
                let passes = reads_any(&condition, &columns);
                let Some(values) = values_of(&condition, &columns).filter(|_| passes) else {
                    above.push(condition);
                    continue;
                };
                // A value fails before any row is read, and so whatever rows there are.
                let gate =
                    |value: &Expr| Expr::any(vec![value.clone().is_null(), Expr::boolean(true)]);
                above.extend(values.into_iter().map(gate));
                below.push(condition);
            }
            let input = if below.is_empty() { input } else { push(input, below) };
            stop(input.then(Op::Barrier), above)
        }
    }
}
