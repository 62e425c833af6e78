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

/// The number of checks and modes at some point of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct DeferredMark {
    checks: usize,
    modes: usize,
}

impl Deferred {
    /// A mark for [`Self::roll_back`].
    pub fn mark(&self) -> DeferredMark {
        DeferredMark { checks: self.later.lock().len(), modes: self.modes.lock().len() }
    }

    /// Drops the checks and modes that were added since a mark.
    pub fn roll_back(&self, mark: DeferredMark) {
        self.later.lock().truncate(mark.checks);
        self.modes.lock().truncate(mark.modes);
    }

    /// `SET CONSTRAINTS`; without names it applies to all constraints.
    pub fn set(&self, names: &[String], deferred: bool) {
        let mut modes = self.modes.lock();
        match names {
            [] => modes.push((None, deferred)),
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
