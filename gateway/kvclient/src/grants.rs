//! The last explicit lock that a session has got, and its effect on reads (rule R7).

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_proto::Timestamp;
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::clock::NodeClock;
use quorate_txn::injected_bugs::Bug;

use super::txn::{Own, Txn};

/// The clock when a session last got an explicit lock, or one that it had to wait for.
///
/// The previous holder's commit is below that reading: its clock came with the release, and then
/// with the grant.
#[derive(Debug, Default)]
pub struct Grants {
    last: AtomicU64,
    /// The number of grants, with those of the row locks that writes got without a wait.
    count: AtomicU64,
}

impl Grants {
    /// Records a grant that has just arrived.
    pub fn note(&self, clock: &NodeClock) {
        self.last.fetch_max(clock.now().0, Ordering::Relaxed);
        self.count_one();
    }

    pub(crate) fn count_one(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// A number that grows with every lock that may order the session behind another (rule Q1).
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// The clock at the last grant.
    pub fn last(&self) -> Timestamp {
        Timestamp(self.last.load(Ordering::Relaxed))
    }
}

impl Own {
    /// The grant that the transaction's reads must not be older than; zero if there is none.
    fn heeded_grant(&self) -> Timestamp {
        let heeds = !self.is_level_chosen
            && self.isolation == IsolationLevel::RepeatableRead
            && self.as_of.is_none()
            && !Bug::GrantsUnheeded.is_injected();
        self.grants.as_ref().filter(|_| heeds).map_or(Timestamp::ZERO, |grants| grants.last())
    }
}

impl Txn {
    /// Makes this a transaction of the session with these grants.
    pub fn follow_grants(&self, grants: &std::sync::Arc<Grants>) {
        self.own.lock().grants = Some(grants.clone());
    }

    /// Records whether a statement or a setting has named the isolation level.
    pub fn set_level_chosen(&self, is_chosen: bool) {
        self.own.lock().is_level_chosen = is_chosen;
    }

    /// Whether a statement or a setting has named the isolation level.
    pub fn is_level_chosen(&self) -> bool {
        self.own.lock().is_level_chosen
    }

    pub(crate) fn note_grant(&self) {
        self.own.lock().grants.iter().for_each(|grants| grants.note(self.kv.clock()));
    }

    /// The last grant, if the transaction's reads must not be older than it.
    pub fn heeded_grant(&self) -> Option<Timestamp> {
        Some(self.own.lock().heeded_grant()).filter(|grant| *grant > self.begun)
    }

    /// Makes everything uncertain that was committed between the snapshot and the last grant.
    pub fn heed_grants(&self) {
        self.heed_grants_of(&self.own.lock());
    }

    pub(crate) fn heed_grants_of(&self, state: &Own) {
        let (grant, mut times) = (state.heeded_grant(), self.snapshot.times.lock());
        if grant > times.read_ts {
            times.uncertain_upto = times.uncertain_upto.max(grant);
            self.snapshot.observed.raise_to(grant);
        }
    }
}
