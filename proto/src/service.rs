//! A node as others see it: [`NodeService`], and its tonic side [`CallServer`].

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use crate::error::CallError;
use crate::{Epochs, Timestamp, TxnId, pb};

/// One call to a node. Implemented by the node itself (same process: no network, no encoding)
/// and by [`crate::RemoteNode`].
#[async_trait]
pub trait NodeService: Send + Sync + 'static {
    /// Returns a response for every request of the call, or an error if no reply came.
    ///
    /// # Errors
    /// [`CallError`]; unless it is `unsent`, the work may or may not have been done.
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError>;

    /// Reads a key for a caller that uses this node's clock. `None` if that takes a call.
    fn read_now(&self, _read: &KeyRead<'_>) -> Option<Option<Bytes>> {
        None
    }

    /// Like [`Self::read_now`]. If the key has a row, the same visit makes a first attempt at a
    /// request for its lock. An attempt without a response may have taken the lock.
    fn read_and_lock_now(
        &self,
        _read: &KeyRead<'_>,
        _lock: &pb::LockRequest,
    ) -> Option<(Option<Bytes>, Option<pb::LockResponse>)> {
        None
    }

    /// Answers such a caller without waiting. `None` if that takes a call, which may then repeat
    /// the request.
    fn answer_now(
        &self,
        _range: pb::RangeRef,
        _request: &pb::range_request::Body,
    ) -> Option<pb::range_response::Body> {
        None
    }
}

/// The fields of a [`pb::ReadRequest`] for one key, borrowed.
#[derive(Debug)]
pub struct KeyRead<'a> {
    /// The range of the key.
    pub range: pb::RangeRef,
    /// The key.
    pub key: &'a Bytes,
    /// The reading transaction.
    pub txn: TxnId,
    /// The read timestamp.
    pub read_ts: Timestamp,
    /// The end of the uncertainty window (rule R2).
    pub uncertain_upto: Timestamp,
    /// A reading of this node's clock since the transaction began (rule R3), or zero.
    pub observed: Timestamp,
}

/// Answers the frames of a `Calls` stream with a [`NodeService`]. Calls of one stream run
/// concurrently; answers that are ready at the same time travel in one frame.
#[derive(Clone)]
pub struct CallServer {
    node: Arc<dyn NodeService>,
    status_only: bool,
}

/// Nothing is added to a frame of this size, so that one more call or reply of the largest size
/// cannot exceed the message limit.
pub(crate) const FRAME_BYTES_ENOUGH: usize = 8 << 20;
/// Replies that travel in one frame at most.
const REPLIES_PER_FRAME_MAX: usize = 128;
/// Calls of one stream that are worked on at a time; more wait in the connection's window.
const CALLS_IN_FLIGHT_MAX: usize = 4096;

impl CallServer {
    /// Serves this node.
    pub fn new(node: Arc<dyn NodeService>) -> Self {
        Self { node, status_only: false }
    }

    /// If `status_only`, answers only calls for the node's status: the caller is not a node.
    #[must_use]
    pub fn status_only(self, status_only: bool) -> Self {
        Self { status_only, ..self }
    }

    /// Reads frames until the stream ends and sends the replies; to be run by the tonic method
    /// `Calls`, which answers with the receiving half of `replies`.
    pub async fn run(
        &self,
        mut frames: Streaming<pb::CallFrame>,
        replies: mpsc::Sender<Result<pb::ReplyFrame, Status>>,
    ) {
        let mut running = FuturesUnordered::new();
        let mut open = true;
        loop {
            tokio::select! {
                frame = frames.next(), if open && running.len() < CALLS_IN_FLIGHT_MAX => {
                    match frame {
                        Some(Ok(frame)) => {
                            for call in frame.calls {
                                running.push(self.answer(call));
                            }
                        }
                        Some(Err(_)) | None => open = false,
                    }
                }
                Some(first) = running.next() => {
                    let mut frame = pb::ReplyFrame::default();
                    let mut bytes = 0;
                    let mut next = Some(first);
                    while let Some(reply) = next {
                        bytes += reply.as_ref().map_or(0, prost::Message::encoded_len);
                        frame.replies.extend(reply);
                        next = match frame.replies.len() < REPLIES_PER_FRAME_MAX
                            && bytes < FRAME_BYTES_ENOUGH
                        {
                            true => running.next().now_or_never().flatten(),
                            false => None,
                        };
                    }
                    if replies.send(Ok(frame)).await.is_err() {
                        return;
                    }
                }
                else => return,
            }
        }
    }

    async fn answer(&self, tagged: pb::TaggedCall) -> Option<pb::TaggedReply> {
        let call = tagged.call?;
        let reply = match self.status_only {
            true => self.status(call).await,
            false => self.node.call(call).await,
        };
        Some(pb::TaggedReply { tag: tagged.tag, reply: Some(reply.ok()?) })
    }

    async fn status(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let pb::Call { node, requests, timeout_ms, .. } = call;
        let body = node.as_ref().and_then(|node| node.body.as_ref());
        if requests.is_empty() && matches!(body, Some(pb::node_request::Body::Status(_))) {
            return self.node.call(pb::Call { node, timeout_ms, ..Default::default() }).await;
        }
        let message = String::from("this request needs a node's certificate");
        Ok(pb::Reply { error: Some(pb::RangeError { message, kind: None }), ..Default::default() })
    }
}

impl pb::Reply {
    /// The refusal of the whole call, if it means that the node is gone: it cannot serve, or a
    /// process of another cluster has its address. Other nodes must be asked then.
    pub fn absence(&self, cluster_id: &[u8]) -> Option<&pb::RangeError> {
        self.error.as_ref().filter(|refusal| match &refusal.kind {
            Some(pb::range_error::Kind::Unavailable(_)) => true,
            Some(pb::range_error::Kind::WrongCluster(other)) => other.cluster_id[..] != *cluster_id,
            _ => false,
        })
    }
}

/// How to reach nodes: in the same process, or by the addresses learnt so far.
pub trait Connector: Send + Sync + 'static {
    /// The node, or `None` while its address is not known.
    fn node(&self, node: crate::NodeId) -> Option<Arc<dyn NodeService>>;

    /// Every node that can be addressed now, the one in this process (if any) first.
    fn nodes(&self) -> Vec<crate::NodeId>;

    /// The node in this process whose clock the caller uses, if there is one.
    fn this_node(&self) -> Option<crate::NodeId> {
        None
    }

    /// The address at which a node serves gRPC, if it is known and reached over the network.
    fn address(&self, _node: crate::NodeId) -> Option<String> {
        None
    }

    /// Whether a node has not answered the last ping of the node in this process.
    fn has_missed_ping(&self, _node: crate::NodeId) -> bool {
        false
    }

    /// Whether the cluster counts a node as down: no node of a majority reaches it (rule L10).
    /// Its process may still run, so this permits nothing that needs a fence (rule N5).
    fn is_down(&self, _node: crate::NodeId) -> bool {
        false
    }

    /// Whether requests may go to ranges. Before the cluster's jump they may not, because a leader
    /// that this node refuses would serve them (rule N6).
    fn are_ranges_open(&self) -> bool {
        true
    }

    /// The epochs as the node in this process knows them. Without a node, none ever begins.
    fn epochs(&self) -> &Arc<Epochs> {
        static NONE: LazyLock<Arc<Epochs>> =
            LazyLock::new(|| Epochs::new(crate::NodeId(0), || Duration::ZERO));
        &NONE
    }

    /// Adopts addresses from a reply.
    fn learn(&self, nodes: &[pb::NodeInfo]);
}
