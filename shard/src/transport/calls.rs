//! Calls between the nodes of a cluster. The caller writes its own frame, and the task that reads
//! it there also runs the call and writes the reply.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::StreamExt as _;
use quorate_proto::caller::{Caller, Connection, Dialer, Lane};
use quorate_proto::client::parking::Waiters;
use quorate_proto::pb::node_client::NodeClient;
use quorate_proto::tls::Link;
use quorate_proto::{CallError, NodeId, NodeService, pb};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::transport::Channel;

use super::connection::{self, Accepted, Dialed, Traffic};
use super::outlet::Outlet;

/// Calls that wait for the socket; more make their callers wait.
const CALLS_QUEUED: usize = 1024;
/// Calls of one connection that run at a time; more wait in the socket.
const CALLS_RUNNING_MAX: usize = 4096;
/// Replies that share a write at most, if they are ready together.
const REPLIES_PER_WRITE_MAX: usize = 8;

/// The node at `host:port`. Nothing is sent before the first call.
pub(crate) fn peer(node: NodeId, addr: &str) -> Arc<dyn NodeService> {
    Arc::new(Caller::with(Address(addr.to_owned()), node, addr.to_owned()))
}

struct Address(String);

/// One connection for calls.
///
/// # Invariants
/// * A tag belongs to one call: a reply never reaches another.
/// * Every caller is answered: by its reply, or by `Broken` when the connection ends.
struct Calls {
    addr: String,
    outlet: Arc<Outlet<pb::TaggedCall>>,
    waiters: Arc<Waiters>,
    next_tag: AtomicU64,
    _task: AbortOnDropHandle<()>,
}

/// Hands replies to their callers, and fails the remaining calls when it is dropped.
struct Replies(Arc<Waiters>);

impl Replies {
    fn deliver(&self, tagged: pb::TaggedReply) {
        if let Some(reply) = tagged.reply {
            self.0.answer(tagged.tag, reply);
        }
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Dialer for Address {
    type Connection = Calls;

    async fn dial(&self, _: Lane) -> Result<Calls, CallError> {
        let dialed = connection::dial(&self.0, Traffic::Calls).await?;
        let (outlet, queue) = Outlet::new(CALLS_QUEUED);
        let waiters = Arc::new(Waiters::open());
        let replies = Replies(waiters.clone());
        let sender = outlet.clone();
        let task = Handle::current().spawn(async move {
            let outcome = match dialed {
                Dialed::Framed(link) => {
                    connection::run(link, &sender, queue, |reply| replies.deliver(reply)).await
                }
                Dialed::Grpc(client) => {
                    call_by_grpc(*client, queue, &replies).await.map_err(io::Error::other)
                }
            };
            tracing::debug!(?outcome, "a connection for calls ended");
        });
        Ok(Calls {
            addr: self.0.clone(),
            outlet,
            waiters,
            next_tag: AtomicU64::new(1),
            _task: AbortOnDropHandle::new(task),
        })
    }
}

async fn call_by_grpc(
    mut client: NodeClient<Channel>,
    queue: mpsc::Receiver<pb::TaggedCall>,
    replies: &Replies,
) -> Result<(), Status> {
    fn frame_of(call: pb::TaggedCall) -> pb::CallFrame {
        pb::CallFrame { calls: vec![call] }
    }
    let mut frames = client.calls(ReceiverStream::new(queue).map(frame_of)).await?.into_inner();
    while let Some(frame) = frames.message().await? {
        frame.replies.into_iter().for_each(|reply| replies.deliver(reply));
    }
    Ok(())
}

impl Connection for Calls {
    async fn exchange(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let tag = self.next_tag.fetch_add(1, Ordering::Relaxed);
        let ended = || CallError::Unreachable {
            node: self.addr.clone(),
            why: String::from("the connection has just ended"),
        };
        let (_place, reply) = self.waiters.add(tag).ok_or_else(ended)?;
        if !self.outlet.send([pb::TaggedCall { tag, call: Some(call) }]).await {
            return Err(ended());
        }
        reply.await.map_err(|_| CallError::Broken { node: self.addr.clone() })
    }

    fn is_closed(&self) -> bool {
        self.waiters.closed()
    }
}

/// Answers the calls of a connection, which run concurrently in this task. After its end they run
/// until a reply cannot be sent.
pub(super) async fn serve(link: Link, node: Arc<dyn NodeService>) -> io::Result<()> {
    let mut accepted = Accepted::<pb::TaggedCall, pb::TaggedReply>::new(link, &Handle::current())?;
    let calls = tokio_stream::StreamExt::map_while(&mut accepted.messages, Result::ok);
    let mut replies = calls
        .map(move |call| answer(node.clone(), call))
        .buffer_unordered(CALLS_RUNNING_MAX)
        .ready_chunks(REPLIES_PER_WRITE_MAX);
    while let Some(ready) = replies.next().await
        && accepted.answers.send(ready).await
    {}
    Ok(())
}

async fn answer(node: Arc<dyn NodeService>, tagged: pb::TaggedCall) -> pb::TaggedReply {
    let reply = match tagged.call {
        Some(call) => node.call(call).await.ok(),
        None => None,
    };
    pb::TaggedReply { tag: tagged.tag, reply }
}
