//! Stored advisory locks over a fake node. Its row locks are lost at will, as with a leader.

use std::time::Duration;

use quorate_catalog::kv::{KvTxn as _, Span, WriteOp};
use quorate_proto::{Connector, Epochs, NodeId, NodeService, Timestamp};
use quorate_txn::clock::PhysicalClock as _;
use quorate_txn::keys::{SystemClass, advisory_key, system_prefix};
use quorate_types::error::SqlState;

use super::*;
use crate::Txn;
use crate::sender::Sender;
use crate::testing::{FakeNode, TestClock, node_clock};
use crate::tests::Names;

struct WithEpochs(Arc<FakeNode>, Arc<Epochs>);

impl Connector for WithEpochs {
    fn node(&self, _: NodeId) -> Option<Arc<dyn NodeService>> {
        Some(self.0.clone())
    }

    fn nodes(&self) -> Vec<NodeId> {
        vec![NodeId(1)]
    }

    fn epochs(&self) -> &Arc<Epochs> {
        &self.1
    }

    fn learn(&self, _: &[pb::NodeInfo]) {}
}

struct Bench {
    time: Arc<TestClock>,
    node: Arc<FakeNode>,
}

impl Bench {
    fn new() -> Self {
        let time = TestClock::new();
        Self { node: FakeNode::new(node_clock(time.clone()), Arc::new(Names)), time }
    }

    fn gateway(&self, node: u64) -> Arc<KvClient> {
        let epochs = Epochs::new(NodeId(node), || Duration::ZERO);
        let connector = Arc::new(WithEpochs(self.node.clone(), epochs));
        let sender = Sender::new(connector, node_clock(self.time.clone()), Bytes::new());
        Arc::new(KvClient::new(sender, Arc::new(Names)))
    }

    fn in_epoch(&self, node: u64, number: u64) -> Arc<KvClient> {
        let kv = self.gateway(node);
        begin(&kv, number);
        let has_switched = true;
        let state =
            pb::EpochState { node_id: node, begun: number, has_switched, ..Default::default() };
        kv.epochs().learn(&[state]);
        kv
    }

    /// Ends the epoch of a gateway, and with it its row locks.
    fn end_epoch(&self, of: &KvClient, other: &KvClient) {
        let NodeEpoch { node, number } = of.epochs().newest();
        let state = pb::EpochState {
            node_id: node.0,
            begun: number,
            ended: number,
            admitted_until: self.time.now().0,
            has_switched: true,
            ..Default::default()
        };
        of.epochs().learn(&[state]);
        other.epochs().learn(&[state]);
        self.node.lose_row_locks();
    }
}

fn begin(kv: &KvClient, number: u64) {
    kv.epochs().begin(number);
    kv.epochs().renew(number, Duration::MAX, Timestamp::MAX);
}

fn key() -> Bytes {
    advisory_key(b"lock")
}

async fn try_lock(locks: &SessionLocks, strength: LockStrength) -> bool {
    try_key(locks, &key(), strength).await
}

async fn try_key(locks: &SessionLocks, key: &Bytes, strength: LockStrength) -> bool {
    let wanted = Wanted {
        purpose: Default::default(),
        strength,
        wait: LockWait::NoWait,
        timeout: None,
        read_at: Timestamp::MAX,
        who: pb::LockOwner::default(),
        held_before: false,
    };
    let locked = locks.lock(key, &wanted).await;
    locked.inspect_err(|error| assert_eq!(error.sqlstate, SqlState::LOCK_NOT_AVAILABLE)).is_ok()
}

async fn stored_rows(kv: &Arc<KvClient>) -> usize {
    let all = Span::of_prefix(system_prefix(SystemClass::AdvisoryGrants));
    Txn::begin(kv.clone(), true).scan_all(all).await.unwrap().len()
}

async fn commits(kv: &Arc<KvClient>, checks: Vec<pb::ReadCheck>) -> bool {
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::put(Bytes::from("row"), Bytes::new())).unwrap();
    let mut intent = txn.intent().unwrap();
    intent.checks.extend(checks);
    kv.clone().commit(intent).await.is_ok()
}

#[tokio::test]
async fn a_lock_outlives_its_leader_and_keeps_its_mode() {
    let bench = Bench::new();
    let (first, second) = (bench.in_epoch(1, 10), bench.in_epoch(2, 10));
    let holder = SessionLocks::new(&first);
    let other = SessionLocks::new(&second);
    assert!(try_lock(&holder, LockStrength::Share).await);
    bench.node.lose_row_locks();
    assert!(!try_lock(&other, LockStrength::Update).await);
    assert!(try_lock(&other, LockStrength::Share).await);
    assert!(!try_lock(&other, LockStrength::Update).await);
    assert!(commits(&first, holder.checks(&key(), 0).collect()).await);
    holder.release_keys(&[key()]);
    holder.released().await;
    assert!(try_lock(&other, LockStrength::Update).await);
    bench.node.lose_row_locks();
    assert!(!try_lock(&holder, LockStrength::Share).await);
}

#[tokio::test]
async fn a_lock_outlasts_its_epoch_by_the_grace_and_then_commits_nothing() {
    let bench = Bench::new();
    let (first, second) = (bench.in_epoch(1, 10), bench.in_epoch(2, 10));
    let (holder, other) = (SessionLocks::new(&first), SessionLocks::new(&second));
    let who = pb::LockOwner::default();
    assert!(try_lock(&holder, LockStrength::Update).await && !holder.is_in_doubt());
    bench.end_epoch(&first, &second);
    bench.time.advance(ADVISORY_LOCK_GRACE / 2);
    assert!(holder.is_in_doubt() && !try_lock(&other, LockStrength::Update).await);
    begin(&first, 20);
    assert_eq!(holder.confirm(&who).await, None);
    bench.node.lose_row_locks();
    bench.time.advance(ADVISORY_LOCK_GRACE);
    assert!(!holder.is_in_doubt() && !try_lock(&other, LockStrength::Update).await);

    bench.end_epoch(&first, &second);
    bench.time.advance(ADVISORY_LOCK_GRACE + Duration::from_secs(1));
    assert!(try_lock(&other, LockStrength::Update).await);
    other.release_keys(&[key()]);
    other.released().await;
    begin(&first, 30);
    assert!(!commits(&first, holder.checks(&key(), 0).collect()).await);
    assert_eq!(holder.confirm(&who).await, Some(key()));
}

#[tokio::test]
async fn a_holder_that_is_cut_off_trusts_its_lock_for_most_of_the_grace() {
    let bench = Bench::new();
    let kv = bench.in_epoch(1, 10);
    let holder = SessionLocks::new(&kv);
    assert!(try_lock(&holder, LockStrength::Update).await);
    kv.epochs().lapse();
    bench.time.advance(ADVISORY_LOCK_GRACE / 2);
    assert!(!holder.is_in_doubt());
    bench.time.advance(ADVISORY_LOCK_GRACE / 10 * 4);
    assert!(holder.is_in_doubt());
}

#[tokio::test]
async fn the_locks_of_a_process_are_free_after_its_restart() {
    let bench = Bench::new();
    let holder = SessionLocks::new(&bench.in_epoch(1, 10));
    assert!(try_lock(&holder, LockStrength::Update).await);
    bench.node.lose_row_locks();
    assert!(try_lock(&SessionLocks::new(&bench.in_epoch(1, 20)), LockStrength::Update).await);
}

#[tokio::test]
async fn the_switch_waits_until_the_locks_from_before_epochs_are_stored() {
    use futures::FutureExt as _;
    let bench = Bench::new();
    let old = bench.gateway(1);
    let holder = SessionLocks::new(&old);
    assert!(try_lock(&holder, LockStrength::Update).await);
    begin(&old, 10);
    assert!(old.switch_advisory_locks().now_or_never().is_none());
    assert_eq!(holder.confirm(&pb::LockOwner::default()).await, None);
    assert!(old.switch_advisory_locks().now_or_never().is_some());
    bench.node.lose_row_locks();
    assert!(!try_lock(&SessionLocks::new(&bench.in_epoch(2, 10)), LockStrength::Update).await);
}

#[tokio::test]
async fn a_lock_from_before_epochs_is_lost_if_the_switch_has_ended_without_it() {
    let bench = Bench::new();
    let old = bench.gateway(1);
    let holder = SessionLocks::new(&old);
    assert!(try_lock(&holder, LockStrength::Update).await);
    let outwaited = pb::EpochState { node_id: 1, has_switched: true, ..Default::default() };
    old.epochs().learn(&[outwaited]);
    begin(&old, 10);
    assert!(holder.is_in_doubt());
    assert!(!commits(&old, holder.checks(&key(), 0).collect()).await);
    assert_eq!(holder.confirm(&pb::LockOwner::default()).await, Some(key()));
}

#[tokio::test]
async fn the_grants_of_a_dead_node_are_listed_during_their_grace_and_then_swept() {
    let bench = Bench::new();
    let (first, second) = (bench.in_epoch(1, 10), bench.in_epoch(2, 10));
    let dead = SessionLocks::new(&first);
    let alive = SessionLocks::new(&second);
    assert!(try_lock(&dead, LockStrength::Share).await);
    assert!(try_lock(&alive, LockStrength::Share).await);
    assert!(try_key(&dead, &advisory_key(b"other"), LockStrength::Update).await);
    bench.end_epoch(&first, &second);
    let extension = Duration::from_secs(30);
    let step = ADVISORY_LOCK_GRACE + Duration::from_secs(1);
    for (later, listed, rows) in [(Duration::ZERO, 3, 6), (step, 1, 6), (extension, 1, 2)] {
        bench.time.advance(later);
        second.sweep_advisory_locks(extension).await.unwrap();
        assert_eq!(second.list_advisory_locks().await.unwrap().len(), listed);
        assert_eq!(stored_rows(&second).await, rows);
    }
    assert!(commits(&second, alive.checks(&key(), 0).collect()).await);
}

#[tokio::test]
async fn many_locks_are_released_in_few_commits() {
    let bench = Bench::new();
    let kv = bench.in_epoch(1, 10);
    let holder = SessionLocks::new(&kv);
    let keys = Vec::from_iter((0..600_u64).map(|number| advisory_key(&number.to_be_bytes())));
    for key in &keys {
        assert!(try_key(&holder, key, LockStrength::Update).await);
    }
    holder.release_keys(&keys);
    holder.removals.running.done().await;
    assert_eq!(kv.commits.committed.load(Ordering::Relaxed), 600 + 3);
    assert_eq!(stored_rows(&kv).await, 0);
}

/// No row lock orders these commits, as after the loss of a leader.
#[tokio::test]
async fn concurrent_grants_conflict_exactly_if_their_modes_do() {
    use LockStrength::{Share, Update};
    for (one, other) in [(Share, Share), (Share, Update), (Update, Share), (Update, Update)] {
        let bench = Bench::new();
        let kv = bench.in_epoch(1, 10);
        let epoch = kv.epochs().newest();
        let who = pb::LockOwner::default();
        let grants = [(); 2].map(|()| Grant::new(&kv, &key(), &Arc::default()));
        let (asked, mut reads) = tokio::sync::watch::channel(0);
        bench.node.hold_answers(Box::new(move |_| {
            asked.send_modify(|count| *count += 1);
            true
        }));
        let (first, second, ()) = tokio::join!(
            grants[0].store(epoch, one, &who),
            grants[1].store(epoch, other, &who),
            async {
                reads.wait_for(|count| *count == 2).await.unwrap();
                bench.node.release();
            }
        );
        let done = [first, second].into_iter().filter(|stored| matches!(stored, Ok(Stored::Done)));
        let conflicts = u64::from(one == Update || other == Update);
        assert_eq!(done.count() as u64, 2 - conflicts, "{one:?}, {other:?}");
        assert_eq!(kv.commits.aborted.load(Ordering::Relaxed), conflicts, "{one:?}, {other:?}");
    }
}
