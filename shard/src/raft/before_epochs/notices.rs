//! Busy notices (rule L9). A worker sends no heartbeats during a pass, nor while long tasks hold up
//! the async runtime that ticks it. Large rows cause both. A separate thread then notifies the
//! other nodes, which postpone their elections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::NodeId;

use super::{BUSY_AFTER, BUSY_NOTICE_TICKS, PEER_FORGOTTEN_AFTER};
use crate::raft::config::{BUSY_MAX, TICK};
use crate::raft::watched::{Moment, WatchedWorker};

/// The notices that a node has received, and what it needs to send its own.
#[derive(Debug, Default)]
pub(crate) struct BusyNotices {
    /// For each worker, the nodes that get its notices.
    peers: Mutex<BTreeMap<usize, Vec<NodeId>>>,
    /// When the async runtime last ticked the workers, or zero.
    ticked: Moment,
    /// Until then, this node may still be reading what has arrived while its ticks were late.
    recovers_until: Moment,
    /// The other nodes that are busy, each with the ticks for which its last notice still counts.
    received: Mutex<BTreeMap<NodeId, u32>>,
}

impl BusyNotices {
    /// Takes the nodes that a worker knows, each with the time of its last frame.
    pub fn set_peers(
        &self,
        worker: usize,
        heard: impl Iterator<Item = (NodeId, Duration)>,
        now: Duration,
    ) {
        let recent = heard.filter(|(_, at)| now < *at + PEER_FORGOTTEN_AFTER);
        self.peers.lock().insert(worker, recent.map(|(node, _)| node).collect());
    }

    /// The peers of the workers that are in a long pass, or that get no ticks.
    pub fn receivers(&self, workers: &[WatchedWorker], now: Duration) -> BTreeSet<NodeId> {
        let is_tick_late = self.is_tick_late(now);
        let is_busy = |worker: &WatchedWorker| {
            worker.has_worked_for(BUSY_AFTER, now) || is_tick_late && !worker.is_stuck(now)
        };
        let peers = self.peers.lock();
        let of_busy = peers.iter().filter(|(worker, _)| is_busy(&workers[**worker]));
        of_busy.flat_map(|(_, peers)| peers).copied().collect()
    }

    /// Records that another node is busy.
    pub fn note(&self, node: NodeId) {
        self.received.lock().insert(node, BUSY_NOTICE_TICKS);
    }

    /// Whether another node is busy.
    pub fn is_busy(&self, node: NodeId) -> bool {
        self.received.lock().contains_key(&node)
    }

    /// Records that the async runtime has ticked the workers. Notices expire by these ticks and not
    /// by time, because a runtime that is held up reads no notices.
    pub fn note_tick(&self, now: Duration) {
        if self.is_tick_late(now) {
            self.recovers_until.set(now + TICK * BUSY_NOTICE_TICKS);
        }
        self.ticked.set(now);
        let mut received = self.received.lock();
        received.values_mut().for_each(|ticks| *ticks -= 1);
        received.retain(|_, ticks| *ticks > 0);
    }

    /// Whether messages may be late because of this node's runtime, or of another node.
    pub fn is_anyone_late(&self, now: Duration) -> bool {
        self.is_tick_late(now)
            || now < self.recovers_until.get()
            || !self.received.lock().is_empty()
    }

    fn is_tick_late(&self, now: Duration) -> bool {
        let ticked = self.ticked.get();
        !ticked.is_zero() && (ticked + TICK + BUSY_AFTER..ticked + BUSY_MAX).contains(&now)
    }
}
