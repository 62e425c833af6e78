//! What the client needs only while a gateway has no liveness epoch, or takes its first one. It
//! goes when no release below format 49 can be a peer any more (rule N6).

use quorate_proto::epochs::NotValid;
use quorate_proto::{Epochs, NodeId, Timestamp};
use quorate_txn::injected_bugs::Bug;

/// The deadline of a commit that began before the node asked for its first epoch. It may go on up
/// to the bound that the fence of that time waits for (rule E11).
pub(crate) fn last_deadline(
    epochs: &Epochs,
    node: Option<NodeId>,
    now: Timestamp,
) -> Result<Timestamp, NotValid> {
    let row = node.and_then(|node| epochs.state(node)).unwrap_or_default();
    let bound = Timestamp(row.admitted_until);
    if epochs.retired().is_some() {
        Err(NotValid::Ended)
    } else if row.is_before_epochs() {
        Err(NotValid::Lapsed)
    } else if Bug::OldCommitsUnbounded.is_injected() {
        Ok(Timestamp::ZERO)
    } else if row.is_in_first_epoch() && now < bound {
        Ok(bound)
    } else {
        Err(NotValid::Ended)
    }
}
