//! Table locks beside a gateway whose epochs begin and end (rules W5 and W6).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_catalog::ObjectId;
use quorate_catalog::kv::WriteOp;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{CallError, Connector, Epochs, NodeEpoch, NodeId, NodeService, Timestamp, pb};
use quorate_syntax::table_modes::TableMode;
use quorate_txn::injected_bugs::{Bug, assert_found};
use quorate_txn::keys::{SystemClass, system_key};
use quorate_types::error::{SqlResult, SqlState};

use super::{Grantors, LockHost, MissedFence, TableLock, TableLocks, locks_to_pb};
use crate::config::SETTLING_POLL_INTERVAL;
use crate::internal::write_all;
use crate::prepared::description::Prepared;
use crate::sender::Sender;
use crate::statement_info::StatementInfo;
use crate::testing::{FakeNode, Names, TestClock, node_clock};
use crate::{KvClient, runtime};

const HERE: NodeId = NodeId(1);
const THERE: NodeId = NodeId(2);
const LOCK: TableLock = (ObjectId(7), TableMode::Exclusive);
const SESSION: u64 = 9;
/// Much longer than any silence that a gateway without an epoch survives.
const LONG: Duration = Duration::from_secs(30);

/// The other node, which grants everything unless it is busy.
struct Peer {
    epochs: Arc<Epochs>,
    is_cut_off: AtomicBool,
    is_busy: AtomicBool,
    inquiries: AtomicUsize,
    /// Locked while the node answers nothing.
    turn: tokio::sync::Mutex<()>,
    calls: AtomicUsize,
}

#[async_trait]
impl NodeService for Peer {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        drop(self.turn.lock().await);
        let request = call.node.and_then(|node| node.body);
        let is_inquiry = matches!(request, Some(Ask::Inquire(_)));
        self.inquiries.fetch_add(is_inquiry.into(), Ordering::SeqCst);
        let body = match request {
            _ if self.is_cut_off.load(Ordering::SeqCst) => {
                return Err(CallError::Broken { node: THERE.to_string() });
            }
            Some(Ask::Inquire(request)) => Answer::Inquire(self.epochs.answer(&request)),
            _ => {
                let ObjectId(tag) = LOCK.0;
                let busy = self.is_busy.load(Ordering::SeqCst).then_some(tag);
                if busy.is_some() {
                    runtime::pause(SETTLING_POLL_INTERVAL).await;
                }
                let epoch = self.epochs.newest().number;
                Answer::TableLocks(pb::TableLocksResponse { busy, epoch, ..Default::default() })
            }
        };
        let node = Some(pb::NodeResponse { body: Some(body) });
        Ok(pb::Reply { node, node_id: THERE.0, ..Default::default() })
    }
}

/// Both nodes, as the first one's gateway sees them.
struct Pair {
    physical: Arc<TestClock>,
    storage: Arc<FakeNode>,
    epochs: Arc<Epochs>,
    peer: Arc<Peer>,
    refreshes: AtomicUsize,
}

impl Connector for Pair {
    fn this_node(&self) -> Option<NodeId> {
        Some(HERE)
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        if node == THERE { Some(self.peer.clone()) } else { Some(self.storage.clone()) }
    }

    fn nodes(&self) -> Vec<NodeId> {
        vec![HERE, THERE]
    }

    fn epochs(&self) -> &Arc<Epochs> {
        &self.epochs
    }

    fn learn(&self, _: &[pb::NodeInfo]) {}
}

#[async_trait]
impl LockHost for Pair {
    async fn grantors(&self) -> SqlResult<Grantors> {
        let epochs = self.epochs.states();
        Ok(Grantors { members: self.last_members(), epochs, ..Grantors::default() })
    }

    fn last_members(&self) -> BTreeSet<NodeId> {
        self.epochs.states().iter().filter_map(|row| Some(row.live()?.node)).collect()
    }

    fn begin_fence(self: Arc<Self>, _: NodeId) {
        unreachable!("every gateway has an epoch");
    }

    async fn fence(&self, node: NodeId) -> SqlResult<()> {
        let row = self.epochs.state(node).expect("it has a row");
        self.epochs.learn(&[pb::EpochState { fenced: row.ended, ..row }]);
        Ok(())
    }

    async fn fence_missed(&self, _: &[MissedFence], _: &[ObjectId]) -> SqlResult<()> {
        Ok(())
    }

    fn catalog_version(&self) -> u64 {
        0
    }

    async fn refresh_catalog(&self) -> SqlResult<()> {
        self.refreshes.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    async fn prepared(&self) -> SqlResult<Vec<Prepared>> {
        Ok(Vec::new())
    }

    fn has_unsettled_commit(&self, _: TableLock) -> bool {
        false
    }
}

impl Pair {
    /// Both are in epoch 10.
    fn start() -> (Arc<Self>, Arc<KvClient>) {
        let (pair, kv) = Self::before_epochs();
        for holder in [&pair.epochs, &pair.peer.epochs] {
            holder.begin(10);
            holder.renew(10, Duration::MAX, Timestamp::MAX);
        }
        pair.epochs.learn(&[row(HERE, 10, 0), row(THERE, 10, 0)]);
        (pair, kv)
    }

    fn before_epochs() -> (Arc<Self>, Arc<KvClient>) {
        let physical = TestClock::new();
        let clock = node_clock(physical.clone());
        let [epochs, there] = [HERE, THERE].map(|node| Epochs::new(node, || Duration::ZERO));
        let storage = FakeNode::new(clock.clone(), Arc::new(Names));
        let peer = Arc::new(Peer {
            epochs: there,
            is_cut_off: false.into(),
            is_busy: false.into(),
            inquiries: 0.into(),
            turn: Default::default(),
            calls: 0.into(),
        });
        let refreshes = AtomicUsize::new(0);
        let pair = Arc::new(Self { physical, storage, epochs, peer, refreshes });
        let sender = Sender::new(pair.clone(), clock, Bytes::new());
        let kv = Arc::new(KvClient::new(sender, Arc::new(Names)));
        kv.table_locks.set_host(Arc::<Self>::downgrade(&pair));
        (pair, kv)
    }

    /// Lets the other node's session be silent until the first inquiry about it has had its effect.
    async fn miss_lists(&self) {
        self.physical.advance(LONG);
        until(|| self.peer.inquiries.load(Ordering::SeqCst) >= 2).await;
    }
}

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            runtime::pause(SETTLING_POLL_INTERVAL).await;
        }
    };
    runtime::within(4 * LONG, wait).await.expect("it happens");
}

fn row(node: NodeId, begun: u64, ended: u64) -> pb::EpochState {
    pb::EpochState { node_id: node.0, begun, ended, ..Default::default() }
}

/// Lets a session of the other node take the lock here. Returns its lease.
async fn lock_from_there(kv: &Arc<KvClient>) -> Bytes {
    let rest = [&THERE.0.to_be_bytes()[..], &[5; 16], &10_u64.to_be_bytes()].concat();
    let lease = system_key(SystemClass::LockLeases, &rest);
    write_all(kv, vec![WriteOp::put(lease.clone(), Bytes::new())]).await.unwrap();
    let epoch = NodeEpoch::new(THERE, 10).to_pb();
    let owner = pb::LockOwner { session: SESSION, epoch, ..Default::default() };
    let request = pb::TableLocksRequest {
        owner: Some(owner),
        sequence: 1,
        wanted: locks_to_pb(&[LOCK]),
        lease: lease.clone(),
        ..Default::default()
    };
    assert_eq!(kv.answer_table_locks(&request).await.busy, None);
    lease
}

#[tokio::test]
async fn a_lock_and_its_lease_outlast_any_silence_and_end_with_their_epoch() {
    let (pair, kv) = Pair::start();
    let lease = lock_from_there(&kv).await;
    pair.peer.is_cut_off.store(true, Ordering::SeqCst);
    let mut learning = Box::pin(kv.learn_table_locks());
    tokio::select! {
        _ = &mut learning => panic!("it waits for the owner"),
        () = pair.miss_lists() => {}
    }
    assert!(kv.has_lease(&lease).await.unwrap() && kv.table_locks.list(false).len() == 1);
    pair.epochs.learn(&[row(THERE, 10, 10)]);
    until(|| kv.table_locks.list(false).is_empty()).await;
    assert!(!kv.has_lease(&lease).await.unwrap());
    learning.await.unwrap();
    assert_eq!(pair.refreshes.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_lock_whose_release_was_lost_ends_when_its_gateway_denies_it() {
    let (pair, kv) = Pair::start();
    let registered = pair.peer.epochs.register(SESSION.into());
    let lease = lock_from_there(&kv).await;
    pair.miss_lists().await;
    assert_eq!(kv.table_locks.list(false).len(), 1);
    drop(registered);
    until(|| kv.table_locks.list(false).is_empty()).await;
    assert!(kv.has_lease(&lease).await.unwrap());
    assert_eq!(pair.refreshes.load(Ordering::SeqCst), 1);
}

/// A node with a hung disk takes calls, and so does one that is starting.
#[tokio::test]
async fn a_release_does_not_wait_for_a_node_whose_epoch_has_ended() {
    let (pair, kv) = Pair::start();
    let locks = TableLocks::in_background(&kv);
    locks.lock(&[LOCK], &StatementInfo::default()).await.unwrap();
    let _hangs = pair.peer.turn.lock().await;
    pair.epochs.learn(&[row(THERE, 10, 10)]);
    let calls = pair.peer.calls.load(Ordering::SeqCst);
    locks.release();
    until(|| pair.peer.calls.load(Ordering::SeqCst) > calls).await;
    assert!(!kv.releases.is_any());
}

#[tokio::test]
async fn a_request_stops_waiting_for_the_transactions_of_an_epoch_that_ends() {
    for is_polite in [true, false] {
        let (pair, kv) = Pair::start();
        let locks = TableLocks::in_background(&kv);
        let info = StatementInfo::default();
        pair.peer.is_busy.store(true, Ordering::SeqCst);
        let mut request = Box::pin(async {
            match is_polite {
                true => locks.lock_politely(&[LOCK], &info).await,
                false => locks.lock(&[LOCK], &info).await,
            }
        });
        tokio::select! {
            _ = &mut request => panic!("it waits while the epoch lives"),
            () = until(|| pair.peer.calls.load(Ordering::SeqCst) >= 5) => {}
        }
        pair.epochs.learn(&[row(THERE, 10, 10)]);
        runtime::within(LONG, request).await.expect("it waits no longer").unwrap();
        let is_fenced = pair.epochs.state(THERE).is_some_and(|row| !row.needs_fence());
        assert_eq!(is_fenced, !is_polite);
    }
}

/// The other node restarts: first this one does not know that, and then it knows of no fence.
async fn lock_beside_a_restart() {
    let (pair, kv) = Pair::start();
    let locks = TableLocks::in_background(&kv);
    let info = StatementInfo::default();
    pair.peer.epochs.begin(20);
    for known in [row(THERE, 10, 0), row(THERE, 20, 10)] {
        pair.epochs.learn(&[known]);
        let refused = locks.lock_without_waiting(&[LOCK], &info).await.unwrap_err();
        assert_eq!(refused.sqlstate, SqlState::LOCK_NOT_AVAILABLE);
    }
    locks.lock(&[LOCK], &info).await.unwrap();
    assert_eq!(pair.epochs.state(THERE).map(|row| row.fenced), Some(10));
}

#[test]
fn a_restarted_gateway_excludes_no_writers_before_its_earlier_epoch_is_fenced() {
    assert_found("W6", Bug::EarlierEpochUnfenced, || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().build().unwrap();
        runtime.block_on(lock_beside_a_restart());
    });
}

/// The first epoch ends a restarted gateway's wait for the commits of its earlier incarnation. A
/// request that has waited meanwhile must still get the fence that covers them.
#[tokio::test]
async fn a_grant_names_the_epoch_that_began_while_it_was_awaited() {
    let (pair, kv) = Pair::before_epochs();
    kv.table_locks.wait_for_earlier_commits(4 * LONG);
    let owner = Some(pb::LockOwner { session: SESSION, ..Default::default() });
    let wanted = locks_to_pb(&[LOCK]);
    let wait_ms = u32::MAX;
    let request = pb::TableLocksRequest { owner, wanted, wait_ms, ..Default::default() };
    let mut answer = Box::pin(kv.answer_table_locks(&request));
    assert!(futures::poll!(&mut answer).is_pending());
    pair.epochs.begin(10);
    let answer = answer.await;
    assert_eq!((answer.busy, answer.epoch), (None, 10));
}

#[tokio::test]
async fn a_gateway_that_begins_its_first_epoch_during_its_own_request_is_fenced_first() {
    let (pair, kv) = Pair::before_epochs();
    kv.table_locks.wait_for_earlier_commits(4 * LONG);
    let locks = TableLocks::in_background(&kv);
    let info = StatementInfo::default();
    let switch = async {
        until(|| !kv.table_locks.list(false).is_empty()).await;
        pair.epochs.learn(&[row(HERE, 10, 9)]);
        pair.epochs.begin(10);
        pair.epochs.renew(10, Duration::MAX, Timestamp::MAX);
    };
    futures::join!(locks.lock(&[LOCK], &info), switch).0.unwrap();
    assert_eq!(pair.epochs.state(HERE).map(|row| row.fenced), Some(9));
}
