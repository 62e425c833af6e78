//! Large constants that DataFusion copies for each row of a batch, without asking for memory.

use std::convert::Infallible;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::{Expr, ExprSchemable};
use quorate_batch::functions::once::{self, Pass};

/// Bytes from which on the copies of a constant are checked.
const LARGE_BYTES: usize = 4 << 10;

fn is_large(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(value, _) if value.size() >= LARGE_BYTES)
}

/// Whether DataFusion would copy a large operand of this expression.
pub fn are_copied_by(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(call) => call.params.args.iter().any(is_large),
        Expr::Case(case) => {
            let branches = case.when_then_expr.iter().map(|(_, then)| then);
            branches.chain(&case.else_expr).any(|value| is_large(value))
        }
        _ => false,
    }
}

/// Makes a large constant a bound operand, whose copies are checked by
/// [`quorate_batch::memory::column`].
pub fn checked(expr: Expr) -> DfResult<Transformed<Expr>> {
    if !is_large(&expr) {
        return Ok(Transformed::no(expr));
    }
    let (_, field) = expr.to_field(&DFSchema::empty())?;
    let Ok(bound) = once::with(Pass::Physical, (expr, &field), Ok::<_, Infallible>);
    Ok(Transformed::yes(bound))
}
