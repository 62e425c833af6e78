//! Gives disk space back. RocksDB compacts only where writes arrive, so the node compacts the
//! spans that were cleared (rule I3), and quiet ranges whose old versions have expired (rule S1).

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::{RangeId, Timestamp};

use super::config::{BUSY_ENTRIES, COMPACTIONS_EVERY, ENDED_BYTES_MIN, ENDED_SHARE};
use super::{Node, runtime};
use crate::engine::{Batch, Cf, Engine, EngineError, KeySpan, local};
use crate::range::Ranges;

/// What the last look at a range has found.
#[derive(Debug, Default)]
struct Seen {
    /// The flushed safe point.
    safe_point: Timestamp,
    applied_index: u64,
    /// Set if the range has many old versions: the safe point that lets them go.
    expires_at: Option<Timestamp>,
}

type Looks = HashMap<RangeId, Seen>;

impl Node {
    pub(super) async fn compact_on(self: &Arc<Self>) {
        let mut looks = Looks::new();
        loop {
            tokio::time::sleep(COMPACTIONS_EVERY).await;
            let ranges = self.ranges.clone();
            let round = move || {
                compact_cleared(&*ranges.engine)?;
                compact(&*ranges.engine, expired(&ranges, &mut looks)?).map(|()| looks)
            };
            match runtime::blocking(self.config.workers_as_tasks, round).await {
                Some(Ok(kept)) => looks = kept,
                Some(Err(error)) => return self.fail(&error.to_string()),
                None => return self.fail("a compaction panicked"),
            }
        }
    }
}

/// Compacts the cleared spans, and then removes their marks.
fn compact_cleared(engine: &dyn Engine) -> Result<(), EngineError> {
    let (mut spans, mut unmarks) = (Vec::new(), Batch::new());
    {
        let ((lower, upper), snapshot) = (local::cleared_bounds(), engine.snapshot());
        let mut marks = snapshot.iter(Cf::Local, &lower, &upper);
        marks.seek_first();
        marks.take_while(false, &mut |key, end| {
            let start = Bytes::copy_from_slice(local::cleared_start(key));
            spans.push(KeySpan::new(start, Bytes::copy_from_slice(end)));
            unmarks.delete(Cf::Local, key);
            true
        });
        marks.status()?;
    }
    compact(engine, spans)?;
    if unmarks.is_empty() { Ok(()) } else { engine.write(&unmarks) }
}

/// The spans of ranges that a compaction would shrink noticeably.
fn expired(ranges: &Ranges, looks: &mut Looks) -> Result<Vec<KeySpan>, EngineError> {
    let (engine, mut spans) = (&ranges.engine, Vec::new());
    let safe_points = engine.safe_points().table();
    looks.retain(|range, _| ranges.replica(*range).is_some());
    for replica in ranges.replicas() {
        let (seen, span) = (looks.entry(replica.range).or_default(), replica.span());
        let safe_point = safe_points.highest(&span);
        if std::mem::replace(&mut seen.safe_point, safe_point) == safe_point {
            continue;
        }
        let applied_index = replica.applied_index();
        let before = std::mem::replace(&mut seen.applied_index, applied_index);
        let ended = engine.ended_bytes(&span)?;
        if ended < ENDED_BYTES_MIN || ended * ENDED_SHARE < engine.approximate_bytes(&span)? {
            seen.expires_at = None;
            continue;
        }
        let is_busy = before > 0 && applied_index > before + BUSY_ENTRIES;
        if safe_point >= *seen.expires_at.get_or_insert(replica.newest_write()) && !is_busy {
            seen.expires_at = None;
            spans.push(span);
        }
    }
    Ok(spans)
}

/// Compacts neighbouring spans together, since they share files.
fn compact(engine: &dyn Engine, mut spans: Vec<KeySpan>) -> Result<(), EngineError> {
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    spans.dedup_by(|next, kept| {
        let follows = next.start == kept.end;
        if follows {
            kept.end = next.end.clone();
        }
        follows
    });
    spans.iter().try_for_each(|span| engine.compact(span))
}
