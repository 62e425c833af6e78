//! SQL without I/O: from text to plans that read and write through a trait.
//!
//! * [`types`]: types as PostgreSQL has them, in text, in binary and in Arrow.
//! * [`catalog`]: tables and indexes, and the changes DDL makes.
//! * [`full_name`]: names with their schemas.
//! * [`fulltext`]: full text search.
//! * [`keyenc`], [`row`]: rows as keys and values.
//! * [`names`]: what the names in a query stand for.
//! * [`plan`], [`cache`]: statements planned once.
//! * [`statistics`]: how many rows a plan will meet.
//! * [`exec`], [`dml`], [`program`]: plans at work.
//! * [`copy`](mod@copy): rows as files have them.
//! * [`memory`]: what queries and transactions may hold.
//! * [`watchdog`], [`allocator`]: timeouts and memory limits of work that never waits.
//! * [`print`](mod@print): syntax trees as SQL text.
//! * [`infoschema`]: the catalog as tables.
//! * [`testing`]: a database in memory.
//! * [`kv`]: what SQL asks of a transaction.
//! * [`error`]: what a client is told.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod allocator;
mod at_once;
mod balanced;
pub mod cache;
pub mod catalog;
mod collation;
pub mod copy;
pub mod dml;
pub mod encodings;
pub mod error;
pub mod exec;
pub mod full_name;
pub mod fulltext;
pub mod infoschema;
pub mod jsonpath;
pub mod keyenc;
pub mod kv;
pub mod memory;
pub mod names;
pub mod parse;
pub mod pattern;
pub mod plan;
pub mod print;
pub mod program;
pub mod row;
pub mod semantics;
pub mod statistics;
pub mod testing;
pub mod types;
mod walk;
pub mod watchdog;

#[cfg(test)]
mod engine_tests;
