//! Keeps a transaction's reads from being older than its session's last lock (rule R7).

use quorate_proto::Timestamp;
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::injected_bugs::Bug;

use super::grants::Grants;
use super::txn::{Own, Txn};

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
        self.state.lock().grants = Some(grants.clone());
    }

    /// Records whether a statement or a setting has named the isolation level.
    pub fn set_level_chosen(&self, is_chosen: bool) {
        self.state.lock().is_level_chosen = is_chosen;
    }

    /// Whether a statement or a setting has named the isolation level.
    pub fn is_level_chosen(&self) -> bool {
        self.state.lock().is_level_chosen
    }

    pub(crate) fn note_grant(&self) {
        self.state.lock().grants.iter().for_each(|grants| grants.note(self.kv.clock()));
    }

    pub(crate) fn note_write(&self) {
        self.state.lock().grants.iter().for_each(|grants| grants.note_write(self.kv.clock()));
    }

    /// The last grant, if the transaction's reads must not be older than it.
    pub fn heeded_grant(&self) -> Option<Timestamp> {
        Some(self.state.lock().heeded_grant()).filter(|grant| *grant > self.begun)
    }

    /// Makes everything uncertain that was committed between the snapshot and the last grant.
    pub fn heed_grants(&self) {
        self.heed_grants_of(&self.state.lock());
    }

    pub(crate) fn heed_grants_of(&self, state: &Own) {
        let (grant, mut times) = (state.heeded_grant(), self.snapshot.times.lock());
        if grant > times.read_ts {
            times.uncertain_upto = times.uncertain_upto.max(grant);
            self.snapshot.observed.raise_to(grant);
        }
    }
}
