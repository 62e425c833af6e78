//! Range snapshots (rule S4): built beside the worker from one engine snapshot, installed under
//! the engine's durable mark, so that a crash in the middle is redone at the next start.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message as _;
use protobuf::Message as _;
use quorate_proto::{NodeId, PeerId, RangeId, Timestamp, pb};
use raft::eraftpb::{Message, Snapshot};

use super::config::{EXPORT_TRIES, SNAPSHOTS_SENDING_MAX};
use super::group::conf_state_of;
use super::handle::{Input, NodeShared};
use super::shared::RaftMetrics;
use super::worker::Worker;
use crate::engine::install::{Install, install};
use crate::engine::{Cf, Engine, EngineError, ExportedFile, KeySpan, local};
use crate::log::Truncated;
use crate::transport::{OutgoingSnapshot, SnapshotDone, SnapshotFile, remove_files};

static BUILT: AtomicU64 = AtomicU64::new(0);

/// Counts a snapshot on its way; one less when dropped.
struct Sending(Arc<NodeShared>);

impl Sending {
    fn begin(node: &Arc<NodeShared>) -> Option<Self> {
        let mut sending = node.snapshots_sending.lock();
        if *sending >= SNAPSHOTS_SENDING_MAX {
            return None;
        }
        *sending += 1;
        Some(Self(node.clone()))
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        *self.0.snapshots_sending.lock() -= 1;
    }
}

impl Worker {
    /// Raft wants a follower to get a snapshot: builds it beside the worker.
    pub(super) fn start_snapshot(&mut self, range: RangeId, message: Message) {
        let peer = PeerId(message.to);
        let Some(group) = self.groups.get(&range) else { return };
        // Rule S5: a node with a full disk gets only the snapshot of an empty range, or of one that
        // depends on it.
        let disks = self.node.disks.read().clone();
        let descriptor = group.descriptor();
        let bytes = group.state.bytes;
        let is_full = |to: &NodeId| {
            disks.full.contains_key(to) && !disks.sends_into_reserve(*to, &descriptor, bytes)
        };
        let is_asked = group
            .raw
            .raft
            .prs()
            .get(message.to)
            .is_some_and(|progress| progress.pending_request_snapshot != raft::INVALID_INDEX);
        let has_room = |(to, _): &(NodeId, _)| !is_full(to) || is_asked && group.state.bytes == 0;
        let envelope = group.envelope(message.to, Vec::new()).filter(has_room);
        let (Some((to, envelope)), Some(sending)) = (envelope, Sending::begin(&self.node)) else {
            // Raft tries again when the follower next answers a heartbeat.
            self.node.post(range, Input::SnapshotSent { range, peer, ok: false });
            return;
        };
        let node = self.node.clone();
        let must_be_empty = is_full(&to);
        self.node.deps.background.run(Box::new(move || {
            let number = BUILT.fetch_add(1, Ordering::Relaxed);
            let dir = node.config.snapshot_dir.join(format!("out-{}-{number}", range.0));
            let built = build(&node, (range, must_be_empty), message, envelope, &dir);
            let done_node = node.clone();
            let done: SnapshotDone = Box::new(move |ok: bool| {
                let node = done_node;
                // Empty by now; leftovers are removed at the next start.
                let _ = std::fs::remove_dir_all(&dir);
                drop(sending);
                RaftMetrics::inc(match ok {
                    true => &node.metrics.snapshots_sent,
                    false => &node.metrics.snapshots_failed,
                });
                node.post(range, Input::SnapshotSent { range, peer, ok });
            });
            match built {
                Ok((envelope, files)) => {
                    let outgoing = OutgoingSnapshot::new(envelope, files, done);
                    node.deps.transport.send_snapshot(to, outgoing);
                }
                Err(why) => {
                    tracing::warn!(%range, why, "a snapshot could not be built");
                    done(false);
                }
            }
        }));
    }

    /// Raft's `Ready` holds a snapshot that arrived: makes it the replica's state.
    pub(super) fn install_snapshot(
        &mut self,
        range: RangeId,
        snapshot: Snapshot,
    ) -> Result<(), String> {
        let Some(group) = self.groups.get_mut(&range) else { return Ok(()) };
        let index = snapshot.get_metadata().index;
        let arrived = group.arrived.take().filter(|arrived| arrived.index == index);
        let arrived = arrived.ok_or("a snapshot without its files")?;
        let state = pb::RangeState::decode(&snapshot.data[..]).map_err(|e| e.to_string())?;
        let new = state.descriptor.clone().unwrap_or_default();
        // Replaces all rows that the replica had, and any rows in the keys that it has gained.
        let replaced = match group.initialised() {
            true => hull(&group.descriptor(), &new),
            false => KeySpan::new(new.start.clone(), new.end.clone()),
        };
        let at = Truncated { index, term: state.applied_term };
        let job = Install {
            range,
            span: replaced,
            files: with_families(&arrived.files)?,
            state: snapshot.data.clone(),
            at,
        };
        let hard_state = Some(group.raw.raft.hard_state());
        if let Some(machine) = &mut group.machine {
            machine.rows_leave();
        }
        let deps = &self.node.deps;
        RaftMetrics::inc(&self.node.metrics.engine_flushes);
        install(&*deps.engine, &*deps.log, &job, hard_state, &mut |_| {})
            .map_err(|e| e.to_string())?;
        self.node.compact_if_full(&job.span, index)?;
        remove_files(&arrived.files);
        self.node.bounds.lock().set(range, &new.start, &new.end);
        group.raw.mut_store().reset(at, conf_state_of(&state)?);
        group.state = state;
        group.durable = index;
        group.held.clear();
        group.deferred.take();
        match &mut group.machine {
            Some(machine) => machine.snapshot_installed(&group.state),
            None => {
                let factory = &self.node.deps.factory;
                group.machine = Some(factory.create(group.shared.clone(), &group.state));
                self.node.groups.write().insert(range, group.shared.clone());
            }
        }
        RaftMetrics::inc(&self.node.metrics.snapshots_installed);
        tracing::info!(%range, index, "installed a snapshot");
        Ok(())
    }
}

/// The keys from the first to the last of two descriptors of one range.
pub(super) fn hull(a: &pb::RangeDescriptor, b: &pb::RangeDescriptor) -> KeySpan {
    let end = match a.end.is_empty() || b.end.is_empty() {
        true => Bytes::new(),
        false => a.end.clone().max(b.end.clone()),
    };
    KeySpan::new(a.start.clone().min(b.start.clone()), end)
}

fn with_families(files: &[SnapshotFile]) -> Result<Vec<(Cf, PathBuf)>, String> {
    files
        .iter()
        .map(|file| {
            let cf = Cf::DATA.into_iter().find(|cf| cf.name() == file.column_family);
            let cf = cf.ok_or_else(|| format!("no column family {}", file.column_family))?;
            Ok((cf, file.path.clone()))
        })
        .collect()
}

/// Rows and state of a range as one engine snapshot shows them.
struct Exported {
    state: pb::RangeState,
    encoded: Bytes,
    files: Vec<ExportedFile>,
}

/// Exports a range as it is at this index or a later one; `begun` is called for each engine
/// snapshot.
fn export(
    engine: &dyn Engine,
    range: RangeId,
    index: u64,
    dir: &Path,
    begun: &mut dyn FnMut(),
) -> Result<Exported, String> {
    for _ in 0..EXPORT_TRIES {
        let view = engine.snapshot();
        begun();
        let encoded = view
            .get(Cf::Local, &local::range_state_key(range))
            .map_err(|e| e.to_string())?
            .ok_or("the range is gone")?;
        let state = pb::RangeState::decode(&encoded[..]).map_err(|e| e.to_string())?;
        if state.applied_index < index {
            return Err(String::from("the engine is behind what Raft asked for"));
        }
        let descriptor = state.descriptor.clone().unwrap_or_default();
        let span = KeySpan::new(descriptor.start, descriptor.end);
        std::fs::create_dir_all(dir).map_err(|e| e.to_string())?;
        match engine.export(&*view, &span, Timestamp(state.safe_point), dir) {
            Ok(files) => return Ok(Exported { state, encoded, files }),
            // The receiver would serve reads above this state's safe point without versions that
            // are gone. Retry: a newer state has the higher safe point.
            Err(EngineError::Collected) => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    Err(String::from("garbage collection came in between each time"))
}

/// Exports the range at the index Raft named or a later one.
fn build(
    node: &NodeShared,
    (range, must_be_empty): (RangeId, bool),
    mut message: Message,
    mut envelope: pb::RaftMessage,
    dir: &Path,
) -> Result<(pb::RaftMessage, Vec<SnapshotFile>), String> {
    let index = message.get_snapshot().get_metadata().index;
    let Exported { state, encoded, files } =
        export(&*node.deps.engine, range, index, dir, &mut || {})?;
    if must_be_empty && state.bytes > 0 {
        return Err(String::from("the range has got rows, and the receiver's disk is full"));
    }
    let descriptor = state.descriptor.clone().unwrap_or_default();
    let snapshot = message.mut_snapshot();
    snapshot.data = encoded;
    let metadata = snapshot.mut_metadata();
    metadata.index = state.applied_index;
    metadata.term = state.applied_term;
    metadata.set_conf_state(conf_state_of(&state)?);
    envelope.epoch = descriptor.epoch;
    envelope.start = descriptor.start;
    envelope.end = descriptor.end;
    envelope.message = message.write_to_bytes().map_err(|e| e.to_string())?.into();
    let files = files
        .into_iter()
        .map(|file| SnapshotFile { column_family: String::from(file.cf.name()), path: file.path });
    Ok((envelope, files.collect()))
}

#[cfg(test)]
mod tests {
    use quorate_txn::state::history_key;

    use super::*;
    use crate::engine::maintain::{durable_states, publish_safe_points};
    use crate::engine::{Batch, RocksConfig, RocksEngine};

    const RANGE: RangeId = RangeId(4);
    /// When the only old version ended.
    const ENDED: Timestamp = Timestamp(50);

    /// Writes a state as a command that raises the safe point does, and flushes.
    fn raise(engine: &dyn Engine, applied_index: u64, safe_point: Timestamp) {
        let state = pb::RangeState {
            descriptor: Some(pb::RangeDescriptor::default()),
            applied_index,
            safe_point: safe_point.0,
            ..pb::RangeState::default()
        };
        let mut batch = Batch::new();
        batch.put(Cf::Local, &local::range_state_key(RANGE), &state.encode_to_vec());
        engine.write(&batch).expect("writes");
        engine.flush().expect("flushes");
        publish_safe_points(engine, &durable_states(engine).expect("reads"));
    }

    /// S1, S4: a snapshot of the engine does not keep old versions from garbage collection.
    #[test]
    fn an_export_has_every_version_that_its_own_safe_point_promises() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let rows = dir.path().join("rows");
        let engine = RocksEngine::open(&rows, RocksConfig::default()).expect("opens");
        let mut batch = Batch::new();
        batch.put(Cf::History, &history_key(b"k", ENDED), b"old");
        engine.write(&batch).expect("writes");
        raise(&engine, 10, Timestamp(40));
        let mut snapshots = 0;
        let mut begun = || {
            snapshots += 1;
            if snapshots == 1 {
                raise(&engine, 11, Timestamp(60));
                engine.compact(&KeySpan::default()).expect("compacts");
            }
        };
        let out = dir.path().join("out");
        let exported = export(&engine, RANGE, 10, &out, &mut begun).expect("exports");
        let whole = exported.files.iter().any(|file| file.cf == Cf::History);
        assert!(whole || exported.state.safe_point >= ENDED.0, "{:?}", exported.state);
        assert_eq!((snapshots, exported.state.applied_index), (2, 11));
    }
}
