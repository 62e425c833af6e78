//! From a bound statement to a plan.
//!
//! 1. `simplify` folds constants, and `prune` removes the columns and joins that nothing reads.
//! 2. `pushdown` moves conditions towards the tables, and turns `EXISTS` and `IN` into joins.
//!    `barriers` keeps them from the rows that a policy hides. `outer_joins` makes anti joins and
//!    inner ones of left joins.
//! 3. `physical` chooses operators by their `cost`, for the rows that `estimate` expects. `access`
//!    picks the indexes of each table, and `joins` the order and method of joins. `reports`
//!    plans costly joins again, for the batch engine, and `grouped_joins` offers it correlated
//!    aggregates. `nearest` finds the uses of vector indexes.
//! 4. `finish` plans the subqueries, batches their reads, and marks the subtrees that may go to the
//!    batch engine.
//!
//! All that planning learns from the values of parameters goes through `questions`. So `variants`
//! can tell whether a plan fits other values.

mod access;
mod barriers;
mod cost;
mod estimate;
mod finish;
mod grouped_joins;
mod join_graph;
mod joins;
mod merges;
pub mod nearest;
mod ordering;
mod outer_joins;
mod outline;
mod partitions;
mod paths;
mod physical;
mod prune;
mod pushdown;
mod questions;
mod reports;
mod restrictions;
mod scan;
mod searches;
mod short_write;
mod simplify;
mod system;
mod tree;
mod variants;

pub use cost::Cost;
pub use outline::Outline;
pub use questions::Values;
pub use reports::expect_column_cache;
pub use scan::{Access, By, Equal, Holds, Keys, Mixed, Nearest, Pruning, Scan, Search, Terms};
pub use short_write::ShortWrite;
pub use simplify::simplify;
pub(crate) use tree::{Change, Main, Selection};
pub use tree::{Lookup, Node, Plan, Planned, Planning, Subplan, SystemKey};
pub use variants::Variants;
