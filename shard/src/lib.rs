//! A node's storage: ranges, replication, MVCC. Knows nothing of SQL.

#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod counters;
pub mod disk;
pub mod incarnations;
pub mod node;
pub mod raft;
pub mod range;
pub mod transport;

pub use quorate_log as log;
pub use quorate_storage::{engine, mvcc};
