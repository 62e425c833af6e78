//! What the client receives beside results: notices and changed settings.

use quorate_planner::error::{SqlError, SqlState};

use super::{Executor, Notice};

impl Executor {
    /// Settings that the gateway reports at the start and when they change.
    pub fn reported_settings(&self) -> Vec<(&'static str, String)> {
        self.settings.reported()
    }

    /// Reported settings that changed since the last call.
    pub fn take_reported_settings(&mut self) -> Vec<(String, String)> {
        self.follow_role();
        let changes = self.settings.take_changes();
        if changes.iter().any(|(name, _)| name == "application_name") {
            self.name_application();
        }
        changes
    }

    /// Notices since the last call.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        let mut notices = std::mem::take(&mut self.notices);
        notices.retain(|notice| self.settings.wants_notice(notice.severity));
        notices
    }

    pub(super) fn warn(&mut self, sqlstate: SqlState, message: impl Into<String>) {
        self.notices.push(Notice { severity: "WARNING", sqlstate, message: message.into() });
    }

    pub(super) fn note(&mut self, notice: &SqlError) {
        let (sqlstate, message) = (notice.sqlstate, notice.message.clone());
        let severity = if sqlstate == SqlState::WARNING { "WARNING" } else { "NOTICE" };
        self.notices.push(Notice { severity, sqlstate, message });
    }
}
