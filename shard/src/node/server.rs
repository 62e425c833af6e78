//! A node's RPC server. Other nodes send their calls and Raft traffic as frames. Tonic serves
//! snapshots, administrators, and the releases that know no frames.

use std::future::Future;
use std::sync::Arc;

use async_trait::async_trait;
use futures::{FutureExt as _, StreamExt as _};
use quorate_proto::client::{MESSAGE_BYTES_MAX, WINDOW_BYTES};
use quorate_proto::open_files::Purpose;
use quorate_proto::pb::node_server::{Node as Service, NodeServer};
use quorate_proto::tls::incoming::{Guests, Incoming, is_from_user, require_node};
use quorate_proto::{CallServer, NodeService, pb, tls};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use super::config::SERVER_GRACE;
use super::{Newcomer, Node, runtime};
use crate::raft::RaftHandle;
use crate::transport::port::Port;
use crate::transport::remote::{serve_raft, serve_snapshot};

/// Reply frames of one stream that wait for the network.
const REPLIES_QUEUED: usize = 64;

struct Server {
    calls: Arc<dyn NodeService>,
    /// `None` while the node has no cluster.
    raft: Option<RaftHandle>,
    /// Ends the streams of calls.
    ended: Option<watch::Receiver<()>>,
}

impl Server {
    fn driver<T>(&self, request: &Request<T>) -> Result<&RaftHandle, Status> {
        require_node(request)?;
        self.raft.as_ref().ok_or_else(|| Status::unavailable("the node has no cluster yet"))
    }
}

#[async_trait]
impl Service for Server {
    type CallsStream = ReceiverStream<Result<pb::ReplyFrame, Status>>;

    async fn calls(
        &self,
        request: Request<Streaming<pb::CallFrame>>,
    ) -> Result<Response<Self::CallsStream>, Status> {
        let (replies, stream) = mpsc::channel(REPLIES_QUEUED);
        // The administrator may also create the cluster.
        let status_only = is_from_user(&request) && self.raft.is_some();
        let server = CallServer::new(self.calls.clone()).status_only(status_only);
        let ended = self.ended.clone();
        // Ends with the stream: the client's, or ours when the server stops.
        runtime::spawn(async move {
            until_ended(ended, server.run(request.into_inner(), replies)).await;
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn raft(
        &self,
        request: Request<Streaming<pb::RaftFrame>>,
    ) -> Result<Response<pb::RaftEnd>, Status> {
        let end = serve_raft(self.driver(&request)?, request.into_inner()).await?;
        Ok(Response::new(end))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotEnd>, Status> {
        let end = serve_snapshot(self.driver(&request)?, request.into_inner()).await?;
        Ok(Response::new(end))
    }
}

async fn until_ended(ended: Option<watch::Receiver<()>>, work: impl Future<Output = ()>) {
    match ended {
        Some(mut ended) => tokio::select! { () = work => {}, _ = ended.changed() => {} },
        None => work.await,
    }
}

/// Serves a node on a listener until `stop` is ready; streams that are open then are cut after a
/// short grace (they never end by themselves). If the process has certificates, only `guests` are
/// served. `others` are further services on the same port.
///
/// # Errors
/// The listener failed.
pub async fn serve(
    listener: TcpListener,
    node: Arc<Node>,
    guests: Guests,
    others: Routes,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), tonic::transport::Error> {
    let server = Server { raft: Some(node.raft().clone()), calls: node, ended: None };
    run(listener, server, guests, others, stop).await
}

/// Serves a node that has no cluster yet. When `stop` is ready, its connections end, so that their
/// clients find the server that follows it on the port.
///
/// # Errors
/// The listener failed.
pub async fn serve_newcomer(
    listener: TcpListener,
    newcomer: Arc<Newcomer>,
    guests: Guests,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), tonic::transport::Error> {
    let (end, ended) = watch::channel(());
    let server = Server { calls: newcomer, raft: None, ended: Some(ended) };
    let stop = async move {
        stop.await;
        drop(end);
    };
    run(listener, server, guests, Routes::default(), stop).await
}

async fn run(
    listener: TcpListener,
    server: Server,
    guests: Guests,
    others: Routes,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), tonic::transport::Error> {
    let links = match tls::node_certs() {
        Some(certs) => match Incoming::new(listener, certs.clone(), guests) {
            Ok(incoming) => incoming.boxed(),
            Err(error) => {
                tracing::error!(%error, "no node can be served");
                return Ok(());
            }
        },
        None => {
            let sockets = TcpIncoming::from(listener).with_nodelay(Some(true));
            let kept = tokio_stream::StreamExt::filter(sockets, |accepted| match accepted {
                Ok(socket) => Purpose::Rpc.may_keep(socket),
                Err(_) => true,
            });
            kept.map(|accepted| accepted.map(tls::Link::Plain)).boxed()
        }
    };
    let stop = stop.shared();
    let (port, grpc_links) = Port::new(server.calls.clone(), server.raft.clone());
    let frames = until_ended(server.ended.clone(), port.serve(links.take_until(stop.clone())));
    let service = NodeServer::new(server)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let grpc = tonic::transport::Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .add_routes(others.add_service(service))
        .serve_with_incoming_shutdown(grpc_links, stop.clone());
    let cut = async {
        stop.await;
        tokio::time::sleep(SERVER_GRACE).await;
    };
    tokio::select! {
        (outcome, ()) = futures::future::join(grpc.boxed(), frames.boxed()) => outcome,
        () = cut => Ok(()),
    }
}
