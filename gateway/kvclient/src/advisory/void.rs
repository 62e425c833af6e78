//! Tells the stored grants that count from those that are *void*, and sweeps the latter (rule W9).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_proto::{NodeEpoch, NodeId, Timestamp, TxnId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::liveness::inquiry;
use quorate_types::error::SqlResult;

use super::rows::{self, Entry, Removal};
use crate::deadlocks::id_of;
use crate::retry::retrying;
use crate::{KvClient, Txn};

/// A grant outlasts its epoch by this long, because it may guard work on other connections (W9).
pub const ADVISORY_LOCK_GRACE: Duration = Duration::from_secs(10);

/// Splits entries into the void ones and the others, with at most one inquiry of each node.
pub(super) async fn partition(
    kv: &KvClient,
    entries: Vec<Entry>,
    grace: Duration,
) -> (Vec<Entry>, Vec<Entry>) {
    let nodes = BTreeSet::from_iter(entries.iter().map(|entry| entry.epoch().node));
    let asked = Vec::from_iter(nodes.into_iter().map(|node| void_ids(kv, node, &entries, grace)));
    let void = BTreeSet::from_iter(join_all(asked).await.into_iter().flatten());
    entries.into_iter().partition(|entry| void.contains(&id_of(&entry.owner)))
}

/// The grants that a node denies, or all of its grants if it has had no epoch for the grace.
async fn void_ids(kv: &KvClient, node: NodeId, entries: &[Entry], grace: Duration) -> Vec<TxnId> {
    let epochs = kv.epochs();
    let Some(state) = epochs.state(node) else { return Vec::new() };
    // Nothing is known of a grant that names a later epoch than this.
    let newest = NodeEpoch::new(node, state.begun);
    let known =
        entries.iter().filter(|entry| entry.epoch().node == node && entry.epoch() <= newest);
    let ids = Vec::from_iter(known.map(|entry| id_of(&entry.owner)));
    if newest == epochs.newest() {
        return inquiry::denied(&ids, &epochs.answer(&inquiry::about(newest, &ids)));
    }
    if state.live().is_some() && !ids.is_empty() {
        return kv.sender().inquire(newest, &ids).await;
    }
    let grace_end = Timestamp(state.admitted_until).bound_after(grace);
    let is_over = kv.clock().physical() > grace_end || Bug::AdvisoryGraceSkipped.is_injected();
    if is_over { ids } else { Vec::new() }
}

impl KvClient {
    async fn stored_grants(self: &Arc<Self>) -> SqlResult<Vec<Entry>> {
        retrying(|| async { Entry::all(&Txn::begin(self.clone(), true)).await }).await
    }

    /// The advisory locks that are held, also by nodes that do not answer.
    ///
    /// # Errors
    /// Any error of a read.
    pub async fn list_advisory_locks(self: &Arc<Self>) -> SqlResult<Vec<pb::RowLock>> {
        let (_, held) = partition(self, self.stored_grants().await?, ADVISORY_LOCK_GRACE).await;
        let now = self.clock().physical().to_micros();
        let listed = |Entry { lock, is_exclusive, owner }| {
            let mode = if is_exclusive { pb::LockMode::Update } else { pb::LockMode::Share };
            let age = now.saturating_sub(Timestamp(owner.began).to_micros());
            pb::RowLock {
                key: lock,
                owner: Some(owner),
                mode: mode.into(),
                granted: true,
                age_ms: u64::try_from(age / 1_000).unwrap_or_default(),
                ..Default::default()
            }
        };
        Ok(held.into_iter().map(listed).collect())
    }

    /// Removes the void grants that no contender has met. Nobody waits for that, so a node without
    /// an epoch gets a longer grace.
    ///
    /// # Errors
    /// Any error of a read or a commit.
    pub async fn sweep_advisory_locks(self: &Arc<Self>, extension: Duration) -> SqlResult<()> {
        let stored = self.stored_grants().await?;
        let (void, _) = partition(self, stored, ADVISORY_LOCK_GRACE + extension).await;
        let removal = |entry: Entry| {
            let epoch_max = entry.epoch().number;
            Removal { lock: entry.lock, id: entry.owner.id, epoch_max }
        };
        rows::remove(self, &Vec::from_iter(void.into_iter().map(removal))).await
    }
}
