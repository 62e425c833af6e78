//! Distinguishes a busy node from a failed one (rule L9). A worker sends no heartbeats during a
//! pass, nor while long tasks hold up the async runtime that ticks it. Large rows cause both. A
//! separate thread then notifies the other nodes, which postpone their elections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::client::Lane;
use quorate_proto::{NodeId, pb};

use super::config::{BUSY_AFTER, BUSY_MAX, BUSY_NOTICE_TICKS, HUNG_AFTER, TICK, time_for};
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

/// What the sender of notices knows of a worker.
#[derive(Debug, Default)]
pub(crate) struct WatchedWorker {
    pass_began: Moment,
    /// Until then, the work under way explains the worker's silence.
    explained_until: Moment,
    /// Until then, the disk may be occupied with what the worker has written.
    writes_until: Moment,
    peers: Mutex<Vec<NodeId>>,
    /// Whether the log has said that the worker hangs.
    is_reported: AtomicBool,
}

impl WatchedWorker {
    pub fn begin_pass(&self, now: Duration) {
        self.pass_began.set(now);
        self.explained_until.set(now + BUSY_MAX);
    }

    /// A sync that takes longer than it and the syncs before it explain is a failing disk, whose
    /// node should not lead. The engine writes the rows of an earlier sync once more.
    pub fn begin_sync(&self, now: Duration, bytes: u64) {
        self.writes_until.set(self.writes_until.get().max(now + time_for(bytes)));
        self.explained_until.set(self.explained_until.get().min(self.writes_until.get()));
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

    /// Whether the worker is in a pass that its work no longer explains.
    fn is_stuck(&self, now: Duration) -> bool {
        let until = self.explained_until.get();
        !until.is_zero() && now >= until
    }

    /// Whether the worker has been stuck for so long that others lead its ranges.
    pub fn is_hung(&self, now: Duration) -> bool {
        self.is_stuck(now.saturating_sub(HUNG_AFTER))
    }

    /// Logs the beginning and the end of a hang.
    fn report(&self, now: Duration) {
        let is_hung = self.is_hung(now);
        match (self.is_reported.swap(is_hung, Ordering::Relaxed), is_hung) {
            (false, true) => tracing::warn!(
                "replication hangs, probably on the disk: clients are sent to other replicas"
            ),
            (true, false) => tracing::info!("replication goes on"),
            _ => {}
        }
    }

    fn is_busy(&self, now: Duration) -> bool {
        (self.pass_began.get() + BUSY_AFTER..self.explained_until.get()).contains(&now)
    }
}

/// The state of this node's workers and of their timer.
#[derive(Debug)]
pub(crate) struct Busy {
    pub workers: Vec<WatchedWorker>,
    /// When the async runtime last ticked the workers, or zero.
    ticked: Moment,
    /// Until then, this node may still be reading what has arrived while its ticks were late.
    recovers_until: Moment,
    /// The other nodes that are busy, each with the ticks for which its last notice still counts.
    notices: Mutex<BTreeMap<NodeId, u32>>,
}

impl Busy {
    pub fn new(workers: usize) -> Self {
        let workers = (0..workers).map(|_| WatchedWorker::default()).collect();
        Self {
            workers,
            ticked: Moment::default(),
            recovers_until: Moment::default(),
            notices: Mutex::default(),
        }
    }

    /// Records that another node is busy.
    pub fn note(&self, node: NodeId) {
        self.notices.lock().insert(node, BUSY_NOTICE_TICKS);
    }

    /// The other nodes that are busy.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.notices.lock().keys().copied().collect()
    }

    /// Records that the async runtime has ticked the workers. Notices expire by these ticks and not
    /// by time, because a runtime that is held up reads no notices.
    pub fn note_tick(&self, now: Duration) {
        if self.is_tick_late(now) {
            self.recovers_until.set(now + TICK * BUSY_NOTICE_TICKS);
        }
        self.ticked.set(now);
        let mut notices = self.notices.lock();
        notices.values_mut().for_each(|ticks| *ticks -= 1);
        notices.retain(|_, ticks| *ticks > 0);
    }

    /// Whether messages may be late because of this node's runtime, or of another node.
    pub fn is_anyone_late(&self, now: Duration) -> bool {
        self.is_tick_late(now) || now < self.recovers_until.get() || !self.notices.lock().is_empty()
    }

    fn is_tick_late(&self, now: Duration) -> bool {
        let ticked = self.ticked.get();
        !ticked.is_zero() && (ticked + TICK + BUSY_AFTER..ticked + BUSY_MAX).contains(&now)
    }
}

impl NodeShared {
    /// Notifies the peers of the workers that are in a long pass, or that get no ticks.
    pub(crate) fn send_busy_notices(&self) {
        let now = self.deps.clock.monotonic();
        self.busy.workers.iter().for_each(|worker| worker.report(now));
        let is_tick_late = self.busy.is_tick_late(now);
        let is_busy =
            |worker: &&WatchedWorker| worker.is_busy(now) || is_tick_late && !worker.is_stuck(now);
        let busy = self.busy.workers.iter().filter(is_busy);
        for peer in BTreeSet::from_iter(busy.flat_map(|worker| worker.peers.lock().clone())) {
            self.send(peer, Lane::Control, pb::RaftFrame { is_busy: true, ..Default::default() });
        }
    }
}
