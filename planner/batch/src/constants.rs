//! Prepares expressions for one execution: parameters and outer columns become constants.

use datafusion::logical_expr::Operator;
use quorate_bind::tree::{Cols, CompareOp, Expr, Kind};
use quorate_functions::arrays::elements;
use quorate_rows::{Formula, Frame, Slot};
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::datetime::DAY;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::nearest;
use quorate_types::value::exact;

use crate::values::is_ordinary;

pub fn operator(op: CompareOp) -> Operator {
    [Operator::Eq, Operator::NotEq, Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq]
        [op as usize]
}

/// Whether an expression can be evaluated without the session and the rest of the plan.
pub fn is_detached(expr: &Expr) -> bool {
    !expr.has_subquery() && !expr.needs_session() && !expr.is_volatile()
}

/// Whether evaluating an expression for a row that does not need it could raise an error.
pub fn can_fail(expr: &Expr) -> bool {
    expr.contains(&|part| {
        matches!(&part.kind, Kind::Cast { .. } | Kind::Variadic(_))
            || matches!(&part.kind, Kind::Call(function) if function.0.name != "like")
    })
}

/// An expression over the `defined` columns, with constants for all else that it reads.
pub fn with_constants(expr: &Expr, defined: &Cols, frame: &Frame) -> SqlResult<Expr> {
    let (mut expr, session) = (expr.clone(), &frame.run()?.session);
    expr.replace(&mut |part| {
        let value = match part.kind {
            Kind::Column(col) if !defined.contains(&col) => frame[Slot::from(col)].clone(),
            Kind::Param(place) => frame.param(place).clone(),
            Kind::Session(which) => session.value(which),
            _ => return None,
        };
        Some(Expr::constant(value, part.ty))
    });
    fold(&mut expr);
    Ok(expr)
}

/// An error is left for the rows that reach its expression.
#[recursive::recursive]
fn fold(expr: &mut Expr) {
    expr.args.iter_mut().for_each(fold);
    let is_constant = !expr.args.is_empty() && expr.args.iter().all(|arg| arg.as_const().is_some());
    if is_constant
        && is_detached(expr)
        && let Ok(value) = Formula::new(expr, 0).and_then(|mut formula| formula.value().cloned())
    {
        *expr = Expr::constant(value, expr.ty);
    }
    if let (Kind::AnyElement(CompareOp::Eq), [value, Expr { kind: Kind::Const(array), ty, .. }]) =
        (&expr.kind, expr.args.as_slice())
        && let Some(element) = element_of(*ty).filter(|_| !array.is_null() && is_ordinary(value.ty))
        && let Some(items) = elements(array, element).ok().filter(|items| !items.is_empty())
    {
        expr.kind = Kind::In;
        expr.args.splice(1.., items.into_iter().map(|item| Expr::constant(item, element)));
    }
    compare_as_dates(expr);
    if matches!(expr.kind, Kind::Compare(_) | Kind::In)
        && let Some(ty) = expr.args.iter().find(|arg| arg.as_const().is_none()).map(|arg| arg.ty)
    {
        expr.args.iter_mut().for_each(|arg| retype(arg, ty));
    }
}

/// Compares a date with a constant midnight without a cast, so that the comparison can travel.
/// As in PostgreSQL, a date beyond the last timestamp then raises no error.
fn compare_as_dates(expr: &mut Expr) -> Option<()> {
    let (Kind::Compare(_), [a, b]) = (&expr.kind, expr.args.as_mut_slice()) else { return None };
    let (cast, midnight) = if b.as_const().is_some() { (a, b) } else { (b, a) };
    let micros = midnight.as_const()?.int().ok().filter(|micros| micros % DAY == 0)?;
    let date = cast.args.first().filter(|date| date.ty == PgType::Date)?.clone();
    (matches!(cast.kind, Kind::Cast { .. }) && cast.ty == PgType::Timestamp).then(|| {
        *cast = date;
        *midnight = Expr::constant(Datum::Int(micros / DAY), PgType::Date);
    })
}

/// Gives a constant number the type of what it is compared with, if that keeps its value.
fn retype(number: &mut Expr, ty: PgType) {
    let is_exact = |ty: PgType| ty.is_integer() || matches!(ty, PgType::Numeric(_));
    let converted = |value: &Datum<'_>| {
        let wanted = exact(value, number.ty).ok()?;
        nearest(&wanted, ty)
            .filter(|value| exact(value, ty).is_ok_and(|numeric| numeric.compare(&wanted).is_eq()))
    };
    if let Some(value) =
        number.as_const().filter(|_| is_exact(ty) && is_exact(number.ty)).and_then(converted)
    {
        *number = Expr::constant(value, ty);
    }
}
