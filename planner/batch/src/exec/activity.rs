//! `pg_stat_activity`, `pg_stat_progress_copy`, `pg_stat_statements`, and the functions that cancel
//! and end sessions, called by way of `session_calls`.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, new_null_array,
};
use datafusion::arrow::datatypes::{DataType, Int32Type, SchemaRef};
use datafusion::common::ScalarValue;
use quorate_catalog::CatalogSnapshot;
use quorate_catalog::roles::{FIRST, role_oid};
use quorate_functions::session::CANCEL;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, Simple};

use super::run::SessionValues;
use crate::error::OrSql as _;
use crate::scalar::from_text;

/// What a session is doing.
#[derive(Debug, Clone, Default)]
pub struct ActivityRow {
    /// The backend process id that the client sees.
    pub pid: i32,
    /// The session's database.
    pub database: String,
    /// The session's user.
    pub user: String,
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
}

/// The sessions of a node, as one of them sees them.
pub trait ActivityAccess: fmt::Debug + Send + Sync {
    /// All sessions of the node.
    fn all(&self) -> Vec<ActivityRow>;

    /// Cancels a session's statement. Returns whether the session exists.
    fn cancel(&self, pid: i32) -> bool;

    /// Terminates a session. Returns whether it exists.
    fn terminate(&self, pid: i32) -> bool;

    /// The statement statistics of the node.
    fn statements(&self) -> Vec<StatementRow>;

    /// Resets the statement statistics.
    fn forget_statements(&self);
}

/// The value of a column.
fn value(row: &ActivityRow, column: &str) -> SqlResult<ScalarValue> {
    let text = |text: &str| ScalarValue::Utf8(Some(text.to_owned()));
    let time = |micros: i64| ScalarValue::TimestampMicrosecond(Some(micros), Some("+00:00".into()));
    Ok(match column {
        "datname" => text(&row.database),
        "pid" => ScalarValue::Int32(Some(row.pid)),
        "usename" => text(&row.user),
        "application_name" => text(&row.application),
        "client_addr" => match row.address {
            Some(address) => from_text(&address.ip().to_string(), PgType::Simple(Simple::Inet))?,
            None => ScalarValue::Null,
        },
        "client_port" => ScalarValue::Int32(row.address.map(|address| i32::from(address.port()))),
        "backend_start" => time(row.begun),
        "xact_start" => row.transaction.map_or(ScalarValue::Null, time),
        "query_start" => row.statement.map_or(ScalarValue::Null, time),
        "state_change" => time(row.changed),
        "state" => text(row.state),
        "query" => text(&row.text),
        "backend_type" => text("client backend"),
        _ => ScalarValue::Null,
    })
}

fn statement_value(row: &StatementRow, column: &str) -> ScalarValue {
    let number = |number: i64| ScalarValue::Int64(Some(number));
    let time = |millis: f64| ScalarValue::Float64(Some(millis));
    match column {
        "toplevel" => ScalarValue::Boolean(Some(true)),
        "queryid" => number(row.id),
        "query" => ScalarValue::Utf8(Some(row.text.to_string())),
        "calls" => number(row.calls),
        "rows" => number(row.rows),
        "total_exec_time" => time(row.total),
        "min_exec_time" => time(row.least),
        "max_exec_time" => time(row.most),
        "mean_exec_time" => time(row.mean),
        "stddev_exec_time" => time(row.deviation),
        _ => ScalarValue::Null,
    }
}

/// The oids of a user and a database.
fn oid_of(session: &SessionValues, user: &str, database: &str, column: &str) -> ScalarValue {
    let Some((catalog, _)) = &session.names else { return ScalarValue::Null };
    let access = catalog.access();
    ScalarValue::UInt32(match column {
        "usesysid" | "userid" => {
            Some(access.role_named(user).map_or(role_oid(FIRST), |role| role.oid()))
        }
        _ => {
            let all = catalog.numbered_databases(&session.database);
            all.into_iter().find(|(_, name)| *name == database).map(|(oid, _)| oid)
        }
    })
}

/// Whether a user is one of a role whose rights the asking session has.
fn is_for(session: &SessionValues, user: &str) -> bool {
    let Some((catalog, _)) = &session.names else { return false };
    let access = catalog.access();
    let other = access.role_named(user).map_or(FIRST, |role| role.id);
    access.has_rights_of(session.role, other)
}

const HIDDEN: &str = "<insufficient privilege>";

/// The rows of `pg_stat_activity`.
pub(super) fn rows(session: &SessionValues, schema: &SchemaRef) -> SqlResult<RecordBatch> {
    let mut rows = session.activity.as_ref().map_or_else(Vec::new, |access| access.all());
    for row in rows.iter_mut().filter(|row| !is_for(session, &row.user)) {
        (row.text, row.address) = (Arc::from(HIDDEN), None);
    }
    batch(&rows, schema, |row, column| match column {
        "usesysid" | "datid" => Ok(oid_of(session, &row.user, &row.database, column)),
        _ => value(row, column),
    })
}

/// The rows of `pg_stat_progress_copy`.
pub(super) fn copies(session: &SessionValues, schema: &SchemaRef) -> SqlResult<RecordBatch> {
    let all = session.activity.iter().flat_map(|access| access.all());
    let rows: Vec<_> = all.filter_map(|row| Some((row.copy?, row))).collect();
    let count = |count: usize| ScalarValue::Int64(i64::try_from(count).ok());
    batch(&rows, schema, |(copy, row), column| {
        Ok(match column {
            "pid" | "datname" => value(row, column)?,
            "datid" => oid_of(session, &row.user, &row.database, column),
            _ if !is_for(session, &row.user) => ScalarValue::Null,
            "relid" => copy.table.into(),
            "command" => copy.command.into(),
            "type" => "PIPE".into(),
            "bytes_processed" => count(copy.bytes),
            "tuples_processed" => count(copy.rows),
            "tuples_excluded" => count(copy.excluded),
            // A client does not report the size of its file.
            _ => count(0),
        })
    })
}

/// The rows of `pg_stat_statements`.
pub(super) fn statements(session: &SessionValues, schema: &SchemaRef) -> SqlResult<RecordBatch> {
    let mut rows = session.activity.as_ref().map_or_else(Vec::new, |access| access.statements());
    for row in rows.iter_mut().filter(|row| !is_for(session, &row.user)) {
        row.text = Arc::from(HIDDEN);
    }
    batch(&rows, schema, |row, column| match column {
        "userid" | "dbid" => Ok(oid_of(session, &row.user, &row.database, column)),
        _ => Ok(statement_value(row, column)),
    })
}

/// What `pg_stat_statements_reset` does.
pub(super) fn reset(
    session: &SessionValues,
    name: &str,
    _args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let is_superuser =
        |(catalog, _): &(Arc<_>, _)| CatalogSnapshot::access(catalog).is_superuser(session.role);
    if !session.names.as_ref().is_some_and(is_superuser) {
        let message = format!("permission denied for function {name}");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    if let Some(access) = &session.activity {
        access.forget_statements();
    }
    Ok(new_null_array(&DataType::Null, rows))
}

fn batch<T>(
    rows: &[T],
    schema: &SchemaRef,
    value: impl Fn(&T, &str) -> SqlResult<ScalarValue>,
) -> SqlResult<RecordBatch> {
    let mut columns = Vec::with_capacity(schema.fields().len());
    for field in schema.fields() {
        let cells = rows.iter().map(|row| match value(row, field.name())? {
            ScalarValue::Null => Ok(ScalarValue::try_from(field.data_type()).or_sql()?),
            value => Ok(value),
        });
        let cells = cells.collect::<SqlResult<Vec<_>>>()?;
        columns.push(match cells.is_empty() {
            true => datafusion::arrow::array::new_empty_array(field.data_type()),
            false => ScalarValue::iter_to_array(cells).or_sql()?,
        });
    }
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

/// Evaluates `pg_cancel_backend` or `pg_terminate_backend` for rows of arguments.
pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let access = session.activity.as_ref();
    let access = access.ok_or_else(|| SqlError::unsupported("ending a session here"))?;
    let pids = args[0].as_primitive::<Int32Type>();
    let done = |row: usize| {
        if pids.is_null(row) {
            return Ok(None);
        }
        let pid = pids.value(row);
        if access.all().iter().any(|own| own.pid == pid && !is_for(session, &own.user)) {
            let message = "must be a member of the role whose process is being terminated or \
                           whose query is being canceled";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        Ok(Some(if name == CANCEL { access.cancel(pid) } else { access.terminate(pid) }))
    };
    let done = (0..rows).map(done).collect::<SqlResult<Vec<_>>>()?;
    Ok(Arc::new(BooleanArray::from(done)))
}
