//! The recall and the speed of searches in a vector index, on any server with pgvector's SQL. The
//! driver computes the true neighbors itself.

mod data;

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::path::PathBuf;

use bytes::Bytes;
use clap::{Args, ValueEnum, value_parser};
use futures::SinkExt as _;
use quorate_vectors::{Metric, NearestSoFar};
use serde::Serialize;
use tokio_postgres::Client;

use crate::args::{DEFAULT_URL, servers};
use crate::db::{connect, execute, server_name};
use crate::error::BenchError;
use crate::output::Output;
use crate::runtime::now;

const TABLE: &str = "bench_vectors";
/// The filter keeps one in so many rows.
const CATEGORIES: usize = 100;
/// The rows of one `COPY`.
const LOAD_ROWS: usize = 5_000;

/// An access method of pgvector.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Method {
    /// USING hnsw
    Hnsw,
    /// USING ivfflat, with the root of the rows as its lists
    Ivfflat,
    /// No index
    None,
}

/// A distance.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Distance {
    /// <=>
    Cosine,
    /// <->
    L2,
    /// <#>
    Ip,
}

/// Arguments of the vector driver.
#[derive(Args, Clone, Debug)]
pub struct VectorArgs {
    /// Server to query, as postgres://user@host:port/database; the table bench_vectors is replaced
    #[arg(long, value_name = "URL", default_value = DEFAULT_URL)]
    pub url: String,

    /// Directory with ca.crt and the user's certificate, for a secure cluster [default:
    /// QUORATE_CERTS_DIR, for servers that offer TLS]
    #[arg(long, value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,

    /// An .fvecs file with the queries and one and a half times the rows [default: generated
    /// vectors, whose recall says little about real ones]
    #[arg(long, value_name = "FILE")]
    pub vectors: Option<PathBuf>,

    /// Length of generated vectors
    #[arg(long, value_name = "N", default_value_t = 256, conflicts_with = "vectors")]
    #[arg(value_parser = value_parser!(u16).range(1..=16_000))]
    pub dimensions: u16,

    /// Rows of the table
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    #[arg(value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub rows: u32,

    /// Searches of each measurement
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = value_parser!(u32).range(1..=100_000))]
    pub queries: u32,

    /// LIMIT of a search
    #[arg(long, value_name = "N", default_value_t = 10)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    pub neighbors: u16,

    /// Kind of index
    #[arg(long, value_enum, default_value_t = Method::Hnsw)]
    pub method: Method,

    /// Distance to search by
    #[arg(long, value_enum, default_value_t = Distance::Cosine)]
    pub distance: Distance,

    /// A setting such as hnsw.ef_search=100; each one is measured by itself [default: none]
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub settings: Vec<(String, String)>,

    /// Write the report as JSON to this file
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("a setting is NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

/// The result of some searches.
#[derive(Clone, Debug, Serialize)]
pub struct Measurement {
    /// The state of the table, or the filter.
    pub case: &'static str,
    /// The setting, if there was one.
    pub setting: String,
    /// The share of the true neighbors that were found.
    pub recall: f64,
    /// The median time of a search.
    pub median_ms: f64,
    /// The time that 95 % of the searches stay below.
    pub p95_ms: f64,
}

/// The result of a run.
#[derive(Clone, Debug, Serialize)]
pub struct VectorReport {
    /// The server's address.
    pub server: String,
    /// The rows of the table.
    pub rows: u32,
    /// The length of the vectors.
    pub dimensions: usize,
    /// The time of `CREATE INDEX`.
    pub build_seconds: f64,
    /// The searches.
    pub measurements: Vec<Measurement>,
}

impl fmt::Display for VectorReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { server, rows, dimensions, build_seconds, measurements } = self;
        writeln!(f, "{server}: {rows} vectors of {dimensions} dimensions")?;
        writeln!(f, "index built in {build_seconds:.1} s")?;
        writeln!(f, "{:<16}{:<28}recall  median ms  95 % ms", "case", "setting")?;
        measurements.iter().try_for_each(
            |Measurement { case, setting, recall, median_ms, p95_ms }| {
                writeln!(f, "{case:<16}{setting:<28}{recall:>6.3}{median_ms:>11.2}{p95_ms:>9.2}")
            },
        )
    }
}

impl Distance {
    /// The metric, its operator and its operator class.
    fn parts(self) -> (Metric, &'static str, &'static str) {
        match self {
            Self::Cosine => (Metric::Cosine, "<=>", "vector_cosine_ops"),
            Self::L2 => (Metric::L2, "<->", "vector_l2_ops"),
            Self::Ip => (Metric::InnerProduct, "<#>", "vector_ip_ops"),
        }
    }
}

fn stored(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|number| number.to_be_bytes()).collect()
}

struct Driver<'a> {
    client: Client,
    args: &'a VectorArgs,
    queries: &'a [Vec<f32>],
    /// The vectors of all rows, by their ids.
    rows: &'a [Vec<f32>],
}

impl Driver<'_> {
    async fn load(&self, ids: &[usize]) -> Result<(), tokio_postgres::Error> {
        for some in ids.chunks(LOAD_ROWS) {
            let mut lines = String::new();
            for id in some {
                let _ = writeln!(lines, "{id}\t{}\t{:?}", id % CATEGORIES, self.rows[*id]);
            }
            let sink = self.client.copy_in(&format!("COPY {TABLE} FROM STDIN")).await?;
            let mut sink = std::pin::pin!(sink);
            sink.send(Bytes::from(lines)).await?;
            sink.finish().await?;
        }
        self.client.batch_execute(&format!("VACUUM ANALYZE {TABLE}")).await
    }

    /// For each query, the nearest of some rows with their ties.
    fn truths(&self, ids: &[usize]) -> Vec<BTreeSet<usize>> {
        let (metric, ..) = self.args.distance.parts();
        let rows = Vec::from_iter(ids.iter().map(|id| stored(&self.rows[*id])));
        let truth = |query: &Vec<f32>| {
            let mut nearest = NearestSoFar::new(metric, stored(query), self.args.neighbors.into());
            let ranks = Vec::from_iter(rows.iter().map(|row| nearest.offer(Some(row))));
            let kept = ids.iter().zip(ranks).filter(|(_, rank)| *rank <= nearest.limit());
            kept.map(|(id, _)| *id).collect()
        };
        self.queries.iter().map(truth).collect()
    }

    /// Measures the searches among the rows with some ids, which a filter selects.
    async fn measure(
        &self,
        (case, filter): (&'static str, &str),
        ids: &[usize],
    ) -> Result<Vec<Measurement>, tokio_postgres::Error> {
        let (_, operator, _) = self.args.distance.parts();
        let limit = self.args.neighbors;
        let sql = format!(
            "SELECT id FROM {TABLE} {filter} ORDER BY embedding {operator} $1::real[]::vector \
             LIMIT {limit}"
        );
        let truths = self.truths(ids);
        let wanted = truths.len() * ids.len().min(limit.into());
        let settings = self.args.settings.iter().map(Some);
        let mut measurements = Vec::new();
        for setting in settings.chain(self.args.settings.is_empty().then_some(None)) {
            self.client.batch_execute("RESET ALL").await?;
            if let Some((name, value)) = setting {
                self.client.execute("SELECT set_config($1, $2, false)", &[name, value]).await?;
            }
            let statement = self.client.prepare(&sql).await?;
            // These fill the caches.
            for query in self.queries.iter().take(10) {
                self.client.query(&statement, &[query]).await?;
            }
            let mut times = Vec::new();
            let mut found = 0;
            for (query, truth) in self.queries.iter().zip(&truths) {
                let start = now();
                let rows = self.client.query(&statement, &[query]).await?;
                times.push((now() - start).as_secs_f64() * 1e3);
                let ids = rows.iter().map(|row| row.get::<_, i32>(0) as usize);
                found += ids.filter(|id| truth.contains(id)).count();
            }
            times.sort_by(f64::total_cmp);
            measurements.push(Measurement {
                case,
                setting: setting.map(|(name, value)| format!("{name}={value}")).unwrap_or_default(),
                recall: found as f64 / wanted.max(1) as f64,
                median_ms: times[times.len() / 2],
                p95_ms: times[times.len() * 95 / 100],
            });
        }
        Ok(measurements)
    }

    /// Builds the index, and returns the seconds that took.
    async fn build(&self) -> Result<f64, BenchError> {
        let (.., class) = self.args.distance.parts();
        let lists = self.args.rows.isqrt();
        let using = match self.args.method {
            Method::Hnsw => format!("hnsw (embedding {class})"),
            Method::Ivfflat => format!("ivfflat (embedding {class}) WITH (lists = {lists})"),
            Method::None => return Ok(0.0),
        };
        let start = now();
        execute(&self.client, &format!("CREATE INDEX ON {TABLE} USING {using}")).await?;
        Ok((now() - start).as_secs_f64())
    }
}

/// Loads and runs according to the arguments.
pub async fn run(args: VectorArgs) -> Result<VectorReport, BenchError> {
    let server = &servers(std::slice::from_ref(&args.url), args.certs_dir.as_deref())?[0];
    let json = Output::open_if_asked(args.json.as_ref())?;
    let count = args.rows as usize;
    let needed = args.queries as usize + count + count / 2;
    let vectors = match &args.vectors {
        Some(path) => data::read(path, needed)?,
        None => data::generate(needed, args.dimensions.into(), 1),
    };
    let (queries, rows) = vectors.split_at(args.queries as usize);
    let dimensions = rows[0].len();
    let driver = Driver { client: connect(server).await?, args: &args, queries, rows };
    for sql in [
        "CREATE EXTENSION IF NOT EXISTS vector",
        &format!("DROP TABLE IF EXISTS {TABLE}"),
        &format!(
            "CREATE TABLE {TABLE} (id int PRIMARY KEY, category int, \
             embedding vector({dimensions}))"
        ),
    ] {
        execute(&driver.client, sql).await?;
    }
    let loading = |error| BenchError::statement("loading the vectors", &error);
    let searching = |error| BenchError::statement("searching", &error);
    let ids = Vec::from_iter(0..count);
    driver.load(&ids).await.map_err(loading)?;
    let build_seconds = driver.build().await?;
    let mut measurements = driver.measure(("all rows", ""), &ids).await.map_err(searching)?;
    let kept = Vec::from_iter((0..count).step_by(CATEGORIES));
    let filter = ("1 % of them", "WHERE category = 0");
    measurements.extend(driver.measure(filter, &kept).await.map_err(searching)?);
    execute(&driver.client, &format!("DELETE FROM {TABLE} WHERE id < {}", count / 2)).await?;
    let ids = Vec::from_iter(count / 2..rows.len());
    driver.load(&ids[count - count / 2..]).await.map_err(loading)?;
    measurements.extend(driver.measure(("half replaced", ""), &ids).await.map_err(searching)?);
    let server = server_name(server);
    let report = VectorReport { server, rows: args.rows, dimensions, build_seconds, measurements };
    if let Some(json) = json {
        json.write(|to| Ok(serde_json::to_writer_pretty(to, &report)?))?;
    }
    Ok(report)
}
