//! The timeouts and intervals of requests to ranges, of row locks and of commit tokens.

use std::time::Duration;

/// How long a commit token is kept.
pub const COMMIT_TOKEN_TTL: Duration = Duration::from_secs(24 * 60 * 60);

// Requests to ranges

/// The first pause before a request is resent to the same node.
pub const SEND_RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest pause before a request is resent.
pub const SEND_RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);
/// How long a node that did not answer is avoided if another replica can be used.
pub const SUSPECT_TTL: Duration = Duration::from_secs(2);
/// How long an answer to a call outweighs a missed ping, which a busy node may answer too late.
pub const ANSWER_TTL: Duration = Duration::from_secs(1);
/// How long after a failed call the node counts as unresponsive, unless it answers.
pub const UNRESPONSIVE_TTL: Duration = Duration::from_secs(5);
/// How long the finding that a range has no majority stays valid.
pub const NO_MAJORITY_TTL: Duration = Duration::from_secs(1);
/// How long a statement waits for a range without a majority: other nodes may be starting.
pub const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a read is retried while leaders change before the statement fails.
pub const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// About the most bytes of the rows that are read by their keys in one round.
pub const READ_ROUND_BYTES: usize = 16 << 20;
/// The pause before a failed read is retried.
pub const READ_RETRY_PAUSE: Duration = Duration::from_millis(10);
/// The pause before a failed check of earlier reads is retried.
pub const READ_REFRESH_RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How long a lagging replica may take to answer, and a leader to close a timestamp.
pub const FOLLOWER_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a replica that missed [`FOLLOWER_TIMEOUT`] gets no reads for that range.
pub const SLOW_FOLLOWER_TTL: Duration = Duration::from_secs(5);
/// How long a committer that may not wait for an undecided transaction polls it before failing.
pub const DECIDING_GRACE: Duration = Duration::from_millis(200);
/// The interval between those polls.
pub const DECIDING_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The shortest pause between two looks at a prepared transaction that is in the way.
pub const PREPARED_POLL_MIN: Duration = Duration::from_millis(2);
/// The longest such pause.
pub const PREPARED_POLL_MAX: Duration = Duration::from_millis(250);
/// How long the client that decides a prepared transaction waits for its locks to be resolved.
pub const PREPARED_RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long finished transaction records are collected, to be deleted in one batch.
pub const RECORD_GC_DELAY: Duration = Duration::from_millis(500);

// Row locks and deadlocks

/// How long `NOWAIT` and `SKIP LOCKED` wait for locks that this gateway is releasing.
pub const LOCK_RELEASE_TIMEOUT: Duration = Duration::from_millis(200);
/// The pause between two attempts to release locks.
pub const UNLOCK_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often lock owners are checked for due keep-alives and for deadlocks.
pub const LOCK_OWNER_TICK: Duration = Duration::from_millis(50);
/// A transaction that waits for a lock longer than this may be in a deadlock.
pub const DEADLOCK_CHECK_AFTER: Duration = Duration::from_millis(50);
/// The longest interval between two deadlock checks.
pub const DEADLOCK_CHECK_INTERVAL_MAX: Duration = Duration::from_millis(400);
/// How long a node may take to list its locks.
pub const LOCK_LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a node that did not answer the previous listing.
pub const LOCK_LIST_TIMEOUT_UNRESPONSIVE: Duration = Duration::from_millis(100);

// Table locks

/// How long one request for table locks waits at a gateway, and how often its owner lists them.
pub const TABLE_LOCK_POLL: Duration = Duration::from_millis(500);
/// How much longer its answer may take. Then that gateway counts as silent.
pub const TABLE_LOCK_CALL_MARGIN: Duration = Duration::from_secs(2);
/// How often a session that waits for a silent gateway checks whether it answers or is fenced off.
pub const SILENT_GRANTOR_POLL: Duration = Duration::from_millis(200);
/// How long it waits: longer than two fences take.
pub const SILENT_GRANTOR_TIMEOUT: Duration = Duration::from_secs(45);
/// How often a lock checks whether the commits that it waits for are settled.
pub const SETTLING_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How often a session that waits for a table lock checks whether it is cancelled.
pub const TABLE_LOCK_INTERRUPT_INTERVAL: Duration = Duration::from_millis(25);
/// How long a request leaves its queue, so that those behind it can end a deadlock.
pub const TABLE_LOCK_YIELD: Duration = Duration::from_millis(100);
/// How long an online schema change keeps new statements away in its first attempt at a lock.
pub const POLITE_ATTEMPT_MIN: Duration = Duration::from_millis(100);
/// The same in later attempts, at most.
pub const POLITE_ATTEMPT_MAX: Duration = Duration::from_secs(5);

/// How often an internal transaction is attempted when it conflicts with others.
pub const CONFLICT_ATTEMPTS_MAX: usize = 30;
/// The longest pause between two such attempts. The first is 128 times shorter.
pub const CONFLICT_PAUSE_MAX: Duration = Duration::from_millis(128);
/// No such attempt begins later than this after the first conflict.
pub const CONFLICT_DEADLINE: Duration = Duration::from_secs(120);
