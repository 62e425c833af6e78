//! SQL without I/O: from text to plans that read and write through a trait.
//!
//! The work is spread over crates, of which only the last two need DataFusion:
//!
//! | crate | holds |
//! |---|---|
//! | [`quorate_types`] | types, values, keys, errors, the limits of a statement |
//! | [`quorate_functions`] | the registry of functions, casts, overload resolution |
//! | [`quorate_syntax`] | tokens, fingerprints, syntax trees |
//! | [`quorate_catalog`] | definitions and their changes, rows, the interface to transactions |
//! | [`quorate_bind`] | statements and commands from text |
//! | [`quorate_batch`] | execution on DataFusion, scan programs, statistics, system tables |
//! | this one | planning, the plan cache, DML, `COPY` |
//!
//! Here, [`parse`] and [`names`] rewrite a statement for DataFusion's planner, [`semantics`] gives
//! the plan PostgreSQL's types, [`plan`] and [`cache`] keep it, and [`dml`] and [`copy`](mod@copy)
//! write rows. [`testing`] is a database in memory.
//!
//! The gateway depends on this crate alone, which exports what it needs of the others.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod cache;
pub mod copy;
pub mod dml;
pub mod names;
pub mod parse;
pub mod plan;
pub mod semantics;
pub mod testing;

pub use quorate_batch::{self as batch, exec, infoschema, program, statistics};
pub use quorate_catalog::{self as catalog, kv, row};
pub use quorate_functions as functions;
pub use quorate_syntax::{self as syntax, print};
pub use quorate_types::{
    self as types, allocator, encodings, error, full_name, fulltext, keyenc, memory, watchdog,
};

#[cfg(test)]
mod tests;
