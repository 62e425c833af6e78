//! The rows in which advisory locks are stored (rule W9).
//!
//! A lock has one *entry* for its exclusive grant, and one for each shared grant, so shared holders
//! write no common row. An entry's value is its owner, whose id is that of the grant. Each grant
//! also has an empty *witness*, which exists exactly while it has an entry. Commits validate that.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use quorate_catalog::kv::{KvTxn as _, Span, WriteOp};
use quorate_proto::{NodeEpoch, pb};
use quorate_txn::keys::{SystemClass, advisory_key, advisory_lock, system_key, system_prefix};
use quorate_types::error::{SqlError, SqlResult};

use crate::retry::retrying_idempotent;
use crate::{KvClient, Txn};

const EXCLUSIVE: u8 = 0;
const SHARED: u8 = 1;
const WITNESS: u8 = 2;

/// The most grants that one commit removes.
const REMOVED_AT_ONCE: usize = 256;

/// The key of some rows of a lock. With its length in front, no lock is a prefix of another.
fn key_of(lock: &[u8], part: u8, id: &[u8]) -> Bytes {
    let name = advisory_lock(lock).unwrap_or(lock);
    system_key(SystemClass::AdvisoryGrants, &[&[name.len() as u8], name, &[part], id].concat())
}

/// The key of a grant's witness.
pub(super) fn witness(lock: &[u8], id: &[u8]) -> Bytes {
    key_of(lock, WITNESS, id)
}

/// The keys at which a grant may have its entry.
pub(super) fn entry_keys(lock: &[u8], id: &[u8]) -> [Bytes; 2] {
    [key_of(lock, EXCLUSIVE, &[]), key_of(lock, SHARED, id)]
}

/// A stored grant.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    /// The key on which the lock's contenders queue.
    pub lock: Bytes,
    pub is_exclusive: bool,
    pub owner: pb::LockOwner,
}

impl Entry {
    fn decode((key, value): (Bytes, Bytes)) -> SqlResult<Self> {
        let decode = || {
            let (length, rest) = key.get(2..)?.split_first()?;
            let (name, rest) = rest.split_at_checked(usize::from(*length))?;
            let owner = pb::LockOwner::decode(value).ok()?;
            Some(Self { lock: advisory_key(name), is_exclusive: rest == [EXCLUSIVE], owner })
        };
        decode().ok_or_else(|| SqlError::corrupt("an advisory lock is damaged"))
    }

    /// The epoch under which the grant is stored.
    pub fn epoch(&self) -> NodeEpoch {
        NodeEpoch::from_pb(self.owner.epoch)
    }

    fn key(&self) -> Bytes {
        let [exclusive, shared] = entry_keys(&self.lock, &self.owner.id);
        if self.is_exclusive { exclusive } else { shared }
    }

    /// The entries at these keys.
    pub async fn get(txn: &Txn, keys: Vec<Bytes>) -> SqlResult<Vec<Self>> {
        let rows = txn.get(keys.clone()).await?.into_iter().zip(keys);
        rows.filter_map(|(value, key)| Some((key, value?))).map(Self::decode).collect()
    }

    /// The entries of one lock.
    pub async fn of_lock(txn: &Txn, lock: &[u8]) -> SqlResult<Vec<Self>> {
        Self::scan(txn, Span::new(key_of(lock, EXCLUSIVE, &[]), witness(lock, &[]))).await
    }

    /// The entries of all locks.
    pub async fn all(txn: &Txn) -> SqlResult<Vec<Self>> {
        Self::scan(txn, Span::of_prefix(system_prefix(SystemClass::AdvisoryGrants))).await
    }

    async fn scan(txn: &Txn, span: Span) -> SqlResult<Vec<Self>> {
        let rows = txn.scan_all(span).await?.into_iter();
        rows.filter(|(_, value)| !value.is_empty()).map(Self::decode).collect()
    }

    /// Writes the entry and its witness.
    pub fn put(&self, txn: &Txn) -> SqlResult<()> {
        txn.write(WriteOp::put(self.key(), self.owner.encode_to_vec()))?;
        txn.write(WriteOp::put(witness(&self.lock, &self.owner.id), Bytes::new()))
    }

    /// Deletes both.
    pub fn delete(&self, txn: &Txn) -> SqlResult<()> {
        txn.write(WriteOp::delete(self.key()))?;
        txn.write(WriteOp::delete(witness(&self.lock, &self.owner.id)))
    }
}

/// A grant that is to be removed.
#[derive(Debug)]
pub(super) struct Removal {
    pub lock: Bytes,
    pub id: Bytes,
    /// The grant stays if it has been moved into a later epoch than this.
    pub epoch_max: u64,
}

/// Removes those of the grants that are still stored.
pub(super) async fn remove(kv: &Arc<KvClient>, all: &[Removal]) -> SqlResult<()> {
    for some in all.chunks(REMOVED_AT_ONCE) {
        retrying_idempotent(|| remove_some(kv, some)).await?;
    }
    Ok(())
}

async fn remove_some(kv: &Arc<KvClient>, some: &[Removal]) -> SqlResult<()> {
    let txn = Txn::begin(kv.clone(), true);
    let epochs_max = BTreeMap::from_iter(some.iter().map(|grant| (&grant.id, grant.epoch_max)));
    let mut keys = Vec::from_iter(some.iter().flat_map(|grant| entry_keys(&grant.lock, &grant.id)));
    keys.sort_unstable();
    keys.dedup();
    for entry in Entry::get(&txn, keys).await? {
        if epochs_max.get(&entry.owner.id).is_some_and(|max| entry.epoch().number <= *max) {
            entry.delete(&txn)?;
        }
    }
    txn.commit_writes().await
}
