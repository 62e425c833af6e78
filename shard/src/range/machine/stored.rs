//! Reads from the engine what a replica also keeps in memory: refusals (rule P5) and locks.

use std::collections::HashSet;

use bytes::Bytes;
use quorate_proto::TxnId;
use quorate_txn::state::{Lock, Record, decode_record_key};

use crate::engine::{Cf, EngineSnapshot, KeySpan};

pub(super) fn read_refusals(
    snapshot: &dyn EngineSnapshot,
    span: &KeySpan,
) -> Result<HashSet<(Bytes, TxnId)>, String> {
    let (lower, upper) = (Cf::Txns.bound(&span.start), Cf::Txns.bound(&span.end));
    let mut iter = snapshot.iter(Cf::Txns, &lower, &upper);
    let mut found = HashSet::new();
    iter.seek_first();
    while let Some((key, value)) = iter.item() {
        let record = Record::decode(value).map_err(|e| e.to_string())?;
        if record.concerns_writers() {
            found.insert(decode_record_key(key).map_err(|e| e.to_string())?);
        }
        iter.next();
    }
    iter.status().map_err(|e| e.to_string())?;
    Ok(found)
}

/// The locks of a span without their values, and the size of the writes of its parts.
pub(super) fn read_locks(
    snapshot: &dyn EngineSnapshot,
    span: &KeySpan,
) -> Result<(Vec<(Bytes, Lock)>, u64), String> {
    let mut iter = snapshot.iter(Cf::Locks, &span.start, &span.end);
    let mut found = Vec::new();
    let mut part_bytes = 0;
    iter.seek_first();
    while let Some((key, value)) = iter.item() {
        let mut lock = Lock::decode(value).map_err(|e| e.to_string())?;
        // The parts of a range may not fit into memory, and the leader needs only their spans.
        if let Some(part) = &mut lock.part {
            part_bytes += std::mem::take(&mut part.writes).len() as u64;
        }
        // Nor may the values of its prepared transactions.
        lock.value = lock.value.as_ref().map(|_| Bytes::new());
        found.push((Bytes::copy_from_slice(key), lock));
        iter.next();
    }
    iter.status().map_err(|e| e.to_string())?;
    Ok((found, part_bytes))
}
