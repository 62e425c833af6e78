//! Changes of a range's members: how a leader proposes one, and how each replica applies it.

use prost::Message as _;
use protobuf::Message as _;
use quorate_proto::{PeerId, pb};
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry,
};

use super::apply::own_replica;
use super::config::PROMOTE_LAG_MAX;
use super::group::{Group, encode_conf_state};
use super::machine::{ChangeError, GroupStatus, ReplicaChange};

fn step(kind: ConfChangeType, peer: u64) -> ConfChangeSingle {
    let mut step = ConfChangeSingle::default();
    step.set_change_type(kind);
    step.node_id = peer;
    step
}

/// A change of one replica, which carries that replica.
fn single(kind: ConfChangeType, replica: pb::Replica) -> ConfChangeV2 {
    let mut change = ConfChangeV2::default();
    change.set_changes(vec![step(kind, replica.peer_id)].into());
    change.context = replica.encode_to_vec().into();
    change
}

fn role_in(conf: &ConfState, peer: u64) -> pb::ReplicaRole {
    let is_joint = !conf.voters_outgoing.is_empty();
    match (conf.voters.contains(&peer), conf.voters_outgoing.contains(&peer)) {
        (true, false) if is_joint => pb::ReplicaRole::Incoming,
        (true, _) => pb::ReplicaRole::Voter,
        (false, true) => pb::ReplicaRole::Outgoing,
        (false, false) => pb::ReplicaRole::Learner,
    }
}

/// Whether a learner that has the log up to `matched` may vote. One that never answered must not: a
/// majority could need it.
fn is_caught_up(matched: u64, last_index: u64) -> bool {
    matched > 0 && matched + PROMOTE_LAG_MAX >= last_index
}

impl GroupStatus {
    /// Whether this leader would promote a learner.
    pub fn has_caught_up(&self, learner: PeerId) -> bool {
        let mut progress = self.progress.iter();
        progress.any(|(peer, matched)| *peer == learner && is_caught_up(*matched, self.last_index))
    }
}

impl Group {
    /// Whether one voter is replacing another (rule L8).
    pub fn is_joint(&self) -> bool {
        self.state.descriptor.as_ref().is_some_and(pb::RangeDescriptor::is_joint)
    }

    /// Proposes a change, unless another is under way.
    pub fn propose_change(&mut self, change: &ReplicaChange) -> Result<(), ChangeError> {
        let Some(lead) = self.lead.as_ref().filter(|_| self.leading()) else {
            return Err(ChangeError::NotLeader { leader: self.leader_node() });
        };
        let busy = |why: &str| Err(ChangeError::NotNow(String::from(why)));
        if !lead.serving {
            return busy("the leader does not serve");
        }
        let fits_state = self.is_joint() == (*change == ReplicaChange::LeaveJoint);
        if self.change.is_some() || self.raw.raft.has_pending_conf() || !fits_state {
            return busy("another membership change is under way");
        }
        let conf_change = self.conf_change(change)?;
        if self.raw.propose_conf_change(Vec::new(), conf_change).is_err() {
            return busy("Raft takes no proposal");
        }
        // raft-rs replaces a change that it does not take by an empty entry.
        if self.raw.raft.pending_conf_index != self.last_index() {
            return busy("another membership change is under way");
        }
        Ok(())
    }

    /// Checks a change and gives it the form Raft takes.
    fn conf_change(&self, change: &ReplicaChange) -> Result<ConfChangeV2, ChangeError> {
        let invalid = |why: String| Err(ChangeError::Invalid(why));
        match change {
            ReplicaChange::AddLearner { node, peer } => {
                let descriptor = self.descriptor();
                if own_replica(&descriptor, *node).is_some() {
                    return invalid(format!("{node} has a replica already"));
                }
                if descriptor.replicas.iter().any(|r| r.peer_id >= peer.0) {
                    return invalid(format!("{peer} is not a new peer id"));
                }
                let role = pb::ReplicaRole::Learner as i32;
                let replica = pb::Replica { node_id: node.0, peer_id: peer.0, role };
                Ok(single(ConfChangeType::AddLearnerNode, replica))
            }
            ReplicaChange::Promote { peer } => {
                let role = pb::ReplicaRole::Voter as i32;
                Ok(single(ConfChangeType::AddNode, pb::Replica { role, ..self.promotable(*peer)? }))
            }
            ReplicaChange::Replace { peer, leaving } => {
                self.promotable(*peer)?;
                let may_leave = |old: &&PeerId| {
                    **old != self.peer && self.member(**old).is_ok_and(|old| old.votes())
                };
                let leaving = leaving.iter().filter(may_leave);
                let Some(old) = leaving.min_by_key(|old| self.answered_at(old.0)) else {
                    return Err(ChangeError::NotNow(String::from("the voters have changed")));
                };
                let promotion = step(ConfChangeType::AddNode, peer.0);
                let mut change = ConfChangeV2::default();
                change.set_transition(ConfChangeTransition::Explicit);
                change.set_changes(
                    vec![promotion, step(ConfChangeType::AddLearnerNode, old.0)].into(),
                );
                Ok(change)
            }
            ReplicaChange::LeaveJoint => Ok(ConfChangeV2::default()),
            ReplicaChange::Remove { peer } if *peer == self.peer => {
                invalid(String::from("a leader does not remove itself"))
            }
            ReplicaChange::Remove { peer } => {
                Ok(single(ConfChangeType::RemoveNode, self.member(*peer)?))
            }
        }
    }

    fn member(&self, peer: PeerId) -> Result<pb::Replica, ChangeError> {
        let mut replicas = self.state.descriptor.iter().flat_map(|range| &range.replicas);
        let found = replicas.find(|replica| replica.peer_id == peer.0).copied();
        found.ok_or_else(|| ChangeError::Invalid(format!("{peer} is no replica")))
    }

    /// A learner that has caught up.
    fn promotable(&self, peer: PeerId) -> Result<pb::Replica, ChangeError> {
        let replica = self.member(peer)?;
        if replica.role() != pb::ReplicaRole::Learner {
            return Err(ChangeError::Invalid(format!("{peer} votes already")));
        }
        let matched = self.raw.raft.prs().get(peer.0).map_or(0, |p| p.matched);
        if !is_caught_up(matched, self.last_index()) {
            return Err(ChangeError::NotNow(format!("{peer} lags behind")));
        }
        Ok(replica)
    }

    /// Applies a membership change to Raft and to the descriptor. `false`: it changed nothing.
    pub fn apply_change(&mut self, entry: &Entry) -> Result<bool, String> {
        let change = ConfChangeV2::parse_from_bytes(&entry.data).map_err(|e| e.to_string())?;
        let conf_state = match self.raw.apply_conf_change(&change) {
            Ok(conf_state) => conf_state,
            Err(error) => {
                // Every replica rejects the change alike: earlier entries made it impossible.
                tracing::warn!(range = %self.range, %error, "a membership change did nothing");
                return Ok(false);
            }
        };
        let descriptor = self.state.descriptor.get_or_insert_default();
        if let [step] = change.get_changes() {
            descriptor.replicas.retain(|known| known.peer_id != step.node_id);
            if step.get_change_type() == ConfChangeType::RemoveNode {
                self.destroy |= step.node_id == self.peer.0;
            } else {
                let replica = pb::Replica::decode(&change.context[..]);
                descriptor.replicas.push(replica.map_err(|e| e.to_string())?);
            }
        }
        for replica in &mut descriptor.replicas {
            replica.set_role(role_in(&conf_state, replica.peer_id));
        }
        descriptor.replicas.sort_unstable_by_key(|known| known.peer_id);
        descriptor.epoch.get_or_insert_default().conf += 1;
        self.state.conf_state = encode_conf_state(&conf_state);
        self.raw.mut_store().set_conf_state(conf_state);
        Ok(true)
    }
}
