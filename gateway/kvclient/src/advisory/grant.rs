//! One session's grant of one advisory lock, from its storing to its removal (rules W7 to W9).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate_catalog::kv::LockStrength;
use quorate_proto::epochs::Registered;
use quorate_proto::{NodeEpoch, TxnId, pb};
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::SqlResult;

use super::rows::{self, Entry, Removal};
use super::void::{self, ADVISORY_LOCK_GRACE};
use crate::releases::Releases;
use crate::retry::retrying_idempotent;
use crate::{KvClient, Txn, runtime};

/// The removals of a session's released grants.
#[derive(Debug, Default)]
pub(super) struct Removals {
    pub running: Arc<Releases>,
    waiting: Mutex<Vec<Removal>>,
    /// The task that has the turn removes all that wait: a session may release thousands at once.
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
    lock: Bytes,
    id: Bytes,
    may_be_stored: AtomicBool,
    was_stored: AtomicBool,
    removals: Arc<Removals>,
    _registered: Registered,
}

impl Grant {
    pub fn new(kv: &Arc<KvClient>, lock: &Bytes, removals: &Arc<Removals>) -> Self {
        let id = TxnId(runtime::random_u128());
        Self {
            kv: kv.clone(),
            lock: lock.clone(),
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
        let start = rows::witness(&self.lock, &self.id);
        pb::ReadCheck { start, read_at, present: true, ..Default::default() }
    }

    /// Stores the grant under an epoch, in at least this strength. One that was removed is never
    /// stored anew (rule W8).
    pub async fn store(
        &self,
        epoch: NodeEpoch,
        strength: LockStrength,
        who: &pb::LockOwner,
    ) -> SqlResult<Stored> {
        let owner = pb::LockOwner {
            id: self.id.clone(),
            epoch: epoch.to_pb(),
            began: self.kv.clock().physical().0,
            ..who.clone()
        };
        let is_exclusive = strength == LockStrength::Update;
        let entry = Entry { lock: self.lock.clone(), is_exclusive, owner };
        retrying_idempotent(|| self.try_to_store(entry.clone()).boxed()).await
    }

    /// The commit validates the read of all entries that would conflict.
    async fn try_to_store(&self, mut entry: Entry) -> SqlResult<Stored> {
        // Before the read, which need not see a store that ends later.
        let was_stored = self.was_stored.load(Ordering::SeqCst);
        let txn = Txn::begin_at(self.kv.clone(), true, IsolationLevel::Serializable);
        let mut others = match entry.is_exclusive {
            true => Entry::of_lock(&txn, &self.lock).await?,
            false => Entry::get(&txn, rows::entry_keys(&self.lock, &self.id).into()).await?,
        };
        let before = others.extract_if(.., |other| other.owner.id == self.id).next();
        if let Some(before) = before {
            before.delete(&txn)?;
            entry.is_exclusive |= before.is_exclusive;
            let epoch = entry.epoch().max(before.epoch()).to_pb();
            entry.owner = pb::LockOwner { epoch, ..before.owner };
        } else if was_stored && !Bug::AdvisoryRowUnchecked.is_injected() {
            return Ok(Stored::Lost);
        }
        let (void, mut held) = void::partition(&self.kv, others, ADVISORY_LOCK_GRACE).await;
        if let Some(holder) = held.pop() {
            return Ok(Stored::Busy(holder.owner));
        }
        void.iter().try_for_each(|other| other.delete(&txn))?;
        entry.put(&txn)?;
        self.may_be_stored.store(true, Ordering::SeqCst);
        txn.commit_writes().await?;
        self.was_stored.store(true, Ordering::SeqCst);
        Ok(Stored::Done)
    }
}

impl Drop for Grant {
    /// A grant that this fails to remove is void anyway, because its id is no longer registered.
    fn drop(&mut self) {
        if !*self.may_be_stored.get_mut() {
            return;
        }
        let kv = self.kv.clone();
        let removals = self.removals.clone();
        let removal = Removal { lock: self.lock.clone(), id: self.id.clone(), epoch_max: u64::MAX };
        removals.waiting.lock().push(removal);
        let awaited = (removals.running.begin(), kv.left_over.token());
        runtime::spawn_if_running(async move {
            let _turn = removals.turn.lock().await;
            let waiting = std::mem::take(&mut *removals.waiting.lock());
            if let Err(error) = rows::remove(&kv, &waiting).await {
                tracing::debug!(%error, "grants of advisory locks are left to the sweep");
            }
            drop(awaited);
        });
    }
}
