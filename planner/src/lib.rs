//! SQL without I/O: from text to plans that read and write through a trait.
//!
//! The work is spread over crates, of which only one needs DataFusion:
//!
//! | crate | holds |
//! |---|---|
//! | [`quorate_types`] | types, values, keys, errors, the limits of a statement |
//! | [`quorate_functions`] | the registry of functions, casts, overload resolution |
//! | [`quorate_syntax`] | tokens, fingerprints, syntax trees |
//! | [`quorate_catalog`] | definitions, rows, the interface to transactions |
//! | [`quorate_bind`] | the binder and its typed tree |
//! | [`quorate_rows`] | plans, the row executor, writes |
//! | [`quorate_ddl`] | schema changes |
//! | [`quorate_upgrade`] | the migration of stored catalogs |
//! | [`quorate_commands`] | statements from text; commands that need no plan |
//! | [`quorate_batch`] | large subtrees on DataFusion, scan programs |
//! | [`quorate_procedural`] | the bodies of functions and procedures |
//! | this one | the plan cache, `EXPLAIN`, `COPY`, system tables, the session's functions |
//!
//! Here, [`plan`] prepares a statement and keeps it in the [`cache`].
//! [`stored_rows`] checks and indexes the rows that a table has when its schema changes.
//! [`session`] and [`infoschema`] answer what a statement asks about its surroundings.
//! [`copy`](mod@copy) converts between files and rows, and [`testing`] is a database in memory.
//!
//! The gateway depends on this crate alone, which exports what it needs of the others.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod cache;
pub mod copy;
pub mod infoschema;
pub mod parse;
pub mod plan;
pub mod sample;
pub mod session;
pub mod stored_rows;
pub mod testing;

pub use quorate_batch::{program, stages};
pub use quorate_catalog::{self as catalog, kv, row};
pub use quorate_ddl as ddl;
pub use quorate_functions as functions;
pub use quorate_rows as rows;
pub use quorate_syntax::{self as syntax, print};
pub use quorate_types::{
    self as types, allocator, encodings, error, fulltext, keyenc, memory, names, watchdog,
};
pub use quorate_upgrade as upgrade;

#[cfg(test)]
mod tests;
