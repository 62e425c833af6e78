//! Runs a statement of a block without the steps that it has passed before (rule R12).
//!
//! The *stamp* of a plan is the catalog and the planner's settings, which include the role. Under
//! one stamp, the privileges and the definitions of its tables are checked once. Each execution
//! still locks and pins the tables, so neither savepoints nor other sessions concern the stamp.
//!
//! # Invariants
//! * An attempt that gives up has buffered no write, and the statement goes on like any other.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::kv::KvTxn;
use quorate_planner::parse::Statement;
use quorate_planner::plan::Prepared;
use quorate_planner::rows::Supervision;
use quorate_planner::watchdog::Interrupt;

use super::prepared::PreparedStatement;
use super::run::{outcome_of, same_shape};
use crate::executor::transaction::State;
use crate::executor::transaction::usage::are_ordinary;
use crate::executor::{Executor, Outcome, RowSource};

impl Executor {
    /// The last plan of a statement, if it is the one to run in a catalog and passes its checks.
    /// Whatever fails here is reported by the general path.
    pub(super) fn passed_plan(
        &self,
        prepared: &PreparedStatement,
        catalog: &Arc<CatalogSnapshot>,
    ) -> Option<Arc<Prepared>> {
        let settings = self.settings.cached();
        let rehearses = settings.rehearses_forwarding || settings.rehearses_restarts;
        if rehearses || settings.restricts_views || self.planner_settings.past {
            return None;
        }
        let mut latest = prepared.latest.lock();
        let planned = latest.as_mut().filter(|plan| plan.holds(catalog, &self.planner_settings))?;
        let plan = &planned.plan;
        if settings.read_only && (plan.writes_by().is_some() || plan.locks_rows().is_some()) {
            return None;
        }
        planned.has_passed = planned.has_passed
            || are_ordinary(catalog, &plan.demands.relations)
                && same_shape(prepared.plan.as_ref()?, plan)
                && prepared.has_fields_of(plan)
                && self.admission().check(&plan.demands).is_ok();
        planned.has_passed.then(|| plan.clone())
    }

    /// Such a plan for a client's statement in a block, which has taken its relations.
    pub(super) fn enter_passed_plan(&self, prepared: &PreparedStatement) -> Option<Arc<Prepared>> {
        let (State::Block(open), 0) = (&self.txn.state, self.nesting.depth) else { return None };
        self.passed_plan(prepared, open.catalog()).filter(|plan| self.txn.try_enter(plan))
    }

    /// Makes the first attempt at such a statement, which has begun. `None` leaves it to
    /// [`Self::make_attempts`].
    pub(super) async fn attempt_flat(
        &mut self,
        (statement, plan): (&Statement, &Prepared),
        params: &[Datum<'static>],
        portions: bool,
    ) -> Result<Option<Outcome>, SqlError> {
        let outcome = if plan.reads_by_key() && !self.situation.is_streamed {
            self.read_flat(statement, plan, params)
        } else if plan.writes_flat() && !portions {
            self.write_flat(statement, plan, params).await?
        } else {
            None
        };
        if outcome.is_some() {
            self.txn.running()?.txn.mark_returned();
            self.gateway.metrics.flat.fetch_add(1, Ordering::Relaxed);
        }
        Ok(outcome)
    }

    fn read_flat(
        &mut self,
        statement: &Statement,
        plan: &Prepared,
        params: &[Datum<'static>],
    ) -> Option<Outcome> {
        self.in_use = None;
        let txn = &self.txn.open()?.txn;
        let interrupt: Arc<dyn Interrupt> = self.client.interrupts.clone();
        let style = self.settings.style();
        let now_us = txn.begun_at().to_micros();
        let supervision = Supervision { interrupt: Some(&interrupt), style, now_us };
        let reads: &dyn KvTxn = &**txn;
        let result = plan.read_by_key((params, &statement.lifted), supervision, &reads)?;
        Some(Outcome::Rows(RowSource::new(plan.columns.clone()?, result)))
    }

    /// The statement may wait like any other. It takes its last lock before its first write, so a
    /// restart has only its deferred checks to undo (rule K4).
    async fn write_flat(
        &mut self,
        statement: &Statement,
        plan: &Prepared,
        params: &[Datum<'static>],
    ) -> Result<Option<Outcome>, SqlError> {
        let mark = self.txn.running()?.mark(false);
        let values = self.plain_session_values()?;
        let context = self.context(values, false)?;
        let outcome = match plan.write_flat(context, (params, &statement.lifted)).await {
            Ok(execution) => outcome_of(plan, execution, false).await,
            Err(error) => Err(error),
        };
        if let Err(error) = &outcome {
            self.txn.running()?.roll_back(mark);
            if self.txn.was_overtaken() {
                return Ok(None);
            }
            self.statement_failed(error);
        }
        outcome.map(Some)
    }
}
