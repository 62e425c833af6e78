//! Ties commits to the gateway's liveness epoch: each attempt carries its deadline (rule E8).

use quorate_proto::epochs::NotValid;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{NodeEpoch, Timestamp, pb};
use quorate_txn::config::COMMIT_RETRY_DEADLINE;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::sender::Sender;
use crate::{KvClient, before_epochs, runtime};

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
    /// Waits a while for a valid epoch.
    ///
    /// # Errors
    /// `57P03` if none comes, or the node stops.
    pub async fn valid_epoch(&self) -> SqlResult<NodeEpoch> {
        let epochs = self.epochs();
        let mut epoch = epochs.current();
        if epoch.is_none() && epochs.retired().is_none() {
            epoch = Box::pin(runtime::within(COMMIT_RETRY_DEADLINE, epochs.valid())).await;
        }
        epoch.ok_or_else(|| {
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this node cannot reach a majority")
                .with_detail("The leader of the meta range does not confirm that it is alive.")
                .with_hint("It serves again when most nodes are back.")
        })
    }
}
