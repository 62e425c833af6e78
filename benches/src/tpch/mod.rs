//! The queries of TPC-H, one at a time, on one server or alternately on two. It is no audited
//! benchmark: the parameters are fixed, and no rows change.

mod load;
mod queries;
mod report;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
pub use report::{QueryReport, ServerReport, Timing, TpchReport};
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::args::{DEFAULT_URL, parse_duration, servers};
use crate::db::{connect, execute, server_name, server_version};
use crate::error::{BenchError, explain};
use crate::output::Output;
use crate::progress::Progress;
use crate::runtime::now;

/// The schema of the tables, whose names are common ones.
const SCHEMA: &str = "tpch";

/// Arguments of the TPC-H driver.
#[derive(Args, Clone, Debug)]
pub struct TpchArgs {
    /// Server to query, as postgres://user@host:port/database; its tables are in the schema tpch
    #[arg(long, value_name = "URL", default_value = DEFAULT_URL)]
    pub url: String,

    /// A second server, which gets the same rows and queries; answers and times are compared
    #[arg(long, value_name = "URL")]
    pub versus: Option<String>,

    /// Directory with ca.crt and the user's certificate, for a secure cluster [default:
    /// QUORATE_CERTS_DIR, for servers that offer TLS]
    #[arg(long, value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,

    /// Size of the data, from 0.01 to 300 in steps of 0.01; 1 is about 1 GB
    #[arg(short, long, value_name = "FACTOR", default_value = "0.1", value_parser = parse_scale)]
    pub scale: f64,

    /// Use the tables of an earlier run, which must have this scale
    #[arg(long)]
    pub no_load: bool,

    /// Queries to run, separated by commas [default: all 22]
    #[arg(
        long,
        value_name = "NUMBERS",
        value_delimiter = ',',
        value_parser = clap::value_parser!(u8).range(1..=i64::from(queries::COUNT))
    )]
    pub queries: Vec<u8>,

    /// Times to run each query
    #[arg(
        long,
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..=1000)
    )]
    pub rounds: u32,

    /// How long a query may take: seconds, or with a unit (90s, 5m, 1h)
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub timeout: Duration,

    /// Write the report as JSON to this file
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

/// At other small scales the generator repeats keys of `partsupp`; at larger ones keys overflow.
fn parse_scale(text: &str) -> Result<f64, String> {
    let hundredths = text.parse::<f64>().unwrap_or_default() * 100.0;
    if (1.0..=30_000.0).contains(&hundredths) && (hundredths - hundredths.round()).abs() < 1e-6 {
        return Ok(hundredths.round() / 100.0);
    }
    Err(String::from("the scale is a multiple of 0.01, from 0.01 to 300"))
}

/// The rows of a query as text, sorted: rows with equal sort keys may come in any order.
type Answer = Vec<Vec<Option<String>>>;

/// Loads and runs according to the arguments.
pub async fn run(args: TpchArgs) -> Result<TpchReport, BenchError> {
    let urls = Vec::from_iter([args.url.clone()].into_iter().chain(args.versus.clone()));
    let servers = servers(&urls, args.certs_dir.as_deref())?;
    let json = Output::open_if_asked(args.json.as_ref())?;
    let mut clients = Vec::new();
    for server in &servers {
        clients.push(connect(server).await?);
    }
    let mut report = TpchReport { scale: args.scale, servers: Vec::new(), queries: Vec::new() };
    for (server, client) in servers.iter().zip(&clients) {
        let load_seconds = prepare(client, &args).await?;
        let version = server_version(client).await;
        report.servers.push(ServerReport { address: server_name(server), version, load_seconds });
    }
    let all = Vec::from_iter(1..=queries::COUNT);
    let numbers = if args.queries.is_empty() { &all } else { &args.queries };
    let progress = Progress::new("querying", numbers.len() as u64);
    for number in numbers {
        report.queries.push(measure(&clients, *number, &args).await);
        progress.add(1);
    }
    progress.finish();
    if let Some(json) = json {
        json.write(|to| Ok(serde_json::to_writer_pretty(to, &report)?))?;
    }
    Ok(report)
}

/// Makes a session and its tables ready. Returns the seconds of the load, if there was one.
async fn prepare(client: &Client, args: &TpchArgs) -> Result<Option<f64>, BenchError> {
    execute(client, &format!("SET search_path = {SCHEMA}")).await?;
    let start = now();
    if args.no_load {
        check_scale(client, args.scale).await?;
        execute(client, queries::DROP_VIEW).await?;
    } else {
        load::load(client, args.scale).await?;
    }
    let seconds = (now() - start).as_secs_f64();
    execute(client, &format!("SET statement_timeout = {}", args.timeout.as_millis())).await?;
    Ok((!args.no_load).then_some(seconds))
}

async fn check_scale(client: &Client, scale: f64) -> Result<(), BenchError> {
    const SUPPLIERS: f64 = 10_000.0;
    let row = client.query_one("SELECT count(*) FROM supplier", &[]).await;
    let row = row.map_err(|error| BenchError::statement("--no-load needs the tables", &error))?;
    let found = row.get::<_, i64>(0) as f64 / SUPPLIERS;
    if (found - scale).abs() < 0.005 {
        return Ok(());
    }
    Err(BenchError::Usage(format!("the tables have scale {found:.2}; give that as --scale")))
}

/// Runs the rounds of a query, alternating between the servers.
async fn measure(clients: &[Client], number: u8, args: &TpchArgs) -> QueryReport {
    let statements = queries::statements(number, args.scale);
    let timings = vec![Timing::default(); clients.len()];
    let mut report = QueryReport { number, timings, answers_differ: false };
    let mut first = None;
    for _ in 0..args.rounds {
        let servers = clients.iter().zip(&mut report.timings);
        for (client, timing) in servers.filter(|(_, timing)| timing.error.is_none()) {
            let start = now();
            match answer(client, &statements).await {
                Ok(mut rows) => {
                    timing.seconds.push((now() - start).as_secs_f64());
                    timing.rows = rows.len();
                    rows.sort_unstable();
                    report.answers_differ |= *first.get_or_insert_with(|| rows.clone()) != rows;
                }
                Err(error) => timing.error = Some(explain(&error)),
            }
        }
    }
    report
}

async fn answer(client: &Client, statements: &[String]) -> Result<Answer, tokio_postgres::Error> {
    let mut rows = Answer::new();
    for statement in statements {
        for message in client.simple_query(statement).await? {
            if let SimpleQueryMessage::Row(row) = message {
                rows.push((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect());
            }
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_is_a_multiple_of_a_hundredth() {
        assert_eq!(["0.01", "0.07", "300"].map(parse_scale), [Ok(0.01), Ok(0.07), Ok(300.0)]);
        for wrong in ["", "0", "-1", "0.015", "301", "NaN", "one"] {
            assert!(parse_scale(wrong).is_err(), "{wrong}");
        }
    }
}
