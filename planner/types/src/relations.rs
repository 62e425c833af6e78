//! Names of relations and routines, by which values of `regclass` and `regproc` are shown.

use std::cell::RefCell;
use std::sync::Arc;

/// Gives an oid its name.
pub type Names = Arc<dyn Fn(u32) -> String + Send + Sync>;

thread_local! {
    static NAMES: RefCell<Option<Names>> = const { RefCell::new(None) };
}

/// Runs `work` with `names` resolving relation oids on this thread.
pub fn with<T>(names: Names, work: impl FnOnce() -> T) -> T {
    struct Before(Option<Names>);
    impl Drop for Before {
        fn drop(&mut self) {
            NAMES.replace(self.0.take());
        }
    }
    let _before = Before(NAMES.replace(Some(names)));
    work()
}

/// The name of a relation; its oid if no resolver is set.
pub fn name_of(oid: u32) -> String {
    let names = NAMES.with_borrow(Clone::clone);
    names.map_or_else(|| oid.to_string(), |names| names(oid))
}
