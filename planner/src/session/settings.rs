//! `current_setting` and `set_config`: the settings of a session within SQL.

use std::fmt;
use std::sync::Arc;

use quorate_bind::settings::ReadSettings;
use quorate_bind::tree::SystemTable;
use quorate_catalog::ObjectId;
use quorate_catalog::names::search_path::SearchPath;
use quorate_functions::session::{CLIENT_ENCODING, SET_CONFIG};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::{Rows, SessionValues, rows, text, text_of};

/// The setting that lists the kinds of users' relations that a session refuses to use.
pub const RESTRICTED_KINDS: &str = "restrict_nonsystem_relation_kind";

/// The setting whose value 0 keeps large queries on one core.
pub const PARALLEL_WORKERS: &str = "max_parallel_workers_per_gather";

/// The setting that lets large queries run on other nodes.
pub const DISTRIBUTE_QUERIES: &str = "quorate.distribute_queries";

/// Without it, a search for the nearest vectors is exact.
pub const INDEX_SCANS: &str = "enable_indexscan";

/// Scales the lists that a search in an `hnsw` index reads. Its default is 40.
pub const EF_SEARCH: &str = "hnsw.ef_search";

/// The lists that a search in an `ivfflat` index reads first. With 1, the search chooses.
pub const PROBES: &str = "ivfflat.probes";

/// Whether a valid value of [`RESTRICTED_KINDS`] lists views.
pub fn restricts_views(kinds: &str) -> bool {
    kinds.to_ascii_lowercase().contains("view")
}

/// The settings of a session, as functions read and change them.
pub trait SettingsAccess: fmt::Debug + Send + Sync {
    /// A setting as `SHOW` shows it.
    ///
    /// # Errors
    /// `42704` if there is none of this name.
    fn get(&self, name: &str) -> SqlResult<String>;

    /// Changes a setting for the session, or for the transaction alone. Returns the new value.
    /// `None` resets it.
    ///
    /// # Errors
    /// As for `SET`.
    fn set(&self, name: &str, to: Option<&str>, local: bool, role: ObjectId) -> SqlResult<String>;

    /// Checks that a value in a routine's `SET` clause would have its effect.
    ///
    /// # Errors
    /// `0A000`
    fn check_supported(&self, name: &str, value: &str) -> SqlResult<()>;

    /// What the statement's calls of `set_config` have led to, if there were more than `known`.
    fn configured(&self, known: u64) -> Option<Configured>;

    /// Whether `session_replication_role` is `replica`.
    fn is_replica(&self) -> bool;

    /// All settings, as `pg_settings` shows them in the columns of the same names.
    fn all(&self) -> Vec<SettingRow>;

    /// The cursors that were open when the statement began.
    fn cursors(&self) -> Vec<CursorRow>;

    /// The prepared statements that have names.
    fn prepared(&self) -> Vec<PreparedRow>;
}

/// The settings that decide how routines run, after calls of `set_config`.
#[derive(Debug)]
pub struct Configured {
    /// The number of those calls.
    pub count: u64,
    /// The current role.
    pub role: ObjectId,
    /// `current_user`
    pub user: String,
    /// `session_user`
    pub session_user: String,
    /// `search_path`
    pub path: SearchPath,
    /// How values are read and written as text.
    pub style: quorate_types::FormatSettings,
}

/// A row of `pg_prepared_statements`.
#[derive(Debug, Clone)]
pub struct PreparedRow {
    /// The statement's name.
    pub name: String,
    /// The text that prepared it.
    pub statement: Arc<str>,
    /// When it was prepared, in microseconds since 1970.
    pub prepared_us: i64,
    /// The types of its parameters.
    pub parameters: Vec<quorate_types::PgType>,
    /// The oids that describe them, which may be those of domains.
    pub parameter_oids: Vec<u32>,
    /// Whether `PREPARE` made it, rather than the protocol.
    pub is_from_sql: bool,
}

/// The rows of `pg_prepared_statements`. Executions are not counted.
pub(super) fn prepared(session: &SessionValues, table: &SystemTable) -> Rows {
    let all = session.settings.as_ref().map_or_else(Vec::new, |access| access.prepared());
    rows(&all, table, |row, column| match column {
        "name" => text(&row.name),
        "statement" => text(&row.statement),
        "prepare_time" => Datum::Int(row.prepared_us),
        "parameter_types" => {
            let oids = row.parameter_oids.iter().map(|oid| Datum::Int((*oid).into())).collect();
            quorate_types::array::PgArray::of(oids)
                .to_bytes(quorate_types::PgType::RegType)
                .map_or(Datum::Null, Datum::from)
        }
        "from_sql" => Datum::Bool(row.is_from_sql),
        _ => Datum::Null,
    })
}

/// The rows of `pg_timezone_names`.
pub(super) fn zones(session: &SessionValues, table: &SystemTable) -> Rows {
    use quorate_types::datetime::{Interval, SECOND};
    let all = quorate_types::zone::all_at(session.statement_time_us);
    rows(&all, table, |zone, column| match column {
        "name" => text(zone.name),
        "abbrev" => text(&zone.abbreviation),
        "utc_offset" => {
            Datum::Interval(Interval { months: 0, days: 0, micros: zone.offset_secs * SECOND })
        }
        _ => Datum::Bool(zone.is_daylight_saving),
    })
}

/// A row of `pg_cursors`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CursorRow {
    /// The cursor's name.
    pub name: String,
    /// The statement that declared it.
    pub statement: Arc<str>,
    /// `WITH HOLD`
    pub holds: bool,
    /// `SCROLL`
    pub scrolls: bool,
    /// When it was declared, in microseconds since 1970.
    pub declared_us: i64,
}

/// The rows of `pg_cursors`.
pub(super) fn cursors(session: &SessionValues, table: &SystemTable) -> Rows {
    let all = session.settings.as_ref().map_or_else(Vec::new, |access| access.cursors());
    rows(&all, table, |row, column| match column {
        "name" => text(&row.name),
        "statement" => text(&row.statement),
        "is_holdable" => Datum::Bool(row.holds),
        "is_scrollable" => Datum::Bool(row.scrolls),
        "is_binary" => Datum::Bool(false),
        _ => Datum::Int(row.declared_us),
    })
}

/// A row of `pg_settings`.
#[derive(Debug, Clone, Default)]
pub struct SettingRow {
    /// The setting's name.
    pub name: String,
    /// The setting's value, in `unit` if it has one.
    pub setting: String,
    /// The unit of the value.
    pub unit: Option<&'static str>,
    /// `internal` for those that cannot be set, else `user`.
    pub context: &'static str,
    /// `bool`, `integer`, `real`, `string` or `enum`
    pub vartype: &'static str,
    /// The default value.
    pub boot_val: String,
}

/// The rows of `pg_settings`.
pub(super) fn all(session: &SessionValues, table: &SystemTable) -> Rows {
    let all = session.settings.as_ref().map_or_else(Vec::new, |access| access.all());
    rows(&all, table, |row, column| match column {
        "name" => text(&row.name),
        "setting" | "reset_val" => text(&row.setting),
        "unit" => row.unit.map_or(Datum::Null, text),
        "context" => text(row.context),
        "vartype" => text(row.vartype),
        "boot_val" => text(&row.boot_val),
        "source" => text(if row.setting == row.boot_val { "default" } else { "session" }),
        "category" | "short_desc" => text(""),
        "pending_restart" => Datum::Bool(false),
        _ => Datum::Null,
    })
}

pub(super) fn call(
    session: &SessionValues,
    function: &str,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    if function != SET_CONFIG
        && let Some((name, routines)) = args.first().zip(session.routines.as_ref())
        && let Some(value) = routines.overrides.setting(text_of(name))
    {
        return Ok(text(value));
    }
    let access =
        session.settings.as_ref().ok_or_else(|| SqlError::unsupported("a setting here"))?;
    let is_on = |place: usize| args.get(place) == Some(&Datum::Bool(true));
    let value = match function {
        CLIENT_ENCODING => access.get("client_encoding"),
        SET_CONFIG if args[0].is_null() => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"))
        }
        SET_CONFIG => {
            let name = text_of(&args[0]);
            session.context.restriction.check_setting(name)?;
            session
                .routines
                .iter()
                .try_for_each(|routines| routines.overrides.check_change(name))?;
            let to = (!args[1].is_null()).then(|| text_of(&args[1]));
            access.set(name, to, is_on(2), session.context.role)
        }
        _ => {
            let name = text_of(&args[0]);
            ReadSettings::named(name).note();
            match access.get(name) {
                Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT && is_on(1) => {
                    return Ok(Datum::Null);
                }
                other => other,
            }
        }
    };
    value.map(Datum::from)
}
