//! How the bytes of a range divide between a span and its other keys.

use quorate_txn::apply::ViewError;
use quorate_txn::state::Lock;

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
        let divide = || {
            let (promised_within, promised_beside) = self.divide_promised_bytes(inside)?;
            let total = self.core.lock().state.bytes;
            let stored = total.saturating_sub(promised_within + promised_beside);
            let (within, beside) = self.divide_stored_bytes(inside, stored)?;
            Ok((within + promised_within, beside + promised_beside))
        };
        divide().map_err(|error: EngineError| ViewError::Engine(error.to_string()))
    }

    /// The same for reservations that have no rows yet. They count from their lock on (rule I6).
    fn divide_promised_bytes(&self, inside: &KeySpan) -> Result<(u64, u64), EngineError> {
        let mut bytes = (0, 0);
        if !self.core.lock().leader.as_ref().is_some_and(|leader| leader.has_parts()) {
            return Ok(bytes);
        }
        let bounds = self.span();
        let snapshot = self.node.engine.snapshot();
        let mut locks = snapshot.iter(Cf::Locks, &bounds.start, &bounds.end);
        locks.seek_first();
        while let Some((key, stored)) = locks.item() {
            let lock = Lock::decode(stored).map_err(|why| EngineError::Damaged(why.to_string()))?;
            let reserved = lock.part.map_or(0, |part| part.reserved_bytes);
            if reserved > 0 && snapshot.get(Cf::Latest, key)?.is_none() {
                *(if inside.contains(key) { &mut bytes.0 } else { &mut bytes.1 }) += reserved;
            }
            locks.next();
        }
        locks.status().map(|()| bytes)
    }

    fn divide_stored_bytes(&self, inside: &KeySpan, total: u64) -> Result<(u64, u64), EngineError> {
        let bounds = self.span();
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
