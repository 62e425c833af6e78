//! A node's settings, out of flags, environment and file, checked before anything is opened.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_benches::args::parse_duration;
use quorate_proto::{Locality, NoLocality};
use quorate_shard::node::config::{RANGE_REQUESTS_MAX_DEFAULT, REPLACE_AFTER_DEFAULT};
use quorate_txn::config::check_max_clock_offset;
use serde::{Deserialize, Deserializer};

use crate::args::StartArgs;
use crate::logging::LogFormat;
use crate::memory;
use crate::traces::TraceConfig;

/// Default address for SQL.
pub const SQL_ADDR_DEFAULT: &str = "127.0.0.1:26257";
/// Default address for the other nodes.
pub const RPC_ADDR_DEFAULT: &str = "127.0.0.1:26258";

/// The machines that may open the console.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleAudience {
    /// Every machine
    All,
    /// Only the node's own machine
    Local,
    /// The node serves no console
    None,
}

/// The settings of `quorate start`.
#[derive(Debug, Clone, PartialEq)]
pub struct StartConfig {
    /// Folder of the data.
    pub data_dir: PathBuf,
    /// Where SQL is served.
    pub sql_addr: String,
    /// Where other nodes are served.
    pub rpc_addr: String,
    /// Where HTTP is served.
    pub http_addr: Option<String>,
    /// The machines that may open the console.
    pub console: Option<ConsoleAudience>,
    /// The SQL address advertised to clients.
    pub advertise_sql_addr: Option<String>,
    /// The RPC address advertised to other nodes.
    pub advertise_rpc_addr: Option<String>,
    /// First node of a new cluster.
    pub bootstrap: bool,
    /// Directory of the node's certificates; without one the cluster is open.
    pub certs_dir: Option<PathBuf>,
    /// Whether unencrypted connections are accepted too.
    pub still_open: bool,
    /// Whether a node without certificates may listen beyond loopback.
    pub insecure: bool,
    /// File with the first user's password.
    pub password_file: Option<PathBuf>,
    /// The file that records logins, schema changes and denials.
    pub audit_log: Option<PathBuf>,
    /// Where traces are sent.
    pub traces: Option<TraceConfig>,
    /// Nodes to join.
    pub join: Vec<String>,
    /// The node's location.
    pub locality: Locality,
    /// When the replicas of a silent node are replaced.
    pub replace_after: Duration,
    /// Replicas of each range.
    pub replicas: usize,
    /// Bytes of disk kept free; `None`: the default share.
    pub disk_reserve: Option<u64>,
    /// Bytes of memory for cached blocks.
    pub cache_bytes: usize,
    /// Bytes of memory for joins, sorts and groups of all statements together.
    pub sql_memory_bytes: usize,
    /// The memory limit of a single query.
    pub query_memory_bytes: Option<usize>,
    /// How long old versions stay readable.
    pub gc_window: Duration,
    /// Size at which a range is split.
    pub range_bytes_max: u64,
    /// Whether a range may grow beyond that size, which then is the default one.
    pub postpones_splits: bool,
    /// Requests in a second at which a range is split.
    pub range_requests_max: u64,
    /// Whether a range may get more requests than that, which then is the default number.
    pub postpones_load_splits: bool,
    /// The maximum clock offset; `None` uses the cluster's.
    pub max_clock_offset: Option<Duration>,
    /// The newest storage format that the cluster may take.
    pub max_format: Option<u32>,
    /// The settings file's `log` and `log_format`, which the global flags override.
    pub log: (Option<String>, Option<LogFormat>),
}

/// Why the settings are refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file is not there or cannot be read.
    #[error("cannot read {path}: {why}")]
    Unreadable {
        /// Which file.
        path: PathBuf,
        /// The operating system's error.
        why: std::io::Error,
    },
    /// The file is no TOML, or names a setting that does not exist.
    #[error("{path}: {why}")]
    Malformed {
        /// Which file.
        path: PathBuf,
        /// What is wrong, with its place.
        why: String,
    },
    /// A setting that has no default is not given.
    #[error("{0} must be given (as --{0}, or in the settings file)")]
    Missing(&'static str),
    /// A value outside what is allowed.
    #[error("{name}: {why}")]
    Invalid {
        /// Which setting.
        name: &'static str,
        /// What is wrong with it.
        why: String,
    },
}

/// Reads a time of the settings file, which is written as in a flag.
pub fn time_in_file<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Duration>, D::Error> {
    parse_duration(&String::deserialize(value)?).map(Some).map_err(serde::de::Error::custom)
}

/// A restarted node is back within this time.
const REPLACE_AFTER_MIN: Duration = Duration::from_secs(10);
/// Least load at which a range may be split.
const RANGE_REQUESTS_MIN: u64 = 10;
/// Smallest size at which a range may be split.
const RANGE_BYTES_MIN: u64 = 64 << 10;
/// Least size of the block cache.
const CACHE_BYTES_MIN: usize = 8 << 20;
/// The block cache's share of the machine's memory where none is given, and its bounds.
const CACHE_SHARE_DEFAULT: u64 = 16;
const CACHE_BYTES_DEFAULT: std::ops::RangeInclusive<u64> = 64 << 20..=4 << 30;
/// Least memory for statements, and what they get where none is given: a share of the machine's.
const SQL_MEMORY_BYTES_MIN: usize = 16 << 20;
const SQL_MEMORY_SHARE_DEFAULT: u64 = 4;
const SQL_MEMORY_BYTES_DEFAULT_MIN: u64 = 256 << 20;

impl StartConfig {
    /// Resolves and validates every setting.
    ///
    /// # Errors
    /// [`ConfigError`], worded for the operator.
    pub fn settle(args: StartArgs) -> Result<Self, ConfigError> {
        let file = args.config.as_deref().map(read).transpose()?.unwrap_or_default();
        let locality = args.locality.or(file.locality).unwrap_or_default().parse();
        let join = if args.join.is_empty() { file.join } else { args.join };
        let config = Self {
            data_dir: args.data_dir.or(file.data_dir).ok_or(ConfigError::Missing("data-dir"))?,
            sql_addr: args.sql_addr.or(file.sql_addr).unwrap_or_else(|| SQL_ADDR_DEFAULT.into()),
            rpc_addr: args.rpc_addr.or(file.rpc_addr).unwrap_or_else(|| RPC_ADDR_DEFAULT.into()),
            http_addr: args.http_addr.or(file.http_addr),
            console: args.console.or(file.console),
            advertise_sql_addr: args.advertise_sql_addr.or(file.advertise_sql_addr),
            advertise_rpc_addr: args.advertise_rpc_addr.or(file.advertise_rpc_addr),
            bootstrap: args.bootstrap || (file.bootstrap && join.is_empty()),
            certs_dir: args.certs_dir.or(file.certs_dir),
            still_open: args.still_open || file.still_open,
            insecure: args.insecure || file.insecure,
            password_file: args.password_file.or(file.password_file),
            audit_log: args.audit_log.or(file.audit_log),
            traces: traces(
                args.otlp_endpoint.or(file.otlp_endpoint),
                args.trace_sample.or(file.trace_sample).unwrap_or(1.0),
            )?,
            join,
            locality: locality.map_err(|why: NoLocality| ConfigError::Invalid {
                name: "locality",
                why: why.to_string(),
            })?,
            replace_after: args
                .replace_after
                .or(file.replace_after)
                .unwrap_or(REPLACE_AFTER_DEFAULT),
            replicas: args.replicas.or(file.replicas).unwrap_or(3) as usize,
            disk_reserve: args.disk_reserve.or(file.disk_reserve),
            cache_bytes: cache_bytes(args.cache_bytes.or(file.cache_bytes)),
            sql_memory_bytes: sql_memory_bytes(args.sql_memory_bytes.or(file.sql_memory_bytes)),
            query_memory_bytes: (args.query_memory_bytes.or(file.query_memory_bytes))
                .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
            gc_window: Duration::from_secs(
                args.gc_window_s
                    .or(file.gc_window_s)
                    .unwrap_or(quorate_txn::config::SAFE_POINT_LAG.as_secs()),
            ),
            range_bytes_max: args.range_bytes_max.or(file.range_bytes_max).unwrap_or(256 << 20),
            postpones_splits: args.range_bytes_max.or(file.range_bytes_max).is_none(),
            postpones_load_splits: args.range_requests_max.or(file.range_requests_max).is_none(),
            range_requests_max: args
                .range_requests_max
                .or(file.range_requests_max)
                .unwrap_or(RANGE_REQUESTS_MAX_DEFAULT),
            max_clock_offset: args.max_clock_offset.or(file.max_clock_offset),
            max_format: args.max_format.or(file.max_format),
            log: (file.log, file.log_format),
        };
        config.check()?;
        Ok(config)
    }

    /// The settings of the console, unless it is turned off.
    pub fn console(&self) -> Option<quorate_console::Config> {
        let audience = match self.console {
            Some(ConsoleAudience::None) => return None,
            Some(ConsoleAudience::Local) => Some(quorate_console::Audience::Local),
            Some(ConsoleAudience::All) => Some(quorate_console::Audience::All),
            None => None,
        };
        let given = [&self.http_addr, &self.advertise_sql_addr, &self.advertise_rpc_addr];
        let addresses = given.into_iter().flatten().chain([&self.sql_addr, &self.rpc_addr]);
        Some(quorate_console::Config { audience, addresses: addresses.cloned().collect() })
    }

    fn check(&self) -> Result<(), ConfigError> {
        let invalid = |name, why: &str| Err(ConfigError::Invalid { name, why: why.to_string() });
        let addresses = [
            ("sql-addr", Some(&self.sql_addr)),
            ("rpc-addr", Some(&self.rpc_addr)),
            ("http-addr", self.http_addr.as_ref()),
            ("advertise-sql-addr", self.advertise_sql_addr.as_ref()),
            ("advertise-rpc-addr", self.advertise_rpc_addr.as_ref()),
        ];
        let joined = self.join.iter().map(|addr| ("join", Some(addr)));
        for (name, addr) in addresses.into_iter().chain(joined) {
            if let Some(addr) = addr {
                let port = addr.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
                if !matches!(port, Some(Ok(_))) {
                    return invalid(name, &format!("\"{addr}\" is not host:port"));
                }
            }
        }
        if !matches!(self.replicas, 1 | 3 | 5 | 7) {
            return invalid("replicas", "1, 3, 5 or 7");
        }
        if self.replace_after < REPLACE_AFTER_MIN {
            return invalid("replace-after", "at least 10s");
        }
        if self.cache_bytes < CACHE_BYTES_MIN {
            return invalid("cache-bytes", "at least 8388608");
        }
        if self.sql_memory_bytes < SQL_MEMORY_BYTES_MIN {
            return invalid("sql-memory-bytes", "at least 16777216");
        }
        if self.query_memory_bytes.is_some_and(|bytes| bytes < SQL_MEMORY_BYTES_MIN) {
            return invalid("query-memory-bytes", "at least 16777216");
        }
        if self.range_requests_max < RANGE_REQUESTS_MIN {
            return invalid("range-requests-max", "at least 10");
        }
        if self.range_bytes_max < RANGE_BYTES_MIN {
            return invalid("range-bytes-max", "at least 65536");
        }
        if self.gc_window < quorate_txn::config::TXN_FLOOR_LAG {
            let least = quorate_txn::config::TXN_FLOOR_LAG.as_secs();
            return invalid("gc-window-s", &format!("at least {least}"));
        }
        if self.max_format.is_some_and(quorate_proto::must_rise) {
            return invalid("max-format", &format!("at least {}", quorate_proto::MIXED_FORMAT_MIN));
        }
        let checked = self.max_clock_offset.map_or(Ok(()), check_max_clock_offset);
        checked.or_else(|why| invalid("max-clock-offset", &why))
    }
}

fn traces(endpoint: Option<String>, sample: f64) -> Result<Option<TraceConfig>, ConfigError> {
    let invalid = |name, why: &str| Err(ConfigError::Invalid { name, why: why.to_string() });
    if !(0.0..=1.0).contains(&sample) {
        return invalid("trace-sample", "from 0 to 1");
    }
    if endpoint.as_ref().is_some_and(|url| !url.starts_with("http://")) {
        return invalid(
            "otlp-endpoint",
            "http://host:port; for TLS, use a collector on this machine",
        );
    }
    Ok(endpoint.map(|endpoint| TraceConfig { endpoint, sample }))
}

fn cache_bytes(given: Option<u64>) -> usize {
    let bytes = given.unwrap_or_else(|| {
        let share = memory::available().unwrap_or(0) / CACHE_SHARE_DEFAULT;
        share.clamp(*CACHE_BYTES_DEFAULT.start(), *CACHE_BYTES_DEFAULT.end())
    });
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Bytes of memory for the joins, sorts and groups of all statements, given or by default.
pub fn sql_memory_bytes(given: Option<u64>) -> usize {
    let bytes = given.unwrap_or_else(|| {
        let share = memory::available().unwrap_or(0) / SQL_MEMORY_SHARE_DEFAULT;
        share.max(SQL_MEMORY_BYTES_DEFAULT_MIN)
    });
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn read(path: &Path) -> Result<StartArgs, ConfigError> {
    let text = std::fs::read_to_string(path)
        .map_err(|why| ConfigError::Unreadable { path: path.to_path_buf(), why })?;
    toml::from_str(&text)
        .map_err(|e| ConfigError::Malformed { path: path.to_path_buf(), why: e.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(dir: &str) -> StartArgs {
        StartArgs { data_dir: Some(PathBuf::from(dir)), ..StartArgs::default() }
    }

    #[test]
    fn a_flag_wins_over_the_file_and_the_file_over_the_default() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.toml");
        std::fs::write(&file, "sql_addr = \"h:1\"\nrpc_addr = \"h:2\"\nreplicas = 5\n").unwrap();
        let config = StartConfig::settle(StartArgs {
            config: Some(file),
            sql_addr: Some(String::from("h:9")),
            ..args("d")
        })
        .unwrap();
        assert_eq!((config.sql_addr.as_str(), config.rpc_addr.as_str()), ("h:9", "h:2"));
        assert_eq!((config.replicas, config.range_bytes_max), (5, 256 << 20));
    }

    #[test]
    fn the_clock_offset_has_a_unit_and_bounds_and_no_default_of_the_nodes_own() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.toml");
        let settle = |flag, text: &str| {
            std::fs::write(&file, text).unwrap();
            let max_clock_offset = flag;
            StartConfig::settle(StartArgs {
                config: Some(file.clone()),
                max_clock_offset,
                ..args("d")
            })
        };
        let ms = |ms| Some(Duration::from_millis(ms));
        assert_eq!(settle(None, "").unwrap().max_clock_offset, None);
        let in_file = "max_clock_offset = \"80ms\"";
        assert_eq!(settle(None, in_file).unwrap().max_clock_offset, ms(80));
        assert_eq!(settle(ms(500), in_file).unwrap().max_clock_offset, ms(500));
        for (flag, text) in [(ms(501), ""), (ms(0), ""), (None, "max_clock_offset = \"1s\"")] {
            let said = settle(flag, text).unwrap_err().to_string();
            assert!(said.contains("max-clock-offset: ") && said.contains("500ms"), "{said}");
        }
        let said = settle(None, "max_clock_offset = \"soon\"").unwrap_err().to_string();
        assert!(said.contains("max_clock_offset") && said.contains("not a time"), "{said}");
    }

    #[test]
    fn the_cache_takes_a_share_of_the_memory_within_bounds() {
        let default = StartConfig::settle(args("d")).unwrap().cache_bytes as u64;
        assert!(CACHE_BYTES_DEFAULT.contains(&default), "{default}");
        let given = StartArgs { cache_bytes: Some(9 << 20), ..args("d") };
        assert_eq!(StartConfig::settle(given).unwrap().cache_bytes, 9 << 20);
    }

    #[test]
    fn mistakes_are_named() {
        let bad = |args: StartArgs| StartConfig::settle(args).unwrap_err().to_string();
        assert!(bad(StartArgs::default()).contains("data-dir"));
        let addr = StartArgs { sql_addr: Some(String::from("nowhere")), ..args("d") };
        assert!(bad(addr).contains("\"nowhere\" is not host:port"));
        let small = StartArgs { cache_bytes: Some(1), ..args("d") };
        assert!(bad(small).contains("cache-bytes: at least"));
        let small = StartArgs { sql_memory_bytes: Some(1), ..args("d") };
        assert!(bad(small).contains("sql-memory-bytes: at least"));
        assert!(bad(StartArgs { replicas: Some(2), ..args("d") }).contains("1, 3, 5 or 7"));
        let nowhere = StartArgs { locality: Some(String::from("eu")), ..args("d") };
        assert!(bad(nowhere).contains("region=eu,zone=a"));
        let soon = StartArgs { replace_after: Some(Duration::from_secs(1)), ..args("d") };
        assert!(bad(soon).contains("replace-after: at least 10s"));
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.toml");
        std::fs::write(&file, "sqladdr = \"h:1\"\n").unwrap();
        let unknown = bad(StartArgs { config: Some(file), ..args("d") });
        assert!(unknown.contains("sqladdr"), "{unknown}");
    }
}
