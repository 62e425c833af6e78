//! The rows whose locks were held by transactions that have committed recently. The next holder of
//! such a row must see that commit, although the row itself has not changed (rule R7).
//!
//! # Invariants
//! * The answer for a row may be too late, which costs its locker a newer snapshot, but it is never
//!   too early for a commit that this leader has validated.

use std::collections::BTreeMap;

use quorate_proto::{Timestamp, pb};

use super::recent::hash_of;
use crate::keys::table_and_index;

/// The rows of one generation.
const ROWS_MAX: usize = 1_024;

/// The last commit under the lock of each row, by the hash of its key, in two generations.
#[derive(Debug, Default)]
pub(super) struct PastHolders {
    newer: BTreeMap<u64, Timestamp>,
    older: BTreeMap<u64, Timestamp>,
    /// The last commit among the rows that were dropped.
    forgotten_upto: Timestamp,
}

impl PastHolders {
    /// Records the row locks that a commit validates (rule W7). A prepared transaction has no
    /// timestamp yet, and passes [`Timestamp::MAX`].
    pub(super) fn note(&mut self, checks: &[pb::ReadCheck], commit_ts: Timestamp) {
        let is_of_row = |check: &&pb::ReadCheck| {
            check.held.is_some() && table_and_index(&check.start).is_some()
        };
        for check in checks.iter().filter(is_of_row) {
            if self.newer.len() == ROWS_MAX {
                let dropped = std::mem::replace(&mut self.older, std::mem::take(&mut self.newer));
                let commits = dropped.into_values();
                self.forgotten_upto = commits.fold(self.forgotten_upto, Timestamp::max);
            }
            let last = self.newer.entry(hash_of(&check.start)).or_default();
            *last = commit_ts.max(*last);
        }
    }

    /// Whether a holder of a row's lock may have committed after a timestamp.
    pub(super) fn has_commit_after(&self, key: &[u8], read_at: Timestamp) -> bool {
        let is_later = |rows: &BTreeMap<u64, Timestamp>| {
            !rows.is_empty() && rows.get(&hash_of(key)).is_some_and(|ts| *ts > read_at)
        };
        self.forgotten_upto > read_at || is_later(&self.newer) || is_later(&self.older)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::index_prefix;

    #[test]
    fn a_forgotten_holder_counts_for_all_rows_up_to_its_commit() {
        let row = |number: u64| [&index_prefix(7, 1)[..], &number.to_be_bytes()[..]].concat();
        let mut holders = PastHolders::default();
        let count = 5 * ROWS_MAX as u64;
        for number in 1..=count {
            let held = Some(pb::HeldLock::default());
            let check = pb::ReadCheck { start: row(number).into(), held, ..Default::default() };
            holders.note(&[check], Timestamp(number));
        }
        assert!(holders.newer.len() + holders.older.len() <= 2 * ROWS_MAX);
        assert!((1..=count).all(|at| holders.has_commit_after(&row(at), Timestamp(at - 1))));
        assert!(!holders.has_commit_after(&row(count), Timestamp(count)));
        assert!(!holders.has_commit_after(&row(0), Timestamp(count - ROWS_MAX as u64)));
    }
}
