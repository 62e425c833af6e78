//! What fences have left in the system keyspace: a row for each span that one has not reached (rule
//! N9), and the marks of gateways from before epochs (rule N5).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::table_locks::MissedFence;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{Span, WriteOp};
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_key, system_prefix};

use super::before_epochs::{FENCED, STOPPED};

/// Follows the class in the key of a missed fence. No node's id begins with it.
const MISSED: u8 = 0xff;
/// The same for the fence of an epoch.
const MISSED_DEADLINE: u8 = 0xfe;

fn missed_key(missed: &MissedFence) -> Bytes {
    let kind = if missed.has_deadlines { MISSED_DEADLINE } else { MISSED };
    let rest = [&[kind][..], &missed.floor.0.to_be_bytes(), &missed.start].concat();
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
        if let [kind @ (MISSED | MISSED_DEADLINE), rest @ ..] = rest
            && let Some((floor, start)) = rest.split_first_chunk()
        {
            let start = key.slice_ref(start);
            let floor = Timestamp(u64::from_be_bytes(*floor));
            fences.missed.push(MissedFence {
                start,
                end: value,
                floor,
                has_deadlines: *kind == MISSED_DEADLINE,
            });
        } else if value == FENCED {
            fences.nodes.extend(node);
        } else if value == STOPPED {
            fences.stopped.extend(node);
        }
    }
    fences.stopped = &fences.stopped & &fences.nodes;
    Ok(fences)
}

/// Records and returns the spans that a fence has not reached. That must precede its confirmation.
pub(super) async fn note_missed(
    kv: &Arc<KvClient>,
    missed: Vec<MissedFence>,
) -> Result<Vec<MissedFence>, SqlError> {
    if missed.is_empty() || Bug::MissedFencesForgotten.is_injected() {
        return Ok(Vec::new());
    }
    let put = |missed: &MissedFence| WriteOp::put(missed_key(missed), missed.end.clone());
    let writes: Vec<_> = missed.iter().map(put).collect();
    // Another gateway may be recording the same spans.
    quorate_kvclient::retry::retrying(|| write_all(kv, writes.clone())).await.map(|()| missed)
}

/// Records that the ranges of such a span are fenced now.
pub(super) async fn forget_missed(
    kv: &Arc<KvClient>,
    missed: &MissedFence,
) -> Result<(), SqlError> {
    write_all(kv, vec![WriteOp::delete(missed_key(missed))]).await
}
