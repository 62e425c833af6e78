//! Distinguishes a busy node from a failed one (rule L9). A worker sends no heartbeats during a
//! pass, and large rows make a pass long. The timer then notifies the other nodes, which postpone
//! their elections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::client::Lane;
use quorate_proto::{NodeId, pb};

use super::config::{BUSY_AFTER, BUSY_MAX, BUSY_NOTICE_LASTS, time_for};
use super::handle::NodeShared;

/// A node that has sent nothing for this long receives no notices.
const PEER_FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// A reading of the monotonic clock that threads share.
#[derive(Debug, Default)]
struct Moment(AtomicU64);

impl Moment {
    fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }

    fn set(&self, moment: Duration) {
        self.0.store(u64::try_from(moment.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

/// What the timer knows of a worker.
#[derive(Debug, Default)]
pub(crate) struct WatchedWorker {
    pass_began: Moment,
    /// Until then, the work under way explains the worker's silence.
    explained_until: Moment,
    peers: Mutex<Vec<NodeId>>,
}

impl WatchedWorker {
    pub fn begin_pass(&self, now: Duration) {
        self.pass_began.set(now);
        self.explained_until.set(now + BUSY_MAX);
    }

    /// A sync that takes longer than its size explains is a failing disk, whose node should not
    /// lead.
    pub fn begin_sync(&self, now: Duration, bytes: u64) {
        self.explained_until.set(self.explained_until.get().min(now + time_for(bytes)));
    }

    pub fn end_sync(&self) {
        self.explained_until.set(self.pass_began.get() + BUSY_MAX);
    }

    pub fn end_pass(&self) {
        self.explained_until.set(Duration::ZERO);
    }

    /// Takes the nodes that the worker knows, each with the time of its last frame.
    pub fn set_peers(&self, heard: impl Iterator<Item = (NodeId, Duration)>, now: Duration) {
        let recent = heard.filter(|(_, at)| now < *at + PEER_FORGOTTEN_AFTER);
        *self.peers.lock() = recent.map(|(node, _)| node).collect();
    }

    fn is_busy(&self, now: Duration) -> bool {
        (self.pass_began.get() + BUSY_AFTER..self.explained_until.get()).contains(&now)
    }
}

/// The state of this node's workers, and the other nodes that are busy.
#[derive(Debug)]
pub(crate) struct Busy {
    pub workers: Vec<WatchedWorker>,
    /// The time of the last notice from each node.
    notices: Mutex<BTreeMap<NodeId, Duration>>,
}

impl Busy {
    pub fn new(workers: usize) -> Self {
        let workers = (0..workers).map(|_| WatchedWorker::default()).collect();
        Self { workers, notices: Mutex::default() }
    }

    /// Records that another node is busy.
    pub fn note(&self, node: NodeId, now: Duration) {
        self.notices.lock().insert(node, now);
    }

    /// The other nodes that are busy.
    pub fn nodes(&self, now: Duration) -> Vec<NodeId> {
        let mut notices = self.notices.lock();
        notices.retain(|_, at| now < *at + BUSY_NOTICE_LASTS);
        notices.keys().copied().collect()
    }
}

impl NodeShared {
    /// Notifies the peers of the workers that are in the middle of a long pass.
    pub(crate) fn send_busy_notices(&self) {
        let now = self.deps.clock.monotonic();
        let busy = self.busy.workers.iter().filter(|worker| worker.is_busy(now));
        for peer in BTreeSet::from_iter(busy.flat_map(|worker| worker.peers.lock().clone())) {
            self.send(peer, Lane::Control, pb::RaftFrame { is_busy: true, ..Default::default() });
        }
    }
}
