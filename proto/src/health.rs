//! The state of a range, as every report shows it (rule N10).

use std::collections::BTreeSet;

use crate::pb::{RangeDescriptor, RangeStatus, Replica, StatusResponse};

/// The state of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeHealth {
    /// The range has all its replicas, and each has its data.
    Ok,
    /// The range serves, but a replica is missing, silent or behind.
    UnderReplicated,
    /// The range has no leader, or no majority has its data.
    Unavailable,
}

impl RangeHealth {
    /// The word that reports use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::UnderReplicated => "under-replicated",
            Self::Unavailable => "unavailable",
        }
    }
}

/// Which voters of a range have its data. The default is a range without a leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Replication {
    has_majority: bool,
    is_whole: bool,
    voters: usize,
}

impl Replication {
    /// The replication of a range that has a leader; `has_data` takes the id of a node. Learners
    /// do not count, so a move leaves the state as it is.
    pub fn of(range: &RangeDescriptor, has_data: impl Fn(u64) -> bool) -> Self {
        let counts = |replica: &Replica| has_data(replica.node_id);
        Self {
            has_majority: range.is_majority(counts),
            is_whole: range.voters().all(counts),
            voters: range.replicas.iter().filter(|replica| replica.votes()).count(),
        }
    }

    /// The state of the range, if it should have so many replicas.
    pub fn health(self, expected: usize) -> RangeHealth {
        if !self.has_majority {
            RangeHealth::Unavailable
        } else if !self.is_whole || self.voters < expected {
            RangeHealth::UnderReplicated
        } else {
            RangeHealth::Ok
        }
    }
}

/// The nodes that lack data of some range, according to the nodes that have answered.
pub fn lagging_nodes<'a>(answers: impl IntoIterator<Item = &'a StatusResponse>) -> BTreeSet<u64> {
    answers.into_iter().flat_map(|answer| &answer.lagging_nodes).copied().collect()
}

/// The replicas on the nodes that have answered a request for their status, by range and node.
#[derive(Debug, Default)]
pub struct Census(BTreeSet<(u64, u64)>);

impl Census {
    /// Collects the replicas of answers that list their ranges.
    pub fn of<'a>(answers: impl IntoIterator<Item = &'a StatusResponse>) -> Self {
        let mut found = BTreeSet::new();
        for answer in answers {
            let node = answer.node.as_ref().map_or(0, |node| node.node_id);
            let ranges = answer.ranges.iter().filter_map(|range| range.descriptor.as_ref());
            found.extend(ranges.map(|range| (range.range_id, node)));
        }
        Self(found)
    }

    /// The replication of a range by the status of its leader. A node that has just stopped is
    /// missing here before the leader notices its silence.
    pub fn replication(&self, status: &RangeStatus) -> Replication {
        let Some(range) = status.descriptor.as_ref().filter(|_| status.leader) else {
            return Replication::default();
        };
        Replication::of(range, |node| {
            self.0.contains(&(range.range_id, node)) && !status.lagging_nodes.contains(&node)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::RangeHealth::{Unavailable, UnderReplicated};
    use super::*;
    use crate::pb::NodeInfo;
    use crate::pb::ReplicaRole::{self, Incoming, Learner, Outgoing, Voter};

    /// The state of a range that node 1 leads and that should have three replicas.
    fn health(roles: &[ReplicaRole], lagging: &[u64], silent: &[u64]) -> RangeHealth {
        let replica = |(node_id, role): (u64, &ReplicaRole)| Replica {
            node_id,
            peer_id: node_id,
            role: (*role).into(),
        };
        let replicas = (1..).zip(roles).map(replica).collect();
        let descriptor = Some(RangeDescriptor { range_id: 7, replicas, ..Default::default() });
        let follower = RangeStatus { descriptor, ..Default::default() };
        let answer = |node_id| StatusResponse {
            node: Some(NodeInfo { node_id, ..Default::default() }),
            ranges: vec![follower.clone()],
            ..Default::default()
        };
        let answers = Vec::from_iter((1..=4).filter(|node| !silent.contains(node)).map(answer));
        let census = Census::of(&answers);
        assert_eq!(census.replication(&follower).health(3), Unavailable);
        let leader = RangeStatus { leader: true, lagging_nodes: lagging.to_vec(), ..follower };
        census.replication(&leader).health(3)
    }

    #[test]
    fn a_range_is_ok_only_if_every_voter_has_its_data() {
        assert_eq!(health(&[Voter; 3], &[], &[]), RangeHealth::Ok);
        assert_eq!(health(&[Voter; 3], &[3], &[]), UnderReplicated);
        assert_eq!(health(&[Voter; 3], &[], &[3]), UnderReplicated);
        assert_eq!(health(&[Voter; 3], &[3], &[2]), Unavailable);
        assert_eq!(health(&[Voter; 4], &[4], &[]), UnderReplicated);
        assert_eq!(health(&[Voter, Voter, Learner], &[], &[]), UnderReplicated);
    }

    #[test]
    fn a_move_leaves_a_range_ok() {
        assert_eq!(health(&[Voter, Voter, Voter, Learner], &[], &[4]), RangeHealth::Ok);
        assert_eq!(health(&[Voter, Voter, Outgoing, Incoming], &[], &[]), RangeHealth::Ok);
    }
}
