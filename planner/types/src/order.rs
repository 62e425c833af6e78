//! Comparisons of values, in the order that their keys have.

use std::cmp::Ordering;

use crate::array::have_one_layout;
use crate::error::{SqlError, SqlResult};
use crate::float_arrays::is_float_array;
use crate::keyenc::{self, Datum};
use crate::numeric::{Numeric, key_of};
use crate::value::exact;
use crate::{PgType, Simple, watchdog};

/// How the values of two types are compared. It is chosen once, when a plan is built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparator {
    /// Both values have the same representation, whose own order is right.
    Plain,
    /// Texts whose trailing blanks do not count.
    Padded,
    /// Exact numbers of these types.
    Numbers(PgType, PgType),
    /// Values of this type, by their keys.
    Keys(PgType),
}

impl Comparator {
    /// The comparator for two types; `None` if one side must be converted first.
    pub fn of(left: PgType, right: PgType) -> Option<Self> {
        use PgType::{Char, Float4, Float8, Interval, Numeric};
        let (left, right) = (left.plain(), right.plain());
        let is_exact = |ty: PgType| ty.is_integer() || matches!(ty, Numeric(_));
        let is_text = |ty: PgType| ty.is_string() && !matches!(ty, Char(_));
        let is_whole = |ty: PgType| ty.is_integer() || ty.is_oid();
        Some(match (left, right) {
            (l, r) if is_whole(l) && is_whole(r) || is_text(l) && is_text(r) => Self::Plain,
            (Numeric(Some((_, s))), Numeric(Some((_, t)))) if s == t => Self::Plain,
            (l, r) if is_exact(l) && is_exact(r) => Self::Numbers(l, r),
            (Char(_), Char(_)) => Self::Padded,
            (PgType::Simple(Simple::Collated(l)), PgType::Simple(Simple::Collated(r)))
                if l.collation() == r.collation() =>
            {
                Self::Keys(left)
            }
            (PgType::Simple(_), _) if left.without_modifier() == right.without_modifier() => {
                if keyenc::has_sort_bytes(left) {
                    Self::Keys(left.without_modifier())
                } else {
                    Self::Plain
                }
            }
            (PgType::Array(l), PgType::Array(r)) if have_one_layout(l.ty(), r.ty()) => {
                Self::Keys(left)
            }
            (l, r) if l != r => return None,
            (Float4 | Float8 | Interval, _) => Self::Plain,
            (ty, _) if keyenc::has_sort_bytes(ty) => Self::Keys(ty),
            _ => Self::Plain,
        })
    }

    /// The comparator for two values of one type.
    pub fn within(ty: PgType) -> Self {
        Self::of(ty, ty).unwrap_or(Self::Plain)
    }

    /// Compares two values that are not NULL.
    pub fn compare(self, left: &Datum<'_>, right: &Datum<'_>) -> SqlResult<Ordering> {
        Ok(match self {
            Self::Plain => plain(left, right)?,
            Self::Padded => trimmed(left.bytes()?).cmp(trimmed(right.bytes()?)),
            Self::Numbers(PgType::Numeric(None), PgType::Numeric(None)) => {
                key_of(left.bytes()?).cmp(key_of(right.bytes()?))
            }
            Self::Numbers(l, r) => exact(left, l)?.compare(&exact(right, r)?),
            Self::Keys(PgType::Simple(Simple::Collated(text))) => {
                text.check_version()?;
                text.compare(left.bytes()?, right.bytes()?)
            }
            Self::Keys(ty) => {
                let (mut a, mut b) = (Vec::new(), Vec::new());
                encode_compared(left, ty, &mut a)?;
                encode_compared(right, ty, &mut b)?;
                a.cmp(&b)
            }
        })
    }
}

/// Whether no function can tell equal values of a type apart.
pub fn equals_are_identical(ty: PgType) -> bool {
    !keyenc::is_lossy(ty) && !is_float_array(ty)
}

/// Appends a key that is the same for all equal values.
#[inline]
fn encode_compared(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    match ty {
        PgType::Array(_) if is_float_array(ty) => keyenc::encode_part(value, ty, out),
        _ => keyenc::encode(value, ty, out),
    }
}

fn trimmed(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)]
}

/// NaN equals itself and is greater than every other value.
fn floats(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
}

fn plain(left: &Datum<'_>, right: &Datum<'_>) -> SqlResult<Ordering> {
    Ok(match (left, right) {
        (Datum::Int(a), Datum::Int(b)) => a.cmp(b),
        (Datum::Bytes(a), Datum::Bytes(b)) => a.cmp(b),
        (Datum::Bool(a), Datum::Bool(b)) => a.cmp(b),
        (Datum::Decimal(a), Datum::Decimal(b)) => a.cmp(b),
        (Datum::Float8(a), Datum::Float8(b)) => floats(*a, *b),
        (Datum::Float4(a), Datum::Float4(b)) => floats(f64::from(*a), f64::from(*b)),
        (Datum::Interval(a), Datum::Interval(b)) => a.order().cmp(&b.order()),
        _ => return Err(SqlError::internal("a comparison of values of different types")),
    })
}

/// The value of an integer or `numeric` type that is nearest to a number; `None` if it is beyond
/// the type's range.
pub fn nearest(number: &Numeric, ty: PgType) -> Option<Datum<'static>> {
    let range = match ty {
        PgType::Numeric(Some((precision, scale))) => {
            return number.to_decimal(precision, scale).ok().map(Datum::Decimal);
        }
        PgType::Numeric(None) | PgType::Wide(..) => return Some(number.to_bytes().into()),
        _ => range_of(ty),
    };
    number.to_i64().ok().flatten().filter(|value| range.contains(value)).map(Datum::Int)
}

/// The values of a type that is represented by an integer.
pub fn range_of(ty: PgType) -> std::ops::RangeInclusive<i64> {
    match ty {
        PgType::Int2 => i16::MIN.into()..=i16::MAX.into(),
        PgType::Int4 => i32::MIN.into()..=i32::MAX.into(),
        _ if ty.is_oid() => 0..=u32::MAX.into(),
        _ => i64::MIN..=i64::MAX,
    }
}

/// Appends bytes that are equal for equal values and sort as the values do. NULL sorts last.
pub fn append_key(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    // One width for all integers lets columns of different sizes share a hash table.
    let ty = if ty.is_integer() || ty.is_oid() { PgType::Int8 } else { ty };
    if let Datum::Bytes(bytes) = value {
        watchdog::progress(bytes.len());
    }
    encode_compared(value, ty, out)
}

/// Appends a value as one part of a sort key.
pub fn append_sort_key(
    value: &Datum<'_>,
    ty: PgType,
    direction: Direction,
    out: &mut Vec<u8>,
) -> SqlResult<()> {
    if value.is_null() {
        out.push(if direction.nulls_first { 0 } else { keyenc::NULL });
        return Ok(());
    }
    let marker = out.len();
    append_key(value, ty, out)?;
    if direction.descending {
        out[marker + 1..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    Ok(())
}

/// The direction of one sort key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Direction {
    /// `DESC`
    pub descending: bool,
    /// `NULLS FIRST`
    pub nulls_first: bool,
}

impl Direction {
    /// The order of an index that is read forwards or backwards.
    pub fn of_index(descending: bool) -> Self {
        Self { descending, nulls_first: descending }
    }
}
