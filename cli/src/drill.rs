//! `quorate drill`: tests a backup. Restores it into a cluster in this process, and compares it row
//! by row with the cluster it was taken from.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use futures::TryStreamExt;
use quorate_benches::db::connect;
use quorate_benches::{BenchError, Server};
use quorate_gateway::DATABASE;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

use crate::args::DrillArgs;
use crate::demo::Cluster;
use crate::output::say;
use crate::process::StopSignals;
use crate::serving::ServeError;

/// Rows are compared as text, so both sessions print values the same way, whatever defaults their
/// roles and clusters have. No default timeout ends a long restore or comparison.
const SETTINGS: &str = "SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0;
    SET idle_session_timeout = 0; SET default_transaction_read_only = off; SET TimeZone = 'UTC';
    SET DateStyle = 'ISO, MDY'; SET IntervalStyle = 'postgres'; SET extra_float_digits = 1;
    SET bytea_output = 'hex'; SET search_path = public";

/// The temporary cluster lets no row expire and runs no job, which could also write backups. No
/// database has a name of this length, and a restore keeps the settings of its target. That also
/// keeps out the login rules of the backup.
const AT_REST: [&str; 3] = [
    "ALTER SYSTEM SET hba = 'host all all all scram-sha-256'",
    "ALTER SYSTEM SET quorate.expire_rows = off",
    "ALTER SYSTEM SET cron.database_name =
        'none, because the temporary cluster of a drill must not run any job at all'",
];

/// Everything that stores rows: tables and filled materialized views, except temporary ones.
const TABLES: &str = "SELECT nspname, relname FROM pg_catalog.pg_class c
    JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE relkind IN ('r', 'p', 'm') AND relispopulated AND relpersistence <> 't'
    AND nspname NOT IN ('pg_catalog', 'information_schema')";

/// The verdicts on a table that are no failure.
const READ: &str = "read";
const EQUAL: &str = "equal";

/// Why a drill could not be carried out.
#[derive(Debug, thiserror::Error)]
pub enum DrillError {
    /// The temporary cluster does not start.
    #[error("{0}")]
    Serve(#[from] ServeError),
    /// A server cannot be reached.
    #[error("{0}")]
    Connect(#[from] BenchError),
    /// SIGTERM or SIGINT has ended it.
    #[error("interrupted")]
    Interrupted,
    /// An invalid URL.
    #[error("--against: {0}")]
    Url(String),
    /// A statement failed.
    #[error("{statement}: {}", reason(.error))]
    Sql {
        /// The statement.
        statement: String,
        /// The server's error.
        error: tokio_postgres::Error,
    },
}

fn reason(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), |db| db.message().to_owned())
}

/// How many rows a table has, and a sum over them that does not depend on their order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Digest {
    rows: u64,
    sum: u64,
}

impl Digest {
    fn add(&mut self, row: &SimpleQueryRow) {
        let mut hasher = DefaultHasher::new();
        for column in 0..row.len() {
            row.get(column).hash(&mut hasher);
        }
        self.rows += 1;
        self.sum = self.sum.wrapping_add(hasher.finish());
    }
}

async fn ask(client: &Client, statement: &str) -> Result<Vec<SimpleQueryRow>, DrillError> {
    let failed = |error| DrillError::Sql { statement: statement.to_owned(), error };
    let messages = client.simple_query(statement).await.map_err(failed)?;
    let rows = messages.into_iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    Ok(rows.collect())
}

/// A table of a database.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Table {
    schema: String,
    name: String,
}

impl Table {
    /// `name`, `schema.name` or, outside the first database, `database.schema.name`.
    fn label(&self, database: &str) -> String {
        let parts = [database, self.schema.as_str(), self.name.as_str()];
        let left_out = match parts {
            [DATABASE, "public", _] => 2,
            [DATABASE, ..] => 1,
            _ => 0,
        };
        parts[left_out..].iter().map(|part| label(part)).collect::<Vec<_>>().join(".")
    }
}

/// A name for the report, in quotes unless it is a plain word.
fn label(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if name.chars().all(is_plain) { name.to_owned() } else { quoted(name, '"') }
}

fn text(row: &SimpleQueryRow, column: usize) -> String {
    row.get(column).unwrap_or_default().to_owned()
}

async fn databases(client: &Client) -> Result<BTreeSet<String>, DrillError> {
    let rows = ask(client, "SELECT datname FROM pg_catalog.pg_database").await?;
    Ok(rows.iter().map(|row| text(row, 0)).collect())
}

async fn tables(client: &Client) -> Result<BTreeSet<Table>, DrillError> {
    let rows = ask(client, TABLES).await?;
    Ok(rows.iter().map(|row| Table { schema: text(row, 0), name: text(row, 1) }).collect())
}

async fn digest(client: &Client, table: &Table) -> Result<Digest, DrillError> {
    let (schema, name) = (quoted(&table.schema, '"'), quoted(&table.name, '"'));
    let statement = format!("SELECT * FROM {schema}.{name}");
    let failed = |error| DrillError::Sql { statement: statement.clone(), error };
    let rows = client.simple_query_raw(&statement).await.map_err(failed)?;
    let mut rows = Box::pin(rows);
    let mut digest = Digest::default();
    while let Some(message) = rows.try_next().await.map_err(failed)? {
        if let SimpleQueryMessage::Row(row) = message {
            digest.add(&row);
        }
    }
    Ok(digest)
}

fn quoted(text: &str, mark: char) -> String {
    format!("{mark}{}{mark}", text.replace(mark, &format!("{mark}{mark}")))
}

async fn session(server: &Server) -> Result<Client, DrillError> {
    let client = connect(server).await?;
    ask(&client, SETTINGS).await?;
    Ok(client)
}

/// Restores, compares and prints the result; 1 if a table differs or cannot be compared.
///
/// # Errors
/// [`DrillError`] if the drill could not run.
pub async fn run(args: DrillArgs) -> Result<u8, DrillError> {
    let source = args.against.as_ref().map(|url| Server::parse(url, args.certs_dir.as_deref()));
    let source = source.transpose().map_err(DrillError::Url)?;
    if let Some(source) = &source {
        // A wrong address fails before the restore, which can take long.
        connect(source).await?;
    }
    let signals = StopSignals::catch().map_err(ServeError::from)?;
    let cluster = Cluster::private(args.nodes).await?;
    let work = restore_and_compare(&args, &cluster, source.as_ref());
    let result = signals.unless_stopped(work).await;
    cluster.end().await;
    result.ok_or(DrillError::Interrupted)?.map(|is_equal| u8::from(!is_equal))
}

/// Whether everything in the backup equals the source, if there is one.
async fn restore_and_compare(
    args: &DrillArgs,
    cluster: &Cluster,
    source: Option<&Server>,
) -> Result<bool, DrillError> {
    let scratch = Server::unencrypted(&cluster.url()).map_err(DrillError::Url)?;
    let client = session(&scratch).await?;
    for statement in AT_REST {
        ask(&client, statement).await?;
    }
    let mut restore = format!("RESTORE FROM {}", quoted(&args.url, '\''));
    if let Some(timestamp) = &args.as_of {
        restore.push_str(&format!(" AS OF SYSTEM TIME {}", quoted(timestamp, '\'')));
    }
    // A backup of some tables lacks those that they refer to.
    restore.push_str(" WITH accept_differences");
    let summary = ask(&client, &restore).await?;
    let timestamp = summary.first().and_then(|row| row.get("timestamp")).unwrap_or_default();
    say!("restored the backup of {timestamp}");
    let in_backup = databases(&client).await?;
    let begin = format!("BEGIN READ ONLY AS OF SYSTEM TIME {}", quoted(timestamp, '\''));
    // This transaction stays open, so that the source keeps the row versions of that timestamp
    // until the end.
    let (in_source, _holder) = match source {
        Some(source) => {
            let client = session(source).await?;
            let names = databases(&client).await?;
            ask(&client, &begin).await?;
            (names, Some(client))
        }
        None => (BTreeSet::new(), None),
    };
    let is_whole = is_of_whole_cluster(&client, &args.url, timestamp).await?;
    let mut is_equal = true;
    for database in in_backup.union(&in_source) {
        let restored = match in_backup.contains(database) {
            true => Some(session(&scratch.with_database(database)).await?),
            false if is_whole => None,
            false => {
                say!("database {}: not in the backup", label(database));
                continue;
            }
        };
        let original = match source {
            None => Original::NotAsked,
            Some(_) if !in_source.contains(database) => Original::Missing,
            Some(source) => {
                Original::Session(session(&source.with_database(database)).await?, &begin)
            }
        };
        is_equal &= compare_database(database, restored.as_ref(), &original, is_whole).await?;
    }
    Ok(is_equal)
}

/// Whether the backup of a timestamp is meant to have every table.
async fn is_of_whole_cluster(
    client: &Client,
    url: &str,
    timestamp: &str,
) -> Result<bool, DrillError> {
    let [url, timestamp] = [url, timestamp].map(|text| quoted(text, '\''));
    let statement = format!(
        "SELECT scope FROM (SHOW BACKUPS FROM {url}) b
        WHERE {timestamp} BETWEEN restorable_since AND b.timestamp
        ORDER BY b.timestamp <> {timestamp}, scope NULLS LAST"
    );
    Ok(ask(client, &statement).await?.first().is_some_and(|row| row.get(0) == Some("cluster")))
}

/// The database that a restored one is compared with.
enum Original<'a> {
    /// There is no `--against`.
    NotAsked,
    /// The cluster has no database of that name.
    Missing,
    /// A session there, and the statement that begins a transaction as of the backup.
    Session(Client, &'a str),
}

/// Prints a line for each table, and returns whether all restored ones are equal. A table that only
/// the source has is a failure if it existed at the time of a backup of the whole cluster.
async fn compare_database(
    database: &str,
    restored: Option<&Client>,
    original: &Original<'_>,
    is_whole: bool,
) -> Result<bool, DrillError> {
    let in_backup = match restored {
        Some(restored) => tables(restored).await?,
        None => BTreeSet::new(),
    };
    let in_source = match original {
        Original::Session(client, _) => tables(client).await?,
        Original::NotAsked | Original::Missing => BTreeSet::new(),
    };
    let mut all_equal = true;
    for (table, restored) in in_backup.iter().zip(restored.into_iter().cycle()) {
        let here = digest(restored, table).await?;
        let verdict = match original {
            Original::NotAsked => READ,
            Original::Session(client, begin) if in_source.contains(table) => {
                compare_table(client, begin, table, here).await?
            }
            Original::Session(..) | Original::Missing => "MISSING in the cluster",
        };
        all_equal &= [READ, EQUAL].contains(&verdict);
        say!("{}: {} rows, {verdict}", table.label(database), here.rows);
    }
    for table in in_source.difference(&in_backup) {
        let is_missing = match original {
            Original::Session(client, begin) if is_whole => existed(client, begin, table).await?,
            _ => false,
        };
        all_equal &= !is_missing;
        let verdict = if is_missing { "MISSING in the backup" } else { "not in the backup" };
        say!("{}: {verdict}", table.label(database));
    }
    Ok(all_equal)
}

/// Whether the source can read a table as of the backup.
async fn existed(client: &Client, begin: &str, table: &Table) -> Result<bool, DrillError> {
    ask(client, begin).await?;
    let [schema, name] = [&table.schema, &table.name].map(|part| quoted(part, '"'));
    let read = ask(client, &format!("SELECT FROM {schema}.{name} LIMIT 1")).await;
    ask(client, "ROLLBACK").await?;
    let is_newer =
        |code: &SqlState| [SqlState::SNAPSHOT_TOO_OLD, SqlState::UNDEFINED_TABLE].contains(code);
    match read {
        Err(DrillError::Sql { error, .. }) if error.code().is_some_and(is_newer) => Ok(false),
        read => read.map(|_| true),
    }
}

/// The verdict on a table of the source.
async fn compare_table(
    client: &Client,
    begin: &str,
    table: &Table,
    restored: Digest,
) -> Result<&'static str, DrillError> {
    ask(client, begin).await?;
    let original = digest(client, table).await;
    ask(client, "ROLLBACK").await?;
    match original {
        Ok(original) if original == restored => Ok(EQUAL),
        Ok(_) => Ok("DIFFERS"),
        Err(DrillError::Sql { error, .. }) if error.code() == Some(&SqlState::SNAPSHOT_TOO_OLD) => {
            Ok("NOT COMPARED: the cluster no longer has its rows of that moment (gc_window)")
        }
        Err(error) => Err(error),
    }
}
