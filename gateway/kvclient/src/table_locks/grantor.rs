//! This gateway as the grantor of other gateways' locks (rules W5 and W6).
//!
//! # Invariants
//! * A lock under a lease ends here only when its gateway says so, or when the lease is revoked.
//! * Before it ends, the catalog here has every change that its owner has committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate_catalog::kv::Span;
use quorate_proto::{NodeEpoch, TxnId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_prefix};
use quorate_types::error::SqlResult;

use super::leases::{epoch_of, node_of};
use super::owner::send;
use crate::config::{
    SILENT_GRANTOR_POLL, SILENT_GRANTOR_TIMEOUT, TABLE_LOCK_CALL_MARGIN, TABLE_LOCK_POLL,
};
use crate::{KvClient, Txn, runtime};

impl KvClient {
    /// Serves the request of another gateway.
    pub async fn answer_table_locks(
        self: &Arc<Self>,
        request: &pb::TableLocksRequest,
    ) -> pb::TableLocksResponse {
        let service = &self.table_locks;
        if !request.inquiry.is_empty() {
            return service.leases.report(&request.inquiry, self.epochs().newest());
        }
        let is_behind = request.catalog_version > service.catalog_version();
        if is_behind && service.may_admit_writers(request) && service.refresh().await.is_err() {
            let busy = request.wanted.first().map(|lock| lock.tag);
            let epoch = self.epochs().newest().number;
            return pb::TableLocksResponse { busy, epoch, ..Default::default() };
        }
        service.note(request);
        self.watch_sessions();
        let answer = service.answer(request).await;
        // A first epoch ends the wait for earlier commits, so the grant needs the fence before it.
        pb::TableLocksResponse { epoch: self.epochs().newest().number, ..answer }
    }

    /// Learns the locks that other gateways hold. A gateway does so before it commits anything
    /// in an epoch, and after it was fenced off. It must read the catalog afterwards.
    ///
    /// # Errors
    /// The leases cannot be read or revoked.
    pub async fn learn_table_locks(self: &Arc<Self>) -> SqlResult<()> {
        let all = Span::of_prefix(system_prefix(SystemClass::LockLeases));
        let rows = Txn::begin(self.clone(), true).scan_all(all).await?;
        let leases =
            rows.iter().map(|(lease, _)| lease).filter(|_| !Bug::OwnersUnasked.is_injected());
        let epoch = self.epochs().newest();
        let others = leases.filter(|lease| !self.table_locks.leases.is_used(lease, epoch));
        for lists in try_join_all(others.map(|lease| self.locks_under(lease))).await? {
            lists.iter().for_each(|list| self.table_locks.note(list));
        }
        self.watch_sessions();
        Ok(())
    }

    /// Asks a gateway for the locks under its lease. If it does not tell, the lease is revoked.
    async fn locks_under(self: &Arc<Self>, lease: &Bytes) -> SqlResult<Vec<pb::TableLocksRequest>> {
        match self.ask_owner(lease).await.filter(|answer| answer.has_lease) {
            Some(answer) => Ok(answer.lists),
            None => self.revoke_lease(lease).await.map(|()| Vec::new()),
        }
    }

    /// Repeats the question for as long as the lease's epoch lives. A gateway that keeps its epoch
    /// and never answers must not keep this one from serving, so that has a limit too.
    async fn ask_owner(&self, lease: &Bytes) -> Option<pb::TableLocksResponse> {
        let this_node = self.sender().connector().this_node();
        let node = node_of(lease).filter(|node| node.0 != 0 && Some(*node) != this_node)?;
        let request = pb::TableLocksRequest { inquiry: lease.clone(), ..Default::default() };
        let epoch = epoch_of(lease);
        let attempts = async {
            loop {
                let answer = send(self, node, request.clone(), TABLE_LOCK_CALL_MARGIN).await;
                if answer.is_some() || epoch.is_none() {
                    return answer;
                }
                runtime::pause(SILENT_GRANTOR_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = self.epochs().ended(epoch) => None,
            answer = runtime::within(SILENT_GRANTOR_TIMEOUT, attempts) => answer.flatten(),
        }
    }

    /// Looks after the sessions of other nodes, for as long as any has locks here.
    fn watch_sessions(self: &Arc<Self>) {
        if !self.table_locks.begins_to_watch() {
            return;
        }
        let kv = self.clone();
        runtime::spawn_if_running(async move {
            let mut changes = kv.epochs().changes();
            loop {
                let since = kv.clock().monotonic();
                let Some(doubted) = kv.table_locks.doubted() else { return };
                let look = |(epoch, sessions)| Box::pin(kv.end_if_gone(epoch, sessions, since));
                for ended in join_all(doubted.into_iter().map(look)).await {
                    if let Err(error) = ended {
                        tracing::debug!(%error, "the locks of a silent session stay for now");
                    }
                }
                runtime::within(TABLE_LOCK_POLL, changes.changed()).await;
            }
        });
    }

    /// Drops the locks of those sessions of an epoch that are known to have none any more.
    async fn end_if_gone(
        self: &Arc<Self>,
        epoch: NodeEpoch,
        mut sessions: BTreeMap<u64, Bytes>,
        since: Duration,
    ) -> SqlResult<()> {
        let mut lists = Vec::new();
        if epoch.is_none() {
            let asked = leases_of(&sessions).into_iter().map(|lease| self.locks_under(lease));
            lists = try_join_all(asked).await?;
        } else if self.epochs().has_ended(epoch) {
            let revoked = leases_of(&sessions).into_iter().map(|lease| self.revoke_lease(lease));
            try_join_all(revoked).await?;
        } else {
            let id = |session: &u64| TxnId(u128::from(*session));
            let ids = Vec::from_iter(sessions.keys().map(id));
            let denied = self.sender().inquire(epoch, &ids).await;
            sessions.retain(|session, _| denied.contains(&id(session)));
        }
        if !leases_of(&sessions).is_empty() {
            self.table_locks.refresh().await?;
        }
        lists.iter().flatten().for_each(|list| self.table_locks.note(list));
        self.table_locks.drop_unheard(&sessions, since);
        Ok(())
    }
}

fn leases_of(sessions: &BTreeMap<u64, Bytes>) -> BTreeSet<&Bytes> {
    sessions.values().filter(|lease| !lease.is_empty()).collect()
}
