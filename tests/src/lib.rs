//! What Quorate's tests are made with: a raw wire client, a PostgreSQL to compare with, runners of
//! sqllogictest files and of anomaly scripts, a cluster of real processes, and a simulator.
//!
//! The tests themselves are in `tests/all`, one binary with a module per subject.

// The compiler proves the futures of whole sessions to be `Send`.
#![recursion_limit = "256"]
#![allow(
    clippy::disallowed_methods,
    reason = "tests run real processes in real time; the simulation denies it for itself"
)]

pub mod anomalies;
pub mod bank;
pub mod binary;
pub mod blobs;
pub mod bucket;
pub mod cluster;
pub mod drivers;
pub mod fuzz;
pub mod generator;
pub mod permit;
pub mod postgres;
pub mod process;
pub mod shared;
pub mod sim;
pub mod slt;
pub mod streams;
pub mod wire;

/// The root of the repository.
pub fn root() -> &'static std::path::Path {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    root.expect("the tests crate is a folder of the repository")
}
