//! Whether conditions imply another one, as a partial index needs to know.

use quorate_functions::cast::keeps_value;
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;

use crate::tree::{CompareOp, Expr, Kind};

/// An expression without the casts and collations that leave its parts' values as they are.
#[recursive::recursive]
pub fn bare(mut expr: Expr) -> Expr {
    expr.args = expr.args.into_iter().map(bare).collect();
    match &expr.kind {
        Kind::Collate(_) | Kind::Settings(_) => return expr.args.remove(0),
        Kind::Cast { .. } if keeps_value(expr.args[0].ty, expr.ty) => return expr.args.remove(0),
        Kind::Const(_) => expr.args.clear(),
        _ => {}
    }
    expr
}

/// Whether `wanted` is true for every row for which all of `given` are.
#[recursive::recursive]
pub fn is_implied(wanted: &Expr, given: &[Expr]) -> bool {
    match wanted.kind {
        _ if given.iter().any(|expr| implies(expr, wanted)) => true,
        Kind::And => wanted.args.iter().all(|part| is_implied(part, given)),
        Kind::Or => wanted.args.iter().any(|part| is_implied(part, given)),
        _ => false,
    }
}

fn implies(given: &Expr, wanted: &Expr) -> bool {
    match (&given.kind, &wanted.kind, wanted.args.as_slice()) {
        _ if given == wanted => true,
        (Kind::Or, ..) => {
            given.args.iter().all(|expr| is_implied(wanted, &expr.clone().conjuncts()))
        }
        (Kind::Compare(_), Kind::Not, [test]) if test.kind == Kind::IsNull => {
            given.args.contains(&test.args[0])
        }
        (Kind::In | Kind::AnyElement(_), Kind::Not, [test]) if test.kind == Kind::IsNull => {
            given.args[0] == test.args[0]
        }
        (Kind::Compare(CompareOp::Eq) | Kind::In, Kind::In, [value, items @ ..]) => {
            given.args[0] == *value && given.args[1..].iter().all(|expr| items.contains(expr))
        }
        (Kind::Compare(has), Kind::Compare(needs), [value, limit]) if given.args[0] == *value => {
            bound_implies((*has, &given.args[1]), (*needs, limit)).unwrap_or(false)
        }
        _ => false,
    }
}

/// Whether a comparison with one constant implies a comparison with another.
fn bound_implies(
    (has, bound): (CompareOp, &Expr),
    (needs, limit): (CompareOp, &Expr),
) -> Option<bool> {
    use CompareOp::{Eq, Ge, Gt, Le, Lt, Ne};
    let value = |expr: &'_ Expr| expr.as_const().filter(|value| **value != Datum::Null).cloned();
    let order = Comparator::of(bound.ty, limit.ty)?.compare(&value(bound)?, &value(limit)?).ok()?;
    Some(match (has, needs) {
        (Eq, _) | (Le, Le | Lt) | (Ge, Ge | Gt) => needs.holds(order),
        (Lt, Le | Lt | Ne) => order.is_le(),
        (Gt, Ge | Gt | Ne) => order.is_ge(),
        _ => false,
    })
}
