//! What a transaction looks at when it commits (`DEFERRABLE`): statements leave it here.

use parking_lot::Mutex;
use quorate_catalog::TableId;
use quorate_catalog::defs::ForeignKeyDef;
use quorate_types::keyenc::Datum;

/// What a statement has left to look at.
#[derive(Debug, Clone)]
pub struct Later {
    /// The table that has the constraint.
    pub child: TableId,
    /// The name of the foreign key or unique constraint.
    pub key: String,
    /// The values that are referred to.
    pub values: Vec<Datum<'static>>,
    /// The row that had them went; else one that refers came.
    pub gone: bool,
}

/// What a transaction looks at when it commits.
#[derive(Debug, Default)]
pub struct Deferred {
    later: Mutex<Vec<Later>>,
    /// What `SET CONSTRAINTS` has said: of one, or of all.
    said: Mutex<Vec<(Option<String>, bool)>>,
}

impl Deferred {
    /// `SET CONSTRAINTS`; no names: all.
    pub fn set(&self, names: &[String], deferred: bool) {
        let mut said = self.said.lock();
        match names {
            [] => *said = vec![(None, deferred)],
            names => said.extend(names.iter().map(|name| (Some(name.clone()), deferred))),
        }
    }

    /// Whether a foreign key is looked at later.
    pub fn waits(&self, key: &ForeignKeyDef) -> bool {
        key.deferrable && self.defers(&key.name, key.deferred)
    }

    /// The same of any constraint that can be deferred.
    pub fn defers(&self, constraint: &str, initially: bool) -> bool {
        let said = self.said.lock();
        let own = said.iter().rev().find(|(name, _)| name.as_ref().is_none_or(|n| n == constraint));
        own.map_or(initially, |(_, deferred)| *deferred)
    }

    /// Leaves something for later.
    pub fn add(&self, later: Later) {
        self.later.lock().push(later);
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.later.lock().is_empty()
    }

    /// What was left so far. It stays, for `ROLLBACK TO` makes due again what was looked at.
    pub fn noted(&self) -> Vec<Later> {
        self.later.lock().clone()
    }
}
