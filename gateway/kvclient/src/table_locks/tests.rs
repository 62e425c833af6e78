//! The order in which table locks are granted, and the locks of sessions on other nodes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::pb::{self, TableLockWait};
use quorate_proto::{CallError, Connector, Epochs, KeyRead, NodeId, NodeService};
use quorate_syntax::table_modes::TableMode::{self, *};
use quorate_syntax::table_modes::TableModes;
use quorate_txn::clock::{NodeClock, Standing};

use super::LockService;
use super::queues::{Queues, Request};
use crate::KvClient;
use crate::before_epochs::TABLE_LOCK_TTL;
use crate::sender::Sender;
use crate::testing::{Names, TestClock};
use crate::tests::node_clock;

const TABLE: ObjectId = ObjectId(7);

fn request(session: u64, mode: TableMode) -> Request {
    Request { session, tag: TABLE, mode, held: TableModes::default() }
}

fn ask(queues: &mut Queues, request: Request, wait: TableLockWait) -> bool {
    queues.ask(request, wait, &pb::LockOwner::default(), Duration::ZERO)
}

#[test]
fn a_waiter_keeps_newcomers_away_but_not_the_session_that_it_waits_for() {
    let mut queues = Queues::default();
    assert!(queues.try_lock(request(1, AccessShare)));
    assert!(!ask(&mut queues, request(2, AccessExclusive), TableLockWait::Queue));
    assert!(!ask(&mut queues, request(3, AccessShare), TableLockWait::Queue));
    let held = TableModes::of(AccessShare);
    assert!(queues.try_lock(Request { held, ..request(1, AccessExclusive) }));
    queues.remove(1, (TABLE, AccessExclusive));
    assert!(queues.remove(1, (TABLE, AccessShare)));
    assert!(!queues.try_lock(request(3, AccessShare)), "the earlier request is first");
    assert!(queues.try_lock(request(2, AccessExclusive)));
    assert!(queues.remove(2, (TABLE, AccessExclusive)));
    assert!(queues.try_lock(request(3, AccessShare)));
    queues.remove(3, (TABLE, AccessShare));
    assert!(queues.list(false, Duration::ZERO).is_empty());
}

/// Session 1 has its weak lock at another gateway, where session 2 waits for it.
#[test]
fn a_grant_that_is_incomplete_does_not_stop_the_session_that_it_waits_for() {
    let mut queues = Queues::default();
    assert!(queues.try_lock(request(2, AccessExclusive)));
    assert!(!ask(&mut queues, request(3, AccessShare), TableLockWait::Queue));
    assert!(!queues.try_lock(request(1, AccessExclusive)));
    let held = TableModes::of(RowExclusive);
    assert!(queues.try_lock(Request { held, ..request(1, AccessExclusive) }));
}

#[test]
fn draining_waits_only_for_the_present_holders() {
    let mut queues = Queues::default();
    assert!(queues.try_lock(request(1, RowExclusive)));
    assert!(!ask(&mut queues, request(2, Share), TableLockWait::Drain));
    assert!(queues.try_lock(request(3, RowExclusive)), "it keeps nobody away");
    assert!(queues.remove(1, (TABLE, RowExclusive)));
    assert!(queues.try_lock(request(1, RowExclusive)));
    assert!(ask(&mut queues, request(2, Share), TableLockWait::Drain));
    assert!(queues.list(true, Duration::ZERO).is_empty());
}

fn remote(sequence: u64, is_wanted: bool) -> pb::TableLocksRequest {
    let lock = pb::TableLock { tag: TABLE.0, mode: Exclusive.number(), held_modes: 0 };
    pb::TableLocksRequest {
        owner: Some(pb::LockOwner { session: 9, ..pb::LockOwner::default() }),
        sequence,
        wanted: Vec::from_iter(is_wanted.then_some(lock)),
        is_complete: !is_wanted,
        ..pb::TableLocksRequest::default()
    }
}

fn service_without_epoch(clock: Arc<NodeClock>) -> LockService {
    LockService::new(clock, Epochs::new(NodeId(1), || Duration::ZERO))
}

async fn answer(service: &LockService, request: &pb::TableLocksRequest) -> pb::TableLocksResponse {
    service.note(request);
    service.answer(request).await
}

#[tokio::test]
async fn a_lock_under_a_lease_does_not_end_by_silence_alone() {
    let (physical, lease) = (TestClock::new(), bytes::Bytes::from("lease"));
    let clock = node_clock(physical.clone());
    let service = service_without_epoch(clock.clone());
    answer(&service, &pb::TableLocksRequest { lease: lease.clone(), ..remote(1, true) }).await;
    assert_eq!(service.doubted(), Some([].into()));
    physical.advance(TABLE_LOCK_TTL + Duration::from_secs(1));
    assert_eq!(service.list(false).len(), 1);
    let (_, sessions) =
        service.doubted().and_then(|mut all| all.pop_first()).expect("it is silent");
    assert_eq!(sessions, [(9, lease)].into());
    service.drop_unheard(&sessions, clock.monotonic());
    assert_eq!((service.list(false).len(), service.doubted()), (0, None));
}

#[tokio::test]
async fn a_restarted_gateway_excludes_no_writers_while_its_earlier_commits_may_arrive() {
    let physical = TestClock::new();
    let service = service_without_epoch(node_clock(physical.clone()));
    service.wait_for_earlier_commits(Duration::from_secs(500));
    assert_eq!(answer(&service, &remote(1, true)).await.busy, Some(TABLE.0));
    physical.advance(Duration::from_secs(500));
    assert_eq!(answer(&service, &remote(1, true)).await.busy, None);
}

#[tokio::test]
async fn a_request_that_arrives_after_its_release_is_ignored() {
    let service = service_without_epoch(node_clock(TestClock::new()));
    answer(&service, &remote(2, false)).await;
    assert_eq!(answer(&service, &remote(1, true)).await.busy, Some(TABLE.0));
    assert!(service.list(false).is_empty());
}

#[tokio::test]
async fn the_locks_of_a_silent_node_end_and_come_back_with_its_next_list() {
    let physical = TestClock::new();
    let service = service_without_epoch(node_clock(physical.clone()));
    assert_eq!(answer(&service, &remote(1, true)).await.busy, None);
    assert!(!service.try_lock(request(1, RowExclusive)));
    physical.advance(TABLE_LOCK_TTL + Duration::from_secs(1));
    assert!(service.list(false).is_empty());
    let list = pb::TableLocksRequest { held: remote(1, true).wanted, ..remote(1, false) };
    answer(&service, &list).await;
    assert!(!service.try_lock(request(1, RowExclusive)));
}

/// The place in the queue had stayed for ever, and kept all later statements waiting.
#[tokio::test]
async fn a_request_replaces_an_earlier_one_whose_withdrawal_it_has_overtaken() {
    let service = service_without_epoch(node_clock(TestClock::new()));
    assert!(service.try_lock(request(1, RowExclusive)));
    assert_eq!(answer(&service, &remote(1, true)).await.busy, Some(TABLE.0));
    let drain = pb::TableLocksRequest { wait: TableLockWait::Drain.into(), ..remote(3, true) };
    assert_eq!(answer(&service, &drain).await.busy, Some(TABLE.0));
    answer(&service, &remote(2, false)).await;
    assert!(service.try_lock(request(2, RowExclusive)));
    service.remove(1, [(TABLE, RowExclusive)]);
    assert_eq!(answer(&service, &drain).await.busy, None);
}

/// What happens during the next read.
type Event = Box<dyn FnOnce() + Send>;

/// The only node, which has a row for every key.
#[derive(Clone, Default)]
struct Leader(Arc<Mutex<Option<Event>>>);

#[async_trait]
impl NodeService for Leader {
    async fn call(&self, _: pb::Call) -> Result<pb::Reply, CallError> {
        unreachable!("a lone read makes no call")
    }

    fn read_now(&self, read: &KeyRead<'_>) -> Option<Option<Bytes>> {
        self.0.lock().take().into_iter().for_each(|event| event());
        Some(Some(read.key.clone()))
    }
}

impl Connector for Leader {
    fn this_node(&self) -> Option<NodeId> {
        Some(NodeId(1))
    }

    fn node(&self, _: NodeId) -> Option<Arc<dyn NodeService>> {
        Some(Arc::new(self.clone()))
    }

    fn nodes(&self) -> Vec<NodeId> {
        vec![NodeId(1)]
    }

    fn learn(&self, _: &[pb::NodeInfo]) {}
}

#[tokio::test]
async fn a_lone_read_counts_only_if_its_lock_could_have_been_held_throughout() {
    let leader = Leader::default();
    let sender = Sender::new(Arc::new(leader.clone()), node_clock(TestClock::new()), Bytes::new());
    sender.adopt(pb::RangeDescriptor::default(), 1);
    let kv = Arc::new(KvClient::new(sender, Arc::new(Names)));
    let is_read = || kv.read_alone(&Bytes::from("k"), &[(TABLE, AccessShare)]).is_some();
    assert!(kv.table_locks.try_lock(request(1, Exclusive)) && is_read());
    assert!(kv.table_locks.try_lock(request(1, AccessExclusive)) && !is_read());
    kv.table_locks.remove(1, [(TABLE, Exclusive), (TABLE, AccessExclusive)]);
    let events: [fn(&KvClient); 3] = [
        |kv| {
            assert!(kv.table_locks.try_lock(request(1, AccessExclusive)));
            kv.table_locks.remove(1, [(TABLE, AccessExclusive)]);
        },
        |kv| kv.table_locks.invalidate(),
        |kv| {
            kv.clock().set_standing(Standing::Off { ahead_us: None });
            kv.clock().set_standing(Standing::Agrees);
        },
    ];
    for event in events {
        let kv = kv.clone();
        *leader.0.lock() = Some(Box::new(move || event(&kv)));
        assert_eq!([is_read(), is_read()], [false, true]);
    }
    let mut queues = Queues::default();
    assert!(queues.try_lock(request(1, AccessShare)));
    assert!(!ask(&mut queues, request(2, AccessExclusive), TableLockWait::Queue));
    assert!(!queues.is_free((TABLE, AccessShare)), "a waiter keeps readers away");
}
