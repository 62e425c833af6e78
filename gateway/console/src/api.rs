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
use quorate_gateway::pg::login::{Login, needs_no_login};
use quorate_gateway::session::local::LocalSession;
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_planner::error::{SqlError, SqlState};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Console;
use crate::statements::Statement;

/// The settings that the page relies on, whatever the role's are.
const SETTINGS: [(&str, &str); 6] = [
    ("application_name", "quorate console"),
    ("search_path", "pg_catalog"),
    ("DateStyle", "ISO"),
    ("TimeZone", "UTC"),
    ("statement_timeout", "30s"),
    ("quorate.partial_reports", "on"),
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

    /// The login of a request; `None` if it may act as the first role in this database without one.
    async fn caller(
        &self,
        headers: &HeaderMap,
        peer: &Peer,
        database: &str,
    ) -> Result<Option<Login>, SqlError> {
        if needs_no_login(&self.gateway, peer, database).await? {
            return Ok(None);
        }
        let login = self.logins.find(token_in(headers), self.now());
        match login.filter(|login| login.is_valid(&self.gateway, peer)) {
            Some(login) => Ok(Some(login)),
            None => Err(SqlError::new(SqlState::INVALID_AUTHORIZATION, "log in first")),
        }
    }
}

pub(crate) async fn identity(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Answer {
    let login = console.caller(&headers, &peer, DATABASE).await?;
    let user = login.as_ref().map_or(FIRST_NAME, |login| &login.user);
    let node = console.gateway.kv().sender().connector().this_node().map(|node| node.0);
    let version = env!("CARGO_PKG_VERSION");
    Ok(Json(json!({ "user": user, "open": login.is_none(), "node": node, "version": version })))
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
    /// Counts only without a login, which names its own database.
    database: Option<String>,
}

pub(crate) async fn run(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    Json(Request { statement, database: chosen }): Json<Request>,
) -> Answer {
    let chosen = chosen.unwrap_or_else(|| DATABASE.to_owned());
    let (user, database) = match console.caller(&headers, &peer, &chosen).await? {
        Some(login) => (login.user, login.database),
        None => (FIRST_NAME.to_owned(), chosen),
    };
    let text = statement.text().ok_or_else(|| SqlError::syntax("an id is a number"))?;
    let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut session = LocalSession::open(&console.gateway, Hello { user, database, settings })?;
    session.set_client(peer.address);
    let table = session.query(&text).await?;
    Ok(Json(json!({ "columns": table.columns, "rows": table.rows, "notices": table.notices })))
}
