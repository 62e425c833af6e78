//! Runs a lone query for the row of one primary key without a transaction (rule R11).
//!
//! # Invariants
//! * A query that gives up has had no effect. It then runs like any other, and reports its errors
//!   there.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_planner::catalog::TableDef;
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::OutColumn;
use quorate_planner::rows::{KeyResult, Supervision};
use quorate_planner::watchdog::Interrupt;

use super::prepared::PreparedStatement;
use super::run::same_shape;
use crate::executor::Executor;
use crate::executor::settings::Logged;

/// A query by key that has run, and is not yet recorded.
pub(crate) struct KeyQuery {
    pub columns: Arc<[OutColumn]>,
    pub result: KeyResult,
    began: Duration,
}

impl PreparedStatement {
    /// Whether [`Executor::read_by_key`] is worth a try.
    pub(crate) fn may_read_by_key(&self) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.reads_by_key())
            && matches!(self.statement.kind, StatementKind::Plan)
            && self.args.is_none()
            && self.statement.as_of.is_none()
    }
}

/// Whether a table needs no check but its lock. A reference table is read from its copy.
fn is_ordinary(table: &Arc<TableDef>) -> bool {
    table.check_usable().is_ok() && table.partitioning.is_none() && table.reference.is_none()
}

impl Executor {
    /// Runs a query by key that is a transaction of its own, if nothing is in its way.
    pub(crate) fn read_by_key(
        &mut self,
        prepared: &PreparedStatement,
        params: &[Datum<'static>],
    ) -> Option<KeyQuery> {
        let statement = &prepared.statement;
        let settings = self.settings.cached();
        let is_unusual = settings.rehearses_forwarding
            || settings.rehearses_restarts
            || settings.restricts_views
            || settings.logged == Logged::All;
        if is_unusual || !self.txn.is_idle() || self.guest.is_some() || !self.releases.is_empty() {
            return None;
        }
        // All that follows uses this catalog, if it is still the newest after the read.
        let newest = self.gateway.catalog().current();
        self.advisory.check().and_then(|()| self.txn.check_database()).ok()?;
        (!self.has_lost_temporary() && !self.advisory.is_in_doubt()).then_some(())?;
        self.adopt_namesake();
        self.update_plan_settings(statement);
        let privileges = self.privileges();
        let catalog = &privileges.catalog;
        let plan = self.planner().last_plan(prepared, catalog)?;
        let relations = &plan.demands.relations;
        let may_run = same_shape(prepared.plan.as_ref()?, &plan)
            && prepared.has_fields_of(&plan)
            && relations.iter().filter_map(|(id, _)| catalog.table_by_id(*id)).all(is_ordinary)
            && self.temporary.session.check(&privileges, &plan.demands).is_ok()
            && privileges.check_demands(&plan.demands).is_ok();
        may_run.then_some(())?;

        let kv = self.gateway.kv();
        let store = self.gateway.catalog();
        let began = self.recorder.now();
        let now_us = kv.clock().physical().to_micros();
        self.client.activity.set_active(&statement.text, now_us);
        let read = |key: &Bytes| kv.read_alone(key, relations).filter(|_| store.is_valid(&newest));
        let interrupt: Arc<dyn Interrupt> = self.client.interrupts.clone();
        let supervision =
            Supervision { interrupt: Some(&interrupt), style: self.settings.style(), now_us };
        let result = plan.read_by_key((params, &statement.lifted), supervision, &read)?;
        Some(KeyQuery { columns: plan.columns.clone()?, result, began })
    }

    /// Records a query by key whose result is in the output.
    pub(crate) fn key_query_ended(&mut self, statement: &Statement, query: &KeyQuery) {
        query.result.count();
        self.gateway.metrics.key_reads.fetch_add(1, Ordering::Relaxed);
        let done = (usize::from(query.result.row().is_some()), query.result.keys());
        self.recorder.key_query((&self.client, &self.settings), (query.began, statement), done);
    }
}
