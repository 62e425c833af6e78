//! [`Outbox`]: what a pass of a worker sends to other nodes, in frames that fit their streams.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message as _;
use quorate_proto::client::Lane;
use quorate_proto::{NodeId, pb};
use quorate_txn::injected_bugs::Bug;

use super::config::{FRAME_BYTES_MAX, POSTPONED_BYTES_MAX, SPARE_FOLLOWER_PERIOD};
use super::handle::NodeShared;
use super::postponed::Postponed;
use super::shared::RaftMetrics;

/// Frames of this pass, by peer node.
///
/// # Invariants
/// * A frame above `FRAME_BYTES_MAX` has one message: the stream to a node carries all its ranges,
///   and an oversized frame breaks it.
/// * Frames carry one pair heartbeat at most.
/// * The messages of a range leave in their order within each lane. A pair heartbeat follows the
///   earlier heartbeats of ranges.
/// * While some are postponed, a timer is set.
#[derive(Default)]
pub(crate) struct Outbox {
    peers: BTreeMap<NodeId, Peer>,
    is_timer_set: bool,
}

#[derive(Default)]
struct Peer {
    /// What leaves in this pass, by [`Lane`].
    frames: [Vec<Frame>; 2],
    postponed: Postponed,
    /// Until then, messages that nobody waits for are collected.
    rests_until: Duration,
}

#[derive(Default)]
struct Frame {
    frame: pb::RaftFrame,
    bytes: usize,
}

impl Peer {
    fn add(&mut self, lane: Lane, message: pb::RaftMessage) {
        let bytes = message.encoded_len();
        let frame =
            self.last(lane, |frame| frame.bytes == 0 || frame.bytes + bytes <= FRAME_BYTES_MAX);
        frame.bytes += bytes;
        frame.frame.messages.push(message);
    }

    /// Appends that get a frame of their own have waited enough, and the peer must not keep them.
    fn add_postponed(&mut self, joins_others: bool) {
        for mut message in std::mem::take(&mut self.postponed).messages {
            message.is_spare &= joins_others;
            self.add(Lane::Data, message);
        }
    }

    /// The newest frame, or another one if the next item does not fit.
    fn last(&mut self, lane: Lane, takes: impl Fn(&Frame) -> bool) -> &mut Frame {
        let lane = if Bug::HeartbeatsQueued.is_injected() { Lane::Data } else { lane };
        let frames = &mut self.frames[lane as usize];
        if !frames.last().is_some_and(takes) {
            frames.push(Frame::default());
        }
        frames.last_mut().expect("one was pushed if there was none")
    }
}

impl Outbox {
    /// Adds a message that leaves in this pass.
    pub fn push(&mut self, node: NodeId, message: pb::RaftMessage) {
        let peer = self.peers.entry(node).or_default();
        if peer.postponed.ranges.contains(&message.range_id) {
            peer.add_postponed(true);
        }
        peer.add(Lane::Data, message);
    }

    /// Adds a heartbeat or a vote, which must not wait behind entries (rule L9).
    pub fn push_control(&mut self, node: NodeId, message: pb::RaftMessage) {
        self.peers.entry(node).or_default().add(Lane::Control, message);
    }

    /// Adds a message that nobody waits for. It joins the next data frame to that node (rule S12).
    pub fn push_for_later(&mut self, node: NodeId, message: pb::RaftMessage) {
        self.peers.entry(node).or_default().postponed.push(message);
    }

    pub fn push_heartbeat(&mut self, node: NodeId, heartbeat: pb::PairHeartbeat) {
        let peer = self.peers.entry(node).or_default();
        peer.add_postponed(false);
        let last = peer.last(Lane::Control, |frame| frame.frame.heartbeat.is_none());
        last.frame.heartbeat = Some(heartbeat);
    }

    /// Notes that a timer has woken the worker.
    pub fn timer_fired(&mut self) {
        self.is_timer_set = false;
    }

    /// Has a timer wake the worker soon.
    pub fn set_timer(&mut self, of: &NodeShared, worker: usize) {
        if !std::mem::replace(&mut self.is_timer_set, true) {
            of.timers[worker].notify_one();
        }
    }

    /// Sends what is due. `worker` is the number of the owner.
    pub fn flush(&mut self, of: &NodeShared, worker: usize, now: Duration) {
        for (to, peer) in &mut self.peers {
            let joins_others = !peer.frames[Lane::Data as usize].is_empty();
            let is_due = now >= peer.rests_until || peer.postponed.bytes >= POSTPONED_BYTES_MAX;
            if !peer.postponed.messages.is_empty() && (joins_others || is_due) {
                peer.add_postponed(joins_others);
                peer.rests_until = now + SPARE_FOLLOWER_PERIOD;
            }
            for lane in [Lane::Data, Lane::Control] {
                let frames = peer.frames[lane as usize].drain(..);
                frames.for_each(|Frame { frame, .. }| of.send(*to, lane, frame));
            }
        }
        if self.peers.values().any(|peer| !peer.postponed.messages.is_empty()) {
            self.set_timer(of, worker);
        }
    }
}

impl NodeShared {
    /// Sends a frame with this node's name and clock.
    pub(super) fn send(&self, to: NodeId, lane: Lane, frame: pb::RaftFrame) {
        RaftMetrics::inc(&self.metrics.frames_sent);
        RaftMetrics::add(&self.metrics.messages_sent, frame.messages.len() as u64);
        self.send_uncounted(to, lane, frame);
    }

    /// Like [`Self::send`], for a frame that no range has caused.
    pub(super) fn send_uncounted(&self, to: NodeId, lane: Lane, mut frame: pb::RaftFrame) {
        frame.clock = self.deps.clock.now().0;
        frame.cluster_id = self.config.cluster_id.clone();
        frame.from_node = self.config.node.0;
        frame.life = self.deps.incarnations.as_ref().map(|incarnations| incarnations.current());
        frame.known_format = quorate_proto::NEWEST_FORMAT;
        self.deps.transport.send(to, lane, frame);
    }
}
