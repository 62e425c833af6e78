//! The timeouts and intervals of connections and sessions. Those of the catalog and the cluster are
//! in [`quorate_services::config`], those of requests and row locks in
//! [`quorate_kvclient::config`], and those of transactions in [`quorate_txn::config`].

use std::time::Duration;

use quorate_txn::config::{ABORT_RETRY_GRACE, COMMIT_RETRY_DEADLINE};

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
/// How long a login waits for the node's first catalog.
pub const LOGIN_CATALOG_TIMEOUT: Duration = Duration::from_secs(10);

// Statements

/// A lone read that has no row after this time leaves its uncertainty window (rule R2).
pub const LONG_READ_AFTER: Duration = Duration::from_secs(1);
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
/// How long after it was sent a forwarded statement is still accepted.
pub const FORWARDING_TIMEOUT: Duration = Duration::from_secs(10);

// Schema changes and maintenance

/// The longest pause between two looks at a table whose change has lost its lock.
pub const UNLOCKED_CHANGE_POLL_MAX: Duration = Duration::from_millis(200);
/// How long a statement waits for such a change: longer than it takes to find it abandoned.
pub const UNLOCKED_CHANGE_TIMEOUT: Duration = Duration::from_secs(180);
/// How often the gateway checks for abandoned work and for scheduled backups that are due.
pub const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
/// How often a gateway searches for storage that no table uses. It also does so after its start.
pub const LEAK_SEARCH_INTERVAL: Duration = Duration::from_secs(3_600);
/// How often the owner of a task looks for scheduled runs that are due.
pub const TIMETABLE_INTERVAL: Duration = Duration::from_millis(900);
/// How often a gateway looks for tasks without a live owner.
pub const CLAIM_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two sweeps of the stream's records.
pub const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

// Cluster administration

/// How long `SHOW NODES` and `SHOW RANGES` wait for a majority before they answer without one.
pub const MAJORITY_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a node may take to answer for a report that can do without it.
pub const SESSION_LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node may otherwise take to list or interrupt its sessions, or to list its locks. A
/// busy node stalls no longer (rule L9).
pub const SESSION_LIST_PATIENCE: Duration = Duration::from_secs(10);

// Notifications

/// How long a notification is stored.
pub const NOTIFICATION_TTL: Duration = Duration::from_secs(60);
/// A gateway that could not read notifications for this long may have missed some. The difference
/// to their lifetime covers the offsets of clocks.
pub const NOTIFICATION_GAP_MAX: Duration = Duration::from_secs(45);
/// How long the client of a commit waits for every node to read its notifications.
pub const NOTIFY_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a gateway with listeners reads notifications without being prompted.
pub const NOTIFICATION_POLL_INTERVAL: Duration = Duration::from_secs(1);

// Shutdown

/// A load balancer is assumed to check a node's health no more often than this.
pub const BALANCER_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for load balancers. A whole stop stays below the minute that systemd and
/// Compose allow it.
pub const BALANCER_WAIT_MAX: Duration = Duration::from_secs(20);
/// How long after a statement outside a block a session stays open. The statement may have been
/// a pool's test of the connection, which the application then relies on.
pub const SHUTDOWN_TESTED_GRACE: Duration = Duration::from_millis(100);
/// How long open transactions may continue.
pub const SHUTDOWN_TRANSACTIONS_GRACE: Duration = Duration::from_secs(3);
/// How long interrupted or committed sessions get to send their last answer.
pub const SHUTDOWN_STATEMENTS_GRACE: Duration = Duration::from_secs(2);
/// How long running commits may take. No coordinator takes longer to answer.
pub const SHUTDOWN_COMMITS_GRACE: Duration =
    COMMIT_RETRY_DEADLINE.saturating_add(ABORT_RETRY_GRACE);
/// How long the clean-up after those commits may take.
pub const SHUTDOWN_CLEANUP_GRACE: Duration = Duration::from_secs(1);
