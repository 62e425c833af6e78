//! The parts of sqlparser's nodes that the binder obeys.
//!
//! sqlparser reads the clauses of many databases. Each node is taken apart here field by field, so
//! a new field breaks the build. A field is passed on, refused, or named with `_` because it cannot
//! change a result: a token, the spelling of a keyword, or a hint. The compiler reports a part that
//! is passed on and never read.

mod calls;
mod factors;
mod queries;
mod writes;

pub(super) use calls::Call;
pub(super) use factors::{Alias, Factor, FunctionItem, Sample, TableItem};
pub(super) use queries::{Query, Select, check_wildcard, keeps_duplicates, order_item};
pub(super) use writes::{Delete, Insert, Update};
