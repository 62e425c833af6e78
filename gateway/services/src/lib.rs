//! The services that the sessions of a gateway share. They know nothing of sessions or clients.
//!
//! * [`cluster`]: requests about nodes, ranges and the cluster's format.
//! * [`jobs`]: long-running work that operators can pause and cancel.
//! * [`tasks`]: the duties that run in the background, and their owners.
//! * [`bulk`]: the loop over existing rows that such work shares.
//! * [`sequences`]: reserved sequence values.
//! * [`schema`]: this gateway's copy of the catalog, and schema changes.
//! * [`statistics`]: gathers, stores and loads table statistics.
//! * [`subscriptions`]: the stored subscriptions.
//! * [`scram`]: password verifiers and their exchange.
//!
//! Tests that need a whole gateway are in `gateway/src/tests`.

#![allow(
    clippy::result_large_err,
    reason = "errors carry their cure: descriptors, the lock in the way"
)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod before_epochs;
pub mod bulk;
pub mod cluster;
pub mod config;
pub mod jobs;
pub mod schema;
pub mod scram;
pub mod sequences;
pub mod statistics;
pub mod subscriptions;
pub mod tasks;
pub mod timetable;
