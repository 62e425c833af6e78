//! Detects a node that runs twice: a copy of its folder must not start beside it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use quorate_proto::pb::node_response;
use quorate_proto::{NodeId, RemoteNode, pb};

use super::identity::Identity;
use super::{OpenError, data_dir};

/// The timeout of one status request.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks the known nodes for this node's address, and checks which node responds there.
///
/// # Errors
/// [`OpenError::RunsElsewhere`].
pub(super) async fn check(
    identity: &Identity,
    own_addr: &str,
    known: &[pb::NodeInfo],
) -> Result<(), OpenError> {
    let this_node = identity.node_id;
    let others = known.iter().filter(|node| node.node_id != this_node.0);
    let replies = join_all(others.map(async |node| status(&node.rpc_addr).await)).await;
    let replies = replies.into_iter().flatten().filter(|r| r.cluster_id == identity.cluster_id);
    let places = replies.flat_map(|reply| reply.nodes).chain(known.iter().cloned());
    let places: BTreeSet<String> = places
        .filter(|node| node.node_id == this_node.0 && node.rpc_addr != own_addr)
        .map(|node| node.rpc_addr)
        .collect();
    for addr in places {
        if runs_at(&identity.cluster_id, this_node, &addr).await {
            return Err(OpenError::RunsElsewhere { node: this_node, addr });
        }
    }
    Ok(())
}

/// Whether `node` responds at this address.
pub(super) async fn runs_at(cluster_id: &[u8], node: NodeId, addr: &str) -> bool {
    status(addr).await.is_some_and(|there| {
        there.cluster_id == cluster_id && there.node.is_some_and(|there| there.node_id == node.0)
    })
}

/// The status of the node at an address.
async fn status(addr: &str) -> Option<pb::StatusResponse> {
    let node = RemoteNode::new(addr.to_owned());
    let reply = tokio::time::timeout(ASK_TIMEOUT, data_dir::ask(&node)).await.ok()?.ok()?;
    match reply.node?.body? {
        node_response::Body::Status(status) => Some(status),
        _ => None,
    }
}
