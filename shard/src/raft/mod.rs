//! Replication: a multi-Raft driver on raft-rs.
//!
//! # The life of a proposal
//! 1. A request task checks the lease and calls [`RaftHandle::propose`]; the command lands in the
//!    inbox of the range's worker (`worker::Worker`).
//! 2. The worker's pass (`Worker::pass`) proposes everything in its inbox to Raft. The
//!    leader's messages leave at once, in one frame per peer node.
//! 3. One append with one sync persists the entries of all ready groups; followers' answers leave
//!    after it.
//! 4. What a majority has persisted is applied by the range's [`RangeMachine`] into one engine
//!    batch, together with the applied index, and written.
//! 5. [`RangeMachine::committed_visible`] answers the waiting requests.
//!
//! Leases are ours: Raft's own read paths are not used. They rest on the rounds between nodes
//! (`bindings`, `supporters`), so no group sends periodic heartbeats. Ranges of older formats do
//! (`before_epochs`). [`config`] holds the tunables.

mod appends;
mod apply;
mod before_epochs;
mod bindings;
mod bounds;
pub mod config;
mod contacts;
mod control;
mod deferred;
mod deferring;
mod emptied;
mod encoding;
mod followers;
mod group;
pub mod handle;
mod held;
mod lagging;
mod liveness;
mod loyalty;
pub mod machine;
mod maintain;
mod members;
mod messages;
mod outbox;
pub(crate) mod poller;
mod postponed;
mod promises;
mod resting;
mod rounds;
pub mod runtime;
pub mod shared;
mod snapshot;
mod sole_voter;
mod spare_appends;
mod start;
mod storage;
mod supporters;
mod watched;
mod worker;

#[cfg(test)]
mod tests;

pub use handle::{Background, RaftConfig, RaftDeps, RaftHandle};
pub use held::Urgency;
pub use machine::{
    ChangeError, Effect, GroupStatus, Handover, LeaseState, LogEntry, MachineFactory, ProposeError,
    RangeMachine, ReplicaChange, RoleEvent, TakeOver,
};
pub use runtime::{Driver, InlineBackground, Running, ThreadBackground};
pub use shared::{GroupShared, RaftMetrics};
pub use sole_voter::apply_plan;
pub use start::peer_on;
