//! Changing a range at its leader: split, leadership transfer, change of replicas, safe point.

use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeId, PeerId, Timestamp, must_rise, pb};
use quorate_txn::config::TXN_FLOOR_LAG_MIN;
use quorate_txn::injected_bugs::Bug;
use tokio::time::Instant;

use super::config::{BOUND_BYTES, CHANGE_RETRY};
use super::errors::{self, Outcome};
use super::replica::{Replica, version_of};
use super::requests::now;
use crate::engine::KeySpan;
use crate::raft::{ChangeError, ProposeError, RaftHandle, ReplicaChange};

/// The next step from the current replicas to the wanted ones.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Add(NodeId),
    Promote(PeerId),
    /// A learner takes the place of one of these voters.
    Replace(PeerId, Vec<PeerId>),
    LeaveJoint,
    Remove(PeerId),
    /// The leader cannot remove itself. One of these nodes takes over, once the learner that
    /// replaces the leader has caught up: a new term would begin its snapshot again.
    LeadElsewhere(Vec<NodeId>, Option<PeerId>),
    Done,
}

/// A range with fewer voters survives no failure before or after a replacement.
const JOINT_VOTERS_MIN: usize = 3;

/// Adds before it removes, so that the number of voters never falls below what it was. It does not
/// rise either when one replaces another (rule L8).
fn next_step(range: &pb::RangeDescriptor, wanted: &[u64], this_node: NodeId) -> Step {
    if range.is_joint() {
        return Step::LeaveJoint;
    }
    let on = |node: &u64| range.replicas.iter().find(|replica| replica.node_id == *node);
    let gone = || range.replicas.iter().filter(|replica| !wanted.contains(&replica.node_id));
    let others = || gone().filter(|replica| replica.node_id != this_node.0);
    if let Some(learner) = others().find(|replica| !replica.votes()) {
        return Step::Remove(PeerId(learner.peer_id));
    }
    let leaving = Vec::from_iter(others().map(|replica| PeerId(replica.peer_id)));
    let successors = wanted.iter().filter(|node| on(node).is_some_and(pb::Replica::votes));
    let successors = successors.copied().map(NodeId).collect();
    let voters = range.voters().count();
    let replaces =
        voters >= JOINT_VOTERS_MIN.max(wanted.len()) && !Bug::PromotedAlone.is_injected();
    for node in wanted {
        match on(node) {
            None => return Step::Add(NodeId(*node)),
            Some(replica) if replica.votes() => {}
            Some(learner) if !replaces => return Step::Promote(PeerId(learner.peer_id)),
            Some(learner) if leaving.is_empty() => {
                return Step::LeadElsewhere(successors, Some(PeerId(learner.peer_id)));
            }
            Some(learner) => return Step::Replace(PeerId(learner.peer_id), leaving),
        }
    }
    match leaving.first() {
        Some(voter) => Step::Remove(*voter),
        None if gone().next().is_some() => Step::LeadElsewhere(successors, None),
        None => Step::Done,
    }
}

/// A long key's prefix that is still above the range's start.
fn short_bound(key: &[u8], start: &[u8]) -> Option<Bytes> {
    let mut prefixes = BOUND_BYTES.into_iter().map(|length| &key[..length.min(key.len())]);
    prefixes.find(|prefix| *prefix > start).map(Bytes::copy_from_slice)
}

impl Replica {
    fn driver(&self) -> Result<RaftHandle, pb::RangeError> {
        let raft = self.node.raft().cloned();
        raft.ok_or_else(|| errors::unavailable("the node is starting"))
    }

    /// Splits the range before `request.key` (rule L5).
    pub(crate) async fn split(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        mut request: pb::SplitRequest,
        deadline: Instant,
    ) -> Outcome {
        self.lead()?;
        let before = self.descriptor();
        let end = quorate_txn::keys::next_key(&request.key);
        {
            let core = self.core.lock();
            let asked = std::iter::once((&request.key[..], &end[..]));
            self.check_route(&core, epoch, asked)?;
            if core.is_meta() {
                return Err(errors::invalid("the meta range is not split"));
            }
        }
        if request.key == before.start {
            return Err(errors::invalid("a range is not split at its first key"));
        }
        if request.by_itself {
            request.key = short_bound(&request.key, &before.start)
                .ok_or_else(|| errors::invalid("the keys are too long for the bound of a range"))?;
        }
        let peers = before.replicas.len() as u64;
        let first = self.cluster()?.allocate(1 + peers).await?;
        let term = self.lead()?;
        let right = KeySpan::new(request.key.clone(), before.end.clone());
        let (right_bytes, left_bytes) = self.divide_bytes(&right).map_err(|e| self.broken(&e))?;
        let waiter = {
            let mut core = self.core.lock();
            let now = core.descriptor();
            if version_of(&now) != version_of(&before) || now.replicas != before.replicas {
                return Err(errors::stale_route(self.range, vec![now]));
            }
            if core.any_leaving() || core.state.taking.is_some() {
                let why = format!("{} is being split or merged", self.range);
                return Err(errors::unavailable(why));
            }
            if now.is_joint() {
                return Err(errors::unavailable("a replica of the range is being replaced"));
            }
            // Only a leader that serves knows all parts (rule B2).
            let leader = self.leader(&mut core, term)?;
            if !leader.serves() || leader.is_inside_part(&request.key) {
                return Err(errors::unavailable("a large transaction may be committing there"));
            }
            // From here on no lease read of these keys is served (rule L5).
            core.splitting = Some(request.key.clone());
            let body = Command::Split(pb::SplitCommand {
                key: request.key.clone(),
                right_range_id: first,
                right_peer_ids: (first + 1..=first + peers).collect(),
                apart: !request.by_itself,
                right_bytes: Some(right_bytes),
                left_bytes,
            });
            let proposed = self.propose(&mut core, term, None, body);
            if proposed.is_err() {
                core.splitting = None;
            }
            proposed?
        };
        // The mark is cleared when the command is applied, as a split or as a no-op, or is known to
        // be lost. This task must not clear it: by the time it wakes, the mark may belong to
        // another split.
        self.applied(waiter, deadline).await
    }

    /// Whether a command has placed the present leadership on this node.
    pub(crate) fn is_placed(&self) -> bool {
        self.placed_term.load(std::sync::atomic::Ordering::Relaxed) == self.group.lease().term
    }

    pub(crate) async fn transfer(
        &self,
        request: &pb::TransferLeaderRequest,
        deadline: Instant,
    ) -> Outcome {
        let to = NodeId(request.node_id);
        if request.stay && to == self.node.id() {
            self.placed_term.store(self.lead()?, std::sync::atomic::Ordering::Relaxed);
            return Ok(Answer::TransferLeader(pb::TransferLeaderResponse { stays: true }));
        }
        let raft = self.driver()?;
        let transferred = tokio::time::timeout_at(deadline, raft.transfer(self.range, to)).await;
        match transferred {
            Ok(Ok(())) => Ok(Answer::TransferLeader(pb::TransferLeaderResponse { stays: false })),
            Ok(Err(why)) => Err(errors::not_changed(self.range, &why)),
            Err(_) => Err(errors::unknown(format!("the transfer of {} goes on", self.range))),
        }
    }

    /// Adds, promotes and removes replicas one by one until they are on the wanted nodes.
    pub(crate) async fn change_replicas(
        self: &Arc<Self>,
        request: &pb::ChangeReplicasRequest,
        deadline: Instant,
    ) -> Outcome {
        if request.node_ids.is_empty() {
            return Err(errors::invalid("a range has at least one replica"));
        }
        // Two concurrent changes with different targets would undo each other's steps.
        let Ok(_alone) = self.changing.try_lock() else {
            return Err(errors::unavailable("other replicas of the range are being changed"));
        };
        let conf = |descriptor: &pb::RangeDescriptor| descriptor.epoch.map_or(0, |e| e.conf);
        let mut descriptor = self.descriptor();
        if request.conf != 0 && request.conf != conf(&descriptor) {
            return Err(errors::stale_route(self.range, vec![descriptor]));
        }
        loop {
            self.lead()?;
            // The result of the last step may not be applied here yet.
            let applied = self.descriptor();
            if conf(&applied) > conf(&descriptor) {
                descriptor = applied;
            }
            let step = next_step(&descriptor, &request.node_ids, self.node.id());
            // Rule N3: the release of the range's format may not know joint changes.
            if matches!(step, Step::Replace(..)) && must_rise(self.format()) {
                return Err(errors::not_proposed(self.range, ProposeError::OldFormat));
            }
            if step == Step::Done {
                let descriptor = Some(descriptor);
                return Ok(Answer::ChangeReplicas(pb::ChangeReplicasResponse { descriptor }));
            }
            match self.step(step, deadline).await {
                Ok(changed) => descriptor = changed.unwrap_or(descriptor),
                Err(ChangeError::NotNow(why)) => {
                    let until = now() + CHANGE_RETRY;
                    if until > deadline {
                        return Err(errors::unavailable(why));
                    }
                    tokio::time::sleep_until(until).await;
                }
                Err(why) => return Err(errors::not_changed(self.range, &why)),
            }
        }
    }

    /// One step, and what the replicas are after it, if it changed them; `NotNow` changed nothing.
    async fn step(
        self: &Arc<Self>,
        step: Step,
        deadline: Instant,
    ) -> Result<Option<pb::RangeDescriptor>, ChangeError> {
        let not_now = |error: pb::RangeError| ChangeError::NotNow(error.message);
        let raft = self.driver().map_err(not_now)?;
        let work = async {
            let change = match step {
                Step::Done => return Ok(None),
                Step::LeadElsewhere(nodes, learner) => {
                    return self.lead_elsewhere(&raft, &nodes, learner).await.map(|()| None);
                }
                Step::Add(node) => {
                    let cluster = self.cluster().map_err(not_now)?;
                    let peer = PeerId(cluster.allocate(1).await.map_err(not_now)?);
                    ReplicaChange::AddLearner { node, peer }
                }
                Step::Promote(peer) => ReplicaChange::Promote { peer },
                Step::Replace(peer, leaving) => ReplicaChange::Replace { peer, leaving },
                Step::LeaveJoint => ReplicaChange::LeaveJoint,
                Step::Remove(peer) => ReplicaChange::Remove { peer },
            };
            raft.change_replicas(self.range, change).await.map(Some)
        };
        let done = tokio::time::timeout_at(deadline, work).await;
        done.unwrap_or(Err(ChangeError::Unknown))
    }

    /// Transfers the lead to the first of these nodes that can take it.
    async fn lead_elsewhere(
        &self,
        raft: &RaftHandle,
        nodes: &[NodeId],
        learner: Option<PeerId>,
    ) -> Result<(), ChangeError> {
        let mut refusal = ChangeError::NotNow(String::from("the new replica lags behind"));
        if let Some(learner) = learner
            && !raft.status(self.range).await.is_some_and(|status| status.has_caught_up(learner))
        {
            return Err(refusal);
        }
        for node in nodes {
            match raft.transfer(self.range, *node).await {
                Err(why @ ChangeError::NotNow(_)) => refusal = why,
                ended => return ended,
            }
        }
        Err(refusal)
    }

    pub(crate) async fn raise_safe_point(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::RaiseSafePointRequest,
        deadline: Instant,
    ) -> Outcome {
        let safe_point = Timestamp(request.safe_point);
        let txn_floor = Timestamp(request.txn_floor);
        let clock = &self.node.clock;
        if safe_point > clock.last() {
            return Err(errors::invalid("a safe point lies in the past"));
        }
        if txn_floor > clock.now().bound_before(TXN_FLOOR_LAG_MIN) {
            // Rule P6: those within their retry deadlines are not cut off.
            return Err(errors::unavailable("the transaction floor keeps its distance"));
        }
        let term = self.lead()?;
        let pb::RaiseSafePointRequest { safe_point, txn_floor } = *request;
        let waiter = {
            let mut core = self.core.lock();
            // A fence goes on at the end of the sender's route, and would skip a new neighbor.
            if epoch.is_some() {
                self.check_route(&core, epoch, std::iter::empty())?;
            }
            let body = Command::RaiseFloors(pb::RaiseFloorsCommand { safe_point, txn_floor });
            self.propose(&mut core, term, None, body)?
        };
        self.applied(waiter, deadline).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn descriptor(replicas: &[(u64, u64, bool)]) -> pb::RangeDescriptor {
        let replicas = replicas.iter().map(|(node, peer, voter)| pb::Replica {
            node_id: *node,
            peer_id: *peer,
            role: if *voter { 0 } else { 1 },
        });
        pb::RangeDescriptor { replicas: replicas.collect(), ..pb::RangeDescriptor::default() }
    }

    #[test]
    fn replicas_are_added_and_promoted_before_any_is_removed() {
        let this_node = NodeId(1);
        let start = descriptor(&[(1, 10, true), (2, 11, true)]);
        assert_eq!(next_step(&start, &[1, 3], this_node), Step::Add(NodeId(3)));
        let added = descriptor(&[(1, 10, true), (2, 11, true), (3, 12, false)]);
        assert_eq!(next_step(&added, &[1, 3], this_node), Step::Promote(PeerId(12)));
        let voting = descriptor(&[(1, 10, true), (2, 11, true), (3, 12, true)]);
        assert_eq!(next_step(&voting, &[1, 3], this_node), Step::Remove(PeerId(11)));
        assert_eq!(next_step(&voting, &[1, 2, 3], this_node), Step::Done);
        let last = descriptor(&[(1, 10, true), (3, 12, true)]);
        assert_eq!(next_step(&last, &[3], this_node), Step::LeadElsewhere(vec![NodeId(3)], None));
        assert_eq!(next_step(&last, &[3], NodeId(3)), Step::Remove(PeerId(10)));
    }

    #[test]
    fn one_of_three_voters_is_replaced_in_one_change() {
        let leader = NodeId(1);
        let mut range = descriptor(&[(1, 10, true), (2, 11, true), (3, 12, true), (4, 13, false)]);
        let replace = Step::Replace(PeerId(13), vec![PeerId(12)]);
        assert_eq!(next_step(&range, &[1, 2, 4], leader), replace);
        assert_eq!(next_step(&range, &[1, 2, 3, 4], leader), Step::Promote(PeerId(13)));
        let transfer = Step::LeadElsewhere(vec![NodeId(2), NodeId(3)], Some(PeerId(13)));
        assert_eq!(next_step(&range, &[4, 2, 3], leader), transfer);
        assert_eq!(next_step(&range, &[1, 2, 5], leader), Step::Remove(PeerId(13)));
        range.replicas[2].set_role(pb::ReplicaRole::Outgoing);
        range.replicas[3].set_role(pb::ReplicaRole::Incoming);
        assert_eq!(next_step(&range, &[1, 2, 3], leader), Step::LeaveJoint);
    }
}
