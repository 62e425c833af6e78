//! `pg_stat_activity`, the progress views, `pg_stat_statements`, and the functions that cancel
//! and end sessions.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_bind::tree::SystemTable;
use quorate_catalog::roles::predefined::READ_ALL_STATS;
use quorate_catalog::roles::{FIRST, role_oid};
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_functions::session::CANCEL;
use quorate_rows::Reply;
use quorate_rows::statistics::usage::Usage;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::notice::Notice;
use quorate_types::text::from_text;
use quorate_types::{PgType, Simple};

use super::coverage::{Coverage, Listing};
use super::locks::LockRow;
use super::{Rows, SessionValues, oid, rows, text};

/// What a session is doing.
#[derive(Debug, Clone, Default)]
pub struct ActivityRow {
    /// The backend process id that the client sees.
    pub pid: i32,
    /// The session's database.
    pub database: String,
    /// The session's user.
    pub user: String,
    /// The role that has logged in, if it is one. Only the session's node knows it.
    pub role: Option<ObjectId>,
    /// `application_name`
    pub application: String,
    /// The client's address.
    pub address: Option<std::net::SocketAddr>,
    /// When the session began. All times here are in microseconds since 1970.
    pub begun: i64,
    /// When the open transaction began.
    pub transaction: Option<i64>,
    /// When the last statement began.
    pub statement: Option<i64>,
    /// When the state last changed.
    pub changed: i64,
    /// `active`, `idle`, `idle in transaction`, …
    pub state: &'static str,
    /// The text of the last statement.
    pub text: Arc<str>,
    /// The `COPY` that the session is running.
    pub copy: Option<CopyProgress>,
    /// The id by which the owners of locks name the session.
    pub lock_session: u64,
    /// PostgreSQL's wait event for the lock that the session waits for.
    pub awaited_lock: Option<&'static str>,
}

/// How far a `COPY` has come.
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyProgress {
    /// `COPY FROM` or `COPY TO`
    pub command: &'static str,
    /// The oid of the table; for a query, of the table that its first column is from, or 0.
    pub table: u32,
    /// Bytes that were read or written.
    pub bytes: usize,
    /// Rows that were copied.
    pub rows: usize,
    /// Rows that the `WHERE` clause excluded.
    pub excluded: usize,
}

/// How far the build of an index has come.
#[derive(Debug, Clone, Default)]
pub struct IndexProgress {
    /// The [`ActivityRow::lock_session`] of the session that waits for it.
    pub session: u64,
    /// `CREATE INDEX` or `REINDEX`
    pub command: &'static str,
    /// The oid of the table.
    pub table: u32,
    /// The oid of the index.
    pub index: u32,
    /// What the build does now.
    pub phase: String,
    /// The rows that it has read.
    pub rows: u64,
}

/// Statistics of statements that differ only in their values.
#[derive(Debug, Clone, Default)]
pub struct StatementRow {
    /// The user who ran the statements.
    pub user: String,
    /// The database in which they ran.
    pub database: String,
    /// An id derived from the text.
    pub id: i64,
    /// The text without the values.
    pub text: Arc<str>,
    /// The number of executions.
    pub calls: i64,
    /// Rows returned or changed.
    pub rows: i64,
    /// The total execution time, in milliseconds.
    pub total: f64,
    /// The shortest execution time, in milliseconds.
    pub least: f64,
    /// The longest execution time, in milliseconds.
    pub most: f64,
    /// The mean execution time, in milliseconds.
    pub mean: f64,
    /// The standard deviation of the execution time, in milliseconds.
    pub deviation: f64,
    /// The transactions in which they wrote, and that committed in several ranges.
    pub commits_in_ranges: i64,
    /// How those could commit in one.
    pub advice: Option<Arc<quorate_catalog::sharding::advice::Advice>>,
}

/// The audit log, as one session writes to it.
pub trait AuditAccess: fmt::Debug + Send + Sync {
    /// Records the running statement, which has acted as this role at this time.
    fn audit_statement(&self, role: &str, time_us: i64);
}

/// The sessions of the cluster, as one of them sees them. A node whose process has ended, or that
/// is fenced off, has none.
pub trait ActivityAccess: fmt::Debug + Send + Sync {
    /// The sessions of this node.
    fn local(&self) -> Vec<ActivityRow>;

    /// The index builds of this node.
    fn index_builds(&self) -> Vec<IndexProgress>;

    /// All sessions, with their waits.
    fn all(&self, coverage: Coverage) -> BoxFuture<'_, Listing<ActivityRow>>;

    /// The user of a session.
    fn user_of(&self, pid: i32) -> BoxFuture<'_, SqlResult<Option<String>>>;

    /// Cancels a session's statement, or ends the session. Returns whether the session exists.
    fn interrupt(&self, pid: i32, terminates: bool) -> BoxFuture<'_, SqlResult<bool>>;

    /// The locks of all sessions.
    fn locks(&self, coverage: Coverage) -> BoxFuture<'_, Listing<LockRow>>;

    /// The prepared transactions of all databases.
    fn prepared(&self) -> BoxFuture<'_, SqlResult<Vec<super::prepared::PreparedRow>>>;

    /// The sessions that a session waits for.
    fn blockers_of(&self, pid: i32, coverage: Coverage) -> BoxFuture<'_, Listing<i32>>;

    /// What the statements of all nodes have done with tables.
    fn table_usage(&self) -> BoxFuture<'_, Usage>;

    /// The catalog of all databases.
    fn whole_catalog(&self) -> Arc<CatalogSnapshot>;

    /// The statement statistics of the node.
    fn statements(&self) -> Vec<StatementRow>;

    /// Resets the statement statistics.
    fn forget_statements(&self);
}

/// The value of a column of `pg_stat_activity`.
fn value(row: &ActivityRow, column: &str) -> Datum<'static> {
    let address = |address: std::net::SocketAddr| {
        from_text(&address.ip().to_string(), PgType::Simple(Simple::Inet)).ok()
    };
    match column {
        "datname" => text(&row.database),
        "pid" => Datum::Int(row.pid.into()),
        "usename" => text(&row.user),
        "application_name" => text(&row.application),
        "client_addr" => row.address.and_then(address).unwrap_or(Datum::Null),
        "client_port" => {
            row.address.map_or(Datum::Null, |address| Datum::Int(address.port().into()))
        }
        "backend_start" => Datum::Int(row.begun),
        "xact_start" => row.transaction.map_or(Datum::Null, Datum::Int),
        "query_start" => row.statement.map_or(Datum::Null, Datum::Int),
        "state_change" => Datum::Int(row.changed),
        "wait_event_type" if row.state != "active" => text("Client"),
        "wait_event" if row.state != "active" => text("ClientRead"),
        "wait_event_type" if row.awaited_lock.is_some() => text("Lock"),
        "wait_event" => row.awaited_lock.map_or(Datum::Null, text),
        "state" => text(row.state),
        "query" => text(&row.text),
        "backend_type" => text("client backend"),
        _ => Datum::Null,
    }
}

/// The oid of a user or of a database.
pub(super) fn oid_of(
    session: &SessionValues,
    user: &str,
    database: &str,
    column: &str,
) -> Datum<'static> {
    let catalog = &session.context.catalog;
    oid(match column {
        "usesysid" | "userid" => {
            Some(catalog.access().role_named(user).map_or(role_oid(FIRST), |role| role.oid()))
        }
        _ => catalog
            .all_databases(&session.database)
            .into_iter()
            .find(|(_, name)| *name == database)
            .map(|(id, _)| id.oid()),
    })
}

/// Whether a role has the privileges of a user's role.
fn is_for(catalog: &CatalogSnapshot, role: ObjectId, user: &str) -> bool {
    let access = catalog.access();
    access.has_rights_of(role, access.role_named(user).map_or(FIRST, |role| role.id))
}

/// Whether the asking session may see what the sessions of a user do.
pub(super) fn is_shown(session: &SessionValues, user: &str) -> bool {
    let stats = READ_ALL_STATS;
    let catalog = &session.context.catalog;
    let role = session.context.role;
    is_for(catalog, role, user) || catalog.access().has_rights_of(role, stats)
}

const HIDDEN: &str = "<insufficient privilege>";

/// The rows of `pg_stat_activity`.
pub(super) async fn sessions(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let Some(access) = &session.activity else { return Ok(Rows::new()) };
    let coverage = Coverage::of(session);
    let mut all = coverage.accept(access.all(coverage).await, session.notices.as_deref())?;
    for row in all.iter_mut().filter(|row| !is_shown(session, &row.user)) {
        (row.text, row.address) = (Arc::from(HIDDEN), None);
    }
    Ok(rows(&all, table, |row, column| match column {
        "backend_start" | "xact_start" | "query_start" | "state_change" | "state"
        | "wait_event_type" | "wait_event"
            if !is_shown(session, &row.user) =>
        {
            Datum::Null
        }
        "usesysid" | "datid" => oid_of(session, &row.user, &row.database, column),
        _ => value(row, column),
    }))
}

/// The rows of `pg_stat_progress_copy`.
pub(super) fn copies(session: &SessionValues, table: &SystemTable) -> Rows {
    let all: Vec<_> = session
        .activity
        .iter()
        .flat_map(|access| access.local())
        .filter_map(|row| Some((row.copy?, row)))
        .collect();
    let count = |count: usize| Datum::Int(i64::try_from(count).unwrap_or(i64::MAX));
    rows(&all, table, |(copy, row), column| match column {
        "pid" | "datname" => value(row, column),
        "datid" => oid_of(session, &row.user, &row.database, column),
        _ if !is_shown(session, &row.user) => Datum::Null,
        "relid" => oid(Some(copy.table)),
        "command" => text(copy.command),
        "type" => text("PIPE"),
        "bytes_processed" => count(copy.bytes),
        "tuples_processed" => count(copy.rows),
        "tuples_excluded" => count(copy.excluded),
        // A client does not report the size of its file.
        _ => count(0),
    })
}

/// The rows of `pg_stat_progress_create_index`.
pub(super) fn index_builds(session: &SessionValues, table: &SystemTable) -> Rows {
    let mut all = Vec::new();
    if let Some(access) = &session.activity {
        let sessions = access.local();
        for build in access.index_builds() {
            let row = sessions.iter().find(|row| row.lock_session == build.session);
            all.extend(row.cloned().map(|row| (build, row)));
        }
    }
    rows(&all, table, |(build, row), column| match column {
        "pid" | "datname" => value(row, column),
        "datid" => oid_of(session, &row.user, &row.database, column),
        _ if !is_shown(session, &row.user) => Datum::Null,
        "relid" => oid(Some(build.table)),
        "index_relid" => oid(Some(build.index)),
        "command" => text(build.command),
        "phase" => text(&build.phase),
        "tuples_done" => Datum::Int(i64::try_from(build.rows).unwrap_or(i64::MAX)),
        _ => Datum::Int(0),
    })
}

/// The rows of `pg_stat_statements`.
pub(super) fn statements(session: &SessionValues, table: &SystemTable) -> Rows {
    let all = session.activity.as_ref().map_or_else(Vec::new, |access| access.statements());
    rows(&all, table, |row, column| match column {
        "userid" | "dbid" => oid_of(session, &row.user, &row.database, column),
        "toplevel" => Datum::Bool(true),
        "queryid" => Datum::Int(row.id),
        "query" => text(if is_shown(session, &row.user) { &row.text } else { HIDDEN }),
        "calls" => Datum::Int(row.calls),
        "rows" => Datum::Int(row.rows),
        "total_exec_time" => Datum::Float8(row.total),
        "min_exec_time" => Datum::Float8(row.least),
        "max_exec_time" => Datum::Float8(row.most),
        "mean_exec_time" => Datum::Float8(row.mean),
        "stddev_exec_time" => Datum::Float8(row.deviation),
        _ => Datum::Null,
    })
}

/// The rows of `pg_shard_advice`.
pub(super) fn advice(session: &SessionValues, table: &SystemTable) -> Rows {
    let mut all = session.activity.as_ref().map_or_else(Vec::new, |access| access.statements());
    all.retain(|row| row.commits_in_ranges > 0 && is_shown(session, &row.user));
    all.sort_by_key(|row| -row.commits_in_ranges);
    let unless_empty = |value: &str| if value.is_empty() { Datum::Null } else { text(value) };
    rows(&all, table, |row, column| match (column, &row.advice) {
        ("datname", _) => text(&row.database),
        ("usename", _) => text(&row.user),
        ("query", _) => text(&row.text),
        ("calls", _) => Datum::Int(row.calls),
        ("commits_in_ranges", _) => Datum::Int(row.commits_in_ranges),
        ("tables", Some(advice)) => unless_empty(&advice.tables),
        ("advice", Some(advice)) => unless_empty(&advice.statements),
        ("remark", Some(advice)) => unless_empty(&advice.remark),
        _ => Datum::Null,
    })
}

/// `pg_stat_statements_reset`
pub(super) fn reset(session: &SessionValues, name: &str) -> SqlResult<Datum<'static>> {
    if !session.names().0.access().is_superuser(session.context.role) {
        return Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied for function {name}"),
        ));
    }
    session.activity.iter().for_each(|access| access.forget_statements());
    Ok(Datum::VOID)
}

fn access_of(session: &SessionValues) -> SqlResult<Arc<dyn ActivityAccess>> {
    session.activity.clone().ok_or_else(|| SqlError::unsupported("another session here"))
}

/// `pg_cancel_backend` or `pg_terminate_backend`
pub(super) fn signal(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> SqlResult<Reply> {
    let access = access_of(session)?;
    let pid = args[0].int()? as i32;
    let terminates = name != CANCEL;
    let catalog = session.names().0.clone();
    let role = session.context.role;
    let notices = session.notices.clone();
    let audit = session.audit.clone();
    let role_name = session.context.user.clone();
    let time_us = session.statement_time_us;
    Ok(Reply::Later(Box::pin(async move {
        let user = access.user_of(pid).await?;
        if user.as_ref().is_some_and(|user| !is_for(&catalog, role, user)) {
            let message = "must be a member of the role whose process is being terminated or \
                           whose query is being canceled";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        // Before the signal, which may end this very statement. A denial is audited as an error.
        if let Some(audit) = audit.filter(|_| user.is_some()) {
            audit.audit_statement(&role_name, time_us);
        }
        let exists = user.is_some() && access.interrupt(pid, terminates).await?;
        if let Some(notices) = notices.filter(|_| !exists) {
            let message = format!("PID {pid} is not a PostgreSQL backend process");
            notices.raise(Notice::warning(SqlState::WARNING, message));
        }
        Ok(Datum::Bool(exists))
    })))
}

/// `pg_blocking_pids`
pub(super) fn blocking_pids(session: &SessionValues, pid: &Datum<'_>) -> SqlResult<Reply> {
    let access = access_of(session)?;
    let pid = pid.int()? as i32;
    let coverage = Coverage::of(session);
    let notices = session.notices.clone();
    Ok(Reply::Later(Box::pin(async move {
        let pids = coverage.accept(access.blockers_of(pid, coverage).await, notices.as_deref())?;
        let pids = pids.into_iter().map(|pid| Datum::Int(pid.into()));
        Ok(PgArray::of(pids.collect()).to_bytes(PgType::Int4)?.into())
    })))
}
