//! Places leadership. A range that one gateway uses far more than the others is led on that
//! gateway's node. One that is mostly written together with another follows that one's leader. The
//! rest are spread evenly. Each leader decides for the ranges it leads. If a locality is preferred
//! and has a live replica, only the nodes within it are candidates.
//!
//! A range that is used from this node stays here, however many leaderships that makes, so the two
//! goals do not move a leadership back and forth. A new leadership is left alone until its use is
//! known. One that `ISOLATE … TO NODE` has placed is left alone until its term ends.
//!
//! `PAUSE MOVES` stops all of this, except for the moves into a preferred locality.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::future::join_all;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{Locality, NodeId, Placements, RangeId, pb};
use quorate_txn::keys::{Bucket, next_key};
use tokio::time::Instant;

use super::Node;
use super::config::{
    LEAD_SETTLES, LEADS_AT_ONCE, LEADS_SHARE, PAUSE_CHECK_TIMEOUT, RANGES_AT_ONCE, STEP_TIMEOUT,
    USES_CLEAR_PERCENT, USES_MIN,
};
use crate::range::{META_RANGE, Replica};

/// Stands for the statements that were sent here because this node leads a shard group's range.
pub(super) const FORWARDED: NodeId = NodeId(0);

/// For how many rounds each range has been led here.
#[derive(Debug, Default)]
pub(super) struct Leads(HashMap<RangeId, u32>);

impl Leads {
    /// Counts a round, and returns the replicas that have led here for a while.
    fn settled(&mut self, led: Vec<Arc<Replica>>) -> Vec<Arc<Replica>> {
        let before = std::mem::take(&mut self.0);
        let rounds = |range| before.get(&range).map_or(0, |rounds| rounds + 1);
        self.0 = led.iter().map(|replica| (replica.range, rounds(replica.range))).collect();
        led.into_iter().filter(|replica| rounds(replica.range) >= LEAD_SETTLES).collect()
    }
}

/// The node that uses a range far more than all others, if any. Statements that follow the leader
/// show no preference.
fn favourite(uses: &BTreeMap<NodeId, u64>) -> Option<NodeId> {
    if uses.get(&FORWARDED).is_some_and(|count| *count >= USES_MIN) {
        return None;
    }
    let total: u64 = uses.values().sum();
    let (node, most) = uses.iter().max_by_key(|(_, count)| **count)?;
    (total >= USES_MIN && most * 100 >= total * USES_CLEAR_PERCENT).then_some(*node)
}

/// The nodes that can lead, with their localities, and where leaders are preferred.
struct Candidates {
    live: BTreeMap<NodeId, Locality>,
    placements: Arc<Placements>,
}

impl Candidates {
    /// Whether a replica is being added, perhaps in the place of the last leader (rule L8).
    fn has_learner(&self, replica: &Replica) -> bool {
        let is_live = |member: &pb::Replica| self.live.contains_key(&NodeId(member.node_id));
        replica.descriptor().replicas.iter().any(|member| !member.voted() && is_live(member))
    }

    /// The live voters in the range's preferred locality or, if it has none, all of them.
    fn of(&self, replica: &Replica) -> Vec<NodeId> {
        let range = replica.descriptor();
        let voters = range.replicas.iter().filter(|r| r.role() == pb::ReplicaRole::Voter);
        let live = voters.filter_map(|voter| self.live.get_key_value(&NodeId(voter.node_id)));
        let wanted = &self.placements.of(&range.start, &range.end).leaders;
        let has_preferred = live.clone().any(|(_, at)| at.is_within(wanted));
        live.filter(|(_, at)| !has_preferred || at.is_within(wanted)).map(|(id, _)| *id).collect()
    }
}

/// A range that is led here, and the nodes that may lead it.
type Led = (Arc<Replica>, Vec<NodeId>);

impl Node {
    /// One round: moves some leaderships to the nodes that use them, or else to nodes that have
    /// few. Returns whether the next round may have work.
    pub(super) async fn place_leads(&self, leads: &mut Leads) -> bool {
        let settled = leads.settled(self.led());
        let has_new = settled.len() < leads.0.len();
        let (mut wanted, mut free) = (Vec::new(), Vec::new());
        let mut misplaced = Vec::new();
        let live = self.live();
        let Some(candidates) = self.candidates(&live) else { return true };
        for replica in settled {
            let fit = candidates.of(&replica);
            match favourite(&replica.uses.take()) {
                _ if replica.is_placed() || fit.is_empty() || candidates.has_learner(&replica) => {}
                Some(node) if node == self.id() && fit.contains(&node) => {}
                user if !fit.contains(&self.id()) => {
                    let any = fit[replica.range.0 as usize % fit.len()];
                    let node = user.filter(|node| fit.contains(node)).unwrap_or(any);
                    misplaced.push((replica.range, node));
                }
                Some(node) if fit.contains(&node) => wanted.push((replica, node)),
                Some(_) | None => free.push((replica, fit)),
            }
        }
        let (counts, mut together) = (self.lead_counts(&live), BTreeSet::new());
        let fair = counts.values().sum::<u64>() / counts.len().max(1) as u64 + LEADS_AT_ONCE as u64;
        // Otherwise one range that all transactions write would draw every leader to its node.
        let is_below = |node, limit| counts.get(&node).is_some_and(|count| *count < limit);
        for (replica, fit) in &free {
            match self.partner_of(replica).await {
                Some((partner, node)) if node == self.id() && is_below(node, 2 * fair) => {
                    together.extend([replica.range, partner]);
                }
                Some((_, node)) if fit.contains(&node) && is_below(node, fair * 3 / 2) => {
                    together.insert(replica.range);
                    wanted.push((replica.clone(), node));
                }
                Some(_) | None => {}
            }
        }
        free.retain(|(replica, _)| !together.contains(&replica.range));
        let most = LEADS_AT_ONCE.max(leads.0.len() / LEADS_SHARE);
        wanted.retain(|(_, node)| live.contains(node));
        let wanted = wanted.into_iter().map(|(replica, node)| (replica.range, node)).collect();
        misplaced.retain(|(_, node)| live.contains(node));
        self.move_leads(misplaced, most).await > 0
            || self.balance_leads(wanted, most).await > 0
            || self.balance_leads(self.spread(free, &live, most), most).await > 0
            || has_new
    }

    /// Like [`Self::move_leads`], if the meta range says that moves are not paused.
    async fn balance_leads(&self, moves: Vec<(RangeId, NodeId)>, most: usize) -> usize {
        if moves.is_empty() {
            return 0;
        }
        let request = Ask::Moves(pb::MovesRequest::default());
        match self.at_meta(request, false, Instant::now() + PAUSE_CHECK_TIMEOUT).await {
            Ok(Answer::Moves(answer)) if !answer.paused => self.move_leads(moves, most).await,
            _ => 0,
        }
    }

    fn candidates(&self, live: &[NodeId]) -> Option<Candidates> {
        let book = self.connector.book().into_iter().filter(|n| live.contains(&NodeId(n.node_id)));
        let mut live = BTreeMap::from_iter(live.iter().map(|node| (*node, Locality::default())));
        live.extend(book.map(|n| (NodeId(n.node_id), n.locality.parse().unwrap_or_default())));
        live.insert(self.id(), self.config.locality.clone());
        Some(Candidates { live, placements: self.placements()? })
    }

    /// The range that most transactions of this one are anchored in, and its leader.
    async fn partner_of(&self, replica: &Replica) -> Option<(RangeId, NodeId)> {
        let (anchors, start) = (replica.partners.take()?, replica.span().start);
        for key in anchors.candidates() {
            let request = pb::LocateRequest {
                start: key.clone(),
                end: next_key(key),
                limit: 1,
                exact: false,
            };
            let found = self.locate(request, false, Instant::now() + STEP_TIMEOUT).await.ok()?;
            let pb::node_response::Body::Locate(mut found) = found else { return None };
            let route = found.routes.pop()?;
            let range = route.descriptor?;
            if anchors.draw_to(&start, (&range.start, &range.end)) {
                return Some((RangeId(range.range_id), NodeId(route.leader_node_id)));
            }
        }
        None
    }

    /// How many ranges each of these nodes leads.
    fn lead_counts(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, u64> {
        let mut leaders: BTreeMap<NodeId, u64> = nodes.iter().map(|node| (*node, 0)).collect();
        for load in self.loads.lock().iter() {
            if let Some(count) = leaders.get_mut(&NodeId(load.node_id)) {
                *count = load.leaders;
            }
        }
        leaders
    }

    /// Moves up to `most` leaderships in batches, and returns how many have moved.
    async fn move_leads(&self, mut moves: Vec<(RangeId, NodeId)>, most: usize) -> usize {
        for node in BTreeSet::from_iter(moves.iter().map(|(_, node)| *node)) {
            if !self.still_takes_leads(node).await {
                moves.retain(|(_, to)| *to != node);
            }
        }
        let mut moved = 0;
        while moved < most && !moves.is_empty() {
            let batch = moves.drain(..moves.len().min(most - moved).min(RANGES_AT_ONCE));
            let done = join_all(batch.map(|(range, node)| self.move_lead(range, node))).await;
            moved += done.into_iter().filter(|has_moved| *has_moved).count();
        }
        moved
    }

    /// Up to `most` moves of these leaderships to the live nodes that lead the fewest, while that
    /// makes the numbers more even.
    fn spread(&self, mut free: Vec<Led>, live: &[NodeId], most: usize) -> Vec<(RangeId, NodeId)> {
        let mut leaders = self.lead_counts(live);
        let (led, mut moves) = (self.led().len(), Vec::new());
        // The last ranges move first. Clients may have connected to the leaders of shard groups.
        free.sort_by_cached_key(|(replica, _)| Bucket::of(&replica.span().start).is_none());
        while moves.len() < most
            && let Some((count, node)) = leaders.iter().map(|(node, count)| (*count, *node)).min()
            // Other leaders transfer to the same nodes meanwhile, so each further transfer needs a
            // wider gap.
            && count + 1 < led.saturating_sub(2 * moves.len()) as u64
        {
            match free.iter().rposition(|(_, fit)| fit.contains(&node)) {
                Some(at) => {
                    moves.push((free.remove(at).0.range, node));
                    leaders.insert(node, count + 1);
                }
                None => drop(leaders.remove(&node)),
            }
        }
        moves
    }

    /// Transfers to the first of these nodes that accepts: one may just have died.
    pub(super) async fn move_lead_to_one(&self, range: RangeId, nodes: Vec<NodeId>) -> bool {
        for to in nodes {
            if self.move_lead(range, to).await {
                return true;
            }
        }
        false
    }

    /// Transfers leadership and returns whether that succeeded.
    pub(super) async fn move_lead(&self, range: RangeId, to: NodeId) -> bool {
        let transfer = async {
            if range == META_RANGE {
                self.outlast_silent_epochs().await;
            }
            self.raft.transfer(range, to).await
        };
        let moved = tokio::time::timeout(STEP_TIMEOUT, transfer).await;
        match moved {
            Ok(Ok(())) => tracing::info!(%range, %to, "the lead moved"),
            Ok(Err(ref why)) => tracing::debug!(%range, %to, %why, "the lead did not move"),
            Err(_) => tracing::debug!(%range, %to, "the move of the lead takes long"),
        }
        matches!(moved, Ok(Ok(())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_majority_of_uses_has_a_favourite() {
        let of = |counts: &[u64]| {
            let uses = (1..).map(NodeId).zip(counts.iter().copied()).collect();
            favourite(&uses).map(|node| node.0)
        };
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[USES_MIN - 1]), None);
        assert_eq!(of(&[0, USES_MIN]), Some(2));
        assert_eq!(of(&[500, 500]), None);
        assert_eq!(of(&[300, 340, 360]), None);
        assert_eq!(of(&[100, 800, 100]), Some(2));
    }
}
