//! A client's session, above the wire (rule X3).

use std::sync::Arc;

use quorate_benches::verify::session::{self as verify, Attempt, ClientOutcome};
use quorate_gateway::Gateway;
use quorate_gateway::executor::Hello;
use quorate_gateway::session::Session;
use quorate_gateway::session::output::{Buffer, Given};
use quorate_planner::error::SqlError;

use super::machine::Up;
use super::runtime;

/// Rows are sent in batches of this size; a sent row cannot be taken back.
const SENT_AT: usize = 8;

/// Why a statement failed.
#[derive(Debug)]
pub enum Failed {
    /// The server returned an error.
    Sql(SqlError),
    /// The connection broke: the node crashed.
    Broken,
}

impl std::fmt::Display for Failed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Sql(error) => write!(f, "{} {}", error.sqlstate, error.message),
            Self::Broken => f.write_str("the connection broke"),
        }
    }
}

/// Rows of 64-bit numbers; NULL is `None`.
pub type Rows = Vec<Vec<Option<i64>>>;

/// A session at one node. It ends with the node.
pub struct Client {
    session: Session,
    up: Up,
    /// The last error that the server returned.
    pub last_error: Option<SqlError>,
}

impl Client {
    /// Connects.
    ///
    /// # Errors
    /// The server's error.
    pub fn connect(up: &Up) -> Result<Self, Failed> {
        Self::connect_to(up, up.gateway.database())
    }

    fn connect_to(up: &Up, database: &str) -> Result<Self, Failed> {
        let gateway: Arc<Gateway> = up.gateway.clone();
        let hello = Hello {
            user: String::from("simulated"),
            database: database.to_owned(),
            settings: Vec::new(),
        };
        let session = Session::open(gateway, hello).map_err(Failed::Sql)?;
        Ok(Self { session, up: up.clone(), last_error: None })
    }

    /// The client with its queries in the batch engine, and so with scan programs.
    #[must_use]
    pub fn preferring_batches(mut self) -> Self {
        self.session.prefer_batches();
        self
    }

    /// Runs a text of one statement and takes all of its rows, as the simple protocol does.
    ///
    /// # Errors
    /// [`Failed`]; a block has failed then.
    pub async fn query(&mut self, text: &str) -> Result<Rows, Failed> {
        let (rows, _) = self.run(text).await?;
        let number = |text: Option<String>| text.and_then(|text| text.parse().ok());
        Ok(rows.into_iter().map(|row| row.into_iter().map(number).collect()).collect())
    }

    /// Like `query`, but returns rows as text (NULL is empty) and the number of affected rows.
    ///
    /// # Errors
    /// [`Failed`]; a block has failed then.
    pub async fn texts(&mut self, text: &str) -> Result<(Vec<Vec<String>>, u64), Failed> {
        let (rows, touched) = self.run(text).await?;
        let filled = |row: Vec<Option<String>>| row.into_iter().map(Option::unwrap_or_default);
        Ok((rows.into_iter().map(|row| filled(row).collect()).collect(), touched))
    }

    /// Lets the node free the storage of dropped tables, and search for more.
    ///
    /// # Errors
    /// [`Failed`].
    pub async fn collect_garbage(&mut self) -> Result<(), Failed> {
        let round = self.up.gateway.collect_garbage(true);
        let result = runtime::unless(self.up.life.over.cancelled(), round).await;
        result.ok_or(Failed::Broken)?.map(drop).map_err(Failed::Sql)
    }

    /// Sends a transaction of `quorate verify`.
    pub async fn send(&mut self, attempt: &mut impl Attempt) -> ClientOutcome {
        let mut link = Sending { client: self, committing: false };
        match attempt.send(&mut link).await {
            Ok(()) => ClientOutcome::Acknowledged,
            Err(failure) => failure.outcome(link.committing),
        }
    }

    async fn run(&mut self, text: &str) -> Result<Answer, Failed> {
        let over = self.up.life.over.clone();
        self.up.life.resumed().await;
        let result = runtime::unless(over.cancelled(), run(&mut self.session, text)).await;
        self.up.life.resumed().await;
        // A response produced at the instant of the crash does not leave the machine.
        let Some(result) = result.filter(|_| !over.is_cancelled()) else {
            return Err(Failed::Broken);
        };
        result.inspect_err(|error| self.last_error = Some(error.clone())).map_err(Failed::Sql)
    }
}

/// A client during one transaction of `quorate verify`.
struct Sending<'a> {
    client: &'a mut Client,
    committing: bool,
}

impl verify::Link for Sending<'_> {
    fn commits(&mut self) {
        self.committing = true;
    }

    async fn run(&mut self, sql: &str) -> Result<(Vec<Vec<String>>, u64), verify::Failure> {
        Ok(self.client.texts(sql).await?)
    }

    async fn query_in(
        &mut self,
        database: &str,
        sql: &str,
    ) -> Result<verify::Rows, verify::Failure> {
        let mut other = Client::connect_to(&self.client.up, database)?;
        let answer = other.texts(sql).await;
        self.client.last_error = other.last_error;
        Ok(answer?.0)
    }
}

impl From<Failed> for verify::Failure {
    fn from(why: Failed) -> Self {
        match why {
            Failed::Sql(error) => Self(Some(error.sqlstate.to_string())),
            Failed::Broken => Self(None),
        }
    }
}

/// Rows, and how many a command touched.
type Answer = (Vec<Vec<Option<String>>>, u64);

async fn run(session: &mut Session, text: &str) -> Result<Answer, SqlError> {
    let mut out = Buffer::new(SENT_AT);
    session.execute_buffered(text, &mut out).await?;
    let (mut rows, mut touched) = (Vec::new(), 0);
    for given in out.into_given()? {
        match given {
            Given::Row(row) => rows.push(row),
            Given::Complete(tag) => {
                let count = tag.rsplit(' ').next().and_then(|count| count.parse().ok());
                touched = count.unwrap_or(0);
            }
            Given::Notice(..) => {}
        }
    }
    Ok((rows, touched))
}
