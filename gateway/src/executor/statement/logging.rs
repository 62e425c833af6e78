//! `log_statement`: writes a client's statements to the node's log, without their values.

use quorate_planner::parse::{StatementKind, reports};
use quorate_planner::syntax::fingerprint::without_values_or_comments;

use super::prepared::PreparedStatement;
use crate::executor::Executor;
use crate::executor::settings::Logged;

impl Logged {
    /// The first value that includes a statement.
    fn of(prepared: &PreparedStatement) -> Self {
        let writes = prepared.plan.as_ref().is_some_and(|plan| plan.demands.command.is_some());
        match prepared.kind() {
            StatementKind::Ddl(op) if op.tag().starts_with("TRUNCATE") => Self::Changes,
            StatementKind::Ddl(_) => Self::Definitions,
            StatementKind::Backup(_)
            | StatementKind::Schedule(_)
            | StatementKind::Subscription(_)
                if reports::columns(prepared.kind()).is_none() =>
            {
                Self::Definitions
            }
            StatementKind::Copy(copy) if copy.from => Self::Changes,
            _ if writes => Self::Changes,
            _ => Self::All,
        }
    }
}

impl Executor {
    /// Logs a statement that is about to run, if the setting asks for it.
    pub(super) fn log_statement(&self, prepared: &PreparedStatement) {
        let wanted = self.settings.cached().logged;
        let is_from_client = self.nesting.depth == 0 && !self.client.is_internal;
        if wanted != Logged::Nothing && is_from_client && Logged::of(prepared) <= wanted {
            let user = self.client.user.as_str();
            let database = self.client.database.as_str();
            let text = without_values_or_comments(&prepared.statement.text);
            // By default, the log has nothing below this level.
            tracing::warn!(user, database, text, "statement");
        }
    }
}
