//! The term of a range: the class of its width, and then its lower bound. The ranges of one class
//! that touch another range have their lower bounds within one span, so a search reads one span for
//! each class.

use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::simple::range::RangeSet;
use quorate_types::value::exact;

use super::{EMPTY, Query, Relation};
use crate::ranges::subtype_of;

/// Each class is for widths with so many more bits than the one before.
const CLASS_BITS: u32 = 4;

/// Whether bounds of a type have a [`coordinate`].
pub(super) fn has_coordinates(ty: PgType) -> bool {
    use PgType::{Date, Time, Timestamp, TimestampTz};
    ty.is_number() || matches!(ty, Date | Time | Timestamp | TimestampTz)
}

/// A number that never decreases as a bound grows.
fn coordinate(bound: &Datum<'_>, ty: PgType) -> SqlResult<u64> {
    if let (Datum::Int(number), false) = (bound, matches!(ty, PgType::Numeric(_))) {
        return Ok(number.cast_unsigned() ^ 1 << 63);
    }
    let number = match *bound {
        Datum::Float4(number) => number.into(),
        Datum::Float8(number) => number,
        _ => exact(bound, ty)?.to_f64(),
    };
    // The sum makes a negative zero positive. NaN is greater than every number.
    let bits = if number.is_nan() { f64::INFINITY } else { number + 0.0 }.to_bits();
    Ok(if bits >> 63 == 1 { !bits } else { bits | 1 << 63 })
}

/// The coordinates around a range, a multirange or a single bound; `None` if it is empty.
fn extent(value: &Datum<'_>, ty: PgType) -> SqlResult<Option<(u64, u64)>> {
    let Some(of) = subtype_of(ty) else { return coordinate(value, ty).map(|at| Some((at, at))) };
    let Some((lower, upper)) = RangeSet::from_bytes(of, value.bytes()?)?.hull() else {
        return Ok(None);
    };
    let low = if lower.is_infinite() { 0 } else { coordinate(&lower.value, of.ty())? };
    let high = if upper.is_infinite() { u64::MAX } else { coordinate(&upper.value, of.ty())? };
    Ok(Some((low, high)))
}

fn term_of(class: u32, low: u64) -> Vec<u8> {
    [&[class as u8][..], &low.to_be_bytes()].concat()
}

pub(super) fn term(value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<u8>> {
    Ok(extent(value, ty)?.map_or(EMPTY, |(low, high)| {
        term_of((u64::BITS - (high - low).leading_zeros()).div_ceil(CLASS_BITS), low)
    }))
}

pub(super) fn query(relation: Relation, value: &Datum<'_>, ty: PgType) -> SqlResult<Query> {
    let Some((low, high)) = extent(value, ty)? else {
        return Ok(match relation {
            Relation::Contains => Query::ALWAYS,
            Relation::Overlaps => Query::NEVER,
            _ => Query::Term(EMPTY),
        });
    };
    let of_class = |class: u32| {
        let widest = u64::MAX.unbounded_shr(u64::BITS - class * CLASS_BITS);
        let (first, last) = match relation {
            Relation::Equals => (low, low),
            Relation::Within => (low, high),
            Relation::Contains => (high.saturating_sub(widest), low),
            _ => (low.saturating_sub(widest), high),
        };
        (first <= last).then(|| Query::Between(term_of(class, first), term_of(class, last)))
    };
    let empty = (relation == Relation::Within).then_some(Query::Term(EMPTY));
    Ok(Query::any((0..=u64::BITS / CLASS_BITS).filter_map(of_class).chain(empty)))
}
