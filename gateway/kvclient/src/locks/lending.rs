//! The row locks of a transaction whose copy runs a statement on another node (rule G5).
//!
//! # Invariants
//! * A copy never waits for a lock, and releases only those that it has acquired itself.
//! * Its requests are numbered above the lender's earlier ones and below the lender's later ones.
//!   So a late release of the copy cancels no lock of the lender.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::{NodeEpoch, TxnId, pb};
use quorate_txn::keys::table_and_index;
use quorate_types::error::{SqlError, SqlState};

use super::{Locked, Locks, Owner, State, VictimSignal, Wanted, mode};
use crate::KvClient;

/// The most locks that a copy has, with those of its lender.
const KEYS_MAX: usize = 2_048;
/// The numbers that are set aside for the requests of a copy.
const REQUESTS_MAX: u64 = 1 << 32;

fn to_pb((key, strength): (&Bytes, &LockStrength)) -> pb::HeldKey {
    pb::HeldKey { key: key.clone(), mode: mode(*strength).into() }
}

fn from_pb(held: &pb::HeldKey) -> (Bytes, LockStrength) {
    let strength = match held.mode() {
        pb::LockMode::KeyShare => LockStrength::KeyShare,
        pb::LockMode::Share => LockStrength::Share,
        pb::LockMode::NoKeyUpdate => LockStrength::NoKeyUpdate,
        pb::LockMode::Update => LockStrength::Update,
    };
    (held.key.clone(), strength)
}

impl Locks {
    /// The held locks, and the number after which a copy numbers its requests. `None` if their
    /// keys have more than so many bytes, or some locks are not known one by one.
    pub(crate) fn lend(&self, bytes_max: usize) -> Option<(Vec<pb::HeldKey>, u64)> {
        // Leaders will inquire here about the locks of the copy.
        self.kv.watch_locks(&self.owner);
        let mut state = self.owner.state.lock();
        let fits = state.held.len() < KEYS_MAX / 2
            && state.held.keys().map(Bytes::len).sum::<usize>() <= bytes_max;
        if !fits || !state.doubted.is_empty() || !state.spans.is_empty() {
            return None;
        }
        let sequence = state.sequence;
        state.sequence = sequence.checked_add(REQUESTS_MAX).filter(|next| *next < u64::MAX / 2)?;
        // The copy may ask for a stronger mode, and so get a lost lock back unnoticed (rule W7).
        let State { held, strengthened, .. } = &mut *state;
        for (key, strength) in held.iter().filter(|(key, _)| table_and_index(key).is_some()) {
            if matches!(strength, LockStrength::Share | LockStrength::NoKeyUpdate) {
                strengthened.entry(key.clone()).or_insert(sequence);
            }
        }
        Some((state.held.iter().map(to_pb).collect(), sequence))
    }

    /// Records the locks that a copy has acquired or strengthened.
    pub(crate) fn adopt(&self, locks: &[pb::HeldKey]) {
        let mut state = self.owner.state.lock();
        for (key, strength) in locks.iter().map(from_pb) {
            state.hold(key, strength);
        }
        drop(state);
        if !locks.is_empty() {
            self.kv.watch_locks(&self.owner);
        }
    }

    /// Releases the locks that a copy has acquired for a result which is discarded.
    pub(crate) fn discard(&self, locks: Vec<pb::HeldKey>) {
        let keys = locks.into_iter().map(|lock| lock.key);
        self.give_up(keys.filter(|key| !self.holds(key)).collect());
    }

    /// Makes the end of the transaction release all its locks in the range of a key, because a
    /// copy has not reported which it has acquired.
    pub(crate) fn may_hold_near(&self, key: &Bytes) {
        self.owner.state.lock().widen(key);
    }

    /// The locks of a copy.
    pub(crate) fn borrowed(kv: &Arc<KvClient>, copy: &pb::TxnCopy) -> Option<Self> {
        let held = copy.work.as_ref()?.locks.iter().map(from_pb).collect();
        let owner = Owner {
            id: TxnId::from_bytes(&copy.lock_owner_id)?,
            lender: Some(copy.session),
            state: Mutex::new(State {
                held,
                sequence: copy.lock_sequence,
                lent_epoch: Some(NodeEpoch::from_pb(copy.epoch)),
                ..State::default()
            }),
            doom: VictimSignal::default(),
        };
        Some(Self { kv: kv.clone(), owner: Arc::new(owner) })
    }

    pub(crate) fn is_borrowed(&self) -> bool {
        self.owner.lender.is_some()
    }

    /// Records that the statement has to run at the lender, and returns the error that stops it.
    /// The error alone is not enough, because a routine may catch it.
    pub(crate) fn refusal(&self) -> SqlError {
        self.owner.state.lock().is_refused = true;
        SqlError::new(SqlState::QUERY_CANCELED, "the statement has to run in its own session")
    }

    pub(super) async fn lock_as_copy(
        &self,
        keys: &[Bytes],
        wanted: &Wanted,
    ) -> Result<Locked, SqlError> {
        let fits = self.owner.state.lock().held.len() + keys.len() <= KEYS_MAX;
        // Only the lender can tell a busy row from one that its gateway is just releasing.
        if !fits || wanted.wait != LockWait::Block {
            return Err(self.refusal());
        }
        let at_once = Wanted { wait: LockWait::NoWait, ..wanted.clone() };
        self.lock_in_order(keys, &at_once).await.map_err(|_| self.refusal())
    }

    /// The locks of a copy, or `None` after a refusal.
    pub(crate) fn to_hand_back(&self) -> Option<Vec<pb::HeldKey>> {
        let state = self.owner.state.lock();
        (!state.is_refused).then(|| state.held.iter().map(to_pb).collect())
    }

    /// Leaves the release of all locks to the lender.
    pub(crate) fn handed_back(&self) {
        self.owner.state.lock().order.clear();
    }
}
