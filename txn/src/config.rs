//! The tunables of the transaction protocol, and the relations between them that correctness
//! depends on.

use std::time::Duration;

/// How far apart the clocks of two nodes may be (rule T3), unless the cluster was created with
/// another `max_clock_offset`. A node further off stops leading.
pub const MAX_CLOCK_OFFSET: Duration = Duration::from_millis(250);
/// The least offset that a cluster may be created with: no network measures clocks more exactly.
pub const MAX_CLOCK_OFFSET_MIN: Duration = Duration::from_millis(1);
/// The greatest offset: the durations below that must exceed it are fixed.
pub const MAX_CLOCK_OFFSET_MAX: Duration = Duration::from_millis(500);
/// A node whose offset from most others exceeds this percentage of the limit transfers its
/// leadership. Beyond the limit no node accepts its messages, so it could not transfer any more.
pub const CLOCK_LEADS_PERCENT: u32 = 90;
/// The node leads again below this percentage, so that its state does not flip with every message.
pub const CLOCK_LEADS_AGAIN_PERCENT: u32 = 75;

/// How often a node persists an upper bound of its clock (rule T3).
pub const CLOCK_BOUND_INTERVAL: Duration = Duration::from_secs(2);
/// How far above its clock that bound lies.
pub const CLOCK_BOUND_AHEAD: Duration = Duration::from_secs(5);

/// One tick of a Raft group.
pub const RAFT_TICK: Duration = Duration::from_millis(100);
/// Ticks without a leader before a follower stands for election (at least).
pub const RAFT_ELECTION_TICKS: u32 = 10;
/// Ticks between a leader's heartbeats.
pub const RAFT_HEARTBEAT_TICKS: u32 = 2;
/// How long one confirmed round lets a leader serve (rule L1).
pub const LEASE: Duration = Duration::from_millis(800);
/// How long a new leader waits before it serves: `LEASE ÷ 0.9` (rule L2).
pub const LEASE_WAIT: Duration = Duration::from_millis(889);
/// How often a node sends a round to each other node.
pub const ROUND_INTERVAL: Duration = RAFT_TICK.saturating_mul(RAFT_HEARTBEAT_TICKS);
/// How long a node trusts its epoch, from the sending of a round that has renewed it (rule E1).
pub const EPOCH_LEASE: Duration = Duration::from_millis(2_250);
/// How long the leader of the meta range then lets the epoch live: `EPOCH_LEASE ÷ 0.9`.
pub const EPOCH_WAIT: Duration = Duration::from_millis(2_500);

/// How long one request waits for a row lock; then it is sent again, its place kept.
pub const LOCK_WAIT: Duration = Duration::from_millis(800);
/// How long one attempt of a request may take, at the sender and at the receiver.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a coordinator sends a prepare or commit of one id again, from the first time.
pub const COMMIT_RETRY_DEADLINE: Duration = Duration::from_secs(10);
/// The retry deadline of a transaction that commits in parts (rule B1).
pub const LARGE_COMMIT_DEADLINE: Duration = Duration::from_secs(25);
/// How long after that deadline the coordinator tries to prove that nothing was committed (rule
/// P8).
pub const ABORT_RETRY_GRACE: Duration = Duration::from_secs(2);
/// How long the coordinator keeps resolving locks after it has answered the client; then recovery
/// does.
pub const FINISH_DEADLINE: Duration = Duration::from_secs(30);
/// The first pause before a request is sent again; doubled up to the next.
pub const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest pause before a request is sent again.
pub const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);
/// The longest pause between attempts to learn the verdict of a commit whose client received an
/// unknown outcome.
pub const SETTLE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long one look-up waits for a verdict at the anchor's leader.
pub const LOOKUP_WAIT: Duration = Duration::from_millis(500);

/// The most keys of a transaction that commits with one command per range; a larger one commits in
/// parts (rule B1).
pub const WHOLE_KEYS_MAX: usize = 4_096;
/// The most bytes of such a transaction.
pub const WHOLE_BYTES_MAX: usize = 8 << 20;
/// Most keys of one part.
pub const PART_KEYS_MAX: usize = 1_024;
/// A part of this many bytes gets no more keys.
pub const PART_BYTES_MAX: usize = 1 << 20;
/// The parts of one transaction in flight at a time; other requests run in between.
pub const PARTS_AT_ONCE: usize = 4;
/// The most keys that a prepared transaction writes or locks. Each has a lock in its leader's
/// memory, and its record lists them all (rule P17).
pub const PREPARED_KEYS_MAX: usize = 100_000;
/// The most bytes of those keys.
pub const PREPARED_KEY_BYTES_MAX: usize = 8 << 20;
/// The most bytes of its writes.
pub const PREPARED_BYTES_MAX: usize = 128 << 20;
/// The memory of one of its locks at the leader, without the key and the anchor.
pub const PREPARED_LOCK_OVERHEAD: usize = 400;
/// The files of one load that are on their way at a time.
pub const FILES_AT_ONCE: usize = 3;
/// How long a request waits for a reservation before it aborts that transaction (rule I6).
pub const RESERVATION_PATIENCE: Duration = Duration::from_secs(1);

/// The values of a sequence that are reserved at first (rule Q1).
pub const SEQUENCE_BLOCK: i64 = 32;
/// The most values that are reserved at once.
pub const SEQUENCE_BLOCK_MAX: i64 = 8_192;
/// If reserved values last less than this, twice as many are reserved next.
pub const SEQUENCE_BLOCK_LIFETIME_MIN: Duration = Duration::from_millis(200);

/// How far behind the clock the transaction floor stays (rule P6).
pub const TXN_FLOOR_LAG: Duration = Duration::from_secs(30);
/// How far behind the clock the transaction floor may be raised on request: no coordinator that is
/// still within its retry deadline may be cut off (rule P6).
pub const TXN_FLOOR_LAG_MIN: Duration = Duration::from_millis(12_500);
/// How far behind the clock the safe point stays: the longest a snapshot can be read.
pub const SAFE_POINT_LAG: Duration = Duration::from_secs(600);

/// How long running transactions hold safe points back: beyond it, their reads may fail.
pub const READERS_HOLD_MAX: Duration = Duration::from_secs(24 * 3600);

/// A leader that is asked to close a timestamp closes up to this far behind its clock, so that it
/// is not asked again at once (rule R6). The lag is large enough not to affect writers.
pub const CLOSED_LAG: Duration = Duration::from_secs(1);
/// Followers serve reads at timestamps that are at least this old; one request to the leader then
/// covers them for a while.
pub const FOLLOWER_READ_AGE: Duration = Duration::from_secs(3);

/// How far `follower_read_timestamp()` is behind the clock. One request to the leader covers such
/// reads for the difference to [`FOLLOWER_READ_AGE`].
pub const FOLLOWER_READ_TIMESTAMP_LAG: Duration = Duration::from_secs(5);

/// Records that one command drops below the floor. Every replica takes the same ones, so a change
/// of this number needs a new command (the state machine is deterministic).
pub const RECORDS_DROPPED_MAX: usize = 4096;

const _: () = assert!(
    MAX_CLOCK_OFFSET_MIN.as_millis() <= MAX_CLOCK_OFFSET.as_millis()
        && MAX_CLOCK_OFFSET.as_millis() <= MAX_CLOCK_OFFSET_MAX.as_millis(),
    "the default can be chosen"
);
const _: () = assert!(
    CLOCK_LEADS_AGAIN_PERCENT < CLOCK_LEADS_PERCENT && CLOCK_LEADS_PERCENT < 100,
    "T3: leads are handed over while messages are still taken"
);
const _: () = assert!(
    LEASE.as_millis() * 10 <= (RAFT_ELECTION_TICKS as u128 - 1) * RAFT_TICK.as_millis() * 9,
    "L1: a lease ends before anybody else can be elected, clock drift of a tenth included"
);
const _: () = assert!(
    LEASE_WAIT.as_millis() * 9 >= LEASE.as_millis() * 10,
    "L2: a new leader outwaits the lease of the old one, clock drift of a tenth included"
);
const _: () = assert!(
    RAFT_HEARTBEAT_TICKS as u128 * RAFT_TICK.as_millis() * 2 <= LEASE.as_millis(),
    "one lost heartbeat does not end a lease"
);
const _: () = assert!(
    EPOCH_WAIT.as_millis() * 9 >= EPOCH_LEASE.as_millis() * 10,
    "E1: a holder has stopped before its epoch ends, clock drift of a tenth included"
);
const _: () = assert!(
    EPOCH_LEASE.as_millis()
        > LEASE_WAIT.as_millis()
            + 3 * ROUND_INTERVAL.as_millis()
            + MAX_CLOCK_OFFSET_MAX.as_millis(),
    "the other epochs and their deadlines outlast an election in the meta range"
);
const _: () = assert!(
    TXN_FLOOR_LAG.as_millis() >= TXN_FLOOR_LAG_MIN.as_millis(),
    "P6: house-keeping keeps the distance that requests must keep"
);
const _: () = assert!(
    TXN_FLOOR_LAG_MIN.as_millis()
        >= COMMIT_RETRY_DEADLINE.as_millis()
            + ABORT_RETRY_GRACE.as_millis()
            + MAX_CLOCK_OFFSET_MAX.as_millis(),
    "P6: records outlive every retry of the commit they answer for"
);
const _: () = assert!(
    TXN_FLOOR_LAG.as_millis()
        >= LARGE_COMMIT_DEADLINE.as_millis()
            + ABORT_RETRY_GRACE.as_millis()
            + MAX_CLOCK_OFFSET_MAX.as_millis(),
    "P6: house-keeping does not cut off who commits in parts"
);
const _: () = assert!(
    CLOCK_BOUND_AHEAD.as_millis() >= 2 * CLOCK_BOUND_INTERVAL.as_millis(),
    "T3: one missed write of the bound does not stop the node"
);
const _: () = assert!(
    FOLLOWER_READ_TIMESTAMP_LAG.as_millis() > FOLLOWER_READ_AGE.as_millis()
        && FOLLOWER_READ_AGE.as_millis() > CLOSED_LAG.as_millis(),
    "R6: what a leader closes by itself is of use"
);
const _: () = assert!(
    SAFE_POINT_LAG.as_millis() > TXN_FLOOR_LAG.as_millis(),
    "S1: a transaction that may still be retried can still read what it conflicts with"
);

/// Whether a cluster may have this `max_clock_offset`.
///
/// # Errors
/// The bounds, and the reason for them.
pub fn check_max_clock_offset(offset: Duration) -> Result<(), String> {
    if (MAX_CLOCK_OFFSET_MIN..=MAX_CLOCK_OFFSET_MAX).contains(&offset) {
        return Ok(());
    }
    Err(format!(
        "{offset:?} is not between {MAX_CLOCK_OFFSET_MIN:?} and {MAX_CLOCK_OFFSET_MAX:?}: no \
         network tells clocks apart more exactly, and the times for which records are kept for \
         late coordinators allow for no more"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_offset_out_of_bounds_is_refused_with_the_bounds() {
        for fits in [MAX_CLOCK_OFFSET_MIN, MAX_CLOCK_OFFSET, MAX_CLOCK_OFFSET_MAX] {
            assert_eq!(check_max_clock_offset(fits), Ok(()));
        }
        let nanosecond = Duration::from_nanos(1);
        for wrong in [MAX_CLOCK_OFFSET_MIN - nanosecond, MAX_CLOCK_OFFSET_MAX + nanosecond] {
            let why = check_max_clock_offset(wrong).unwrap_err();
            assert!(why.contains("1ms") && why.contains("500ms"), "{why}");
        }
    }
}
