//! The routes that the page calls. They take and return JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{ConnectInfo, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use quorate_gateway::DATABASE;
use quorate_gateway::executor::Hello;
use quorate_gateway::http::Peer;
use quorate_gateway::pg::login::Login;
use quorate_gateway::session::local::LocalSession;
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_planner::error::{SqlError, SqlState};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Console;
use crate::statements::Statement;

/// The settings that the page relies on, whatever the role's are.
const SETTINGS: [(&str, &str); 5] = [
    ("application_name", "quorate console"),
    ("search_path", "pg_catalog"),
    ("DateStyle", "ISO"),
    ("TimeZone", "UTC"),
    ("statement_timeout", "30s"),
];

/// An error as the page shows it.
pub(crate) struct Refusal(SqlError);

impl From<SqlError> for Refusal {
    fn from(error: SqlError) -> Self {
        Self(error)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let (error, code) = (&self.0, self.0.sqlstate.code());
        let status = match code {
            "28000" | "28P01" => StatusCode::UNAUTHORIZED,
            "42501" => StatusCode::FORBIDDEN,
            "57P03" => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        let body = json!({
            "code": code, "message": error.message, "detail": error.detail, "hint": error.hint,
        });
        (status, Json(body)).into_response()
    }
}

type Answer = Result<Json<Value>, Refusal>;

fn token_in(headers: &HeaderMap) -> &str {
    let value = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default()
}

impl Console {
    fn now(&self) -> Duration {
        self.gateway.kv().clock().monotonic()
    }

    /// The role and the database of a request.
    fn caller(&self, headers: &HeaderMap, peer: &Peer) -> Result<(String, String), SqlError> {
        if self.gateway.is_open() {
            return Ok((FIRST_NAME.to_owned(), DATABASE.to_owned()));
        }
        let login = self.logins.find(token_in(headers), self.now());
        match login.filter(|login| login.is_valid(&self.gateway, peer)) {
            Some(login) => Ok((login.user, login.database)),
            None => Err(SqlError::new(SqlState::INVALID_AUTHORIZATION, "log in first")),
        }
    }
}

pub(crate) async fn identity(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Answer {
    let (gateway, (user, _)) = (&console.gateway, console.caller(&headers, &peer)?);
    let node = gateway.kv().sender().connector().this_node().map(|node| node.0);
    let version = env!("CARGO_PKG_VERSION");
    Ok(Json(json!({ "user": user, "open": gateway.is_open(), "node": node, "version": version })))
}

#[derive(Deserialize)]
pub(crate) struct Credentials {
    user: String,
    password: String,
    database: String,
}

pub(crate) async fn log_in(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    Json(Credentials { user, password, database }): Json<Credentials>,
) -> Answer {
    let login = Login::by_password(&console.gateway, &peer, (user, database), password).await?;
    Ok(Json(json!({ "token": console.logins.add(login, console.now())? })))
}

pub(crate) async fn log_out(State(console): State<Arc<Console>>, headers: HeaderMap) -> Answer {
    console.logins.remove(token_in(&headers));
    Ok(Json(Value::Null))
}

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    statement: Statement,
    /// Counts only in an open cluster. Elsewhere the login has named the database.
    database: Option<String>,
}

pub(crate) async fn run(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    Json(Request { statement, database: chosen }): Json<Request>,
) -> Answer {
    let (user, database) = console.caller(&headers, &peer)?;
    let database = chosen.filter(|_| console.gateway.is_open()).unwrap_or(database);
    let text = statement.text().ok_or_else(|| SqlError::syntax("an id is a number"))?;
    let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut session = LocalSession::open(&console.gateway, Hello { user, database, settings })?;
    session.set_client(peer.address);
    let table = session.query(&text).await?;
    Ok(Json(json!({ "columns": table.columns, "rows": table.rows, "notices": table.notices })))
}
