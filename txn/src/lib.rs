//! Quorate's transaction protocol, without I/O: pure state machines that take events and return
//! actions. The rules (T1–T4, L2, L3, P1–P14, R1–R5, S1) are named where they are kept.
//!
//! * [`clock`]: the hybrid clock; [`config`]: tunables and their relations; [`keys`]: every key
//!   prefix.
//! * [`state`]: versions, intervals, locks, records, as they are on disk.
//! * [`sequence`]: the stored position of a sequence, and how it advances.
//! * [`apply`]: what a range's replicas do with each command.
//! * [`leader`]: how a range's leader orders reads and writes before they are replicated.
//! * [`coordinator`] commits a transaction, [`recovery`] ends an abandoned one; [`step`] is their
//!   interface to the driver.
//! * [`liveness`]: the promises that carry leases and epochs; [`before_epochs`]: what they replace.
//! * [`injected_bugs`]: what the simulator must find; [`long_leases`]: for the tests of SQL.
//! * [`testing`]: a range's state in memory.

#![expect(
    clippy::result_large_err,
    reason = "errors that carry their cure cross nodes as they are; boxing each would cost more"
)]
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod apply;
pub mod before_epochs;
pub mod clock;
pub mod config;
pub mod coordinator;
pub mod injected_bugs;
pub mod keys;
pub mod leader;
pub mod liveness;
pub mod long_leases;
pub mod part;
pub mod recovery;
pub mod sequence;
pub mod sorted_rows;
pub mod state;
pub mod step;
pub mod testing;

pub use quorate_proto::{NodeId, PeerId, RangeId, Timestamp, TxnId, pb};

#[cfg(test)]
mod chaos_tests;
