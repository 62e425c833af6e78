//! The stored position of a sequence, and how it advances.

use quorate_proto::pb;

/// The position of a sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceState {
    /// The last value, or the next one if `called` is false.
    pub last: i64,
    /// Whether `last` has been handed out.
    pub called: bool,
}

/// Values that follow one another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// The first value.
    pub first: i64,
    /// The number of values.
    pub count: i64,
}

impl SequenceState {
    /// Decodes the position from its row; `None` if that is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (last, [called @ 0..=1]) = bytes.split_first_chunk::<8>()? else { return None };
        Some(Self { last: i64::from_be_bytes(*last), called: *called == 1 })
    }

    /// Encodes the position as a row.
    pub fn encode(self) -> Vec<u8> {
        let mut bytes = self.last.to_be_bytes().to_vec();
        bytes.push(u8::from(self.called));
        bytes
    }

    /// The next values, at most `wanted`, and the position after them; `None` past the last value.
    pub fn take(self, rules: &pb::SequenceRules, wanted: i64) -> Option<(Run, Self)> {
        let &pb::SequenceRules { increment, min, max, cycle, .. } = rules;
        let next = self.last.checked_add(if self.called { increment } else { 0 });
        let again = cycle.then_some(if increment > 0 { min } else { max });
        let first = next.filter(|next| (min..=max).contains(next)).or(again)?;
        let room = if increment > 0 { max.abs_diff(first) } else { first.abs_diff(min) };
        let more = i64::try_from(room.checked_div(increment.unsigned_abs())?).unwrap_or(i64::MAX);
        let count = wanted.clamp(1, more.saturating_add(1));
        let last = first.wrapping_add((count - 1).wrapping_mul(increment));
        Some((Run { first, count }, Self { last, called: true }))
    }
}
