//! The claims under which background tasks commit (rule J1).
//!
//! Each commit under a claim validates that the claim's row exists. A takeover deletes that row, so
//! nothing is committed under an epoch after the next one has begun.

use std::future::Future;

use bytes::Bytes;
use quorate_proto::{NodeEpoch, NodeId, Timestamp, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_prefix};

tokio::task_local! {
    static HELD: Option<Claim>;
}

/// A node's right to do a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub(crate) key: Bytes,
    /// The owner.
    pub node: NodeId,
    /// The owner's liveness epoch, after whose end the task is taken over.
    pub holder: NodeEpoch,
    /// Rises with each takeover.
    pub epoch: u64,
}

/// Runs work whose commits fail once the claim is lost.
pub fn under<F: Future>(claim: Option<Claim>, work: F) -> impl Future<Output = F::Output> {
    HELD.scope(claim, work)
}

/// The claim under which the caller runs.
pub fn held() -> Option<Claim> {
    HELD.try_with(Clone::clone).ok().flatten()
}

/// What a commit of the caller must validate.
pub(crate) fn check(now: impl FnOnce() -> Timestamp) -> Option<pb::ReadCheck> {
    let start = held().filter(|_| !Bug::ClaimUnchecked.is_injected())?.key;
    Some(pb::ReadCheck { start, read_at: now().0, present: true, ..Default::default() })
}

pub(crate) fn is_claim_key(key: &[u8]) -> bool {
    key.starts_with(&system_prefix(SystemClass::Claims))
}
