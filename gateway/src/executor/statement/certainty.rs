//! Gives a running query a certain snapshot before its rows are sent, so that no writer can make it
//! fail afterwards (rule R10).

use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::Statement;
use quorate_planner::plan::Prepared;
use quorate_planner::rows::RowBuffer;

use crate::executor::outcome::Outcome;
use crate::executor::rows::{Params, RowSource};
use crate::executor::transaction::WorkMark;
use crate::executor::{Checkpoint, Executor};

/// What a query needs to start again while none of its rows has been sent.
pub(crate) struct Restart {
    pub(super) plan: Arc<Prepared>,
    pub(super) params: Params,
    pub(super) portions: bool,
    pub(super) checkpoint: Checkpoint,
    pub(super) mark: WorkMark,
}

/// Whether a plan only reads, and so computes its rows as the client takes them.
pub(super) fn is_query(plan: &Prepared) -> bool {
    let locks = plan.locks_rows().is_some() || plan.asks_for_advisory_locks();
    plan.writes_by().is_none() && !locks && !plan.can_nest()
}

impl Executor {
    /// Prepares another attempt at a query that has met a conflict. Returns `false` if a certain
    /// snapshot cannot help it.
    pub(super) async fn restart_with_certainty(&mut self) -> Result<bool, SqlError> {
        let txn = &self.txn.running()?.txn;
        if !txn.may_become_certain() {
            return Ok(false);
        }
        txn.prepare_certain_snapshot().await?;
        self.txn.start_again_certain();
        Ok(true)
    }

    /// Takes what restarts the query that has just returned these rows, if it can be restarted.
    pub(crate) fn take_restart(&mut self, rows: &mut RowSource) -> Option<Restart> {
        self.restart.take().filter(|_| std::mem::take(&mut rows.has_restart))
    }

    /// Makes sure that no writer can make the rest of a query fail, or restarts one that
    /// `has_conflict` already. Returns `true` if `rows` begin anew.
    ///
    /// # Errors
    /// Any error of the query.
    pub(crate) async fn make_certain(
        &mut self,
        (statement, restart): (&Statement, Restart),
        rows: &mut RowSource,
        has_conflict: bool,
    ) -> Result<bool, SqlError> {
        let Restart { plan, params, portions, checkpoint, mark } = restart;
        let txn = self.txn.running()?.txn.clone();
        let reads_tables = !plan.demands.relations.is_empty() || plan.may_call_routines();
        if !reads_tables || !txn.may_become_certain() {
            return Ok(false);
        }
        let is_exhausted = if has_conflict {
            None
        } else if portions && rows.calls_routines() {
            // A routine must see the settings of its own portion, so no row is computed ahead.
            Some(Ok(false))
        } else {
            Some(rows.is_exhausted().await)
        };
        if self.has_changed_slots(&checkpoint) || !self.can_return_to(&checkpoint) {
            return is_exhausted.transpose().map(|_| false);
        }
        match is_exhausted {
            Some(Ok(true)) => return Ok(false),
            Some(Ok(false)) => {
                if txn.make_certain().await? {
                    return Ok(false);
                }
            }
            Some(Err(error)) if error.sqlstate != SqlState::SERIALIZATION_FAILURE => {
                return Err(error);
            }
            Some(Err(_)) | None => txn.prepare_certain_snapshot().await?,
        }
        // This ends the scans of the first attempt.
        *rows = RowSource::new(rows.columns.clone(), RowBuffer::default());
        self.txn.running()?.roll_back(mark);
        self.return_to(&checkpoint);
        self.txn.start_again_certain();
        match self.make_attempts(statement, &plan, params, portions, false).await? {
            Outcome::Rows(again) => *rows = again,
            _ => return Err(SqlError::internal("a query has returned no rows")),
        }
        self.take_restart(rows);
        // The client has had those of the first attempt.
        self.take_notices();
        Ok(true)
    }
}
