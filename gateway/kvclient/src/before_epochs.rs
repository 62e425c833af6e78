//! What the client needs only while a gateway has no liveness epoch, or takes its first one. It
//! goes when no release below format 49 can be a peer any more (rule N6).

use std::sync::Arc;
use std::time::Duration;

use quorate_proto::epochs::NotValid;
use quorate_proto::{Epochs, NodeId, Timestamp, pb};
use quorate_txn::before_epochs::LOCK_KEEP_INTERVAL;
use quorate_txn::injected_bugs::Bug;

use crate::config::LOCK_LIST_TIMEOUT;
use crate::{KvClient, runtime};

/// After a session has been silent for this long, its table locks without a lease end. For the
/// others its gateway is asked once, and loses its lease unless it answers (rule W5).
pub(crate) const TABLE_LOCK_TTL: Duration = Duration::from_secs(5);

/// The deadline of a commit that began before the node asked for its first epoch. It may go on up
/// to the bound that the fence of that time waits for (rule E11).
pub(crate) fn last_deadline(
    epochs: &Epochs,
    node: Option<NodeId>,
    now: Timestamp,
) -> Result<Timestamp, NotValid> {
    let row = node.and_then(|node| epochs.state(node)).unwrap_or_default();
    let bound = Timestamp(row.admitted_until);
    if epochs.retired().is_some() {
        Err(NotValid::Ended)
    } else if row.is_before_epochs() {
        Err(NotValid::Lapsed)
    } else if Bug::OldCommitsUnbounded.is_injected() {
        Ok(Timestamp::ZERO)
    } else if row.is_in_first_epoch() && now < bound {
        Ok(bound)
    } else {
        Err(NotValid::Ended)
    }
}

impl KvClient {
    /// Sends the owners of row locks that name no epoch to every node, if that is due. It does not
    /// wait, so that an unresponsive node does not delay the others.
    pub(crate) fn send_keepalives(self: &Arc<Self>, sent_at: &mut Duration, now: Duration) {
        if now < *sent_at + LOCK_KEEP_INTERVAL {
            return;
        }
        *sent_at = now;
        let timed = self.lock_owners.all().into_iter().filter(|owner| owner.needs_keepalives());
        let owner_ids = Vec::from_iter(timed.map(|owner| owner.id.to_bytes()));
        if owner_ids.is_empty() {
            return;
        }
        for node in self.sender().connector().nodes() {
            let (kv, owner_ids) = (self.clone(), owner_ids.clone());
            let request = pb::node_request::Body::KeepLocks(pb::KeepLocksRequest { owner_ids });
            runtime::spawn_if_running(async move {
                let call = kv.sender().call(node, Vec::new(), Some(request), LOCK_LIST_TIMEOUT);
                // The next keepalive follows soon.
                let _ = runtime::within(LOCK_LIST_TIMEOUT, call).await;
            });
        }
    }
}
