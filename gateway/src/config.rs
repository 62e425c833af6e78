//! The timeouts and intervals of the gateway, and the relations between them. Those of requests and
//! row locks are in [`quorate_kvclient::config`], and those of the transaction protocol in
//! [`quorate_txn::config`].

use std::time::Duration;

use quorate_txn::config::{
    ABORT_RETRY_GRACE, COMMIT_RETRY_DEADLINE, MAX_CLOCK_OFFSET_MAX, TXN_FLOOR_LAG,
};

// Connections and logins

/// How long a client may take to send its startup packet, and again to authenticate.
pub const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long closing a connection waits for a client that does not read.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after accepting a connection failed.
pub const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often a connection with unread input is checked for a disconnect.
pub const DISCONNECT_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The delay before the first failed login is answered. Each further failure doubles it.
pub const LOGIN_PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest delay after a failed login.
pub const LOGIN_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long a failed login counts towards that delay.
pub const LOGIN_FAILURE_TTL: Duration = Duration::from_secs(600);
/// How long a login to an open cluster waits for the node's first catalog.
pub const LOGIN_CATALOG_TIMEOUT: Duration = Duration::from_secs(10);

// Statements

/// How long after its start a statement may still be retried.
pub const STATEMENT_RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest pause between two attempts at a statement.
pub const STATEMENT_RETRY_PAUSE_MAX: Duration = Duration::from_millis(64);
/// How long a table counts as contended after a write conflict on it.
pub const CONTENTION_TTL: Duration = Duration::from_secs(1);
/// How long a statement computes before the other tasks of its thread move to another one. They
/// include the task that receives a cancel request.
pub const WORKER_HELD_MAX: Duration = Duration::from_millis(50);
/// How long a forwarded statement may take before its commit. A slower one runs in its own session,
/// where it can be seen and canceled.
pub const FORWARDED_RUN_MAX: Duration = Duration::from_secs(1);
/// How long a session waits for the outcome of a forwarded statement.
pub const FORWARDING_TIMEOUT: Duration = Duration::from_secs(10);

// The catalog and schema changes

/// How often an internal transaction is attempted when it conflicts with others.
pub const CONFLICT_ATTEMPTS_MAX: usize = 20;
/// How long a catalog version permits commits after it was last read as the newest.
pub const CATALOG_LEASE: Duration = Duration::from_secs(6);
/// How often the stored catalog is read again.
pub const CATALOG_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a barrier lets older transactions run before it revokes their right to commit.
pub const BARRIER_GRACE: Duration = Duration::from_secs(1);
/// How often a waiting barrier rechecks older transactions if none of them ends.
pub const BARRIER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long one gateway may take to answer a barrier.
pub const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a step of an online index change keeps its table lock while it is announced.
pub const STEP_LOCK_MAX: Duration = Duration::from_secs(1);
/// The longest pause between two looks at a table whose change has lost its lock.
pub const UNLOCKED_CHANGE_POLL_MAX: Duration = Duration::from_millis(200);
/// How long a statement waits for such a change: longer than it takes to find it abandoned.
pub const UNLOCKED_CHANGE_TIMEOUT: Duration = Duration::from_secs(180);
/// A node that has not answered for this long is fenced off.
pub const FENCE_AFTER: Duration = Duration::from_secs(5);
/// How often the gateway checks for nodes to fence off.
pub const FENCE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long the client of a committed schema change waits for every gateway to adopt it. Any commit
/// that begins later uses the change, because older catalog leases have expired.
pub const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before a failed announcement is repeated.
pub const ANNOUNCE_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often the gateway checks for abandoned work and for scheduled backups that are due.
pub const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
/// How often the gateway looks for reference tables to load.
pub const REFERENCE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A reference table is frozen when it has not been written for this long.
pub const REFERENCE_REST: Duration = Duration::from_secs(2);
/// How often a gateway searches for storage that no table uses. It also does so after its start.
pub const LEAK_SEARCH_INTERVAL: Duration = Duration::from_secs(3_600);
/// The ranges that clear their share of a span in one round.
pub const CLEARS_AT_ONCE: usize = 128;
/// How long work must have been seen in progress before nodes are asked about it: its gateway may
/// not have registered it yet.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(15);
/// A node that has not answered for this long is assumed to have no work in progress.
pub const BUILDER_TIMEOUT: Duration = Duration::from_secs(120);

const _: () = assert!(
    CATALOG_LEASE.as_millis() >= 3 * CATALOG_REFRESH_INTERVAL.as_millis(),
    "two refreshes may fail before a gateway loses the right to commit"
);
const _: () = assert!(
    ANNOUNCE_TIMEOUT.as_millis() > 2 * CATALOG_LEASE.as_millis() + MAX_CLOCK_OFFSET_MAX.as_millis(),
    "once a change is acknowledged, even after the timeout, no commit may begin without it"
);

// Cluster administration

/// How long an administrative request to a node or a range may take.
pub const ADMIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a statement waits for a storage format that the cluster is about to adopt.
pub const FORMAT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often that statement checks the format.
pub const FORMAT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the first sessions of a node wait for the conversion of earlier releases' definitions.
pub const UPGRADE_WAIT: Duration = Duration::from_secs(45);
/// How long a manual move of the replicas of one range may take.
pub const RELOCATE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a node may take to list its ranges.
pub const RANGE_STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long `SHOW NODES` and `SHOW RANGES` wait for a majority before they answer without one.
pub const MAJORITY_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a manual split or unsplit of one range may take.
pub const SPLIT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node may take to list or interrupt its sessions.
pub const SESSION_LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node may take to list its jobs.
pub const JOB_LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// `SHOW NODES` reports a node as silent when it has not answered for this long.
pub const NODE_SILENT_AFTER: Duration = Duration::from_secs(5);

// Sequences, notifications and statistics

/// How long a gateway may take to discard cached sequence values, so that a dead one blocks no
/// statement.
pub const SEQUENCE_INVALIDATE_TIMEOUT: Duration = Duration::from_secs(1);
/// If a block of sequence values lasts less than this, the next one is larger.
pub const SEQUENCE_BLOCK_LIFETIME_MIN: Duration = Duration::from_millis(200);
/// How long a notification is stored. A gateway that cannot read for longer misses some.
pub const NOTIFICATION_TTL: Duration = Duration::from_secs(60);
/// How long the client of a commit waits for every node to read its notifications.
pub const NOTIFY_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a gateway with listeners reads notifications without being prompted.
pub const NOTIFICATION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the gateway looks for statistics that others have stored, and for tables that need
/// new ones.
pub const STATISTICS_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a statement waits for stored statistics before it is planned without them.
pub const STATISTICS_LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between two automatic analyses of a table whose size stays about the same.
pub const ANALYZE_REST_MIN: Duration = Duration::from_secs(60);

// Backups

/// Longer than a commit can be admitted after it began.
pub const LATE_COMMIT_WINDOW: Duration = TXN_FLOOR_LAG.saturating_mul(2);
// Shutdown

/// How long open transactions may continue.
pub const SHUTDOWN_TRANSACTIONS_GRACE: Duration = Duration::from_secs(3);
/// How long interrupted or committed sessions get to send their last answer.
pub const SHUTDOWN_STATEMENTS_GRACE: Duration = Duration::from_secs(2);
/// How long running commits may take. No coordinator takes longer to answer.
pub const SHUTDOWN_COMMITS_GRACE: Duration =
    COMMIT_RETRY_DEADLINE.saturating_add(ABORT_RETRY_GRACE);
/// How long the clean-up after those commits may take.
pub const SHUTDOWN_CLEANUP_GRACE: Duration = Duration::from_secs(1);

/// How long a consistency check waits for the checksums of a range, or of one replica.
pub const CHECKSUM_TIMEOUT: Duration = Duration::from_secs(20);
