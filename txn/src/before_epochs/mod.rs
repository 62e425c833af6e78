//! What the protocol needs only for gateways that have no liveness epoch yet: those of a cluster
//! below format 49. It goes when no such release can be a peer any more (rule N6).
//!
//! * `heartbeats`: those of coordinators. `keepalives`: those of the owners of row locks.
//! * `grace`: a new leader's wait for the holders of advisory locks.

mod grace;
pub(crate) mod heartbeats;
mod keepalives;

use std::time::Duration;

use crate::config::{ATTEMPT_TIMEOUT, LEASE_WAIT, LOCK_WAIT, LOOKUP_WAIT, MAX_CLOCK_OFFSET_MAX};

/// A write without a deadline is not admitted later than this after its sending (rule W6).
pub const OLD_CALLS_LIVE: Duration =
    ATTEMPT_TIMEOUT.saturating_add(MAX_CLOCK_OFFSET_MAX.saturating_mul(2));

/// A coordinator is considered dead when its anchor's leader has had no heartbeat for this long
/// (rule P11).
pub const TXN_TTL: Duration = Duration::from_secs(2);
/// A coordinator that gets its locks within this time of its first request sends hints to their
/// leaders (rule P10): on no clock can it have been considered dead and recovered yet.
const HINT_TIME: Duration = Duration::from_secs(1);
/// How often a coordinator sends a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// An owner of row locks may lose them after this long without a keepalive.
pub const LOCK_TTL: Duration = Duration::from_millis(2_500);
/// An advisory lock lasts this long without a keepalive, and a new leader waits as long for its
/// holder (rule W9).
pub const ADVISORY_LOCK_LIFETIME: Duration = Duration::from_secs(18);
/// A holder may claim its advisory lock from a new leader for this long after it has sent the last
/// request that a leader confirmed (rule W8).
pub const ADVISORY_CLAIM_TIME: Duration = Duration::from_millis(16_200);
/// An advisory lock that no other owner asks for lasts this long without a keepalive.
pub const ADVISORY_LOCK_TTL: Duration = Duration::from_secs(30);
/// How often a gateway sends keepalives for the owners of row locks.
pub const LOCK_KEEP_INTERVAL: Duration = Duration::from_millis(600);

const _: () = assert!(
    HINT_TIME.as_millis() * 2 <= TXN_TTL.as_millis(),
    "P10: a hint comes before any recovery"
);
const _: () = assert!(
    HEARTBEAT_INTERVAL.as_millis() * 3 <= TXN_TTL.as_millis()
        && LOOKUP_WAIT.as_millis() * 3 <= TXN_TTL.as_millis(),
    "P11: two lost heartbeats do not make a live coordinator look dead"
);
const _: () = assert!(
    TXN_TTL.as_millis() > MAX_CLOCK_OFFSET_MAX.as_millis() + LEASE_WAIT.as_millis(),
    "P11: a change of leader is not taken for a dead coordinator"
);
const _: () = assert!(
    LOCK_KEEP_INTERVAL.as_millis() * 3 <= LOCK_TTL.as_millis()
        && LOCK_WAIT.as_millis() * 3 <= LOCK_TTL.as_millis(),
    "two lost calls do not cost a live owner its row locks"
);
const _: () = assert!(
    ADVISORY_CLAIM_TIME.as_millis() * 10 <= ADVISORY_LOCK_LIFETIME.as_millis() * 9
        && ADVISORY_LOCK_LIFETIME.as_millis() <= ADVISORY_LOCK_TTL.as_millis(),
    "W8: no leader has given the lock away while its holder may claim it, drift included"
);
const _: () = assert!(
    ADVISORY_CLAIM_TIME.as_millis()
        > 10_000 + ATTEMPT_TIMEOUT.as_millis() + 2 * LOCK_KEEP_INTERVAL.as_millis(),
    "W9: a lock outlives a stall of ten seconds, and a call that waits through an election"
);
