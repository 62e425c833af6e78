//! Health and metrics over HTTP: `/health` for load balancers, `/health/live`, `/health/ready`
//! and `/health/stop` for orchestrators, `/metrics` for Prometheus.

use std::net::SocketAddr;
use std::sync::{Arc, Once, OnceLock};

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::serve::{IncomingStream, Listener};
use futures::future::BoxFuture;
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_proto::NodeService;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::threads::blocking;
use quorate_proto::tls::incoming::{Guests, Incoming};
use quorate_proto::tls::{self, Identity, Link};
use quorate_services::scram::same;
use tokio::net::TcpListener;
use tower::ServiceExt as _;

use super::metrics::Scrape;
use crate::Gateway;

#[derive(Clone)]
struct Shared {
    gateway: Arc<Gateway>,
    node: Arc<dyn NodeService>,
}

/// The file with the [`token`], in the folder of certificates.
const TOKEN_FILE: &str = "metrics.token";

/// The client of a request.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The client's address.
    pub address: SocketAddr,
    /// The identity in its cluster certificate.
    pub identity: Option<Identity>,
    /// Whether its connection uses TLS.
    pub is_encrypted: bool,
}

/// The listener of the HTTP server.
struct Links(Incoming);

impl Listener for Links {
    type Io = Link;
    type Addr = Peer;

    async fn accept(&mut self) -> (Link, Peer) {
        let (link, address) = self.0.next().await;
        let identity = link.peer();
        let is_encrypted = link.is_encrypted();
        (link, Peer { address, identity, is_encrypted })
    }

    fn local_addr(&self) -> std::io::Result<Peer> {
        Ok(Peer { address: self.0.addr(), identity: None, is_encrypted: true })
    }
}

impl Connected<IncomingStream<'_, Links>> for Peer {
    fn connect_info(stream: IncomingStream<'_, Links>) -> Self {
        stream.remote_addr().clone()
    }
}

/// The routes of a node that has started. In a closed cluster only those of its health are public.
pub fn routes(
    gateway: Arc<Gateway>,
    node: Arc<dyn NodeService>,
    why_not_ready: impl Fn() -> Option<&'static str> + Clone + Send + Sync + 'static,
    until_spare: impl Fn() -> BoxFuture<'static, ()> + Clone + Send + Sync + 'static,
) -> Router {
    let healthy = async |peer: ConnectInfo<Peer>, shared: State<Shared>| {
        health(shared.gateway.check_health(peer.address.ip()))
    };
    let ready = async move |peer: ConnectInfo<Peer>, shared: State<Shared>| {
        let why_unhealthy = shared.gateway.check_health(peer.address.ip());
        health(why_not_ready().or(why_unhealthy))
    };
    let routes = Router::new().route("/health", get(healthy)).route("/health/ready", get(ready));
    let stop = async move || {
        until_spare().await;
        "ok\n"
    };
    let routes = routes.route("/health/stop", get(stop));
    routes.route("/metrics", get(guarded_metrics)).with_state(Shared { gateway, node })
}

async fn pass_on(State(routes): State<Arc<OnceLock<Router>>>, request: Request) -> Response {
    match routes.get() {
        Some(routes) => routes.clone().oneshot(request).await.into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the node is starting\n").into_response(),
    }
}

/// Serves until dropped: `/health/live` at once, and the node's `routes` when they are set.
pub fn serve(listener: TcpListener, routes: Arc<OnceLock<Router>>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let app = Router::new().route("/health/live", get(async || "ok\n"));
        let app = app.fallback(pass_on).with_state(routes);
        let service = app.into_make_service_with_connect_info::<Peer>();
        let incoming = match tls::node_certs() {
            None => Incoming::plain(listener),
            Some(certs) => Incoming::new(listener, certs.clone(), Guests::All),
        };
        let ended = match incoming {
            Ok(incoming) => axum::serve(Links(incoming), service).await,
            Err(error) => Err(error),
        };
        if let Err(e) = ended {
            tracing::error!(error = %e, "the HTTP server ended");
        }
    })
}

/// The token that a scraper without a certificate must send: `Authorization: Bearer …`.
fn token() -> Option<String> {
    static WARNED: Once = Once::new();
    let path = tls::node_certs()?.dir().join(TOKEN_FILE);
    let problem = match blocking(|| std::fs::read_to_string(&path)) {
        Ok(text) if text.trim().is_empty() => String::from("the file is empty"),
        Ok(text) => return Some(text.trim().to_owned()),
        Err(error) => error.to_string(),
    };
    // Any client can send a token, so it must not be able to fill the log.
    WARNED.call_once(|| {
        tracing::warn!("no token admits to /metrics, because of {}: {problem}", path.display());
    });
    None
}

/// Whether a certificate admits to the metrics. That of a user does while its role may log in. The
/// others need no catalog, which a node may lack when its metrics matter most.
fn is_admitted(gateway: &Gateway, identity: &Identity) -> bool {
    let Identity::User(name) = identity else { return true };
    let catalog = gateway.catalog().current();
    name == FIRST_NAME || catalog.access().role_named(name).is_some_and(|role| role.can.login)
}

async fn guarded_metrics(
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    state: State<Shared>,
) -> Result<String, (StatusCode, &'static str)> {
    let sent = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let sent = sent.and_then(|value| value.strip_prefix("Bearer "));
    let is_token = |sent: &str| token().is_some_and(|kept| same(sent.as_bytes(), kept.as_bytes()));
    let is_certified = |identity: &Identity| is_admitted(&state.gateway, identity);
    if state.gateway.is_open()
        || peer.identity.as_ref().is_some_and(is_certified)
        || sent.is_some_and(is_token)
    {
        return Ok(metrics(state).await);
    }
    let why = match peer.identity {
        Some(_) => "the role of the certificate does not exist, or may not log in\n",
        None => "a certificate of the cluster or the token of its metrics is needed\n",
    };
    Err((StatusCode::UNAUTHORIZED, why))
}

/// 200 while this node should get new clients, otherwise 503 with the reason.
fn health(why_not: Option<&str>) -> (StatusCode, String) {
    match why_not {
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
        None => (StatusCode::OK, String::from("ok\n")),
    }
}

async fn metrics(State(shared): State<Shared>) -> String {
    let scrape = Scrape::of(&shared.gateway);
    let call = pb::Call {
        node: Some(pb::NodeRequest {
            body: Some(node_request::Body::Status(pb::StatusRequest { ranges: false })),
        }),
        ..Default::default()
    };
    if let Ok(reply) = shared.node.call(call).await
        && let Some(node_response::Body::Status(status)) = reply.node.and_then(|n| n.body)
    {
        scrape.add_node(&status);
    }
    if let Some(prepared) = shared.gateway.sessions.prepared_for_scrape().await {
        scrape.add_prepared(&prepared, shared.gateway.kv().clock().physical());
    }
    scrape.into_text()
}
