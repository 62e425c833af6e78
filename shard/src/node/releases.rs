//! Which releases may run beside this one (rule N6).
//!
//! Calls, replies and frames carry the `known_format` of their sender's release. A node refuses
//! every release that does not know [`MIXED_FORMAT_MIN`]. While its folder is below that format,
//! and once it has [`JUMP_FORMAT`], it also refuses those that do not know the jump.

use std::fmt::Display;

use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{
    Connector as _, JUMP_FORMAT, MIXED_FORMAT_MIN, NodeId, NodeService, must_rise, pb,
};

use super::config::NodeConfig;
use super::{Node, OpenError, data_dir};
use crate::range::errors;

/// Why the two releases do not run together, and the ways out.
fn refusal(other: impl Display) -> String {
    format!(
        "{other} runs a release that cannot work beside the newer one. From a format below \
         {MIXED_FORMAT_MIN}, either stop all nodes and then start them all with the newer \
         release, or run 0.13.1 on every node until the cluster has format {MIXED_FORMAT_MIN} \
         and then upgrade node by node"
    )
}

/// Refuses a `--max-format` that would keep a cluster of this format from ever serving.
pub(super) fn check_hold(config: &NodeConfig, format: u32) -> Result<(), OpenError> {
    match config.format_max.filter(|held| must_rise(format) && *held < JUMP_FORMAT) {
        Some(held) => Err(OpenError::JumpHeld { found: format, held }),
        None => Ok(()),
    }
}

impl Node {
    /// Notes the format that this node's folder has at the start.
    pub(super) fn folder_has_format(&self, format: u32) {
        self.raft.note_folder_format(format);
        if !must_rise(format) {
            self.connector.open_ranges();
        }
    }

    /// Refuses the call of a member, or of a node that wants to become one, whose release is not
    /// accepted. `quorate admin status` of any release gets its answer.
    pub(super) fn refuse_release(&self, call: &pb::Call) -> Option<pb::RangeError> {
        let body = call.node.as_ref().and_then(|request| request.body.as_ref());
        let asks_status =
            call.requests.is_empty() && matches!(body, Some(node_request::Body::Status(_)));
        let is_admitted = self.raft.admits_release(call.known_format) || asks_status;
        (!is_admitted).then(|| errors::invalid(refusal("the caller")))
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
/// a seed that has just started reports too low a format.
pub(super) async fn check_seed(
    config: &NodeConfig,
    name: &str,
    seed: &dyn NodeService,
) -> Result<Result<(), String>, OpenError> {
    let reply = match data_dir::ask(seed).await {
        Ok(reply) => reply,
        Err(why) => return Ok(Err(why)),
    };
    let is_newest = reply.known_format >= JUMP_FORMAT;
    match reply.node.and_then(|node| node.body) {
        Some(node_response::Body::Status(_)) if must_rise(reply.known_format) => {
            Err(OpenError::NotJoined(refusal(name)))
        }
        Some(node_response::Body::Status(status)) if must_rise(status.format) && !is_newest => {
            Ok(Err(refusal("it")))
        }
        Some(node_response::Body::Status(status)) => {
            Ok(check_hold(config, status.format).map_err(|error| error.to_string()))
        }
        _ => Ok(Err(reply.error.map_or(String::from("it gave no status"), |error| error.message))),
    }
}
