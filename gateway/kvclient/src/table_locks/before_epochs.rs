//! How long a gateway without a liveness epoch may be silent before it loses its table locks.

use std::time::Duration;

use quorate_txn::long_leases;

/// After a session has been silent for this long, its locks without a lease end. For the others
/// its gateway is asked once, and loses its lease unless it answers.
pub(super) const TABLE_LOCK_TTL: Duration = Duration::from_secs(5);

pub(super) fn is_too_long(silence: Duration) -> bool {
    silence > long_leases::lease(TABLE_LOCK_TTL)
}
