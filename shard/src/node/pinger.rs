//! The pinger compares this node's clock with the others' and decides whether the node may lead
//! (rule T3). Both sides of a ping learn each other's address. It keeps running while the meta
//! range has no leader, because stale addresses may be the cause.

use std::time::Duration;

use futures::future::join_all;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{Connector as _, NodeId, RangeId, Timestamp, pb};
use quorate_txn::clock::Standing;

use super::config::*;
use super::offsets::{Offset, Seen, Time, heirs, judge};
use super::open::seed_nodes;
use super::{Node, Start};
use crate::transport::Resolver as _;

/// The pings that a peer has missed, unless it refuses this node or its release does not say.
fn missed_in(reply: &pb::Reply) -> Option<pb::MissedPings> {
    match reply.node.as_ref()?.body.as_ref()? {
        Answer::Ping(answer) if reply.error.is_none() => answer.missed.clone(),
        _ => None,
    }
}

impl Node {
    pub(super) async fn ping_on(&self) {
        futures::join!(self.ping_at_intervals(), self.ping_returned());
    }

    /// Pings a node that is back at once. Until then, calls to it would go through a peer, which
    /// may be the next one to stop.
    pub(super) async fn ping_returned(&self) {
        loop {
            self.connector.returned.notified().await;
            let missed = self.connector.reach.read().missed().node_ids;
            join_all(missed.into_iter().map(|node| self.still_takes_leads(NodeId(node)))).await;
        }
    }

    async fn ping_at_intervals(&self) {
        loop {
            tokio::select! {
                biased;
                () = self.ping_all() => {}
                // Do not let peers that did not answer the dry run delay the announcement.
                () = self.rejoin.announced.notified() => continue,
            }
            if !self.raft.inside() {
                tokio::time::sleep(REJOIN_PING_EVERY).await;
                continue;
            }
            let refusals = self.ranges.clock.refusals();
            let mut waited = Duration::ZERO;
            // A refused reading means that some clock is off, so ping again early.
            while waited < PING_EVERY && self.ranges.clock.refusals() == refusals {
                tokio::time::sleep(PING_AGAIN).await;
                waited += PING_AGAIN;
            }
        }
    }

    /// Pings every other node, to learn which are alive and whose clock is off.
    async fn ping_all(&self) {
        let others = self.connector.nodes().into_iter().filter(|node| *node != self.id());
        let others: Vec<NodeId> = others.collect();
        self.connector.reach.write().keep_only(&others);
        let began = self.ranges.clock.monotonic();
        // Each reply is processed on arrival, so the slowest node delays no other.
        join_all(others.iter().map(async |node| {
            if let Some((seen, known)) = self.ping(*node).await {
                self.note(*node, seen);
                self.adopt_reported(&known);
            }
        }))
        .await;
        self.steer(began);
        if others.iter().any(|node| self.is_lost(*node)) {
            self.ask_seeds().await;
        }
        self.save_addresses().await;
        self.judge_clock().await;
    }

    /// Whether the node has not responded for a while, or not since this node started.
    pub(super) fn is_lost(&self, node: NodeId) -> bool {
        let now = self.ranges.clock.monotonic();
        match self.seen.lock().get(&node) {
            Some(seen) => now.saturating_sub(seen.at) >= LIVE_FOR,
            None => now.saturating_sub(self.started) >= REJOIN_TIMEOUT,
        }
    }

    /// Adopts the addresses that peers report for nodes that do not respond at their known address.
    fn adopt_reported(&self, known: &[pb::NodeInfo]) {
        self.connector.adopt_unknown(known);
        let moved = known.iter().filter(|reported| {
            let node = NodeId(reported.node_id);
            node != self.id()
                && self.is_lost(node)
                && self.connector.rpc_addr(node).is_some_and(|addr| addr != reported.rpc_addr)
        });
        let moved: Vec<pb::NodeInfo> = moved.cloned().collect();
        if !moved.is_empty() {
            tracing::info!(?moved, "nodes that do not answer are said to be elsewhere");
            self.connector.adopt(&moved);
        }
    }

    /// Pings the seeds, because all nodes may have new addresses after a restart. Each seed learns
    /// this node's address, and returns its identity and the nodes it knows.
    async fn ask_seeds(&self) {
        let Start::Join(seeds) = &self.config.start else { return };
        for (addr, seed) in seed_nodes(&self.config, seeds) {
            let ping =
                pb::PingRequest { node: Some(self.info()), lives: Some(self.own_incarnations()) };
            let call = self.call_of(Some(Ask::Ping(ping)), PING_TIMEOUT);
            let Ok(Ok(reply)) = tokio::time::timeout(PING_TIMEOUT, seed.call(call)).await else {
                continue;
            };
            if reply.error.is_some() || reply.node_id == self.id().0 {
                continue;
            }
            if let Some(Answer::Ping(answer)) = reply.node.and_then(|node| node.body) {
                tracing::debug!(addr, node = reply.node_id, "a node answers where it was named");
                // A node is the authority on its own address.
                let itself = answer.nodes.iter().filter(|node| node.node_id == reply.node_id);
                self.connector.adopt(&itself.cloned().collect::<Vec<_>>());
                self.adopt_reported(&answer.nodes);
            }
        }
    }

    /// Pings a node just before it is given leadership, because it may be about to stop.
    pub(super) async fn still_takes_leads(&self, node: NodeId) -> bool {
        let Some((seen, _)) = self.ping(node).await else { return false };
        let clock = &self.ranges.clock;
        let usable = seen.usable(clock.monotonic(), clock.max_offset());
        self.note(node, seen);
        usable
    }

    /// Pings a node. Returns its state and the nodes that it knows.
    pub(super) async fn ping(&self, node: NodeId) -> Option<(Seen, Vec<pb::NodeInfo>)> {
        let clock = &self.ranges.clock;
        let reported = self.own_incarnations();
        let request =
            Ask::Ping(pb::PingRequest { node: Some(self.info()), lives: Some(reported.clone()) });
        let sent = clock.monotonic();
        let call = self.call_of(Some(request), PING_TIMEOUT);
        // A relayed ping would not show when the link is back.
        let reply = match self.connector.direct(node) {
            Some(service) => tokio::time::timeout(PING_TIMEOUT, service.call(call)).await.ok(),
            None => None,
        };
        let may_be_late = reply.is_none() && self.raft.hears(node) || self.raft.is_any_node_busy();
        let reply = reply.and_then(Result::ok);
        let reply = reply.filter(|reply| reply.absence(&self.identity.cluster_id).is_none());
        let missed = reply.as_ref().map(missed_in);
        let answer = reply.and_then(|reply| self.read_ping_reply(node, reply, &reported, sent));
        // Rule T3: calls treat a node with a wrong clock as silent.
        let is_off = answer.as_ref().is_some_and(|(seen, _)| seen.refused)
            && clock.standing() == Standing::Agrees;
        match missed.filter(|_| !is_off) {
            Some(missed) => self.connector.reach.write().note_answer(node, missed),
            None => self.connector.reach.write().note_miss(node, may_be_late),
        }
        answer
    }

    fn read_ping_reply(
        &self,
        node: NodeId,
        reply: pb::Reply,
        reported: &pb::FolderLives,
        sent: Duration,
    ) -> Option<(Seen, Vec<pb::NodeInfo>)> {
        let clock = &self.ranges.clock;
        if reply.node_id != node.0 {
            // Another node has taken the address, so the reply does not count.
            tracing::debug!(%node, found = reply.node_id, "another node answers at its address");
            return None;
        }
        if !self.accepts_release_of(node, &reply) {
            return None;
        }
        // In this order a pause between the two counts as a longer round trip.
        let local = clock.physical();
        let at = clock.monotonic();
        let refused = match reply.error {
            Some(pb::RangeError { kind: Some(Kind::ClockSkew(_)), .. }) => true,
            Some(_) => return None,
            None => clock.observe(Timestamp(reply.clock)).is_err(),
        };
        let Answer::Ping(answer) = reply.node?.body? else { return None };
        if self.check_peer(node, &answer.lives.clone().unwrap_or_default()).is_some() {
            return None;
        }
        if !refused {
            self.handle_rejoin_reply(node, reported, answer.refusal.as_ref());
        }
        let offset = Offset::measured(Timestamp(answer.physical), local, at.saturating_sub(sent));
        let oldest_read = Some(Timestamp(answer.oldest_read)).filter(|oldest| !oldest.is_zero());
        let leads = !answer.does_not_lead;
        let time =
            Time { wall_ahead_us: answer.wall_ahead_us, is_unconfirmed: answer.time_unconfirmed };
        let pb::PingResponse { newest_format, disk_full, disk_room, .. } = answer;
        let seen = Seen {
            at,
            offset,
            time,
            refused,
            leads,
            oldest_read,
            newest_format,
            disk_full,
            disk_room,
        };
        Some((seen, answer.nodes))
    }

    fn note(&self, node: NodeId, seen: Seen) {
        let limit = self.ranges.clock.max_offset();
        let before = self.seen.lock().insert(node, seen);
        if before.and_then(|seen| seen.disk_full).is_some() != seen.disk_full.is_some() {
            self.publish_disks();
        }
        let (was, is) = (before.is_some_and(|seen| seen.apart(limit)), seen.apart(limit));
        let offset_us = seen.offset.us;
        if is && !was {
            tracing::warn!(own = %self.id(), %node, offset_us, "the clocks of two nodes disagree");
        } else if was && !is {
            tracing::info!(own = %self.id(), %node, offset_us, "the clocks of two nodes agree");
        }
    }

    /// Rule T3: a node whose clock is far from the middle of all stops leading and says so.
    async fn judge_clock(&self) {
        let clock = &self.ranges.clock;
        let (now, limit, before) = (clock.monotonic(), clock.max_offset(), clock.standing());
        let ahead = clock.last().to_duration().saturating_sub(clock.physical().to_duration());
        let standing = judge(before, &self.seen.lock(), now, limit, ahead);
        clock.set_standing(standing);
        self.note_clocks_compared();
        let refuses = |standing| matches!(standing, Standing::Off { .. });
        if refuses(standing) && !refuses(before) {
            tracing::error!(
                node = %self.id(), %standing, ?limit,
                "this node's clock is off from most others': it neither leads nor runs statements"
            );
        } else if before.leads() && !standing.leads() {
            tracing::error!(
                node = %self.id(), %standing, ?limit,
                "this node's clock is almost off from most others': it hands its leads over"
            );
        } else if !before.leads() && standing.leads() {
            tracing::info!(
                node = %self.id(),
                "this node's clock agrees with most others': it may lead"
            );
        }
        if !standing.leads() {
            self.hand_over_all().await;
        }
        self.raft.set_may_lead(!refuses(standing));
    }

    /// Transfers leadership to other nodes, for a bounded time. The remaining leaderships are kept
    /// while the clock is within the limit, since no other node may be available; beyond the limit
    /// they are given up.
    ///
    /// Beyond the limit no node accepts this node's messages, not even a hand-over: there are no
    /// successors, and leadership ends at once. A transfer that is cut off in the middle has given
    /// its lease up for the rest of the term (rule L2), so stepping down in the same term is safe:
    /// the next leader either has the hand-over applied, and this was its preceding term, or waits
    /// the lease out. That leader refuses a handed-over clock too far ahead of its own, and then
    /// waits as well.
    pub(super) async fn hand_over_all(&self) {
        let clock = &self.ranges.clock;
        let heirs = heirs(&self.seen.lock(), clock.monotonic(), clock.max_offset());
        let moves =
            join_all(self.moves_to(&heirs).into_iter().map(|(r, to)| self.move_lead_to_one(r, to)));
        if tokio::time::timeout(HAND_OVER_TIMEOUT, moves).await.is_err() {
            tracing::warn!(node = %self.id(), "some leads were not handed over in time");
        }
    }

    /// For each range led here, those of these nodes that have a voting replica.
    pub(super) fn moves_to(&self, nodes: &[NodeId]) -> Vec<(RangeId, Vec<NodeId>)> {
        let mut offered = std::collections::BTreeMap::<NodeId, usize>::new();
        let moves = self.led().into_iter().filter_map(|replica| {
            let replicas = replica.descriptor().replicas;
            let voter = |r: &&pb::Replica| r.role() == pb::ReplicaRole::Voter;
            let voters = replicas.iter().filter(voter).map(|r| NodeId(r.node_id));
            let mut fit: Vec<NodeId> = voters.filter(|node| nodes.contains(node)).collect();
            // The first choice is the node that has been that least often.
            fit.sort_by_key(|node| offered.get(node).copied());
            *offered.entry(*fit.first()?).or_default() += 1;
            Some((replica.range, fit))
        });
        moves.collect()
    }

    /// The other nodes that answered lately, agree on the time and may lead.
    pub(super) fn live(&self) -> Vec<NodeId> {
        let clock = &self.ranges.clock;
        let (now, limit) = (clock.monotonic(), clock.max_offset());
        let seen = self.seen.lock();
        let live = seen.iter().filter(|(_, seen)| seen.usable(now, limit));
        let mut live: Vec<_> = live.map(|(node, _)| *node).collect();
        live.sort_unstable();
        live
    }

    /// The reply to a ping. With `nodes`, it includes the known nodes.
    pub(super) fn ping_answer(
        &self,
        nodes: Vec<pb::NodeInfo>,
        refusal: Option<pb::Refusal>,
    ) -> Answer {
        let clock = &self.ranges.clock;
        let does_not_lead = !clock.standing().leads() || self.leaves();
        let oldest_read = self.gateway.get().and_then(|gateway| gateway.oldest_read());
        let missed = Some(self.connector.reach.read().missed());
        let time = self.time.time();
        Answer::Ping(pb::PingResponse {
            nodes,
            missed,
            physical: clock.physical().0,
            wall_ahead_us: time.wall_ahead_us,
            time_unconfirmed: time.is_unconfirmed,
            does_not_lead,
            oldest_read: oldest_read.unwrap_or_default().0,
            newest_format: self.config.accepted_format(),
            lives: Some(self.own_incarnations()),
            refusal,
            disk_full: self.disk_shortage(),
            disk_room: self.raft.disks().rooms.get(&self.id()).copied(),
        })
    }

    /// This node's clock, for status output.
    pub(super) fn clock_state(&self) -> pb::ClockState {
        let clock = &self.ranges.clock;
        let standing = clock.standing();
        pb::ClockState {
            max_offset_us: u64::try_from(clock.max_offset().as_micros()).unwrap_or(u64::MAX),
            off: !standing.leads(),
            refuses: matches!(standing, Standing::Off { .. }),
            ahead_us: standing.ahead_us().unwrap_or_default(),
        }
    }

    /// The other nodes' clocks as seen from here, for status output.
    pub(super) fn clock_offsets(&self) -> Vec<pb::ClockOffset> {
        let now = self.ranges.clock.monotonic();
        let seen = self.seen.lock();
        let offset = |(node, seen): (&NodeId, &Seen)| pb::ClockOffset {
            node_id: node.0,
            measured: true,
            offset_us: seen.offset.us,
            error_us: seen.offset.error_us.unsigned_abs(),
            refused: seen.refused,
            age_ms: u64::try_from(now.saturating_sub(seen.at).as_millis()).unwrap_or(u64::MAX),
        };
        let mut offsets: Vec<_> = seen.iter().map(offset).collect();
        offsets.sort_by_key(|offset| offset.node_id);
        offsets
    }
}
