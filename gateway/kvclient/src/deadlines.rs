//! Ties commits to the gateway's liveness epoch: each attempt carries its deadline (rule E8).

use quorate_proto::epochs::NotValid;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{NodeEpoch, NodeId, Timestamp, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::config::{MAJORITY_TIMEOUT, READ_TIMEOUT};
use crate::sender::Sender;
use crate::{KvClient, before_epochs, errors, runtime};

/// The epoch of a request that needs a deadline, and the field for that.
fn deadline_of(body: &mut Body) -> Option<(NodeEpoch, &mut u64)> {
    let (txn, admit_until) = match body {
        Body::Prepare(request) => (&request.txn, &mut request.admit_until),
        Body::Commit(request) => (&request.txn, &mut request.admit_until),
        Body::Seal(request) => (&request.txn, &mut request.admit_until),
        Body::Promise(request) => (&request.txn, &mut request.admit_until),
        _ => return None,
    };
    Some((NodeEpoch::from_pb(txn.as_ref()?.epoch), admit_until))
}

/// The deadline for an attempt that is sent now.
fn deadline(sender: &Sender, epoch: NodeEpoch) -> Result<Timestamp, NotValid> {
    match sender.epochs().admit_until(epoch) {
        Err(NotValid::Ended) if epoch.is_none() => {
            let node = sender.connector().this_node();
            before_epochs::last_deadline(sender.epochs(), node, sender.clock().now())
        }
        deadline => deadline,
    }
}

/// Writes the deadlines into a call, whose clock has been read.
///
/// # Errors
/// The call must not be sent now.
pub(crate) fn stamp(sender: &Sender, call: &mut pb::Call) -> Result<(), NotValid> {
    let bodies = call.requests.iter_mut().filter_map(|request| request.body.as_mut());
    for (epoch, admit_until) in bodies.filter_map(deadline_of) {
        *admit_until = deadline(sender, epoch)?.0;
    }
    Ok(())
}

/// The refusal of a request whose epoch is over. An earlier attempt may have been admitted, so this
/// is an error after which the coordinator asks the anchor (rule P8).
pub(crate) fn refusal(sender: &Sender, body: &mut Body) -> Option<pb::RangeError> {
    let (epoch, _) = deadline_of(body)?;
    (deadline(sender, epoch) == Err(NotValid::Ended)).then(|| {
        let kind = match Bug::RefusalTakenForAbort.is_injected() {
            true => Kind::Conflict(Default::default()),
            false => Kind::TooOld(Default::default()),
        };
        pb::RangeError::new(kind, "The cluster has lost contact with this node meanwhile.")
    })
}

impl KvClient {
    /// Waits for a valid epoch, as long as a read waits for its range.
    ///
    /// # Errors
    /// `57P03` if none comes, or the node stops.
    pub async fn valid_epoch(&self) -> SqlResult<NodeEpoch> {
        match self.epochs().current() {
            Some(epoch) => Ok(epoch),
            None => Box::pin(self.wait_for_epoch()).await,
        }
    }

    async fn wait_for_epoch(&self) -> SqlResult<NodeEpoch> {
        let epochs = self.epochs();
        let ends = self.clock().monotonic() + READ_TIMEOUT;
        while epochs.retired().is_none() && self.clock().monotonic() < ends {
            // A node whose clock is off asks for no renewal.
            errors::check_own_clock(self.clock())?;
            if let Some(epoch) = runtime::within(MAJORITY_TIMEOUT, epochs.valid()).await {
                return Ok(epoch);
            }
            let nodes = self.sender().connector().nodes();
            let silent = nodes.iter().filter(|node| epochs.is_silent(**node));
            let silent = Vec::from_iter(silent.map(NodeId::to_string));
            // The meta range has three replicas or more, if there are as many nodes.
            if silent.len() >= nodes.len().div_ceil(2).clamp(1, 2) {
                let doing = "confirming that this node is alive";
                return Err(errors::no_majority(&silent.join(", "), doing));
            }
        }
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this node has no liveness epoch")
            .with_detail("The leader of the meta range does not confirm that it is alive.")
            .with_hint("SHOW RANGES at another node tells whether that range has a leader."))
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::epochs::Silence;

    use super::*;
    use crate::testing::cluster;

    #[tokio::test]
    async fn a_lapse_is_waited_out_unless_a_majority_may_be_gone() {
        let (node, kv) = cluster();
        node.epochs.lapse();
        let mut waiting = Box::pin(kv.valid_epoch());
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        let next = node.begin_next_epoch();
        assert_eq!(waiting.await, Ok(next));

        node.epochs.lapse();
        node.epochs.set_silent([(NodeId(1), Silence::Unreached)].into());
        let error = kv.valid_epoch().await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW);
        assert!(error.message.contains("has lost its majority"), "{error}");
    }
}
