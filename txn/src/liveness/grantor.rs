//! [`Grantor`]: how the leader of the meta range begins, renews and ends epochs (rules E2, E3).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::pb::epoch_request::Step;
use quorate_proto::{NodeId, Timestamp, pb};

use super::rounds::epoch_lease;
use crate::before_epochs::OLD_CALLS_LIVE;
use crate::clock::NodeClock;
use crate::config::{EPOCH_LEASE, EPOCH_WAIT, ROUND_INTERVAL};
use crate::injected_bugs::Bug;
use crate::long_leases;

/// The clocks of the leader, read before it has checked its lease.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// The monotonic clock.
    pub monotonic: Duration,
    /// The hybrid clock.
    pub clock: Timestamp,
    /// How far apart clocks may be.
    pub max_offset: Duration,
}

impl Now {
    /// Reads a node's clocks.
    pub fn of(clock: &NodeClock) -> Self {
        Self { monotonic: clock.monotonic(), clock: clock.now(), max_offset: clock.max_offset() }
    }
}

/// A node's row, and the promise to its newest epoch.
#[derive(Debug, Default)]
struct Grant {
    state: pb::EpochState,
    promised_until: Duration,
    /// The latest deadline that was granted in this term.
    admit_until: Timestamp,
    is_withdrawn: bool,
}

impl Grant {
    /// Renews the epoch no more, and returns the fields that end it.
    fn end(&mut self, now: Now) -> pb::EpochState {
        self.is_withdrawn = true;
        let expiry = now.clock.bound_after(self.promised_until.saturating_sub(now.monotonic));
        let admitted_until = match Bug::DeadlinesForgotten.is_injected() {
            true => now.clock,
            false => expiry.max(self.admit_until).bound_after(now.max_offset),
        };
        pb::EpochState { ended: self.state.begun, admitted_until: admitted_until.0, ..self.row() }
    }

    /// A row that raises nothing.
    fn row(&self) -> pb::EpochState {
        pb::EpochState { node_id: self.state.node_id, ..Default::default() }
    }
}

fn raise(state: pb::EpochState) -> pb::EpochCommand {
    pb::EpochCommand { state: Some(state), previous: 0 }
}

/// The promises of one term. Nothing of them is stored.
///
/// # Invariants
/// * An epoch is withdrawn before its end is proposed, and is then never renewed in this term.
/// * An epoch that is new here counts as just renewed, because an earlier leader may have done so.
#[derive(Debug)]
pub struct Grantor {
    term: u64,
    grants: BTreeMap<NodeId, Grant>,
    looked_at: Duration,
}

impl Grantor {
    /// The grantor of a term that has applied all earlier entries.
    pub fn new(term: u64, now: Duration) -> Self {
        Self { term, grants: BTreeMap::new(), looked_at: now }
    }

    /// The term in which this node leads the meta range.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Adopts the applied rows.
    pub fn load(&mut self, states: &[pb::EpochState], now: Duration) {
        for state in states {
            let grant = self.grants.entry(NodeId(state.node_id)).or_default();
            if state.begun > grant.state.begun {
                grant.is_withdrawn = false;
                if !Bug::GrantsForgotten.is_injected() {
                    grant.promised_until = now + long_leases::lease(EPOCH_WAIT);
                }
            }
            grant.state.merge(state);
        }
    }

    /// Renews an epoch, and returns the deadline for its commits. Without its lease, the leader
    /// only notes that the holder is alive.
    pub fn renew(
        &mut self,
        node: NodeId,
        round: &pb::Round,
        has_lease: bool,
        now: Now,
    ) -> Option<Timestamp> {
        let grant = self.grants.get_mut(&node).filter(|grant| !grant.is_withdrawn)?;
        if grant.state.live()?.number != round.epoch || grant.state.life != round.life {
            return None;
        }
        grant.promised_until =
            grant.promised_until.max(now.monotonic + long_leases::lease(EPOCH_WAIT));
        let admit_until = now.clock.bound_after(long_leases::lease(EPOCH_LEASE));
        grant.admit_until = grant.admit_until.max(admit_until);
        (has_lease || Bug::GrantedWithoutLease.is_injected()).then_some(admit_until)
    }

    /// Until when an epoch is valid that this node has renewed for itself.
    pub fn valid_until(now: Now) -> Duration {
        now.monotonic + epoch_lease()
    }

    /// Ends the epochs whose promises have expired, and gives removed nodes up. The time in which
    /// the leader has stalled, or could not renew, does not count against the holders.
    pub fn look(
        &mut self,
        is_removed: impl Fn(NodeId) -> bool,
        can_renew: bool,
        now: Now,
    ) -> Vec<pb::EpochCommand> {
        let gap = now.monotonic.saturating_sub(self.looked_at);
        self.looked_at = now.monotonic;
        let stall = if can_renew { gap.saturating_sub(ROUND_INTERVAL) } else { gap };
        let latest = now.monotonic + long_leases::lease(EPOCH_WAIT);
        let mut commands = Vec::new();
        for (node, grant) in &mut self.grants {
            let extended = latest.min(grant.promised_until + stall);
            grant.promised_until = grant.promised_until.max(extended);
            if !can_renew {
                continue;
            }
            grant.is_withdrawn |= is_removed(*node);
            if grant.state.live().is_some() && now.monotonic >= grant.promised_until {
                commands.push(raise(grant.end(now)));
            }
            if is_removed(*node) && !grant.state.has_switched {
                commands.push(raise(pb::EpochState { has_switched: true, ..grant.row() }));
            }
        }
        commands
    }

    /// The command for a request, if it changes a row.
    pub fn step(&mut self, node: NodeId, step: Step, now: Now) -> Option<pb::EpochCommand> {
        if let Step::Begin(begin) = step {
            return self.begin(node, begin, now);
        }
        let grant = self.grants.get_mut(&node)?;
        let state = grant.state;
        let is_live = |number| state.live().is_some_and(|live| live.number == number);
        match step {
            Step::Retire(retire) if is_live(retire.number) => {
                let end = grant.end(now);
                let settled = pb::EpochState { admitted_until: 0, ..end };
                Some(raise(match (retire.is_settled, state.needs_fence()) {
                    (false, _) => end,
                    (true, true) => settled,
                    (true, false) => pb::EpochState { fenced: end.ended, ..settled },
                }))
            }
            Step::End(number) if is_live(number) => {
                grant.is_withdrawn = true;
                None
            }
            Step::Fenced(fenced) if state.fenced < fenced && fenced <= state.ended => {
                Some(raise(pb::EpochState { fenced, ..grant.row() }))
            }
            Step::Switched(_) if !state.has_switched => {
                Some(raise(pb::EpochState { has_switched: true, ..grant.row() }))
            }
            _ => None,
        }
    }

    /// A later incarnation ends the epoch of an earlier one at once: that process is gone (N2).
    fn begin(&mut self, node: NodeId, begin: pb::BeginEpoch, now: Now) -> Option<pb::EpochCommand> {
        let life = begin.life?.nonce;
        let mut state = pb::EpochState { node_id: node.0, ..Default::default() };
        let mut previous = 0;
        if let Some(grant) = self.grants.get_mut(&node) {
            previous = grant.state.begun;
            let is_live = grant.state.live().is_some();
            if begin.asked_at <= previous || is_live && grant.state.life == life {
                return None;
            } else if is_live {
                state = grant.end(now);
            } else if grant.state.is_before_epochs() {
                // The time before epochs needs a fence like one that has ended.
                state.ended = pb::EpochState::BEFORE_EPOCHS;
                state.admitted_until = now.clock.bound_after(OLD_CALLS_LIVE).0;
            }
        } else {
            state.has_switched = true;
        }
        let state = pb::EpochState { begun: now.clock.0, life, ..state };
        Some(pb::EpochCommand { state: Some(state), previous })
    }
}
