//! The timeouts of backups and consistency checks.

use std::time::Duration;

use quorate_txn::config::TXN_FLOOR_LAG;

/// Longer than a commit can be admitted after it began.
pub const LATE_COMMIT_WINDOW: Duration = TXN_FLOOR_LAG.saturating_mul(2);
/// How long a consistency check waits for the checksums of a range, or of one replica.
pub const CHECKSUM_TIMEOUT: Duration = Duration::from_secs(20);
