//! How a gateway is fenced off that has no liveness epoch yet (rule N5). This goes when no release
//! below format 49 can be a peer any more.
//!
//! Its catalog is valid for [`CATALOG_LEASE`] after a read. It reads its own *mark*, a row of the
//! system keyspace, together with the catalog, and gets no lease while the mark exists: it deletes
//! the mark and reads again. So once its leases from before the mark are fenced off, schema changes
//! can skip it for as long as the mark stays.
//!
//! One lease after the mark, no commit begins with an older catalog. Commits that began earlier
//! started below the clock at that time. Every range refuses them once its transaction floor is
//! raised to that reading (rule P6), which is done only after all other earlier commits are past
//! their retry deadlines. A gateway that stops cleanly writes the mark itself (rule N12).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_kvclient::copies::Lease;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::retry::retrying_idempotent;
use quorate_kvclient::sender::Outgoing;
use quorate_kvclient::table_locks::MissedFence;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn, WriteOp};
use quorate_proto::pb::{self, range_request};
use quorate_proto::{NodeEpoch, NodeId};
use quorate_txn::config::{ATTEMPT_TIMEOUT, TXN_FLOOR_LAG_MIN};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_key};
use quorate_txn::long_leases;

use super::catalog::CatalogStore;
use super::fencing;
use super::floors::{all_keys, rest_of, unavailable};
use crate::before_epochs::CATALOG_LEASE;
use crate::config::BARRIER_POLL_INTERVAL;

/// The assumed bound on the drift between monotonic clocks, in percent.
const DRIFT_PERCENT: u32 = 10;
/// Long enough to find the leader of a range that has one.
const REROUTING_TIME: Duration = Duration::from_millis(500);
/// The ranges that are fenced side by side, so that they share log writes.
const RANGES_AT_ONCE: usize = 64;

/// The value of a mark whose gateway is fenced off. Until then the value is a random number that
/// distinguishes it from later marks.
pub(super) const FENCED: &[u8] = b"fenced";

/// The value of the row that accompanies the mark of a gateway that has stopped cleanly.
pub(super) const STOPPED: &[u8] = b"stopped";

/// The key of that row.
fn stop_key(mark_key: &[u8]) -> Bytes {
    [mark_key, STOPPED].concat().into()
}

/// The stored marks by node.
pub type Marks = BTreeMap<NodeId, Bytes>;

async fn read(txn: &Txn, nodes: &BTreeSet<NodeId>) -> Result<Marks, SqlError> {
    let values = txn.get(nodes.iter().copied().map(mark_key).collect()).await?;
    Ok(nodes.iter().zip(values).filter_map(|(node, mark)| Some((*node, mark?))).collect())
}

fn mark_key(node: NodeId) -> Bytes {
    system_key(SystemClass::AbsentGateways, &node.0.to_be_bytes())
}

/// When the lease ends of a catalog that is read from now on. An epoch needs no such limit.
pub(super) fn end_of_lease(kv: &KvClient, epoch: NodeEpoch) -> Duration {
    match epoch.is_none() {
        true => kv.clock().monotonic() + long_leases::lease(CATALOG_LEASE),
        false => Duration::MAX,
    }
}

/// How long the lease of another gateway may last.
pub(super) fn longest_lease() -> Duration {
    long_leases::lease(CATALOG_LEASE + CATALOG_LEASE * DRIFT_PERCENT / 100)
}

/// Whether an epoch is the node's first, and has begun while its lease from before had time left.
/// Then no table lock has left this gateway out (rule E11).
pub(super) fn is_continued(kv: &KvClient, last: Lease, epoch: NodeEpoch) -> bool {
    let is_first = |row: pb::EpochState| row.is_in_first_epoch() && row.begun == epoch.number;
    last.epoch.is_none()
        && (kv.clock().monotonic() < last.until || Bug::SwitchHidesGap.is_injected())
        && kv.epochs().state(epoch.node).is_some_and(is_first)
}

/// The key of the mark that this gateway must read with the catalog, if any.
pub(super) fn own_mark(kv: &KvClient, epoch: NodeEpoch) -> Option<Bytes> {
    let is_heeded = epoch.is_none() && !Bug::AbsenceUnheeded.is_injected();
    kv.sender().connector().this_node().filter(|_| is_heeded).map(mark_key)
}

/// Removes this gateway's mark, which a transaction has read.
pub(super) async fn remove_mark(txn: &Txn, key: Bytes, value: Bytes) -> Result<(), SqlError> {
    if value == FENCED {
        txn.kv().table_locks.wait_for_earlier_commits(Duration::ZERO);
    }
    txn.write(WriteOp::delete(stop_key(&key)))?;
    txn.write(WriteOp::delete(key))?;
    txn.commit_writes().await
}

/// Fences off gateways, and returns the spans that it has not reached. Marks only spare later
/// changes the wait, so it proceeds even if they cannot be written.
pub(super) async fn fence_off(
    kv: &Arc<KvClient>,
    silent: &BTreeSet<NodeId>,
) -> Result<Vec<MissedFence>, SqlError> {
    let marks = mark(kv, silent).await.unwrap_or_default();
    let clock = kv.clock();
    runtime::pause(longest_lease() + clock.max_offset()).await;
    let all = MissedFence { has_deadlines: false, ..all_keys(clock.now()) };
    runtime::pause(TXN_FLOOR_LAG_MIN + clock.max_offset()).await;
    let missed = raise(kv, &all, ATTEMPT_TIMEOUT).await?;
    let missed = Vec::from_iter(missed.into_iter().map(|(fence, _)| fence));
    let missed = fencing::note_missed(kv, missed).await?;
    if let Err(error) = confirm(kv, &marks).await {
        tracing::debug!(%error, "silent gateways will be fenced off once more");
    }
    Ok(missed)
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
    // A running refresh may be removing an earlier mark.
    catalog.refreshed().await;
    while kv.table_locks.awaits_earlier_commits() {
        runtime::pause(BARRIER_POLL_INTERVAL).await;
    }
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

/// The end of the range that holds a key, as far as it is known here.
async fn end_of_range(kv: &KvClient, key: &[u8]) -> Result<Bytes, SqlError> {
    let route = kv.sender().route(key).await.map_err(|e| unavailable(&e.to_string()))?;
    Ok(route.range.end.clone())
}

/// Raises the floor of the first range of a span. Returns where that range ends, and the reason if
/// it did not answer in time.
async fn raise_first(
    kv: &KvClient,
    span: &MissedFence,
    patience: Duration,
) -> Result<(Bytes, Option<String>), SqlError> {
    let raise = pb::RaiseSafePointRequest { safe_point: 0, txn_floor: span.floor.0 };
    let body = range_request::Body::RaiseSafePoint(raise);
    let raised = kv.sender().settle(Outgoing { key: span.start.clone(), body }, patience).await;
    let failure = raised.err().map(|why| why.to_string());
    // The range has confirmed this route, and a later split gives both halves the floor.
    Ok((end_of_range(kv, &span.start).await?, failure))
}

/// Raises the floor of each range of a span. Returns the parts whose ranges did not answer in time,
/// each with the reason.
///
/// # Errors
/// A range cannot be located.
pub(super) async fn raise(
    kv: &KvClient,
    span: &MissedFence,
    mut patience: Duration,
) -> Result<Vec<(MissedFence, String)>, SqlError> {
    let mut left = vec![span.clone()];
    let mut missed = Vec::new();
    while !left.is_empty() {
        // The known routes only divide the work. What a range does not confirm is left for later.
        let mut parts = Vec::new();
        while parts.len() < RANGES_AT_ONCE
            && let Some(mut part) = left.pop()
        {
            let end = end_of_range(kv, &part.start).await?;
            if let Some(rest) = rest_of(&part, &end) {
                left.push(rest);
                part.end = end;
            }
            parts.push(part);
        }
        let raising = join_all(parts.iter().map(|part| raise_first(kv, part, patience)));
        let outcomes = raising.await;
        for (part, outcome) in parts.into_iter().zip(outcomes) {
            let (end, failure) = outcome?;
            left.extend(rest_of(&part, &end));
            if let Some(why) = failure {
                missed.push((MissedFence { end, ..part }, why));
                // The election of the others has had its time too.
                patience = REROUTING_TIME;
            }
        }
    }
    Ok(missed)
}
