//! Counters of the range layer.

use crate::counters::counters;

counters! {
    /// What requests and commands came to.
    RangeMetrics {
        /// Calls answered.
        calls,
        /// Reads of keys.
        reads,
        /// Pages of scans.
        scans,
        /// Reads and pages that were answered without a lease, of a closed moment.
        closed_reads,
        /// Moments closed for followers.
        timestamps_closed,
        /// Rows looked at by scans.
        scan_rows,
        /// Ranges in the reports to the meta range.
        ranges_reported,
        /// Rows that scans took from the column cache.
        scan_rows_cached,
        /// Blocks of the column cache that were decoded from rows.
        column_blocks_filled,
        /// Blocks of the column cache that were read together with changed rows.
        column_blocks_merged,
        /// Blocks of the column cache that a filter skipped by their least and greatest values.
        column_blocks_skipped,
        /// Polls for changes.
        polls,
        /// Rows that polls have scanned, because the index of changes did not cover their time.
        poll_rows_scanned,
        /// Prepares asked for.
        prepares,
        /// One-range commits asked for.
        commits,
        /// Verdicts asked for.
        verdicts,
        /// Hints taken in: commits whose verdict was on its way (rule P10).
        hints,
        /// Locks that readers saw through because of them.
        seen_through,
        /// Closings asked for: recovery at work.
        closes,
        /// Resolves asked for.
        resolves,
        /// Look-ups asked for.
        lookups,
        /// Writes refused because of a newer event.
        conflicts,
        /// Requests that met a lock.
        locked,
        /// Reads that met an event in their window.
        uncertain,
        /// Writes whose outcome was not known in time.
        unknown,
        /// Requests that waited for a write in flight or a lock.
        waits,
        /// Requests that queued for a row lock.
        lock_waits,
        /// Writes refused for lack of disk space.
        disk_full,
        /// Splits that were applied here as leader.
        splits,
        /// Ranges that ranges led here have taken over.
        merges,
    }
}
