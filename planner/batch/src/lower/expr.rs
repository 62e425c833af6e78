//! Expressions for DataFusion. DataFusion compares ordinary types itself; anything else becomes a
//! [formula].

use datafusion::logical_expr::{self as df, Operator, binary_expr, lit};
use quorate_bind::tree::{Col, Cols, ColumnInfo, CompareOp, Expr, Kind};
use quorate_functions::arrays::elements;
use quorate_rows::{Formula, Frame, Slot};
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::datetime::DAY;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::nearest;
use quorate_types::value::exact;

use crate::formula::{self, Yield};
use crate::values::{common_type, is_ordinary, scalar};

/// Bytes from which on a constant is not a literal, which DataFusion would copy for a whole batch
/// without asking for the memory.
const LITERAL_BYTES_MAX: usize = 1024;

/// The column of a plan that has this number.
pub fn column(col: Col) -> df::Expr {
    df::Expr::Column(datafusion::common::Column::new_unqualified(name_of(col)))
}

pub fn name_of(col: Col) -> String {
    format!("c{}", col.0)
}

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

/// An expression over the columns `own`, with constants for all else that it reads.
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

/// Lowers expressions that have their constants.
pub struct Lowering<'a>(pub &'a [ColumnInfo]);

impl Lowering<'_> {
    /// An expression whose arrays are those of a type with the same representation of values.
    #[recursive::recursive]
    pub fn value(&self, expr: &Expr, ty: PgType) -> SqlResult<df::Expr> {
        let (lowered, lowered_type) = match &expr.kind {
            Kind::Const(value) if value.length() < LITERAL_BYTES_MAX => {
                (lit(scalar(value, ty)?), ty)
            }
            Kind::Column(col) => (column(*col), self.0[col.index()].ty),
            _ if let Some(test) = self.test(expr)? => (test, PgType::Bool),
            _ => (self.by_rows(expr, Yield::Value(ty))?, ty),
        };
        match lowered_type.arrow() == ty.arrow() {
            true => Ok(lowered),
            false if lowered_type.is_integer() && ty.is_integer() => {
                Ok(df::cast(lowered, ty.arrow()))
            }
            false => {
                formula::call(&Expr::column(Col(0), lowered_type), Yield::Value(ty), vec![lowered])
            }
        }
    }

    /// A condition that DataFusion evaluates as PostgreSQL does.
    fn test(&self, expr: &Expr) -> SqlResult<Option<df::Expr>> {
        let truth = |arg| self.value(arg, PgType::Bool);
        Ok(match (&expr.kind, expr.args.as_slice()) {
            (Kind::Compare(op), [a, b]) if let Some(ty) = common_type(a.ty, b.ty) => {
                Some(binary_expr(self.value(a, ty)?, operator(*op), self.value(b, ty)?))
            }
            (Kind::IsNull, [value]) if is_ordinary(value.ty) => {
                Some(self.value(value, value.ty)?.is_null())
            }
            (Kind::Not, [value]) => Some(!truth(value)?),
            (Kind::And | Kind::Or, [_, rest @ ..])
                if rest.len() < 16 && !rest.iter().any(can_fail) =>
            {
                let connect = if expr.kind == Kind::And { df::and } else { df::or };
                expr.args
                    .iter()
                    .map(truth)
                    .collect::<SqlResult<Vec<_>>>()?
                    .into_iter()
                    .reduce(connect)
            }
            _ => None,
        })
    }

    fn by_rows(&self, expr: &Expr, yields: Yield) -> SqlResult<df::Expr> {
        let (inputs, mut expr) = (Vec::from_iter(expr.columns()), expr.clone());
        expr.replace(&mut |part| {
            let place = inputs.binary_search(&part.as_column()?).ok()?;
            Some(Expr::column(Col(u32::try_from(place).ok()?), part.ty))
        });
        formula::call(&expr, yields, inputs.into_iter().map(column).collect())
    }

    /// A value that Arrow sorts and groups as PostgreSQL does the expression.
    pub fn key(&self, expr: &Expr) -> SqlResult<df::Expr> {
        if is_ordinary(expr.ty) {
            self.value(expr, expr.ty)
        } else {
            self.by_rows(expr, Yield::Key)
        }
    }

    /// The same for the two sides of an equality.
    pub fn keys(&self, a: &Expr, b: &Expr) -> SqlResult<[df::Expr; 2]> {
        Ok(match common_type(a.ty, b.ty) {
            Some(ty) => [self.value(a, ty)?, self.value(b, ty)?],
            None => [self.by_rows(a, Yield::Key)?, self.by_rows(b, Yield::Key)?],
        })
    }
}
