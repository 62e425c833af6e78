//! Notices and warnings: messages to the client that do not end a statement.

use crate::error::{SqlError, SqlState};

/// The values of `client_min_messages`, from all messages to errors alone.
pub const MESSAGE_LEVELS: &[&str] =
    &["debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error"];

/// Whether a value of `client_min_messages` lets a message of this severity through.
pub fn is_shown(severity: &str, lowest: &str) -> bool {
    let rank = |name: &str| MESSAGE_LEVELS.iter().position(|of| of.eq_ignore_ascii_case(name));
    severity == "INFO"
        || rank(if severity == "DEBUG" { "debug1" } else { severity }) >= rank(lowest)
}

/// A notice or warning for the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// `NOTICE` or `WARNING`
    pub severity: &'static str,
    /// The SQLSTATE, message, detail, hint and context, as an error has them.
    pub fields: SqlError,
}

impl Notice {
    /// A `WARNING`.
    pub fn warning(sqlstate: SqlState, message: impl Into<String>) -> Self {
        Self { severity: "WARNING", fields: SqlError::new(sqlstate, message) }
    }
}

/// A `WARNING` if the SQLSTATE is that of a warning, and otherwise a `NOTICE`.
impl From<SqlError> for Notice {
    fn from(fields: SqlError) -> Self {
        let severity = if fields.sqlstate == SqlState::WARNING { "WARNING" } else { "NOTICE" };
        Self { severity, fields }
    }
}
