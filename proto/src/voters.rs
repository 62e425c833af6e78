//! Which replicas of a range vote, and which of them form a majority (rule L8).

use crate::pb::{RangeDescriptor, Replica, ReplicaRole};

impl Replica {
    /// Whether the replica is a voter, or will be one when its range leaves the joint state.
    pub fn votes(&self) -> bool {
        matches!(self.role(), ReplicaRole::Voter | ReplicaRole::Incoming)
    }

    /// Whether the replica is a voter, or was one when its range entered the joint state.
    pub fn voted(&self) -> bool {
        matches!(self.role(), ReplicaRole::Voter | ReplicaRole::Outgoing)
    }
}

impl RangeDescriptor {
    /// Whether one voter is replacing another.
    pub fn is_joint(&self) -> bool {
        self.replicas.iter().any(|replica| replica.votes() != replica.voted())
    }

    /// The replicas whose votes count, which includes both of a replacement.
    pub fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.role() != ReplicaRole::Learner)
    }

    /// Whether the chosen replicas can commit. In a joint state they need a majority of the old
    /// voters and one of the new ones.
    pub fn is_majority(&self, is_chosen: impl Fn(&Replica) -> bool) -> bool {
        [Replica::votes, Replica::voted].into_iter().all(|is_voter| {
            let voters = || self.replicas.iter().filter(|replica| is_voter(replica));
            2 * voters().filter(|replica| is_chosen(replica)).count() > voters().count()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_range_needs_both_majorities() {
        use ReplicaRole::{Incoming, Learner, Outgoing, Voter};
        let replica = |(node_id, role): (u64, ReplicaRole)| Replica {
            node_id,
            peer_id: node_id,
            role: role.into(),
        };
        let replicas =
            (1..).zip([Voter, Voter, Outgoing, Incoming, Learner]).map(replica).collect();
        let range = RangeDescriptor { replicas, ..RangeDescriptor::default() };
        let commits = |nodes: &[u64]| range.is_majority(|replica| nodes.contains(&replica.node_id));
        assert!(range.is_joint() && commits(&[1, 2]) && commits(&[1, 3, 4]));
        assert!(!commits(&[1, 3, 5]) && !commits(&[1, 4, 5]) && !commits(&[3, 4]));
    }
}
