//! Which requests reach the console at all, and what a browser may do with its answers.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{self, HOST, HeaderName, ORIGIN};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use quorate_gateway::http::Peer;

use crate::{Audience, Console};

/// The page sends this header. Another site cannot, because the console permits no preflight.
const FROM_THE_PAGE: &str = "x-quorate-console";

/// The page runs only its own scripts, talks only to its node, and cannot be framed.
const ANSWER_HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

fn text_of(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The host of `host`, `host:port` or `[address]:port`.
fn host_of(address: &str) -> &str {
    match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or(rest),
        None => address.split(':').next().unwrap_or(address),
    }
}

/// Whether a host is this node. Any site can make a name of its own resolve to the node's address,
/// and would then be the page's origin.
fn is_known(host: &str, addresses: &[String]) -> bool {
    let mut names = addresses.iter().map(|address| host_of(address)).chain(["localhost"]);
    host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
}

/// Admits the machines of the audience.
pub(crate) async fn admit(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let (config, is_open) = (&console.config, console.gateway.is_open());
    let is_for_all = config.audience.map_or(!is_open, |audience| audience == Audience::All);
    let mut response = if !is_for_all && !peer.address.ip().to_canonical().is_loopback() {
        let why = "The console is open only to the node's own machine. See --console.\n";
        (StatusCode::FORBIDDEN, why).into_response()
    } else if is_open && !is_known(host_of(text_of(request.headers(), HOST)), &config.addresses) {
        let why = "Open the console of a cluster without logins by an IP address, or by a host \
                   name in the node's address flags.\n";
        (StatusCode::FORBIDDEN, why).into_response()
    } else {
        next.run(request).await
    };
    for (name, value) in ANSWER_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Refuses the calls of other sites.
pub(crate) async fn from_the_page(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let origin = text_of(headers, ORIGIN);
    // A proxy may rewrite the host. The browser's own verdict counts then.
    let is_same_origin = origin.is_empty()
        || text_of(headers, HeaderName::from_static("sec-fetch-site")) == "same-origin"
        || origin.split_once("://").is_some_and(|(_, host)| host == text_of(headers, HOST));
    match is_same_origin && headers.contains_key(FROM_THE_PAGE) {
        true => next.run(request).await,
        false => {
            (StatusCode::FORBIDDEN, "Only the console's page may call this.\n").into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_the_names_of_the_node_are_known() {
        let is_known = |host| is_known(host_of(host), &[String::from("db1:8080")]);
        for host in ["127.0.0.1:80", "[::1]:80", "10.0.0.7", "localhost:1", "DB1:9"] {
            assert!(is_known(host), "{host}");
        }
        for host in ["", "db1.example:8080", "localhost.example", "127.0.0.1.example:80"] {
            assert!(!is_known(host), "{host}");
        }
    }
}
