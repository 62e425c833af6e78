//! Marks of gateways that do not answer (rule N5): a row of the system keyspace for each.
//!
//! A gateway reads its own mark together with the catalog, and gets no lease for a catalog that it
//! read while the mark existed. It deletes the mark and reads again. So once its leases from before
//! the mark are fenced off, schema changes can skip it for as long as the mark stays.
//!
//! A gateway that stops cleanly writes the mark itself, and no lease has to be waited out (rule
//! N12).
//!
//! A range that a fence has not reached gets a row in the same class, which outlives the mark (rule
//! N9).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::retry::retrying_idempotent;
use quorate_kvclient::runtime;
use quorate_kvclient::table_locks::MissedFence;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn, Span, WriteOp};
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::keys::{SystemClass, system_key, system_prefix};

use super::catalog::{CatalogStore, mark_key};

/// The value of a mark whose gateway is fenced off. Until then the value is a random number that
/// distinguishes it from later marks.
pub(super) const FENCED: &[u8] = b"fenced";

/// The value of the row that accompanies the mark of a gateway that has stopped cleanly.
const STOPPED: &[u8] = b"stopped";

/// The key of that row.
pub(super) fn stop_key(mark_key: &[u8]) -> Bytes {
    [mark_key, STOPPED].concat().into()
}

/// The stored marks by node.
pub type Marks = BTreeMap<NodeId, Bytes>;

async fn read(txn: &Txn, nodes: &BTreeSet<NodeId>) -> Result<Marks, SqlError> {
    let values = txn.get(nodes.iter().copied().map(mark_key).collect()).await?;
    Ok(nodes.iter().zip(values).filter_map(|(node, mark)| Some((*node, mark?))).collect())
}

/// Follows the class in the key of a missed fence. No node's id begins with it.
const MISSED: u8 = 0xff;

fn missed_key(missed: &MissedFence) -> Bytes {
    let rest = [&[MISSED][..], &missed.floor.0.to_be_bytes(), &missed.start].concat();
    system_key(SystemClass::AbsentGateways, &rest)
}

/// What the fences have left.
#[derive(Debug, Default)]
pub struct Fences {
    /// The nodes that cannot commit before they have read the catalog again.
    pub nodes: BTreeSet<NodeId>,
    /// The nodes among them that have stopped cleanly, and so have no work in progress.
    pub stopped: BTreeSet<NodeId>,
    /// The keys on which their earlier commits may still be applied.
    pub missed: Vec<MissedFence>,
}

/// Reads the marks and the missed fences.
pub async fn fences(kv: &Arc<KvClient>) -> Result<Fences, SqlError> {
    let txn = Txn::begin(kv.clone(), true);
    let mut fences = Fences::default();
    let prefix = system_prefix(SystemClass::AbsentGateways);
    for (key, value) in txn.scan_all(Span::of_prefix(prefix.clone())).await? {
        let rest = &key[prefix.len()..];
        let node = rest.first_chunk().map(|id| NodeId(u64::from_be_bytes(*id)));
        if let Some((floor, start)) =
            rest.strip_prefix(&[MISSED]).and_then(<[u8]>::split_first_chunk)
        {
            let start = key.slice_ref(start);
            let floor = Timestamp(u64::from_be_bytes(*floor));
            fences.missed.push(MissedFence { start, end: value, floor });
        } else if value == FENCED {
            fences.nodes.extend(node);
        } else if value == STOPPED {
            fences.stopped.extend(node);
        }
    }
    fences.stopped = &fences.stopped & &fences.nodes;
    Ok(fences)
}

/// Records the spans that a fence has not reached. That must precede [`confirm`].
pub(super) async fn note_missed(
    kv: &Arc<KvClient>,
    missed: &[MissedFence],
) -> Result<(), SqlError> {
    let put = |missed: &MissedFence| WriteOp::put(missed_key(missed), missed.end.clone());
    if missed.is_empty() { Ok(()) } else { write_all(kv, missed.iter().map(put).collect()).await }
}

/// Records that the ranges of such a span have their floor now.
pub(super) async fn forget_missed(
    kv: &Arc<KvClient>,
    missed: &MissedFence,
) -> Result<(), SqlError> {
    write_all(kv, vec![WriteOp::delete(missed_key(missed))]).await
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

/// Fences off this gateway, which stops (rule N12). It commits under no catalog from now on.
///
/// The mark takes two steps, like that of a silent gateway. The next incarnation removes the result
/// of the first, so a late copy of the second cannot fence it off.
pub async fn fence_self(catalog: &CatalogStore) -> Result<(), SqlError> {
    let kv = &catalog.kv;
    let Some(node) = kv.sender().connector().this_node() else { return Ok(()) };
    catalog.give_up_lease().await;
    let nodes = BTreeSet::from([node]);
    let marks = retrying_idempotent(|| mark(kv, &nodes)).await?;
    retrying_idempotent(|| confirm(kv, &marks)).await?;
    write_all(kv, vec![WriteOp::put(stop_key(&mark_key(node)), STOPPED)]).await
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
