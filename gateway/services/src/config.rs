//! The timeouts and intervals of the shared services, and the relations between them.

use std::time::Duration;

// The catalog and schema changes

/// How often a change of the catalog, or a page of its rows, begins again after a conflict.
pub const CONFLICT_ATTEMPTS_MAX: usize = 20;
/// How often the stored catalog is read again, for changes that nobody has announced.
pub const CATALOG_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a barrier lets older transactions run before it revokes their right to commit.
pub const BARRIER_GRACE: Duration = Duration::from_secs(1);
/// How often a waiting barrier rechecks older transactions if none of them ends.
pub const BARRIER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long one gateway may take to answer a barrier.
pub const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a step of an online index change keeps its table lock while it is announced.
pub const STEP_LOCK_MAX: Duration = Duration::from_secs(1);
/// How long the client of a committed schema change waits for every gateway to adopt it.
pub const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before a failed announcement is repeated.
pub const ANNOUNCE_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often the gateway looks for reference tables to load.
pub const REFERENCE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A reference table is frozen when it has not been written for this long.
pub const REFERENCE_REST: Duration = Duration::from_secs(2);
/// How long the catalog keeps its old versions while an overwritten definition may need them.
pub const REPAIR_WINDOW: Duration = Duration::from_secs(3650 * 24 * 3600);
/// The ranges that clear their share of a span in one round.
pub const CLEARS_AT_ONCE: usize = 128;
/// How long work that blocks no writer must have been seen in progress before nodes are asked about
/// it: its gateway may not have registered it yet.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(15);
/// A node that has not answered for this long loses its temporary tables, restores and backups.
pub const BUILDER_TIMEOUT: Duration = Duration::from_secs(120);

// Cluster administration

/// How long an administrative request to a node or a range may take.
pub const ADMIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a statement waits for a storage format that the cluster is about to adopt.
pub const FORMAT_TIMEOUT: Duration = Duration::from_secs(45);
/// How long it waits while a node, which may be starting, does not answer.
pub const FORMAT_TIMEOUT_WHILE_SILENT: Duration = Duration::from_secs(5);
/// How often that statement checks the format.
pub const FORMAT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a statement waits for the level of a catalog that is being upgraded.
pub const UPGRADE_WAIT: Duration = Duration::from_secs(20);
/// How long a manual move of the replicas of one range may take.
pub const RELOCATE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a node may take to list its ranges.
pub const RANGE_STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node may take to report its release.
pub const BRIEF_STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a roll call asks a node again.
pub const ROLL_CALL_RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How soon a roll call looks whether a node is excused. One that is back answers first.
pub const ROLL_CALL_FENCE_GRACE: Duration = Duration::from_millis(20);
/// How long a manual split or unsplit of one range may take.
pub const SPLIT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node may take to list its jobs.
pub const JOB_LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a job that waits checks whether its statement is canceled or has timed out.
pub const JOB_INTERRUPT_INTERVAL: Duration = Duration::from_millis(25);

// Sequences and statistics

/// How long a gateway may take to discard cached sequence values, so that a dead one blocks no
/// statement.
pub const SEQUENCE_INVALIDATE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long `setval` waits for that if the sequence has a cache: until a silent node is fenced off.
pub const SEQUENCE_SET_TIMEOUT: Duration = Duration::from_secs(60);
/// A statement fetches the values of a sequence one by one until it has used this many.
pub const SEQUENCE_AHEAD_AFTER: u32 = 8;
/// The most values that it then fetches at once.
pub const SEQUENCE_AHEAD_MAX: u32 = 4096;
/// How long it may use values that it has fetched ahead.
pub const SEQUENCE_AHEAD_LIFETIME: Duration = Duration::from_millis(100);
/// How often the gateway looks for statistics that others have stored, and for tables that need
/// new ones.
pub const STATISTICS_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a statement waits for stored statistics before it is planned without them.
pub const STATISTICS_LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between two automatic analyses of a table whose size stays about the same.
pub const ANALYZE_REST_MIN: Duration = Duration::from_secs(60);
