//! What a leader does for the locks of gateways without a liveness epoch: it takes their
//! keepalives, and waits for the holders of advisory locks (rule W9).

use std::time::Duration;

use quorate_proto::{TxnId, pb};
use quorate_txn::keys::has_advisory_keys;
use quorate_txn::leader::LeaderState;

use super::replica::{Replica, span_of};

/// A grace as a message has it, rounded up.
pub(super) fn grace_to_pb(grace: Duration) -> u32 {
    u32::try_from(grace.as_micros().div_ceil(1_000)).unwrap_or(u32::MAX)
}

impl Replica {
    /// Renews these owners, which name no epoch. With `sweeps` it drops the expired ones.
    pub(crate) fn keep_locks(&self, owners: &[TxnId], sweeps: bool) {
        let now = self.node.clock.monotonic();
        let mut core = self.core.lock();
        let Some(leader) = core.leader.as_mut().filter(|leader| !leader.rows.is_empty()) else {
            return;
        };
        let mut woken = Vec::new();
        owners.iter().for_each(|owner| leader.rows.touch(*owner, now));
        if sweeps {
            leader.rows.drop_dead(now, &mut woken);
        }
        core.parked.wake(&woken);
    }

    /// Rule W9: begins a grace if the range may have advisory locks that are not stored.
    pub(super) fn begin_grace(
        &self,
        leader: &mut LeaderState,
        state: &pb::RangeState,
        length: Duration,
    ) {
        let bounds = state.descriptor.as_ref().map(span_of).unwrap_or_default();
        let is_needed = !length.is_zero() && self.node.epochs.has_old_holders();
        if is_needed && has_advisory_keys(&bounds.start, &bounds.end) {
            leader.begin_grace(length, self.node.clock.monotonic());
            self.node.grace_began.notify_one();
        }
    }

    /// When the grace of this leader ends, if one is running.
    pub(crate) fn grace_end(&self) -> Option<Duration> {
        self.core.lock().leader.as_ref()?.grace_end(self.node.clock.monotonic())
    }

    /// Ends the grace with the end `asked_in`, if the locks of all gateways are held here.
    pub(crate) fn end_grace(&self, asked_in: Duration, held: &[pb::ClaimedLocks]) {
        let mut core = self.core.lock();
        let bounds = core.span();
        core.leader.iter_mut().for_each(|leader| leader.end_grace(asked_in, &bounds, held));
    }
}
