//! This gateway as the grantor of other gateways' locks (rules W5 and W6).
//!
//! # Invariants
//! * A lock under a lease ends here only when its owner says so, or when the lease is revoked.
//! * Before it ends, the catalog here has every change that its owner has committed.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate_catalog::kv::Span;
use quorate_proto::pb;
use quorate_txn::config::LOCK_KEEP_INTERVAL;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_prefix};
use quorate_types::error::SqlResult;

use super::leases::node_of;
use super::owner::send;
use crate::config::TABLE_LOCK_CALL_MARGIN;
use crate::{KvClient, Txn, runtime};

impl KvClient {
    /// Serves the request of another gateway.
    pub async fn answer_table_locks(
        self: &Arc<Self>,
        request: &pb::TableLocksRequest,
    ) -> pb::TableLocksResponse {
        let service = &self.table_locks;
        if !request.inquiry.is_empty() {
            return service.leases.report(&request.inquiry);
        }
        let is_behind = request.catalog_version > service.catalog_version();
        if is_behind && service.may_admit_writers(request) && service.refresh().await.is_err() {
            let busy = request.wanted.first().map(|lock| lock.tag);
            return pb::TableLocksResponse { busy, ..Default::default() };
        }
        service.note(request);
        self.watch_leases();
        service.answer(request).await
    }

    /// Learns the locks that other gateways hold. A gateway does so before it commits anything
    /// after its start, and after it was fenced off. It must read the catalog afterwards.
    ///
    /// # Errors
    /// The leases cannot be read or revoked.
    pub async fn learn_table_locks(self: &Arc<Self>) -> SqlResult<()> {
        let all = Span::of_prefix(system_prefix(SystemClass::LockLeases));
        let rows = Txn::begin(self.clone(), true).scan_all(all).await?;
        let leases =
            rows.iter().map(|(lease, _)| lease).filter(|_| !Bug::OwnersUnasked.is_injected());
        let current = self.table_locks.leases.current();
        let others = leases.filter(|lease| Some(*lease) != current.as_ref());
        for lists in try_join_all(others.map(|lease| self.locks_under(lease))).await? {
            lists.iter().for_each(|list| self.table_locks.note(list));
        }
        self.watch_leases();
        Ok(())
    }

    /// Asks a gateway for the locks under its lease. If it does not tell, the lease is revoked.
    async fn locks_under(self: &Arc<Self>, lease: &Bytes) -> SqlResult<Vec<pb::TableLocksRequest>> {
        let this_node = self.sender().connector().this_node();
        let request = pb::TableLocksRequest { inquiry: lease.clone(), ..Default::default() };
        if let Some(node) = node_of(lease).filter(|node| node.0 != 0 && Some(*node) != this_node)
            && let Some(answer) = send(self, node, request, TABLE_LOCK_CALL_MARGIN).await
            && answer.has_lease
        {
            return Ok(answer.lists);
        }
        self.revoke_lease(lease).await.map(|()| Vec::new())
    }

    /// Looks after the sessions that fall silent, for as long as any holds locks under a lease.
    fn watch_leases(self: &Arc<Self>) {
        if !self.table_locks.begins_to_watch() {
            return;
        }
        let kv = self.clone();
        runtime::spawn_if_running(async move {
            while let Some(silent) = kv.table_locks.silent_leases() {
                for ended in join_all(silent.iter().map(|lease| kv.end_silence(lease))).await {
                    if let Err(error) = ended {
                        tracing::debug!(%error, "the locks of a silent session stay for now");
                    }
                }
                runtime::pause(LOCK_KEEP_INTERVAL).await;
            }
        });
    }

    async fn end_silence(self: &Arc<Self>, lease: &Bytes) -> SqlResult<()> {
        let asked_at = self.clock().monotonic();
        let lists = self.locks_under(lease).await?;
        self.table_locks.refresh().await?;
        lists.iter().for_each(|list| self.table_locks.note(list));
        self.table_locks.drop_unheard(lease, asked_at);
        Ok(())
    }
}
