//! Says in the log which nodes do not answer, and which ranges have lost their majority with them.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{Connector as _, NodeId, pb};
use tokio::time::Instant;

use super::Node;
use super::config::{LIVE_FOR, STEP_TIMEOUT};

/// The routes that are read at once.
const ROUTES_AT_ONCE: u32 = 1_000;
/// The most ranges that a warning names.
const NAMED_MAX: usize = 20;

impl Node {
    pub(super) async fn watch_outages(&self) {
        let mut silent = BTreeSet::new();
        let mut stopped = Vec::new();
        loop {
            tokio::time::sleep(LIVE_FOR).await;
            let others = self.connector.nodes().into_iter().filter(|node| *node != self.id());
            let lost = BTreeSet::from_iter(others.filter(|node| self.is_lost(*node)));
            for node in lost.difference(&silent) {
                tracing::warn!(%node, "a node does not answer");
            }
            for node in silent.difference(&lost).filter(|node| !self.membership.is_removed(**node))
            {
                tracing::warn!(%node, "a node answers again");
            }
            silent = lost;
            let Some(found) = self.ranges_without_majority(&silent).await else { continue };
            if found.iter().any(|range| stopped.binary_search(range).is_err()) {
                tracing::warn!(
                    count = found.len(),
                    ranges = ?&found[..found.len().min(NAMED_MAX)],
                    "ranges have lost their majority: SHOW RANGES names their tables; start their \
                     nodes again, or run `quorate admin recover` if those are lost for good"
                );
            }
            stopped = found;
        }
    }

    /// The sorted ids of the ranges that need these nodes. `None` if the ranges cannot be listed.
    async fn ranges_without_majority(&self, silent: &BTreeSet<NodeId>) -> Option<Vec<u64>> {
        let answers = |replica: &pb::Replica| !silent.contains(&NodeId(replica.node_id));
        let mut found = Vec::new();
        let mut next = (!silent.is_empty()).then(Bytes::new);
        while let Some(start) = next.take() {
            let request = pb::LocateRequest { start, limit: ROUTES_AT_ONCE, ..Default::default() };
            let located = self.locate(request, false, Instant::now() + STEP_TIMEOUT).await;
            let Ok(Answer::Locate(located)) = located else { return None };
            let is_full = located.routes.len() >= ROUTES_AT_ONCE as usize;
            for range in located.routes.into_iter().filter_map(|route| route.descriptor) {
                found.extend((!range.is_majority(answers)).then_some(range.range_id));
                next = Some(range.end).filter(|end| is_full && !end.is_empty());
            }
        }
        found.sort_unstable();
        Some(found)
    }
}
