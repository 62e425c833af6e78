//! The batch engine: large pure subtrees of a plan on DataFusion, and scan programs.
//!
//! * [`DataFusion`] is the row executor's [`quorate_rows::Engine`]. `lower` turns a subtree into
//!   `steps`, whose leaves are a `scan` of a table or a `feed` of rows from the row executor.
//! * An `execution` has `physical` make DataFusion's operators for them. These run in the task of
//!   the statement, or in several partitions on the `threads` of large queries.
//! * [`stages`] runs the steps of a query on the nodes that have its data.
//! * `formula` and `aggregates` run the row executor's functions on arrays; `kernels` is faster for
//!   common expressions.
//! * [`program`] is the part of a scan that runs beside the data; [`sample`] gathers statistics.
//! * `error`, `memory`, `spill` and `at_once` connect errors, memory, files and futures with
//!   DataFusion's.
//! * [`testing`] is a store in memory.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

mod aggregates;
mod at_once;
mod constants;
mod context;
mod counters;
mod engine;
mod error;
mod execution;
mod feed;
mod formula;
mod kernels;
mod lower;
mod memory;
mod physical;
pub mod program;
pub mod sample;
mod scan;
mod spill;
pub mod stages;
mod steps;
pub mod testing;
mod threads;
mod values;
mod wide_rows;

pub use engine::DataFusion;
