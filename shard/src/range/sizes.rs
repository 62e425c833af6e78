//! How the bytes of a range divide between a span and its other keys.

use quorate_txn::apply::ViewError;

use super::replica::Replica;
use crate::engine::{Cf, EngineError, EngineSnapshot, KeySpan};
use crate::mvcc::row_bytes;

/// The bytes of rows that are counted on each side before the sizes of files are used instead.
const COUNTED_BYTES_MAX: u64 = 2 << 20;
/// The first limit of a count. It grows fourfold until one side is counted whole.
const COUNTED_BYTES_MIN: u64 = COUNTED_BYTES_MAX >> 8;

/// The bytes of the rows in some spans; `None` if they exceed a limit.
fn count(
    snapshot: &dyn EngineSnapshot,
    spans: &[KeySpan],
    limit: u64,
) -> Result<Option<u64>, EngineError> {
    let mut bytes = 0;
    for span in spans {
        let mut iter = snapshot.iter(Cf::Latest, &span.start, &span.end);
        iter.seek_first();
        iter.take_while(false, &mut |key, version| {
            bytes += row_bytes(key, version);
            bytes <= limit
        });
        iter.status()?;
    }
    Ok((bytes <= limit).then_some(bytes))
}

impl Replica {
    /// The range's bytes inside a span of its keys, and outside it. The result is exact if one side
    /// is small, and the time then depends on that side alone.
    pub(super) fn divide_bytes(&self, inside: &KeySpan) -> Result<(u64, u64), ViewError> {
        self.try_divide_bytes(inside).map_err(|error| ViewError::Engine(error.to_string()))
    }

    fn try_divide_bytes(&self, inside: &KeySpan) -> Result<(u64, u64), EngineError> {
        let (bounds, total) = (self.span(), self.core.lock().state.bytes);
        let below = KeySpan::new(bounds.start.clone(), inside.start.clone());
        let above = KeySpan::new(inside.end.clone(), bounds.end.clone());
        let outside = [(below, bounds.start != inside.start), (above, bounds.end != inside.end)];
        let outside =
            Vec::from_iter(outside.into_iter().filter_map(|(span, is)| is.then_some(span)));
        let (engine, mut limit) = (&self.node.engine, COUNTED_BYTES_MIN);
        let snapshot = engine.snapshot();
        while limit <= COUNTED_BYTES_MAX {
            let within = count(&*snapshot, std::slice::from_ref(inside), limit)?;
            match (within, count(&*snapshot, &outside, limit)?) {
                (Some(within), Some(beside)) => return Ok((within, beside)),
                (Some(within), None) => {
                    return Ok((within, total.saturating_sub(within).max(limit)));
                }
                (None, Some(beside)) => {
                    return Ok((total.saturating_sub(beside).max(limit), beside));
                }
                (None, None) => limit *= 4,
            }
        }
        // Both sides have rows, which may not be in files yet.
        let part = u128::from(engine.approximate_bytes(inside)? + COUNTED_BYTES_MAX);
        let whole = u128::from(engine.approximate_bytes(&bounds)? + 2 * COUNTED_BYTES_MAX);
        let within = u64::try_from(u128::from(total) * part / whole).unwrap_or(total).min(total);
        Ok((within, total - within))
    }
}
