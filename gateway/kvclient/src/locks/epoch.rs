//! The epoch that the requests of an owner name (rule E10).

use bytes::Bytes;
use quorate_proto::{NodeEpoch, pb};
use quorate_txn::keys::advisory_lock;

use super::{Locks, Owner};

impl Owner {
    /// Whether some of its requests have named no epoch.
    pub(crate) fn needs_keepalives(&self) -> bool {
        self.state.lock().needs_keepalives
    }
}

impl Locks {
    /// The epoch of the owner's next request for rows.
    pub(crate) fn epoch(&self) -> NodeEpoch {
        self.epoch_unless(false)
    }

    fn epoch_unless(&self, is_timed: bool) -> NodeEpoch {
        let epoch = if is_timed { NodeEpoch::NONE } else { self.kv.epochs().newest() };
        let mut state = self.owner.state.lock();
        state.needs_keepalives |= epoch.is_none();
        state.lent_epoch.unwrap_or(epoch)
    }

    /// The owner, as a request for these keys names it.
    pub(super) fn named(&self, who: &pb::LockOwner, keys: &[Bytes]) -> pb::LockOwner {
        // Gateways without an epoch rely on the lifetime of advisory locks (rule W9).
        let is_advisory = keys.iter().any(|key| advisory_lock(key).is_some());
        let epoch = self.epoch_unless(is_advisory && self.kv.epochs().has_old_holders());
        let mut who = who.clone();
        if who.id.is_empty() {
            who.id = self.owner.id.to_bytes();
        }
        who.epoch = epoch.to_pb();
        who
    }
}
