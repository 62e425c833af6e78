//! The settings that every statement reads, parsed once from their text.

use std::time::Duration;

use quorate_planner::catalog::ObjectId;
use quorate_planner::parse::IsolationLevel;
use quorate_planner::session::settings::{RESTRICTED_KINDS, restricts_views};

use super::SessionSettings;
use super::chosen::{id_in, name_in};
use super::defs::{NO_ROLE, ROLE, SESSION_USER, millis};

/// The parsed settings of a session, valid until a setting changes.
#[derive(Debug)]
pub struct CachedSettings {
    /// Whether the open transaction, or the next, may not write.
    pub read_only: bool,
    /// The level of the open transaction, or of the next.
    pub isolation: IsolationLevel,
    /// Whether a setting names the default level, instead of the built-in one applying.
    pub is_default_level_chosen: bool,
    /// Whether every block gets a snapshot without uncertainty.
    pub has_certain_snapshots: bool,
    /// Whether autocommit statements are retried after a conflict.
    pub repeats_statements: bool,
    /// Whether autocommit statements may run at the leader of their shard key.
    pub forwards_statements: bool,
    /// Whether every statement is forwarded that can be.
    pub rehearses_forwarding: bool,
    /// Whether every statement is restarted once that can be.
    pub rehearses_restarts: bool,
    /// Whether blocks are retried after a conflict.
    pub repeats_transactions: bool,
    /// `quorate.describe_domains`
    pub describes_domains: bool,
    /// `quorate.ctid_output`
    pub ctid_output: CtidOutput,
    /// `force_parallel_mode`
    pub forces_parallel: bool,
    /// `row_security`
    pub row_security: bool,
    /// Whether `restrict_nonsystem_relation_kind` lists views.
    pub restricts_views: bool,
    /// Whether `CREATE FUNCTION` checks the body.
    pub checks_bodies: bool,
    /// Whether the settings are those that every dump begins with: no such check, and no path.
    pub loads_dump: bool,
    /// `standard_conforming_strings`
    pub has_standard_strings: bool,
    /// Whether `session_replication_role` is `replica`.
    pub is_replica: bool,
    /// How long a statement may wait for a lock.
    pub lock_timeout: Option<Duration>,
    /// How long a statement may take.
    pub statement_timeout: Option<Duration>,
    /// How long a session may be idle in a block.
    pub idle_in_block: Option<Duration>,
    /// How long a session may be idle outside a block.
    pub idle: Option<Duration>,
    /// The duration from which a statement is logged as slow.
    pub log_after: Option<Duration>,
    /// `log_statement`
    pub(crate) logged: Logged,
    /// The client's name for itself.
    pub application_name: std::sync::Arc<str>,
    /// The role chosen by `SET ROLE`.
    pub role: Option<String>,
    /// The user chosen by `SET SESSION AUTHORIZATION`.
    pub session_user: Option<String>,
    /// The role that had the name `role` when it was chosen.
    pub role_id: Option<ObjectId>,
    /// The same for `session_user`.
    pub session_user_id: Option<ObjectId>,
}

/// The values of `log_statement`. Each includes the statements of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Logged {
    /// `none`
    Nothing,
    /// `ddl`
    Definitions,
    /// `mod`
    Changes,
    /// `all`
    All,
}

impl Logged {
    fn named(value: &str) -> Self {
        match value {
            "ddl" => Self::Definitions,
            "mod" => Self::Changes,
            "all" => Self::All,
            _ => Self::Nothing,
        }
    }
}

/// The form of a `ctid` in a result of text format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CtidOutput {
    /// The key and the version.
    #[default]
    Version,
    /// The key alone.
    Key,
    /// A page and an offset.
    Number,
}

impl CachedSettings {
    pub(crate) fn of(settings: &SessionSettings) -> Self {
        let is_on = |name| settings.builtin(name) == "on";
        let span = |shown: &str| millis(shown).map(Duration::from_millis);
        let limit = |name| span(&settings.builtin(name)).filter(|limit| !limit.is_zero());
        let role = settings.builtin(ROLE);
        Self {
            ctid_output: match &*settings.builtin("quorate.ctid_output") {
                "key" => CtidOutput::Key,
                "number" => CtidOutput::Number,
                _ if settings.builtin("application_name").starts_with("postgres_fdw") => {
                    CtidOutput::Number
                }
                _ => CtidOutput::Version,
            },
            describes_domains: is_on("quorate.describe_domains"),
            forces_parallel: settings.builtin("force_parallel_mode") != "off",
            row_security: is_on("row_security"),
            restricts_views: restricts_views(&settings.builtin(RESTRICTED_KINDS)),
            checks_bodies: is_on("check_function_bodies"),
            loads_dump: !is_on("check_function_bodies")
                && matches!(&*settings.builtin("search_path"), "" | "\"\""),
            has_standard_strings: is_on("standard_conforming_strings"),
            is_replica: settings.builtin("session_replication_role") == "replica",
            read_only: is_on("transaction_read_only"),
            isolation: match &*settings.builtin("transaction_isolation") {
                "serializable" => IsolationLevel::Serializable,
                "read committed" | "read uncommitted" => IsolationLevel::ReadCommitted,
                _ => IsolationLevel::RepeatableRead,
            },
            is_default_level_chosen: settings.own_value("default_transaction_isolation").is_some(),
            has_certain_snapshots: is_on("quorate.certain_snapshots"),
            repeats_statements: is_on("quorate.repeat_statements"),
            rehearses_forwarding: settings.builtin("quorate.rehearse") == "forwarding",
            rehearses_restarts: settings.builtin("quorate.rehearse") == "restarts",
            forwards_statements: is_on("quorate.forward_statements"),
            repeats_transactions: is_on("quorate.repeat_transactions"),
            lock_timeout: limit("lock_timeout"),
            statement_timeout: limit("statement_timeout"),
            idle_in_block: limit("idle_in_transaction_session_timeout"),
            idle: limit("idle_session_timeout"),
            logged: Logged::named(&settings.builtin("log_statement")),
            log_after: settings
                .own_value("log_min_duration_statement")
                .and_then(|value| span(value)),
            application_name: settings.builtin("application_name").into(),
            session_user: settings
                .values
                .get(SESSION_USER)
                .filter(|role| {
                    *role != NO_ROLE && settings.at_start.get(SESSION_USER) != Some(role)
                })
                .map(|value| name_in(value).to_owned()),
            role: (role != NO_ROLE).then(|| role.into_owned()),
            role_id: settings.own_value(ROLE).and_then(|value| id_in(value)),
            session_user_id: settings.own_value(SESSION_USER).and_then(|value| id_in(value)),
        }
    }
}
