//! [`RemoteNode`]: calls to a node in another process, over two tonic streams. Keepalives have
//! their own connection, so that they do not wait behind rows (rule L9).

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt};
use hyper::rt::Executor as _;
use hyper_util::rt::TokioIo;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};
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
/// An attempt to connect, and then its outcome.
type Attempt = Shared<BoxFuture<'static, Result<Link, CallError>>>;

/// A node reached over the network. Connects on first use and again after a break.
///
/// # Invariants
/// * A tag belongs to one call of one connection: an answer never reaches another call.
/// * Every waiter is answered: by its reply, or by `Broken` when the connection ends.
/// * The calls that find no connection share one attempt, and wait for it within their timeouts.
pub struct RemoteNode {
    addr: String,
    /// The node that must answer at the address; 0 if any may.
    expected: u64,
    /// By [`Lane`].
    links: [Mutex<Option<Attempt>>; 2],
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

    /// Gives up a connection on which the wrong node has answered. Only a refusal proves that the
    /// call had no effect.
    fn leave(&self, lane: Lane, link: &Link, reply: &pb::Reply) -> CallError {
        self.slot(lane).take_if(|attempt| {
            let Some(Ok(current)) = attempt.peek() else { return false };
            Arc::ptr_eq(&current.waiters, &link.waiters)
        });
        let node = self.addr.clone();
        match reply.error {
            Some(_) => CallError::Gone { node, why: String::from("another node is there") },
            None => CallError::Broken { node },
        }
    }

    /// A tonic channel to `host:port`, connected.
    ///
    /// # Errors
    /// [`CallError::Unreachable`], [`CallError::Gone`].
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
                let why = source.unwrap_or_else(|| e.to_string());
                match is_refused(&e) {
                    true => CallError::Gone { node: addr.to_string(), why },
                    false => unreachable(why),
                }
            })
    }

    fn slot(&self, lane: Lane) -> MutexGuard<'_, Option<Attempt>> {
        self.links[lane as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The open connection, or else the attempt that is under way, or else a new one.
    fn link(&self, lane: Lane) -> Attempt {
        let mut slot = self.slot(lane);
        // An attempt has no outcome until somebody polls it, and all its callers may have left.
        slot.take_if(|attempt| match attempt.clone().now_or_never() {
            Some(Ok(link)) => link.waiters.closed(),
            Some(Err(_)) => true,
            None => false,
        });
        slot.get_or_insert_with(|| self.attempt()).clone()
    }

    /// Connects in the connection's task, so that the attempt outlasts an impatient caller.
    fn attempt(&self) -> Attempt {
        let (sender, outcome) = oneshot::channel();
        let task = OneTask::start();
        let addr = self.addr.clone();
        task.clone().execute(Box::pin(async move {
            let channel = Self::connect_in(&addr, task.clone()).await;
            // The node may have been dropped, which closes the connection again.
            let _ = sender.send(channel.map(|channel| Self::open(channel, &task)));
        }));
        let node = self.addr.clone();
        let stopped = || CallError::Unreachable { node, why: String::from("this process stops") };
        outcome.map(|outcome| outcome.unwrap_or_else(|_| Err(stopped()))).boxed().shared()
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

/// Whether a connection has failed because nothing listens at its address.
fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    kind == Some(io::ErrorKind::ConnectionRefused) || error.source().is_some_and(is_refused)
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
        let deadline = Instant::now() + timeout;
        let unreachable =
            |why: &str| CallError::Unreachable { node: self.addr.clone(), why: String::from(why) };
        let link = timeout_at(deadline, self.link(lane))
            .await
            .map_err(|_| unreachable("it has not accepted a connection in time"))??;
        let tag = self.next_tag.fetch_add(1, Ordering::Relaxed);
        let ended = || unreachable("the connection has just ended");
        let answer = link.waiters.add(tag).ok_or_else(ended)?;
        let tagged =
            pb::TaggedCall { tag, call: Some(pb::Call { to_node: self.expected, ..call }) };
        // The timeout covers the queue too, which does not drain while the peer is stalled.
        let answered = async {
            link.queue.send(tagged).await.map_err(|_| ended())?;
            answer.await.map_err(|_| CallError::Broken { node: self.addr.clone() })
        };
        match timeout_at(deadline, answered).await {
            Ok(Ok(reply)) if ![0, reply.node_id].contains(&self.expected) => {
                Err(self.leave(lane, &link, &reply))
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

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::*;

    /// A listener whose queue is full, so that the system drops further attempts like a lost
    /// machine. Accepting the connection that fills it ends that.
    async fn vanished() -> (TcpListener, TcpStream, RemoteNode) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let listener = socket.listen(0).expect("listens");
        let addr = listener.local_addr().expect("an address");
        let filler = TcpStream::connect(addr).await.expect("the queue has room for one");
        (listener, filler, RemoteNode::new(addr.to_string()))
    }

    /// With an attempt for each call, the second call would find the node back.
    #[tokio::test]
    async fn the_calls_to_a_vanished_node_fail_with_one_attempt() {
        let (listener, _filler, node) = vanished().await;
        let outcomes = join_all((0..8).map(async |_| {
            let outcome = node.call(pb::Call::default()).await;
            drop(listener.accept().now_or_never());
            outcome
        }));
        let outcomes = outcomes.await;
        assert!(matches!(outcomes[0], Err(CallError::Unreachable { .. })), "{outcomes:?}");
        assert!(outcomes.iter().all(|outcome| *outcome == outcomes[0]), "{outcomes:?}");
    }

    #[tokio::test]
    async fn the_timeout_of_a_call_covers_its_wait_for_a_connection() {
        let (_listener, _filler, node) = vanished().await;
        let outcome = node.call(pb::Call { timeout_ms: 1, ..pb::Call::default() }).await;
        let error = outcome.expect_err("nobody accepts");
        assert!(error.unsent() && error.to_string().contains("a connection in time"), "{error}");
    }
}
