//! Reports the ranges led here to the leader of the meta range: their routes and their sizes.
//!
//! A report has only what has changed. The answer has a digest of the ranges that the meta range
//! takes this node to lead, and whose sizes it knows. If that differs, all is reported again: its
//! leader is new, or the report of a former leader has arrived after this node's.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{RangeId, pb};
use tokio::time::Instant;

use super::Node;
use super::config::{
    IDLE_PAUSE_MAX, META_RETRY, REPORT_AFTER, REPORT_AFTER_PER_RANGE, REPORT_ALL_EVERY,
    REPORT_EVERY, STEP_TIMEOUT,
};
use super::maintenance::Every;
use crate::range::Replica;

/// A range's part of a digest, which is the sum of the parts.
pub(super) fn digest_of(range: &pb::RangeDescriptor) -> u64 {
    let epoch = range.epoch.unwrap_or_default();
    let mix =
        |hash: u64, part: u64| (hash ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    [range.range_id, epoch.version, epoch.conf].into_iter().fold(1, mix)
}

/// What this node has last reported to the meta range about one range.
#[derive(Default)]
struct Reported {
    descriptor: Option<pb::RangeDescriptor>,
    size: Option<pb::RangeSize>,
}

impl Node {
    pub(super) async fn report_on(&self) {
        let mut reported: BTreeMap<RangeId, Reported> = BTreeMap::new();
        // Reads change the load of a range, but do not make it active.
        let mut all = Every::new(IDLE_PAUSE_MAX);
        let mut agrees = false;
        let mut routes_sent_at = Instant::now();
        loop {
            let news = self.events.routes.notified();
            let is_heartbeat = tokio::time::timeout(REPORT_EVERY, news).await.is_err();
            if !is_heartbeat {
                let ranges = u32::try_from(self.ranges.replica_count()).unwrap_or(u32::MAX);
                let pause = REPORT_AFTER_PER_RANGE.saturating_mul(ranges);
                tokio::time::sleep(pause.clamp(REPORT_AFTER, REPORT_EVERY / 2)).await;
            }
            let now = Instant::now();
            if !agrees && now >= routes_sent_at + REPORT_ALL_EVERY {
                (reported, routes_sent_at) = (BTreeMap::new(), now);
            } else if !agrees && is_heartbeat {
                reported.values_mut().for_each(|reported| reported.size = None);
            }
            reported.retain(|range, _| is_heartbeat && agrees || self.leads(*range));
            // The list of active ranges may be older than the news.
            let looks_at_all = !is_heartbeat || !agrees || all.due(now);
            let replicas = if looks_at_all { self.led() } else { self.active() };
            let request = self.changes(&replicas, &mut reported);
            if !is_heartbeat && request.routes.is_empty() && request.sizes.is_empty() {
                continue;
            }
            let routes = request.routes.iter().flat_map(|route| &route.descriptor);
            let sent = Vec::from_iter(routes.map(|range| RangeId(range.range_id)));
            let digest = self.report(request).await;
            if digest.is_none() {
                sent.iter().for_each(|range| drop(reported.remove(range)));
                reported.values_mut().for_each(|reported| reported.size = None);
            }
            let parts = reported.values().flat_map(|reported| &reported.descriptor).map(digest_of);
            agrees = digest == Some(parts.fold(0, u64::wrapping_add));
        }
    }

    /// Returns a report of how these replicas differ from `reported`, and updates `reported`.
    fn changes(
        &self,
        replicas: &[Arc<Replica>],
        reported: &mut BTreeMap<RangeId, Reported>,
    ) -> pb::ReportRequest {
        let node = Some(self.info());
        let disk_full = self.disk_is_full();
        let delays_removal = self.membership.delays_removal();
        let mut request =
            pb::ReportRequest { node, disk_full, delays_removal, ..Default::default() };
        let now = self.ranges.clock.monotonic();
        for replica in replicas {
            if !replica.serves() {
                reported.remove(&replica.range);
                continue;
            }
            let reported = reported.entry(replica.range).or_default();
            let requests = replica.load.a_second(now);
            let pb::RangeState { descriptor, bytes, apart, .. } = &replica.core.lock().state;
            if reported.descriptor != *descriptor {
                reported.descriptor.clone_from(descriptor);
                request.routes.push(pb::RangeRoute {
                    descriptor: descriptor.clone(),
                    leader_node_id: self.id().0,
                });
            }
            let size =
                pb::RangeSize { range_id: replica.range.0, bytes: *bytes, requests, apart: *apart };
            if reported.size.replace(size) != Some(size) {
                request.sizes.push(size);
            }
        }
        request
    }

    /// Sends a report. Returns the digest if it was accepted.
    async fn report(&self, mut request: pb::ReportRequest) -> Option<u64> {
        if self.meta_leader_here().is_none() {
            request.past_moves = self.moves.lock().take_past();
        }
        let past_moves = request.past_moves.clone();
        let ranges = request.routes.len().max(request.sizes.len()) as u64;
        self.ranges.metrics.ranges_reported.fetch_add(ranges, std::sync::atomic::Ordering::Relaxed);
        match self.at_meta(Ask::Report(request), false, Instant::now() + STEP_TIMEOUT).await {
            Ok(Answer::Report(answer)) => {
                self.observe_format(answer.format, answer.origin_format);
                self.membership.update(self.id(), &answer);
                *self.loads.lock() = answer.loads;
                self.learn(&answer.nodes).await;
                Some(answer.led_digest)
            }
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(node = %self.id(), why = error.message, "a report was not taken");
                self.moves.lock().add_past(past_moves);
                // Do not retry at once: the cause may affect all nodes.
                self.events.routes.notify_one();
                tokio::time::sleep(META_RETRY).await;
                None
            }
        }
    }
}
