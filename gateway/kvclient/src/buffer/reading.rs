//! Reads a transaction's writes, from memory and from disk, and lays them over stored rows.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate_catalog::kv::{CommandId, Span};
use quorate_types::error::SqlResult;

use super::{Buffered, WriteBuffer};

/// An overlay with this many bytes of the transaction's rows gets no more.
const OVERLAY_BYTES: usize = 1 << 20;

/// A key with its value; `None` for a delete.
type Write = (Bytes, Option<Bytes>);

/// The writes that a reader sees.
#[derive(Debug, Clone, Copy)]
pub struct Written<'a> {
    pub(super) buffer: &'a WriteBuffer,
    pub(super) before: CommandId,
}

/// Merges two sequences that are in the order of a scan. Of equal keys, the upper one counts.
fn over(
    lower: impl Iterator<Item = SqlResult<Write>>,
    upper: impl Iterator<Item = SqlResult<Write>>,
    reverse: bool,
) -> impl Iterator<Item = SqlResult<Write>> {
    let (mut lower, mut upper) = (lower.peekable(), upper.peekable());
    std::iter::from_fn(move || {
        let order = match (lower.peek(), upper.peek()) {
            (Some(Ok(a)), Some(Ok(b))) if reverse => b.0.cmp(&a.0),
            (Some(Ok(a)), Some(Ok(b))) => a.0.cmp(&b.0),
            (None, _) | (_, Some(Err(_))) => Ordering::Greater,
            (Some(_), _) => Ordering::Less,
        };
        let below = if order.is_le() { lower.next() } else { None };
        if order.is_ge() { upper.next() } else { below }
    })
}

impl Written<'_> {
    fn value(&self, buffered: &Buffered) -> Option<Option<Bytes>> {
        Some(buffered.before(self.before)?.value.clone())
    }

    /// The transaction's write to this key; `Some(None)` is a delete.
    ///
    /// # Errors
    /// The spilled writes cannot be read.
    pub fn get(&self, key: &[u8]) -> SqlResult<Option<Option<Bytes>>> {
        if key > &self.buffer.greatest[..] {
            return Ok(None);
        }
        match self.buffer.writes.get(key).and_then(|buffered| self.value(buffered)) {
            Some(value) => Ok(Some(value)),
            None => Ok(self.buffer.spilled.get(key)?.and_then(|buffered| self.value(&buffered))),
        }
    }

    /// Whether any key of the span was written.
    ///
    /// # Errors
    /// As for [`Self::get`].
    pub fn touches(&self, span: &Span) -> SqlResult<bool> {
        Ok(!self.buffer.is_empty() && self.within(span, false).next().transpose()?.is_some())
    }

    /// The greatest written key of a span.
    ///
    /// # Errors
    /// As for [`Self::get`].
    pub fn last_key(&self, span: &Span) -> SqlResult<Option<Bytes>> {
        Ok(self.within(span, true).next().transpose()?.map(|(key, _)| key))
    }

    /// The writes in a span, in the order of a scan.
    fn within(&self, span: &Span, reverse: bool) -> impl Iterator<Item = SqlResult<Write>> {
        let end = if span.is_empty() { &span.start } else { &span.end };
        let mut recent = self.buffer.writes.between(&span.start, end);
        let recent =
            std::iter::from_fn(move || if reverse { recent.next_back() } else { recent.next() })
                .filter_map(|(key, buffered)| Some(Ok((key.clone(), self.value(buffered)?))));
        let mut spilled = self.buffer.spilled.within(span, reverse);
        let spilled = std::iter::from_fn(move || spilled.as_mut()?.next_key().transpose());
        let spilled = spilled.filter_map(|next| {
            next.map(|(key, buffered)| Some((key, self.value(&buffered)?))).transpose()
        });
        over(spilled, recent, reverse)
    }

    /// Lays the writes over the rows that were read from `covered`, which are in the order of the
    /// scan. Also returns whether the result ends early, at its last row, because it has `rows_max`
    /// rows or has grown large.
    ///
    /// # Errors
    /// As for [`Self::get`].
    pub fn overlay(
        &self,
        rows: Vec<(Bytes, Bytes)>,
        covered: &Span,
        (reverse, rows_max): (bool, usize),
    ) -> SqlResult<(Vec<(Bytes, Bytes)>, bool)> {
        let size = |(key, value): &(Bytes, Bytes)| key.len() + value.len();
        let bytes_max = rows.iter().map(size).sum::<usize>() + OVERLAY_BYTES;
        let (mut merged, mut bytes) = (Vec::with_capacity(rows.len()), 0);
        let stored = rows.into_iter().map(|(key, value)| Ok((key, Some(value))));
        for next in over(stored, self.within(covered, reverse), reverse) {
            let (key, Some(value)) = next? else { continue };
            if merged.len() >= rows_max || bytes >= bytes_max {
                return Ok((merged, true));
            }
            bytes += key.len() + value.len();
            merged.push((key, value));
        }
        Ok((merged, false))
    }
}
