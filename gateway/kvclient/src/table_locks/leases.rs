//! The lease under which this gateway's sessions hold the locks that exclude writers (rule W5).
//!
//! A lease is a row whose key has the node's id, a random number and the number of its epoch.
//! It does not expire. It ends when a gateway deletes the row, and no key is used again.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::kv::{KvTxn as _, WriteOp};
use quorate_proto::{NodeEpoch, NodeId, pb};
use quorate_txn::keys::{SystemClass, system_key, system_prefix};
use quorate_types::error::SqlResult;

use super::owner::Owner;
use crate::internal::write_all;
use crate::{KvClient, Txn, runtime};

/// Whether a key is that of a lease.
pub fn is_lease_key(key: &[u8]) -> bool {
    node_of(key).is_some()
}

/// The node that has written a lease.
pub(super) fn node_of(lease: &[u8]) -> Option<NodeId> {
    let rest = lease.strip_prefix(&system_prefix(SystemClass::LockLeases)[..])?;
    Some(NodeId(u64::from_be_bytes(*rest.first_chunk()?)))
}

/// The epoch in which a lease was written.
pub(super) fn epoch_of(lease: &[u8]) -> NodeEpoch {
    let number =
        system_prefix(SystemClass::LockLeases).len() + size_of::<u64>() + size_of::<u128>();
    let number = lease.get(number..).and_then(<[u8]>::first_chunk);
    let named = node_of(lease).zip(number);
    named
        .map_or(NodeEpoch::NONE, |(node, number)| NodeEpoch::new(node, u64::from_be_bytes(*number)))
}

/// The state of this gateway as an owner of locks.
#[derive(Default)]
pub(super) struct Leases {
    current: Mutex<Option<Bytes>>,
    /// Held while a lease is written.
    writing: tokio::sync::Mutex<()>,
    /// The sessions that hold locks under a lease.
    owners: Mutex<BTreeMap<u64, Weak<Owner>>>,
    inquiries: AtomicU64,
}

impl Leases {
    /// The last lease, if it is of this epoch.
    pub fn current(&self, epoch: NodeEpoch) -> Option<Bytes> {
        self.current.lock().clone().filter(|lease| epoch_of(lease) == epoch)
    }

    /// The same, unless its row is being written.
    pub fn written(&self, epoch: NodeEpoch) -> Option<Bytes> {
        self.writing.try_lock().ok().and_then(|_idle| self.current(epoch))
    }

    pub fn add_owner(&self, session: u64, owner: &Arc<Owner>) {
        self.owners.lock().insert(session, Arc::downgrade(owner));
    }

    pub fn remove_owner(&self, session: u64) {
        self.owners.lock().remove(&session);
    }

    /// How often other gateways have asked for the locks here. A gateway that asks may have lost
    /// the grants that it gave before, or may no longer be fenced off.
    pub fn inquiries(&self) -> u64 {
        self.inquiries.load(Ordering::SeqCst)
    }

    fn lists_under(&self, lease: &Bytes) -> Vec<pb::TableLocksRequest> {
        let owners = Vec::from_iter(self.owners.lock().values().filter_map(Weak::upgrade));
        owners.iter().map(|owner| owner.list()).filter(|list| list.lease == *lease).collect()
    }

    /// Whether this gateway uses a lease in this epoch. One from before epochs stays for as long as
    /// sessions hold locks under it (rule E11).
    pub fn is_used(&self, lease: &Bytes, epoch: NodeEpoch) -> bool {
        self.current(epoch).as_ref() == Some(lease)
            || !epoch.is_none() && epoch_of(lease).is_none() && !self.lists_under(lease).is_empty()
    }

    /// The locks under a lease. Every acquisition that is not among them starts again.
    pub fn report(&self, lease: &Bytes, epoch: NodeEpoch) -> pb::TableLocksResponse {
        self.inquiries.fetch_add(1, Ordering::SeqCst);
        let lists = self.lists_under(lease);
        let has_lease = self.is_used(lease, epoch);
        pb::TableLocksResponse { busy: None, has_lease, lists, epoch: 0 }
    }
}

impl KvClient {
    /// Whether the row of a lease exists.
    pub(super) async fn has_lease(self: &Arc<Self>, lease: &Bytes) -> SqlResult<bool> {
        let values = Txn::begin(self.clone(), true).get(vec![lease.clone()]).await?;
        Ok(values.iter().any(Option::is_some))
    }

    /// Writes a lease in the place of one that has ended, unless another session has done so.
    pub(super) async fn replace_lease(self: &Arc<Self>, ended: Option<&Bytes>) -> SqlResult<Bytes> {
        let leases = &self.table_locks.leases;
        let _writing = leases.writing.lock().await;
        let epoch = self.epochs().newest();
        if let Some(newer) = leases.current(epoch).filter(|current| Some(current) != ended) {
            return Ok(newer);
        }
        let node = self.sender().connector().this_node().unwrap_or(epoch.node).0;
        let mut rest = [&node.to_be_bytes()[..], &runtime::random_u128().to_be_bytes()].concat();
        if !epoch.is_none() {
            rest.extend(epoch.number.to_be_bytes());
        }
        let lease = system_key(SystemClass::LockLeases, &rest);
        // An inquiry may come before the answer to the write. A lease that is not written fails
        // its next check.
        *leases.current.lock() = Some(lease.clone());
        write_all(self, vec![WriteOp::put(lease.clone(), Bytes::new())]).await.map(|()| lease)
    }

    /// Ends the lease of this gateway, which stops, once its releases of locks have arrived.
    ///
    /// # Errors
    /// Any error of a commit.
    pub async fn give_up_table_locks(self: &Arc<Self>) -> SqlResult<()> {
        self.releases.done().await;
        let Some(lease) = self.table_locks.leases.current.lock().clone() else { return Ok(()) };
        self.revoke_lease(&lease).await
    }

    /// Ends a lease. What was committed under it lies below this node's clock afterwards.
    pub(super) async fn revoke_lease(self: &Arc<Self>, lease: &Bytes) -> SqlResult<()> {
        let txn = Txn::begin(self.clone(), true);
        if txn.get(vec![lease.clone()]).await?.iter().any(Option::is_some) {
            txn.write(WriteOp::delete(lease.clone()))?;
        }
        txn.commit_writes().await
    }
}
