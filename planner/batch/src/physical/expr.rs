//! Expressions for DataFusion. DataFusion compares ordinary types itself; anything else becomes a
//! [formula].

use std::sync::Arc;

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, IsNullExpr, Literal, NotExpr,
};
use quorate_bind::tree::{Col, Expr, Kind};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use crate::constants::{can_fail, operator};
use crate::formula::{self, Yield};
use crate::steps::place_of;
use crate::values::{common_type, is_ordinary, name_of, scalar};

/// Bytes from which on a constant is not a literal, which DataFusion would copy for a whole batch
/// without asking for the memory.
const LITERAL_BYTES_MAX: usize = 1024;

pub type Compiled = Arc<dyn PhysicalExpr>;

/// Compiles expressions for rows with these columns.
#[derive(Clone, Copy)]
pub struct Compiler<'a>(pub &'a [(Col, PgType)]);

impl Compiler<'_> {
    pub fn place(self, col: Col) -> SqlResult<usize> {
        place_of(self.0, col).ok_or_else(|| SqlError::internal("a step lacks a column"))
    }

    pub fn column(self, col: Col) -> SqlResult<Compiled> {
        Ok(Arc::new(Column::new(&name_of(col), self.place(col)?)))
    }

    pub fn columns(self, cols: &[Col]) -> SqlResult<Vec<Compiled>> {
        cols.iter().map(|col| self.column(*col)).collect()
    }

    pub fn yielding(self, expr: &Expr, yields: Yield) -> SqlResult<Compiled> {
        match yields {
            Yield::Value(ty) => self.value(expr, ty),
            Yield::Key | Yield::Addend => self.by_rows(expr, yields),
        }
    }

    /// An expression whose arrays are those of a type with the same representation of values.
    #[recursive::recursive]
    pub fn value(self, expr: &Expr, ty: PgType) -> SqlResult<Compiled> {
        let (compiled, compiled_type): (Compiled, _) = match &expr.kind {
            Kind::Const(value) if value.length() < LITERAL_BYTES_MAX => {
                (Arc::new(Literal::new(scalar(value, ty)?)), ty)
            }
            Kind::Column(col) => (self.column(*col)?, self.0[self.place(*col)?].1),
            _ if let Some(test) = self.test(expr)? => (test, PgType::Bool),
            _ => (self.by_rows(expr, Yield::Value(ty))?, ty),
        };
        match compiled_type.arrow() == ty.arrow() {
            true => Ok(compiled),
            false if compiled_type.is_integer() && ty.is_integer() => {
                Ok(Arc::new(CastExpr::new(compiled, ty.arrow(), None)))
            }
            false => {
                let column = Expr::column(Col(0), compiled_type);
                formula::call(column, Yield::Value(ty), vec![compiled])
            }
        }
    }

    /// A condition that DataFusion evaluates as PostgreSQL does.
    fn test(self, expr: &Expr) -> SqlResult<Option<Compiled>> {
        let truth = |arg| self.value(arg, PgType::Bool);
        let binary = |a, op, b| -> Compiled { Arc::new(BinaryExpr::new(a, op, b)) };
        Ok(match (&expr.kind, expr.args.as_slice()) {
            (Kind::Compare(op), [a, b]) if let Some(ty) = common_type(a.ty, b.ty) => {
                Some(binary(self.value(a, ty)?, operator(*op), self.value(b, ty)?))
            }
            (Kind::IsNull, [value]) if is_ordinary(value.ty) => {
                Some(Arc::new(IsNullExpr::new(self.value(value, value.ty)?)))
            }
            (Kind::Not, [value]) => Some(Arc::new(NotExpr::new(truth(value)?))),
            (Kind::And | Kind::Or, [_, rest @ ..])
                if rest.len() < 16 && !rest.iter().any(can_fail) =>
            {
                let op = if expr.kind == Kind::And { Operator::And } else { Operator::Or };
                let parts = expr.args.iter().map(truth).collect::<SqlResult<Vec<_>>>()?;
                parts.into_iter().reduce(|a, b| binary(a, op, b))
            }
            _ => None,
        })
    }

    fn by_rows(self, expr: &Expr, yields: Yield) -> SqlResult<Compiled> {
        let inputs = Vec::from_iter(expr.columns());
        let mut expr = expr.clone();
        expr.replace(&mut |part| {
            let place = inputs.binary_search(&part.as_column()?).ok()?;
            Some(Expr::column(Col(u32::try_from(place).ok()?), part.ty))
        });
        formula::call(expr, yields, self.columns(&inputs)?)
    }
}
