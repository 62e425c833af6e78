//! Plans for bound statements, and the executor that runs them row by row.
//!
//! 1. [`plan`] rewrites a bound statement and chooses its indexes, join orders and join methods.
//! 2. An [`Executable`] builds instances of the plan and keeps them for later executions. An
//!    instance is a tree of [`ops`] and a [`Frame`] with one slot for each column.
//! 3. An operator writes its row into the slots, and [`eval`] computes expressions from them.
//! 4. [`mod@write`] turns rows into the writes of a table and its indexes.
//! 5. [`explain`] shows a plan, and what its operators have [`actual`]ly done.
//!
//! Operators and expressions are polled like futures, so each can wait without a future of its own.
//! A subtree that turns out to be large is handed to an [`Engine`] that works on batches.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod actual;
mod arena;
mod demands;
mod detached;
pub mod eval;
mod executable;
pub mod explain;
mod frame;
pub mod guard;
mod host;
pub mod ops;
pub mod plan;
mod quantizers;
pub mod relations;
pub mod spans;
mod spilled_values;
mod spool;
pub mod statistics;
mod undecoded;
pub mod write;

pub use arena::Arena;
pub use demands::{Demands, Granted};
pub use detached::{Detached, Formula, Scalar};
pub use executable::{
    Basis, Encoded, Encoder, Executable, Execution, KeyResult, Rows, Supervision, supervised,
};
pub use frame::{Frame, Reservation, RowBuffer, Slot};
pub use host::{
    Engine, Firing, Nesting, Parallelism, Placement, Pushed, Reply, Returned, Run, SearchEffort,
    Session, Transition,
};
pub use ops::by_key::KeyReads;
