//! Notices and warnings that wait to be sent to the client.

use quorate_planner::error::{SqlError, SqlState};

use super::settings::SessionSettings;

/// A notice or warning for the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// `NOTICE` or `WARNING`
    pub severity: &'static str,
    /// The SQLSTATE.
    pub sqlstate: SqlState,
    /// The message, in one line.
    pub message: String,
}

/// The notices of a session, in the order in which they were raised.
#[derive(Debug, Default)]
pub(crate) struct Notices(Vec<Notice>);

impl Notices {
    pub(super) fn warn(&mut self, sqlstate: SqlState, message: impl Into<String>) {
        self.0.push(Notice { severity: "WARNING", sqlstate, message: message.into() });
    }

    pub(super) fn note(&mut self, notice: &SqlError) {
        let (sqlstate, message) = (notice.sqlstate, notice.message.clone());
        let severity = if sqlstate == SqlState::WARNING { "WARNING" } else { "NOTICE" };
        self.0.push(Notice { severity, sqlstate, message });
    }

    /// Adds a `WARNING` for each text.
    pub(super) fn warn_all(&mut self, warnings: impl IntoIterator<Item = String>) {
        warnings.into_iter().for_each(|text| self.warn(SqlState::WARNING, text));
    }

    /// The number of waiting notices, for [`Self::truncate`].
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Drops all notices after the first `count`.
    pub(super) fn truncate(&mut self, count: usize) {
        self.0.truncate(count);
    }

    /// Removes all notices, and returns those that `client_min_messages` lets through.
    pub(super) fn take(&mut self, settings: &SessionSettings) -> Vec<Notice> {
        let mut notices = std::mem::take(&mut self.0);
        notices.retain(|notice| settings.wants_notice(notice.severity));
        notices
    }
}
