//! What the commands of a merge do to the states of the two ranges, the same on every replica. An
//! error is an answer: the command changes nothing then.

use bytes::Bytes;
use quorate_proto::{RangeId, Timestamp, TxnId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::state::{Lock, Record, decode_record_key};

use crate::engine::{Batch, Cf, KeySpan};
use crate::range::errors;
use crate::range::replica::{span_of, version_of};

type Applied = Result<(), pb::RangeError>;

fn descriptor_of(state: &pb::RangeState) -> pb::RangeDescriptor {
    state.descriptor.clone().unwrap_or_default()
}

fn refused(state: &pb::RangeState) -> pb::RangeError {
    let descriptor = descriptor_of(state);
    errors::stale_route(RangeId(descriptor.range_id), vec![descriptor])
}

/// Raises the version, so that commands proposed before are refused (rule L4).
fn raise_version(state: &mut pb::RangeState) {
    let descriptor = state.descriptor.get_or_insert_default();
    descriptor.epoch.get_or_insert_default().version += 1;
}

/// Records that the left range will merge the right one.
pub fn begin(command: &pb::BeginMergeCommand, state: &mut pb::RangeState) -> Applied {
    let taking = command.taking.clone().unwrap_or_default();
    let ends_there = !taking.at.is_empty() && descriptor_of(state).end == taking.at;
    if !ends_there || state.taking.is_some() || state.frozen.is_some() {
        return Err(refused(state));
    }
    state.taking = Some(taking);
    Ok(())
}

/// Whether the merge has been applied by now.
pub fn has_taken(state: &pb::RangeState, taking: &pb::Taking) -> bool {
    descriptor_of(state).end != taking.at
}

/// Clears the left range's record of the merge.
pub fn end(command: &pb::EndMergeCommand, state: &mut pb::RangeState) -> Applied {
    let known = state.taking.as_ref().filter(|t| t.right_range_id == command.right_range_id);
    if known.is_none_or(|taking| has_taken(state, taking) != command.merged) {
        return Err(refused(state));
    }
    state.taking = None;
    if !command.merged {
        raise_version(state);
    }
    Ok(())
}

/// Freezes the right range. A new freeze by the same neighbour means that it has abandoned its
/// earlier one.
pub fn freeze(command: &pb::FreezeCommand, state: &mut pb::RangeState) -> Applied {
    let by = command.by.clone().unwrap_or_default();
    let stops = match &state.frozen {
        None => state.taking.is_none(),
        Some(before) => before.range_id == by.range_id && before.version < by.version,
    };
    if !stops {
        return Err(refused(state));
    }
    state.frozen = Some(by);
    raise_version(state);
    Ok(())
}

/// The right range resumes.
pub fn thaw(command: &pb::ThawCommand, state: &mut pb::RangeState) -> Applied {
    if state.frozen.is_none() || state.frozen != command.by {
        return Err(refused(state));
    }
    state.frozen = None;
    raise_version(state);
    Ok(())
}

/// The range that the command merges, if any. The state that the right range had when frozen for an
/// earlier attempt may be stale: it has resumed since.
pub fn takes_over(
    command: &pb::MergeCommand,
    state: &pb::RangeState,
) -> Option<pb::RangeDescriptor> {
    let taking = state.taking.as_ref()?;
    let frozen = command.right.as_ref()?;
    let right = frozen.descriptor.clone()?;
    let version = version_of(state.descriptor.as_ref()?);
    let asked_now = frozen.by.as_ref().is_some_and(|by| by.version == version);
    let fits = taking.right_range_id == right.range_id
        && taking.at == right.start
        && !has_taken(state, taking)
        && (asked_now || Bug::MergeOfAnEarlierAttempt.is_injected());
    fits.then_some(right)
}

/// What the machine and the leader keep in memory of the merged keys.
#[derive(Debug, Default)]
pub struct TakenOver {
    /// Replicated locks.
    pub locks: Vec<(Bytes, Lock)>,
    /// The row locks that their leader had.
    pub row_locks: Vec<pb::OwnerRowLocks>,
    /// How much longer their leader would have waited for the holders of advisory locks.
    pub grace: std::time::Duration,
    /// Refusals that stand.
    pub refusals: Vec<(Bytes, TxnId)>,
    /// The keys were read up to this timestamp.
    pub read_upto: Timestamp,
    /// The clock of their leader after those reads.
    pub clock: Timestamp,
}

/// The left range has the keys of the right one from here on.
///
/// # Errors
/// Rows that do not decode: the node stops. `Ok(Err(…))` changes nothing.
pub fn merge(
    command: &pb::MergeCommand,
    state: &mut pb::RangeState,
    batch: &mut Batch,
) -> Result<Result<TakenOver, pb::RangeError>, String> {
    let Some(descriptor) = takes_over(command, state) else { return Ok(Err(refused(state))) };
    let right = command.right.clone().unwrap_or_default();
    let mut taken = TakenOver {
        read_upto: Timestamp(right.max_read_ts),
        clock: Timestamp(right.clock),
        row_locks: right.row_locks.clone(),
        grace: std::time::Duration::from_millis(right.grace_ms.into()),
        ..TakenOver::default()
    };
    let span = span_of(&descriptor);
    batch.delete_span(&KeySpan::new(span.start, span.end));
    for row in &right.rows {
        let family = usize::try_from(row.family).ok().and_then(|n| Cf::DATA.get(n)).copied();
        let family = family.ok_or_else(|| format!("no column family {}", row.family))?;
        note(family, row, &mut taken).map_err(|e| e.to_string())?;
        batch.put(family, &row.key, &row.value);
    }
    state.bytes += right.bytes;
    state.safe_point = state.safe_point.max(right.safe_point);
    state.txn_floor = state.txn_floor.max(right.txn_floor);
    state.delete_watermark = state.delete_watermark.max(right.delete_watermark);
    if !Bug::MergedReadsForgotten.is_injected() {
        state.read_upto = state.read_upto.max(right.max_read_ts);
    }
    let left = state.descriptor.get_or_insert_default();
    let newest = version_of(left).max(version_of(&descriptor));
    left.end = descriptor.end;
    left.epoch.get_or_insert_default().version = newest + 1;
    Ok(Ok(taken))
}

fn note(
    family: Cf,
    row: &pb::StoredRow,
    taken: &mut TakenOver,
) -> Result<(), quorate_txn::state::DecodeError> {
    match family {
        Cf::Locks => taken.locks.push((row.key.clone(), Lock::decode(&row.value)?)),
        Cf::Txns if Record::decode(&row.value)?.concerns_writers() => {
            taken.refusals.push(decode_record_key(&row.key)?);
        }
        Cf::Latest | Cf::History | Cf::Txns | Cf::Local => {}
    }
    Ok(())
}
