//! Row locks with whole nodes: they move with the leadership and with their rows (rule W3).

use super::*;

impl Cluster {
    /// Asks for a row without waiting.
    async fn lock(&self, owner: u128, key: &[u8]) -> Result<Answer, pb::RangeError> {
        let owner =
            pb::LockOwner { id: TxnId(owner).to_bytes(), node_id: 1, ..pb::LockOwner::default() };
        self.lock_as(owner, key).await
    }

    async fn lock_as(&self, owner: pb::LockOwner, key: &[u8]) -> Result<Answer, pb::RangeError> {
        let request = pb::LockRequest {
            owner: Some(owner),
            keys: vec![Bytes::copy_from_slice(key)],
            mode: i32::from(pb::LockMode::Update),
            wait: i32::from(pb::LockWait::Nowait),
            read_at: u64::MAX,
            sequence: 1,
            ..pb::LockRequest::default()
        };
        self.send(key, Ask::Lock(request)).await
    }

    async fn unlock(&self, owner: u128, key: &[u8]) {
        let unlock = pb::UnlockRequest {
            owner_id: TxnId(owner).to_bytes(),
            keys: vec![Bytes::copy_from_slice(key)],
            sequence: 2,
            ..pb::UnlockRequest::default()
        };
        self.send(key, Ask::Unlock(unlock)).await.expect("it is given up");
    }

    /// Checks that owner 1 holds a row.
    async fn is_locked(&self, key: &[u8]) {
        self.keep_locks(1).await;
        match self.lock(2, key).await.expect_err("the first owner has it still").kind {
            Some(Kind::Busy(busy)) => assert_eq!(busy.blockers[0].id, TxnId(1).to_bytes()),
            other => panic!("refused with {other:?}"),
        }
    }

    /// Sends a keepalive for an owner, as its gateway would: on a busy machine the test may outlast
    /// a lock.
    async fn keep_locks(&self, owner: u128) {
        let owner_ids = vec![TxnId(owner).to_bytes()];
        for node in self.live() {
            let mut call = self.make_call(Vec::new());
            let keep = node_request::Body::KeepLocks(pb::KeepLocksRequest {
                owner_ids: owner_ids.clone(),
            });
            call.node = Some(pb::NodeRequest { body: Some(keep) });
            self.call(node, call).await;
        }
    }
}

/// Rule E10. The release of this owner is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_is_freed_when_its_gateway_denies_its_owner() {
    let cluster = Cluster::start(3).await;
    let k = key("k");
    cluster.commit(&k, b"1").await.expect("committed");
    let leader = cluster.serving(FIRST_DB_RANGE).await;
    let holder = cluster.live().find(|node| node.id() != leader.id()).expect("three nodes");
    let epochs = holder.epochs();
    let epoch = until("it has an epoch", || async { epochs.current().filter(|e| !e.is_none()) });
    let epoch = epoch.await;
    let registered = epochs.register(1);
    assert_eq!(leader.denied_by(epoch, &[TxnId(1)]).await.unwrap_or_default(), []);
    let owner =
        pb::LockOwner { id: TxnId(1).to_bytes(), epoch: epoch.to_pb(), ..pb::LockOwner::default() };
    cluster.lock_as(owner, &k).await.expect("nobody has it");
    drop(registered);
    until("the lock is free", || async { cluster.lock(2, &k).await.ok() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_locks_go_with_the_lead() {
    let cluster = Cluster::start(3).await;
    let k = key("k");
    cluster.commit(&k, b"1").await.expect("committed");
    let leader = cluster.serving(FIRST_DB_RANGE).await;
    cluster.lock(1, &k).await.expect("nobody has it");
    let other = cluster.live().find(|node| node.id() != leader.id()).expect("three nodes").id();
    let next = until("another leads", || async {
        let now = cluster.leader_of(FIRST_DB_RANGE)?;
        if now.id() != leader.id() {
            return Some(now);
        }
        now.move_lead(FIRST_DB_RANGE, other).await;
        None
    })
    .await;
    assert_ne!(next.id(), leader.id());
    cluster.is_locked(&k).await;
    cluster.unlock(1, &k).await;
    cluster.lock(2, &k).await.expect("nobody has it any more");
    drop((leader, next));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_locks_go_with_a_split_and_a_merge() {
    let cluster = Cluster::start(3).await;
    let (left_key, right_key) = (key("a"), key("z"));
    cluster.commit(&right_key, b"1").await.expect("committed");
    let work = async {
        for key in [&left_key, &right_key] {
            cluster.lock(1, key).await.expect("nobody has it");
        }
        let (_, right) = cluster.split(&key("m")).await;
        cluster.is_locked(&right_key).await;
        cluster.is_locked(&left_key).await;
        cluster.merge(&left_key, right.range_id).await;
        cluster.is_locked(&right_key).await;
        cluster.unlock(1, &right_key).await;
        cluster.lock(2, &right_key).await.expect("nobody has it any more");
        cluster.is_locked(&left_key).await;
    };
    let keep_alive = async {
        loop {
            cluster.keep_locks(1).await;
            tokio::time::sleep(quorate_txn::before_epochs::LOCK_TTL / 10).await;
        }
    };
    tokio::select! { () = work => {}, () = keep_alive => {} }
    cluster.stop().await;
}

/// Rule W9. Node 9 has died before its first epoch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_switch_of_advisory_locks_ends_without_an_absent_member() {
    let cluster = Cluster::start(1).await;
    let node = cluster.serving(META_RANGE).await;
    let epochs = node.epochs();
    until("it has switched", || async { (!epochs.has_old_holders()).then_some(()) }).await;
    let meta = node.ranges.replica(META_RANGE).expect("it leads");
    let state = Some(pb::EpochState { node_id: 9, ..Default::default() });
    let absent = pb::command::Body::Epoch(pb::EpochCommand { state, previous: 0 });
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    meta.replicate_own(absent, deadline).await.expect("it is stored");
    until("it is known", || async { epochs.has_old_holders().then_some(()) }).await;
    let lock = quorate_txn::keys::advisory_key(b"lock");
    cluster.lock(1, &lock).await.expect("a lock needs no epoch yet");

    node.outwait_absent_members(Duration::ZERO).await;
    let request = pb::LockRequest {
        owner: Some(pb::LockOwner { id: TxnId(1).to_bytes(), ..Default::default() }),
        keys: vec![lock],
        ..Default::default()
    };
    let range = node.ranges.replica(FIRST_DB_RANGE).expect("it leads");
    let refused = range.lock(None, &request, deadline).await.expect_err("it names no epoch");
    assert_eq!(refused.message, "an advisory lock needs a liveness epoch");
    drop((meta, range, node));
    cluster.stop().await;
}
