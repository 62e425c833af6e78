//! [`Outbox`]: what a pass of a worker sends to other nodes, in frames that fit their streams.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_proto::{NodeId, pb};

use super::config::FRAME_BYTES_MAX;
use super::handle::NodeShared;
use super::shared::RaftMetrics;

/// Frames of this pass, by peer node.
///
/// # Invariants
/// * A frame above `FRAME_BYTES_MAX` has one message: the stream to a node carries all its ranges,
///   and an oversized frame breaks it.
/// * Frames carry one pair heartbeat at most.
#[derive(Default)]
pub(crate) struct Outbox {
    frames: BTreeMap<NodeId, Vec<Frame>>,
}

#[derive(Default)]
struct Frame {
    frame: pb::RaftFrame,
    bytes: usize,
}

impl Outbox {
    pub fn push(&mut self, node: NodeId, message: pb::RaftMessage) {
        let bytes = message.encoded_len();
        let fits = |frame: &Frame| frame.bytes == 0 || frame.bytes + bytes <= FRAME_BYTES_MAX;
        let frame = self.last(node, fits);
        frame.bytes += bytes;
        frame.frame.messages.push(message);
    }

    pub fn push_heartbeat(&mut self, node: NodeId, heartbeat: pb::PairHeartbeat) {
        let frame = self.last(node, |frame| frame.frame.heartbeat.is_none());
        frame.frame.heartbeat = Some(heartbeat);
    }

    /// The newest frame for a node, or another one if the next item does not fit.
    fn last(&mut self, node: NodeId, takes: impl Fn(&Frame) -> bool) -> &mut Frame {
        let frames = self.frames.entry(node).or_default();
        if !frames.last().is_some_and(takes) {
            frames.push(Frame::default());
        }
        frames.last_mut().expect("one was pushed if there was none")
    }

    pub fn flush(&mut self, of: &NodeShared) {
        if self.frames.is_empty() {
            return;
        }
        let life = of.deps.incarnations.as_ref().map(|incarnations| incarnations.current());
        for (to, frames) in std::mem::take(&mut self.frames) {
            for Frame { mut frame, .. } in frames {
                RaftMetrics::inc(&of.metrics.frames_sent);
                RaftMetrics::add(&of.metrics.messages_sent, frame.messages.len() as u64);
                frame.clock = of.deps.clock.now().0;
                frame.cluster_id = of.config.cluster_id.clone();
                frame.from_node = of.config.node.0;
                frame.life = life;
                of.deps.transport.send(to, frame);
            }
        }
    }
}
