//! Lets idle groups go quiet, and wakes them (rule L6). A quiet group gets no ticks. It wakes for a
//! message or a request, and when the rounds report something that concerns it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_proto::RangeId;

use super::config::{ACTIVE_FOR, ORPHANS_PER_TICK, QUESTIONS_PER_LOOK, QUIET_AFTER_TICKS};
use super::group::Group;
use super::handle::NodeShared;
use super::shared::RaftMetrics;
use super::worker::Worker;

impl Group {
    /// Whether the replica leads, has applied its log, and has had nothing under way for a while.
    pub fn leads_idly(&self) -> bool {
        let raft = &self.raw.raft;
        self.lead.as_ref().is_some_and(|lead| lead.serving && lead.transfer.is_none())
            && self.leading()
            && self.change.is_none()
            && !self.is_quiet
            && self.idle_ticks >= QUIET_AFTER_TICKS
            && self.settled()
            && !raft.has_pending_conf()
            && raft.lead_transferee.is_none()
            && self.voters()[1].is_empty()
    }

    /// Whether a replica of a range with epochs has nothing to do in its ticks.
    pub fn may_rest(&self, node: &NodeShared, now: Duration) -> bool {
        if self.lead.is_some() {
            return self.leads_idly() && self.has_served_followers(node, now);
        }
        self.is_bound()
            && self.idle_ticks >= QUIET_AFTER_TICKS
            && !self.misses_leader()
            && self.state.applied_index == self.raw.raft.raft_log.committed
    }
}

impl Worker {
    /// Publishes the groups that are awake, or were not long ago.
    pub(super) fn publish_active(&mut self, now: Duration) {
        self.rested.retain(|_, since| now < *since + ACTIVE_FOR);
        let active = self.awake.iter().chain(self.rested.keys()).copied();
        *self.node.active[self.number].lock() = active.collect();
    }

    /// Stops the ticks of a group.
    pub(super) fn rest(&mut self, range: RangeId, now: Duration) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        self.rested.insert(range, now);
        group.is_quiet = true;
        group.raw.mut_store().shrink();
        group.raw.raft.maybe_free_inflight_buffers();
        RaftMetrics::inc(&self.node.metrics.groups_quieted);
    }

    /// Wakes a group if it is quiet.
    pub(super) fn wake(&mut self, range: RangeId, now: Duration) {
        let Some(group) = self.groups.get_mut(&range).filter(|group| group.is_quiet) else {
            return;
        };
        group.is_quiet = false;
        self.awake.insert(range);
        group.touch();
        group.raw.raft.election_elapsed = 0;
        self.leave_pairs(range, now);
        RaftMetrics::inc(&self.node.metrics.groups_woken);
        self.dirty.insert(range);
    }

    /// Looks at all groups if the rounds have news. Leaders wake if they have something to send.
    /// Deserted followers hold their elections at once if they were active lately, else in turn.
    pub(super) fn follow_rounds(&mut self, now: Duration) {
        let may_lead = self.node.may_lead.load(Ordering::SeqCst);
        let seen = (self.node.rounds.lock().changes(), may_lead);
        if std::mem::replace(&mut self.rounds_seen, seen) == seen {
            return;
        }
        let mut leaders = Vec::new();
        let mut active = Vec::new();
        self.deserted.clear();
        for (range, group) in self.groups.iter().rev().filter(|(_, group)| group.has_epochs()) {
            if group.lead.is_some() {
                let rests = || may_lead && group.has_served_followers(&self.node, now);
                leaders.extend((group.is_quiet && !rests()).then_some(*range));
            } else if group.is_deserted(&self.node) {
                let is_active = !group.is_quiet || self.rested.contains_key(range);
                if is_active { &mut active } else { &mut self.deserted }.push(*range);
            }
        }
        leaders.into_iter().for_each(|range| self.wake(range, now));
        active.into_iter().rev().for_each(|range| self.elect_if_deserted(range, now));
        self.elect_some(now);
    }

    /// Starts the next elections of idle ranges.
    pub(super) fn elect_some(&mut self, now: Duration) {
        for range in self.deserted.split_off(self.deserted.len().saturating_sub(ORPHANS_PER_TICK)) {
            self.elect_if_deserted(range, now);
        }
    }

    fn elect_if_deserted(&mut self, range: RangeId, now: Duration) {
        if !self.groups.get(&range).is_some_and(|group| group.is_deserted(&self.node)) {
            return;
        }
        self.wake(range, now);
        let Some(group) = self.groups.get_mut(&range) else { return };
        if group.unbind(&self.node) {
            group.campaign_if_due(&self.node, now, &mut self.rng);
            self.dirty.insert(range);
        }
    }

    /// A request has come to a follower, so its sender may have found no leader.
    pub(super) fn on_wanted(&mut self, range: RangeId, now: Duration) {
        self.wake_if_orphan(range, now);
        self.elect_if_deserted(range, now);
        if let Some(group) = self.groups.get_mut(&range) {
            group.ask_leader(now);
            self.dirty.extend((!group.notices.is_empty()).then_some(range));
        }
    }

    /// Lets the followers that have heard nothing for longest ask their leaders. That finds a
    /// replica whose removal or release was lost, at a cost that no number of ranges raises.
    pub(super) fn question_leaders(&mut self, now: Duration) {
        let bound = self.groups.values().filter(|group| group.is_bound());
        let checked = bound.map(|group| (group.loyalty.checked_at, group.range));
        let mut due = Vec::from_iter(checked.filter(|(at, _)| now >= *at + ACTIVE_FOR));
        if due.len() > QUESTIONS_PER_LOOK {
            due.select_nth_unstable(QUESTIONS_PER_LOOK);
        }
        for (_, range) in due.into_iter().take(QUESTIONS_PER_LOOK) {
            self.groups.get_mut(&range).into_iter().for_each(|group| group.ask_leader(now));
            self.dirty.insert(range);
        }
    }
}
