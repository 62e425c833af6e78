//! From values to keys of a column that may have another type.

use std::cmp::Ordering;

use quorate_catalog::kv::Span;
use quorate_txn::keys::prefix_end;
use quorate_types::datetime::{DAY, SECOND};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::{self, Datum};
use quorate_types::numeric::{DECIMAL_NAN, Numeric};
use quorate_types::order::Comparator;
use quorate_types::value::exact;
use quorate_types::{PgType, zone};

use crate::arena::Arena;

/// All keys that start with `prefix`.
pub fn whole_prefix(prefix: &[u8]) -> Span {
    Span::new(prefix.to_vec(), prefix_end(prefix))
}

/// The keys that two spans have in common, if there are any.
pub(crate) fn common(a: &Span, b: &Span) -> Option<Span> {
    let overlap = Span::new((&a.start).max(&b.start).clone(), (&a.end).min(&b.end).clone());
    (!overlap.is_empty()).then_some(overlap)
}

/// Sorts spans, and joins those that overlap or, unless they `stay_apart`, touch.
pub(crate) fn coalesce(spans: &mut Vec<Span>, stay_apart: bool) {
    spans.sort_unstable();
    spans.dedup_by(|next, before| {
        let touches = next.start < before.end || next.start == before.end && !stay_apart;
        if touches && next.end > before.end {
            before.end = next.end.clone();
        }
        touches
    });
}

/// The nearest value that a column can hold, and how the wanted value compares with it. `None` if
/// the wanted one is beyond all of them, on the side that the ordering tells.
fn nearest<'v>(
    value: &'v Datum<'_>,
    from: PgType,
    to: PgType,
) -> SqlResult<(Option<Datum<'v>>, Ordering)> {
    let range = quorate_types::order::range_of(to);
    let is_number = |ty: PgType| matches!(ty.plain(), PgType::Numeric(_));
    if !is_number(from) && !is_number(to) || from == to {
        return Ok(match value {
            Datum::Int(number) if !range.contains(number) => (None, number.cmp(&0)),
            _ => (Some(value.borrowed()), Ordering::Equal),
        });
    }
    let wanted = exact(value, from)?;
    Ok(match quorate_types::order::nearest(&wanted, to) {
        Some(fitted) => {
            let order = wanted.compare(&exact(&fitted, to)?);
            (Some(fitted), order)
        }
        None => match (wanted.compare(&Numeric::ZERO), to) {
            // NaN is above every number.
            (Ordering::Greater, PgType::Numeric(Some(_))) => {
                (Some(Datum::Decimal(DECIMAL_NAN)), Ordering::Less)
            }
            (side, _) => (None, side),
        },
    })
}

/// Appends a value as a key column. Returns false if no value of the column equals it.
pub(crate) fn append_exact(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    key: &mut Vec<u8>,
) -> SqlResult<bool> {
    if value.is_null() {
        return Ok(false);
    }
    match nearest(value, from, to)? {
        (Some(fitted), Ordering::Equal) => keyenc::encode(&fitted, to, key).map(|()| true),
        _ => Ok(false),
    }
}

/// Whether a bound on a column that is cast to another type gives a bound on the column itself.
pub(crate) fn is_enclosed(column: PgType, cast: PgType) -> bool {
    let is_moment =
        |ty: PgType| matches!(ty, PgType::Date | PgType::Timestamp | PgType::TimestampTz);
    let (column, is_rounded) = (column.plain(), cast != cast.plain());
    column != cast
        && !is_rounded
        && (is_moment(column) && is_moment(cast)
            || cast == PgType::Float8 && (column == PgType::Float4 || column.is_integer()))
}

/// An inclusive bound on a column that admits every value whose cast is within a bound of type
/// `from`; `None` if that takes no bound at all.
fn enclosing(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    is_lower: bool,
) -> Option<Datum<'static>> {
    let moment = match (value, from.plain()) {
        (Datum::Float8(number), _) if number.abs() < 1e15 => {
            let single =
                if is_lower { (*number as f32).next_down() } else { (*number as f32).next_up() };
            let whole = if is_lower { number.floor() } else { number.ceil() };
            return Some(if to == PgType::Float4 {
                Datum::Float4(single)
            } else {
                Datum::Int(whole as i64)
            });
        }
        (Datum::Int(days), PgType::Date) => (days + i64::from(!is_lower)).checked_mul(DAY)?,
        (Datum::Int(micros), _) => *micros,
        _ => return None,
    };
    let moment = Some(moment).filter(|micros| micros.unsigned_abs() < 1 << 60)?;
    let sign = i64::from(from.plain() == PgType::TimestampTz)
        - i64::from(to.plain() == PgType::TimestampTz);
    // Around a change of the clocks, either offset may apply.
    let shifts = [-2, -1, 0, 1, 2]
        .map(|days| sign * zone::current().offset_at(moment + days * DAY) * SECOND);
    let moment =
        moment + if is_lower { shifts.into_iter().min() } else { shifts.into_iter().max() }?;
    Some(Datum::Int(if to == PgType::Date { moment.div_euclid(DAY) } else { moment }))
}

/// One end of a range of values.
pub(crate) struct Edge<'v> {
    pub value: &'v Datum<'v>,
    pub ty: PgType,
    pub is_lower: bool,
    pub is_inclusive: bool,
}

/// Narrows a span to the keys whose column after `prefix` is within a bound.
pub(crate) fn narrow(
    span: &mut Span,
    (prefix, ty): (&[u8], PgType),
    edge: &Edge<'_>,
    arena: &mut Arena,
) -> SqlResult<()> {
    let Edge { value, ty: from, is_lower, is_inclusive } = *edge;
    let widened;
    let (value, from, is_inclusive) = match Comparator::of(ty, from) {
        _ if value.is_null() => (value, from, is_inclusive),
        Some(_) => (value, from, is_inclusive),
        None => {
            let Some(enclosed) = enclosing(value, from, ty, is_lower) else { return Ok(()) };
            widened = enclosed;
            (&widened, ty, true)
        }
    };
    let found = if value.is_null() { None } else { Some(nearest(value, from, ty)?) };
    let (fitted, order) = match found {
        Some((Some(fitted), order)) => (fitted, order),
        Some((None, side)) if side.is_lt() == is_lower => return Ok(()),
        _ => {
            span.end = span.start.clone();
            return Ok(());
        }
    };
    let key = arena.build(|key| {
        key.extend_from_slice(prefix);
        keyenc::encode(&fitted, ty, key)
    })?;
    let includes_own = if order.is_eq() { is_inclusive } else { order.is_lt() == is_lower };
    let edge = if includes_own == is_lower { key } else { arena.copy(&prefix_end(&key)) };
    match is_lower {
        true => span.start = edge.max(span.start.clone()),
        false => span.end = edge.min(span.end.clone()),
    }
    Ok(())
}

/// The keys whose text column after `prefix` begins with some bytes.
pub(crate) fn starting_with(prefix: &[u8], start: &[u8]) -> SqlResult<Span> {
    let mut key = prefix.to_vec();
    keyenc::encode(&Datum::Bytes(start.into()), PgType::Bytea, &mut key)?;
    // Without the bytes that end the text.
    Ok(whole_prefix(&key[..key.len() - 2]))
}
