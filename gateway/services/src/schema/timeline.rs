//! Where a block's changes of the schema lie among its writes.

use quorate_kvclient::Txn;
use quorate_kvclient::buffer::View;
use quorate_planner::catalog::ObjectId;

/// The writes between two changes of the schema. Those of the later change itself belong to it.
#[derive(Debug, Clone, Default)]
pub(super) struct Interval {
    /// The number of recorded changes that precede it.
    pub changes: usize,
    /// The tables that the last of these has truncated.
    pub truncated: Vec<ObjectId>,
}

/// The intervals of a block that has changed the schema.
///
/// # Invariants
/// * Each interval but the first begins at a moment, so there is one more of them.
#[derive(Debug, Clone, Default)]
pub(super) struct Timeline {
    pub moments: Vec<View>,
    pub intervals: Vec<Interval>,
}

impl Timeline {
    /// Begins an interval, after a change. It replaces one in which nothing has happened.
    pub fn begin(&mut self, txn: &Txn, next: Interval) {
        let last = self.moments.last().zip(self.intervals.last());
        match last {
            None => self.intervals.push(Interval::default()),
            Some((moment, last)) if last.truncated.is_empty() && !txn.has_written_since(moment) => {
                self.moments.pop();
                self.intervals.pop();
            }
            Some(_) => {}
        }
        self.moments.push(txn.moment());
        self.intervals.push(next);
    }
}
