//! Records which parts of a catalog a computation reads. Its result then stays valid in every
//! catalog in which those parts are the same (rule D4).
//!
//! The accessors of [`CatalogSnapshot`] report to a recorder of the current thread, so a
//! computation cannot forget a dependency. One that keeps the catalog for later calls
//! [`depend_on_all`].

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::names::QualifiedName;

use super::objects::Link;
use super::snapshot::CatalogSnapshot;
use crate::ids::ObjectId;

/// A question to a catalog.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lookup {
    /// A question whose answer any change may affect.
    All,
    /// The definition of an object.
    Object(ObjectId),
    /// The objects of any kind that have a name.
    Name(QualifiedName),
    /// The schema that has a name.
    Schema(String),
    /// The objects that have a link.
    Linked(Link),
    /// Whether there is any routine.
    AnyRoutine,
    /// The listed objects.
    Listed,
    /// The privileges of the database on built-in objects.
    BuiltInGrants,
}

thread_local! {
    static RECORDED: RefCell<Option<BTreeSet<Lookup>>> = const { RefCell::new(None) };
}

/// Reports a question to the thread's recorder, if it has one.
pub(super) fn note(lookup: impl FnOnce() -> Lookup) {
    RECORDED.with_borrow_mut(|recorded| recorded.as_mut().map(|all| all.insert(lookup())));
}

/// Makes the current computation depend on the whole catalog.
pub fn depend_on_all() {
    note(|| Lookup::All);
}

/// Restores the enclosing recorder, also after a panic.
struct Recording(Option<BTreeSet<Lookup>>);

impl Drop for Recording {
    fn drop(&mut self) {
        let inner = RECORDED.take().unwrap_or_default();
        self.0.iter_mut().for_each(|outer| outer.extend(inner.iter().cloned()));
        RECORDED.set(self.0.take());
    }
}

/// The parts of a catalog that a result was computed from.
#[derive(Debug)]
pub struct Dependencies {
    lookups: BTreeSet<Lookup>,
    /// The last catalog that was found to give the recorded answers.
    catalog: Mutex<Arc<CatalogSnapshot>>,
}

impl Dependencies {
    /// Runs a computation that reads a catalog.
    pub fn record<T>(catalog: &Arc<CatalogSnapshot>, work: impl FnOnce() -> T) -> (T, Self) {
        let _recording = Recording(RECORDED.replace(Some(BTreeSet::new())));
        let result = work();
        let lookups = RECORDED.with_borrow(Clone::clone).unwrap_or_default();
        (result, Self { lookups, catalog: Mutex::new(Arc::clone(catalog)) })
    }

    /// Whether the computation would give the same result with this catalog.
    pub fn hold_in(&self, catalog: &Arc<CatalogSnapshot>) -> bool {
        let mut known = self.catalog.lock();
        if Arc::ptr_eq(&known, catalog) {
            return true;
        }
        let holds = known.home_id == catalog.home_id
            && self.lookups.iter().all(|lookup| known.answers_like(catalog, lookup));
        if holds {
            *known = Arc::clone(catalog);
        }
        holds
    }

    /// The objects that were asked for.
    pub fn objects(&self) -> impl Iterator<Item = ObjectId> + use<'_> {
        self.lookups.iter().filter_map(|lookup| match lookup {
            Lookup::Object(id) => Some(*id),
            _ => None,
        })
    }
}
