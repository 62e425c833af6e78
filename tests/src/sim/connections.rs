//! TCP connections for calls, under the production [`Caller`]. A cut link refuses nothing: attempts
//! to connect hang, and open connections go silent until their keepalive fails.

use std::future::pending;
use std::sync::Arc;

use quorate_proto::caller::{
    CONNECT_TIMEOUT, Caller, Connection, Dialer, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT,
};
use quorate_proto::client::Lane;
use quorate_proto::{CallError, NodeId, NodeService, pb};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::disk::Life;
use super::net::Net;
use super::runtime;

/// How an incarnation calls a node on the machine `to`.
pub(super) fn caller(
    net: Arc<Net>,
    life: Arc<Life>,
    node: NodeId,
    to: usize,
) -> Arc<dyn NodeService> {
    Arc::new(Caller::with(Route { net, life, to }, node, format!("m{to}")))
}

/// The way from an incarnation to a machine. As with a firewall, a cut from the first to the second
/// also stops the replies, but not the connections that the second has opened.
#[derive(Clone)]
struct Route {
    net: Arc<Net>,
    life: Arc<Life>,
    to: usize,
}

impl Route {
    fn name(&self) -> String {
        format!("m{}", self.to)
    }

    fn is_open(&self) -> bool {
        !self.life.is_over() && !self.net.is_cut(self.life.machine, self.to)
    }

    /// Carries a packet from one kernel to the other. Never returns if it is lost.
    async fn carry(&self) {
        runtime::pause(self.net.draw_delay(self.life.machine, self.to)).await;
        if !self.is_open() {
            pending::<()>().await;
        }
    }

    /// Carries a message from one process to the other, of which either may be paused.
    async fn deliver(&self) {
        self.carry().await;
        while let Some(left) = self.net.pause_left(self.life.machine, self.to) {
            runtime::pause(left).await;
        }
    }

    /// Returns when a ping has had no answer in time.
    async fn keep_alive(&self) {
        while runtime::within(KEEP_ALIVE_TIMEOUT, self.deliver()).await.is_some() {
            runtime::pause(KEEP_ALIVE_INTERVAL).await;
        }
    }

    /// `None` if the peer has reset the connection.
    async fn serve(self, peer: Arc<Life>, call: pb::Call) -> Option<pb::Reply> {
        self.deliver().await;
        let mut reply = None;
        if let Some((_, service)) = self.net.listener(self.to).filter(|_| !peer.is_over()) {
            self.net.trace_call(self.life.machine, self.to, &call);
            let served = runtime::unless(peer.over.cancelled(), service.call(call)).await;
            reply = served.and_then(Result::ok).filter(|_| !peer.is_over());
        }
        self.deliver().await;
        reply
    }
}

impl Dialer for Route {
    type Connection = Stream;

    async fn dial(&self, _lane: Lane) -> Result<Stream, CallError> {
        let node = self.name();
        if runtime::within(CONNECT_TIMEOUT, self.carry()).await.is_none() {
            return Err(CallError::Unreachable { node, why: String::from("no answer") });
        }
        let Some((peer, _)) = self.net.listener(self.to) else {
            return Err(CallError::Gone { node, why: String::from("nobody listens") });
        };
        let closed = CancellationToken::new();
        let route = self.clone();
        let closing = closed.clone();
        runtime::spawn(async move {
            runtime::unless(closing.cancelled(), route.keep_alive()).await;
            closing.cancel();
        });
        Ok(Stream { route: self.clone(), peer, _closes: closed.clone().drop_guard(), closed })
    }
}

/// A connection to one incarnation.
struct Stream {
    route: Route,
    peer: Arc<Life>,
    closed: CancellationToken,
    _closes: DropGuard,
}

impl Connection for Stream {
    async fn exchange(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        // A call that was sent is served even if its caller gives up.
        let served = runtime::spawn(self.route.clone().serve(self.peer.clone(), call));
        let reply = runtime::unless(self.closed.cancelled(), served).await;
        reply
            .and_then(Result::ok)
            .flatten()
            .ok_or_else(|| CallError::Broken { node: self.route.name() })
    }

    fn is_closed(&self) -> bool {
        let Route { net, to, .. } = &self.route;
        let is_reset = self.peer.is_over() || net.listener(*to).is_none();
        self.closed.is_cancelled() || is_reset && self.route.is_open()
    }
}
