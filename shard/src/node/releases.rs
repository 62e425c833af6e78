//! Which releases may run beside this one (rule N6).
//!
//! Release 0.1.0 and earlier ones put no `known_format` into their calls, replies and frames. A
//! node accepts them once its folder has the format of 0.1.0, which no earlier release has. Below
//! that format it works only with later releases.

use std::fmt::Display;

use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{Connector as _, MIXED_FORMAT_MIN, NodeId, NodeService, pb};

use super::{Node, OpenError, data_dir};
use crate::raft::RaftHandle;
use crate::range::errors;

/// Why the two releases do not run together, and the ways out.
fn refusal(other: impl Display) -> String {
    format!(
        "{other} runs release 0.1.0 or an earlier one, and the cluster does not have format \
         {MIXED_FORMAT_MIN} yet. Run 0.1.0 on every node until it has, or stop all nodes and \
         then start them all with the newer release"
    )
}

/// Notes the format that this node's folder has.
pub(super) fn folder_has_format(raft: &RaftHandle, format: u32) {
    if format >= MIXED_FORMAT_MIN {
        raft.admit_earlier_releases();
    }
}

impl Node {
    /// Refuses the call of a member, or of a node that wants to become one, whose release is not
    /// accepted. `quorate admin status` of any release gets its answer.
    pub(super) fn refuse_release(&self, call: &pb::Call) -> Option<pb::RangeError> {
        let body = call.node.as_ref().and_then(|request| request.body.as_ref());
        let asks_status =
            call.requests.is_empty() && matches!(body, Some(node_request::Body::Status(_)));
        let is_admitted = self.raft.admits_release(call.known_format) || asks_status;
        (!is_admitted).then(|| errors::invalid(refusal("this node")))
    }

    /// Whether the release of a peer is accepted. A node goes on without such peers, unless it has
    /// only just started and the others are no majority: then it stops.
    pub(super) fn accepts_release_of(&self, peer: NodeId, reply: &pb::Reply) -> bool {
        if self.raft.admits_release(reply.known_format) {
            self.rejoin.refused_releases.lock().remove(&peer);
            return true;
        }
        let (is_new, refused) = {
            let mut refused = self.rejoin.refused_releases.lock();
            (refused.insert(peer), refused.len())
        };
        let peers = self.connector.nodes().into_iter().filter(|node| *node != self.id()).count();
        if 2 * refused > peers && !self.takes_part() {
            self.fail(&refusal(peer));
        } else if is_new {
            tracing::error!("{}", refusal(peer));
        }
        false
    }
}

/// Whether a new node may ask this seed to let it join. It must know beforehand, because a member
/// that never starts keeps the cluster at its format.
///
/// # Errors
/// The outer error if the seed's release is too old. The inner one gives the reason to ask again:
/// a seed of 0.1.0 that has just started reports too low a format.
pub(super) async fn check_seed(
    name: &str,
    seed: &dyn NodeService,
) -> Result<Result<(), String>, OpenError> {
    let reply = match data_dir::ask(seed).await {
        Ok(reply) if reply.known_format == 0 => reply,
        other => return Ok(other.map(drop)),
    };
    match reply.node.and_then(|node| node.body) {
        Some(node_response::Body::Status(status)) if status.newest_format < MIXED_FORMAT_MIN => {
            Err(OpenError::NotJoined(refusal(name)))
        }
        Some(node_response::Body::Status(status)) if status.format < MIXED_FORMAT_MIN => {
            Ok(Err(refusal("it")))
        }
        Some(node_response::Body::Status(_)) => Ok(Ok(())),
        _ => Ok(Err(reply.error.map_or(String::from("it gave no status"), |error| error.message))),
    }
}
