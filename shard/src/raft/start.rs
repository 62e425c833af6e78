//! Starts replicas from disk, and removes replicas permanently (rules L7, S3, S4).

use std::collections::HashSet;
use std::time::Duration;

use prost::Message as _;
use quorate_proto::{NodeId, PeerId, RangeId, pb};

use super::apply::own_replica;
use super::config::bucket_of;
use super::control::first_ticks;
use super::group::Group;
use super::handle::{Input, NodeShared};
use super::machine::RoleEvent;
use super::worker::Worker;
use crate::engine::install::resume_installs;
use crate::engine::{Batch, Cf, KeySpan, local};
use crate::log::LogBatch;
use crate::transport::remove_files;

const TOMBSTONE_PREFIX: &[u8] = b"raft/removed/";

/// What is left of a removed replica: no message may bring it, or an older one, back (rule L7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tombstone {
    /// The newest peer id of the range that was removed from this node.
    pub peer: u64,
    /// The configuration's number in which it was no member any more, as far as known.
    pub conf: u64,
}

impl Tombstone {
    pub fn key(range: RangeId) -> Vec<u8> {
        [TOMBSTONE_PREFIX, &range.0.to_be_bytes()].concat()
    }

    pub fn encode(self) -> Vec<u8> {
        [self.peer.to_be_bytes(), self.conf.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (peer, conf) = bytes.split_first_chunk::<8>()?;
        let conf = conf.try_into().ok()?;
        Some(Self { peer: u64::from_be_bytes(*peer), conf: u64::from_be_bytes(conf) })
    }

    /// The tombstone of a range, if one is in the log store.
    pub fn load(node: &NodeShared, range: RangeId) -> Option<Self> {
        Self::decode(&node.deps.log.meta(&Self::key(range))?)
    }
}

/// Before any worker starts: redoes half-installed snapshots and half-done removals, and returns
/// the states of all replicas.
pub(crate) fn recover(node: &NodeShared) -> Result<Vec<pb::RangeState>, String> {
    std::fs::create_dir_all(&node.config.snapshot_dir).map_err(|e| e.to_string())?;
    for range in resume_installs(&*node.deps.engine, &*node.deps.log).map_err(|e| e.to_string())? {
        tracing::info!(%range, "a snapshot that was half installed is whole now");
    }
    remove_leftovers(&node.config.snapshot_dir).map_err(|e| e.to_string())?;
    let mut states = Vec::new();
    let mut removed = Batch::new();
    for state in stored_states(node)? {
        let descriptor = state.descriptor.clone().unwrap_or_default();
        let range = RangeId(descriptor.range_id);
        let peer_id =
            own_replica(&descriptor, node.config.node).map_or(0, |replica| replica.peer_id);
        let dead = Tombstone::load(node, range).is_some_and(|dead| dead.peer >= peer_id);
        if dead || peer_id == 0 {
            removed.delete_span(&KeySpan::new(descriptor.start, descriptor.end));
            removed.delete(Cf::Local, &local::range_state_key(range));
        } else {
            node.bounds.lock().set(range, &descriptor.start, &descriptor.end);
            states.push(state);
        }
    }
    if !removed.is_empty() {
        let engine = &node.deps.engine;
        engine.write(&removed).and_then(|()| engine.flush()).map_err(|e| e.to_string())?;
    }
    Ok(states)
}

fn remove_leftovers(dir: &std::path::Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true => std::fs::remove_dir_all(path)?,
            false => std::fs::remove_file(path)?,
        }
    }
    Ok(())
}

fn stored_states(node: &NodeShared) -> Result<Vec<pb::RangeState>, String> {
    let view = node.deps.engine.snapshot();
    let (lower, upper) = local::range_state_bounds();
    let mut iter = view.iter(Cf::Local, &lower, &upper);
    let mut states = Vec::new();
    iter.seek_first();
    while let Some((_, value)) = iter.item() {
        states.push(pb::RangeState::decode(value).map_err(|e| e.to_string())?);
        iter.next();
    }
    iter.status().map_err(|e| e.to_string())?;
    Ok(states)
}

impl Worker {
    /// Starts the groups that this worker owns, among all of the node's.
    pub fn load(&mut self, states: &[pb::RangeState]) -> Result<(), String> {
        let node = self.node.clone();
        let number = self.number;
        let owned = |range: RangeId| node.worker_of_bucket(bucket_of(range)) == number;
        for (key, value) in node.deps.log.meta_with_prefix(TOMBSTONE_PREFIX) {
            let range = key.get(TOMBSTONE_PREFIX.len()..).and_then(|id| id.try_into().ok());
            let range = RangeId(u64::from_be_bytes(range.ok_or("a tombstone without a range")?));
            let tombstone = Tombstone::decode(&value).ok_or("a tombstone does not decode")?;
            if owned(range) {
                self.tombstones.insert(range, tombstone);
            }
        }
        for state in states {
            let descriptor = state.descriptor.clone().unwrap_or_default();
            if owned(RangeId(descriptor.range_id)) {
                let first_ticks = first_ticks(&descriptor, node.config.node, &mut self.rng);
                self.start_group(state.clone(), first_ticks)?;
            }
        }
        Ok(())
    }

    /// Removes replicas that applied their own removal.
    pub(super) fn remove_destroyed(&mut self) {
        let mut doomed = std::mem::take(&mut self.doomed);
        doomed.retain(|range| self.groups.get(range).is_some_and(|group| group.destroy));
        for range in doomed {
            let now = self.now();
            self.destroy(range, now);
        }
    }

    /// Removes a replica permanently: the tombstone first, then its rows.
    pub(super) fn destroy(&mut self, range: RangeId, now: Duration) {
        self.wake(range, now);
        let Some(mut group) = self.groups.remove(&range) else { return };
        self.dirty.remove(&range);
        let before = self.tombstones.get(&range).copied();
        let tombstone = Tombstone {
            peer: group.peer.0.max(before.map_or(0, |t| t.peer)),
            conf: group.epoch_conf().max(before.map_or(0, |t| t.conf)),
        };
        self.tombstones.insert(range, tombstone);
        tracing::info!(%range, peer = %group.peer, "the replica was removed from this node");
        if let Some(lead) = group.lead.take() {
            group.publish(now);
            group.notify_machine(RoleEvent::Lost { term: lead.term, leader: None });
            group.release_followers(lead.term);
            group.notices.drain(..).for_each(|(to, release)| self.outbox.push_control(to, release));
        }
        group.forget_waiters();
        if let Some(machine) = &mut group.machine {
            machine.rows_leave();
        }
        self.node.groups.write().remove(&range);
        let mut batch = LogBatch::new();
        batch.remove(range);
        batch.put_meta(Tombstone::key(range), tombstone.encode());
        let descriptor = group.descriptor();
        // Without its log, what the replica has applied, perhaps a split, cannot be replayed (rule
        // S3). A replica that applied its own removal has flushed already.
        let flushed = match group.initialised() && !group.destroy {
            true => self.node.deps.engine.flush().map_err(|e| e.to_string()),
            false => Ok(()),
        };
        let log = &self.node.deps.log;
        let outcome = flushed.and_then(|()| log.append(&mut batch).map_err(|e| e.to_string()));
        let outcome = outcome.and_then(|()| match group.initialised() {
            true => self.remove_rows(range, descriptor),
            false => Ok(()),
        });
        if let Err(why) = outcome {
            self.failed = Some(why);
        }
        if let Some(arrived) = group.arrived.take() {
            remove_files(&arrived.files);
        }
        if let Some(machine) = &mut group.machine {
            machine.destroyed();
        }
        self.node.bounds.lock().remove(range);
    }

    fn remove_rows(&self, range: RangeId, descriptor: pb::RangeDescriptor) -> Result<(), String> {
        let engine = &self.node.deps.engine;
        let mut batch = Batch::new();
        let span = KeySpan::new(descriptor.start, descriptor.end);
        batch.delete_span(&span);
        batch.delete(Cf::Local, &local::range_state_key(range));
        engine.safe_points().remove(range);
        // Until this is durable, the tombstone makes the next start repeat the removal.
        engine.write(&batch).and_then(|()| engine.flush()).map_err(|e| e.to_string())?;
        self.node.compact_if_full(&span, 0)
    }

    /// Removes an obsolete replica. The caller retries, because the replica may have to apply a
    /// split first.
    pub(super) fn remove(
        &mut self,
        range: RangeId,
        awaited_by: Option<pb::RangeDescriptor>,
        now: Duration,
    ) {
        if self.groups.get(&range).is_some_and(|group| !group.shared.has_replayed()) {
            return;
        }
        if let Some(by) = &awaited_by {
            self.notify_ended(range, by);
        }
        let was_in_the_way = self.node.bounds.lock().has(range);
        self.destroy(range, now);
        if let Some(by) = awaited_by {
            let mut bounds = self.node.bounds.lock();
            if !bounds.has(RangeId(by.range_id)) {
                // The waiting replica was removed meanwhile, and nothing would free its keys again.
                return;
            }
            // Reserve the keys before another replica takes them. Other overlapping replicas are
            // removed next. If nothing was in the way, the waiting replica may have gone on to
            // other bounds since it asked.
            if was_in_the_way && bounds.grow(&by) == Err(range) {
                // Reserved for a replica that is not here yet. The next tick asks again.
                return;
            }
            drop(bounds);
            let range = RangeId(by.range_id);
            self.node.post(range, Input::Resume { range });
        }
    }

    /// Removes an obsolete replica, unless another one has taken its place (rule L7).
    pub(super) fn remove_peer(&mut self, range: RangeId, peer: PeerId, now: Duration) {
        if self.groups.get(&range).is_some_and(|group| group.peer == peer) {
            self.remove(range, None, now);
        }
    }

    /// A snapshot of a newer range is here, which has the first key of this one.
    pub(super) fn remove_if_ended(
        &mut self,
        range: RangeId,
        newer: &pb::RangeDescriptor,
        now: Duration,
    ) {
        let version = |d: &pb::RangeDescriptor| d.epoch.map_or(0, |epoch| epoch.version);
        let local = self.groups.get(&range).map(Group::descriptor).unwrap_or_default();
        let inside =
            newer.start <= local.start && (newer.end.is_empty() || local.start < newer.end);
        if local.range_id != 0 && inside && version(newer) > version(&local) {
            self.remove(range, None, now);
        }
    }

    /// The range has ended, and another has its keys. Notifies the replicas on nodes where that
    /// range has none: no peer may be left to notify them. (The others are removed when their node
    /// applies the merge. If they were removed earlier, ranges that it was split into later could
    /// take their place.)
    fn notify_ended(&mut self, range: RangeId, by: &pb::RangeDescriptor) {
        let Some(group) = self.groups.get(&range) else { return };
        let descriptor = group.descriptor();
        let local = own_replica(&descriptor, self.node.config.node).copied();
        let mut epoch = descriptor.epoch.unwrap_or_default();
        epoch.conf += 1;
        let alone = |other: &&pb::Replica| own_replica(by, NodeId(other.node_id)).is_none();
        for other in descriptor.replicas.iter().filter(alone) {
            let message = pb::RaftMessage {
                range_id: range.0,
                epoch: Some(epoch),
                to: Some(*other),
                from: local,
                tombstone: true,
                ..pb::RaftMessage::default()
            };
            self.outbox.push(NodeId(other.node_id), message);
        }
    }

    /// After a removal was applied here, the leader notifies the removed replica.
    pub(super) fn notify_removed(&mut self, range: RangeId, before: &[pb::Replica]) {
        let Some(group) = self.groups.get(&range).filter(|group| group.leading()) else { return };
        let descriptor = group.descriptor();
        let still: HashSet<u64> = descriptor.replicas.iter().map(|r| r.peer_id).collect();
        for gone in before.iter().filter(|replica| !still.contains(&replica.peer_id)) {
            let message = pb::RaftMessage {
                range_id: range.0,
                epoch: descriptor.epoch,
                to: Some(*gone),
                from: own_replica(&descriptor, self.node.config.node).copied(),
                tombstone: true,
                ..pb::RaftMessage::default()
            };
            self.outbox.push(NodeId(gone.node_id), message);
        }
    }
}

/// The peer id of the replica on a node.
pub fn peer_on(descriptor: &pb::RangeDescriptor, node: NodeId) -> Option<PeerId> {
    own_replica(descriptor, node).map(|replica| PeerId(replica.peer_id))
}
