//! `percentile_cont(0.5) WITHIN GROUP (ORDER BY x)` and its kin, as functions of an array of the
//! values in their order.

use quorate_functions::aggregates;
use quorate_functions::arrays::ordered::{CONTINUOUS, DISCRETE, MODE};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Value,
};

use super::rewrite::{element, function};

fn is_one(call: &Function) -> Option<String> {
    let name = call.name.to_string().to_lowercase();
    [MODE, CONTINUOUS, DISCRETE].contains(&name.as_str()).then_some(name)
}

/// What PostgreSQL says of a call as it is written.
pub(super) fn check(call: &Function) -> SqlResult<()> {
    let Some(name) = is_one(call) else { return Ok(()) };
    let count = match &call.args {
        FunctionArguments::List(list) => list.args.len(),
        _ => 0,
    };
    // With fewer arguments there is no such function.
    if call.within_group.is_empty() && (name == MODE || count > 1) {
        let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if call.over.is_some() {
        let message = format!("OVER is not supported for ordered-set aggregate {name}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let untyped = |value: &Value| matches!(value, Value::SingleQuotedString(_) | Value::Null);
    match call.within_group.as_slice() {
        [order] if name != CONTINUOUS => match &order.expr {
            Expr::Value(value) if untyped(&value.value) => Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                "could not determine polymorphic type because input has type unknown",
            )),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

/// What an aggregate is not ordered by: a number is a value there, no place in a select list.
pub(super) fn without_constants(call: &mut Function) {
    if !aggregates::is_one(&call.name.to_string().to_lowercase()) {
        return;
    }
    let FunctionArguments::List(list) = &mut call.args else { return };
    list.clauses.retain_mut(|clause| match clause {
        FunctionArgumentClause::OrderBy(orders) => {
            orders.retain(|order| !is_number(&order.expr));
            !orders.is_empty()
        }
        _ => true,
    });
}

fn is_number(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Number(..)))
}

/// Brings the values into an array, behind the other arguments.
pub(super) fn as_array(call: &mut Function) {
    let ([order], Some(_)) = (call.within_group.as_slice(), is_one(call)) else { return };
    let value = match &order.expr {
        // It may be an array.
        Expr::Value(own) if matches!(own.value, Value::Placeholder(_)) => {
            function("pg_element", vec![order.expr.clone()])
        }
        other => element(other.clone()),
    };
    let mut list = function("array_agg", vec![value]);
    if let Expr::Function(list) = &mut list {
        if let (FunctionArguments::List(args), false) = (&mut list.args, is_number(&order.expr)) {
            args.clauses.push(FunctionArgumentClause::OrderBy(vec![order.clone()]));
        }
        list.filter = call.filter.take();
    }
    if let FunctionArguments::List(args) = &mut call.args {
        args.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(list)));
        call.within_group.clear();
    }
}
