//! Table locks (rule W2). Every gateway has a lock table. A statement takes its weak lock only
//! there, without a call. A strong lock is taken at all gateways: first at the one with the lowest
//! id, which orders the strong requests, and then at the others.
//!
//! Like row locks, they only make contenders queue. A lock that is lost with a gateway costs a
//! transaction its commit, by rule D4 or by a check of the table's rows.
//!
//! * `queues`: the lock table.
//! * `service`: the table with the requests that wait at it, also those of other nodes.
//! * `session`: the locks of one session.

mod queues;
mod service;
mod session;
#[cfg(test)]
mod tests;

use quorate_catalog::ObjectId;
use quorate_syntax::table_modes::TableMode;

pub use service::LockService;
pub use session::TableLocks;

/// A lock: the id of an object or the hash of a name, and a mode.
pub type TableLock = (ObjectId, TableMode);
