//! A restarted node must be readmitted by its peers (rules N1, N2): they know no later incarnation
//! of it, and it does not run anywhere else. Until then its replicas are silent.
//!
//! The node first makes a dry run, which peers do not record: an older copy that some peer refuses
//! must not shut out the original folder. Once most voters of a range would admit the node, it
//! announces its incarnations, and its replicas participate when most voters have recorded them.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_proto::{NodeId, pb};
use tokio::sync::Notify;

use super::config::{REJOIN_EVERY, REJOIN_TIMEOUT};
use super::{Node, doubles};
use crate::incarnations::Missing;
use crate::transport::Resolver as _;

/// The peers' responses to this node's incarnation.
#[derive(Debug, Default)]
pub(super) struct Rejoin {
    /// The peers that know no later incarnation.
    agreed: Mutex<HashSet<NodeId>>,
    /// The dry run is over, and peers now record the incarnations.
    announcing: AtomicBool,
    /// Signalled when the dry run ends.
    pub(super) announced: Notify,
    /// The peers whose release is not accepted (rule N6).
    pub(super) refused_releases: Mutex<HashSet<NodeId>>,
}

impl Rejoin {
    fn only_asks(&self) -> bool {
        !self.announcing.load(Ordering::SeqCst)
    }

    /// Ends the dry run. Peers must agree again, this time to the announcement.
    fn announce(&self) {
        let mut agreed = self.agreed.lock();
        agreed.clear();
        self.announcing.store(true, Ordering::SeqCst);
        self.announced.notify_one();
    }

    /// Records that a node received these incarnations and knows no later one.
    fn agree(&self, node: NodeId, reported: &pb::FolderLives) {
        let mut agreed = self.agreed.lock();
        // A reply to the dry run does not count once the announcement has begun.
        if reported.only_asks == self.only_asks() {
            agreed.insert(node);
        }
    }
}

impl Node {
    /// Admits each local replica once most of its voters agree. At first it waits for all voters,
    /// because one that knows more may be starting too.
    pub(super) async fn rejoin_loop(&self) {
        let since = self.ranges.clock.monotonic();
        let mut has_logged = false;
        loop {
            let waited = self.ranges.clock.monotonic().saturating_sub(since);
            if waited >= REJOIN_TIMEOUT && !std::mem::replace(&mut has_logged, true) {
                tracing::info!("waits until most other nodes answer, and agree with its clock");
            }
            match (self.try_rejoin(waited >= REJOIN_TIMEOUT), self.raft.inside()) {
                (true, true) => return,
                // And once more: a replica that was just made may still wait.
                (true, false) => self.raft.enter(),
                (false, _) => {}
            }
            tokio::time::sleep(REJOIN_EVERY).await;
        }
    }

    /// Whether all replicas take part now.
    fn try_rejoin(&self, without_all: bool) -> bool {
        let only_asks = self.rejoin.only_asks();
        let mut agreed = self.rejoin.agreed.lock().clone();
        agreed.insert(self.id());
        let lost = self.incarnations.banned();
        let mut all = true;
        for replica in self.ranges.replicas() {
            if self.raft.takes_part(replica.range) {
                continue;
            }
            // The current members may be in entries that the replica has not replayed yet.
            if !self.raft.knows_its_range(replica.range) {
                all = false;
                continue;
            }
            let range = replica.descriptor();
            match agree(&range, &agreed, &lost, without_all) {
                true if only_asks && is_shared(&range) => {
                    self.rejoin.announce();
                    return false;
                }
                true => self.raft.let_in(replica.range),
                false => all = false,
            }
        }
        if all && only_asks {
            self.rejoin.announce();
        }
        all
    }

    /// Checks the incarnations that a peer reports. Returns the reason if they are rejected.
    pub(super) fn check_peer(
        &self,
        node: NodeId,
        reported: &pb::FolderLives,
    ) -> Option<pb::Refusal> {
        let missing = self.incarnations.observe(node, reported).err()?;
        if missing == Missing::Later && reported.takes_part {
            self.fail(&format!(
                "{node} was let in with an older copy of its data folder: the cluster lacks \
                 changes that were acknowledged. This node may have them. It keeps its folder \
                 and stops"
            ));
        }
        let (replaced, is_lost) = (missing == Missing::Replaced, missing == Missing::Lost);
        Some(pb::Refusal { replaced, is_lost, runs_at: String::new() })
    }

    /// Like `check_peer`, for the sender of a ping. A new incarnation at another address is refused
    /// while the former one responds.
    pub(super) async fn check_asking_peer(
        &self,
        info: &pb::NodeInfo,
        reported: &pb::FolderLives,
    ) -> Option<pb::Refusal> {
        let node = NodeId(info.node_id);
        if self.incarnations.is_new(node, &reported.lives)
            && let Some(addr) = self.connector.rpc_addr(node).filter(|addr| *addr != info.rpc_addr)
            && doubles::runs_at(&self.identity.cluster_id, node, &addr).await
        {
            return Some(pb::Refusal { runs_at: addr, ..pb::Refusal::default() });
        }
        self.check_peer(node, reported)
    }

    /// Handles a peer's response to the incarnations that this node reported.
    pub(super) fn handle_rejoin_reply(
        &self,
        node: NodeId,
        reported: &pb::FolderLives,
        refusal: Option<&pb::Refusal>,
    ) {
        let Some(refusal) = refusal else {
            self.rejoin.agree(node, reported);
            return;
        };
        let this_node = self.id();
        let why = match refusal {
            pb::Refusal { runs_at, .. } if !runs_at.is_empty() => {
                super::OpenError::RunsElsewhere { node: this_node, addr: runs_at.clone() }
                    .to_string()
            }
            pb::Refusal { is_lost: true, .. } => format!(
                "{this_node} was declared lost, and the cluster was recovered without it. \
                 `quorate admin export` can still read its rows. To use the machine again, start \
                 it with an empty folder and --join"
            ),
            pb::Refusal { replaced: true, .. } => {
                format!("{this_node} was started again from the same data folder or a copy of it")
            }
            // The peer stops itself: this node was admitted, and others continue with it.
            _ if self.takes_part() => return,
            _ => format!(
                "the data folder is older than what {node} has heard of it: it was put back from a \
                 copy and lacks changes that were acknowledged. Put it aside and start the node \
                 with an empty folder and --join"
            ),
        };
        self.fail(&why);
    }

    /// The incarnations that this node reports to peers.
    pub(super) fn own_incarnations(&self) -> pb::FolderLives {
        pb::FolderLives {
            lives: self.incarnations.all(),
            takes_part: self.takes_part(),
            only_asks: self.rejoin.only_asks(),
        }
    }

    /// Whether any replica participates in a range that has other replicas.
    pub(super) fn takes_part(&self) -> bool {
        let mut replicas = self.ranges.replicas().into_iter();
        replicas.any(|r| self.raft.takes_part(r.range) && is_shared(&r.descriptor()))
    }
}

fn is_shared(range: &pb::RangeDescriptor) -> bool {
    range.replicas.len() > 1
}

/// Whether enough of a range's voters agree: all that are not lost for good (rule U1), or after the
/// first wait a majority. `agreed` includes this node.
fn agree(
    range: &pb::RangeDescriptor,
    agreed: &HashSet<NodeId>,
    lost: &[u64],
    without_all: bool,
) -> bool {
    let agrees = |replica: &pb::Replica| agreed.contains(&NodeId(replica.node_id));
    range.voters().all(|replica| agrees(replica) || lost.contains(&replica.node_id))
        || without_all && range.is_majority(agrees)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_does_not_wait_for_lost_nodes() {
        let voter = |node_id| pb::Replica { node_id, ..Default::default() };
        let replicas = (1..=4).map(voter).collect();
        let range = pb::RangeDescriptor { replicas, ..Default::default() };
        let agreed = HashSet::from([NodeId(1), NodeId(2)]);
        assert!(agree(&range, &agreed, &[3, 4], true));
        assert!(!agree(&range, &agreed, &[4], true));
    }
}
