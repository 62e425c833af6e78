//! The row of a claim. Its key has the task's name and an epoch, and its value is the owner's node,
//! followed by the number of its liveness epoch if it has one.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, Span, WriteOp};
use quorate_proto::{NodeEpoch, NodeId};
use quorate_txn::keys::{SystemClass, system_key, system_prefix};
use quorate_types::error::{SqlError, SqlResult};

use crate::Txn;
use crate::claims::Claim;

impl Claim {
    /// The claims by the names of their tasks.
    pub async fn all(txn: &Txn) -> SqlResult<BTreeMap<String, Self>> {
        let prefix = system_prefix(SystemClass::Claims);
        let decode = |(key, value): (Bytes, Bytes)| {
            let (name, epoch) = key[prefix.len()..].split_last_chunk()?;
            let node = NodeId(u64::from_be_bytes(*value.first_chunk()?));
            let holder = NodeEpoch::from_bytes(&value).unwrap_or_default();
            let claim = Self { key: key.clone(), node, holder, epoch: u64::from_be_bytes(*epoch) };
            Some((String::from_utf8_lossy(name).into_owned(), claim))
        };
        let rows = txn.scan_all(Span::of_prefix(prefix.clone())).await?;
        let claims: Option<_> = rows.into_iter().map(decode).collect();
        claims.ok_or_else(|| SqlError::corrupt("the claim of a task is damaged"))
    }

    /// Writes the claim that follows the one which the transaction has read.
    pub fn take(txn: &Txn, name: &str, last: Option<&Self>, node: NodeId) -> SqlResult<Self> {
        let epoch = last.map_or(1, |last| last.epoch + 1);
        let key =
            system_key(SystemClass::Claims, &[name.as_bytes(), &epoch.to_be_bytes()].concat());
        last.into_iter().try_for_each(|last| txn.write(WriteOp::delete(last.key.clone())))?;
        Self { key, node, holder: NodeEpoch::NONE, epoch }.store(txn)
    }

    /// Writes the row with this node's newest liveness epoch. Commits under the claim go on.
    pub fn store(&self, txn: &Txn) -> SqlResult<Self> {
        let holder = txn.kv().epochs().newest();
        let value = match holder.is_none() {
            true => self.node.0.to_be_bytes().to_vec(),
            false => holder.to_bytes().to_vec(),
        };
        txn.write(WriteOp::put(self.key.clone(), value))?;
        Ok(Self { holder, ..self.clone() })
    }
}
