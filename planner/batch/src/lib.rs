//! The batch engine: large pure subtrees of a plan on DataFusion, and scan programs.
//!
//! * [`DataFusion`] is the row executor's [`quorate_rows::Engine`]. `lower` turns a subtree into a
//!   logical plan, whose leaves are a `scan` of a table or a `feed` of rows from the row executor.
//! * `formula` and `aggregates` run the row executor's functions on arrays; `kernels` is faster for
//!   common expressions. `physical` adapts DataFusion's plans to a task that must stay responsive.
//! * [`program`] is the part of a scan that runs beside the data; [`sample`] gathers statistics.
//! * `error`, `memory` and `at_once` connect errors, memory and futures with DataFusion's.
//! * [`testing`] is a store in memory.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

mod aggregates;
mod at_once;
mod engine;
mod error;
mod feed;
mod formula;
mod kernels;
mod lower;
mod memory;
mod metering;
mod physical;
pub mod program;
pub mod sample;
mod scan;
pub mod testing;
mod values;

pub use engine::DataFusion;
