//! Deferred constraint checks (`DEFERRABLE`), which statements queue and the commit runs.

use std::collections::{BTreeSet, HashSet};

use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_catalog::tables::deferrals::Constraint;
use quorate_catalog::triggers::Deferral;

use super::events::{Referenced, UniqueValues};
use super::foreign::ForeignKey;
use super::vacated::Vacated;
use crate::Firing;

/// A deferred check.
#[derive(Debug, Clone)]
pub(super) enum Check {
    Foreign(Referenced),
    Unique(UniqueValues),
    Trigger(Firing),
    /// The triggers at these places have run. `ROLLBACK TO` drops this, and makes them due again.
    Fired(Vec<usize>),
}

/// The deferred checks of a transaction.
#[derive(Debug, Default)]
pub struct Deferred {
    checks: Mutex<Vec<Check>>,
    /// The modes from `SET CONSTRAINTS`, for one constraint or for all.
    modes: Mutex<Vec<(Option<Constraint>, bool)>>,
    /// The keys that the transaction's rows have lost. They are rolled back with the checks.
    pub vacated: Vacated,
}

/// The number of checks and modes at some point of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct DeferredMark {
    checks: usize,
    modes: usize,
    vacated: usize,
}

/// The queued triggers that have not run, each with its place.
fn pending_triggers(checks: &[Check]) -> impl Iterator<Item = (usize, &Firing)> {
    let fired = checks
        .iter()
        .flat_map(|check| if let Check::Fired(places) = check { &places[..] } else { &[] });
    let fired: HashSet<_> = fired.collect();
    checks.iter().enumerate().filter_map(move |(place, check)| match check {
        Check::Trigger(firing) if !fired.contains(&place) => Some((place, firing)),
        _ => None,
    })
}

impl Deferred {
    /// A mark for [`Self::roll_back`].
    pub fn mark(&self) -> DeferredMark {
        let checks = self.checks.lock().len();
        let modes = self.modes.lock().len();
        DeferredMark { checks, modes, vacated: self.vacated.mark() }
    }

    /// Drops the checks and modes that were added since a mark.
    pub fn roll_back(&self, mark: DeferredMark) {
        self.checks.lock().truncate(mark.checks);
        self.modes.lock().truncate(mark.modes);
        self.vacated.roll_back(mark.vacated);
    }

    /// `SET CONSTRAINTS`; an empty list stands for all constraints.
    pub fn set(&self, constraints: &[Constraint], deferred: bool) {
        let mut modes = self.modes.lock();
        match constraints {
            [] => modes.push((None, deferred)),
            named => modes.extend(named.iter().map(|name| (Some(name.clone()), deferred))),
        }
    }

    /// Whether a foreign key's check is deferred.
    pub(super) fn waits(&self, key: &ForeignKey) -> bool {
        key.def.deferrable && self.defers(key.child.id, &key.def.name, key.def.deferred)
    }

    /// Whether a table's deferrable constraint of any kind is deferred.
    pub fn defers(&self, table: ObjectId, constraint: &str, initially: bool) -> bool {
        let modes = self.modes.lock();
        let is_meant = |(id, name): &Constraint| *id == table && name == constraint;
        let mode = modes.iter().rev().find(|(named, _)| named.as_ref().is_none_or(is_meant));
        mode.map_or(initially, |(_, deferred)| *deferred)
    }

    /// Whether a trigger waits for the commit.
    pub(super) fn defers_trigger(&self, firing: &Firing) -> bool {
        let table = firing.trigger.table.id;
        let def = &firing.trigger.def;
        def.constraint.is_some_and(|deferral| {
            deferral != Deferral::NotDeferrable
                && self.defers(table, &def.name, deferral == Deferral::InitiallyDeferred)
        })
    }

    /// The queued triggers that have not run and are due. They count as run from now on.
    pub(super) fn take_triggers(&self, is_due: impl Fn(&Firing) -> bool) -> Vec<Firing> {
        let mut checks = self.checks.lock();
        let due = pending_triggers(&checks).filter(|(_, firing)| is_due(firing));
        let due = due.map(|(place, firing)| (place, firing.clone()));
        let (places, firings): (Vec<_>, Vec<_>) = due.unzip();
        checks.extend((!places.is_empty()).then_some(Check::Fired(places)));
        firings
    }

    /// The tables whose triggers are queued and have not run.
    pub fn tables_with_triggers(&self) -> BTreeSet<ObjectId> {
        pending_triggers(&self.checks.lock()).map(|(_, firing)| firing.trigger.table.id).collect()
    }

    /// Queues a check.
    pub(super) fn add(&self, check: Check) {
        self.checks.lock().push(check);
    }

    /// The number of queued checks.
    pub(super) fn count(&self) -> usize {
        self.checks.lock().len()
    }

    /// Whether no check is queued, no mode is set and no key is watched.
    pub fn is_unused(&self) -> bool {
        self.is_empty() && !self.has_modes() && !self.vacated.is_watched()
    }

    /// Whether `SET CONSTRAINTS` has set a mode.
    pub fn has_modes(&self) -> bool {
        !self.modes.lock().is_empty()
    }

    /// Whether no check is queued.
    pub fn is_empty(&self) -> bool {
        self.checks.lock().is_empty()
    }

    /// The checks queued so far. They stay queued, because `ROLLBACK TO` makes completed checks due
    /// again.
    pub(super) fn checks(&self) -> Vec<Check> {
        self.checks.lock().clone()
    }
}
