//! Ranges and multiranges. Both are a [`RangeSet`]: a range has one span, or none if it is empty.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::parts::{self, Reader};
use crate::PgType;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::numeric::out_of_range;
use crate::watchdog;
use crate::watchdog::Reported as _;

/// What ranges are made of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are those of `PgType`")]
pub enum Subtype {
    Int4,
    Int8,
    Numeric,
    Timestamp,
    TimestampTz,
    Date,
    /// That of a type which a user has made. Its values are never discrete.
    User(UserRange),
}

/// The number of a user's type of ranges in this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UserRange(pub(super) u32);

impl Subtype {
    /// The built-in subtypes.
    pub const ALL: [Self; 6] =
        [Self::Int4, Self::Int8, Self::Numeric, Self::Timestamp, Self::TimestampTz, Self::Date];

    /// The type of the bounds.
    pub fn ty(self) -> PgType {
        match self {
            Self::Int4 => PgType::Int4,
            Self::Int8 => PgType::Int8,
            Self::Numeric => PgType::Numeric(None),
            Self::Timestamp => PgType::Timestamp,
            Self::TimestampTz => PgType::TimestampTz,
            Self::Date => PgType::Date,
            Self::User(range) => range.def().subtype,
        }
    }

    /// The successor of a value, if the subtype is discrete.
    fn next(self, value: &Datum<'_>) -> SqlResult<Option<i64>> {
        let Datum::Int(value) = *value else { return Ok(None) };
        let last = match self {
            Self::Date if value.abs() >= i64::from(i32::MAX) => return Ok(None),
            Self::Int4 | Self::Date => i64::from(i32::MAX),
            Self::Int8 => i64::MAX,
            _ => return Ok(None),
        };
        if value < last { Ok(Some(value + 1)) } else { Err(out_of_range(self.ty().sql_name())) }
    }
}

/// A place between values: just before one or just after it. Lower and upper bounds are both cuts,
/// so that all of them compare with each other.
#[derive(Debug, Clone)]
pub struct Cut {
    /// NULL: before or after all values.
    pub value: Datum<'static>,
    /// Whether the cut is after the value.
    pub behind: bool,
    key: Vec<u8>,
}

impl Cut {
    /// The cut before or after a value.
    pub fn new(of: Subtype, value: Datum<'static>, behind: bool) -> SqlResult<Self> {
        let mut key = Vec::new();
        if value != Datum::Null {
            keyenc::encode(&value, of.ty(), &mut key)?;
        }
        watchdog::progress(key.len());
        key.push(if behind { 0xFF } else { 0 });
        Ok(Self { value, behind, key })
    }

    fn canonical(self, of: Subtype) -> SqlResult<Self> {
        match self.behind.then(|| of.next(&self.value)).transpose()?.flatten() {
            Some(next) => Self::new(of, Datum::Int(next), false),
            None => Ok(self),
        }
    }

    /// Whether the cut is before or after all values.
    pub fn is_infinite(&self) -> bool {
        self.value == Datum::Null
    }
}

impl PartialEq for Cut {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl PartialOrd for Cut {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.key.cmp(&other.key))
    }
}

/// The values between two cuts, the lower one first.
pub type Span = (Cut, Cut);

/// Flags of a range in the protocol.
const EMPTY: u8 = 1;
const INCLUSIVE: [u8; 2] = [2, 4];
const INFINITE: [u8; 2] = [8, 16];

/// Spans in their order, with a gap between any two.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RangeSet(pub Vec<Span>);

impl RangeSet {
    /// The range between two values, each of which is inclusive or not; NULL is no bound.
    ///
    /// # Errors
    /// `22000` if the lower is above the upper one.
    pub fn between(
        of: Subtype,
        [lower, upper]: [Datum<'static>; 2],
        inclusive: [bool; 2],
    ) -> SqlResult<Self> {
        if Cut::new(of, lower.clone(), false)? > Cut::new(of, upper.clone(), true)? {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
        }
        let behind = [lower != Datum::Null && !inclusive[0], upper == Datum::Null || inclusive[1]];
        let (lower, upper) = (Cut::new(of, lower, behind[0])?, Cut::new(of, upper, behind[1])?);
        if lower >= upper {
            return Ok(Self::default());
        }
        Ok(Self::union_of(vec![(lower.canonical(of)?, upper.canonical(of)?)]))
    }

    /// What is in any of the spans.
    pub fn union_of(mut spans: Vec<Span>) -> Self {
        spans.retain(|(lower, upper)| lower < upper);
        spans.sort_by(|a, b| (&a.0.key, &a.1.key).cmp(&(&b.0.key, &b.1.key)));
        let mut merged: Vec<Span> = Vec::with_capacity(spans.len());
        for (lower, upper) in spans {
            match merged.last_mut() {
                Some(last) if upper < last.1 => {}
                Some(last) if lower <= last.1 => last.1 = upper,
                _ => merged.push((lower, upper)),
            }
        }
        Self(merged)
    }

    /// What is in both.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let (mut ranges, mut others, mut both) = (&self.0[..], &other.0[..], Vec::new());
        while let ([a, ..], [b, ..]) = (ranges, others) {
            let (lower, upper) = (if a.0 >= b.0 { a } else { b }, if a.1 <= b.1 { a } else { b });
            watchdog::progress(lower.0.key.len() + upper.1.key.len());
            both.push((lower.0.clone(), upper.1.clone()));
            if a.1 <= b.1 { ranges = &ranges[1..] } else { others = &others[1..] }
        }
        Self::union_of(both)
    }

    /// What is in this one and not in the other.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let Some((first, last)) = self.hull() else { return Self::default() };
        let lowers = std::iter::once(first).chain(other.0.iter().map(|span| span.1.clone()));
        let uppers = other.0.iter().map(|span| span.0.clone()).chain([last]);
        self.intersection(&Self::union_of(lowers.zip(uppers).collect()))
    }

    /// The span from the first cut to the last.
    pub fn hull(&self) -> Option<Span> {
        Some((self.0.first()?.0.clone(), self.0.last()?.1.clone()))
    }

    /// Encodes the value for storage.
    pub fn to_bytes(&self, of: Subtype) -> SqlResult<Vec<u8>> {
        let (mut key, mut values) = (Vec::new(), Vec::new());
        for cut in self.0.iter().flat_map(|(lower, upper)| [lower, upper]) {
            key.extend_from_slice(&cut.key);
            values.push(u8::from(cut.behind));
            parts::put(&cut.value, of.ty(), &mut values)?;
        }
        Ok(parts::join(key, &values))
    }

    /// Decodes the column of a key. It has lost the scale of `numeric` bounds.
    pub fn from_key(of: Subtype, key: &[u8]) -> SqlResult<Self> {
        let cuts = keyenc::decode(key, PgType::Bytea)?.0;
        let (mut rest, mut all) = (cuts.bytes()?, Vec::new());
        while let Some(&first) = rest.first() {
            let (value, after) = match first {
                keyenc::NOT_NULL => keyenc::decode(rest, of.ty())?,
                _ => (Datum::Null, rest),
            };
            all.push(Cut::new(of, value, after.first() != Some(&0))?);
            rest = after.get(1..).unwrap_or_default();
        }
        Ok(Self(all.chunks_exact(2).map(|span| (span[0].clone(), span[1].clone())).collect()))
    }

    /// Decodes a stored range or multirange.
    pub fn from_bytes(of: Subtype, bytes: &[u8]) -> SqlResult<Self> {
        let (mut rest, mut spans) = (Reader(parts::split(bytes).1), Vec::new());
        while !rest.0.is_empty() {
            let mut cut = || {
                let behind = rest.byte()? == 1;
                Cut::new(of, rest.stored(of.ty())?, behind)
            };
            spans.push((cut()?, cut()?));
        }
        Ok(Self(spans))
    }
}

/// The texts of two bounds and whether they are inclusive; `None` for `empty`.
type Written = Option<([Option<String>; 2], [bool; 2])>;

fn take_range(rest: &mut &str) -> Option<Written> {
    const ENDS: [char; 3] = [',', ')', ']'];
    *rest = rest.trim_ascii_start();
    if rest.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("empty")) {
        *rest = rest[5..].trim_ascii_start();
        return Some(None);
    }
    let opens = rest.starts_with('[');
    *rest = rest.strip_prefix(['[', '('])?;
    let lower = parts::take_text(rest, &ENDS)?;
    *rest = rest.strip_prefix(',')?;
    let (upper, closes) = (parts::take_text(rest, &ENDS)?, rest.starts_with(']'));
    *rest = rest.strip_prefix([']', ')'])?.trim_ascii_start();
    Some(Some(([lower, upper], [opens, closes])))
}

fn take_all(mut rest: &str, multi: bool) -> Option<Vec<Written>> {
    if multi {
        rest = rest.trim_ascii().strip_prefix('{')?.strip_suffix('}')?.trim_ascii();
        if rest.is_empty() {
            return Some(Vec::new());
        }
    }
    let mut all = vec![take_range(&mut rest)?];
    while multi && let Some(more) = rest.strip_prefix(',') {
        rest = more;
        watchdog::step();
        all.push(take_range(&mut rest)?);
    }
    rest.is_empty().then_some(all)
}

pub(super) fn parse(of: Subtype, multi: bool, text: &str) -> SqlResult<Vec<u8>> {
    let written = take_all(text, multi).ok_or_else(|| {
        let what = if multi { "multirange" } else { "range" };
        let message = format!("malformed {what} literal: \"{text}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })?;
    let mut spans = Vec::new();
    for ([lower, upper], inclusive) in written.into_iter().flatten() {
        let bounds = [parts::parse(lower, of.ty())?, parts::parse(upper, of.ty())?];
        spans.extend(RangeSet::between(of, bounds, inclusive)?.0);
    }
    RangeSet::union_of(spans).to_bytes(of)
}

/// Whether the values of its bounds belong to a span.
pub fn inclusive((lower, upper): &Span) -> [bool; 2] {
    [!lower.is_infinite() && !lower.behind, !upper.is_infinite() && upper.behind]
}

pub(super) fn write(of: Subtype, multi: bool, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let spans = RangeSet::from_bytes(of, bytes)?.0;
    out.extend(multi.then_some(b'{'));
    for (i, span) in spans.iter().reported().enumerate() {
        out.extend((i > 0).then_some(b','));
        out.push(if inclusive(span)[0] { b'[' } else { b'(' });
        parts::write(&span.0.value, of.ty(), "()[]", out)?;
        out.push(b',');
        parts::write(&span.1.value, of.ty(), "()[]", out)?;
        out.push(if inclusive(span)[1] { b']' } else { b')' });
    }
    out.extend_from_slice(if multi {
        b"}"
    } else if spans.is_empty() {
        b"empty"
    } else {
        b""
    });
    Ok(())
}

fn send_span(of: Subtype, span: &Span) -> SqlResult<Vec<u8>> {
    let mut out = vec![0];
    for (side, cut) in [&span.0, &span.1].into_iter().enumerate() {
        if cut.is_infinite() {
            out[0] |= INFINITE[side];
        } else {
            out[0] |= INCLUSIVE[side] * u8::from(inclusive(span)[side]);
            parts::send(&cut.value, of.ty(), &mut out)?;
        }
    }
    Ok(out)
}

pub(super) fn send(of: Subtype, multi: bool, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let spans = RangeSet::from_bytes(of, bytes)?.0;
    if !multi {
        out.extend(spans.first().map_or(Ok(vec![EMPTY]), |span| send_span(of, span))?);
        return Ok(());
    }
    out.extend_from_slice(&(spans.len() as u32).to_be_bytes());
    for span in &spans {
        parts::put_sized(Some(&send_span(of, span)?), out);
    }
    Ok(())
}

fn receive_range(of: Subtype, bytes: &[u8]) -> Option<RangeSet> {
    let mut rest = Reader(bytes);
    let flags = rest.byte().ok()?;
    if flags & EMPTY != 0 {
        return rest.0.is_empty().then(RangeSet::default);
    }
    let [lower, upper] = INFINITE.map(|flag| match flags & flag {
        0 => rest.received(of.ty()).ok(),
        _ => Some(Datum::Null),
    });
    let range = RangeSet::between(of, [lower?, upper?], INCLUSIVE.map(|flag| flags & flag != 0));
    range.ok().filter(|_| rest.0.is_empty())
}

pub(super) fn receive(of: Subtype, multi: bool, bytes: &[u8]) -> Option<Vec<u8>> {
    if !multi {
        return receive_range(of, bytes)?.to_bytes(of).ok();
    }
    let (mut rest, mut spans) = (Reader(bytes), Vec::new());
    for _ in 0..rest.number().ok()? {
        spans.extend(receive_range(of, rest.sized().ok()??)?.0);
    }
    RangeSet::union_of(spans).to_bytes(of).ok().filter(|_| rest.0.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OF: Subtype = Subtype::Int4;

    /// The places of the bits that are set.
    fn set_of(bits: u16) -> RangeSet {
        let one =
            |at| RangeSet::between(OF, [Datum::Int(at), Datum::Int(at)], [true; 2]).unwrap().0;
        RangeSet::union_of((0..16).filter(|at| bits >> at & 1 == 1).flat_map(one).collect())
    }

    proptest! {
        #[test]
        fn sets_of_ranges_are_sets(a: u16, b: u16) {
            prop_assert_eq!(set_of(a).intersection(&set_of(b)), set_of(a & b));
            prop_assert_eq!(set_of(a).without(&set_of(b)), set_of(a & !b));
        }

        #[test]
        fn a_text_comes_back(text in r#"\{?([\[(]-?[0-9"é]?,[0-9]?[\])],?| |empty){0,3}\}?"#) {
            let multi = text.starts_with('{');
            if let Ok(bytes) = parse(OF, multi, &text) {
                let (mut written, mut sent) = (Vec::new(), Vec::new());
                write(OF, multi, &bytes, &mut written).unwrap();
                send(OF, multi, &bytes, &mut sent).unwrap();
                let again = parse(OF, multi, std::str::from_utf8(&written).unwrap());
                prop_assert_eq!(again.unwrap(), &bytes[..]);
                prop_assert_eq!(receive(OF, multi, &sent), Some(bytes));
            }
        }
    }
}
