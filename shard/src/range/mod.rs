//! Ranges: the state machine of a replica and what its leader does with requests.
//!
//! # The life of a request
//! 1. [`Ranges::serve`] finds the [`Replica`]; without one the error carries the known routes.
//! 2. Reads (`reads`): lease, lock table, snapshot, rows, lease again. Writes (`writes`):
//!    admission by [`LeaderState`](quorate_txn::leader::LeaderState), proposal.
//! 3. The worker applies the entry ([`machine::Machine`]) and, when the batch is visible, answers
//!    the waiting request.
//!
//! Row locks (`locks`) only queue: nothing is replicated.
//!
//! * [`meta`]: descriptors, addresses and ids, kept in the first range.
//! * `cached_pages`: programs that run beside the data, through the column cache.
//! * [`config`]: the tunables.

#![expect(
    clippy::result_large_err,
    reason = "errors carry their cure, are rare, and leave the node as they are"
)]

mod abandoned_txns;
pub mod admin;
mod before_epochs;
mod behind;
mod built_files;
mod cached_pages;
mod changes;
mod charges;
mod checksums;
mod clear;
mod closed;
mod cluster;
mod commit_spans;
pub mod config;
mod counters;
pub(crate) mod epoch_rows;
pub mod errors;
mod fences;
mod immediate;
mod index_coverage;
mod ingest;
mod load;
mod locks;
mod long_checks;
mod lookups;
pub mod machine;
mod merge;
pub mod meta;
pub mod metrics;
mod newest_events;
mod partners;
mod prepared;
mod reads;
pub mod replica;
mod requests;
mod room;
mod sizes;
mod urgency;
mod writes;

pub use abandoned_txns::SweepCursor;
pub use changes::StreamHold;
pub use cluster::Cluster;
pub use machine::Factory;
pub use meta::{BOOTSTRAP_NODE, FIRST_DB_RANGE, META_RANGE};
pub use quorate_proto::programs::{NoPrograms, ScanEngine, ScanRun};
pub use replica::{RangeEvents, Ranges, Replica};
pub(crate) use replica::{floors_of, format_of, span_of, version_of};

#[cfg(test)]
mod tests;
