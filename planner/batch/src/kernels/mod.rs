//! Expressions on whole arrays, for exact numbers, dates, timestamps, text and truth values.
//!
//! # Invariants
//! * A result is what the row executor gives for each row, without an error.
//! * Nothing here raises an error. An unknown function, an overflow, a NaN or an infinity gives
//!   `None`, and the caller then evaluates the batch row by row. So all branches may be evaluated.

mod numbers;

use std::cell::Cell;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array as _, ArrayRef, AsArray as _, BooleanArray, Datum as ArrowDatum, Scalar, StringArray,
};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::compute::kernels::{boolean, cmp, comparison, substring};
use numbers::{Numbers, product};
use quorate_bind::tree::{CompareOp, Expr, Kind};
use quorate_types::PgType;
use quorate_types::datetime::{DAY, civil_from_days};

/// The items of an `IN` list beyond which the row executor's hash table is faster.
const ITEMS_MAX: usize = 16;
/// The longest pattern of `LIKE` that Arrow compiles for each batch.
const PATTERN_BYTES_MAX: usize = 256;
/// The deepest expression; each level may hold a vector.
const DEPTH_MAX: usize = 32;

thread_local! {
    /// The batches for which this thread has found no kernel.
    pub static MISSES: Cell<u64> = const { Cell::new(0) };
}

/// The values of an expression over the columns `0..inputs.len()`, in the representation of a type.
/// An input of one row stands for a constant.
pub fn evaluate(expr: &Expr, inputs: &[ArrayRef], rows: usize, ty: PgType) -> Option<ArrayRef> {
    counted(rows, || Batch { inputs, rows, depth: 0 }.array(expr, ty))
}

/// As [`evaluate`], for the [addends](crate::aggregates::addends) of a sum.
pub fn addends(expr: &Expr, inputs: &[ArrayRef], rows: usize) -> Option<ArrayRef> {
    counted(rows, || Batch { inputs, rows, depth: 0 }.numbers(expr)?.into_addends())
}

fn counted(rows: usize, compute: impl FnOnce() -> Option<ArrayRef>) -> Option<ArrayRef> {
    let array = (rows > 0).then(compute).flatten();
    MISSES.set(MISSES.get() + u64::from(array.is_none() && rows > 0));
    array
}

fn is_text(ty: PgType) -> bool {
    matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Name)
}

fn is_exact(ty: PgType) -> bool {
    ty.is_integer() || matches!(ty, PgType::Numeric(_))
}

/// The rows for which a condition is true.
fn true_rows(condition: &BooleanArray) -> BooleanBuffer {
    condition.nulls().map_or(condition.values().clone(), |valid| condition.values() & valid.inner())
}

#[derive(Clone, Copy)]
struct Batch<'a> {
    inputs: &'a [ArrayRef],
    rows: usize,
    depth: usize,
}

impl Batch<'_> {
    fn array(self, expr: &Expr, ty: PgType) -> Option<ArrayRef> {
        match ty {
            PgType::Bool => Some(Arc::new(self.truths(expr)?)),
            _ if is_text(ty) => self
                .texts(expr)
                .filter(|texts| texts.len() == self.rows)
                .map(|texts| Arc::new(texts) as _),
            _ if ty == expr.ty => self.numbers(expr)?.into_array(ty),
            _ => self.numbers(expr)?.fitted(ty)?.into_array(ty),
        }
    }

    fn deeper(self) -> Option<Self> {
        (self.depth < DEPTH_MAX).then_some(Self { depth: self.depth + 1, ..self })
    }

    /// The array of a column, or the one row of a constant.
    fn leaf(self, expr: &Expr) -> Option<ArrayRef> {
        match &expr.kind {
            Kind::Column(col) => self.inputs.get(col.index()).cloned(),
            Kind::Const(value) => value.to_array(expr.ty).ok(),
            _ => None,
        }
    }

    /// Values that are fitted to the expression's type.
    fn numbers(self, expr: &Expr) -> Option<Numbers> {
        let inner = self.deeper()?;
        let numbers = match (&expr.kind, expr.args.as_slice()) {
            (Kind::Column(_) | Kind::Const(_), _) => {
                return Some(Numbers::of(&self.leaf(expr)?, expr.ty)?.repeated(self.rows));
            }
            (Kind::Cast { .. }, [value]) => match (value.ty, expr.ty) {
                (from, to) if is_exact(from) && is_exact(to) => inner.numbers(value)?,
                (PgType::Date, PgType::Timestamp) => {
                    inner.numbers(value)?.map(|days| product(days, DAY.into()))?
                }
                (PgType::Timestamp, PgType::Date) => inner
                    .numbers(value)?
                    .map(|micros| Some((micros as i64).div_euclid(DAY).into()))?,
                _ => return None,
            },
            (Kind::Call(function), [value]) if function.0.name == "pg_neg" && is_exact(expr.ty) => {
                inner.numbers(value)?.map(i128::checked_neg)?
            }
            (Kind::Call(function), [field, value]) if function.0.name == "extract" => {
                inner.extract(field, value)?
            }
            (Kind::Call(function), [a, b]) => inner.arithmetic(function.0.name, [a, b], expr.ty)?,
            (Kind::Case, args) if let (pairs, [otherwise]) = args.as_chunks::<2>() => {
                pairs.iter().try_rfold(inner.numbers(otherwise)?, |otherwise, [when, then]| {
                    inner.numbers(then)?.or_else(&true_rows(&inner.truths(when)?), &otherwise)
                })?
            }
            (Kind::Coalesce, [firsts @ .., last]) => {
                firsts.iter().try_rfold(inner.numbers(last)?, |otherwise, first| {
                    let first = inner.numbers(first)?;
                    let is_chosen = !first.are_null().values();
                    first.or_else(&is_chosen, &otherwise)
                })?
            }
            _ => return None,
        };
        numbers.fitted(expr.ty)
    }

    fn arithmetic(self, name: &str, [a, b]: [&Expr; 2], ret: PgType) -> Option<Numbers> {
        let is_plain = |ty| is_exact(ty) || ty == PgType::Date;
        [a.ty, b.ty, ret].into_iter().all(is_plain).then_some(())?;
        let operands = || Some([self.numbers(a)?, self.numbers(b)?]);
        let aligned = || operands().and_then(|[a, b]| a.aligned(b));
        // Dividing 64 bits is several times faster.
        let narrow = |divide: fn(i64, i64) -> Option<i64>| {
            let [a, b] = operands().filter(|_| ret.is_integer())?;
            a.zip(&b, |a, b| divide(a as i64, b as i64).map(Into::into))
        };
        match name {
            "pg_add" => aligned().and_then(|[a, b]| a.zip(&b, i128::checked_add)),
            "pg_sub" => aligned().and_then(|[a, b]| a.zip(&b, i128::checked_sub)),
            "pg_mul" => {
                let [mut a, b] = operands()?;
                a.scale += b.scale;
                a.zip(&b, product)
            }
            "pg_div" if ret.is_integer() => narrow(i64::checked_div),
            "pg_mod" if ret.is_integer() => narrow(i64::checked_rem),
            _ => None,
        }
    }

    fn extract(self, field: &Expr, value: &Expr) -> Option<Numbers> {
        let per_day = match value.ty {
            PgType::Date => 1,
            PgType::Timestamp => DAY,
            _ => return None,
        };
        let field = self.texts(field).filter(|field| field.len() == 1)?;
        let field = field.iter().next().flatten()?;
        let place =
            ["year", "month", "day"].iter().position(|name| field.eq_ignore_ascii_case(name))?;
        self.numbers(value)?.map(|value| {
            let (year, month, day) = civil_from_days((value as i64).div_euclid(per_day));
            (year > 0).then_some([year, month, day][place].into())
        })
    }

    /// One row stands for a constant.
    fn texts(self, expr: &Expr) -> Option<StringArray> {
        let inner = self.deeper().filter(|_| is_text(expr.ty))?;
        let number = |expr: &Expr| expr.as_const()?.int().ok();
        match (&expr.kind, expr.args.as_slice()) {
            (Kind::Cast { .. }, [value]) if expr.ty == PgType::Text => inner.texts(value),
            (Kind::Call(function), [text, start, length])
                if matches!(function.0.name, "substring" | "substr") && start.ty.is_integer() =>
            {
                let skipped = number(start).filter(|start| *start > 0)? - 1;
                let length = u64::try_from(number(length)?).ok()?;
                substring::substring_by_char(&inner.texts(text)?, skipped, Some(length)).ok()
            }
            _ => self.leaf(expr)?.as_string_opt().cloned(),
        }
    }

    fn truths(self, expr: &Expr) -> Option<BooleanArray> {
        let inner = self.deeper().filter(|_| expr.ty == PgType::Bool)?;
        let truths = match (&expr.kind, expr.args.as_slice()) {
            (Kind::Compare(op), [a, b]) => inner.compare(*op, a, b)?,
            (Kind::In, [value, first, others @ ..]) if others.len() < ITEMS_MAX => others
                .iter()
                .try_fold(inner.compare(CompareOp::Eq, value, first)?, |found, item| {
                    boolean::or_kleene(&found, &inner.compare(CompareOp::Eq, value, item)?).ok()
                })?,
            (Kind::And | Kind::Or, [first, others @ ..]) => {
                let connect =
                    if expr.kind == Kind::And { boolean::and_kleene } else { boolean::or_kleene };
                others.iter().try_fold(inner.truths(first)?, |before, next| {
                    connect(&before, &inner.truths(next)?).ok()
                })?
            }
            (Kind::Not, [value]) => boolean::not(&inner.truths(value)?).ok()?,
            (Kind::IsNull, [value]) => match inner.leaf(value) {
                Some(array) => boolean::is_null(&array).ok()?,
                None => inner.numbers(value)?.are_null(),
            },
            (Kind::Call(function), [text, pattern]) if function.0.name == "like" => {
                // Arrow reads a backslash before an ordinary character as itself.
                let bytes = pattern.as_const()?.bytes().ok()?;
                (bytes.len() <= PATTERN_BYTES_MAX && !bytes.contains(&b'\\')).then_some(())?;
                comparison::like(&inner.texts(text)?, &Scalar::new(inner.texts(pattern)?)).ok()?
            }
            _ => self.leaf(expr)?.as_boolean_opt().cloned()?,
        };
        Some(self.for_all_rows(truths))
    }

    fn for_all_rows(self, truths: BooleanArray) -> BooleanArray {
        if truths.len() == self.rows {
            return truths;
        }
        let values = BooleanBuffer::collect_bool(self.rows, |_| truths.value(0));
        BooleanArray::new(values, truths.is_null(0).then(|| NullBuffer::new_null(self.rows)))
    }

    fn compare(self, op: CompareOp, a: &Expr, b: &Expr) -> Option<BooleanArray> {
        if !is_text(a.ty) {
            return self.numbers(a)?.compare(self.numbers(b)?, |order| op.holds(order));
        }
        let side = |expr| {
            self.texts(expr).map(|texts| -> Box<dyn ArrowDatum> {
                if texts.len() == 1 { Box::new(Scalar::new(texts)) } else { Box::new(texts) }
            })
        };
        let kernel = [cmp::eq, cmp::neq, cmp::lt, cmp::lt_eq, cmp::gt, cmp::gt_eq][op as usize];
        kernel(&*side(a)?, &*side(b)?).ok().map(|truths| self.for_all_rows(truths))
    }
}
