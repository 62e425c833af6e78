//! The web console: a page that is embedded in the binary, and the routes that it calls.
//!
//! The console has no rights of its own. Each request names one of a fixed set of statements
//! (`statements`), which runs in a session of the role that has logged in (`logins`). `admission`
//! keeps other sites and other machines out.

#![allow(clippy::result_large_err, reason = "errors are the gateway's")]

mod admission;
mod api;
mod logins;
mod statements;

use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::{get, post};
use quorate_gateway::Gateway;

/// The machines that may open the console.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Only the node's own machine.
    Local,
    /// Every machine.
    All,
}

/// The settings of the console.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// `None` means all machines if the cluster asks for a login, and otherwise the local one.
    pub audience: Option<Audience>,
    /// The node's addresses as `host:port`. An open cluster answers only under these host names.
    pub addresses: Vec<String>,
}

struct Console {
    gateway: Arc<Gateway>,
    config: Config,
    logins: logins::Logins,
}

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The files of the page: path, media type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/console/style.css", "text/css; charset=utf-8", include_str!("../page/style.css")),
    ("/console/icon.svg", "image/svg+xml", include_str!("../page/icon.svg")),
    ("/console/app.js", SCRIPT, include_str!("../page/app.js")),
    ("/console/actions.js", SCRIPT, include_str!("../page/actions.js")),
    ("/console/api.js", SCRIPT, include_str!("../page/api.js")),
    ("/console/charts.js", SCRIPT, include_str!("../page/charts.js")),
    ("/console/cluster.js", SCRIPT, include_str!("../page/cluster.js")),
    ("/console/details.js", SCRIPT, include_str!("../page/details.js")),
    ("/console/dom.js", SCRIPT, include_str!("../page/dom.js")),
    ("/console/format.js", SCRIPT, include_str!("../page/format.js")),
    ("/console/keyspace.js", SCRIPT, include_str!("../page/keyspace.js")),
    ("/console/work.js", SCRIPT, include_str!("../page/work.js")),
];

/// The routes of the console, for [`quorate_gateway::http::serve`].
pub fn routes(gateway: Arc<Gateway>, config: Config) -> Router {
    let console = Arc::new(Console { gateway, config, logins: logins::Logins::default() });
    let mut router = Router::new()
        .route("/console/api/identity", post(api::identity))
        .route("/console/api/login", post(api::log_in))
        .route("/console/api/logout", post(api::log_out))
        .route("/console/api/run", post(api::run))
        .route_layer(axum::middleware::from_fn(admission::from_the_page));
    for (path, media_type, content) in FILES {
        router = router.route(path, get(async || ([(CONTENT_TYPE, *media_type)], *content)));
    }
    router
        .route_layer(axum::middleware::from_fn_with_state(console.clone(), admission::admit))
        .with_state(console)
}
