//! The comparisons whose results have changed with format 47. No word names them, so the operands
//! tell. Until the format rises, a unique index with such a comparison refuses new keys, so
//! ordinary conditions must not be mistaken for one.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::float_arrays::is_float_array;
use sqlparser::ast::{AccessExpr, BinaryOperator, DataType, Expr, Function, Subscript, Value};

use super::has_word;
use crate::expressions::{columns_in, parse, printed};
use crate::tables::TableDef;

/// Functions that make a number, a text or a truth value of a document or an array.
const SUMMARIES: [&str; 11] = [
    "array_length",
    "array_lower",
    "array_ndims",
    "array_position",
    "array_to_string",
    "array_upper",
    "cardinality",
    "jsonb_array_length",
    "jsonb_extract_path_text",
    "jsonb_typeof",
    "pg_column_size",
];

/// What a comparison asks of its operands.
#[derive(PartialEq)]
enum Asks {
    Equality,
    Order,
}

/// What a stored expression of a table may have compared otherwise.
pub(super) fn changed_in(table: &TableDef, sql: &str) -> Option<&'static str> {
    let found = walk::expressions(&parse(sql).ok()?, |part| {
        let Some((asks, operands)) = comparison(part) else { return ControlFlow::Continue(()) };
        for operand in operands.into_iter().map(|operand| without_scalars(table, operand)) {
            if asks == Asks::Order && table.locale.is_some() && has_jsonb(table, &operand) {
                return ControlFlow::Break("the order of jsonb");
            }
            if has_float_array(table, &operand) {
                return ControlFlow::Break("the comparison of arrays of floats");
            }
        }
        ControlFlow::Continue(())
    });
    found.break_value()
}

fn reads(table: &TableDef, expr: &Expr, test: fn(PgType) -> bool) -> bool {
    columns_in(expr).iter().filter_map(|name| table.column_named(name)).any(|of| test(of.ty))
}

fn has_jsonb(table: &TableDef, expr: &Expr) -> bool {
    printed(expr).to_lowercase().contains("jsonb") || reads(table, expr, PgType::has_jsonb)
}

fn has_float_array(table: &TableDef, expr: &Expr) -> bool {
    let text = printed(expr).to_lowercase();
    let has_floats = has_word(&text, "real")
        || has_word(&text, "precision")
        || reads(table, expr, |ty| matches!(ty, PgType::Float4 | PgType::Float8));
    let has_array = text.contains("[]") || has_word(&text, "array");
    (has_floats && has_array) || reads(table, expr, is_float_array)
}

/// The operands that show the type which an expression compares, if it is a comparison.
fn comparison(expr: &Expr) -> Option<(Asks, Vec<&Expr>)> {
    let asked_by = |operator: &BinaryOperator| match operator {
        BinaryOperator::Eq | BinaryOperator::NotEq => Some(Asks::Equality),
        BinaryOperator::Lt | BinaryOperator::LtEq | BinaryOperator::Gt | BinaryOperator::GtEq => {
            Some(Asks::Order)
        }
        _ => None,
    };
    match expr {
        Expr::BinaryOp { left, op, right } => Some((asked_by(op)?, vec![&**left, &**right])),
        Expr::AnyOp { left, compare_op, .. } | Expr::AllOp { left, compare_op, .. } => {
            Some((asked_by(compare_op)?, vec![&**left]))
        }
        Expr::Between { expr, .. } => Some((Asks::Order, vec![&**expr])),
        Expr::InList { expr, .. }
        | Expr::Case { operand: Some(expr), .. }
        | Expr::IsDistinctFrom(expr, _)
        | Expr::IsNotDistinctFrom(expr, _) => Some((Asks::Equality, vec![&**expr])),
        Expr::Function(call) => match name_of(call)?.as_str() {
            "greatest" | "least" => Some((Asks::Order, vec![expr])),
            "nullif" => Some((Asks::Equality, vec![expr])),
            _ => None,
        },
        _ => None,
    }
}

fn name_of(call: &Function) -> Option<String> {
    call.name.0.last()?.as_ident().map(folded)
}

/// An operand with NULL for each part that makes a scalar of a document or an array.
fn without_scalars(table: &TableDef, operand: &Expr) -> Expr {
    let mut rest = operand.clone();
    let _ = walk::expressions_mut(&mut rest, |part| {
        if is_scalar(table, part) {
            *part = Expr::value(Value::Null);
        }
        ControlFlow::<()>::Continue(())
    });
    rest
}

fn is_scalar(table: &TableDef, expr: &Expr) -> bool {
    match expr {
        Expr::BinaryOp { op, .. } => {
            matches!(op, BinaryOperator::LongArrow | BinaryOperator::HashLongArrow)
        }
        Expr::Function(call) => name_of(call).is_some_and(|name| SUMMARIES.contains(&&*name)),
        Expr::Cast { data_type, .. } => matches!(
            data_type,
            DataType::Text
                | DataType::Boolean
                | DataType::SmallInt(_)
                | DataType::Integer(_)
                | DataType::BigInt(_)
                | DataType::Numeric(_)
        ),
        Expr::CompoundFieldAccess { root, access_chain } => {
            matches!(access_chain.last(), Some(AccessExpr::Subscript(Subscript::Index { .. })))
                && !has_jsonb(table, root)
        }
        _ => false,
    }
}
