//! A client's connection: it moves to the next server when one fails, and classifies failures by
//! the known outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio_postgres::{Client, SimpleQueryMessage};

use crate::args::Isolation;
use crate::db::connect;
use crate::error::BenchError;
use crate::runtime::pause;
use crate::server::Server;

/// How long one transaction may take before its client gives up the connection.
pub const TRANSACTION_LIMIT: Duration = Duration::from_secs(20);
/// Pause after a server that could not be reached.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The server does not know whether the transaction committed.
const CODE_UNKNOWN: &str = "40003";
/// The counter name for transactions whose client gave up.
const GAVE_UP: &str = "gave up";
/// The counter name for transactions whose connection was lost.
const CONNECTION: &str = "connection";

/// How a transaction ended for its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientOutcome {
    /// The commit was acknowledged.
    Acknowledged,
    /// The transaction certainly did not commit; the reason is an SQLSTATE or a word.
    Refused(String),
    /// The outcome is unknown, for this reason.
    Unknown(String),
}

/// Why a statement failed: its SQLSTATE, if a server sent one.
#[derive(Debug)]
pub struct Failure(pub Option<String>);

impl Failure {
    /// The outcome that this failure implies.
    pub fn outcome(&self, committing: bool) -> ClientOutcome {
        let code = self.0.as_deref();
        let name = code.unwrap_or(CONNECTION).to_owned();
        let unclear = code.is_none_or(|code| code == CODE_UNKNOWN || session_is_gone(code));
        match committing && unclear {
            true => ClientOutcome::Unknown(name),
            false => ClientOutcome::Refused(name),
        }
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        Self(error.code().map(|code| code.code().to_owned()))
    }
}

/// Rows as text; NULL is empty.
pub type Rows = Vec<Vec<String>>;

/// What a transaction needs of its session. The simulator has one of its own.
pub trait Link: Send {
    /// Statements from here on may commit, so a failure leaves the outcome unknown.
    fn commits(&mut self);

    /// The statement that ends a block.
    fn end_of_block(&mut self) -> String {
        String::from("COMMIT")
    }

    /// Runs a statement and returns its rows and the number of affected rows.
    ///
    /// # Errors
    /// The statement failed.
    fn run(&mut self, sql: &str) -> impl Future<Output = Result<(Rows, u64), Failure>> + Send;

    /// Runs a query in a new session with another database of the same server.
    ///
    /// # Errors
    /// The session cannot be opened, or the query failed.
    fn query_in(
        &mut self,
        database: &str,
        sql: &str,
    ) -> impl Future<Output = Result<Rows, Failure>> + Send;
}

/// A transaction that can be sent over a [`Link`].
pub trait Attempt {
    /// Sends the transaction, including its commit.
    ///
    /// # Errors
    /// A statement failed.
    fn send(&mut self, link: &mut impl Link) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Commits a block.
///
/// # Errors
/// The commit failed.
pub async fn commit(link: &mut impl Link) -> Result<(), Failure> {
    link.commits();
    let end = link.end_of_block();
    link.run(&end).await.map(drop)
}

/// The link over a connection.
struct Connection<'a> {
    server: &'a Server,
    client: &'a Client,
    committing: bool,
    /// The name under which a block is prepared instead of committed, until that is sent.
    branch: Option<&'a str>,
}

impl Link for Connection<'_> {
    fn end_of_block(&mut self) -> String {
        match self.branch.take() {
            Some(name) => format!("PREPARE TRANSACTION '{name}'"),
            None => String::from("COMMIT"),
        }
    }

    fn commits(&mut self) {
        self.committing = true;
    }

    async fn run(&mut self, sql: &str) -> Result<(Rows, u64), Failure> {
        let (mut rows, mut touched) = (Rows::new(), 0);
        for message in self.client.simple_query(sql).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    let cells = (0..row.len()).map(|at| row.get(at).unwrap_or_default().to_owned());
                    rows.push(cells.collect());
                }
                SimpleQueryMessage::CommandComplete(count) => touched = count,
                _ => {}
            }
        }
        Ok((rows, touched))
    }

    async fn query_in(&mut self, database: &str, sql: &str) -> Result<Rows, Failure> {
        let mut server = self.server.clone();
        server.config.dbname(database);
        let client = connect(&server).await.map_err(|_| Failure(None))?;
        let mut link =
            Connection { server: &server, client: &client, committing: false, branch: None };
        Ok(link.run(sql).await?.0)
    }
}

/// A client's session.
pub struct Session {
    servers: Arc<Vec<Server>>,
    level: Isolation,
    /// Index of the server in use.
    server: usize,
    client: Option<Client>,
    /// The number of the connection, and where the next comes from.
    process: u64,
    processes: Arc<AtomicU64>,
}

impl Session {
    /// Creates an unconnected session that tries this server first.
    pub fn new(
        servers: &Arc<Vec<Server>>,
        level: Isolation,
        server: usize,
        processes: &Arc<AtomicU64>,
    ) -> Self {
        Self {
            servers: servers.clone(),
            level,
            server: server % servers.len().max(1),
            client: None,
            process: 0,
            processes: processes.clone(),
        }
    }

    /// The server in use.
    pub fn server(&self) -> usize {
        self.server
    }

    /// The number of the connection in use.
    pub fn process(&self) -> u64 {
        self.process
    }

    /// Connects if necessary and returns whether there is a connection. On failure the session
    /// moves to the next server.
    pub async fn ready(&mut self) -> bool {
        if self.client.as_ref().is_some_and(|client| !client.is_closed()) {
            return true;
        }
        if let Ok(client) = self.open().await {
            self.process = self.processes.fetch_add(1, Ordering::Relaxed);
            self.client = Some(client);
            return true;
        }
        self.move_on();
        pause(RECONNECT_PAUSE).await;
        false
    }

    async fn open(&self) -> Result<Client, BenchError> {
        let client = connect(&self.servers[self.server]).await?;
        // For statements outside of blocks.
        let level = self.level.sql();
        let sql = format!("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}");
        let set = client.batch_execute(&sql).await;
        set.map_err(|error| BenchError::statement(sql, &error))?;
        Ok(client)
    }

    /// Drops the connection; the next one goes to another server.
    pub fn move_on(&mut self) {
        self.client = None;
        self.server = (self.server + 1) % self.servers.len().max(1);
    }

    /// Runs one transaction once and returns its outcome. Afterwards the session is ready for the
    /// next one, or has moved to another server.
    pub async fn run(&mut self, attempt: &mut impl Attempt) -> ClientOutcome {
        self.run_as(attempt, None).await.0
    }

    /// Like [`Self::run`]. With a name, a block is only prepared; returns whether that was sent.
    pub async fn run_as(
        &mut self,
        attempt: &mut impl Attempt,
        branch: Option<&str>,
    ) -> (ClientOutcome, bool) {
        let Some(client) = &self.client else {
            return (ClientOutcome::Refused(CONNECTION.to_owned()), false);
        };
        let mut link =
            Connection { server: &self.servers[self.server], client, committing: false, branch };
        let sent = tokio::time::timeout(TRANSACTION_LIMIT, attempt.send(&mut link)).await;
        let committing = link.committing;
        let has_prepared = link.branch != branch;
        let outcome = match &sent {
            Ok(Ok(())) => ClientOutcome::Acknowledged,
            Ok(Err(failure)) => failure.outcome(committing),
            Err(_) if committing => ClientOutcome::Unknown(GAVE_UP.to_owned()),
            Err(_) => ClientOutcome::Refused(GAVE_UP.to_owned()),
        };
        let usable = match sent {
            Ok(Ok(())) => true,
            Ok(Err(Failure(Some(code)))) => !session_is_gone(&code),
            _ => false,
        };
        if !usable {
            self.move_on();
        } else if outcome != ClientOutcome::Acknowledged {
            let rollback = client.batch_execute("ROLLBACK");
            if !matches!(tokio::time::timeout(TRANSACTION_LIMIT, rollback).await, Ok(Ok(()))) {
                self.move_on();
            }
        }
        (outcome, has_prepared)
    }
}

/// Connection exceptions, and servers that shut down.
fn session_is_gone(code: &str) -> bool {
    code.starts_with("08") || code.starts_with("57P")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_fails_while_it_commits_is_unknown_unless_the_server_says_more() {
        for (code, committing, unknown) in [
            (None, false, false),
            (None, true, true),
            (Some("40003"), true, true),
            (Some("08006"), true, true),
            (Some("57P01"), true, true),
            (Some("57P01"), false, false),
            (Some("40001"), true, false),
            (Some("23505"), true, false),
        ] {
            let outcome = Failure(code.map(str::to_owned)).outcome(committing);
            assert_eq!(
                matches!(outcome, ClientOutcome::Unknown(_)),
                unknown,
                "{code:?} {committing}"
            );
        }
    }
}
