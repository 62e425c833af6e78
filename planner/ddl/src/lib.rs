//! Schema changes, from their text to the rows of the catalog. Nothing here does I/O.
//!
//! 1. [`syntax`] reads a statement into a [`DdlOp`], without a catalog.
//! 2. `names` resolves its names, and [`bind`] gives its texts their stored form.
//! 3. `parts` expands it, for example to the partitions of its table. Each part becomes a
//!    [`BoundDdl`], with the ids of its `subjects` and the [`rights`] that it needs.
//! 4. [`locks`] finds the locks that it needs, by a trial run.
//! 5. [`apply`] computes its change of a snapshot. `dependents` adds what is dropped with it, and
//!    `renames` the texts that name what it renames.
//!
//! What follows a statement, such as the phases of an index build, is a [`Step`].
//!
//! Each kind of object has a folder. Its `mod.rs` has the statements as data, and its files
//! `syntax`, `bind`, `rights` and `change` have its share of these steps. Its `print` turns a
//! stored definition back into SQL.

pub mod apply;
pub mod bind;
mod bound;
pub mod collations;
pub mod comments;
pub mod constraints;
pub mod databases;
mod dependents;
pub mod extensions;
pub mod grants;
pub mod indexes;
mod inheritance;
pub mod listed;
pub mod locks;
pub mod messages;
mod names;
pub mod partitions;
mod parts;
pub mod policies;
pub mod print;
mod renames;
pub mod rights;
pub mod roles;
pub mod routines;
pub mod schemas;
pub mod sequences;
mod statement;
mod steps;
mod subjects;
pub mod syntax;
pub mod tables;
mod texts;
pub mod triggers;
pub mod types;
pub mod views;

pub use bound::BoundDdl;
pub use renames::views_in_order;
pub use rights::Origin;
pub use statement::{DdlOp, Parsed};
pub use steps::Step;
