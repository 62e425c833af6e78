//! Ties commits to the gateway's liveness epoch: each attempt carries its deadline (rule E8).

use quorate_proto::epochs::NotValid;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{Connector, NodeEpoch, Timestamp, pb};
use quorate_txn::clock::NodeClock;
use quorate_txn::injected_bugs::Bug;

use crate::before_epochs;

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
fn deadline(
    connector: &dyn Connector,
    clock: &NodeClock,
    epoch: NodeEpoch,
) -> Result<Timestamp, NotValid> {
    match connector.epochs().admit_until(epoch) {
        Err(NotValid::Ended) if epoch.is_none() => {
            before_epochs::last_deadline(connector.epochs(), connector.this_node(), clock.now())
        }
        deadline => deadline,
    }
}

/// Writes the deadlines into a call, whose clock has been read.
///
/// # Errors
/// The call must not be sent now.
pub(crate) fn stamp(
    connector: &dyn Connector,
    clock: &NodeClock,
    call: &mut pb::Call,
) -> Result<(), NotValid> {
    let bodies = call.requests.iter_mut().filter_map(|request| request.body.as_mut());
    for (epoch, admit_until) in bodies.filter_map(deadline_of) {
        *admit_until = deadline(connector, clock, epoch)?.0;
    }
    Ok(())
}

/// The refusal of a request whose epoch is over. An earlier attempt may have been admitted, so this
/// is an error after which the coordinator asks the anchor (rule P8).
pub(crate) fn refusal(
    connector: &dyn Connector,
    clock: &NodeClock,
    body: &mut Body,
) -> Option<pb::RangeError> {
    let (epoch, _) = deadline_of(body)?;
    (deadline(connector, clock, epoch) == Err(NotValid::Ended)).then(|| {
        let kind = match Bug::RefusalTakenForAbort.is_injected() {
            true => Kind::Conflict(Default::default()),
            false => Kind::TooOld(Default::default()),
        };
        pb::RangeError::new(kind, "The cluster has lost contact with this node meanwhile.")
    })
}
