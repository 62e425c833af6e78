//! Makes surviving replicas the only voters of their ranges (rule U1).

use std::time::Duration;

use prost::Message as _;
use protobuf::Message as _;
use quorate_proto::{Feature, NodeId, RangeId, pb};
use raft::GetEntriesContext;
use raft::eraftpb::{ConfChangeType, ConfChangeV2, Entry, EntryType, HardState};

use super::config::{INITIAL_INDEX, INITIAL_TERM};
use super::group::conf_state_from;
use super::start::Tombstone;
use super::worker::Worker;
use crate::engine::install::resume_installs;
use crate::engine::{Batch, Cf, Engine, KeySpan, local};
use crate::log::{LogBatch, LogStore, Truncated};
use crate::range::{META_RANGE, epoch_rows, meta, version_of};

/// The name under which the engine keeps the id of the last plan that it has applied.
const APPLIED_PLAN: &str = "recovery";

fn removes(entry: &Entry, peer: u64) -> bool {
    entry.get_entry_type() == EntryType::EntryConfChangeV2
        && ConfChangeV2::parse_from_bytes(&entry.data).is_ok_and(|change| {
            let mut steps = change.changes.iter();
            steps.any(|change| {
                change.node_id == peer && change.get_change_type() == ConfChangeType::RemoveNode
            })
        })
}

impl Worker {
    /// Commits the whole log of a replica without a leader: the lost majority may have committed
    /// it. The replica's own removal is left out, because it would delete the last copy.
    pub(super) fn commit_log(&mut self, range: RangeId, now: Duration) {
        self.wake(range, now);
        let Some(group) = self.groups.get_mut(&range).filter(|group| !group.leading()) else {
            return;
        };
        let log = &mut group.raw.raft.raft_log;
        if log.persisted <= log.committed {
            return;
        }
        let context = GetEntriesContext::empty(false);
        match log.slice(log.committed + 1, log.persisted + 1, None, context) {
            Ok(entries) => {
                let kept = entries.iter().take_while(|entry| !removes(entry, group.peer.0));
                log.commit_to(kept.last().map_or(0, |entry| entry.index));
                self.dirty.insert(range);
            }
            Err(error) => self.failed = Some(error.to_string()),
        }
    }
}

/// The state of a recovered range: its source's, with the new descriptor.
fn recovered_state(
    engine: &dyn Engine,
    range: &pb::RecoveredRange,
    plan: &pb::RecoveryPlan,
) -> Result<pb::RangeState, String> {
    let descriptor = range.descriptor.clone().unwrap_or_default();
    let (applied_index, applied_term) = (INITIAL_INDEX, INITIAL_TERM);
    let pb::RecoveryPlan { format, origin_format, .. } = *plan;
    let mut state =
        pb::RangeState { applied_index, applied_term, format, origin_format, ..Default::default() };
    if let Some(source) = range.source.as_ref().and_then(|source| source.descriptor.as_ref()) {
        let key = local::range_state_key(RangeId(source.range_id));
        let stored = engine.snapshot().get(Cf::Local, &key).map_err(|e| e.to_string())?;
        let stored = stored.ok_or_else(|| format!("range {} is gone", source.range_id))?;
        state = pb::RangeState::decode(stored).map_err(|e| e.to_string())?;
        if version_of(source) != version_of(&descriptor) {
            (state.frozen, state.taking) = (None, None);
        }
    }
    let conf_state = conf_state_from(&descriptor);
    Ok(pb::RangeState { conf_state, descriptor: Some(descriptor), ..state })
}

/// Applies a node's part of a plan, before its replicas start. After a crash it is applied again:
/// the logs are prepared first, one flushed batch then changes the engine, and the logs of removed
/// replicas go last.
///
/// # Errors
/// The engine or the log fails, or a replica of the plan is not there.
pub fn apply_plan(
    (engine, log): (&dyn Engine, &dyn LogStore),
    node: NodeId,
    plan: &pb::RecoveryPlan,
) -> Result<(), String> {
    resume_installs(engine, log).map_err(|e| e.to_string())?;
    let dropped = || plan.dropped.iter().filter(|replica| replica.node_id == node.0);
    let (mark, id) = (local::named_key(APPLIED_PLAN), plan.id.to_be_bytes());
    let applied = engine.snapshot().get(Cf::Local, &mark).map_err(|e| e.to_string())?;
    if applied.as_deref() != Some(&id[..]) {
        let (mut rows, mut logs) = (Batch::new(), LogBatch::new());
        for replica in dropped() {
            rows.delete(Cf::Local, &local::range_state_key(RangeId(replica.range_id)));
            for span in &replica.cleared {
                rows.delete_span(&KeySpan::new(span.start.clone(), span.end.clone()));
            }
        }
        for range in &plan.ranges {
            let is_here =
                |descriptor: &&pb::RangeDescriptor| super::peer_on(descriptor, node).is_some();
            let Some(descriptor) = range.descriptor.as_ref().filter(is_here) else { continue };
            let (id, state) = (RangeId(descriptor.range_id), recovered_state(engine, range, plan)?);
            let (index, term) = (state.applied_index, state.applied_term);
            let voted = log.hard_state(id).map_err(|e| e.to_string())?.unwrap_or_default().term;
            logs.reset(id, Truncated { index, term });
            let term = voted.max(term) + 1;
            logs.hard_state(id, HardState { term, commit: index, ..Default::default() });
            rows.put(Cf::Local, &local::range_state_key(id), &state.encode_to_vec());
            if id == META_RANGE {
                meta::recover(plan, &*engine.snapshot(), &mut rows)?;
                if Feature::Epochs.is_in(state.format) {
                    epoch_rows::recover(plan, &*engine.snapshot(), &mut rows)?;
                }
            }
        }
        rows.put(Cf::Local, &mark, &id);
        log.append(&mut logs).map_err(|e| e.to_string())?;
        engine.write(&rows).and_then(|()| engine.flush()).map_err(|e| e.to_string())?;
    }
    let mut logs = LogBatch::new();
    for replica in dropped() {
        let (range, peer, conf) = (RangeId(replica.range_id), replica.peer_id, replica.conf);
        logs.remove(range);
        logs.put_meta(Tombstone::key(range), Tombstone { peer, conf }.encode());
    }
    log.append(&mut logs).map_err(|e| e.to_string())
}
