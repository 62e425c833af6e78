//! [`Cluster`]: what a range asks of the nodes around it.

use async_trait::async_trait;
use bytes::Bytes;
use quorate_proto::{NodeEpoch, NodeId, Timestamp, TxnId, pb};

use super::errors::Outcome;
use crate::engine::KeySpan;

/// The rest of the cluster, as a range needs it. Errors name the peer that did not respond.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// The first of `count` consecutive new ids, which were never given before.
    async fn allocate(&self, count: u64) -> Result<u64, pb::RangeError>;

    /// The range that has a key, as the leader of the meta range knows it now.
    async fn owner(&self, key: &Bytes) -> Result<pb::RangeRoute, pb::RangeError>;

    /// Stores a range's route in the meta range.
    async fn report(&self, route: pb::RangeRoute) -> Result<(), pb::RangeError>;

    /// Sends a request to a range on another node. On return that node's clock has been observed
    /// (rule R3).
    async fn ask(&self, node: NodeId, request: pb::RangeRequest) -> Outcome;

    /// The ids of which the holder of an epoch says that they run no more (rule E10). Without an
    /// answer there are none.
    async fn inquire(&self, epoch: NodeEpoch, ids: &[TxnId]) -> Vec<TxnId>;

    /// Makes the rows of this node durable.
    async fn flush(&self) -> Result<(), pb::RangeError>;

    /// Runs long work beside the threads of the runtime and of Raft.
    async fn compute(&self, work: Box<dyn FnOnce() + Send>);

    /// The timestamp up to which old versions of these keys may be dropped now.
    fn safe_point_max(&self, span: &KeySpan) -> Timestamp;
}
