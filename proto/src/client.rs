//! [`RemoteNode`]: calls to a node in another process, over two tonic streams. Keepalives have
//! their own connection, so that they do not wait behind rows (rule L9).

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use hyper::rt::Executor as _;
use hyper_util::rt::TokioIo;
use prost::Message as _;
use tokio::sync::{Mutex, mpsc, oneshot};
use tonic::transport::{Channel, Endpoint};

use crate::error::CallError;
use crate::one_task::OneTask;
use crate::pb::node_client::NodeClient;
use crate::service::NodeService;
use crate::{NodeId, pb, tls};

/// How long a connection attempt may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval and the timeout of keepalive pings. A frozen or partitioned peer does not break the
/// connection by itself.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same on a connection where the answer to a ping waits behind rows.
const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The unread bytes of one stream of rows.
const BULK_STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// The unread bytes of calls or Raft entries. They allow 100 MB/s at a round trip of 150 ms.
pub const WINDOW_BYTES: u32 = 16 << 20;
/// Added to a call's own timeout for the way there and back.
const TRAVEL_ALLOWANCE: Duration = Duration::from_millis(500);
/// For calls that name no timeout.
const CALL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// Calls waiting to be written; more make callers wait.
const QUEUE_LEN: usize = 1024;
/// Calls that travel in one frame at most.
const CALLS_PER_FRAME_MAX: usize = 128;
/// Largest message taken from or sent to a peer.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Nothing is added to a frame of this size, so that one more call or reply of the largest size
/// cannot exceed the message limit.
pub(crate) const FRAME_BYTES_ENOUGH: usize = 8 << 20;

/// Which of the two connections to a node something takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// For whatever may be large.
    Data,
    /// For heartbeats and keepalives, which are small and must not be late.
    Control,
}

impl Lane {
    /// The lane of a call.
    pub fn of(call: &pb::Call) -> Self {
        use pb::node_request::Body;
        let is_keepalive = match call.node.as_ref().and_then(|request| request.body.as_ref()) {
            Some(body) => {
                matches!(body, Body::Ping(_) | Body::KeepLocks(_) | Body::AdvisoryLocks(_))
            }
            None => !call.requests.is_empty(),
        };
        let is_heartbeat = |request: &pb::RangeRequest| {
            matches!(request.body, Some(pb::range_request::Body::Heartbeat(_)))
        };
        if is_keepalive && call.requests.iter().all(is_heartbeat) {
            Self::Control
        } else {
            Self::Data
        }
    }
}

type Waiters = Arc<parking::Waiters>;

/// A node reached over the network. Connects on first use and again after a break.
///
/// # Invariants
/// * A tag belongs to one call of one connection: an answer never reaches another call.
/// * Every waiter is answered: by its reply, or by `Broken` when the connection ends.
pub struct RemoteNode {
    addr: String,
    /// The node that must answer at the address; 0 if any may.
    expected: u64,
    /// By [`Lane`].
    links: [Mutex<Option<Link>>; 2],
    next_tag: AtomicU64,
}

#[derive(Clone)]
struct Link {
    queue: mpsc::Sender<pb::TaggedCall>,
    waiters: Waiters,
}

mod parking {
    //! The calls of one connection that wait for their answer.
    use std::sync::Mutex;

    use super::{HashMap, oneshot, pb};

    #[derive(Default)]
    pub struct Waiters(Mutex<Option<HashMap<u64, oneshot::Sender<pb::Reply>>>>);

    impl Waiters {
        pub fn open() -> Self {
            Self(Mutex::new(Some(HashMap::new())))
        }

        fn with<R>(
            &self,
            f: impl FnOnce(&mut Option<HashMap<u64, oneshot::Sender<pb::Reply>>>) -> R,
        ) -> R {
            f(&mut self.0.lock().unwrap_or_else(|e| e.into_inner()))
        }

        /// `None` once the connection has ended.
        pub fn add(&self, tag: u64) -> Option<oneshot::Receiver<pb::Reply>> {
            let (tx, rx) = oneshot::channel();
            self.with(|map| map.as_mut().map(|map| map.insert(tag, tx)))?;
            Some(rx)
        }

        pub fn answer(&self, tag: u64, reply: pb::Reply) {
            if let Some(waiter) = self.with(|map| map.as_mut().and_then(|map| map.remove(&tag))) {
                // The caller may have given up; the reply is then dropped.
                let _ = waiter.send(reply);
            }
        }

        pub fn forget(&self, tag: u64) {
            self.with(|map| map.as_mut().and_then(|map| map.remove(&tag)));
        }

        /// Ends the connection: dropping the senders wakes every waiter.
        pub fn close(&self) {
            self.with(Option::take);
        }

        pub fn closed(&self) -> bool {
            self.with(|map| map.is_none())
        }
    }
}

impl RemoteNode {
    /// A node at `host:port`; nothing is sent before the first call.
    pub fn new(addr: impl Into<String>) -> Self {
        Self::of(NodeId(0), addr)
    }

    /// Like [`Self::new`], for one node. If another answers, the call fails, and the next one
    /// resolves the name again.
    pub fn of(node: NodeId, addr: impl Into<String>) -> Self {
        let links = Default::default();
        Self { addr: addr.into(), expected: node.0, links, next_tag: AtomicU64::new(1) }
    }

    /// Gives up a connection on which the wrong node has answered. An earlier release does the work
    /// of a call that is not meant for it.
    async fn leave(&self, lane: Lane, link: &Link, reply: &pb::Reply) -> CallError {
        self.links[lane as usize]
            .lock()
            .await
            .take_if(|current| Arc::ptr_eq(&current.waiters, &link.waiters));
        let node = self.addr.clone();
        match reply.error {
            Some(_) => CallError::Unreachable { node, why: String::from("another node is there") },
            None => CallError::Broken { node },
        }
    }

    /// A tonic channel to `host:port`, connected.
    ///
    /// # Errors
    /// [`CallError::Unreachable`].
    pub async fn connect(addr: &str) -> Result<Channel, CallError> {
        Self::connect_in(addr, OneTask::start()).await
    }

    /// A channel for long streams of rows, which connects when it is used, and again after a break.
    /// A stream that nobody reads does not hold up the others.
    ///
    /// # Errors
    /// [`CallError::Unreachable`] for a malformed address.
    pub fn bulk_channel(addr: &str) -> Result<Channel, CallError> {
        let to = addr.to_owned();
        let endpoint = Endpoint::from_shared(format!("http://{addr}"))
            .map_err(|e| CallError::Unreachable { node: to.clone(), why: e.to_string() })?;
        Ok(endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(BULK_KEEP_ALIVE_TIMEOUT)
            .initial_stream_window_size(BULK_STREAM_WINDOW_BYTES)
            .initial_connection_window_size(i32::MAX.unsigned_abs())
            .connect_with_connector_lazy(tower::service_fn(move |_| link_to(to.clone()))))
    }

    async fn connect_in(addr: &str, task: OneTask) -> Result<Channel, CallError> {
        let unreachable = |why: String| CallError::Unreachable { node: addr.to_string(), why };
        let to = addr.to_owned();
        Endpoint::from_shared(format!("http://{addr}"))
            .map_err(|e| unreachable(e.to_string()))?
            .executor(task)
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .connect_with_connector(tower::service_fn(move |_| link_to(to.clone())))
            .await
            .map_err(|e| {
                let source = std::error::Error::source(&e).map(ToString::to_string);
                unreachable(source.unwrap_or_else(|| e.to_string()))
            })
    }

    async fn link(&self, lane: Lane) -> Result<Link, CallError> {
        let mut slot = self.links[lane as usize].lock().await;
        if let Some(link) = slot.as_ref()
            && !link.waiters.closed()
        {
            return Ok(link.clone());
        }
        let task = OneTask::start();
        let link = Self::open(Self::connect_in(&self.addr, task.clone()).await?, &task);
        *slot = Some(link.clone());
        Ok(link)
    }

    /// The task that reads the socket also decodes the replies, and wakes their callers.
    fn open(channel: Channel, task: &OneTask) -> Link {
        let mut client = NodeClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let (queue, calls) = mpsc::channel(QUEUE_LEN);
        let waiters: Waiters = Arc::new(parking::Waiters::open());
        let link = Link { queue, waiters: waiters.clone() };
        let frames = tokio_stream_of_frames(calls);
        task.execute(Box::pin(async move {
            if let Ok(replies) = client.calls(frames).await {
                let mut replies = replies.into_inner();
                while let Some(Ok(frame)) = replies.next().await {
                    for reply in frame.replies {
                        if let Some(body) = reply.reply {
                            waiters.answer(reply.tag, body);
                        }
                    }
                }
            }
            waiters.close();
        }));
        link
    }
}

async fn link_to(addr: String) -> io::Result<TokioIo<tls::Link>> {
    tls::link::to_node(&addr, tls::node_certs()).await.map(TokioIo::new)
}

/// Batches the calls that are queued when the connection is ready into one frame, up to a size
/// limit.
fn tokio_stream_of_frames(
    calls: mpsc::Receiver<pb::TaggedCall>,
) -> impl futures::Stream<Item = pb::CallFrame> + Send + 'static {
    futures::stream::unfold(calls, |mut calls| async move {
        let mut batch = vec![calls.recv().await?];
        let mut bytes = batch[0].encoded_len();
        while batch.len() < CALLS_PER_FRAME_MAX && bytes < FRAME_BYTES_ENOUGH {
            let Ok(call) = calls.try_recv() else { break };
            bytes += call.encoded_len();
            batch.push(call);
        }
        Some((pb::CallFrame { calls: batch }, calls))
    })
}

#[async_trait]
impl NodeService for RemoteNode {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let timeout = match call.timeout_ms {
            0 => CALL_TIMEOUT_DEFAULT,
            ms => Duration::from_millis(u64::from(ms)) + TRAVEL_ALLOWANCE,
        };
        let lane = Lane::of(&call);
        let link = self.link(lane).await?;
        let tag = self.next_tag.fetch_add(1, Ordering::Relaxed);
        let unreachable = || CallError::Unreachable {
            node: self.addr.clone(),
            why: String::from("the connection has just ended"),
        };
        let answer = link.waiters.add(tag).ok_or_else(unreachable)?;
        let tagged =
            pb::TaggedCall { tag, call: Some(pb::Call { to_node: self.expected, ..call }) };
        // The timeout covers the queue too, which does not drain while the peer is stalled.
        let answered = async {
            link.queue.send(tagged).await.map_err(|_| unreachable())?;
            answer.await.map_err(|_| CallError::Broken { node: self.addr.clone() })
        };
        match tokio::time::timeout(timeout, answered).await {
            Ok(Ok(reply)) if ![0, reply.node_id].contains(&self.expected) => {
                Err(self.leave(lane, &link, &reply).await)
            }
            Ok(outcome) => outcome,
            Err(_) => {
                link.waiters.forget(tag);
                Err(CallError::TimedOut {
                    node: self.addr.clone(),
                    timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
                })
            }
        }
    }
}
