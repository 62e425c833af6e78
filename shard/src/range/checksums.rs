//! Checksums by which replicas are compared (rule C1).
//!
//! The leader cuts its range into small pieces and proposes one entry for each. Every replica sums
//! the piece when it applies that entry, and remembers the result until it is asked for.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, pb};
use quorate_txn::keys::next_key;
use quorate_txn::state::{decode_history_key, decode_record_key};
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::replica::{Replica, span_of};
use crate::engine::{Cf, EngineError, EngineSnapshot, KeySpan};

/// A piece ends after so many rows or bytes of one family, because the worker waits for its sum.
const PIECE_ROWS_MAX: usize = 2_000;
const PIECE_BYTES_MAX: usize = 512 << 10;
/// The most pieces of one request.
const PIECES_MAX: usize = 32;
/// A replica remembers so many checksums. Only the last few keep the sums of their keys.
const REMEMBERED: usize = 4 * PIECES_MAX;
const REMEMBERED_WITH_KEYS: usize = 4;
/// The most keys of a piece that are listed. A wrong replica may have any number.
const KEYS_MAX: usize = 4 * PIECE_ROWS_MAX;

/// The user key of a stored row and, for an ended version, its end. A damaged key stays as it is.
fn user_key(cf: Cf, stored: &[u8]) -> (Bytes, Option<Timestamp>) {
    let decoded = match cf {
        Cf::History => decode_history_key(stored).ok().map(|(key, end)| (key, Some(end))),
        Cf::Txns => decode_record_key(stored).ok().map(|(key, _)| (key, None)),
        Cf::Latest | Cf::Locks | Cf::Local => None,
    };
    decoded.unwrap_or_else(|| (Bytes::copy_from_slice(stored), None))
}

/// The first piece of a span. All rows of a user key are in one piece.
fn first_piece(rows: &dyn EngineSnapshot, mut span: KeySpan) -> Result<KeySpan, EngineError> {
    for cf in Cf::DATA {
        let mut iter = rows.iter(cf, &cf.bound(&span.start), &cf.bound(&span.end));
        let (mut count, mut bytes) = (0, 0);
        iter.seek_first();
        iter.take_while(false, &mut |key, value| {
            (count, bytes) = (count + 1, bytes + key.len() + value.len());
            count < PIECE_ROWS_MAX && bytes < PIECE_BYTES_MAX
        });
        iter.status()?;
        let last = iter.item().map(|(stored, _)| user_key(cf, stored).0);
        if let Some(last) = last.filter(|last| span.contains(last)) {
            span.end = next_key(&last);
        }
    }
    Ok(span)
}

/// Sums the rows of all families. Versions that ended up to the safe point are left out, because
/// each replica drops them in its own time (rule S1).
fn checksum(
    rows: &dyn EngineSnapshot,
    piece: &pb::ChecksumRequest,
    safe_point: Timestamp,
) -> Result<pb::Checksum, EngineError> {
    let (start, end) = (piece.start.clone(), piece.end.clone());
    let (mut sum, mut keys, mut unlisted_from) = (0_u64, BTreeMap::<Bytes, u64>::new(), None);
    for cf in Cf::DATA {
        let mut iter = rows.iter(cf, &cf.bound(&start), &cf.bound(&end));
        iter.seek_first();
        iter.take_while(false, &mut |stored, value| {
            let decoded = (piece.each_key || cf == Cf::History).then(|| user_key(cf, stored));
            if decoded.as_ref().and_then(|(_, end)| *end).is_some_and(|end| end <= safe_point) {
                return true;
            }
            let mut hasher = crc32fast::Hasher::new();
            let lengths = [cf.number() as u64, stored.len() as u64].map(u64::to_be_bytes);
            [lengths.as_flattened(), stored, value].iter().for_each(|part| hasher.update(part));
            let hash = u64::from(hasher.finalize()) + 1;
            sum = sum.wrapping_add(hash);
            if let Some((key, _)) = decoded.filter(|_| piece.each_key)
                && unlisted_from.as_ref().is_none_or(|first| key < *first)
            {
                *keys.entry(key).or_default() += hash;
                if keys.len() > KEYS_MAX {
                    unlisted_from = keys.pop_last().map(|(key, _)| key);
                }
            }
            true
        });
        iter.status()?;
    }
    let keys = keys.into_iter().map(|(key, sum)| pb::KeyChecksum { key, sum }).collect();
    Ok(pb::Checksum { index: 0, start, end, sum, keys, unlisted_from })
}

impl Replica {
    /// Has all replicas sum the first pieces of a span.
    pub(crate) async fn request_checksums(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::ChecksumRequest,
        deadline: Instant,
    ) -> Outcome {
        let mut response = pb::ChecksumResponse { resume: request.start, ..Default::default() };
        let pieces = if request.each_key { 1 } else { PIECES_MAX };
        let halfway = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        loop {
            let (term, start) = (self.lead()?, response.resume.clone());
            let next = next_key(&start);
            self.check_route(&self.core.lock(), epoch, [(&start[..], &next[..])].into_iter())?;
            let descriptor = self.descriptor();
            let ends = [&request.end, &descriptor.end].into_iter().filter(|end| !end.is_empty());
            let last = ends.min().cloned().unwrap_or_default();
            if !last.is_empty() && last <= start {
                return Err(errors::stale_route(self.range, vec![descriptor]));
            }
            let piece =
                first_piece(&*self.node.engine.snapshot(), KeySpan::new(start, last.clone()));
            let KeySpan { start, end } = piece.map_err(|why| errors::invalid(why.to_string()))?;
            let piece = pb::ChecksumRequest { start, end: end.clone(), each_key: request.each_key };
            // The entry only carries the checksum, so its body raises nothing.
            let body = Some(Command::RaiseFloors(pb::RaiseFloorsCommand::default()));
            let command = pb::Command { term, body, checksum: Some(piece), ..Default::default() };
            let waiter = self.propose_command(&mut self.core.lock(), None, command)?;
            match self.applied(waiter, deadline).await? {
                Answer::Checksum(applied) => response.indexes.extend(applied.indexes),
                _ => return Err(errors::unavailable("the entry of a checksum had no effect")),
            }
            (response.descriptor, response.resume) = (Some(descriptor), end);
            let is_enough = response.indexes.len() >= pieces || Instant::now() > halfway;
            if is_enough || response.resume == last {
                return Ok(Answer::Checksum(response));
            }
        }
    }

    /// Sums a piece for the entry at `index`. The engine has exactly the entries before that one.
    pub(super) fn apply_checksum(
        &self,
        piece: &pb::ChecksumRequest,
        index: u64,
        state: &pb::RangeState,
    ) -> Answer {
        let descriptor = state.descriptor.clone().unwrap_or_default();
        let ends_inside =
            descriptor.end.is_empty() || !piece.end.is_empty() && piece.end <= descriptor.end;
        if !span_of(&descriptor).contains(&piece.start) || !ends_inside {
            return Answer::Error(errors::stale_route(self.range, vec![descriptor]));
        }
        match checksum(&*self.node.engine.snapshot(), piece, Timestamp(state.safe_point)) {
            Ok(checksum) => {
                let mut known = self.checksums.lock();
                known.push_back(pb::Checksum { index, ..checksum });
                let surplus = known.len().saturating_sub(REMEMBERED);
                known.drain(..surplus);
                let mut later_lists =
                    known.iter().filter(|checksum| !checksum.keys.is_empty()).count();
                known.retain(|checksum| {
                    later_lists -= usize::from(!checksum.keys.is_empty());
                    checksum.keys.is_empty() || later_lists < REMEMBERED_WITH_KEYS
                });
            }
            Err(error) => tracing::error!(range = %self.range, %error, "a checksum has failed"),
        }
        Answer::Checksum(pb::ChecksumResponse { indexes: vec![index], ..Default::default() })
    }

    /// The checksums of those entries that the replica remembers, once it has applied them.
    pub(crate) async fn checksums_at(
        self: Arc<Self>,
        indexes: &[u64],
        deadline: Instant,
    ) -> Vec<pb::Checksum> {
        loop {
            let changed = self.changed.notified();
            let is_applied = indexes.last().is_none_or(|last| self.applied_index() >= *last);
            if is_applied || tokio::time::timeout_at(deadline, changed).await.is_err() {
                let known = self.checksums.lock();
                return known
                    .iter()
                    .filter(|checksum| indexes.contains(&checksum.index))
                    .cloned()
                    .collect();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_txn::state::history_key;

    use super::*;
    use crate::engine::{Batch, Engine as _, MemEngine};

    fn engine(rows: impl IntoIterator<Item = (Cf, Bytes, &'static str)>) -> MemEngine {
        let (engine, mut batch) = (MemEngine::new(), Batch::new());
        rows.into_iter().for_each(|(cf, key, value)| batch.put(cf, &key, value.as_bytes()));
        engine.write(&batch).expect("in memory");
        engine
    }

    fn summed(engine: &MemEngine) -> pb::Checksum {
        let piece = pb::ChecksumRequest { each_key: true, ..Default::default() };
        checksum(&*engine.snapshot(), &piece, Timestamp(5)).expect("in memory")
    }

    #[test]
    fn every_row_counts_except_versions_below_the_safe_point() {
        let sum_with = |cf, key: Bytes, value| {
            summed(&engine([(Cf::Latest, Bytes::from("k"), "v"), (cf, key, value)])).sum
        };
        let alone = sum_with(Cf::Latest, "k".into(), "v");
        assert_eq!(sum_with(Cf::History, history_key(b"k", Timestamp(5)), "old"), alone);
        assert_ne!(sum_with(Cf::History, history_key(b"k", Timestamp(6)), "old"), alone);
        assert_ne!(sum_with(Cf::Latest, "k".into(), "w"), alone);
        assert_ne!(sum_with(Cf::Locks, "k".into(), "v"), sum_with(Cf::Txns, "k".into(), "v"));
    }

    #[test]
    fn pieces_and_lists_of_keys_are_bounded() {
        let key = |number: usize| Bytes::from(format!("{number:06}"));
        let engine = engine((0..KEYS_MAX + 5).map(|number| (Cf::Latest, key(number), "v")));
        let piece = first_piece(&*engine.snapshot(), KeySpan::new("", "")).expect("in memory");
        assert_eq!(piece.end, next_key(&key(PIECE_ROWS_MAX - 1)));
        let whole = summed(&engine);
        assert_eq!((whole.keys.len(), whole.unlisted_from), (KEYS_MAX, Some(key(KEYS_MAX))));
    }
}
