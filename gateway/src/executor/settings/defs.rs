//! The definitions of all settings, following PostgreSQL 15, and the values that each accepts.
//!
//! A value that should change behaviour but is not implemented is refused, never ignored. A value
//! that cannot change a result is accepted; for [`inert`] settings the client gets a notice.

use quorate_planner::catalog::extensions::cron;
use quorate_planner::catalog::names::search_path::SearchPath;
use quorate_planner::catalog::tables::places::LEADERS_SETTING;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::fulltext::config::Config;
use quorate_planner::session::settings::RESTRICTED_KINDS;
use quorate_planner::types::Zone;
use quorate_planner::types::datetime::SECOND;
use quorate_planner::types::interval_text::parse_interval;
use quorate_planner::types::notice::MESSAGE_LEVELS;
use quorate_planner::types::style::DateStyle;
use quorate_planner::types::text::{self, cut_name};

use crate::DATABASE;

/// Whether the rows of any table expire.
pub(crate) const EXPIRE_ROWS: &str = "quorate.expire_rows";
/// The time zone of the schedules of `pg_cron`.
pub(crate) const CRON_ZONE: &str = "cron.timezone";

/// The most bytes in a text value.
pub(crate) const TEXT_BYTES_MAX: usize = 8 << 10;

/// The type of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    /// A text search configuration.
    Words,
    /// Any text.
    Text,
    /// A name chosen by the client, truncated if too long.
    Name,
    /// `on` or `off`.
    Bool,
    /// One of these values, case-insensitive.
    OneOf(&'static [&'static str]),
    /// Like `OneOf`, but only the given number of leading values are supported.
    Part(&'static [&'static str], usize),
    /// The only supported value, although PostgreSQL has more.
    Only(&'static str),
    /// An integer within these inclusive bounds.
    Int(i32, i32),
    /// A number within these inclusive bounds.
    Real(f64, f64),
    /// Milliseconds, or a number with a unit.
    Millis,
    /// Seconds, or a number with a unit.
    Seconds,
    /// A number of units of this many kilobytes, or a number with a unit.
    Memory(i64),
    /// A time zone.
    Zone,
    /// Formats and orders of dates.
    DateStyle,
    /// A list of schemas.
    Path,
    /// The client's text encoding.
    Encoding,
    /// A locale; only C is supported.
    Locale,
    /// A locality of nodes.
    Locality,
    /// A role name, case-sensitive.
    Role,
    /// Cannot be set.
    Fixed,
    /// An integer that cannot be set.
    Limit,
    /// An integer within these inclusive bounds, which only `ALTER SYSTEM` sets.
    System(i32, i32),
}

impl Kind {
    /// Whether no session can set it.
    pub fn is_fixed(self) -> bool {
        matches!(self, Self::Fixed | Self::Limit | Self::System(..))
    }

    /// The type name in `pg_settings`.
    pub fn vartype(self) -> &'static str {
        match self {
            Self::Bool | Self::Only("on" | "off") => "bool",
            Self::OneOf(_) | Self::Part(..) => "enum",
            Self::Int(..)
            | Self::Millis
            | Self::Seconds
            | Self::Memory(_)
            | Self::Limit
            | Self::System(..) => "integer",
            Self::Real(..) => "real",
            _ => "string",
        }
    }
}

/// The definition of a setting.
#[derive(Debug)]
pub(crate) struct SettingDef {
    /// The name as `SHOW` spells it.
    pub name: &'static str,
    /// The accepted values.
    pub kind: Kind,
    /// The default value.
    pub default: &'static str,
    /// The value is sent to the client at startup and after each change.
    pub reported: bool,
    /// The setting has no effect here.
    pub inert: bool,
}

impl SettingDef {
    const fn reported(self) -> Self {
        Self { reported: true, ..self }
    }
}

const fn setting(name: &'static str, kind: Kind, default: &'static str) -> SettingDef {
    SettingDef { name, kind, default, reported: false, inert: false }
}

/// Defines a setting that has no effect, although users would expect one.
const fn inert(name: &'static str, kind: Kind, default: &'static str) -> SettingDef {
    SettingDef { inert: true, ..setting(name, kind, default) }
}

/// As PostgreSQL's; `read uncommitted` runs as `read committed`.
const ISOLATION: Kind = Kind::OneOf(ISOLATION_LEVELS);
const ISOLATION_LEVELS: &[&str] =
    &["serializable", "repeatable read", "read committed", "read uncommitted"];
/// The levels of PostgreSQL's server log, which Quorate does not have.
const LOG_LEVELS: &[&str] = &[
    "debug5", "debug4", "debug3", "debug2", "debug1", "info", "notice", "warning", "error", "log",
    "fatal", "panic",
];
/// In the order of [`quorate_planner::types::style::IntervalStyle`].
pub(crate) const INTERVAL_STYLES: &[&str] =
    &["postgres", "postgres_verbose", "sql_standard", "iso_8601"];
/// Every commit behaves as with the first value.
const DURABILITIES: &[&str] = &["on", "local", "remote_write", "remote_apply", "off"];
/// The default tablespace, by omission or by name, is the only one.
const TABLESPACES: &[&str] = &["", "pg_default"];
const PLAN_MODES: &[&str] = &["auto", "force_generic_plan", "force_custom_plan"];

/// All settings, sorted by name. Adding a setting takes only a new row.
pub(crate) const TABLE: &[SettingDef] = &[
    setting("allow_in_place_tablespaces", Kind::Only("off"), "off"),
    setting("allow_system_table_mods", Kind::Only("off"), "off"),
    setting("application_name", Kind::Name, "").reported(),
    setting("array_nulls", Kind::Only("on"), "on"),
    setting("autovacuum_naptime", Kind::Fixed, "1min"),
    setting("autovacuum_vacuum_scale_factor", Kind::Fixed, "0.2"),
    setting("autovacuum_vacuum_threshold", Kind::Fixed, "50"),
    inert("backend_flush_after", Kind::Memory(8), "0"),
    setting("backslash_quote", Kind::Part(&["safe_encoding", "on", "off"], 2), "safe_encoding"),
    setting("block_size", Kind::Fixed, "8192"),
    setting("bytea_output", Kind::OneOf(&["hex", "escape"]), "hex"),
    setting("check_function_bodies", Kind::Bool, "on"),
    setting("client_encoding", Kind::Encoding, "UTF8").reported(),
    setting("client_min_messages", Kind::OneOf(MESSAGE_LEVELS), "notice"),
    inert("commit_delay", Kind::Int(0, 100_000), "0"),
    inert("commit_siblings", Kind::Int(0, 1_000), "5"),
    setting("compute_query_id", Kind::OneOf(&["auto", "regress", "on", "off"]), "auto"),
    inert("constraint_exclusion", Kind::OneOf(&["partition", "on", "off"]), "partition"),
    inert("cpu_index_tuple_cost", Kind::Real(0.0, f64::MAX), "0.005"),
    inert("cpu_operator_cost", Kind::Real(0.0, f64::MAX), "0.0025"),
    inert("cpu_tuple_cost", Kind::Real(0.0, f64::MAX), "0.01"),
    setting(cron::DATABASE_SETTING, Kind::Text, DATABASE),
    setting(cron::LAUNCH_SETTING, Kind::Bool, "on"),
    setting(CRON_ZONE, Kind::Zone, "GMT"),
    inert("cursor_tuple_fraction", Kind::Real(0.0, 1.0), "0.1"),
    setting("data_directory_mode", Kind::Fixed, "0700"),
    setting("DateStyle", Kind::DateStyle, "ISO, MDY").reported(),
    inert("deadlock_timeout", Kind::Millis, "1s"),
    inert("debug_pretty_print", Kind::Bool, "on"),
    inert("debug_print_parse", Kind::Bool, "off"),
    inert("debug_print_plan", Kind::Bool, "off"),
    inert("debug_print_rewritten", Kind::Bool, "off"),
    inert("default_statistics_target", Kind::Int(1, 10_000), "100"),
    setting("default_table_access_method", Kind::OneOf(&["heap"]), "heap"),
    setting("default_tablespace", Kind::OneOf(TABLESPACES), ""),
    setting("default_text_search_config", Kind::Words, "pg_catalog.english"),
    setting("default_toast_compression", Kind::OneOf(&["pglz", "lz4"]), "pglz"),
    setting("default_transaction_deferrable", Kind::Bool, "off"),
    setting("default_transaction_isolation", ISOLATION, "repeatable read"),
    setting("default_transaction_read_only", Kind::Bool, "off").reported(),
    setting("default_with_oids", Kind::Only("off"), "off"),
    inert("effective_cache_size", Kind::Memory(8), "4GB"),
    inert("effective_io_concurrency", Kind::Int(0, 1_000), "1"),
    inert("enable_async_append", Kind::Bool, "on"),
    inert("enable_bitmapscan", Kind::Bool, "on"),
    inert("enable_gathermerge", Kind::Bool, "on"),
    inert("enable_hashagg", Kind::Bool, "on"),
    inert("enable_hashjoin", Kind::Bool, "on"),
    inert("enable_incremental_sort", Kind::Bool, "on"),
    inert("enable_indexonlyscan", Kind::Bool, "on"),
    setting("enable_indexscan", Kind::Bool, "on"),
    inert("enable_material", Kind::Bool, "on"),
    inert("enable_memoize", Kind::Bool, "on"),
    inert("enable_mergejoin", Kind::Bool, "on"),
    inert("enable_nestloop", Kind::Bool, "on"),
    inert("enable_parallel_append", Kind::Bool, "on"),
    inert("enable_parallel_hash", Kind::Bool, "on"),
    inert("enable_partition_pruning", Kind::Bool, "on"),
    inert("enable_partitionwise_aggregate", Kind::Bool, "off"),
    inert("enable_partitionwise_join", Kind::Bool, "off"),
    inert("enable_seqscan", Kind::Bool, "on"),
    inert("enable_sort", Kind::Bool, "on"),
    inert("enable_tidscan", Kind::Bool, "on"),
    setting("escape_string_warning", Kind::Bool, "on"),
    setting("exit_on_error", Kind::Only("off"), "off"),
    setting("extra_float_digits", Kind::Int(-15, 3), "1"),
    setting("force_parallel_mode", Kind::OneOf(&["off", "on", "regress"]), "off"),
    inert("from_collapse_limit", Kind::Int(1, 2_147_483_647), "8"),
    inert("geqo", Kind::Bool, "on"),
    inert("geqo_effort", Kind::Int(1, 10), "5"),
    inert("geqo_generations", Kind::Int(0, 2_147_483_647), "0"),
    inert("geqo_pool_size", Kind::Int(0, 2_147_483_647), "0"),
    inert("geqo_seed", Kind::Real(0.0, 1.0), "0"),
    inert("geqo_selection_bias", Kind::Real(1.5, 2.0), "2"),
    inert("geqo_threshold", Kind::Int(2, 2_147_483_647), "12"),
    inert("gin_fuzzy_search_limit", Kind::Int(0, 2_147_483_647), "0"),
    inert("gin_pending_list_limit", Kind::Memory(1), "4MB"),
    inert("hash_mem_multiplier", Kind::Real(1.0, 1000.0), "2"),
    setting("hnsw.ef_search", Kind::Int(1, 1_000), "40"),
    inert("hnsw.iterative_scan", Kind::OneOf(&["off", "relaxed_order", "strict_order"]), "off"),
    inert("hnsw.max_scan_tuples", Kind::Int(1, 2_147_483_647), "20000"),
    inert("hnsw.scan_mem_multiplier", Kind::Real(1.0, 1000.0), "1"),
    setting("idle_in_transaction_session_timeout", Kind::Millis, "0"),
    setting("idle_session_timeout", Kind::Millis, "0"),
    setting("ignore_checksum_failure", Kind::Only("off"), "off"),
    setting("in_hot_standby", Kind::Fixed, "off").reported(),
    setting("integer_datetimes", Kind::Fixed, "on").reported(),
    setting("IntervalStyle", Kind::OneOf(INTERVAL_STYLES), "postgres").reported(),
    setting("is_superuser", Kind::Fixed, "on").reported(),
    inert("ivfflat.iterative_scan", Kind::OneOf(&["off", "relaxed_order"]), "off"),
    inert("ivfflat.max_probes", Kind::Int(1, 32_768), "32768"),
    setting("ivfflat.probes", Kind::Int(1, 32_768), "1"),
    setting("jit", Kind::Bool, "off"),
    inert("jit_above_cost", Kind::Real(-1.0, f64::MAX), "100000"),
    inert("jit_dump_bitcode", Kind::Bool, "off"),
    inert("jit_expressions", Kind::Bool, "on"),
    inert("jit_inline_above_cost", Kind::Real(-1.0, f64::MAX), "500000"),
    inert("jit_optimize_above_cost", Kind::Real(-1.0, f64::MAX), "500000"),
    inert("jit_tuple_deforming", Kind::Bool, "on"),
    inert("join_collapse_limit", Kind::Int(1, 2_147_483_647), "8"),
    setting("lc_collate", Kind::Fixed, "C"),
    setting("lc_ctype", Kind::Fixed, "C.UTF-8"),
    setting("lc_messages", Kind::Text, "C"),
    setting("lc_monetary", Kind::Locale, "C"),
    setting("lc_numeric", Kind::Locale, "C"),
    setting("lc_time", Kind::Locale, "C"),
    setting("lo_compat_privileges", Kind::Bool, "off"),
    setting("lock_timeout", Kind::Millis, "0"),
    inert("log_duration", Kind::Bool, "off"),
    inert("log_error_verbosity", Kind::OneOf(&["terse", "default", "verbose"]), "default"),
    inert("log_executor_stats", Kind::Bool, "off"),
    inert("log_lock_waits", Kind::Bool, "off"),
    inert("log_min_duration_sample", Kind::Millis, "-1"),
    setting("log_min_duration_statement", Kind::Millis, "-1"),
    inert("log_min_error_statement", Kind::OneOf(LOG_LEVELS), "error"),
    inert("log_min_messages", Kind::OneOf(LOG_LEVELS), "warning"),
    inert("log_parameter_max_length", Kind::Int(-1, 1_073_741_823), "-1"),
    inert("log_parameter_max_length_on_error", Kind::Int(-1, 1_073_741_823), "0"),
    inert("log_parser_stats", Kind::Bool, "off"),
    inert("log_planner_stats", Kind::Bool, "off"),
    inert("log_replication_commands", Kind::Bool, "off"),
    setting("log_statement", Kind::OneOf(&["none", "ddl", "mod", "all"]), "none"),
    inert("log_statement_sample_rate", Kind::Real(0.0, 1.0), "1"),
    inert("log_statement_stats", Kind::Bool, "off"),
    inert("log_temp_files", Kind::Memory(1), "-1"),
    inert("log_transaction_sample_rate", Kind::Real(0.0, 1.0), "0"),
    inert("logical_decoding_work_mem", Kind::Memory(1), "64MB"),
    inert("maintenance_io_concurrency", Kind::Int(0, 1_000), "10"),
    inert("maintenance_work_mem", Kind::Memory(1), "64MB"),
    setting("max_clock_offset", Kind::Fixed, ""),
    setting("max_connections", Kind::System(1, 100_000), "10000"),
    setting("max_function_args", Kind::Limit, "100"),
    setting("max_identifier_length", Kind::Limit, "63"),
    setting("max_index_keys", Kind::Limit, "32"),
    inert("max_parallel_maintenance_workers", Kind::Int(0, 1_024), "2"),
    inert("max_parallel_workers", Kind::Int(0, 1_024), "8"),
    setting("max_parallel_workers_per_gather", Kind::Int(0, 1_024), "2"),
    setting("max_prepared_transactions", Kind::System(0, 10_000), "1000"),
    setting("max_replication_slots", Kind::Limit, "1000"),
    inert("max_stack_depth", Kind::Memory(1), "2MB"),
    setting("max_wal_senders", Kind::Limit, "1000"),
    inert("min_parallel_index_scan_size", Kind::Memory(8), "512kB"),
    inert("min_parallel_table_scan_size", Kind::Memory(8), "8MB"),
    inert("parallel_leader_participation", Kind::Bool, "on"),
    inert("parallel_setup_cost", Kind::Real(0.0, f64::MAX), "1000"),
    inert("parallel_tuple_cost", Kind::Real(0.0, f64::MAX), "0.1"),
    inert("password_encryption", Kind::OneOf(&["md5", "scram-sha-256"]), "scram-sha-256"),
    setting("pg_trgm.similarity_threshold", Kind::Real(0.0, 1.0), "0.3"),
    setting("pg_trgm.strict_word_similarity_threshold", Kind::Real(0.0, 1.0), "0.5"),
    setting("pg_trgm.word_similarity_threshold", Kind::Real(0.0, 1.0), "0.6"),
    inert("plan_cache_mode", Kind::OneOf(PLAN_MODES), "auto"),
    setting("quorate.certain_snapshots", Kind::Bool, "off"),
    setting("quorate.check_interval", Kind::Millis, "7d"),
    setting("quorate.commit_token", Kind::Text, ""),
    setting("quorate.ctid_output", Kind::OneOf(&["auto", "key", "number"]), "auto"),
    setting("quorate.describe_domains", Kind::Bool, "on"),
    setting("quorate.distribute_queries", Kind::Bool, "on"),
    setting(EXPIRE_ROWS, Kind::Bool, "on"),
    setting("quorate.forward_statements", Kind::Bool, "on"),
    setting(LEADERS_SETTING, Kind::Locality, ""),
    setting(LOAD_AS, Kind::Fixed, ""),
    setting("quorate.max_queued_statements", Kind::System(0, 100_000), "10000"),
    setting("quorate.max_slot_age", Kind::Millis, "1d"),
    setting("quorate.only_database", Kind::Text, ""),
    setting("quorate.partial_reports", Kind::Bool, "off"),
    setting("quorate.rehearse", Kind::OneOf(&["off", "forwarding", "restarts"]), "off"),
    setting("quorate.repeat_statements", Kind::Bool, "on"),
    setting("quorate.repeat_transactions", Kind::Bool, "on"),
    setting("quorate.running_statements", Kind::System(0, 100_000), "0"),
    setting("quote_all_identifiers", Kind::Only("off"), "off"),
    inert("random_page_cost", Kind::Real(0.0, f64::MAX), "4"),
    inert("recursive_worktable_factor", Kind::Real(0.001, 1e6), "10"),
    setting(RESTRICTED_KINDS, Kind::Text, ""),
    setting("role", Kind::Role, "none"),
    setting("row_security", Kind::Bool, "on"),
    setting("search_path", Kind::Path, "\"$user\", public"),
    setting("seed", Kind::Only("unavailable"), "unavailable"),
    inert("seq_page_cost", Kind::Real(0.0, f64::MAX), "1"),
    setting("server_encoding", Kind::Fixed, "UTF8").reported(),
    setting("server_version", Kind::Fixed, "15.0").reported(),
    setting("server_version_num", Kind::Fixed, "150000"),
    setting(SESSION_USER, Kind::Role, "").reported(),
    setting("session_replication_role", Kind::OneOf(&["origin", "replica", "local"]), "origin"),
    setting("ssl", Kind::Fixed, "off"),
    setting("standard_conforming_strings", Kind::Bool, "on").reported(),
    setting("statement_timeout", Kind::Millis, "0"),
    setting("stats_fetch_consistency", Kind::OneOf(&["none", "cache", "snapshot"]), "cache"),
    setting("superuser_reserved_connections", Kind::System(0, 100_000), "3"),
    setting("synchronize_seqscans", Kind::Bool, "on"),
    inert("synchronous_commit", Kind::OneOf(DURABILITIES), "on"),
    inert("tcp_keepalives_count", Kind::Int(0, 2_147_483_647), "0"),
    inert("tcp_keepalives_idle", Kind::Seconds, "0"),
    inert("tcp_keepalives_interval", Kind::Seconds, "0"),
    inert("tcp_user_timeout", Kind::Millis, "0"),
    inert("temp_buffers", Kind::Memory(8), "8MB"),
    inert("temp_file_limit", Kind::Memory(1), "-1"),
    setting("temp_tablespaces", Kind::OneOf(TABLESPACES), ""),
    setting("TimeZone", Kind::Zone, "UTC").reported(),
    setting("timezone_abbreviations", Kind::Only("Default"), "Default"),
    setting("trace_notify", Kind::Bool, "off"),
    inert("trace_sort", Kind::Bool, "off"),
    setting("track_activities", Kind::Bool, "on"),
    inert("track_counts", Kind::Bool, "on"),
    inert("track_functions", Kind::OneOf(&["none", "pl", "all"]), "none"),
    inert("track_io_timing", Kind::Bool, "off"),
    inert("track_wal_io_timing", Kind::Bool, "off"),
    setting("transaction_deferrable", Kind::Bool, "off"),
    setting("transaction_isolation", ISOLATION, "repeatable read"),
    setting("transaction_read_only", Kind::Bool, "off"),
    setting("transaction_timeout", Kind::Only("0"), "0"),
    setting("transform_null_equals", Kind::Only("off"), "off"),
    setting("update_process_title", Kind::Bool, "on"),
    inert("vacuum_cost_delay", Kind::Real(0.0, 100.0), "0"),
    inert("vacuum_cost_limit", Kind::Int(1, 10_000), "200"),
    inert("vacuum_cost_page_dirty", Kind::Int(0, 10_000), "20"),
    inert("vacuum_cost_page_hit", Kind::Int(0, 10_000), "1"),
    inert("vacuum_cost_page_miss", Kind::Int(0, 10_000), "2"),
    inert("vacuum_failsafe_age", Kind::Int(0, 2_100_000_000), "1600000000"),
    inert("vacuum_freeze_min_age", Kind::Int(0, 1_000_000_000), "50000000"),
    inert("vacuum_freeze_table_age", Kind::Int(0, 2_000_000_000), "150000000"),
    inert("vacuum_multixact_failsafe_age", Kind::Int(0, 2_100_000_000), "1600000000"),
    inert("vacuum_multixact_freeze_min_age", Kind::Int(0, 1_000_000_000), "5000000"),
    inert("vacuum_multixact_freeze_table_age", Kind::Int(0, 2_000_000_000), "150000000"),
    setting("wal_level", Kind::Fixed, "logical"),
    setting("wal_segment_size", Kind::Fixed, "16MB"),
    setting("wal_sender_timeout", Kind::Millis, "1min"),
    inert("wal_skip_threshold", Kind::Memory(1), "2MB"),
    inert("work_mem", Kind::Memory(1), "4MB"),
    setting("xmlbinary", Kind::OneOf(&["base64", "hex"]), "base64"),
    setting("xmloption", Kind::OneOf(&["content", "document"]), "content"),
    setting("zero_damaged_pages", Kind::Only("off"), "off"),
];

fn invalid(def: &SettingDef, value: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for parameter \"{}\": \"{value}\"", def.name),
    )
}

/// The error for a value that PostgreSQL supports and Quorate would ignore.
fn unsupported(def: &SettingDef, value: &str) -> SqlError {
    SqlError::unsupported(format_args!("\"{}\" = \"{value}\"", def.name))
}

fn refused(def: &SettingDef, value: &str, wanted: &str) -> SqlError {
    unsupported(def, value).with_hint(format!("Only \"{wanted}\" is supported."))
}

/// The error for a setting that cannot be set.
pub(crate) fn cannot_be_changed(def: &SettingDef) -> SqlError {
    SqlError::new(
        SqlState::CANT_CHANGE_RUNTIME_PARAM,
        format!("parameter \"{}\" cannot be changed", def.name),
    )
}

impl SettingDef {
    /// Validates the value of a setting that only `ALTER SYSTEM` sets; `None` for other settings.
    pub fn check_for_system(&self, value: &str) -> Option<Result<String, SqlError>> {
        let Kind::System(least, most) = self.kind else { return None };
        Some(Self { kind: Kind::Int(least, most), ..*self }.check(value, self.default))
    }

    /// Validates a new value and returns its display form. `now` is the current value.
    ///
    /// # Errors
    /// `22023` for an invalid value, `0A000` for one that would be ignored.
    pub fn check(&self, value: &str, now: &str) -> Result<String, SqlError> {
        if self.kind == Kind::Role {
            return Ok(value.to_owned());
        }
        // Some drivers send the value as they would write it in SQL.
        let value = value.trim().trim_matches('\'');
        let invalid = || invalid(self, value);
        match self.kind {
            Kind::Name => Ok(cut_name(value).to_owned()),
            Kind::Text if value.len() > TEXT_BYTES_MAX => Err(too_long(self, value)),
            Kind::Text if self.name == RESTRICTED_KINDS && !lists_kinds(value) => Err(invalid()),
            Kind::Text => Ok(value.to_owned()),
            Kind::Fixed | Kind::Limit => Err(cannot_be_changed(self)),
            Kind::System(..) => Err(cannot_be_changed(self).with_hint("ALTER SYSTEM sets it.")),
            Kind::Bool => bool_of(self, value).map(str::to_owned),
            Kind::Only(only) => match value.eq_ignore_ascii_case(only) {
                true => Ok(only.to_owned()),
                false if matches!(only, "on" | "off") && bool_of(self, value)? == only => {
                    Ok(only.to_owned())
                }
                false => Err(refused(self, value, only)),
            },
            Kind::OneOf(values) => Ok(values[one_of(self, values, value)?].to_owned()),
            Kind::Part(values, heeded) => match one_of(self, values, value)? {
                i if i < heeded => Ok(values[i].to_owned()),
                _ => Err(refused(self, value, self.default)),
            },
            Kind::Int(least, most) => {
                let number = number(value).ok_or_else(invalid)?.round_ties_even();
                self.within(number, f64::from(least), f64::from(most), value)
            }
            Kind::Real(least, most) => {
                self.within(number(value).ok_or_else(invalid)?, least, most, value)
            }
            Kind::Millis | Kind::Seconds | Kind::Memory(_) => self.measure(value),
            Kind::Zone => zone(value).map(|zone| zone.name().to_owned()).ok_or_else(invalid),
            Kind::DateStyle => {
                let now = DateStyle::default().changed_by(now).unwrap_or_default();
                let new = now.changed_by(value);
                Ok(new.map_err(|why| invalid().with_detail(why))?.shown().to_owned())
            }
            Kind::Path if value.len() > TEXT_BYTES_MAX => Err(too_long(self, value)),
            Kind::Path => match SearchPath::parse(value) {
                Some(_) => Ok(value.to_owned()),
                None => Err(invalid().with_detail("List syntax is invalid.")),
            },
            Kind::Encoding => encoding(self, value),
            Kind::Locality => match value.parse::<quorate_proto::Locality>() {
                Ok(locality) => Ok(locality.to_string()),
                Err(error) => Err(invalid().with_detail(format!("{error}."))),
            },
            Kind::Locale => match value {
                "" | "C" | "POSIX" | "C.UTF-8" | "C.utf8" => Ok(value.to_owned()),
                // This locale differs from "C" only in the currency sign of `to_char`.
                "en_US" | "en_US.UTF-8" | "en_US.utf8" if self.name != "lc_monetary" => {
                    Ok(value.to_owned())
                }
                _ => Err(refused(self, value, "C")),
            },
            Kind::Words => match Config::named(value) {
                Some(config) => Ok(format!("pg_catalog.{}", config.name())),
                None => Err(unsupported(self, value).with_hint("Name a built-in configuration.")),
            },
            Kind::Role => Ok(value.to_owned()),
        }
    }

    fn within(&self, number: f64, least: f64, most: f64, shown: &str) -> Result<String, SqlError> {
        if (least..=most).contains(&number) {
            return Ok(number.to_string());
        }
        let message = format!(
            "{shown} is outside the valid range for parameter \"{}\" ({least} .. {most})",
            self.name
        );
        Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
    }

    /// Normalizes a quantity to the largest unit in which it is a whole number. The only negative
    /// value is the one that disables a setting.
    fn measure(&self, value: &str) -> Result<String, SqlError> {
        if value == "-1" && self.default == value {
            return Ok(value.to_owned());
        }
        let (units, base): (&[(&str, i64)], i64) = match self.kind {
            Kind::Memory(base) => (BYTES, base << 10),
            Kind::Seconds => (SPANS, 1_000),
            _ => (SPANS, 1),
        };
        let invalid = || {
            let names: Vec<_> = units.iter().rev().map(|(name, _)| format!("\"{name}\"")).collect();
            let (last, before) = names.split_last().expect("there are units");
            let hint =
                format!("Valid units for this parameter are {}, and {last}.", before.join(", "));
            invalid(self, value).with_hint(hint)
        };
        let counted = measured(value, units, base).ok_or_else(invalid)?;
        Ok(spelled(counted * base, units))
    }
}

/// Parses a quantity with one of these units, rounded to a multiple of `base`.
fn measured(value: &str, units: &[(&str, i64)], base: i64) -> Option<i64> {
    let digits = value.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(value.len());
    let count: f64 = value[..digits].parse().ok()?;
    let unit = value[digits..].trim();
    let exact = match unit {
        "" => count,
        "us" if units == SPANS => count / 1000.0 / base as f64,
        _ => {
            let (_, factor) = units.iter().find(|(name, _)| *name == unit)?;
            count * *factor as f64 / base as f64
        }
    };
    let rounded = exact.round();
    (rounded <= f64::from(i32::MAX)).then_some(rounded as i64)
}

/// Units of time in milliseconds, the largest first.
const SPANS: &[(&str, i64)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1)];

/// Units of memory, the largest first, in bytes.
const BYTES: &[(&str, i64)] =
    &[("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10), ("B", 1)];

fn spelled(count: i64, units: &[(&str, i64)]) -> String {
    match units.iter().find(|(_, factor)| count % factor == 0) {
        Some((unit, factor)) if count > 0 => format!("{}{unit}", count / factor),
        _ => count.to_string(),
    }
}

/// Parses a displayed duration into milliseconds.
pub(crate) fn millis(shown: &str) -> Option<u64> {
    measured(shown, SPANS, 1).and_then(|millis| u64::try_from(millis).ok())
}

fn number(value: &str) -> Option<f64> {
    let plain = value.bytes().all(|b| b.is_ascii_digit() || b"+-.eE".contains(&b));
    value.parse().ok().filter(|_| plain)
}

fn bool_of(def: &SettingDef, value: &str) -> Result<&'static str, SqlError> {
    match text::parse_bool(value) {
        Ok(on) => Ok(if on { "on" } else { "off" }),
        Err(_) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("parameter \"{}\" requires a Boolean value", def.name),
        )),
    }
}

/// The index of a value among the allowed ones. `on` and `off` have alternative spellings.
fn one_of(def: &SettingDef, values: &[&str], value: &str) -> Result<usize, SqlError> {
    let find = |value: &str| values.iter().position(|v| v.eq_ignore_ascii_case(value));
    let spelled = match value.to_ascii_lowercase().as_str() {
        "true" | "yes" | "1" => find("on"),
        "false" | "no" | "0" => find("off"),
        _ => find(value),
    };
    spelled.ok_or_else(|| {
        let hint = format!("Available values: {}.", values.join(", "));
        invalid(def, value).with_hint(hint)
    })
}

/// Whether a value is a list of the kinds of relations that can be restricted.
fn lists_kinds(value: &str) -> bool {
    let is_kind = |word: &str| matches!(word.trim().trim_matches('"'), "view" | "foreign-table");
    value.is_empty() || value.to_ascii_lowercase().split(',').all(is_kind)
}

fn too_long(def: &SettingDef, value: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("the value of parameter \"{}\" is too long", def.name),
    )
    .with_detail(format!("It has {} bytes of at most {TEXT_BYTES_MAX}.", value.len()))
}

/// Parses a time zone given by name, in hours, or as an interval east of UTC.
fn zone(value: &str) -> Option<Zone> {
    let Some(span) = value.get(..8).filter(|word| word.eq_ignore_ascii_case("interval")) else {
        return Zone::of_setting(value);
    };
    let span = parse_interval(value[span.len()..].trim().trim_matches('\'')).ok()?;
    (span.months == 0 && span.days == 0).then(|| Zone::fixed(span.micros / SECOND))?
}

fn encoding(def: &SettingDef, value: &str) -> Result<String, SqlError> {
    match TextEncoding::named(value) {
        Some(encoding) => Ok(encoding.name.to_owned()),
        None if TextEncoding::is_lacking(value) => Err(refused(def, value, "UTF8")),
        None => Err(invalid(def, value)),
    }
}

/// The raw number and the unit of a setting, as `pg_settings` shows them.
pub(crate) fn counted(def: &SettingDef, shown: &str) -> (String, Option<&'static str>) {
    let (units, base, unit) = match def.kind {
        Kind::Millis => (SPANS, 1, "ms"),
        Kind::Seconds => (SPANS, 1_000, "s"),
        Kind::Memory(8) => (BYTES, 8 << 10, "8kB"),
        Kind::Memory(base) => (BYTES, base << 10, "kB"),
        _ => return (shown.to_owned(), None),
    };
    let count = measured(shown, units, base).map(|count| count.to_string());
    (count.unwrap_or_else(|| shown.to_owned()), Some(unit))
}

/// The setting of `SET ROLE`.
pub(crate) const ROLE: &str = "role";
/// The startup parameter that confines a session to a role.
pub(crate) const LOAD_AS: &str = "quorate.load_as";
/// The setting of `SET SESSION AUTHORIZATION`.
pub(crate) const SESSION_USER: &str = "session_authorization";

/// The value of `role` that selects the login role.
pub(crate) const NO_ROLE: &str = "none";
