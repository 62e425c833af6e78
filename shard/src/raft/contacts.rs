//! [`Contacts`]: what a worker has lately heard of the other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::NodeId;

use super::config::{LEADER_WAIT, MEMBER_ABSENT_AFTER};
use super::handle::NodeShared;

/// What a worker knows of one other node.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    /// When the node's last frame or round arrived.
    pub heard_at: Duration,
    /// When it could not be reached last.
    pub lost_at: Option<Duration>,
    /// Until then, it may be installing a snapshot that it has received from here.
    pub installs_until: Duration,
}

/// The contacts of a worker, by node.
#[derive(Debug, Default)]
pub(crate) struct Contacts(BTreeMap<NodeId, Contact>);

impl Contacts {
    pub fn of(&mut self, peer: NodeId) -> &mut Contact {
        self.0.entry(peer).or_default()
    }

    pub fn all(&self) -> impl Iterator<Item = (NodeId, &Contact)> {
        self.0.iter().map(|(peer, contact)| (*peer, contact))
    }

    /// Rounds reach no worker. A node that still has its promise has sent one lately.
    pub fn note_rounds(&mut self, node: &NodeShared, now: Duration) {
        for (_, contact) in self.0.iter_mut().filter(|(peer, _)| node.hears(**peer)) {
            contact.heard_at = contact.heard_at.max(now.saturating_sub(LEADER_WAIT));
        }
    }

    /// Whether a node has sent nothing for long.
    pub fn is_absent(&self, peer: NodeId, node: &NodeShared, now: Duration) -> bool {
        self.0.get(&peer).is_none_or(|contact| contact.heard_at + MEMBER_ABSENT_AFTER < now)
            && !node.hears(peer)
    }
}
