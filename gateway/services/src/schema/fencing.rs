//! Marks of gateways that do not answer (rule N5): a row of the system keyspace for each.
//!
//! A gateway reads its own mark together with the catalog, and gets no lease for a catalog that it
//! read while the mark existed. It deletes the mark and reads again. So once its leases from before
//! the mark are fenced off, schema changes can skip it for as long as the mark stays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::runtime;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn, ScanRequest, Span, WriteOp};
use quorate_proto::NodeId;
use quorate_txn::keys::{SystemClass, system_prefix};

use super::catalog::mark_key;

/// The value of a mark whose gateway is fenced off. Until then the value is a random number that
/// distinguishes it from later marks.
pub(super) const FENCED: &[u8] = b"fenced";

/// The stored marks by node.
pub type Marks = BTreeMap<NodeId, Bytes>;

async fn read(txn: &Txn, nodes: &BTreeSet<NodeId>) -> Result<Marks, SqlError> {
    let values = txn.get(nodes.iter().copied().map(mark_key).collect()).await?;
    Ok(nodes.iter().zip(values).filter_map(|(node, mark)| Some((*node, mark?))).collect())
}

/// The nodes that cannot commit before they have read the catalog again.
pub async fn fenced(kv: &Arc<KvClient>) -> Result<BTreeSet<NodeId>, SqlError> {
    let (txn, mut nodes) = (Txn::begin(kv.clone(), true), BTreeSet::new());
    let mut left = Some(Span::of_prefix(system_prefix(SystemClass::AbsentGateways)));
    while let Some(span) = left {
        let page = txn.scan(ScanRequest::all(span)).await?;
        let keys = page.rows.iter().filter(|(_, mark)| mark == FENCED).map(|(key, _)| key);
        nodes.extend(keys.filter_map(|key| Some(NodeId(u64::from_be_bytes(*key.last_chunk()?)))));
        left = page.resume;
    }
    Ok(nodes)
}

/// Marks nodes that have no mark yet; returns the marks of all.
pub async fn mark(kv: &Arc<KvClient>, nodes: &BTreeSet<NodeId>) -> Result<Marks, SqlError> {
    let txn = Txn::begin(kv.clone(), true);
    let mut marks = read(&txn, nodes).await?;
    let new = Bytes::copy_from_slice(&runtime::random_u128().to_be_bytes());
    for node in nodes {
        if *marks.entry(*node).or_insert_with(|| new.clone()) == new {
            txn.write(WriteOp::put(mark_key(*node), new.clone()))?;
        }
    }
    txn.commit_writes().await?;
    Ok(marks)
}

/// Records that everything begun before these marks is fenced off, for the marks that are
/// unchanged.
pub async fn confirm(kv: &Arc<KvClient>, marks: &Marks) -> Result<(), SqlError> {
    let txn = Txn::begin(kv.clone(), true);
    for (node, mark) in read(&txn, &marks.keys().copied().collect()).await? {
        if mark != FENCED && marks.get(&node) == Some(&mark) {
            txn.write(WriteOp::put(mark_key(node), FENCED))?;
        }
    }
    txn.commit_writes().await
}
