//! Collects row locks and waits from all nodes.
//!
//! A frozen or partitioned node must not delay deadlock detection among the others. After it has
//! missed one listing, it gets a short timeout until it answers a background probe.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::NodeId;
use quorate_proto::pb::{self, node_request, node_response};

use super::KvClient;
use crate::config::{LOCK_LIST_TIMEOUT, LOCK_LIST_TIMEOUT_UNRESPONSIVE};
use crate::runtime;

/// The most locks requested from one node.
pub const LISTED_MAX: u32 = 10_000;

/// Nodes that missed a listing, and whether a background probe of each is running.
#[derive(Debug, Default)]
pub struct Silent(Mutex<BTreeMap<NodeId, bool>>);

impl Silent {
    pub(crate) fn is(&self, node: NodeId) -> bool {
        self.0.lock().contains_key(&node)
    }

    pub(crate) fn note(&self, node: NodeId) {
        self.0.lock().entry(node).or_insert(false);
    }

    /// Whether to probe the node now. If so, the caller must report the result.
    fn begins(&self, node: NodeId) -> bool {
        self.0.lock().get_mut(&node).is_some_and(|asked| !std::mem::replace(asked, true))
    }

    pub(crate) fn ended(&self, node: NodeId, answered: bool) {
        let mut silent = self.0.lock();
        match silent.get_mut(&node) {
            Some(_) if answered => drop(silent.remove(&node)),
            Some(asked) => *asked = false,
            None => {}
        }
    }
}

impl KvClient {
    /// The request for a node's locks. This gateway lists its own table locks itself.
    pub fn lock_request(&self, node: NodeId, waiting_only: bool) -> pb::ListLocksRequest {
        let without_tables = self.sender().connector().this_node() == Some(node);
        pb::ListLocksRequest { waiting_only, limit: LISTED_MAX, without_tables, condensed: false }
    }

    /// The waits on all nodes that answer promptly.
    pub async fn list_waits(self: &Arc<Self>) -> Vec<pb::RowLock> {
        let nodes = self.sender().connector().nodes();
        let lists = nodes.into_iter().map(|node| self.list_waits_at(node));
        let lists = futures::future::join_all(lists).await;
        lists.into_iter().flatten().chain(self.table_locks.list(true)).collect()
    }

    async fn list_waits_at(self: &Arc<Self>, node: NodeId) -> Vec<pb::RowLock> {
        let silent = &self.lock_owners.silent;
        let limit =
            if silent.is(node) { LOCK_LIST_TIMEOUT_UNRESPONSIVE } else { LOCK_LIST_TIMEOUT };
        let answer = self.ask_for_waits(node, limit).await;
        if answer.is_none() {
            silent.note(node);
            self.probe(node);
        }
        answer.unwrap_or_default()
    }

    /// Probes a silent node with the full timeout, one probe at a time.
    fn probe(self: &Arc<Self>, node: NodeId) {
        if !self.lock_owners.silent.begins(node) {
            return;
        }
        let kv = self.clone();
        runtime::spawn_if_running(async move {
            let answer = kv.ask_for_waits(node, LOCK_LIST_TIMEOUT).await;
            kv.lock_owners.silent.ended(node, answer.is_some());
        });
    }

    async fn ask_for_waits(&self, node: NodeId, limit: Duration) -> Option<Vec<pb::RowLock>> {
        let request = node_request::Body::ListLocks(self.lock_request(node, true));
        let call = self.sender().ask_unless_down(node, request, limit);
        // The call's own deadline adds the time of its travel.
        match runtime::within(limit, call).await?? {
            node_response::Body::ListLocks(list) => Some(list.locks),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use async_trait::async_trait;
    use bytes::Bytes;
    use quorate_proto::{CallError, Connector, NodeService, Timestamp};
    use quorate_txn::clock::NodeClock;
    use quorate_txn::config::MAX_CLOCK_OFFSET;
    use tokio::sync::Notify;

    use super::super::sender::Sender;
    use super::super::tests::Names;
    use super::*;
    use crate::testing::TestClock;

    /// Two nodes with one lock each; one of them can be frozen.
    #[derive(Default)]
    struct Pair {
        stands_still: AtomicBool,
        goes_on: Notify,
    }

    struct Member(Arc<Pair>, NodeId);

    #[async_trait]
    impl NodeService for Member {
        async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
            let Self(pair, node) = self;
            let goes_on = pair.goes_on.notified();
            if *node == NodeId(2) && pair.stands_still.load(Ordering::SeqCst) {
                goes_on.await;
            }
            let locks = vec![pb::RowLock { age_ms: node.0, ..pb::RowLock::default() }];
            let body =
                node_response::Body::ListLocks(pb::ListLocksResponse { locks, is_cut: false });
            let node = Some(pb::NodeResponse { body: Some(body) });
            Ok(pb::Reply { clock: call.clock, node, ..pb::Reply::default() })
        }
    }

    struct Both(Arc<Pair>);

    impl Connector for Both {
        fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
            Some(Arc::new(Member(self.0.clone(), node)))
        }

        fn nodes(&self) -> Vec<NodeId> {
            vec![NodeId(1), NodeId(2)]
        }

        fn learn(&self, _: &[pb::NodeInfo]) {}
    }

    /// A listing shows the other nodes' locks while a node is frozen, and all locks soon after it
    /// resumes.
    #[tokio::test]
    async fn a_node_that_stood_still_is_heard_again() {
        let pair = Arc::new(Pair::default());
        let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
        let sender = Sender::new(Arc::new(Both(pair.clone())), Arc::new(clock), Bytes::new());
        let kv = Arc::new(KvClient::new(sender, Arc::new(Names)));
        assert_eq!(kv.list_waits().await.len(), 2);
        pair.stands_still.store(true, Ordering::SeqCst);
        for _ in 0..3 {
            assert_eq!(kv.list_waits().await.len(), 1);
            assert!(kv.lock_owners.silent.is(NodeId(2)));
        }
        pair.stands_still.store(false, Ordering::SeqCst);
        pair.goes_on.notify_waiters();
        let listed_again = async {
            while kv.list_waits().await.len() < 2 || kv.lock_owners.silent.is(NodeId(2)) {
                runtime::pause(Duration::from_millis(1)).await;
            }
        };
        runtime::within(Duration::from_secs(30), listed_again).await.expect("it goes on");
    }

    #[test]
    fn a_silent_node_is_asked_by_one_at_a_time_until_it_answers() {
        let (silent, node) = (Silent::default(), NodeId(2));
        assert!(!silent.is(node) && !silent.begins(node));
        silent.note(node);
        assert!(silent.is(node) && silent.begins(node) && !silent.begins(node));
        silent.note(node);
        assert!(!silent.begins(node), "it is being asked");
        silent.ended(node, false);
        assert!(silent.is(node) && silent.begins(node));
        silent.ended(node, true);
        assert!(!silent.is(node));
    }
}
