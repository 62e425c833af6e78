//! [`Outbox`]: what a pass of a worker sends to other nodes, in frames that fit their streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use quorate_proto::{NodeId, pb};

use super::config::{FRAME_BYTES_MAX, POSTPONED_BYTES_MAX, SPARE_FOLLOWER_PERIOD};
use super::handle::NodeShared;
use super::shared::RaftMetrics;

/// Frames of this pass, by peer node.
///
/// # Invariants
/// * A frame above `FRAME_BYTES_MAX` has one message: the stream to a node carries all its ranges,
///   and an oversized frame breaks it.
/// * Frames carry one pair heartbeat at most.
/// * The messages of a range leave in their order, and before a later pair heartbeat.
/// * While some are postponed, a timer is set.
#[derive(Default)]
pub(crate) struct Outbox {
    peers: BTreeMap<NodeId, Peer>,
    is_timer_set: bool,
}

#[derive(Default)]
struct Peer {
    /// What leaves in this pass.
    frames: Vec<Frame>,
    postponed: Postponed,
    /// Until then, messages that nobody waits for are collected.
    rests_until: Duration,
}

#[derive(Default)]
struct Postponed {
    messages: Vec<pb::RaftMessage>,
    ranges: BTreeSet<u64>,
    bytes: usize,
}

#[derive(Default)]
struct Frame {
    frame: pb::RaftFrame,
    bytes: usize,
}

impl Peer {
    fn add(&mut self, message: pb::RaftMessage) {
        let bytes = message.encoded_len();
        let frame = self.last(|frame| frame.bytes == 0 || frame.bytes + bytes <= FRAME_BYTES_MAX);
        frame.bytes += bytes;
        frame.frame.messages.push(message);
    }

    fn add_postponed(&mut self) {
        for message in std::mem::take(&mut self.postponed).messages {
            self.add(message);
        }
    }

    /// The newest frame, or another one if the next item does not fit.
    fn last(&mut self, takes: impl Fn(&Frame) -> bool) -> &mut Frame {
        if !self.frames.last().is_some_and(takes) {
            self.frames.push(Frame::default());
        }
        self.frames.last_mut().expect("one was pushed if there was none")
    }
}

impl Outbox {
    /// Adds a message that leaves in this pass. The postponed messages of other ranges stay, since
    /// the peer would have to sync its log for them.
    pub fn push(&mut self, node: NodeId, message: pb::RaftMessage) {
        let peer = self.peers.entry(node).or_default();
        if peer.postponed.ranges.contains(&message.range_id) {
            peer.add_postponed();
        }
        peer.add(message);
    }

    /// Adds a message that nobody waits for.
    pub fn push_for_later(&mut self, node: NodeId, message: pb::RaftMessage) {
        let postponed = &mut self.peers.entry(node).or_default().postponed;
        postponed.bytes += message.encoded_len();
        postponed.ranges.insert(message.range_id);
        postponed.messages.push(message);
    }

    pub fn push_heartbeat(&mut self, node: NodeId, heartbeat: pb::PairHeartbeat) {
        let peer = self.peers.entry(node).or_default();
        peer.add_postponed();
        peer.last(|frame| frame.frame.heartbeat.is_none()).frame.heartbeat = Some(heartbeat);
    }

    /// Notes that a timer has woken the worker.
    pub fn timer_fired(&mut self) {
        self.is_timer_set = false;
    }

    /// Sends what is due. `worker` is the number of the owner.
    pub fn flush(&mut self, of: &NodeShared, worker: usize, now: Duration) {
        for (to, peer) in &mut self.peers {
            if !peer.postponed.messages.is_empty() {
                if now >= peer.rests_until || peer.postponed.bytes >= POSTPONED_BYTES_MAX {
                    peer.add_postponed();
                    peer.rests_until = now + SPARE_FOLLOWER_PERIOD;
                } else if !std::mem::replace(&mut self.is_timer_set, true) {
                    of.timers[worker].notify_one();
                }
            }
            if peer.frames.is_empty() {
                continue;
            }
            let life = of.deps.incarnations.as_ref().map(|incarnations| incarnations.current());
            for Frame { mut frame, .. } in peer.frames.drain(..) {
                RaftMetrics::inc(&of.metrics.frames_sent);
                RaftMetrics::add(&of.metrics.messages_sent, frame.messages.len() as u64);
                frame.clock = of.deps.clock.now().0;
                frame.cluster_id = of.config.cluster_id.clone();
                frame.from_node = of.config.node.0;
                frame.life = life;
                frame.known_format = quorate_proto::NEWEST_FORMAT;
                of.deps.transport.send(*to, frame);
            }
        }
    }
}
