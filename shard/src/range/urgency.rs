//! Which commands may wait for the next proposal.

use quorate_proto::pb;
use quorate_proto::pb::command::Body as Command;
use quorate_txn::keys;
use quorate_txn::leader::LeaderState;

use crate::raft::Urgency;

/// The most keys of a resolve that waits for the next proposal.
const LATER_KEYS_MAX: usize = 100;

/// Rule P10: no client waits for the resolve of a few rows, so it rides on the next proposal.
pub(super) fn urgency_of(command: &pb::Command, leader: Option<&LeaderState>) -> Urgency {
    let Some(Command::Resolve(pb::ResolveCommand { keys, .. })) = &command.body else {
        return Urgency::Now;
    };
    let has_parts = leader.is_some_and(LeaderState::has_parts);
    let are_rows = keys.first().is_some_and(|key| keys::table_and_index(key).is_some());
    if are_rows && keys.len() <= LATER_KEYS_MAX && !has_parts {
        Urgency::Later
    } else {
        Urgency::Now
    }
}
