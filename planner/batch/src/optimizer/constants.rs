//! Constant expressions that fail, fail when the statement is planned, whether or not a row gets to
//! them: `SELECT 1/0 WHERE false`.
//!
//! PostgreSQL works constants out while it plans (`eval_const_expressions`). It leaves out what a
//! constant before it decides: branches of CASE, values after the first of COALESCE, operands after
//! `false AND`, `true OR`.

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, ScalarValue};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr::{Exists, InSubquery, ScalarFunction};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{BinaryExpr, Case, ColumnarValue, Expr, LogicalPlan, Operator};
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::create_physical_expr;
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use crate::error::from_datafusion;
use crate::exec::lazy::may_fail;

/// Functions whose result depends on settings: PostgreSQL computes them when it executes.
const BY_SETTING: [&str; 8] = [
    "to_char",
    "to_date",
    "to_timestamp",
    "format",
    "concat",
    "concat_ws",
    "generate_series",
    "date_part",
];

/// Computes the constants of a plan.
///
/// # Errors
/// The error of the first constant that fails.
pub fn check(plan: &LogicalPlan, config: &dyn OptimizerConfig) -> SqlResult<()> {
    let Err(error) = of_plan(plan) else { return Ok(()) };
    // Columns that nothing asks a subquery for are left out before.
    let pruned = OptimizeProjections::new().rewrite(plan.clone(), config);
    match pruned.map(|pruned| of_plan(&pruned.data)) {
        Ok(Ok(())) => Ok(()),
        _ => Err(from_datafusion(error)),
    }
}

fn of_plan(plan: &LogicalPlan) -> DfResult<()> {
    plan.apply(|node| {
        node.apply_expressions(|expr| {
            if may_fail_anywhere(expr)? {
                of_expression(expr)?;
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(())
}

/// Whether there is anything to compute in an expression: most have nothing.
fn may_fail_anywhere(expr: &Expr) -> DfResult<bool> {
    Ok(may_fail(expr)
        || expr.exists(|expr| {
            Ok(matches!(expr, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_)))
        })?)
}

/// The value of an expression, if it is constant.
fn of_expression(expr: &Expr) -> DfResult<Option<ScalarValue>> {
    if is_constant(expr)? {
        return value_of(expr).map(Some);
    }
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
            let decisive = ScalarValue::Boolean(Some(*op == Operator::Or));
            let decided = of_expression(left)?.is_some_and(|value| value == decisive);
            if !decided {
                of_expression(right)?;
            }
        }
        Expr::Case(case) => of_case(case)?,
        Expr::ScalarSubquery(subquery) => of_plan(&subquery.subquery)?,
        Expr::InSubquery(InSubquery { expr, subquery, .. }) => {
            of_expression(expr)?;
            of_plan(&subquery.subquery)?;
        }
        // The subquery's select list does not matter.
        Expr::Exists(Exists { subquery, .. }) => match subquery.subquery.as_ref() {
            LogicalPlan::Projection(projection) => of_plan(&projection.input)?,
            plan => of_plan(plan)?,
        },
        other => {
            other.apply_children(|child| {
                of_expression(child)?;
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
    }
    Ok(None)
}

/// The branches that no constant before them rules out. (COALESCE is a CASE too.)
fn of_case(case: &Case) -> DfResult<()> {
    if let Some(subject) = &case.expr {
        of_expression(subject)?;
    }
    for (when, then) in &case.when_then_expr {
        match of_expression(when)? {
            Some(ScalarValue::Boolean(Some(true))) if case.expr.is_none() => {
                of_expression(then)?;
                return Ok(());
            }
            Some(_) if case.expr.is_none() => {}
            _ => {
                of_expression(then)?;
            }
        }
    }
    match &case.else_expr {
        Some(otherwise) => of_expression(otherwise).map(|_| ()),
        None => Ok(()),
    }
}

/// Whether nothing in an expression depends on rows, parameters, the session or chance.
fn is_constant(expr: &Expr) -> DfResult<bool> {
    let changing = expr.exists(|expr| {
        Ok(!matches!(
            expr,
            Expr::Literal(..)
                | Expr::BinaryExpr(_)
                | Expr::Not(_)
                | Expr::IsNull(_)
                | Expr::IsNotNull(_)
                | Expr::IsTrue(_)
                | Expr::IsFalse(_)
                | Expr::IsUnknown(_)
                | Expr::IsNotTrue(_)
                | Expr::IsNotFalse(_)
                | Expr::IsNotUnknown(_)
                | Expr::Case(_)
                | Expr::Cast(_)
                | Expr::InList(_)
                | Expr::Like(_)
                | Expr::Alias(_)
                | Expr::ScalarFunction(_)
        ))
    })?;
    // Only an expression without columns can be asked for its types alone.
    let set = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => depends_on_settings(call),
        _ => Ok(false),
    };
    Ok(!changing && !expr.exists(set)?)
}

fn depends_on_settings(call: &ScalarFunction) -> DfResult<bool> {
    if expr_is_volatile(call) || BY_SETTING.contains(&call.func.name()) {
        return Ok(true);
    }
    // Date input and output depend on settings.
    let dated = |expr: &Expr| -> DfResult<bool> {
        let field = datafusion::logical_expr::ExprSchemable::to_field(expr, &DFSchema::empty())?.1;
        Ok(matches!(
            PgType::of_field(&field).map(|ty| ty.without_modifier()),
            Ok(PgType::Date | PgType::Timestamp | PgType::TimestampTz | PgType::Interval)
        ))
    };
    let mut any = dated(&Expr::ScalarFunction(call.clone()))?;
    for arg in &call.args {
        any |= dated(arg)?;
    }
    Ok(any)
}

fn expr_is_volatile(call: &ScalarFunction) -> bool {
    call.func.signature().volatility == datafusion::logical_expr::Volatility::Volatile
}

/// Computes an expression that reads no column.
pub fn value_of(expr: &Expr) -> DfResult<ScalarValue> {
    if let Expr::Literal(value, _) = expr {
        return Ok(value.clone());
    }
    let (props, context) = (ExecutionProps::new(), PhysicalPlanningContext::default());
    let expr = create_physical_expr(expr, &DFSchema::empty(), &props, &context)?;
    let one = RecordBatchOptions::new().with_row_count(Some(1));
    let row = RecordBatch::try_new_with_options(Schema::empty().into(), vec![], &one)
        .map_err(DataFusionError::from)?;
    match expr.evaluate(&row)? {
        ColumnarValue::Scalar(value) => Ok(value),
        ColumnarValue::Array(array) => ScalarValue::try_from_array(&array, 0),
    }
}
