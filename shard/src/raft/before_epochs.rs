//! Quiet groups of ranges whose format has no epochs: one heartbeat for each pair of nodes keeps
//! their leases (rule L6).

use std::time::Duration;

use quorate_proto::{NodeId, RangeId, pb};
use raft::StateRole;
use raft::eraftpb::MessageType;

use super::config::*;
use super::group::{Group, HeartbeatNote, Quiet};
use super::quiet::{CohortKey, bucket_of};
use super::worker::Worker;

/// A pair of nodes wakes its groups when no heartbeat or reply has arrived for this long.
pub const PAIR_SILENCE: Duration = Duration::from_millis(700);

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
    /// Whether the leader may announce to its members that the group is quiet (rule L6): all hold
    /// and committed the last entry, nothing is under way, nothing happened lately. A minority on
    /// absent nodes is not waited for.
    pub fn may_quiet(&self, is_absent: impl Fn(NodeId) -> bool, now: Duration) -> bool {
        let raft = &self.raw.raft;
        let last = self.last_index();
        self.leads_idly()
            && self.lease_end(now) > now
            && raft.prs().iter().all(|(peer, progress)| {
                *peer == self.peer.0
                    || (progress.matched == last && progress.committed_index == last)
                    || self.node_of(*peer).is_some_and(&is_absent)
            })
    }

    /// Whether this message leaves a quiet group quiet.
    pub fn leaves_quiet(&self, message: &raft::eraftpb::Message) -> bool {
        let Some(quiet) = self.quiet.as_ref().filter(|_| !self.has_epochs()) else { return false };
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

    /// Keeps the leader from stepping down for the silence of busy nodes. That renews no lease.
    pub fn count_as_active(&mut self, busy: &[NodeId]) {
        let replicas = self.state.descriptor.iter().flat_map(|range| &range.replicas);
        for replica in replicas.filter(|replica| busy.contains(&NodeId(replica.node_id))) {
            if let Some(progress) = self.raw.raft.mut_prs().get_mut(replica.peer_id) {
                progress.recent_active = true;
            }
        }
    }
}

impl Worker {
    /// A pair's heartbeat, or the answer to ours.
    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        heartbeat: pb::PairHeartbeat,
        now: Duration,
    ) {
        let node = self.node.clone();
        let number = self.number;
        let mine = |bucket: usize| node.worker_of_bucket(bucket) == number;
        let pair = self.pairs.entry(from).or_default();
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

    pub(super) fn send_pair_heartbeats(&mut self) {
        let now = self.now();
        for (to, pair) in &mut self.pairs {
            if let Some(heartbeat) = pair.heartbeat(now) {
                self.outbox.push_heartbeat(*to, heartbeat);
            }
        }
    }

    /// Wakes the groups that have lost their majority, and some of those whose leader is silent.
    pub(super) fn tick_quiet(&mut self, now: Duration) {
        let may_lead = self.node.may_lead.load(std::sync::atomic::Ordering::SeqCst);
        let lost = self
            .cohorts
            .iter()
            .filter(|(key, _)| !may_lead || key.lacks_majority(&self.pairs, now));
        for range in Vec::from_iter(lost.flat_map(|(_, cohort)| &cohort.ranges).copied()) {
            self.wake(range, now);
        }
        let mut buckets = self.pairs.values().flat_map(|pair| &pair.buckets);
        if !buckets.any(|bucket| bucket.followed_silent(now)) {
            return self.orphans.clear();
        }
        if self.orphans.is_empty() {
            self.orphans = self
                .groups
                .keys()
                .rev()
                .copied()
                .filter(|range| self.is_orphan(*range, now))
                .collect();
        }
        for range in self.orphans.split_off(self.orphans.len().saturating_sub(ORPHANS_PER_TICK)) {
            self.wake_if_orphan(range, now);
        }
    }

    /// Whether a group is quiet, and its leader's node has fallen silent.
    fn is_orphan(&self, range: RangeId, now: Duration) -> bool {
        let quiet = self.groups.get(&range).and_then(|group| group.quiet.as_ref());
        let pair =
            quiet.filter(|quiet| !quiet.led).and_then(|quiet| self.pairs.get(quiet.nodes.first()?));
        pair.is_some_and(|pair| pair.buckets[bucket_of(range)].followed_silent(now))
    }

    pub(super) fn wake_if_orphan(&mut self, range: RangeId, now: Duration) {
        if self.is_orphan(range, now) {
            self.wake(range, now);
        }
    }

    pub(super) fn renew_quiet_leases(&mut self, now: Duration) {
        for (key, cohort) in &self.cohorts {
            key.renew(&cohort.lease, &self.pairs, now);
        }
    }

    fn quiet_ranges(&self, which: impl Fn(&Quiet) -> bool) -> Vec<RangeId> {
        let quiet = self.groups.iter().filter(|(_, g)| g.quiet.as_ref().is_some_and(&which));
        quiet.map(|(range, _)| *range).collect()
    }

    fn wake_bucket(&mut self, node: NodeId, bucket: usize, led: bool, now: Duration) {
        let ranges = self.quiet_ranges(|quiet| quiet.led == led && quiet.nodes.contains(&node));
        for range in ranges.into_iter().filter(|range| bucket_of(*range) == bucket) {
            self.wake(range, now);
        }
    }

    /// The quiet mark has just been put into this group's heartbeats.
    pub(super) fn become_quiet_leader(&mut self, range: RangeId, now: Duration) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        group.quiet_announced = false;
        let nodes = group.other_nodes();
        self.become_quiet(range, true, nodes, now);
    }

    /// The leader announces that the group is quiet. The follower accepts that only if it has
    /// applied everything.
    pub(super) fn become_quiet_follower(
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
            && group.quiet.is_none()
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
            let pair = self.pairs.entry(*node).or_default();
            let bucket = &mut pair.buckets[bucket_of(range)];
            match led {
                true => bucket.add_led((range, term, last_index), now),
                false => bucket.add_followed((range, term, last_index), now),
            }
        }
        let cohort = led.then(|| cohort_of(group));
        if let Some(key) = &cohort {
            let cohort = self.cohorts.entry(key.clone()).or_default();
            cohort.ranges.insert(range);
            group.shared.share_lease(Some((cohort.lease.clone(), now)));
        }
        self.rest(range, Quiet { since: now, term, last_index, led, nodes, cohort });
    }

    /// Takes a group that wakes out of the sets of its pairs. A follower's election timer starts at
    /// its last answer for the group, because that may have renewed the lease.
    pub(super) fn leave_pairs(&mut self, range: RangeId, quiet: Quiet, now: Duration) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        for node in &quiet.nodes {
            let bucket = &mut self.pairs.entry(*node).or_default().buckets[bucket_of(range)];
            if quiet.led {
                let members = group.state.descriptor.iter().flat_map(|range| &range.replicas);
                for member in members.filter(|member| member.node_id == node.0) {
                    if let Some(at) = bucket.renewed_at(quiet.since) {
                        group.rounds.answer_sent_at(member.peer_id, at);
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
            let cohort = self.cohorts.entry(key.clone()).or_default();
            if cohort.ranges.remove(&range) && cohort.ranges.is_empty() {
                self.cohorts.remove(&key);
            }
            group.raw.ping();
        }
    }
}
