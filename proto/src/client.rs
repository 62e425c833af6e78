//! [`RemoteNode`]: calls to a node in another process, over two tonic streams. Keepalives have
//! their own connection, so that they do not wait behind rows (rule L9). Administrators and joining
//! nodes use it; the members of a cluster call each other through the shard's frames.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt;
use hyper::rt::Executor as _;
use hyper_util::rt::TokioIo;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tonic::transport::{Channel, Endpoint};

pub use crate::caller::Lane;
use crate::caller::{Caller, Connection, Dialer, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use crate::error::CallError;
use crate::one_task::OneTask;
use crate::pb::node_client::NodeClient;
use crate::service::FRAME_BYTES_ENOUGH;
use crate::{NodeId, pb, tls};

/// The timeout of keepalive pings on a connection where the answer to a ping waits behind rows.
const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The unread bytes of one stream of rows.
const BULK_STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// The unread bytes of calls or Raft entries. They allow 100 MB/s at a round trip of 150 ms.
pub const WINDOW_BYTES: u32 = 16 << 20;
/// Calls waiting to be written; more make callers wait.
const QUEUE_LEN: usize = 1024;
/// Calls that travel in one frame at most.
const CALLS_PER_FRAME_MAX: usize = 128;
/// Largest message taken from or sent to a peer.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// A node reached over the network.
pub type RemoteNode = Caller<GrpcDialer>;

/// Opens streams of calls to one `host:port`.
pub struct GrpcDialer {
    addr: String,
}

/// One stream of calls.
///
/// # Invariants
/// * A tag belongs to one call: an answer never reaches another call.
/// * Every waiter is answered: by its reply, or by `Broken` when the connection ends.
pub struct GrpcConnection {
    addr: String,
    queue: mpsc::Sender<pb::TaggedCall>,
    waiters: Arc<parking::Waiters>,
    next_tag: AtomicU64,
}

pub mod parking {
    //! The calls of one connection that wait for their answer.
    use std::sync::Mutex;

    use super::{HashMap, oneshot, pb};

    /// The calls by their tags. The default has ended.
    #[derive(Default)]
    pub struct Waiters(Mutex<Option<HashMap<u64, oneshot::Sender<pb::Reply>>>>);

    /// The entry of a call, which is removed when its caller leaves.
    pub struct Place<'a>(&'a Waiters, u64);

    impl Drop for Place<'_> {
        fn drop(&mut self) {
            self.0.with(|map| map.as_mut().and_then(|map| map.remove(&self.1)));
        }
    }

    impl Waiters {
        /// Creates the waiters of a new connection.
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
        pub fn add(&self, tag: u64) -> Option<(Place<'_>, oneshot::Receiver<pb::Reply>)> {
            let (tx, rx) = oneshot::channel();
            self.with(|map| map.as_mut().map(|map| map.insert(tag, tx)))?;
            Some((Place(self, tag), rx))
        }

        /// Hands a reply to its caller.
        pub fn answer(&self, tag: u64, reply: pb::Reply) {
            if let Some(waiter) = self.with(|map| map.as_mut().and_then(|map| map.remove(&tag))) {
                // The caller may have given up; the reply is then dropped.
                let _ = waiter.send(reply);
            }
        }

        /// Ends the connection: dropping the senders wakes every waiter.
        pub fn close(&self) {
            self.with(Option::take);
        }

        /// Whether the connection has ended.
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
        let addr = addr.into();
        Self::with(GrpcDialer { addr: addr.clone() }, node, addr)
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
}

impl Dialer for GrpcDialer {
    type Connection = GrpcConnection;

    async fn dial(&self, _: Lane) -> Result<GrpcConnection, CallError> {
        let task = OneTask::start();
        let channel = RemoteNode::connect_in(&self.addr, task.clone()).await?;
        Ok(GrpcConnection::open(self.addr.clone(), channel, &task))
    }
}

impl GrpcConnection {
    /// The task that reads the socket also decodes the replies, and wakes their callers.
    fn open(addr: String, channel: Channel, task: &OneTask) -> Self {
        let mut client = NodeClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let (queue, calls) = mpsc::channel(QUEUE_LEN);
        let waiters = Arc::new(parking::Waiters::open());
        let connection =
            Self { addr, queue, waiters: waiters.clone(), next_tag: AtomicU64::new(1) };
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
        connection
    }
}

impl Connection for GrpcConnection {
    async fn exchange(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let ended = || CallError::Unreachable {
            node: self.addr.clone(),
            why: String::from("the connection has just ended"),
        };
        let tag = self.next_tag.fetch_add(1, Ordering::Relaxed);
        let (_place, answer) = self.waiters.add(tag).ok_or_else(ended)?;
        self.queue.send(pb::TaggedCall { tag, call: Some(call) }).await.map_err(|_| ended())?;
        answer.await.map_err(|_| CallError::Broken { node: self.addr.clone() })
    }

    fn is_closed(&self) -> bool {
        self.waiters.closed()
    }
}

/// Whether a connection has failed because nothing listens at its address.
fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    kind == Some(io::ErrorKind::ConnectionRefused) || error.source().is_some_and(is_refused)
}

/// Connects to a node with this process's certificates. Dropping the link resets the connection.
///
/// # Errors
/// The node does not respond, or fails verification.
pub async fn open_link(addr: &str) -> io::Result<tls::Link> {
    let link = tls::link::to_node(addr, tls::node_certs()).await?;
    // Otherwise the system goes on sending what a connection held when it was given up, and old
    // rounds make a node that is cut off look alive.
    link.tcp().set_zero_linger()?;
    Ok(link)
}

async fn link_to(addr: String) -> io::Result<TokioIo<tls::Link>> {
    Ok(TokioIo::new(open_link(&addr).await?))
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

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::join_all;
    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::*;
    use crate::NodeService as _;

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
    async fn a_connection_that_is_given_up_is_reset() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let addr = listener.local_addr().expect("an address").to_string();
        let link = link_to(addr).await.expect("it connects");
        let (mut accepted, _) = listener.accept().await.expect("it has connected");
        drop(link);
        let read = tokio::io::AsyncReadExt::read(&mut accepted, &mut [0]).await;
        assert_eq!(read.map_err(|error| error.kind()), Err(io::ErrorKind::ConnectionReset));
    }

    #[tokio::test]
    async fn the_timeout_of_a_call_covers_its_wait_for_a_connection() {
        let (_listener, _filler, node) = vanished().await;
        let outcome = node.call(pb::Call { timeout_ms: 1, ..pb::Call::default() }).await;
        let error = outcome.expect_err("nobody accepts");
        assert!(error.unsent() && error.to_string().contains("a connection in time"), "{error}");
    }
}
