//! The *grace* of a leader that lacks its predecessor's locks: it gives advisory locks only to
//! their holders, until these have claimed them or no longer may (rules W8 and W9).

use std::time::Duration;

use quorate_proto::{TxnId, pb};

use crate::injected_bugs::Bug;
use crate::keys::{self, KeySpan};
use crate::leader::{LeaderState, busy, unavailable};

impl LeaderState {
    /// Begins a grace of this length, unless a longer one is running.
    pub fn begin_grace(&mut self, length: Duration, now: Duration) {
        if !length.is_zero() {
            self.grace_end = self.grace_end.max(now + length);
        }
    }

    /// When the grace ends, if one is running.
    pub fn grace_end(&self, now: Duration) -> Option<Duration> {
        (now < self.grace_end).then_some(self.grace_end)
    }

    /// The rest of the grace, which another leader of these keys has to continue.
    pub fn grace_left(&self, now: Duration) -> Duration {
        self.grace_end.saturating_sub(now)
    }

    /// Ends the grace if the locks within `bounds` that all gateways have reported are held here.
    /// They were asked while the grace had the end `asked_in`.
    pub fn end_grace(&mut self, asked_in: Duration, bounds: &KeySpan, held: &[pb::ClaimedLocks]) {
        let is_claimed = |locks: &pb::ClaimedLocks| {
            let owner = TxnId::from_bytes(&locks.owner_id).unwrap_or_default();
            let mut keys = locks.keys.iter().filter(|key| bounds.contains(key));
            keys.all(|key| self.rows.holds_since(key, owner, u64::MAX))
        };
        let are_claimed = held.iter().all(is_claimed) || Bug::ClaimsUnawaited.is_injected();
        if self.grace_end == asked_in && are_claimed {
            self.grace_end = Duration::ZERO;
        }
    }

    /// After the grace, no lock is given back to a holder, because another owner may have had it in
    /// between (W7). The same goes for a holder that may no longer claim it.
    pub(crate) fn refuse_advisory(
        &self,
        request: &pb::LockRequest,
        owner: TxnId,
        now: Duration,
    ) -> Option<pb::RangeError> {
        let mut advisory = request.keys.iter().filter(|key| keys::advisory_lock(key).is_some());
        match (now < self.grace_end, request.held_before) {
            (true, false) => advisory
                .next()
                .map(|_| unavailable("a new leader waits for those who hold advisory locks")),
            (false, false) => None,
            (true, true) if !request.keeps_only => None,
            (_, true) => advisory
                .find(|key| !self.rows.holds_since(key, owner, u64::MAX))
                .map(|key| busy(key, Vec::new())),
        }
    }
}
