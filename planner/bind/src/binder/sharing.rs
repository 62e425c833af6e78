//! Values that an expression reads several times.

use quorate_functions::row_ids::CTID;
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use crate::tree::{Expr, Kind, Scope};

/// Builds an expression that reads some values several times, and evaluates each once.
pub(super) fn share(
    values: Vec<Expr>,
    body: impl FnOnce(Vec<Expr>) -> SqlResult<Expr>,
) -> SqlResult<Expr> {
    let mut args = Vec::new();
    let operands = values.into_iter().map(|value| as_operand(value, &mut args)).collect();
    let body = body(operands)?;
    if args.is_empty() {
        return Ok(body);
    }
    let ty = body.ty;
    args.push(body);
    Ok(Expr::new(Kind::Let(Scope::Construct), ty, args))
}

/// [`share`] for the left side of `IN`, which PostgreSQL evaluates for each item that it does not
/// put into one array.
pub(super) fn share_unless_volatile(
    value: Expr,
    body: impl FnOnce(&Expr) -> SqlResult<Expr>,
) -> SqlResult<Expr> {
    if value.is_volatile() && !is_large(&value) {
        body(&value)
    } else {
        share(vec![value], |all| body(&all[0]))
    }
}

fn is_large(value: &Expr) -> bool {
    let parts = std::cell::Cell::new(0);
    value.contains(&|part| {
        parts.set(parts.get() + 1);
        parts.get() > 8 || matches!(part.kind, Kind::Operand(..) | Kind::Subquery(_))
    })
}

/// A small pure expression is repeated instead, so that it can still match an index.
pub(super) fn is_repeated(value: &Expr) -> bool {
    value.ty == PgType::Unknown || !is_large(value) && !value.is_volatile()
}

fn as_operand(value: Expr, args: &mut Vec<Expr>) -> Expr {
    if is_repeated(&value) { value } else { operand_for(value, args) }
}

/// Adds a value to the arguments of a construct, and returns the operand that reads it. A
/// collation around the value moves to the operand, and a `ctid` is passed as its two parts.
pub(super) fn operand_for(mut value: Expr, args: &mut Vec<Expr>) -> Expr {
    if matches!(value.kind, Kind::Collate(_)) || value.calls(CTID) {
        value.args.iter_mut().for_each(|part| *part = operand_for(std::mem::take(part), args));
        return value;
    }
    let operand = Expr::new(Kind::Operand(Scope::Construct, args.len()), value.ty, Vec::new());
    args.push(value);
    operand
}
