//! [`Followers`]: the bindings that a leader knows of (rule E5). `supporters` keeps them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::promises::{Promise, Supporters};

/// What a leader knows of one follower.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// The support number of its binding, and that promise.
    pub bound: Option<(u64, Arc<Promise>)>,
    /// The ticks for which it has lacked something without an acknowledgement or a heartbeat.
    pub stalled_ticks: u32,
    pub needs_reminder: bool,
}

/// What a leader knows of its followers in one term.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    pub by_peer: BTreeMap<u64, Follower>,
    /// The supporters, and the version of the configuration that they are of.
    pub supporters: Option<(u64, Arc<Supporters>)>,
    pub ticks_without_lease: u32,
}

impl Followers {
    /// Has a follower get a heartbeat, because it does not seem to know its leader.
    pub fn remind(&mut self, peer: u64) {
        self.by_peer.entry(peer).or_default().needs_reminder = true;
    }

    pub fn bound(&self, peer: u64) -> Option<&(u64, Arc<Promise>)> {
        self.by_peer.get(&peer)?.bound.as_ref()
    }

    /// The support number of a follower's binding.
    pub fn support_of(&self, peer: u64) -> Option<u64> {
        self.bound(peer).map(|(support, _)| *support)
    }

    /// When the lease ends by the bindings.
    pub fn lease_end(&self) -> Duration {
        self.supporters.as_ref().map_or(Duration::ZERO, |(_, supporters)| supporters.end())
    }
}
