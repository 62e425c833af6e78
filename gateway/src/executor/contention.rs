//! Tables with write contention. An autocommit statement takes no row locks, because its commit
//! follows at once. After a conflict it is retried with locks, so that it queues for the rows. For
//! a short time other statements on that table lock too, since they would also conflict.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_planner::catalog::ObjectId;

use crate::config::CONTENTION_TTL;

/// The contended tables of a gateway.
#[derive(Debug, Default)]
pub struct Contention {
    any: AtomicBool,
    until: Mutex<HashMap<ObjectId, Duration>>,
}

impl Contention {
    /// Records a conflict on a table.
    pub fn note(&self, table: ObjectId, now: Duration) {
        self.until.lock().insert(table, now + CONTENTION_TTL);
        self.any.store(true, Ordering::Relaxed);
    }

    /// Whether the table had a conflict recently.
    pub fn is(&self, table: ObjectId, now: Duration) -> bool {
        if !self.any.load(Ordering::Relaxed) {
            return false;
        }
        let mut until = self.until.lock();
        until.retain(|_, until| now < *until);
        self.any.store(!until.is_empty(), Ordering::Relaxed);
        until.contains_key(&table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_contended_for_a_moment() {
        let contended = Contention::default();
        let start = Duration::from_secs(9);
        assert!(!contended.is(ObjectId(1), start));
        contended.note(ObjectId(1), start);
        assert!(contended.is(ObjectId(1), start) && !contended.is(ObjectId(2), start));
        assert!(!contended.is(ObjectId(1), start + CONTENTION_TTL));
    }
}
