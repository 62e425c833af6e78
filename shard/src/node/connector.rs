//! Reaching other nodes: the address book with its connections, and nodes of the same process
//! ([`Fabric`]: directly, or as a simulator lets them).

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, RwLock};
use quorate_proto::epochs::Silence;
use quorate_proto::relay::Relayed;
use quorate_proto::{Connector, Epochs, NodeId, NodeService, pb};
use quorate_txn::injected_bugs::Bug;
use tokio::sync::Notify;

use super::reach::Reach;
use crate::transport::local::Router;
use crate::transport::{RaftTransport, Resolver, calls};

/// How one node of a process reaches the others of the same process. A simulator gives each node
/// a fabric of its own, which delays and loses what goes through it.
pub trait Fabric: Send + Sync {
    /// The Raft traffic of the node that uses this fabric, which is called `own`.
    fn transport(&self, this_node: NodeId) -> Arc<dyn RaftTransport>;

    /// The service of another node; `None` if there is no such node.
    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>>;

    /// The nodes that can be asked.
    fn nodes(&self) -> Vec<NodeId>;

    /// The node that uses this fabric takes calls from now on.
    fn add(&self, this_node: NodeId, service: Weak<dyn NodeService>);

    /// Removes the node, for calls and for Raft traffic.
    fn remove(&self, this_node: NodeId);
}

/// The nodes of one process, which reach each other without a network.
#[derive(Default)]
pub struct LocalNetwork {
    /// The nodes' Raft traffic; links can be cut there.
    pub router: Arc<Router>,
    nodes: RwLock<BTreeMap<NodeId, Weak<dyn NodeService>>>,
}

impl LocalNetwork {
    /// No nodes yet.
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    /// A node of this process.
    pub fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        self.nodes.read().get(&node)?.upgrade()
    }

    /// All nodes of this process.
    pub fn nodes(&self) -> Vec<NodeId> {
        let nodes = self.nodes.read();
        nodes.iter().filter(|(_, node)| node.strong_count() > 0).map(|(id, _)| *id).collect()
    }
}

impl Fabric for LocalNetwork {
    fn transport(&self, this_node: NodeId) -> Arc<dyn RaftTransport> {
        self.router.transport(this_node)
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        Self::node(self, node)
    }

    fn nodes(&self) -> Vec<NodeId> {
        Self::nodes(self)
    }

    fn add(&self, this_node: NodeId, service: Weak<dyn NodeService>) {
        self.nodes.write().insert(this_node, service);
    }

    fn remove(&self, this_node: NodeId) {
        self.nodes.write().remove(&this_node);
        self.router.remove(this_node);
    }
}

/// The address of a node, and its connections.
type Remote = (String, Arc<dyn NodeService>);

/// How a node, and the gateway beside it, reach nodes.
pub struct NodeConnector {
    own_id: NodeId,
    this_node: OnceLock<Weak<dyn NodeService>>,
    local: Option<Arc<dyn Fabric>>,
    book: RwLock<BTreeMap<NodeId, pb::NodeInfo>>,
    unsaved: AtomicBool,
    remotes: Mutex<HashMap<NodeId, Remote>>,
    /// What the pings have shown.
    pub(super) reach: RwLock<Reach>,
    /// A node that has missed its last ping has sent one itself.
    pub(super) returned: Notify,
    /// What the rounds have shown, which is sooner.
    epochs: Arc<Epochs>,
    /// The node's folder has a format that serves.
    are_ranges_open: AtomicBool,
}

impl NodeConnector {
    /// For this node.
    pub(super) fn new(
        own_id: NodeId,
        local: Option<Arc<dyn Fabric>>,
        epochs: Arc<Epochs>,
    ) -> Arc<Self> {
        Arc::new(Self {
            own_id,
            this_node: OnceLock::new(),
            local,
            book: RwLock::default(),
            unsaved: AtomicBool::new(false),
            remotes: Mutex::default(),
            reach: RwLock::default(),
            returned: Notify::new(),
            epochs,
            are_ranges_open: AtomicBool::new(false),
        })
    }

    pub(super) fn set_own(&self, node: Weak<dyn NodeService>) {
        // Set once, when the node is made.
        let _ = self.this_node.set(node);
    }

    /// Lets the gateway send requests to ranges from now on.
    pub(super) fn open_ranges(&self) {
        self.are_ranges_open.store(true, Ordering::SeqCst);
    }

    /// What is known of all nodes, by id.
    pub fn book(&self) -> Vec<pb::NodeInfo> {
        self.book.read().values().cloned().collect()
    }

    /// Adopts addresses and forgets removed nodes. Returns whether anything was new.
    pub(super) fn adopt(&self, nodes: &[pb::NodeInfo]) -> bool {
        let mut book = self.book.write();
        let mut news = false;
        for node in nodes.iter().filter(|node| node.node_id != 0) {
            let id = NodeId(node.node_id);
            if node.standing() == pb::NodeStanding::Removed {
                news |= book.remove(&id).is_some();
                continue;
            }
            // Only the meta range determines a node's standing.
            let addresses = pb::NodeInfo { standing: 0, ..node.clone() };
            if book.get(&id) != Some(&addresses) {
                book.insert(id, addresses);
                news = true;
            }
        }
        if news {
            self.unsaved.store(true, Ordering::SeqCst);
        }
        news
    }

    /// Adopts only the addresses of unknown nodes, for a source that may be out of date about the
    /// others.
    pub(super) fn adopt_unknown(&self, nodes: &[pb::NodeInfo]) {
        let unknown = |node: &&pb::NodeInfo| !self.book.read().contains_key(&NodeId(node.node_id));
        let unknown: Vec<_> = nodes.iter().filter(unknown).cloned().collect();
        self.adopt(&unknown);
    }

    /// A node over the link to it, even if that is broken.
    pub(super) fn direct(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        if node == self.own_id {
            return self.this_node.get()?.upgrade();
        }
        if let Some(local) = &self.local {
            return local.node(node);
        }
        let addr = self.rpc_addr(node)?;
        let mut remotes = self.remotes.lock();
        if let Some((known, remote)) = remotes.get(&node)
            && *known == addr
        {
            return Some(remote.clone());
        }
        let remote = calls::peer(node, &addr);
        remotes.insert(node, (addr, remote.clone()));
        Some(remote)
    }

    /// Records that a node has sent a ping.
    pub(super) fn note_ping_from(&self, node: NodeId) {
        let mut reach = self.reach.write();
        reach.note_ping_from(node);
        if reach.has_missed_ping(node) {
            self.returned.notify_one();
        }
    }

    /// Whether a call to a node may be answered, directly or through a peer.
    pub(super) fn may_reach(&self, node: NodeId) -> bool {
        match self.epochs.silence(node) {
            Some(silence) => matches!(silence, Silence::ReachedBy(_)),
            None => !self.has_missed_ping(node),
        }
    }

    /// The book, if anything in it is newer than at the last call.
    pub(super) fn take_unsaved(&self) -> Option<Vec<pb::NodeInfo>> {
        self.unsaved.swap(false, Ordering::SeqCst).then(|| self.book())
    }
}

impl Connector for NodeConnector {
    fn this_node(&self) -> Option<NodeId> {
        Some(self.own_id)
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        let relay = match self.epochs.silence(node) {
            Some(Silence::ReachedBy(relay)) => Some(relay),
            _ => self.reach.read().relay_to(node),
        };
        let relay = relay.filter(|_| !Bug::CallsUnrelayed.is_injected());
        match relay.and_then(|relay| self.direct(relay)) {
            Some(via) => Some(Arc::new(Relayed { to: node, via })),
            None => self.direct(node),
        }
    }

    fn nodes(&self) -> Vec<NodeId> {
        let mut nodes = vec![self.own_id];
        match &self.local {
            Some(local) => nodes.extend(local.nodes()),
            None => nodes.extend(self.book.read().keys()),
        }
        let this_node = self.own_id;
        let mut first = true;
        nodes.retain(|node| *node != this_node || std::mem::take(&mut first));
        nodes
    }

    fn address(&self, node: NodeId) -> Option<String> {
        self.rpc_addr(node).filter(|_| self.local.is_none())
    }

    fn has_missed_ping(&self, node: NodeId) -> bool {
        self.reach.read().has_missed_ping(node)
    }

    fn is_down(&self, node: NodeId) -> bool {
        self.epochs.silence(node) == Some(Silence::Down)
            || self.has_missed_ping(node) && {
                let nodes = self.nodes();
                self.reach.read().is_down(node, &nodes)
            }
    }

    fn epochs(&self) -> &Arc<Epochs> {
        &self.epochs
    }

    fn are_ranges_open(&self) -> bool {
        self.are_ranges_open.load(Ordering::SeqCst)
    }

    fn learn(&self, nodes: &[pb::NodeInfo]) {
        self.adopt(nodes);
    }
}

impl Resolver for NodeConnector {
    fn rpc_addr(&self, node: NodeId) -> Option<String> {
        let book = self.book.read();
        let addr = &book.get(&node)?.rpc_addr;
        (!addr.is_empty()).then(|| addr.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_reached_while_a_peer_hears_it() {
        let epochs = Epochs::new(NodeId(1), std::time::Duration::default);
        let connector = NodeConnector::new(NodeId(1), None, epochs.clone());
        let peer = NodeId(2);
        assert!(connector.may_reach(peer));
        connector.reach.write().note_miss(peer, false);
        assert!(!connector.may_reach(peer));
        epochs.set_silent([(peer, Silence::ReachedBy(NodeId(3)))].into());
        assert!(connector.may_reach(peer));
        epochs.set_silent([(peer, Silence::Unreached)].into());
        assert!(!connector.may_reach(peer));
    }

    #[test]
    fn a_moved_node_is_reached_at_its_new_address() {
        let epochs = Epochs::new(NodeId(1), std::time::Duration::default);
        let connector = NodeConnector::new(NodeId(1), None, epochs);
        let at = |addr: &str| pb::NodeInfo {
            node_id: 2,
            rpc_addr: addr.to_owned(),
            ..pb::NodeInfo::default()
        };
        assert!(connector.node(NodeId(2)).is_none());
        assert!(connector.adopt(&[at("a:1")]));
        assert!(!connector.adopt(&[at("a:1")]));
        let first = connector.node(NodeId(2)).expect("known");
        assert!(Arc::ptr_eq(&first, &connector.node(NodeId(2)).expect("known")));
        assert!(connector.adopt(&[at("b:1")]));
        assert_eq!(connector.rpc_addr(NodeId(2)).as_deref(), Some("b:1"));
        assert!(!Arc::ptr_eq(&first, &connector.node(NodeId(2)).expect("known")));
        assert_eq!(connector.nodes(), [NodeId(1), NodeId(2)]);
        connector.adopt_unknown(&[at("a:1")]);
        assert_eq!(connector.rpc_addr(NodeId(2)).as_deref(), Some("b:1"));
        assert_eq!(connector.take_unsaved(), Some(vec![at("b:1")]));
        assert_eq!(connector.take_unsaved(), None);
    }
}
