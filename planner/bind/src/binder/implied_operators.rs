//! The operators that `IN`, `CASE`, `NULLIF`, `IS DISTINCT FROM`, `USING` and comparisons of rows
//! stand for. As in PostgreSQL, they are looked up like written ones, and so may be a user's.

use quorate_types::PgType;
use quorate_types::error::{SqlResult, SqlState};

use super::operators::Written;
use super::sharing::share;
use super::{Binder, error};
use crate::tree::{CompareOp, Expr, Kind};

impl<'a> Binder<'a> {
    pub(super) fn implied(&self, symbol: &str) -> Written<'a> {
        Written { symbol: symbol.into(), candidates: self.operators_named(symbol) }
    }

    /// The comparison `op`. A written operator of another symbol is its negation, as in `NOT IN`.
    pub(super) fn compare_by(
        &mut self,
        (written, op): (&Written<'a>, CompareOp),
        left: Expr,
        right: Expr,
    ) -> SqlResult<Expr> {
        if !self.needs_users_code(&written.candidates, &written.symbol, [&left, &right]) {
            return self.compare(op, left, right);
        }
        let test = self.apply(written, left, right)?;
        if test.ty != PgType::Bool {
            let message = format!("operator {} must return type boolean here", written.symbol);
            return error(SqlState::DATATYPE_MISMATCH, message);
        }
        Ok(if written.symbol == op.negated().symbol() { test.negated() } else { test })
    }

    /// The comparison `op` by the operator of its symbol.
    pub(super) fn compare_implied(
        &mut self,
        op: CompareOp,
        left: Expr,
        right: Expr,
    ) -> SqlResult<Expr> {
        self.compare_by((&self.implied(op.symbol()), op), left, right)
    }

    /// Whether `=` between two values is a user's operator, or needs a user's cast.
    pub(super) fn has_users_equality(&self, operands: [&Expr; 2]) -> bool {
        self.needs_users_code(&self.operators_named("="), "=", operands)
    }

    /// `IS NOT DISTINCT FROM` for such values. The operator sees no NULL.
    pub(super) fn same_by_user(&mut self, left: Expr, right: Expr) -> SqlResult<Expr> {
        share(vec![self.shareable(left), self.shareable(right)], |both| {
            let is_equal = self.compare_implied(CompareOp::Eq, both[0].clone(), both[1].clone())?;
            let nulls = Vec::from_iter(both.into_iter().map(Expr::is_null));
            Ok(Expr::test(Kind::Case, [Expr::any(nulls.clone()), Expr::all(nulls), is_equal]))
        })
    }
}
