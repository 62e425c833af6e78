//! Merges small neighbouring ranges (rule L5), and removes obsolete replicas.
//!
//! The leader of the meta range knows all sizes and chooses the pairs to merge. Each node cleans up
//! after merges itself: a frozen range finds out whether it was merged, and a replica without a
//! leader asks the meta range whether it is still a member.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::pb::range_move::State;
use quorate_proto::pb::range_request::Body as Ask;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeId, RangeId, pb};
use quorate_txn::injected_bugs::Bug;
use tokio::time::Instant;

use super::config::IDLE_PAUSE_MAX;
use super::config::{LONELY_AFTER, MERGE_AGAIN, MERGES_AT_ONCE, SETTLE_EVERY, STEP_TIMEOUT};
use super::maintenance::Every;
use super::{Node, runtime};
use crate::raft::LeaseState;
use crate::range::config::MERGED_BYTES_MAX;
use crate::range::{Cluster as _, META_RANGE, Replica, errors, version_of};

/// The merge threshold is smaller than the split threshold by this factor.
const ROOM: u64 = 2;

/// A range, as the leader of the meta range knows it.
#[derive(Debug, Clone)]
struct Neighbour {
    descriptor: pb::RangeDescriptor,
    leader: NodeId,
    /// The size that its leader reported recently.
    size: Option<pb::RangeSize>,
    /// A table whose replicas are placed in its own way begins or ends where the range begins.
    bound: bool,
}

/// Pairs of which the first takes the second over; no range is in two of them.
fn pairs(ranges: &[Neighbour], bytes_max: u64, requests_max: u64) -> Vec<(&Neighbour, &Neighbour)> {
    let mut pairs: Vec<(&Neighbour, &Neighbour)> = Vec::new();
    let mut taken = 0;
    for (at, pair) in ranges.windows(2).enumerate() {
        let (left, right) = (&pair[0], &pair[1]);
        if at < taken || left.descriptor.range_id == META_RANGE.0 {
            continue;
        }
        let (Some(a), Some(b)) = (left.size, right.size) else { continue };
        // Old versions take space too, and are not reported.
        let travels = b.bytes <= MERGED_BYTES_MAX as u64 / 2;
        let small = (a.bytes + b.bytes).saturating_mul(ROOM) <= bytes_max;
        let calm = (a.requests + b.requests).saturating_mul(ROOM) <= requests_max;
        if travels && small && calm && !right.bound && !b.apart {
            pairs.push((left, right));
            taken = at + 2;
        }
    }
    pairs
}

fn merged(left: &Neighbour, right: &Neighbour) -> pb::RangeMove {
    pb::RangeMove {
        range_id: right.descriptor.range_id,
        bytes: right.size.map_or(0, |size| size.bytes),
        reason: format!("range {} takes it over: both are small", left.descriptor.range_id),
        state: State::Running as i32,
        ..pb::RangeMove::default()
    }
}

fn has_leader(lease: &LeaseState) -> bool {
    lease.leader || lease.leader_node.is_some()
}

/// For how long replicas have had no leader.
type Lonely = HashMap<RangeId, Instant>;

impl Node {
    /// At the leader of the meta range: starts merges of small neighbours. Returns the number of
    /// ranges if it has looked at them in vain, and otherwise 0.
    pub(super) fn merge_small(self: &Arc<Self>) -> usize {
        let paused = self.settings().is_ok_and(|settings| settings.moves_paused);
        if paused || self.meta_leader_here().is_none() {
            return 0;
        }
        let Some(placements) = self.placements() else { return 0 };
        let Ok(stored) = self.stored_routes() else { return 0 };
        let mut moves = self.moves.lock();
        let now = self.ranges.clock.monotonic();
        moves.forget_all_but(&stored, now);
        let neighbour = |route: &pb::RangeRoute| {
            let descriptor = route.descriptor.clone().unwrap_or_default();
            let range = RangeId(descriptor.range_id);
            let size = moves.size(range).filter(|_| !moves.is_busy(range, now));
            let bound = placements.has_bound(&descriptor.start);
            Neighbour { descriptor, leader: NodeId(route.leader_node_id), size, bound }
        };
        let ranges: Vec<Neighbour> = stored.iter().map(neighbour).collect();
        let limits = (self.config.range_bytes_max, self.config.range_requests_max);
        let mut in_vain = ranges.len();
        for (left, right) in pairs(&ranges, limits.0, limits.1).into_iter().take(MERGES_AT_ONCE) {
            in_vain = 0;
            let mut record = merged(left, right);
            record.began = self.ranges.clock.now().0;
            moves.begin_merge(RangeId(left.descriptor.range_id), record, now + MERGE_AGAIN);
            let (node, left, right) = (self.clone(), left.clone(), right.descriptor.range_id);
            runtime::spawn(async move { node.have_merged(left, right).await });
        }
        in_vain
    }

    async fn have_merged(self: Arc<Self>, left: Neighbour, right: u64) {
        let began = Instant::now();
        let range = left.descriptor.range_id;
        let request = pb::RangeRequest {
            range: Some(pb::RangeRef { range_id: range, epoch: None }),
            body: Some(Ask::Merge(pb::MergeRequest { right_range_id: right })),
        };
        let error = match self.ask_range(left.leader, request, STEP_TIMEOUT).await {
            Ok(_) => None,
            Err(error) => Some(error.message),
        };
        tracing::info!(range, right, ?error, "merged");
        self.moves.lock().merge_over(RangeId(range), began.elapsed(), error);
    }

    // ------------------------------------------------------------ what is left

    pub(super) async fn settle_on(self: &Arc<Self>) {
        let mut lonely = Lonely::new();
        // Most merges finish before the first check; the injected bug needs one that is in
        // progress.
        let every = match Bug::ThawedUnasked.is_injected() {
            true => SETTLE_EVERY / 50,
            false => SETTLE_EVERY,
        };
        let mut all = Every::new(IDLE_PAUSE_MAX);
        loop {
            tokio::time::sleep(every).await;
            let replicas =
                if all.due(Instant::now()) { self.ranges.replicas() } else { self.active() };
            self.settle_merges(&replicas, &mut lonely).await;
        }
    }

    async fn settle_merges(&self, replicas: &[Arc<Replica>], lonely: &mut Lonely) {
        let now = Instant::now();
        lonely.retain(|range, _| self.ranges.replica(*range).is_some());
        for replica in replicas.iter().filter(|replica| replica.range != META_RANGE) {
            // A replica that is merging another range and has fallen behind may be obsolete like
            // any other.
            let stopped = || replica.state().frozen.is_some();
            let settled = if replica.is_merging() && (replica.lead().is_ok() || stopped()) {
                self.settle_merge(replica).await
            } else if has_leader(&replica.group.lease()) {
                lonely.remove(&replica.range);
                continue;
            } else if now >= *lonely.entry(replica.range).or_insert(now + LONELY_AFTER) {
                self.remove_if_gone(replica).await.map(drop)
            } else {
                continue;
            };
            if let Err(why) = settled {
                tracing::debug!(range = %replica.range, why = why.message, "is left as it is");
            }
        }
    }

    async fn settle_merge(&self, replica: &Arc<Replica>) -> Result<(), pb::RangeError> {
        match replica.state().frozen {
            Some(by) => self.settle_frozen(replica, by).await,
            None => replica.end_old_merge(Instant::now() + STEP_TIMEOUT).await,
        }
    }

    pub(super) fn has_leader(&self, range: RangeId) -> bool {
        self.raft.lease(range).as_ref().is_some_and(has_leader)
    }

    /// A frozen range resumes if it will not be merged, and is removed if it was.
    async fn settle_frozen(
        &self,
        replica: &Arc<Replica>,
        by: pb::Freezer,
    ) -> Result<(), pb::RangeError> {
        let leads = replica.lead().is_ok();
        let deadline = Instant::now() + STEP_TIMEOUT;
        if leads && Bug::ThawedUnasked.is_injected() {
            return replica.thaw(by, deadline).await.map(drop);
        }
        // The order matters: the merging range reports to the meta range before it forgets the
        // merge.
        if leads && self.is_being_taken(replica.range, &by).await? {
            return Ok(());
        }
        if !self.remove_if_gone(replica).await? && leads {
            replica.thaw(by, deadline).await?;
            tracing::info!(range = %replica.range, "was not taken over and goes on");
        }
        Ok(())
    }

    /// Whether the range that froze this one may still merge it, or has done so without reporting
    /// it.
    async fn is_being_taken(
        &self,
        range: RangeId,
        by: &pb::Freezer,
    ) -> Result<bool, pb::RangeError> {
        let left = self.owner(&by.start).await?;
        let descriptor = left.descriptor.unwrap_or_default();
        if descriptor.range_id != by.range_id {
            // The freezer was merged itself, which cannot happen while it merges others. An older
            // version means that the meta range is not up to date yet.
            return match version_of(&descriptor) > by.version {
                true => Ok(false),
                false => Err(errors::unavailable("the range that stopped it is not known yet")),
            };
        }
        let request = pb::RangeRequest {
            range: Some(pb::RangeRef { range_id: by.range_id, epoch: None }),
            body: Some(Ask::IsTaking(pb::IsTakingRequest { right_range_id: range.0 })),
        };
        match self.ask_leader(NodeId(left.leader_node_id), request).await? {
            Answer::IsTaking(answer) => Ok(answer.taking),
            _ => Err(errors::unavailable("the range that stopped it gave another answer")),
        }
    }

    /// Removes a replica if its range has ended or has other members. Returns whether it was
    /// removed.
    async fn remove_if_gone(&self, replica: &Arc<Replica>) -> Result<bool, pb::RangeError> {
        let local = replica.descriptor();
        let known = self.owner(&local.start).await?.descriptor.unwrap_or_default();
        let gone = is_gone(&local, &known, (self.id().0, replica.peer().0));
        // The range that merged it removes it itself.
        let by = RangeId(known.range_id);
        if gone && (by == replica.range || self.ranges.replica(by).is_none()) {
            tracing::info!(range = %replica.range, "the range has no replica here any more");
            self.raft.remove(replica.range, replica.peer());
        }
        Ok(gone)
    }

    /// Sends a request to the leader of a range, which may have changed.
    pub(super) async fn ask_leader(
        &self,
        hint: NodeId,
        request: pb::RangeRequest,
    ) -> Result<Answer, pb::RangeError> {
        use pb::range_error::Kind;
        let first = self.ask_range(hint, request.clone(), STEP_TIMEOUT).await;
        match first.as_ref().err().and_then(|error| error.kind.as_ref()) {
            Some(Kind::NotLeader(other)) if other.leader_node_id != 0 => {
                self.ask_range(NodeId(other.leader_node_id), request, STEP_TIMEOUT).await
            }
            _ => first,
        }
    }
}

/// Whether the meta range's descriptor for a replica's first key proves the replica obsolete: the
/// versions along a key only rise, and a range's start never changes.
fn is_gone(
    local: &pb::RangeDescriptor,
    known: &pb::RangeDescriptor,
    (node, peer): (u64, u64),
) -> bool {
    let conf = |descriptor: &pb::RangeDescriptor| descriptor.epoch.map_or(0, |epoch| epoch.conf);
    if known.range_id != local.range_id {
        return version_of(known) > version_of(local);
    }
    let listed = known.replicas.iter().any(|r| r.node_id == node && r.peer_id == peer);
    conf(known) > conf(local) && !listed
}

/// For the trait [`Cluster`](crate::range::Cluster).
pub(super) fn located_at(key: &Bytes) -> pb::LocateRequest {
    let end = quorate_txn::keys::next_key(key);
    pb::LocateRequest { start: key.clone(), end, limit: 1, exact: true }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(id: u64, bytes: u64, requests: u64, apart: bool) -> Neighbour {
        let descriptor = pb::RangeDescriptor { range_id: id, ..pb::RangeDescriptor::default() };
        let size = Some(pb::RangeSize { range_id: id, bytes, requests, apart });
        Neighbour { descriptor, leader: NodeId(1), size, bound: false }
    }

    fn ids(ranges: &[Neighbour]) -> Vec<(u64, u64)> {
        let pairs = pairs(ranges, 10 << 20, 1_000);
        pairs.iter().map(|(l, r)| (l.descriptor.range_id, r.descriptor.range_id)).collect()
    }

    #[test]
    fn small_calm_neighbours_are_merged_in_pairs() {
        let small = |id| range(id, 1 << 10, 0, false);
        let all: Vec<Neighbour> = (1..=6).map(small).collect();
        assert_eq!(ids(&all), [(2, 3), (4, 5)], "never the meta range");
        assert_eq!(ids(&[small(2), range(3, 1 << 10, 0, true), small(4)]), [(3, 4)]);
        assert_eq!(ids(&[range(2, 5 << 20, 0, false), small(3)]), [], "it would soon be split");
        assert_eq!(ids(&[small(2), range(3, 3 << 20, 0, false)]), [], "too much for one entry");
        assert_eq!(ids(&[range(2, 4 << 20, 0, false), small(3)]), [(2, 3)]);
        assert_eq!(ids(&[range(2, 0, 300, false), range(3, 0, 300, false)]), []);
        assert_eq!(ids(&[small(2), Neighbour { size: None, ..small(3) }, small(4)]), []);
        let bound = Neighbour { bound: true, ..small(3) };
        assert_eq!(ids(&[small(2), bound, small(4)]), [(3, 4)], "it would be cut again");
    }

    #[test]
    fn a_replica_is_gone_when_newer_rows_name_others() {
        let descriptor = |id: u64, version: u64, conf: u64, peer: u64| pb::RangeDescriptor {
            range_id: id,
            epoch: Some(pb::Epoch { conf, version }),
            replicas: vec![pb::Replica { node_id: 1, peer_id: peer, role: 0 }],
            ..pb::RangeDescriptor::default()
        };
        let local = descriptor(7, 5, 3, 70);
        let gone = |known: &pb::RangeDescriptor| is_gone(&local, known, (1, 70));
        assert!(!gone(&local));
        assert!(!gone(&descriptor(6, 4, 9, 60)), "the range it was split from, from before");
        assert!(gone(&descriptor(6, 6, 1, 60)), "the range that has taken it over");
        assert!(!gone(&descriptor(7, 9, 9, 70)));
        assert!(!gone(&descriptor(7, 9, 3, 71)), "its own configuration is as new");
        assert!(gone(&descriptor(7, 9, 4, 71)));
    }
}
