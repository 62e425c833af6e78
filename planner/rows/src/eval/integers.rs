//! The arithmetic of integers, which is frequent enough to skip the call of a function.

use quorate_bind::tree::{Expr, Function, Kind};
use quorate_types::PgType;
use quorate_types::keyenc::Datum;

#[derive(Clone, Copy)]
enum Operator {
    Add,
    Subtract,
    Multiply,
}

/// An operation on two integers.
#[derive(Clone, Copy)]
pub(super) struct Arithmetic {
    operator: Operator,
    /// The largest value of the result's type.
    max: i64,
}

fn max_of(ty: PgType) -> Option<i64> {
    match ty {
        PgType::Int2 => Some(i16::MAX.into()),
        PgType::Int4 => Some(i32::MAX.into()),
        PgType::Int8 => Some(i64::MAX),
        _ => None,
    }
}

/// The operand of a cast to a wider integer, whose value it keeps.
pub(super) fn widened(expr: &Expr) -> Option<&Expr> {
    let (Kind::Cast { .. }, [operand]) = (&expr.kind, expr.args.as_slice()) else { return None };
    (max_of(operand.ty)? <= max_of(expr.ty)?).then_some(operand)
}

impl Arithmetic {
    /// The operation of a call, if it is one.
    pub fn of(function: Function, call: &Expr) -> Option<Self> {
        let operator = match function.0.name {
            "pg_add" => Operator::Add,
            "pg_sub" => Operator::Subtract,
            "pg_mul" => Operator::Multiply,
            _ => return None,
        };
        let [left, right] = call.args.as_slice() else { return None };
        max_of(left.ty).and(max_of(right.ty)).and(max_of(call.ty)).map(|max| Self { operator, max })
    }

    /// The result; `None` for NULL and for an overflow, which the function then handles.
    #[inline]
    pub fn apply(self, left: &Datum<'_>, right: &Datum<'_>) -> Option<i64> {
        let (Datum::Int(left), Datum::Int(right)) = (left, right) else { return None };
        let result = match self.operator {
            Operator::Add => left.checked_add(*right),
            Operator::Subtract => left.checked_sub(*right),
            Operator::Multiply => left.checked_mul(*right),
        };
        result.filter(|result| (-self.max - 1..=self.max).contains(result))
    }
}
