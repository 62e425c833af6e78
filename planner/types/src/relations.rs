//! Names of relations, types and other objects, by which values of `regclass` and its kin are
//! shown.

use std::cell::RefCell;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// What an oid stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Named {
    /// `regclass`
    Relation,
    /// `regtype`
    Type,
    /// Any other such type.
    Object(Reg),
}

/// What kind of object a type names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reg {
    /// `regproc`: a function, by its name.
    Proc,
    /// `regprocedure`: a function, with the types of its arguments.
    Procedure,
    /// `regoper`: an operator, by its symbol.
    Oper,
    /// `regoperator`: an operator, with the types of its operands.
    Operator,
    /// `regnamespace`: a schema.
    Namespace,
    /// `regrole`
    Role,
    /// `regcollation`
    Collation,
    /// `regdictionary`: a dictionary of text search.
    Dictionary,
}

/// Gives an oid its name.
pub type Names = Arc<dyn Fn(Named, u32) -> Option<String> + Send + Sync>;

thread_local! {
    static NAMES: RefCell<Option<Names>> = const { RefCell::new(None) };
}

/// Runs `work` with `names` resolving oids on this thread.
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

/// The name of an object, if a resolver is set and knows it.
pub fn find(kind: Named, oid: u32) -> Option<String> {
    NAMES.with_borrow(Clone::clone).and_then(|names| names(kind, oid))
}

/// What stands for an oid without a name.
pub fn nameless(oid: u32) -> String {
    if oid == 0 { String::from("-") } else { oid.to_string() }
}

/// The name of a relation; its oid if no resolver is set.
pub fn name_of(oid: u32) -> String {
    find(Named::Relation, oid).unwrap_or_else(|| oid.to_string())
}
