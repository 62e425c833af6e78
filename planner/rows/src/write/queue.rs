//! Deferred constraint checks (`DEFERRABLE`), which statements queue and the commit runs.

use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_catalog::defs::ForeignKeyDef;
use quorate_types::keyenc::Datum;

/// A deferred check.
#[derive(Debug, Clone)]
pub struct Later {
    /// The table that has the constraint.
    pub child: ObjectId,
    /// The name of the foreign key or unique constraint.
    pub key: String,
    /// The referenced values.
    pub values: Vec<Datum<'static>>,
    /// Whether the referenced row was removed; otherwise a referencing row was added.
    pub gone: bool,
}

/// The deferred checks of a transaction.
#[derive(Debug, Default)]
pub struct Deferred {
    later: Mutex<Vec<Later>>,
    /// The modes from `SET CONSTRAINTS`, for one constraint or for all.
    modes: Mutex<Vec<(Option<String>, bool)>>,
}

impl Deferred {
    /// `SET CONSTRAINTS`; without names it applies to all constraints.
    pub fn set(&self, names: &[String], deferred: bool) {
        let mut modes = self.modes.lock();
        match names {
            [] => *modes = vec![(None, deferred)],
            names => modes.extend(names.iter().map(|name| (Some(name.clone()), deferred))),
        }
    }

    /// Whether a foreign key's check is deferred.
    pub fn waits(&self, key: &ForeignKeyDef) -> bool {
        key.deferrable && self.defers(&key.name, key.deferred)
    }

    /// Whether a deferrable constraint of any kind is deferred.
    pub fn defers(&self, constraint: &str, initially: bool) -> bool {
        let modes = self.modes.lock();
        let mode =
            modes.iter().rev().find(|(name, _)| name.as_ref().is_none_or(|n| n == constraint));
        mode.map_or(initially, |(_, deferred)| *deferred)
    }

    /// Queues a check.
    pub fn add(&self, later: Later) {
        self.later.lock().push(later);
    }

    /// Whether no check is queued.
    pub fn is_empty(&self) -> bool {
        self.later.lock().is_empty()
    }

    /// The checks queued so far. They stay queued, because `ROLLBACK TO` makes completed checks due
    /// again.
    pub fn noted(&self) -> Vec<Later> {
        self.later.lock().clone()
    }
}
