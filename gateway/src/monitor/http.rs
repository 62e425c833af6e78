//! Health and metrics over HTTP: `/health` for load balancers, `/metrics` for Prometheus.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use axum::serve::{IncomingStream, Listener};
use quorate_proto::NodeService;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::tls::incoming::{Guests, Incoming};
use quorate_proto::tls::{self, Identity, Link};
use tokio::net::TcpListener;

use super::metrics::{Exposition, Kind};
use crate::Gateway;
use crate::pg::scram::same;

#[derive(Clone)]
struct Shared {
    gateway: Arc<Gateway>,
    node: Arc<dyn NodeService>,
}

/// What [`token`] is kept in, in the folder of certificates.
const TOKEN_FILE: &str = "metrics.token";

/// Who asks: the name in a certificate of the cluster.
#[derive(Debug, Clone)]
struct Asking(Option<Identity>);

/// Encrypted connections, as the HTTP server takes them.
struct Encrypted(Incoming);

impl Listener for Encrypted {
    type Io = Link;
    type Addr = Asking;

    async fn accept(&mut self) -> (Link, Asking) {
        let (link, _) = self.0.next().await;
        let peer = link.peer();
        (link, Asking(peer))
    }

    fn local_addr(&self) -> std::io::Result<Asking> {
        Ok(Asking(None))
    }
}

impl Connected<IncomingStream<'_, Encrypted>> for Asking {
    fn connect_info(stream: IncomingStream<'_, Encrypted>) -> Self {
        stream.remote_addr().clone()
    }
}

/// Serves until dropped. In a closed cluster only `/health` is for everybody.
pub async fn serve(listener: TcpListener, gateway: Arc<Gateway>, node: Arc<dyn NodeService>) {
    let shared = Shared { gateway, node };
    let app = Router::new().route("/health", get(health));
    let ended = match tls::own() {
        None => axum::serve(listener, app.route("/metrics", get(metrics)).with_state(shared)).await,
        Some(certs) => {
            let app = app.route("/metrics", get(guarded_metrics)).with_state(shared);
            let service = app.into_make_service_with_connect_info::<Asking>();
            match Incoming::new(listener, certs.clone(), Guests::All) {
                Ok(incoming) => axum::serve(Encrypted(incoming), service).await,
                Err(error) => Err(error),
            }
        }
    };
    if let Err(e) = ended {
        tracing::error!(error = %e, "the HTTP server ended");
    }
}

/// What a scraper without a certificate has to send: `Authorization: Bearer …`.
fn token() -> Option<String> {
    let text = std::fs::read_to_string(tls::own()?.dir().join(TOKEN_FILE)).ok()?;
    Some(text.trim().to_owned()).filter(|token| !token.is_empty())
}

async fn guarded_metrics(
    ConnectInfo(asking): ConnectInfo<Asking>,
    headers: HeaderMap,
    state: State<Shared>,
) -> Result<String, (StatusCode, &'static str)> {
    let sent = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let sent = sent.and_then(|value| value.strip_prefix("Bearer "));
    let by_token =
        sent.zip(token()).is_some_and(|(sent, token)| same(sent.as_bytes(), token.as_bytes()));
    if state.gateway.is_open() || asking.0.is_some() || by_token {
        return Ok(metrics(state).await);
    }
    let why = "a certificate of the cluster or the token of its metrics is needed\n";
    Err((StatusCode::UNAUTHORIZED, why))
}

/// 200 while this node can run statements, 503 while it cannot reach the catalog, its clock is
/// off, or it stops.
async fn health(State(shared): State<Shared>) -> (StatusCode, &'static str) {
    if shared.gateway.stop.has_begun() {
        (StatusCode::SERVICE_UNAVAILABLE, "the node is shutting down\n")
    } else if shared.gateway.check_clock().is_err() {
        (StatusCode::SERVICE_UNAVAILABLE, "the clock is off from most other nodes'\n")
    } else if shared.gateway.catalog().is_fresh() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the catalog cannot be reached\n")
    }
}

async fn metrics(State(shared): State<Shared>) -> String {
    let mut out = Exposition::default();
    for (name, value, kind, help) in shared.gateway.metrics() {
        out.figures((name, kind, help), [(None, value)]);
    }
    out.measured(&shared.gateway.measured);
    certificates(&mut out);
    let call = pb::Call {
        node: Some(pb::NodeRequest {
            body: Some(node_request::Body::Status(pb::StatusRequest { ranges: false })),
        }),
        ..Default::default()
    };
    if let Ok(reply) = shared.node.call(call).await
        && let Some(node_response::Body::Status(mut status)) = reply.node.and_then(|n| n.body)
    {
        status.described.sort_by(|a, b| a.name.cmp(&b.name));
        for metric in &status.described {
            let kind = if metric.counter { Kind::Counter } else { Kind::Gauge };
            let name = format!("shard_{}", metric.name);
            out.figures((&name, kind, &metric.help), [(None, metric.value)]);
        }
        clocks(&mut out, &status.clock_offsets);
    }
    out.into_text()
}

/// When the node's certificate and the authority expire.
#[expect(clippy::cast_precision_loss, reason = "seconds since 1970 fit into 53 bits")]
fn certificates(out: &mut Exposition) {
    let Some(certs) = tls::own() else { return };
    let validity = certs.configs().validity;
    let samples = validity.map(|own| (Some(("certificate", own.name)), own.not_after as f64));
    let help = "When a certificate in use expires, in seconds since 1970.";
    out.figures(("certificate_expiry_timestamp_seconds", Kind::Gauge, help), samples);
}

/// Other nodes' clocks minus this one's, as measured last.
#[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
fn clocks(out: &mut Exposition, offsets: &[pb::ClockOffset]) {
    type Figure = fn(&pb::ClockOffset) -> f64;
    let measured: [(&str, &str, bool, Figure); 4] = [
        ("clock_offset_us", "Its clock minus this one's.", true, |seen| seen.offset_us as f64),
        ("clock_offset_error_us", "How exact that is.", true, |seen| seen.error_us as f64),
        ("clock_offset_age_ms", "How old that is.", false, |seen| seen.age_ms as f64),
        ("clock_refused", "1 if one of its readings was refused.", false, |seen| {
            f64::from(u8::from(seen.refused))
        }),
    ];
    for (name, help, if_measured, figure) in measured {
        let seen = offsets.iter().filter(|seen| seen.measured || !if_measured);
        let samples = seen.map(|seen| (Some(("node", seen.node_id.to_string())), figure(seen)));
        out.figures((&format!("shard_{name}"), Kind::Gauge, help), samples);
    }
}

impl Gateway {
    /// Figures of this gateway, with what they are.
    #[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
    pub fn metrics(&self) -> Vec<(&'static str, f64, Kind, &'static str)> {
        let sender = &self.kv().sender().metrics;
        let commits = &self.kv().commits;
        let cache = self.planner().cache_stats();
        let count = |n: &std::sync::atomic::AtomicU64| n.load(Ordering::Relaxed);
        let counters = [
            ("rpc_rounds", count(&sender.rounds), "Rounds of requests to ranges."),
            ("rpc_calls", count(&sender.calls), "Calls to nodes."),
            ("rpc_rerouted", count(&sender.rerouted), "Requests sent again to another node."),
            ("commits", count(&commits.committed), "Transactions that committed writes."),
            ("aborts", count(&commits.aborted), "Transactions refused at commit."),
            ("unknown_outcomes", count(&commits.unknown), "Commits that ended in 40003."),
            ("commit_clock_waits", count(&commits.clock_waits), "Commits that waited for a clock."),
            ("commit_consensus_rounds", count(&commits.consensus_rounds), "Rounds of consensus."),
            ("repeated_statements", count(&commits.repeated), "Statements run again unseen."),
            ("replayed_transactions", count(&commits.replayed), "Blocks run again unseen."),
            ("recoveries", count(&commits.recoveries), "Transactions of others that were ended."),
            ("plan_cache_hits", cache.hits, "Statements planned before."),
            ("plan_cache_misses", cache.misses, "Statements planned anew."),
        ];
        let counters =
            counters.map(|(name, value, help)| (name, value as f64, Kind::Counter, help));
        let sessions = self.cancels.len() as f64;
        let mut all = vec![("sessions", sessions, Kind::Gauge, "Clients that are connected.")];
        all.extend(counters);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_has_its_node_as_a_label() {
        let seen = pb::ClockOffset {
            node_id: 3,
            measured: true,
            offset_us: -812_000,
            error_us: 70,
            refused: true,
            age_ms: 20,
        };
        let text = |seen: pb::ClockOffset| {
            let mut out = Exposition::default();
            clocks(&mut out, &[seen]);
            out.into_text()
        };
        let told = text(seen);
        assert!(told.contains("quorate_shard_clock_offset_us{node=\"3\"} -812000\n"), "{told}");
        let silent = text(pb::ClockOffset { measured: false, ..seen });
        assert!(!silent.contains("offset_us{"), "{silent}");
    }
}
