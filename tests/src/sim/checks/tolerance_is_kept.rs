//! While a replica is replaced, its range survives every failure that it survives both before and
//! afterwards (rule L8).

use std::collections::BTreeSet;

use quorate_proto::pb::RangeDescriptor;

/// The members of a range since it last had its usual number of voters, oldest first.
#[derive(Debug, Default)]
pub struct Changes(Vec<RangeDescriptor>);

fn conf(range: &RangeDescriptor) -> u64 {
    range.epoch.map_or(0, |epoch| epoch.conf)
}

impl Changes {
    /// Takes a descriptor that a replica has applied.
    ///
    /// # Errors
    /// The replacement that it ends had a weaker state.
    pub fn note(&mut self, range: &RangeDescriptor, copies: usize) -> Result<(), String> {
        match self.0.last().map(conf) {
            Some(known) if known >= conf(range) => return Ok(()),
            Some(known) if known + 1 < conf(range) => self.0.clear(),
            _ => {}
        }
        let voters = range.voters().count();
        if voters > copies {
            let follows = !self.0.is_empty();
            self.0.extend(follows.then(|| range.clone()));
            return Ok(());
        }
        let earlier = std::mem::take(&mut self.0);
        if voters < copies {
            return Ok(());
        }
        self.0.push(range.clone());
        earlier.iter().try_for_each(|between| check(&earlier[0], between, range))
    }
}

fn check(
    before: &RangeDescriptor,
    between: &RangeDescriptor,
    after: &RangeDescriptor,
) -> Result<(), String> {
    let nodes = Vec::from_iter(between.voters().map(|voter| voter.node_id));
    for chosen in 0..1_u32 << nodes.len() {
        let failed = (0..nodes.len()).filter(|at| chosen >> at & 1 == 1).map(|at| nodes[at]);
        let failed = BTreeSet::from_iter(failed);
        let survives =
            |range: &RangeDescriptor| range.is_majority(|r| !failed.contains(&r.node_id));
        if survives(before) && survives(after) && !survives(between) {
            let id = after.range_id;
            return Err(format!("r{id} on {nodes:?} would not have survived {failed:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::ReplicaRole::{self, Incoming, Learner, Outgoing, Voter};
    use quorate_proto::pb::{Epoch, Replica};

    use super::*;

    fn replace(between: [ReplicaRole; 4]) -> Result<(), String> {
        let states = [[Voter, Voter, Voter, Learner], between, [Voter, Voter, Learner, Voter]];
        let mut changes = Changes::default();
        (1..).zip(states).try_for_each(|(conf, roles)| {
            let replica = |(node_id, role): (u64, ReplicaRole)| Replica {
                node_id,
                peer_id: node_id,
                role: role.into(),
            };
            let range = RangeDescriptor {
                epoch: Some(Epoch { conf, version: 1 }),
                replicas: (1..).zip(roles).map(replica).collect(),
                ..RangeDescriptor::default()
            };
            changes.note(&range, 3)
        })
    }

    #[test]
    fn a_fourth_voter_is_found() {
        assert_eq!(replace([Voter, Voter, Outgoing, Incoming]), Ok(()));
        assert!(replace([Voter; 4]).unwrap_err().ends_with("{3, 4}"));
    }
}
