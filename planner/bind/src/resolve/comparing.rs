//! A form of bound trees in which a text equals itself with its casts written out. Every step keeps
//! the value of each node, and the type of each operator's result.

use quorate_functions::cast::keeps_value;
use quorate_types::PgType;
use quorate_types::text::to_text;

use crate::tree::{Body, Bound, Expr, Kind, Op, Rel};

/// A type without what only tells how its values are represented.
fn general(ty: PgType) -> PgType {
    match ty {
        PgType::Varchar(_) => PgType::Text,
        PgType::Numeric(_) => PgType::Numeric(None),
        _ => ty,
    }
}

/// Whether a cast gives every value of one type as the same value of another.
fn is_exact(from: PgType, to: PgType) -> bool {
    let holds_integers = |(digits, scale): (u8, i8)| i32::from(digits) - i32::from(scale) >= 5;
    match to {
        PgType::Numeric(None) => from.is_integer() || matches!(from, PgType::Numeric(_)),
        // The binder chooses such a type for an integer beside a `numeric`.
        PgType::Numeric(Some(size @ (_, 0))) if from.is_integer() => holds_integers(size),
        PgType::Int8 => from.is_integer(),
        _ => keeps_value(from, to),
    }
}

/// The negation of a normalized condition, moved into its comparisons.
fn negated(condition: Expr) -> Expr {
    let all = |args: Vec<Expr>| args.into_iter().map(negated).collect();
    match condition.kind {
        Kind::Compare(op) => Expr::test(Kind::Compare(op.negated()), condition.args),
        Kind::And => Expr::any(all(condition.args)),
        Kind::Or => Expr::all(all(condition.args)),
        _ => condition.negated(),
    }
}

/// The normal form of an expression.
#[recursive::recursive]
pub(crate) fn normalized(mut expr: Expr) -> Expr {
    let (from, to) = (expr.args.first().map(|arg| arg.ty), expr.ty);
    expr.args = expr.args.into_iter().map(normalized).collect();
    match &mut expr.kind {
        Kind::Settings(_) => return expr.args.remove(0),
        Kind::Cast { .. } if from.is_some_and(|from| is_exact(from, to)) => {
            return expr.args.remove(0);
        }
        // Only a modifier can cut a value short.
        Kind::Cast { is_explicit } => {
            *is_explicit &= to != to.without_modifier();
            return expr;
        }
        Kind::Const(value) if to.is_integer() || matches!(to, PgType::Numeric(_)) => {
            let digits = to_text(value, to).ok().flatten().unwrap_or_default();
            return Expr::constant(digits, PgType::Numeric(None));
        }
        Kind::Const(_) => expr.args.clear(),
        Kind::Not => return negated(expr.args.remove(0)),
        Kind::And => return Expr::all(expr.args),
        Kind::Or => return Expr::any(expr.args),
        Kind::Subquery(subquery) => {
            subquery.value = normalized(std::mem::take(&mut subquery.value));
            subquery.rel = normalized_rel(std::mem::take(&mut subquery.rel));
        }
        _ => {}
    }
    Expr { ty: general(to), ..expr }
}

/// The normal form of a relation, whose tables lose the names that the query gives them.
#[recursive::recursive]
fn normalized_rel(mut rel: Rel) -> Rel {
    rel.op.exprs_mut().into_iter().for_each(|expr| *expr = normalized(std::mem::take(expr)));
    match &mut rel.op {
        Op::Table(table) => (table.alias, table.parts) = (None, Vec::new()),
        Op::Filter(all) | Op::Join(_, all) => *all = Expr::all(std::mem::take(all)).conjuncts(),
        Op::Aggregate { calls, .. } => {
            calls.iter_mut().for_each(|(_, call)| call.ty = general(call.ty))
        }
        Op::Window(_, calls) => calls.iter_mut().for_each(|(_, call)| call.ty = general(call.ty)),
        _ => {}
    }
    Rel { op: rel.op, inputs: rel.inputs.into_iter().map(normalized_rel).collect() }
}

/// What decides the rows of a query.
pub(super) fn meaning(bound: Bound) -> Vec<(Rel, Vec<Expr>)> {
    let mut parts: Vec<_> =
        bound.ctes.into_iter().flatten().map(|cte| (cte.rel, cte.outputs)).collect();
    if let Body::Query(query) = bound.body {
        parts.push((query.rel, query.outputs));
    }
    let part = |(rel, outputs): (Rel, Vec<Expr>)| {
        (normalized_rel(rel), outputs.into_iter().map(normalized).collect())
    };
    parts.into_iter().map(part).collect()
}
