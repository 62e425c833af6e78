//! Collects the locks of all nodes for a report.

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::{KvClient, runtime};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::session::coverage::Listing;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_services::cluster::roll_call::{Excuse, RollCall};
use quorate_txn::keys::advisory_lock;

use crate::config::SESSION_LIST_TIMEOUT;

/// What a report needs to know of the locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    /// Every row, with its owner's statement.
    Rows,
    /// The held rows of a table count as one lock, and an owner is only its session.
    Tables,
    /// Of those, the locks that are waited for.
    Waits,
}

/// The row locks, advisory locks and table locks of all nodes.
pub(crate) async fn list_locks(
    kv: &Arc<KvClient>,
    detail: Detail,
    patience: Duration,
) -> Listing<pb::RowLock> {
    let (waiting_only, condensed) = (detail == Detail::Waits, detail != Detail::Rows);
    let to = |node| {
        let request = pb::ListLocksRequest { condensed, ..kv.lock_request(node, waiting_only) };
        (node, node_request::Body::ListLocks(request))
    };
    let requests = kv.sender().connector().nodes().into_iter().map(to).collect();
    let (call, grants) = futures::join!(
        RollCall::take(kv, requests, Excuse::Down, patience),
        stored_grants(kv, detail)
    );
    let mut all = Listing { rows: Vec::new(), gap: call.gap() };
    for answer in call.answers {
        let node_response::Body::ListLocks(list) = answer else { continue };
        all.rows.extend(list.locks);
        if list.is_cut {
            let message = "a node has too many locks to list them all";
            all.gap = Some(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
    }
    if let Some(grants) = grants {
        let is_queued_on = |lock: &pb::RowLock| advisory_lock(&lock.key).is_some();
        all.rows.retain(|lock| !(lock.granted && lock.table_mode == 0 && is_queued_on(lock)));
        all.rows.extend(grants);
    }
    all.rows.extend(kv.table_locks.list(waiting_only));
    all
}

/// The holders of advisory locks (rule W9). Without this list, their row locks stand for them.
async fn stored_grants(kv: &Arc<KvClient>, detail: Detail) -> Option<Vec<pb::RowLock>> {
    if detail == Detail::Waits || kv.epochs().has_old_holders() {
        return None;
    }
    runtime::within(SESSION_LIST_TIMEOUT, Box::pin(kv.list_advisory_locks())).await?.ok()
}
