//! What replication needs only in a cluster below format 49. It goes when no such release can be a
//! peer any more (rule N6).
//!
//! * `lease`: a lease rests on the heartbeats of its range (rule L1).
//! * `quiet`: idle ranges share one heartbeat for each pair of nodes (rule L6).
//! * `notices`: a node that is too busy for heartbeats says so (rule L9).
//! * `heartbeats`: how replicas and workers use these three.

mod heartbeats;
pub mod lease;
pub mod notices;
pub mod quiet;

use std::time::Duration;

use super::config::{ELECTION_TICKS, HEARTBEAT_TICKS};

/// A pair of nodes wakes its groups when no heartbeat or reply has arrived for this long.
pub const PAIR_SILENCE: Duration = Duration::from_millis(700);
/// A worker counts as busy when its pass has taken this long, or its tick is this late.
pub const BUSY_AFTER: Duration = Duration::from_millis(150);
/// A node counts as busy for so many ticks after it has said so.
pub const BUSY_NOTICE_TICKS: u32 = ELECTION_TICKS;
/// A node that has sent nothing for this long receives no notices.
pub const PEER_FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

const _: () = assert!(HEARTBEAT_TICKS > 1, "quiet leases are renewed between two heartbeats");
const _: () = assert!(HEARTBEAT_TICKS * 3 < ELECTION_TICKS, "two lost heartbeats are no election");
