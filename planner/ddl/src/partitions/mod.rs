//! Partitions: their bounds, `ATTACH PARTITION` and `DETACH PARTITION`.

pub mod attach;
pub(crate) mod bind;
pub(crate) mod change;
pub(crate) mod indexes;
pub(crate) mod inherited;
mod parents;
mod print;
pub(crate) mod syntax;

pub use bind::key_types;
use quorate_catalog::partitions::{Bound, KeySpan};

/// The bound that a partition shall have.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewBound {
    /// The rows.
    pub bound: Bound,
    /// The key spans of the bound, computed during planning.
    pub spans: Vec<KeySpan>,
}

impl From<Bound> for NewBound {
    fn from(bound: Bound) -> Self {
        Self { bound, spans: vec![] }
    }
}
