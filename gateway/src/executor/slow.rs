//! How long statements have taken: figures, `pg_stat_statements`, and the log of slow ones.

use std::time::Duration;

use quorate_planner::syntax::fingerprint::without_values;

use super::Executor;

impl Executor {
    /// The last statement has taken so long, and has given or changed so many rows.
    pub(super) fn measure(&mut self, took: Duration, rows: usize) {
        self.gateway.measured.statements.note(took);
        let Some((text, fingerprint)) = self.running.take() else { return };
        let (user, database) = (self.user.as_str(), self.database.as_str());
        let statements = &self.gateway.cancels.statements;
        statements.note((user, database), (&text, &fingerprint), took, rows);
        if self.settings.cached().log_after.is_some_and(|limit| took >= limit) {
            let took_ms = took.as_millis();
            tracing::warn!(took_ms, rows, user, database, text = without_values(&text), "slow");
        }
    }
}
