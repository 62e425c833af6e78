//! Collects the locks of all nodes for a report.

use std::time::Duration;

use quorate_kvclient::KvClient;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::session::coverage::Listing;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_services::cluster::roll_call::{Excuse, RollCall};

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

/// The row locks and table locks of all nodes.
pub(crate) async fn list_locks(
    kv: &KvClient,
    detail: Detail,
    patience: Duration,
) -> Listing<pb::RowLock> {
    let (waiting_only, condensed) = (detail == Detail::Waits, detail != Detail::Rows);
    let to = |node| {
        let request = pb::ListLocksRequest { condensed, ..kv.lock_request(node, waiting_only) };
        (node, node_request::Body::ListLocks(request))
    };
    let requests = kv.sender().connector().nodes().into_iter().map(to).collect();
    let call = RollCall::take(kv, requests, Excuse::Down, patience).await;
    let mut all = Listing { rows: Vec::new(), gap: call.gap() };
    for answer in call.answers {
        let node_response::Body::ListLocks(list) = answer else { continue };
        all.rows.extend(list.locks);
        if list.is_cut {
            let message = "a node has too many locks to list them all";
            all.gap = Some(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
    }
    all.rows.extend(kv.table_locks.list(waiting_only));
    all
}
