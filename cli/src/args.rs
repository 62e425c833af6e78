//! The command line. Every setting of a node can also be given in a TOML file and in an environment
//! variable; a flag overrides the variable, the variable over the file.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use quorate_benches::args::parse_duration;

use crate::config::ConsoleAudience;
use crate::logging::LogFormat;
use crate::sizes::parse_size;

/// A sharded SQL database that speaks the Postgres protocol.
#[derive(Debug, Parser)]
#[command(name = "quorate", about, max_term_width = 100)]
#[command(version = crate::release::WITH_FORMAT.as_str())]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
    /// What to log to standard error, for instance `info` or `quorate_shard=debug` [default: warn]
    #[arg(long, global = true, env = "QUORATE_LOG")]
    pub log: Option<String>,
    /// How log lines look [default: text]
    #[arg(long, global = true, env = "QUORATE_LOG_FORMAT", value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a whole cluster in this process, with the SQL shell
    Demo(DemoArgs),
    /// Run one node of a cluster
    Start(Box<StartArgs>),
    /// Create the cluster of nodes that were started with --join, unless it exists
    Init(InitArgs),
    /// Open the SQL shell, or run statements from -c, -f or a pipe
    Sql(quorate_cli::shell::ShellOptions),
    /// Inspect and change a cluster
    Admin(AdminArgs),
    /// Create the certificates that secure a cluster
    Cert(CertCommand),
    /// Run TPC-C, TPC-H and smaller benchmarks against any Postgres URL
    Bench(BenchArgs),
    /// Move a PostgreSQL database here while it runs, and back
    Migrate(Box<crate::migrate::MigrateArgs>),
    /// Restore a backup into a temporary cluster and compare it with its source
    Drill(DrillArgs),
    /// Check isolation guarantees against any Postgres URL, with or without server failures
    Verify(Box<quorate_benches::verify::VerifyArgs>),
    /// Print the release, its commit, and the storage formats that it reads
    Version,
    /// Print completions for a shell, for instance into /etc/bash_completion.d/quorate
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory
    Manual {
        /// The directory; created if missing
        folder: PathBuf,
    },
}

/// `quorate demo`
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Nodes in the process
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub nodes: u32,
    /// Keep the data here [default: a temporary folder, removed at the end]
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    /// SQL port of the first node on 127.0.0.1; the other nodes use free ports. 0 lets the system
    /// choose
    #[arg(long, default_value_t = 0)]
    pub sql_port: u16,
    /// Port of the console on 127.0.0.1. 0 lets the system choose
    #[arg(long, default_value_t = 0)]
    pub http_port: u16,
    /// Maximum offset between the nodes' clocks, from 1ms to 500ms; fixed when the cluster is
    /// created [default: 250ms, or the cluster's value]
    #[arg(long, env = "QUORATE_MAX_CLOCK_OFFSET", value_name = "TIME",
          value_parser = parse_duration)]
    pub max_clock_offset: Option<Duration>,
    /// Serve without the shell until SIGTERM or Ctrl-C
    #[arg(long)]
    pub no_shell: bool,
}

/// `quorate drill`
#[derive(Debug, Args)]
pub struct DrillArgs {
    /// Where the backups are, for instance file:///backups or s3://bucket/path
    pub url: String,
    /// Restore this time, which a backup must cover [default: the newest backup]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub as_of: Option<String>,
    /// Compare each table of each database with this cluster, as of the backup's timestamp
    #[arg(long, value_name = "URL")]
    pub against: Option<String>,
    /// Directory with ca.crt and the user's certificate, if --against is a secure cluster [default:
    /// QUORATE_CERTS_DIR, if the cluster offers TLS]
    #[arg(long, value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,
    /// Number of nodes in the temporary cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub nodes: u32,
}

/// `quorate cert`
#[derive(Debug, Args)]
pub struct CertCommand {
    /// What to do
    #[command(subcommand)]
    pub command: CertAction,
}

/// What is done with certificates.
#[derive(Debug, Subcommand)]
pub enum CertAction {
    /// Create a certificate authority if there is none, and certificates for nodes and users
    Create(CertArgs),
}

/// `quorate cert create`
#[derive(Debug, Args)]
pub struct CertArgs {
    /// Directory of the certificates; created if missing
    #[arg(long, env = "QUORATE_CERTS_DIR", value_name = "FOLDER")]
    pub certs_dir: PathBuf,
    /// Host names and addresses of the nodes besides localhost, separated by commas [default: those
    /// of the current node.crt]
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    pub hosts: Vec<String>,
    /// Create a certificate for this user; may be repeated. Without --host, the other certificates
    /// in the directory are not changed
    #[arg(long = "user", value_name = "NAME")]
    pub users: Vec<String>,
    /// Days for which certificates are valid; the authority's is valid for ten years
    #[arg(long, default_value_t = 825, value_parser = clap::value_parser!(i64).range(1..=3650))]
    pub days: i64,
}

/// `quorate start`
#[derive(Debug, Clone, Args, Default, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StartArgs {
    /// TOML file with the settings below, named as the flags with `_` for `-`
    #[arg(long, env = "QUORATE_CONFIG")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Directory of the node's data; created if missing
    #[arg(long, env = "QUORATE_DATA_DIR")]
    pub data_dir: Option<PathBuf>,
    /// Where to serve SQL, host:port (port 0: chosen by the system) [default: 127.0.0.1:26257]
    #[arg(long, env = "QUORATE_SQL_ADDR")]
    pub sql_addr: Option<String>,
    /// Where to serve the other nodes, host:port [default: 127.0.0.1:26258]
    #[arg(long, env = "QUORATE_RPC_ADDR")]
    pub rpc_addr: Option<String>,
    /// Where to serve health, metrics and the console over HTTP, host:port [default: not served]
    #[arg(long, env = "QUORATE_HTTP_ADDR")]
    pub http_addr: Option<String>,
    /// The machines that may open the console at --http-addr [default: all if the cluster asks for
    /// a login, otherwise local]
    #[arg(long, env = "QUORATE_CONSOLE", value_name = "WHO")]
    pub console: Option<ConsoleAudience>,
    /// SQL address to advertise to clients [default: the address it is served on]
    #[arg(long, env = "QUORATE_ADVERTISE_SQL_ADDR")]
    pub advertise_sql_addr: Option<String>,
    /// RPC address to advertise to other nodes [default: the address it is served on]
    #[arg(long, env = "QUORATE_ADVERTISE_RPC_ADDR")]
    pub advertise_rpc_addr: Option<String>,
    /// Create a new cluster with this node as its first, whenever its directory is empty. Under an
    /// orchestrator, use --join and `quorate init` instead
    #[arg(long, conflicts_with = "join")]
    pub bootstrap: bool,
    /// Secure the cluster with the certificates in this directory (see `quorate cert create`):
    /// connections are encrypted, nodes authenticate with certificates, clients with a certificate
    /// or a password [default: open]
    #[arg(long, env = "QUORATE_CERTS_DIR", value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,
    /// Also accept unencrypted connections and roles without a password, while the nodes of an open
    /// cluster get their certificates one by one
    #[arg(long, env = "QUORATE_STILL_OPEN", requires = "certs_dir")]
    pub still_open: bool,
    /// Without --certs-dir, listen on other addresses than loopback. Everybody who reaches them
    /// can read and change all data
    #[arg(long, env = "QUORATE_INSECURE")]
    pub insecure: bool,
    /// With --certs-dir, for a new cluster: file with the password of the first user, quorate
    /// [default: none after `quorate init`; with --bootstrap one is generated and printed]
    #[arg(long, env = "QUORATE_PASSWORD_FILE", value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Append a JSON line to this file for each login, schema change and denied statement
    #[arg(long, env = "QUORATE_AUDIT_LOG", value_name = "FILE")]
    pub audit_log: Option<PathBuf>,
    /// Send traces to this OpenTelemetry collector by OTLP over gRPC, for instance
    /// `http://localhost:4317` [default: no tracing]
    #[arg(long, env = "QUORATE_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// Share of the transactions without a traceparent that are traced, from 0 to 1 [default: 1]
    #[arg(long, env = "QUORATE_TRACE_SAMPLE", value_name = "SHARE")]
    pub trace_sample: Option<f64>,
    /// Join the cluster of these nodes: their rpc addresses, separated by commas. If none has a
    /// cluster, wait for `quorate init`
    #[arg(long, env = "QUORATE_JOIN", value_delimiter = ',')]
    pub join: Vec<String>,
    /// Location of the node, widest tier first, for instance region=eu,zone=a; replicas of a range
    /// are spread over locations [default: none]
    #[arg(long, env = "QUORATE_LOCALITY")]
    pub locality: Option<String>,
    /// Replace the replicas of a node that has not responded for this long [default: 5m]
    #[arg(long, env = "QUORATE_REPLACE_AFTER", value_name = "TIME", value_parser = parse_duration)]
    #[serde(deserialize_with = "crate::config::time_in_file")]
    pub replace_after: Option<Duration>,
    /// Replicas of each range [default: 3]
    #[arg(long, env = "QUORATE_REPLICAS")]
    pub replicas: Option<u32>,
    /// Disk space kept free for the log, flushes and deletes. Sizes are bytes, or have a unit as
    /// in 64MB [default: the larger of 1 GiB and 5 % of the disk]
    #[arg(long, env = "QUORATE_DISK_RESERVE", value_name = "SIZE", value_parser = parse_size)]
    #[serde(deserialize_with = "crate::sizes::in_file")]
    pub disk_reserve: Option<u64>,
    /// Bytes of memory for cached rows, blocks and columns [default: a sixteenth of the machine's
    /// memory, from 64 MiB to 4 GiB]
    #[arg(long, env = "QUORATE_CACHE_BYTES", value_name = "SIZE", value_parser = parse_size)]
    #[serde(deserialize_with = "crate::sizes::in_file")]
    pub cache_bytes: Option<u64>,
    /// Bytes of memory that all statements together may use for joins, sorts and groups; beyond it
    /// the largest fails with 53200 [default: a quarter of the machine's memory, at least 256 MiB]
    #[arg(long, env = "QUORATE_SQL_MEMORY_BYTES", value_name = "SIZE", value_parser = parse_size)]
    #[serde(deserialize_with = "crate::sizes::in_file")]
    pub sql_memory_bytes: Option<u64>,
    /// Bytes of that memory that one query may use [default: all of it]
    #[arg(long, env = "QUORATE_QUERY_MEMORY_BYTES", value_name = "SIZE", value_parser = parse_size)]
    #[serde(deserialize_with = "crate::sizes::in_file")]
    pub query_memory_bytes: Option<u64>,
    /// Seconds for which old versions stay readable [default: 600]
    #[arg(long, env = "QUORATE_GC_WINDOW_S")]
    pub gc_window_s: Option<u64>,
    /// Bytes at which a range is split [default: 268435456, that is 256 MiB]
    #[arg(long, env = "QUORATE_RANGE_BYTES_MAX", value_name = "SIZE", value_parser = parse_size)]
    #[serde(deserialize_with = "crate::sizes::in_file")]
    pub range_bytes_max: Option<u64>,
    /// Client requests per second above which a range is split [default: 10000]
    #[arg(long, env = "QUORATE_RANGE_REQUESTS_MAX")]
    pub range_requests_max: Option<u64>,
    /// Maximum offset between the nodes' clocks, from 1ms to 500ms; fixed when the cluster is
    /// created, so a node started with another value is refused [default: 250ms, or the cluster's
    /// value]
    #[arg(long, env = "QUORATE_MAX_CLOCK_OFFSET", value_name = "TIME",
          value_parser = parse_duration)]
    #[serde(deserialize_with = "crate::config::time_in_file")]
    pub max_clock_offset: Option<Duration>,
    /// Keep the cluster from taking a newer storage format, so that this release can be taken back
    /// [default: the newest that all nodes know]
    #[arg(long, env = "QUORATE_MAX_FORMAT", value_name = "FORMAT")]
    pub max_format: Option<u32>,
    /// The settings file's value for the global flag `--log`.
    #[arg(skip)]
    pub log: Option<String>,
    /// The settings file's value for the global flag `--log-format`.
    #[arg(skip)]
    pub log_format: Option<LogFormat>,
}

/// `quorate init`
#[derive(Debug, Args)]
pub struct InitArgs {
    /// RPC address of any of the nodes
    #[arg(long, env = "QUORATE_RPC_ADDR", default_value = "127.0.0.1:26258")]
    pub rpc_addr: String,
    /// Directory with ca.crt and the certificate of a node or of the user quorate, for a secure
    /// cluster
    #[arg(long, env = "QUORATE_CERTS_DIR", value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,
    /// How long to wait for all nodes of --join to answer
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    pub timeout: Duration,
}

/// `quorate admin`
#[derive(Debug, Args)]
pub struct AdminArgs {
    /// RPC address of any node of the cluster
    #[arg(long, env = "QUORATE_RPC_ADDR", default_value = "127.0.0.1:26258", global = true)]
    pub rpc_addr: String,
    /// Directory with ca.crt and the certificate of a node or of the user quorate, for a secure
    /// cluster
    #[arg(long, env = "QUORATE_CERTS_DIR", value_name = "FOLDER", global = true)]
    pub certs_dir: Option<PathBuf>,
    /// What to do
    #[command(subcommand)]
    pub command: AdminCommand,
}

/// The admin commands.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Nodes, ranges, leaders, replicas, bytes
    Status {
        /// Also list every range
        #[arg(long)]
        ranges: bool,
        /// Exit with 1 if ranges are unavailable or under-replicated
        #[arg(long)]
        strict: bool,
        /// Also list every metric of each node
        #[arg(long)]
        metrics: bool,
        /// As JSON
        #[arg(long)]
        json: bool,
    },
    /// SHOW: nodes, ranges [from table NAME | from index NAME], moves
    Show(Words),
    /// EXPLAIN: rebalance
    Explain(Words),
    /// ALTER: range N relocate to NODE,…; range N transfer leader to NODE
    Alter(Words),
    /// DRAIN: node N gives up leadership and clients, and gets no new replicas
    Drain(Words),
    /// DECOMMISSION: node N [dry run] moves all its replicas away and leaves permanently
    Decommission(Words),
    /// RECOMMISSION: node N becomes an ordinary member again
    Recommission(Words),
    /// REBALANCE: make the nodes as even as the ranges allow
    Rebalance(Words),
    /// FREE: dropped storage, at once; older readers of it fail
    Free(Words),
    /// CHECK: cluster, replicas, table T; prints the differences that it finds
    Check {
        #[command(flatten)]
        words: Words,
        /// Exit with 1 if the check finds damage, or could not check everything
        #[arg(long)]
        strict: bool,
    },
    /// PAUSE: job N; or moves, so that neither replicas nor leaders are balanced
    Pause(Words),
    /// RESUME: job N, moves
    Resume(Words),
    /// CANCEL: job N
    Cancel(Words),
    /// Show how the cluster can go on after ranges have lost their majority for good, or do so
    Recover {
        /// Carry out the plan. This confirms that these nodes are stopped and will not return
        #[arg(long, value_name = "NODE", value_delimiter = ',')]
        lost: Vec<u64>,
    },
    /// Write the rows in the data directory of a stopped node as a backup
    Export(ExportArgs),
    /// Write a file for a bug report, without row values or secrets
    Debug {
        /// The new file
        #[arg(default_value = "quorate-debug.json")]
        file: PathBuf,
    },
}

/// `quorate admin export`
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Where the backup is written, for instance file:///backups or s3://bucket/path
    pub url: String,
    /// Data directory of the stopped node; it is not changed
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: PathBuf,
    /// Where a temporary copy is made; on the same file system it needs little space [default: the
    /// system's temporary directory]
    #[arg(long, value_name = "FOLDER")]
    pub work_dir: Option<PathBuf>,
    /// Export even if the node lacks some ranges or a table is damaged; those rows are missing then
    #[arg(long)]
    pub partial: bool,
}

/// The rest of a statement, as in SQL.
#[derive(Debug, Args)]
pub struct Words {
    /// The words that follow in SQL
    #[arg(value_name = "WORD")]
    pub words: Vec<String>,
    /// As JSON
    #[arg(long)]
    pub json: bool,
}

/// `quorate bench`
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// The workload
    #[command(subcommand)]
    pub workload: Workload,
}

/// The workloads.
#[derive(Debug, Subcommand)]
pub enum Workload {
    /// TPC-C with its consistency conditions
    Tpcc(Box<quorate_benches::tpcc::TpccArgs>),
    /// Reads and updates by key
    Kv(quorate_benches::kv::KvArgs),
    /// Contended updates of a few rows (like pgbench's TPC-B)
    Tpcb(quorate_benches::tpcb::TpcbArgs),
    /// The 22 reports of TPC-H, optionally compared with a second server
    Tpch(quorate_benches::tpch::TpchArgs),
    /// The recall and the speed of searches in a vector index
    Vector(quorate_benches::vector::VectorArgs),
}
