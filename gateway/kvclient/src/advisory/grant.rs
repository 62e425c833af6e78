//! The stored grants of advisory locks (rules W7 to W9).
//!
//! A lock's row lists its grants. Each grant also has an empty row of its own, which exists exactly
//! while the grant is listed. Commits validate that row.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_catalog::kv::{KvTxn as _, LockStrength, LockWait, RowLock, WriteOp};
use quorate_proto::epochs::Registered;
use quorate_proto::{NodeEpoch, Timestamp, TxnId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, advisory_lock, system_key};
use quorate_types::error::{SqlError, SqlResult};

use crate::releases::Releases;
use crate::retry::retrying_idempotent;
use crate::{KvClient, Txn, runtime};

/// A grant outlasts its epoch by this long, because it may guard work on other connections (W9).
pub const ADVISORY_LOCK_GRACE: Duration = Duration::from_secs(10);

/// The removals of a session's released grants.
#[derive(Debug, Default)]
pub(super) struct Removals {
    pub running: Arc<Releases>,
    /// They take turns, because a session may release thousands of locks at once.
    turn: tokio::sync::Mutex<()>,
}

/// The outcome of storing a grant.
#[derive(Debug)]
pub(super) enum Stored {
    Done,
    /// This owner has a conflicting grant.
    Busy(pb::LockOwner),
    /// The grant had been stored, and another session has removed it.
    Lost,
}

/// One session's grant of one lock. Its id is never used again. Dropping it releases the lock.
#[derive(Debug)]
pub(super) struct Grant {
    kv: Arc<KvClient>,
    list: List,
    id: Bytes,
    may_be_stored: AtomicBool,
    was_stored: AtomicBool,
    removals: Arc<Removals>,
    _registered: Registered,
}

impl Grant {
    pub fn new(kv: &Arc<KvClient>, key: &[u8], removals: &Arc<Removals>) -> Self {
        let id = TxnId(runtime::random_u128());
        Self {
            kv: kv.clone(),
            list: List(system_key(SystemClass::AdvisoryGrants, advisory_lock(key).unwrap_or(key))),
            id: id.to_bytes(),
            may_be_stored: AtomicBool::new(false),
            was_stored: AtomicBool::new(false),
            removals: removals.clone(),
            _registered: kv.epochs().register(id.0),
        }
    }

    /// The check that no other session has removed the grant (rule W7).
    pub fn check(&self) -> pb::ReadCheck {
        let read_at = self.kv.clock().now().0;
        let start = self.list.key_of(&self.id);
        pb::ReadCheck { start, read_at, present: true, ..Default::default() }
    }

    /// Stores the grant under an epoch, in at least this strength. One that was removed is never
    /// stored anew (rule W8).
    pub async fn store(
        &self,
        (epoch, strength): (NodeEpoch, LockStrength),
        who: &pb::LockOwner,
    ) -> SqlResult<Stored> {
        let owner = pb::LockOwner { id: self.id.clone(), ..who.clone() };
        let is_retry = AtomicBool::new(false);
        retrying_idempotent(|| async {
            let txn = self.list.begin(&self.kv, &is_retry).await?;
            let mut grants = self.list.read(&txn).await?;
            let before = take(&mut grants, &self.id);
            let was_stored = self.was_stored.load(Ordering::SeqCst);
            if before.is_none() && was_stored && !Bug::AdvisoryRowUnchecked.is_injected() {
                return Ok(Stored::Lost);
            }
            let is_exclusive =
                strength == LockStrength::Update || before.as_ref().is_some_and(excludes);
            let conflicts = |other: &mut pb::AdvisoryGrant| is_exclusive || excludes(other);
            let in_the_way = Vec::from_iter(grants.extract_if(.., conflicts));
            for other in in_the_way.into_iter().filter_map(|other| other.owner) {
                if !is_void(&self.kv, &other).await {
                    return Ok(Stored::Busy(other));
                }
                txn.write(WriteOp::delete(self.list.key_of(&other.id)))?;
            }
            if before.is_none() {
                txn.write(WriteOp::put(self.list.key_of(&self.id), Bytes::new()))?;
            }
            let mode = if is_exclusive { pb::LockMode::Update } else { pb::LockMode::Share };
            let earlier = NodeEpoch::from_pb(before.and_then(|grant| grant.owner?.epoch));
            let owner = pb::LockOwner { epoch: earlier.max(epoch).to_pb(), ..owner.clone() };
            grants.push(pb::AdvisoryGrant { owner: Some(owner), mode: mode.into() });
            self.may_be_stored.store(true, Ordering::SeqCst);
            self.list.commit(&txn, grants).await?;
            self.was_stored.store(true, Ordering::SeqCst);
            Ok(Stored::Done)
        })
        .await
    }
}

impl Drop for Grant {
    /// A grant that this fails to remove is void anyway, because its id is no longer registered.
    fn drop(&mut self) {
        if !*self.may_be_stored.get_mut() {
            return;
        }
        let (kv, list, id) = (self.kv.clone(), self.list.clone(), self.id.clone());
        let removals = self.removals.clone();
        let awaited = (removals.running.begin(), self.kv.left_over.token());
        runtime::spawn_if_running(async move {
            let _turn = removals.turn.lock().await;
            if let Err(error) = list.remove(&kv, &id).await {
                tracing::debug!(%error, "the grant of an advisory lock stays behind");
            }
            drop(awaited);
        });
    }
}

fn excludes(grant: &pb::AdvisoryGrant) -> bool {
    grant.mode() == pb::LockMode::Update
}

fn take(grants: &mut Vec<pb::AdvisoryGrant>, id: &Bytes) -> Option<pb::AdvisoryGrant> {
    let has_id = |grant: &pb::AdvisoryGrant| grant.owner.as_ref().is_some_and(|who| who.id == *id);
    grants.iter().position(has_id).map(|place| grants.remove(place))
}

/// Rule W9: whether a grant's epoch has ended long enough ago, or its node no longer knows it.
async fn is_void(kv: &KvClient, owner: &pb::LockOwner) -> bool {
    let epochs = kv.epochs();
    let epoch = NodeEpoch::from_pb(owner.epoch);
    let node = epoch.node;
    let has_ended = epochs.has_ended(epoch);
    let Some(state) = epochs.state(node) else { return false };
    let grace_end = Timestamp(state.admitted_until).bound_after(ADVISORY_LOCK_GRACE);
    if has_ended && (kv.clock().physical() > grace_end || Bug::AdvisoryGraceSkipped.is_injected()) {
        return true;
    }
    // The process of an earlier epoch cannot know the grant.
    if state.begun < epoch.number {
        return false;
    }
    let newest = NodeEpoch::new(node, state.begun);
    if epochs.newest().node == node {
        let inquiry = pb::InquireRequest { epoch: newest.to_pb(), ids: vec![owner.id.clone()] };
        return epochs.answer(&inquiry).running.is_empty();
    }
    let id = TxnId::from_bytes(&owner.id).unwrap_or_default();
    state.live().is_some() && !kv.sender().inquire(newest, &[id]).await.is_empty()
}

/// The key of the row that lists a lock's grants.
#[derive(Debug, Clone)]
struct List(Bytes);

impl List {
    /// The key of a grant's own row. It is longer than that of any list.
    fn key_of(&self, id: &[u8]) -> Bytes {
        [&self.0[..], id].concat().into()
    }

    /// Begins an attempt to change the list. After a conflict it queues, because the holders of a
    /// shared lock would otherwise starve each other.
    async fn begin(&self, kv: &Arc<KvClient>, is_retry: &AtomicBool) -> SqlResult<Txn> {
        let txn = Txn::begin(kv.clone(), true);
        if !is_retry.swap(true, Ordering::Relaxed) {
            return Ok(txn);
        }
        let how = RowLock::of_query(LockStrength::Update, LockWait::Block);
        txn.lock_key(self.0.clone(), how).await?;
        Ok(txn.replacement(true))
    }

    async fn read(&self, txn: &Txn) -> SqlResult<Vec<pb::AdvisoryGrant>> {
        let value = txn.get(vec![self.0.clone()]).await?.pop().flatten().unwrap_or_default();
        let list = pb::AdvisoryGrants::decode(value);
        list.map(|list| list.grants).map_err(|_| SqlError::corrupt("an advisory lock is damaged"))
    }

    async fn commit(&self, txn: &Txn, grants: Vec<pb::AdvisoryGrant>) -> SqlResult<()> {
        txn.write(match grants.is_empty() {
            true => WriteOp::delete(self.0.clone()),
            false => WriteOp::put(self.0.clone(), pb::AdvisoryGrants { grants }.encode_to_vec()),
        })?;
        txn.commit_writes().await
    }

    async fn remove(&self, kv: &Arc<KvClient>, id: &Bytes) -> SqlResult<()> {
        let is_retry = AtomicBool::new(false);
        retrying_idempotent(|| async {
            let txn = self.begin(kv, &is_retry).await?;
            let mut grants = self.read(&txn).await?;
            if take(&mut grants, id).is_none() {
                return Ok(());
            }
            txn.write(WriteOp::delete(self.key_of(id)))?;
            self.commit(&txn, grants).await
        })
        .await
    }
}
