//! An owner of row locks that names no epoch is considered dead when it blocks a request after
//! [`LOCK_TTL`] without a keepalive. One of advisory locks has [`ADVISORY_LOCK_LIFETIME`] (W9).

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::TxnId;

use super::{ADVISORY_LOCK_LIFETIME, ADVISORY_LOCK_TTL, LOCK_TTL};
use crate::injected_bugs::Bug;
use crate::keys::advisory_lock;
use crate::leader::row_locks::{Known, RowLocks};
use crate::long_leases::lease;

impl Known {
    /// A session's advisory locks have an owner of their own.
    fn lifetime(&self) -> Duration {
        let is_advisory = self.keys.first().is_some_and(|key| advisory_lock(key).is_some());
        match is_advisory && !Bug::AdvisoryLocksShort.is_injected() {
            true => ADVISORY_LOCK_LIFETIME,
            false => LOCK_TTL,
        }
    }
}

impl RowLocks {
    pub(crate) fn is_dead(&self, owner: TxnId, now: Duration) -> bool {
        let timed = self.owners.get(&owner).filter(|known| known.epoch().is_none());
        timed.is_some_and(|known| now > known.last_seen + lease(known.lifetime()))
    }

    /// Drops expired owners. Owners that were granted rows as a result are added to `woken`.
    pub fn drop_dead(&mut self, now: Duration, woken: &mut Vec<TxnId>) {
        self.drop_dead_beside(&[], now, woken);
    }

    /// Whether an owner is dead, and may lose its locks although it is in no request's way. The
    /// loss of an advisory lock ends its session, so one that nobody wants lasts longer.
    pub(crate) fn is_expired(&self, id: TxnId, known: &Known, now: Duration) -> bool {
        let is_unwanted =
            |key: &Bytes| advisory_lock(key).is_some() && !self.contended.contains(key);
        let is_spared = || {
            now <= known.last_seen + ADVISORY_LOCK_TTL
                && !self.has_spans(id)
                && known.keys.iter().all(is_unwanted)
        };
        self.is_dead(id, now) && !is_spared()
    }

    /// Drops expired owners, and the dead ones that are in a request's way.
    pub(crate) fn drop_dead_beside(
        &mut self,
        in_the_way: &[TxnId],
        now: Duration,
        woken: &mut Vec<TxnId>,
    ) {
        let dead = self.owners.iter().filter(|(id, known)| {
            self.is_expired(**id, known, now) || in_the_way.contains(id) && self.is_dead(**id, now)
        });
        let dead: Vec<TxnId> = dead.map(|(id, _)| *id).collect();
        for id in &dead {
            woken.extend(self.release(*id, now));
        }
        // An owner that was granted a dead owner's row may be dead itself.
        woken.retain(|id| !dead.contains(id));
    }
}
