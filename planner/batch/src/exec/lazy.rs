//! AND and OR that compute their right side only for the rows that need it.
//!
//! PostgreSQL goes through a condition row by row and stops where it is decided, so that
//! `b <> 0 AND a / b > 2` never divides by zero. DataFusion computes both sides for a whole batch
//! of rows unless nearly all are decided. Where the right side may fail, it becomes a branch of a
//! CASE, which is computed for its own rows only.

use std::convert::Infallible;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, Operator, binary_expr};

use crate::functions::once::{self, Pass};

/// Functions that never fail.
const CERTAIN: &[&str] = &[
    crate::exec::run::PARAMETER_FUNCTION,
    "pg_key",
    "pg_pad",
    "pg_raw",
    "pg_concat",
    "pg_typeof",
    "lower",
    "upper",
    "initcap",
    "length",
    "char_length",
    "character_length",
    "octet_length",
    "bit_length",
    "strpos",
    "btrim",
    "trim",
    "ltrim",
    "rtrim",
    "left",
    "right",
    "replace",
    "translate",
    "reverse",
    "starts_with",
    "md5",
    "concat",
    "concat_ws",
    "greatest",
    "least",
    "sign",
];

/// Functions that fail only where a number becomes too large.
const OVERFLOWING: &[&str] = &["pg_add", "pg_sub", "pg_mul", "pg_neg", "abs", "round", "trunc"];

fn calls(expr: &Expr, certain: &[&[&str]]) -> bool {
    let fails = |name: &str| !certain.iter().any(|names| names.contains(&name));
    let found = expr.exists(|expr| {
        Ok(match expr {
            Expr::ScalarFunction(ScalarFunction { func, .. }) => fails(func.name()),
            _ => false,
        })
    });
    found.unwrap_or(true)
}

/// Whether computing an expression may fail for some values.
pub fn may_fail(expr: &Expr) -> bool {
    calls(expr, &[CERTAIN])
}

/// Whether an expression may fail for values of ordinary size, as a division may.
pub fn may_fail_for_any_value(expr: &Expr) -> bool {
    calls(expr, &[CERTAIN, OVERFLOWING])
}

/// The expression with lazy ANDs and ORs; `truth`: NULL counts as false, as in WHERE.
pub fn conditions(expr: Expr, truth: bool) -> DfResult<Transformed<Expr>> {
    if !is_needed(&expr)? {
        return Ok(Transformed::no(expr));
    }
    let op = match &expr {
        Expr::BinaryExpr(binary) if matches!(binary.op, Operator::And | Operator::Or) => binary.op,
        _ => return expr.map_children(|child| conditions(child, false)),
    };
    let mut parts = Vec::new();
    split(expr, op, &mut parts);
    let parts = parts.into_iter().map(|part| Ok(conditions(part, truth)?.data));
    Ok(Transformed::yes(joined(parts.collect::<DfResult<_>>()?, op, truth)))
}

/// Whether there is an AND or OR whose right side may fail.
pub fn is_needed(expr: &Expr) -> DfResult<bool> {
    let mut found = false;
    expr.apply(|expr| {
        if let Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, right, .. }) = expr {
            found |= may_fail(right);
        }
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(found)
}

/// The operands of a chain of one operator.
fn split(expr: Expr, op: Operator, out: &mut Vec<Expr>) {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: own, right }) if own == op => {
            split(*left, op, out);
            split(*right, op, out);
        }
        other => out.push(other),
    }
}

/// The chain again, in halves, so that it is no deeper than it must be.
fn joined(mut parts: Vec<Expr>, op: Operator, truth: bool) -> Expr {
    let right = parts.split_off(parts.len() / 2);
    match (parts.is_empty(), right) {
        (true, mut one) => one.pop().unwrap_or_else(|| decided(op == Operator::And)),
        (false, right) => guarded(joined(parts, op, truth), joined(right, op, truth), op, truth),
    }
}

fn decided(value: bool) -> Expr {
    Expr::Literal(ScalarValue::Boolean(Some(value)), None)
}

/// `left op right`, the right side computed only where the left does not decide.
fn guarded(left: Expr, right: Expr, op: Operator, truth: bool) -> Expr {
    if !may_fail(&right) {
        return binary_expr(left, op, right);
    }
    // A condition whose NULL counts reads its left side twice.
    if truth || !(once::is_large(&left) || once::is_volatile(&left)) {
        return as_case(left, right, op, truth);
    }
    let field = Arc::new(Field::new("", DataType::Boolean, true));
    let body = |left| Ok::<_, Infallible>(as_case(left, right, op, truth));
    let Ok(bound) = once::with(Pass::Physical, (left, &field), body);
    bound
}

fn as_case(left: Expr, right: Expr, op: Operator, truth: bool) -> Expr {
    let both = |left, right| binary_expr(left, op, right);
    let (when, then, otherwise) = match (op, truth) {
        (Operator::And, true) => (left, right, decided(false)),
        (Operator::And, false) => {
            (Expr::IsNotFalse(Box::new(left.clone())), both(left, right), decided(false))
        }
        (_, true) => (left, decided(true), right),
        (_, false) => (Expr::IsTrue(Box::new(left.clone())), decided(true), both(left, right)),
    };
    let branch = vec![(Box::new(when), Box::new(then))];
    Expr::Case(Case::new(None, branch, Some(Box::new(otherwise))))
}
