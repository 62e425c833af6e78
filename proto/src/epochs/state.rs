//! The names of epochs, and the rows in which the meta range keeps them.

use std::fmt;

use crate::{NodeId, pb};

/// One liveness epoch of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeEpoch {
    /// The holder.
    pub node: NodeId,
    /// Rises with each epoch of the node, but not by one.
    pub number: u64,
}

impl NodeEpoch {
    /// The time before a cluster has epochs. What names it is judged by timeouts.
    pub const NONE: Self = Self { node: NodeId(0), number: 0 };

    /// The epoch with this number, or [`Self::NONE`] for 0.
    pub fn new(node: NodeId, number: u64) -> Self {
        if number == 0 { Self::NONE } else { Self { node, number } }
    }

    /// Whether this is the time before epochs.
    pub fn is_none(self) -> bool {
        self.number == 0
    }

    /// The wire form. [`Self::NONE`] has none, so older releases get what they know.
    pub fn to_pb(self) -> Option<pb::NodeEpoch> {
        (!self.is_none()).then_some(pb::NodeEpoch { node_id: self.node.0, number: self.number })
    }

    /// From the wire.
    pub fn from_pb(epoch: Option<pb::NodeEpoch>) -> Self {
        epoch.map_or(Self::NONE, |epoch| Self::new(NodeId(epoch.node_id), epoch.number))
    }

    /// The stored form, which sorts like the value.
    pub fn to_bytes(self) -> [u8; 16] {
        ((u128::from(self.node.0) << 64) | u128::from(self.number)).to_be_bytes()
    }

    /// `None` unless there are exactly 16 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (node, number) = bytes.split_first_chunk()?;
        let number = u64::from_be_bytes(number.try_into().ok()?);
        Some(Self::new(NodeId(u64::from_be_bytes(*node)), number))
    }
}

impl fmt::Display for NodeEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/e{:x}", self.node, self.number)
    }
}

impl pb::EpochState {
    /// The number under which the time before a node's first epoch ends.
    pub const BEFORE_EPOCHS: u64 = 1;

    /// The epoch that has begun and not ended.
    pub fn live(&self) -> Option<NodeEpoch> {
        (self.begun > self.ended).then(|| NodeEpoch::new(NodeId(self.node_id), self.begun))
    }

    /// Whether a range may still apply a commit of an epoch that has ended.
    pub fn needs_fence(&self) -> bool {
        self.ended > self.fenced
    }

    /// Whether the node was a member before the cluster had epochs, and has begun none.
    pub fn is_before_epochs(&self) -> bool {
        self.begun == 0
    }

    /// Whether such a node has begun its first epoch, and that has not ended.
    pub fn is_in_first_epoch(&self) -> bool {
        self.ended == Self::BEFORE_EPOCHS
    }

    /// Whether an epoch of this node has ended. After a recovery (rule U1), the row may never have
    /// had its number.
    pub fn has_ended(&self, number: u64) -> bool {
        number <= self.ended || number < self.begun
    }

    /// Takes from another copy of the row whatever is newer there.
    pub fn merge(&mut self, other: &Self) {
        self.node_id = other.node_id;
        if other.begun > self.begun {
            self.begun = other.begun;
            self.life = other.life;
        }
        self.ended = self.ended.max(other.ended);
        self.fenced = self.fenced.max(other.fenced);
        self.admitted_until = self.admitted_until.max(other.admitted_until);
        self.has_switched |= other.has_switched;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn state() -> impl Strategy<Value = pb::EpochState> {
        any::<([u8; 4], bool)>().prop_map(|(numbers, has_switched)| {
            let [begun, ended, fenced, admitted_until] = numbers.map(u64::from);
            let life = begun;
            pb::EpochState { node_id: 1, begun, ended, fenced, life, admitted_until, has_switched }
        })
    }

    proptest! {
        #[test]
        fn copies_merge_in_any_order_and_no_end_is_undone(a in state(), b in state()) {
            let [mut one, mut other] = [a, b];
            one.merge(&b);
            other.merge(&a);
            prop_assert_eq!(one, other);
            prop_assert!((1..256).all(|number| one.has_ended(number) || !a.has_ended(number)));
        }

        #[test]
        fn an_epoch_survives_both_of_its_encodings(node in 1..u64::MAX, number in 0..3_u64) {
            let epoch = NodeEpoch::new(NodeId(node), number);
            prop_assert_eq!(NodeEpoch::from_bytes(&epoch.to_bytes()), Some(epoch));
            prop_assert_eq!(NodeEpoch::from_pb(epoch.to_pb()), epoch);
        }
    }
}
