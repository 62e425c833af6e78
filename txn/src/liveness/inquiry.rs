//! Inquiries, which ask the holder of an epoch whether some of its work still runs (rule E10).

use std::collections::BTreeSet;

use quorate_proto::epochs::Silence;
use quorate_proto::{NodeEpoch, TxnId, pb};

/// The inquiry about these ids.
pub fn about(epoch: NodeEpoch, ids: &[TxnId]) -> pb::InquireRequest {
    pb::InquireRequest { epoch: epoch.to_pb(), ids: ids.iter().map(|id| id.to_bytes()).collect() }
}

/// Whether a node is worth asking. Otherwise the end of its epoch will be the answer.
pub fn may_answer(silence: Option<Silence>) -> bool {
    silence != Some(Silence::Down)
}

/// The ids that run no more.
pub fn denied(asked: &[TxnId], answer: &pb::InquireResponse) -> Vec<TxnId> {
    let running = BTreeSet::from_iter(answer.running.iter().filter_map(|id| TxnId::from_bytes(id)));
    asked.iter().copied().filter(|id| !running.contains(id)).collect()
}
