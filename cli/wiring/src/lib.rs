//! Connects a node's shard and its gateway, for the program and for the simulator alike.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_gateway::Gateway;
use quorate_gateway::session::guests;
use quorate_planner::kv::Span;
use quorate_proto::{Placements, Timestamp, pb};
use quorate_shard::engine::KeySpan;
use quorate_shard::node::{GatewayHook, Node};
use quorate_txn::recovery::AbandonedTxn;

/// The node's way to its gateway.
struct Hook(Arc<Gateway>, Arc<guests::Guests>);

#[async_trait]
impl GatewayHook for Hook {
    async fn barrier(&self, catalog_version: u64) -> u64 {
        match self.0.catalog().barrier(catalog_version).await {
            Ok(version) => version,
            Err(e) => {
                tracing::warn!(error = %e, "a schema barrier failed here");
                self.0.catalog().current().version()
            }
        }
    }

    async fn read_catalog(&self) {
        self.0.catalog().read_or_end_lease().await;
    }

    fn adopt_delta(&self, delta: &pb::CatalogDelta) {
        self.0.catalog().adopt_delta(delta);
    }

    fn forget_sequences(&self, ids: &[u64]) {
        self.0.sequences.forget(ids);
    }

    async fn poll_notifications(&self) {
        self.0.notifications.poll().await;
    }

    fn building_tables(&self) -> Vec<u64> {
        self.0.builds.tables().into_iter().map(|table| table.0).collect()
    }

    fn jobs(&self, request: &pb::JobsRequest) -> Vec<pb::Job> {
        self.0.jobs.answer(request)
    }

    fn sessions(&self, request: &pb::SessionsRequest) -> pb::SessionsResponse {
        self.0.sessions.answer(request)
    }

    async fn probe(&self, request: &pb::ProbeRequest) -> pb::ProbeResponse {
        quorate_gateway::answer_probe(request).await
    }

    async fn lock_tables(&self, request: &pb::TableLocksRequest) -> pb::TableLocksResponse {
        self.0.kv().answer_table_locks(request).await
    }

    async fn run_statement(&self, request: pb::StatementRequest) -> pb::StatementResponse {
        self.1.run(request).await
    }

    fn table_locks(&self, waiting_only: bool) -> Vec<pb::RowLock> {
        self.0.kv().table_locks.list(waiting_only)
    }

    async fn finish_recovery(&self, spans: Vec<KeySpan>) -> Result<(), String> {
        let spans = Vec::from_iter(spans.into_iter().map(|span| Span::new(span.start, span.end)));
        self.0.finish_recovery(&spans).await.map_err(|error| error.to_string())
    }

    async fn switch_to_epochs(&self) {
        self.0.kv().switch_advisory_locks().await;
    }

    fn advisory_locks(&self) -> Vec<pb::ClaimedLocks> {
        self.0.kv().report_advisory_locks()
    }

    fn awaits_earlier_commits(&self) -> bool {
        self.0.kv().table_locks.awaits_earlier_commits()
    }

    fn oldest_read(&self) -> Option<Timestamp> {
        self.0.oldest_read()
    }

    fn stream_hold(&self) -> Option<quorate_shard::range::StreamHold> {
        let seen = self.0.slots.seen();
        let has_slots = seen.slots.iter().any(|slot| !slot.is_lost);
        Some(quorate_shard::range::StreamHold { oldest: seen.oldest, has_slots })
    }

    fn gc_windows(&self) -> Option<Vec<(KeySpan, Duration)>> {
        let windows = self.0.catalog().gc_windows()?;
        let said = |(span, window): (Span, Duration)| (KeySpan::new(span.start, span.end), window);
        Some(windows.into_iter().map(said).collect())
    }

    fn placements(&self) -> Option<Arc<Placements>> {
        self.0.catalog().placements()
    }

    async fn clean_up(&self, leftovers: Vec<AbandonedTxn>) {
        self.0.kv().clean_up(leftovers).await;
    }
}

/// Creates the gateway of a node.
pub fn attach_gateway(node: &Node, gc_window: Duration) -> Arc<Gateway> {
    let gateway = Gateway::new(node.connector(), node.clock(), node.cluster_id(), gc_window);
    gateway.kv().table_locks.wait_for_earlier_commits(node.earlier_calls_live_for());
    node.set_gateway(Arc::new(Hook(gateway.clone(), guests::Guests::new(gateway.clone()))));
    gateway
}
