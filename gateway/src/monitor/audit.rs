//! The audit log: a line of JSON for each login, each statement that changes definitions, rights or
//! the cluster or that interrupts a session, and each one that was denied.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::session::activity::AuditAccess;
use quorate_planner::syntax::fingerprint::without_values;
use quorate_proto::Timestamp;
use quorate_proto::threads::blocking;

use super::activity::Activity;

/// The most characters of a name or a statement that are logged.
const SHOWN_MAX: usize = 4_096;

/// The audit log of this process.
static PATH: OnceLock<PathBuf> = OnceLock::new();

/// An audited event.
#[derive(Debug, Clone, Copy)]
pub struct Event<'a> {
    /// The role that the client logged in as.
    pub user: &'a str,
    /// The role that the session acts as.
    pub role: &'a str,
    /// The session's database.
    pub database: &'a str,
    /// The client's address.
    pub from: Option<SocketAddr>,
    /// The statement; `None` for a login.
    pub statement: Option<&'a str>,
    /// The error, if the action failed.
    pub error: Option<&'a SqlError>,
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

/// Appends all further events to this file. The file is opened for each event, so it can be
/// rotated.
///
/// # Errors
/// The file cannot be written.
pub fn write_to(path: &Path) -> io::Result<()> {
    open(path)?;
    PATH.get_or_init(|| path.to_owned());
    Ok(())
}

impl Event<'_> {
    /// Appends the event to the log, if there is one. Error messages are omitted because they quote
    /// values.
    pub fn record(&self, now: Timestamp) {
        let Some(path) = PATH.get() else { return };
        let cut = |text: &str| text.chars().take(SHOWN_MAX).collect::<String>();
        let is_denial = |error: &SqlError| {
            self.statement.is_none() || error.sqlstate == SqlState::INSUFFICIENT_PRIVILEGE
        };
        let time = DateTime::UNIX_EPOCH + now.to_duration();
        let line = serde_json::json!({
            "time": time.to_rfc3339_opts(SecondsFormat::Micros, true),
            "event": if self.statement.is_some() { "statement" } else { "login" },
            "user": cut(self.user),
            "role": cut(self.role),
            "database": cut(self.database),
            "from": self.from,
            "statement": self.statement.map(|text| cut(&without_values(text))),
            "allowed": !self.error.is_some_and(is_denial),
            "sqlstate": self.error.map_or("00000", |error| error.sqlstate.code()),
        });
        let written = blocking(|| open(path)?.write_all(format!("{line}\n").as_bytes()));
        if let Err(error) = written {
            tracing::error!(%error, %line, "the audit log cannot be written");
        }
    }
}

impl AuditAccess for Activity {
    fn audit_statement(&self, role: &str, time_us: i64) {
        let seen = self.row(0);
        let event = Event {
            user: &seen.user,
            role,
            database: &seen.database,
            from: seen.address,
            statement: Some(&seen.text),
            error: None,
        };
        event.record(Timestamp::from_duration(Duration::from_micros(time_us.unsigned_abs())));
    }
}
