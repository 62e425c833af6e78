//! Queries on DataFusion, in batches of rows.
//!
//! * [`table`] presents a table to DataFusion, and [`optimizer`] holds the rules for plans.
//! * [`exec`]: the physical nodes that read through a transaction.
//! * [`program`]: the part of a scan that runs beside the data.
//! * [`functions`] adapts the registry's functions; [`aggregates`] holds the aggregates.
//! * [`statistics`]: how many rows a plan will meet.
//! * [`infoschema`]: the catalog as tables.
//! * [`error`], [`scalar`], [`memory`]: errors, values and memory between Quorate and DataFusion.
//! * [`guard`] catches panics; `at_once` runs futures that never wait; [`testing`] is a store in
//!   memory.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod aggregates;
pub mod at_once;
pub mod error;
pub mod exec;
pub mod functions;
pub mod guard;
pub mod infoschema;
pub mod memory;
pub mod optimizer;
pub mod program;
pub mod scalar;
pub mod statistics;
pub mod table;
pub mod testing;
