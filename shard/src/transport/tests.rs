//! Connections on loopback.

use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use quorate_proto::pb::node_server::{Node, NodeServer};
use quorate_proto::tls::Link;
use quorate_proto::{CallError, CallServer, NodeId, NodeService, RemoteNode, pb};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use super::calls::peer;
use super::connection::{self, Accepted, Dialed, Traffic};
use super::outlet::Outlet;
use super::port::Port;

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (dialer, listener.accept().await.unwrap().0)
}

fn message(number: usize, bytes: usize) -> pb::KeyValue {
    pb::KeyValue { key: number.to_string().into(), value: vec![7; bytes].into() }
}

fn accept(socket: TcpStream) -> Accepted<pb::KeyValue, ()> {
    Accepted::new(Link::Plain(socket), &Handle::current()).unwrap()
}

#[tokio::test]
async fn a_sender_writes_its_own_frames_and_a_full_socket_drops_them_only_whole() {
    let (dialer, other) = pair().await;
    let mut accepted = accept(other);
    let (outlet, queue) = Outlet::new(4);
    let mut pump = pin!(outlet.pump(Box::new(dialer), queue));
    assert!(pump.as_mut().now_or_never().is_none());
    assert!(outlet.offer(message(0, 10)));
    assert_eq!(accepted.messages.next().await.unwrap().unwrap(), message(0, 10));

    // Nothing reads, and the connection's task does not run.
    let sent = (1..).take_while(|number| outlet.offer(message(*number, 50_000))).count();
    assert_eq!(outlet.backlog(), 4);
    let sizes = [1, 100_000, 1, 1, 3_000_000, 1];
    let send = async {
        for bytes in sizes {
            assert!(outlet.send([message(0, bytes)]).await);
        }
    };
    let read = async {
        let first = (1..=sent).map(|number| message(number, 50_000));
        for expected in first.chain(sizes.map(|bytes| message(0, bytes))) {
            assert!(accepted.messages.next().await.unwrap().unwrap() == expected);
        }
    };
    tokio::select! {
        outcome = pump => panic!("{outcome:?}"),
        _ = futures::future::join(send, read) => {}
    }
}

async fn run(dialer: TcpStream) -> io::Result<()> {
    let (outlet, queue) = Outlet::<pb::KeyValue>::new(4);
    connection::run(Link::Plain(dialer), &outlet, queue, |()| {}).await
}

/// The other end of the first connection never reads. That of the second gets nothing, as if only
/// one direction were cut, and the third has a peer that is frozen.
#[tokio::test]
async fn silence_ends_a_connection_but_a_busy_reader_does_not() {
    let (to_busy, busy) = pair().await;
    let _busy = accept(busy);
    let silent = async {
        let (to_proxy, proxy) = pair().await;
        let (from_proxy, cut_off) = pair().await;
        let _cut_off = accept(cut_off);
        let (to_frozen, _frozen) = pair().await;
        let mut answers = from_proxy;
        let mut back = proxy;
        tokio::select! {
            outcome = tokio::io::copy(&mut answers, &mut back) => panic!("{outcome:?}"),
            outcomes = join_all([run(to_proxy), run(to_frozen)]) => outcomes,
        }
    };
    let outcomes = tokio::select! {
        biased;
        outcome = run(to_busy) => panic!("{outcome:?}"),
        outcomes = silent => outcomes,
    };
    for outcome in outcomes {
        assert_eq!(outcome.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}

/// Replies with the clock of the call. A call without one is never answered.
#[derive(Clone, Default)]
struct Echo {
    waits: Arc<Notify>,
}

#[tonic::async_trait]
impl NodeService for Echo {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        if call.clock == 0 {
            self.waits.notify_one();
            pending::<()>().await;
        }
        Ok(pb::Reply { clock: call.clock, node_id: 1, ..pb::Reply::default() })
    }
}

#[tonic::async_trait]
impl Node for Echo {
    type CallsStream = ReceiverStream<Result<pb::ReplyFrame, Status>>;

    async fn calls(
        &self,
        calls: Request<Streaming<pb::CallFrame>>,
    ) -> Result<Response<Self::CallsStream>, Status> {
        let (replies, stream) = mpsc::channel(1);
        let server = CallServer::new(Arc::new(self.clone()));
        tokio::spawn(async move { server.run(calls.into_inner(), replies).await });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn raft(
        &self,
        _: Request<Streaming<pb::RaftFrame>>,
    ) -> Result<Response<pb::RaftEnd>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn snapshot(
        &self,
        _: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotEnd>, Status> {
        Err(Status::unimplemented("not in this test"))
    }
}

/// Returns the address of a new server, and the task that has its port.
async fn serve(echo: &Echo, has_frames: bool) -> (String, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let sockets = TcpIncoming::from(listener);
    let tonic = tonic::transport::Server::builder().add_service(NodeServer::new(echo.clone()));
    if !has_frames {
        return (addr, tokio::spawn(tonic.serve_with_incoming(sockets).map(drop)));
    }
    let (port, links) = Port::new(Arc::new(echo.clone()), None);
    tokio::spawn(tonic.serve_with_incoming(links));
    (addr, tokio::spawn(port.serve(sockets.map(|socket| socket.map(Link::Plain)))))
}

async fn check_calls(node: &dyn NodeService) {
    let calls = (1..=2000).map(|clock| node.call(pb::Call { clock, ..pb::Call::default() }));
    let replies = join_all(calls).await;
    assert!(replies.into_iter().map(|reply| reply.unwrap().clock).eq(1..=2000));
}

#[tokio::test]
async fn releases_with_and_without_frames_call_each_other() {
    for has_frames in [true, false] {
        let (addr, _port) = serve(&Echo::default(), has_frames).await;
        let dialed = connection::dial(&addr, Traffic::Calls).await.unwrap();
        assert_eq!(matches!(dialed, Dialed::Framed(_)), has_frames);
        check_calls(&*peer(NodeId(1), &addr)).await;
        check_calls(&RemoteNode::of(NodeId(1), addr)).await;
    }
}

#[tokio::test]
async fn a_call_that_waits_holds_up_no_other_and_ends_with_its_connection() {
    let echo = Echo::default();
    let (addr, port) = serve(&echo, true).await;
    let node = peer(NodeId(1), &addr);
    let (waiting, ()) = tokio::join!(node.call(pb::Call::default()), async {
        echo.waits.notified().await;
        check_calls(&*node).await;
        port.abort();
    });
    assert_eq!(waiting, Err(CallError::Broken { node: addr }));
}

#[tokio::test]
async fn only_a_refusal_shows_that_a_node_is_gone() {
    let unused = TcpSocket::new_v4().unwrap();
    unused.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let addr = unused.local_addr().unwrap().to_string();
    let outcome = peer(NodeId(1), &addr).call(pb::Call::default()).await;
    assert!(matches!(outcome, Err(CallError::Gone { .. })), "{outcome:?}");

    // A node without a cluster takes no frames of Raft, and is not mistaken for an old release.
    let (addr, _port) = serve(&Echo::default(), true).await;
    let error = connection::dial(&addr, Traffic::Control).await.err();
    assert!(matches!(error, Some(CallError::Unreachable { .. })), "{error:?}");
}

#[tokio::test]
async fn a_port_that_stops_refuses_new_connections_while_it_serves_the_open_ones() {
    // The number stays taken, so that no other test listens there.
    let sockets = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
    sockets.iter().for_each(|socket| socket.set_reuseaddr(true).unwrap());
    let [holder, socket] = sockets;
    holder.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket.bind(holder.local_addr().unwrap()).unwrap();
    let addr = holder.local_addr().unwrap().to_string();
    let links = TcpIncoming::from(socket.listen(8).unwrap()).map(|socket| socket.map(Link::Plain));
    let (port, _) = Port::new(Arc::new(Echo::default()), None);
    tokio::spawn(port.serve(links.take(1)));
    let node = peer(NodeId(1), &addr);
    check_calls(&*node).await;
    let outcome = peer(NodeId(1), &addr).call(pb::Call::default()).await;
    assert!(matches!(outcome, Err(CallError::Gone { .. })), "{outcome:?}");
    check_calls(&*node).await;
}
