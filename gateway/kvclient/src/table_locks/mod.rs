//! Table locks (rules W2, W5 and W6). Every gateway has a lock table. A statement takes its weak
//! lock only there, without a call. A strong lock is taken at all gateways. It is tried at all of
//! them at once, without a wait. If that fails, it is requested first at the one with the lowest
//! id, which orders the strong requests, and then at the others.
//!
//! A lock that excludes writers lasts as long as the *lease* of its owner's gateway, which is a
//! row. Another gateway drops such a lock on its own only after it has deleted that row, and the
//! owner's commit validates the row.
//!
//! * `queues`: the lock table.
//! * `service`: the table with the requests that wait at it, also those of other nodes.
//! * `grantor`: answers other gateways, and asks them for their locks or revokes their leases.
//! * `leases`: this gateway's lease.
//! * `owner`: the locks of one session, and their release; `session`: their acquisition; `round`:
//!   one attempt at all gateways.

#[cfg(test)]
mod epoch_tests;
mod grantor;
mod leases;
mod owner;
mod queues;
mod round;
mod service;
mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;
pub use leases::is_lease_key;
pub use owner::{LocalLocks, locks_to_pb};
use quorate_catalog::ObjectId;
use quorate_catalog::store::impact::is_object;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_syntax::table_modes::TableMode;
use quorate_types::error::SqlResult;
pub use service::{LockService, locks_from_pb};
pub use session::TableLocks;

/// A lock: the id of an object or the hash of a name, and a mode.
pub type TableLock = (ObjectId, TableMode);

/// Whether a lock keeps other sessions from writing its table.
pub fn excludes_writers((tag, mode): &TableLock) -> bool {
    *mode >= TableMode::Share && is_object(*tag)
}

/// The gateways that may commit, because they are not fenced off (rule N5).
#[derive(Debug, Clone, Default)]
pub struct Grantors {
    /// The gateways with a live epoch, and those of other members that are from before epochs.
    pub members: BTreeSet<NodeId>,
    /// The gateways of nodes that have left the cluster before their first epoch.
    pub removed: BTreeSet<NodeId>,
    /// The epochs of all nodes. One that has ended may still need its fence (rule E9).
    pub epochs: Vec<pb::EpochState>,
    /// How many nodes the cluster has ever had.
    pub all_time: usize,
    /// The keys on which commits of the other gateways may still be applied.
    pub missed: Vec<MissedFence>,
}

/// Keys whose ranges were not available for a fence (rule N9).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissedFence {
    /// The first key.
    pub start: Bytes,
    /// The key after the last one; empty for no limit.
    pub end: Bytes,
    /// The transaction floor that they need, or the time that their leaders must have passed.
    pub floor: Timestamp,
    /// The commits to keep out have deadlines, so no floor has to rise (rule E9).
    pub has_deadlines: bool,
}

/// What table locks need of the gateway's catalog and barriers.
#[async_trait::async_trait]
pub trait LockHost: Send + Sync {
    /// The gateways whose consent a lock needs now.
    async fn grantors(&self) -> SqlResult<Grantors>;

    /// The members that [`Self::grantors`] has found last.
    fn last_members(&self) -> BTreeSet<NodeId>;

    /// Begins to fence off a gateway, unless that is under way.
    fn begin_fence(self: std::sync::Arc<Self>, node: NodeId);

    /// Returns when the ended epochs of a node are fenced, or their missed spans are stored.
    async fn fence(&self, node: NodeId) -> SqlResult<()>;

    /// Fences those of these spans that have keys of the system, or that these tables depend on.
    async fn fence_missed(&self, missed: &[MissedFence], tables: &[ObjectId]) -> SqlResult<()>;

    /// The version of this gateway's catalog.
    fn catalog_version(&self) -> u64;

    /// Reads the catalog again.
    async fn refresh_catalog(&self) -> SqlResult<()>;

    /// The prepared transactions, whose table locks no gateway has (rule P20).
    async fn prepared(&self) -> SqlResult<Vec<crate::prepared::description::Prepared>>;

    /// Whether a commit of this gateway that conflicts with a lock may still be admitted.
    fn has_unsettled_commit(&self, lock: TableLock) -> bool;
}
