//! [`Loyalty`]: what a follower's answers have promised (rule E5). `bindings` keeps it.

use std::time::Duration;

use quorate_proto::NodeId;

/// The leader that a follower is bound to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Binding {
    pub node: NodeId,
    pub peer: u64,
    pub term: u64,
    /// The support number of the leader's node.
    pub support: u64,
}

/// What a replica's answers have promised.
///
/// # Invariants
/// * A binding ends only by a release, by a later leader, or after its support number has changed.
#[derive(Debug, Default)]
pub(crate) struct Loyalty {
    pub binding: Option<Binding>,
    /// Until then, a lease may rest on an answer from before the range had epochs.
    pub unbound_until: Duration,
    /// When the leader last sent something, or was asked whether it still leads.
    pub checked_at: Duration,
}
