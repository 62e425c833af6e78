//! How replicas and workers keep the leases of ranges whose format has no epochs: by the heartbeats
//! of each awake group, and by one heartbeat for each pair of nodes for the quiet ones (rule L6).

use std::time::Duration;

use quorate_proto::client::Lane;
use quorate_proto::{NodeId, RangeId, pb};
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::lease::HeartbeatNote;
use super::quiet::{CohortKey, Quiet};
use crate::raft::config::*;
use crate::raft::group::Group;
use crate::raft::handle::{NodeShared, RaftHandle};
use crate::raft::worker::Worker;

impl NodeShared {
    /// Notifies the other nodes if this one is busy.
    pub fn send_busy_notices(&self) {
        for peer in self.busy_notices.receivers(&self.watched, self.deps.clock.monotonic()) {
            self.send(peer, Lane::Control, pb::RaftFrame { is_busy: true, ..Default::default() });
        }
    }
}

impl RaftHandle {
    /// Whether this node or another one is busy, or has just been (rule L9).
    pub fn is_any_node_busy(&self) -> bool {
        self.shared.busy_notices.is_anyone_late(self.shared.deps.clock.monotonic())
    }
}

/// The cohort of a group that is led here.
fn cohort_of(group: &Group) -> CohortKey {
    let [voters, _] = group.voters();
    let others = voters.into_iter().filter(|peer| *peer != group.peer.0);
    // A voter whose node is not known never answers.
    let mut voters = Vec::from_iter(others.map(|peer| group.node_of(peer).unwrap_or(NodeId(0))));
    voters.sort_unstable();
    CohortKey { bucket: bucket_of(group.range), voters }
}

impl Group {
    /// Only followers whose ranges have no epochs yet answer the rounds of heartbeats.
    pub fn lease_end_by_heartbeats(&self, now: Duration) -> Duration {
        let [incoming, outgoing] = self.voters();
        self.heartbeats.rounds.end(self.peer.0, [&incoming, &outgoing], now).unwrap_or_default()
    }

    /// The nodes of all members but this one, sorted.
    fn other_nodes(&self) -> Vec<NodeId> {
        let replicas = self.state.descriptor.iter().flat_map(|d| &d.replicas);
        let others = replicas.into_iter().filter(|replica| replica.peer_id != self.peer.0);
        let mut nodes: Vec<_> = others.map(|replica| NodeId(replica.node_id)).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Numbers a heartbeat before it leaves, because the lease runs from here (rule L1). Those that
    /// leave together share one `round`.
    pub fn number_heartbeat(
        &mut self,
        heartbeat: &mut Message,
        round: &mut Option<u64>,
        now: Duration,
    ) {
        let round = *round.get_or_insert_with(|| self.heartbeats.rounds.begin(now));
        let quiet_at = self.heartbeats.announces_quiet.then(|| self.last_index());
        heartbeat.context = HeartbeatNote { round, quiet_at }.encode().into();
    }

    /// Records a heartbeat of the leader. Returns the index at which the group is to be quiet.
    pub fn note_heartbeat(&mut self, heartbeat: &Message, now: Duration) -> Option<u64> {
        self.heartbeats.quiet.iter_mut().for_each(|quiet| quiet.since = now);
        HeartbeatNote::decode(&heartbeat.context)?.quiet_at
    }

    /// Takes the round out of an answer. Only one in the current term renews the lease (rule L1).
    pub fn note_heartbeat_answer(&mut self, answer: &mut Message) {
        if let Some(note) = HeartbeatNote::decode(&answer.take_context())
            && self.leading()
            && answer.term == self.term()
            && self.is_member(answer.from)
        {
            self.heartbeats.rounds.answer(answer.from, note.round);
        }
    }

    /// Has the leader announce to its members that the group is quiet (rule L6), if all hold and
    /// committed the last entry, nothing is under way, and nothing happened lately. A minority on
    /// absent nodes is not waited for.
    pub fn announce_if_quiet(&mut self, is_absent: impl Fn(NodeId) -> bool, now: Duration) {
        let last = self.last_index();
        if self.leads_idly()
            && self.lease_end(now) > now
            && self.raw.raft.prs().iter().all(|(peer, progress)| {
                *peer == self.peer.0
                    || (progress.matched == last && progress.committed_index == last)
                    || self.node_of(*peer).is_some_and(&is_absent)
            })
        {
            self.heartbeats.announces_quiet = true;
            self.raw.ping();
        }
    }

    /// Whether this message leaves a quiet group quiet.
    pub fn leaves_quiet(&self, message: &Message) -> bool {
        let Some(quiet) = &self.heartbeats.quiet else { return false };
        let quiet_heartbeat = || {
            HeartbeatNote::decode(&message.context).and_then(|note| note.quiet_at)
                == Some(quiet.last_index)
        };
        message.term == quiet.term
            && match message.get_msg_type() {
                MessageType::MsgHeartbeatResponse => quiet.led,
                MessageType::MsgAppendResponse => quiet.led && !message.reject,
                MessageType::MsgHeartbeat => !quiet.led && quiet_heartbeat(),
                _ => false,
            }
    }

    /// One tick of a leader. It does not step down for the silence of busy nodes, but that renews
    /// no lease.
    pub fn tick_heartbeats(&mut self, node: &NodeShared) {
        let replicas = self.state.descriptor.iter().flat_map(|range| &range.replicas);
        for replica in replicas.filter(|of| node.busy_notices.is_busy(NodeId(of.node_id))) {
            if let Some(progress) = self.raw.raft.mut_prs().get_mut(replica.peer_id) {
                progress.recent_active = true;
            }
        }
        self.raw.tick();
    }

    /// Whether the leader's node has said that it is busy.
    pub fn has_busy_leader(&self, node: &NodeShared) -> bool {
        self.leader_node().is_some_and(|leader| node.busy_notices.is_busy(leader))
    }
}

impl Worker {
    /// One tick of the pairs of nodes.
    pub fn tick_pairs(&mut self, now: Duration) {
        if self.ticks.is_multiple_of(u64::from(ELECTION_TICKS / 2)) {
            let heard = self.contacts.all().map(|(node, contact)| (node, contact.heard_at));
            self.node.busy_notices.set_peers(self.number, heard, now);
        }
        self.tick_quiet(now);
        if self.ticks.is_multiple_of(u64::from(HEARTBEAT_TICKS)) {
            // Quiet messages of this pass must be in the frames before.
            self.round();
            self.send_pair_heartbeats();
        } else {
            // Once for each round of heartbeats, however many nodes answer.
            self.renew_quiet_leases(now);
        }
    }

    /// A pair's heartbeat, or the answer to ours.
    pub fn on_heartbeat(&mut self, from: NodeId, heartbeat: pb::PairHeartbeat, now: Duration) {
        let node = self.node.clone();
        let number = self.number;
        let mine = |bucket: usize| node.worker_of_bucket(bucket) == number;
        let pair = self.quiet.pairs.entry(from).or_default();
        if heartbeat.answer {
            for bucket in pair.answered(&heartbeat, mine, now) {
                self.wake_bucket(from, bucket, true, now);
            }
        } else {
            let (answer, unequal) = pair.receive(&heartbeat, mine, now);
            for bucket in unequal {
                self.wake_bucket(from, bucket, false, now);
            }
            if let Some(answer) = answer {
                self.outbox.push_heartbeat(from, answer);
            }
        }
    }

    fn send_pair_heartbeats(&mut self) {
        let now = self.now();
        for (to, pair) in &mut self.quiet.pairs {
            if let Some(heartbeat) = pair.heartbeat(now) {
                self.outbox.push_heartbeat(*to, heartbeat);
            }
        }
    }

    /// Wakes the groups that have lost their majority, and some of those whose leader is silent.
    fn tick_quiet(&mut self, now: Duration) {
        let may_lead = self.node.may_lead.load(std::sync::atomic::Ordering::SeqCst);
        let lost = self
            .quiet
            .cohorts
            .iter()
            .filter(|(key, _)| !may_lead || key.lacks_majority(&self.quiet.pairs, now));
        for range in Vec::from_iter(lost.flat_map(|(_, cohort)| &cohort.ranges).copied()) {
            self.wake(range, now);
        }
        let mut buckets = self.quiet.pairs.values().flat_map(|pair| &pair.buckets);
        if !buckets.any(|bucket| bucket.followed_silent(now)) {
            return self.quiet.orphans.clear();
        }
        if self.quiet.orphans.is_empty() {
            self.quiet.orphans = self
                .groups
                .keys()
                .rev()
                .copied()
                .filter(|range| self.is_orphan(*range, now))
                .collect();
        }
        for range in
            self.quiet.orphans.split_off(self.quiet.orphans.len().saturating_sub(ORPHANS_PER_TICK))
        {
            self.wake_if_orphan(range, now);
        }
    }

    /// Whether a group is quiet, and its leader's node has fallen silent.
    fn is_orphan(&self, range: RangeId, now: Duration) -> bool {
        let quiet = self.groups.get(&range).and_then(|group| group.heartbeats.quiet.as_ref());
        let pair = quiet
            .filter(|quiet| !quiet.led)
            .and_then(|quiet| self.quiet.pairs.get(quiet.nodes.first()?));
        pair.is_some_and(|pair| pair.buckets[bucket_of(range)].followed_silent(now))
    }

    pub fn wake_if_orphan(&mut self, range: RangeId, now: Duration) {
        if self.is_orphan(range, now) {
            self.wake(range, now);
        }
    }

    fn renew_quiet_leases(&mut self, now: Duration) {
        for (key, cohort) in &self.quiet.cohorts {
            key.renew(&cohort.lease, &self.quiet.pairs, now);
        }
    }

    fn quiet_ranges(&self, which: impl Fn(&Quiet) -> bool) -> Vec<RangeId> {
        let quiet =
            self.groups.iter().filter(|(_, g)| g.heartbeats.quiet.as_ref().is_some_and(&which));
        quiet.map(|(range, _)| *range).collect()
    }

    fn wake_bucket(&mut self, node: NodeId, bucket: usize, led: bool, now: Duration) {
        let ranges = self.quiet_ranges(|quiet| quiet.led == led && quiet.nodes.contains(&node));
        for range in ranges.into_iter().filter(|range| bucket_of(*range) == bucket) {
            self.wake(range, now);
        }
    }

    /// After a group's heartbeats have left, which may have announced that it is quiet.
    pub fn become_quiet_leader(&mut self, range: RangeId, now: Duration) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        if std::mem::take(&mut group.heartbeats.announces_quiet) {
            let nodes = group.other_nodes();
            self.become_quiet(range, true, nodes, now);
        }
    }

    /// The leader announces that the group is quiet. The follower accepts that only if it has
    /// applied everything.
    pub fn become_quiet_follower(
        &mut self,
        range: RangeId,
        from: u64,
        term: u64,
        index: u64,
        now: Duration,
    ) {
        self.apply_deferred(&[range]);
        let Some(group) = self.groups.get(&range) else { return };
        let raft = &group.raw.raft;
        let agreed = raft.state == StateRole::Follower
            && raft.term == term
            && raft.leader_id == from
            && group.last_index() == index
            && group.settled()
            && !group.is_quiet
            && group.initialised();
        if let Some(node) = group.node_of(from).filter(|_| agreed) {
            self.become_quiet(range, false, vec![node], now);
        }
    }

    fn become_quiet(&mut self, range: RangeId, led: bool, nodes: Vec<NodeId>, now: Duration) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        let term = group.term();
        let last_index = group.last_index();
        for node in &nodes {
            let pair = self.quiet.pairs.entry(*node).or_default();
            let bucket = &mut pair.buckets[bucket_of(range)];
            match led {
                true => bucket.add_led((range, term, last_index), now),
                false => bucket.add_followed((range, term, last_index), now),
            }
        }
        let cohort = led.then(|| cohort_of(group));
        if let Some(key) = &cohort {
            let cohort = self.quiet.cohorts.entry(key.clone()).or_default();
            cohort.ranges.insert(range);
            group.shared.share_lease(Some((cohort.lease.clone(), now)));
        }
        group.heartbeats.quiet = Some(Quiet { since: now, term, last_index, led, nodes, cohort });
        self.rest(range, now);
    }

    /// Takes a group that wakes out of the sets of its pairs. A follower's election timer starts at
    /// its last answer for the group, because that may have renewed the lease.
    pub fn leave_pairs(&mut self, range: RangeId, now: Duration) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        let Some(quiet) = group.heartbeats.quiet.take() else { return };
        for node in &quiet.nodes {
            let bucket = &mut self.quiet.pairs.entry(*node).or_default().buckets[bucket_of(range)];
            if quiet.led {
                let members = group.state.descriptor.iter().flat_map(|range| &range.replicas);
                for member in members.filter(|member| member.node_id == node.0) {
                    if let Some(at) = bucket.renewed_at(quiet.since) {
                        group.heartbeats.rounds.answer_sent_at(member.peer_id, at);
                    }
                }
            } else if bucket.followed_silent(now) {
                let silence = now.saturating_sub(bucket.received_at().max(quiet.since));
                let ticks = (silence.as_millis() / TICK.as_millis()).min(ELECTION_TICKS.into());
                group.raw.raft.election_elapsed = ticks as usize;
                group.campaign_soon();
                group.loyalty.unbound_until = bucket.received_at().max(quiet.since) + LEADER_WAIT;
            } else {
                group.loyalty.unbound_until = now + LEADER_WAIT;
            }
            let set = if quiet.led { &mut bucket.led } else { &mut bucket.followed };
            set.remove(range, quiet.term, quiet.last_index);
        }
        if let Some(key) = quiet.cohort {
            group.publish(now);
            group.shared.share_lease(None);
            let cohort = self.quiet.cohorts.entry(key.clone()).or_default();
            if cohort.ranges.remove(&range) && cohort.ranges.is_empty() {
                self.quiet.cohorts.remove(&key);
            }
            group.raw.ping();
        }
    }
}
