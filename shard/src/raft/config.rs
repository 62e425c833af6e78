//! Every tunable of replication, and the relations between them.

use std::time::Duration;

use quorate_proto::RangeId;
use quorate_proto::client::MESSAGE_BYTES_MAX;
/// How long a lease runs from the sending of the round that a majority answered (rule L1).
pub use quorate_txn::config::LEASE;
/// How long a promise is kept. Before epochs, a new leader waits that long instead (rule L2).
pub use quorate_txn::config::LEASE_WAIT as LEADER_WAIT;
/// A follower refuses to vote for this many ticks after a message from its leader.
pub use quorate_txn::config::RAFT_ELECTION_TICKS as ELECTION_TICKS;
/// A follower that lacks something gets a heartbeat after so many ticks. Before epochs, all
/// followers do, and so do pairs of nodes for their quiet groups.
pub use quorate_txn::config::RAFT_HEARTBEAT_TICKS as HEARTBEAT_TICKS;
/// One step of Raft's logical clock. A worker never makes two steps less than this apart, however
/// late it is: steps that were missed are skipped (a follower must not count faster than time).
pub use quorate_txn::config::RAFT_TICK as TICK;
use quorate_txn::injected_bugs::Bug;

/// A follower campaigns after `ELECTION_TICKS ..= ELECTION_TICKS_MAX` silent ticks, drawn anew each
/// time.
pub const ELECTION_TICKS_MAX: u32 = 18;
/// A replica that has seen no leader since it started campaigns within this many ticks.
pub const FIRST_ELECTION_TICKS_MAX: u32 = 8;
const _: () = assert!(
    LEASE.as_millis() * 10 <= (ELECTION_TICKS as u128 - 1) * TICK.as_millis() * 9,
    "a lease must end before any follower votes again, also if clocks drift by 10 % (rule L1)"
);
const _: () = assert!(
    LEADER_WAIT.as_millis() * 9 >= LEASE.as_millis() * 10,
    "a new leader waits one lease out on a clock that may run 10 % fast (rule L2)"
);

/// How long a lease runs from its start.
pub fn lease_length() -> Duration {
    if Bug::LeaseTooLong.is_injected() { 5 * LEASE } else { LEASE }
}

/// The longest pass that work can explain (rule L9).
pub const BUSY_MAX: Duration = Duration::from_secs(10);
/// The same in ticks: the longest wait for a node that is only busy.
pub const BUSY_TICKS_MAX: u32 = (BUSY_MAX.as_millis() / TICK.as_millis()) as u32;
/// A worker hangs when its pass has taken this much longer than its work explains.
pub const HUNG_AFTER: Duration = TICK.saturating_mul(ELECTION_TICKS);
/// An append of this size is not repeated while it may be on its way.
pub const LARGE_APPEND_BYTES: u64 = 128 << 10;

/// The time that the slowest sound disk or network takes for so many bytes.
pub fn time_for(bytes: u64) -> Duration {
    const BYTES_PER_MILLISECOND: u64 = 4 << 10;
    Duration::from_millis(bytes / BYTES_PER_MILLISECOND)
}

/// A group without traffic for this many ticks goes quiet (rule L6).
pub const QUIET_AFTER_TICKS: u32 = 15;
/// The quiet groups of a silent leader that a worker wakes in one tick without a request.
pub const ORPHANS_PER_TICK: usize = 25;
/// The idle followers that ask their leaders whether they still lead, in each [`COMPACT_EVERY`].
pub const QUESTIONS_PER_LOOK: usize = 8;
/// The followers of a silent leader campaign so many ticks after each other.
pub const SUCCESSOR_TICKS: u32 = 2;
/// A node that has sent nothing for this long lags (rule N10), and no log keeps entries for it.
pub const MEMBER_ABSENT_AFTER: Duration = Duration::from_secs(3);
/// A group counts as recently active for so long after it has gone quiet.
pub const ACTIVE_FOR: Duration = Duration::from_secs(15);
/// Buckets of ranges: a bucket belongs to one worker on every node, however many it runs.
pub const BUCKETS: usize = 16;
/// The most workers of a node, unless configured.
const WORKERS_MAX: usize = 2;

/// The bucket of a range.
pub fn bucket_of(range: RangeId) -> usize {
    usize::try_from(range.0 % BUCKETS as u64).unwrap_or(0)
}

/// Workers of a node unless configured. Each syncs the log and sends frames by itself, so a small
/// machine does less work with one.
pub fn workers_default() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 2).clamp(1, WORKERS_MAX)
}

/// Index and term at which the log of a group made by bootstrap or split begins. Not zero: a
/// replica that starts empty then needs a snapshot, which brings it the state.
pub const INITIAL_INDEX: u64 = 5;
/// See [`INITIAL_INDEX`].
pub const INITIAL_TERM: u64 = 5;

/// Bytes of entries in one message at most (at least one entry).
pub const APPEND_BYTES_MAX: u64 = 256 << 10;
/// Messages in flight to one follower.
pub const INFLIGHT_MESSAGES_MAX: usize = 64;
/// Messages to one node leave in frames of this many bytes at most (at least one message).
pub const FRAME_BYTES_MAX: usize = 4 << 20;
const _: () = assert!(
    INFLIGHT_MESSAGES_MAX as u64 * APPEND_BYTES_MAX <= 16 << 20,
    "a follower that lacks much is sent a part of it at a time, for each of its ranges"
);
const _: () = assert!(
    FRAME_BYTES_MAX <= MESSAGE_BYTES_MAX / 4,
    "a frame passes the limit of the stream between nodes"
);
/// The largest entry. The rest of a message has the bounds of its range.
pub const ENTRY_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (1 << 20);
/// Bytes of entries a leader holds uncommitted; then proposals are refused as busy.
pub const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Bytes of committed entries applied in one go. A batch of this size gets no further entry.
pub const APPLY_BYTES_MAX: u64 = 8 << 20;
/// A follower applies the commands of transactions at the first tick after this time (rule S8).
pub const DEFERRED_FOR: Duration = Duration::from_millis(200);
/// A worker applies them at once when its ranges have so many bytes, which bounds its pause.
pub const DEFERRED_BYTES_MAX: usize = 512 << 10;
/// Bytes of recent entries each group keeps in memory.
pub const CACHE_BYTES_MAX: usize = 1 << 20;
/// Inputs a worker takes in one pass.
pub const INPUTS_PER_PASS_MAX: usize = 4096;

/// Requests for votes of ranges that are not here yet, kept for the split that makes them.
pub const EARLY_VOTES_MAX: usize = 64;
/// How long such a request is kept.
pub const EARLY_VOTE_KEPT: Duration = Duration::from_secs(1);

/// Snapshots that a node sends at a time; further ones are tried again by their followers'
/// heartbeats.
pub const SNAPSHOTS_SENDING_MAX: usize = 2;
/// Attempts to export a range before its safe point rises.
pub const EXPORT_TRIES: usize = 5;
/// Bytes in one chunk of a snapshot.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;
/// The rate at which a busy node sends all its snapshots together, and the most for an idle one.
pub const SNAPSHOT_BYTES_PER_SECOND: std::ops::RangeInclusive<u64> = 32 << 20..=512 << 20;

/// How often the driver reads back what is durable and truncates its logs below it. A follower
/// lags if it lacks an entry that was committed two such looks ago (rule N10).
pub const COMPACT_EVERY: Duration = Duration::from_secs(2);
/// A flush is asked for when this many log entries of one group are applied but not durable.
pub const UNFLUSHED_ENTRIES_MAX: u64 = 100_000;
/// The longest time between flushes, if anything was applied.
pub const FLUSH_EVERY: Duration = Duration::from_secs(30);
/// An absent replica this far behind no longer holds the log back: it will get a snapshot.
pub const LOG_KEPT_ENTRIES_MAX: u64 = 50_000;
/// Nor does any replica while the log of all ranges is larger than this.
pub const LOG_KEPT_BYTES_MAX: u64 = 4 << 30;
/// A node that has received a snapshot may be silent for so long, because it installs it.
pub const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Followers keep their part of so many last bytes of the node's log, or of the last
/// [`COMPACT_EVERY`] if that is more. They serve lagging replicas from it if they become leader.
pub const FOLLOWER_TAIL_BYTES: u64 = 16 << 20;
/// raft-engine moves fewer old entries than these to a newer file without naming their group. So a
/// follower keeps that many at any age, and a cold range needs no snapshot for one missed write.
pub const PINNING_ENTRIES_MIN: u64 = 32;
/// The log is truncated once this many entries can be removed.
pub const COMPACT_ENTRIES_MIN: u64 = 256;
/// An entry of this size belongs to a load.
pub const BULK_ENTRY_BYTES: usize = 64 << 10;
/// When a log has so many bytes of such entries, it is truncated after them however few they are.
pub const BULK_BYTES_MAX: usize = 2 << 20;
/// At so many the engine is flushed first, so that the log need not move them to newer files.
pub const BULK_FLUSH_BYTES: usize = 32 << 20;
/// Groups named by a purge that are looked after in one go (rule S6).
pub const PURGE_GROUPS_MAX: usize = 16;

/// A sync of the log that takes this long is counted as slow.
pub const SLOW_SYNC: Duration = Duration::from_millis(100);
/// Learners that lack more than this many entries are not promoted yet.
pub const PROMOTE_LAG_MAX: u64 = 1_000;
/// A transfer that has not happened after this many ticks ends with a new term of the old leader.
pub const TRANSFER_TICKS_MAX: u32 = ELECTION_TICKS;

/// A merge that cannot be applied for this many ticks never will be: the replica needs a snapshot.
pub const HELD_TICKS_MAX: u32 = 2 * ELECTION_TICKS;

/// How long entries that no commit waits for may wait for a frame, and then for a sync, and their
/// answer for a frame again (rule S12). If another follower fails, commits wait that long once.
pub const SPARE_FOLLOWER_PERIOD: Duration = Duration::from_millis(32);
/// A worker looks for postponed messages and held proposals after this time.
pub const WAKE_AFTER: Duration = Duration::from_millis(8);
/// Entries of more bytes than these are worth a frame and a sync of their own.
pub const POSTPONED_BYTES_MAX: usize = 128 << 10;

/// Frames waiting for one peer at most; more are dropped (Raft sends again).
pub const FRAME_QUEUE_LEN: usize = 1024;
/// How long to wait before another attempt to connect to a peer.
pub const RECONNECT_AFTER: Duration = Duration::from_millis(300);

/// A leader offers the snapshot of an empty range to a node with a full disk at most once in this
/// time. The node refuses it while it has a replica with older, wider bounds.
pub const EMPTY_SNAPSHOT_PERIOD: Duration = Duration::from_secs(5);
/// The most bytes of a snapshot that a node accepts below its reserve.
pub const EMPTY_SNAPSHOT_BYTES_MAX: u64 = 256 << 10;
