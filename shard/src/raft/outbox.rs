//! [`Outbox`]: what a pass of a worker sends to other nodes, in frames that fit their streams.

use std::collections::BTreeMap;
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
/// * The messages for a node leave in their order. While some are postponed, a timer is set.
#[derive(Default)]
pub(crate) struct Outbox {
    peers: BTreeMap<NodeId, Peer>,
    is_timer_set: bool,
}

#[derive(Default)]
struct Peer {
    frames: Vec<Frame>,
    /// One of the messages must leave in this pass.
    is_urgent: bool,
    /// Until then, messages that are not urgent are collected.
    rests_until: Duration,
}

#[derive(Default)]
struct Frame {
    frame: pb::RaftFrame,
    bytes: usize,
}

impl Outbox {
    pub fn push(&mut self, node: NodeId, message: pb::RaftMessage) {
        self.push_for_later(node, message);
        self.peers.entry(node).or_default().is_urgent = true;
    }

    /// Adds a message that nobody waits for.
    pub fn push_for_later(&mut self, node: NodeId, message: pb::RaftMessage) {
        let bytes = message.encoded_len();
        let fits = |frame: &Frame| frame.bytes == 0 || frame.bytes + bytes <= FRAME_BYTES_MAX;
        let frame = self.last(node, fits);
        frame.bytes += bytes;
        frame.frame.messages.push(message);
    }

    pub fn push_heartbeat(&mut self, node: NodeId, heartbeat: pb::PairHeartbeat) {
        let frame = self.last(node, |frame| frame.frame.heartbeat.is_none());
        frame.frame.heartbeat = Some(heartbeat);
        self.peers.entry(node).or_default().is_urgent = true;
    }

    /// Notes that a timer has woken the worker.
    pub fn timer_fired(&mut self) {
        self.is_timer_set = false;
    }

    /// The newest frame for a node, or another one if the next item does not fit.
    fn last(&mut self, node: NodeId, takes: impl Fn(&Frame) -> bool) -> &mut Frame {
        let frames = &mut self.peers.entry(node).or_default().frames;
        if !frames.last().is_some_and(takes) {
            frames.push(Frame::default());
        }
        frames.last_mut().expect("one was pushed if there was none")
    }

    /// Sends what is due. `worker` is the number of the owner.
    pub fn flush(&mut self, of: &NodeShared, worker: usize, now: Duration) {
        for (to, peer) in &mut self.peers {
            let is_small = match &peer.frames[..] {
                [] => continue,
                [only] => only.bytes < POSTPONED_BYTES_MAX,
                _ => false,
            };
            if is_small && !peer.is_urgent && now < peer.rests_until {
                if !std::mem::replace(&mut self.is_timer_set, true) {
                    of.timers[worker].notify_one();
                }
                continue;
            }
            (peer.is_urgent, peer.rests_until) = (false, now + SPARE_FOLLOWER_PERIOD);
            let life = of.deps.incarnations.as_ref().map(|incarnations| incarnations.current());
            for Frame { mut frame, .. } in peer.frames.drain(..) {
                RaftMetrics::inc(&of.metrics.frames_sent);
                RaftMetrics::add(&of.metrics.messages_sent, frame.messages.len() as u64);
                frame.clock = of.deps.clock.now().0;
                frame.cluster_id = of.config.cluster_id.clone();
                frame.from_node = of.config.node.0;
                frame.life = life;
                of.deps.transport.send(*to, frame);
            }
        }
    }
}
