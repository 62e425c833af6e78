//! Tells an orchestrator when it may stop the next node, and when this one (rule N8).
//!
//! Both answers come from what the nodes report about their replicas. A range without a majority is
//! left out, because waiting does not help it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{Connector as _, NodeId, pb};

use super::config::STEP_TIMEOUT;
use super::{Node, succession};

/// The pause between two surveys.
const SURVEY_EVERY: Duration = Duration::from_millis(500);

const CATCHING_UP: &str = "the node's replicas are catching up";
const REBUILDING: &str = "the replicas of the node that this one replaces are being rebuilt";

/// What keeps a node from being ready. Once that is nothing, it stays so.
pub(super) struct Readiness {
    obstacle: parking_lot::Mutex<Option<&'static str>>,
    /// Requests to stop survey the cluster one at a time.
    stopping: tokio::sync::Mutex<()>,
}

impl Default for Readiness {
    fn default() -> Self {
        Self { obstacle: Some(CATCHING_UP).into(), stopping: Default::default() }
    }
}

/// The replicas on the nodes that have answered.
#[derive(Default)]
struct Survey {
    /// The applied index by range and node.
    applied: BTreeMap<(u64, u64), u64>,
    /// The newest descriptor of each range, and the highest index that a replica has applied.
    ranges: BTreeMap<u64, (pb::RangeDescriptor, u64)>,
    /// The ranges that have a leader.
    led: Vec<u64>,
    /// The voters that lack data according to their leaders, by range and node (rule N10).
    lagging: BTreeSet<(u64, u64)>,
}

impl Survey {
    fn add(&mut self, node: u64, replica: pb::RangeStatus) {
        let Some(range) = replica.descriptor else { return };
        self.applied.insert((range.range_id, node), replica.applied);
        self.lagging.extend(replica.lagging_nodes.iter().map(|node| (range.range_id, *node)));
        self.led.extend(replica.leader.then_some(range.range_id));
        if self.ranges.get(&range.range_id).is_none_or(|(_, known)| *known < replica.applied) {
            self.ranges.insert(range.range_id, (range, replica.applied));
        }
    }

    fn has(&self, range: &pb::RangeDescriptor, node: u64, index: u64) -> bool {
        self.applied.get(&(range.range_id, node)).is_some_and(|applied| *applied >= index)
    }

    /// The ranges whose majority has answered, with their highest indexes.
    fn alive(&self) -> impl Iterator<Item = &(pb::RangeDescriptor, u64)> {
        let is_alive =
            |range: &pb::RangeDescriptor| range.is_majority(|of| self.has(range, of.node_id, 0));
        self.ranges.values().filter(move |(range, _)| is_alive(range))
    }

    /// Whether a node has applied what each range had when `targets` first saw it with a leader,
    /// and no leader lists it as lagging.
    fn has_caught_up(&self, node: u64, targets: &mut BTreeMap<u64, u64>) -> bool {
        let led = BTreeSet::from_iter(&self.led);
        let mut is_done = true;
        for (range, applied) in self.alive().filter(|(range, _)| led.contains(&range.range_id)) {
            let target = *targets.entry(range.range_id).or_insert(*applied);
            is_done &= !is_on(range, node) || self.has(range, node, target);
            is_done &= !self.lagging.contains(&(range.range_id, node));
        }
        is_done
    }

    /// Whether every range that can spare a replica has a majority without a node. Only replicas
    /// count that have applied what the range had in an earlier survey.
    fn can_spare(&self, node: u64, earlier: &Self) -> bool {
        self.alive().filter(|(range, _)| is_on(range, node)).all(|(range, _)| {
            let index = earlier.ranges.get(&range.range_id).map_or(0, |(_, applied)| *applied);
            let is_other = |replica: &pb::Replica| replica.node_id != node;
            !range.is_majority(is_other)
                || range.is_majority(|of| is_other(of) && self.has(range, of.node_id, index))
        })
    }
}

fn is_on(range: &pb::RangeDescriptor, node: u64) -> bool {
    range.replicas.iter().any(|replica| replica.node_id == node)
}

impl Node {
    /// Why the node must not count as ready, although it may serve: stopping another one now could
    /// take the majority of some range.
    pub fn why_not_ready(&self) -> Option<&'static str> {
        match self.raft.inside() {
            true => *self.readiness.obstacle.lock(),
            false => Some("the other nodes have not admitted this one yet"),
        }
    }

    /// Returns once no range would lose its majority if this node stopped.
    pub async fn until_spare(&self) {
        loop {
            let _turn = self.readiness.stopping.lock().await;
            let (earlier, _) = self.survey().await;
            tokio::time::sleep(SURVEY_EVERY).await;
            if self.survey().await.0.can_spare(self.id().0, &earlier) {
                return;
            }
        }
    }

    /// Ends when the node is ready.
    pub(super) async fn get_ready(&self) {
        let mut targets = BTreeMap::new();
        loop {
            if self.raft.inside() {
                let replaced = succession::load(&*self.log);
                let (survey, is_whole) = self.survey().await;
                let waits =
                    |range: &pb::RangeDescriptor| replaced.iter().any(|old| is_on(range, *old));
                let obstacle = match survey.has_caught_up(self.id().0, &mut targets) {
                    _ if survey.alive().any(|(range, _)| waits(range)) => Some(REBUILDING),
                    has_caught_up => (!has_caught_up || !is_whole).then_some(CATCHING_UP),
                };
                *self.readiness.obstacle.lock() = obstacle;
                if obstacle.is_none() {
                    return;
                }
            }
            tokio::time::sleep(SURVEY_EVERY).await;
        }
    }

    /// Asks all nodes, and also returns whether those that are not lost have answered.
    async fn survey(&self) -> (Survey, bool) {
        let ask = async |node: NodeId| {
            let request = Ask::Status(pb::StatusRequest { ranges: true });
            let reply = self.call_node(node, Some(request), STEP_TIMEOUT).await.ok()?;
            match reply.node.filter(|_| reply.node_id == node.0)?.body? {
                Answer::Status(status) => Some(status.ranges),
                _ => None,
            }
        };
        let mut others = self.connector.nodes();
        others.retain(|node| *node != self.id() && !self.is_lost(*node));
        let answers = join_all(others.iter().copied().map(ask)).await;
        let is_whole = answers.iter().all(Option::is_some);
        let local = (self.id(), Some(self.status(true).await.ranges));
        let mut survey = Survey::default();
        for (node, replicas) in others.into_iter().zip(answers).chain([local]) {
            replicas.into_iter().flatten().for_each(|replica| survey.add(node.0, replica));
        }
        (survey, is_whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One range on the first nodes, of which those with an index have answered. Node 1 leads.
    fn survey(applied: &[Option<u64>]) -> Survey {
        let replica = |node_id| pb::Replica {
            node_id,
            peer_id: node_id,
            role: pb::ReplicaRole::Voter.into(),
        };
        let replicas = (1..=applied.len() as u64).map(replica).collect();
        let descriptor = Some(pb::RangeDescriptor { range_id: 7, replicas, ..Default::default() });
        let mut survey = Survey::default();
        for (node, applied) in (1..).zip(applied) {
            let Some(applied) = *applied else { continue };
            let descriptor = descriptor.clone();
            survey.add(
                node,
                pb::RangeStatus { descriptor, applied, leader: node == 1, ..Default::default() },
            );
        }
        survey
    }

    #[test]
    fn a_node_catches_up_with_what_it_has_missed_and_not_with_the_load() {
        let targets = &mut BTreeMap::new();
        assert!(!survey(&[Some(90), Some(90), None]).has_caught_up(3, targets));
        assert!(!survey(&[Some(95), Some(95), Some(89)]).has_caught_up(3, targets));
        assert!(survey(&[Some(99), Some(99), Some(90)]).has_caught_up(3, targets));
        let mut awaits_snapshot = survey(&[Some(99), Some(99), Some(90)]);
        awaits_snapshot.lagging.insert((7, 3));
        assert!(!awaits_snapshot.has_caught_up(3, targets));
        let without_majority = survey(&[Some(90), None, Some(5), None, None]);
        assert!(without_majority.has_caught_up(3, &mut BTreeMap::new()));
    }

    #[test]
    fn a_node_is_spare_unless_waiting_would_save_a_majority() {
        for (applied, is_spare) in [
            (&[Some(9), Some(9), Some(9)][..], true),
            (&[Some(9), Some(9), None], false),
            (&[Some(9), Some(9), Some(8)], false),
            (&[Some(9), Some(9), Some(9), Some(9), None], true),
            (&[Some(9), None, None], true),
            (&[Some(9), Some(9)], true),
            (&[Some(9)], true),
        ] {
            assert_eq!(survey(applied).can_spare(1, &survey(applied)), is_spare, "{applied:?}");
        }
    }
}
