//! Runs a lone query for one primary key, or a short span of them, without a transaction (rule
//! R11).
//!
//! # Invariants
//! * A query that gives up has had no effect. It then runs like any other, and reports its errors
//!   there.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::table_locks::TableLock;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::keyenc::Datum;
use quorate_planner::kv::{ScanPage, ScanRequest};
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::OutColumn;
use quorate_planner::rows::{KeyReads, KeyResult, Supervision};
use quorate_planner::watchdog::Interrupt;

use super::prepared::PreparedStatement;
use crate::Gateway;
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

/// The reads of such a query, which count if its catalog is still the newest afterwards.
struct Alone<'a> {
    gateway: &'a Gateway,
    relations: &'a [TableLock],
    catalog: &'a Arc<CatalogSnapshot>,
}

impl KeyReads for Alone<'_> {
    fn read(&self, keys: &[Bytes], values: &mut Vec<Option<Bytes>>) -> bool {
        let [key] = keys else { return false };
        let Some(value) = self.gateway.kv().read_alone(key, self.relations) else { return false };
        values.push(value);
        self.gateway.catalog().is_valid(self.catalog)
    }

    fn first_page(&self, scan: &ScanRequest) -> Option<ScanPage> {
        let page = self.gateway.kv().scan_alone(scan, self.relations)?;
        self.gateway.catalog().is_valid(self.catalog).then_some(page)
    }
}

impl Executor {
    /// Runs a query by key that is a transaction of its own, if nothing is in its way.
    pub(crate) fn read_by_key(
        &mut self,
        prepared: &PreparedStatement,
        params: &[Datum<'static>],
    ) -> Option<KeyQuery> {
        let statement = &prepared.statement;
        let is_logged = self.settings.cached().logged == Logged::All;
        if is_logged || !self.txn.is_idle() || self.guest.is_some() || !self.releases.is_empty() {
            return None;
        }
        // All that follows uses this catalog, if it is still the newest after the read.
        let newest = self.gateway.catalog().current();
        self.advisory.check().and_then(|()| self.txn.check_database()).ok()?;
        (!self.has_lost_temporary() && !self.advisory.is_in_doubt()).then_some(())?;
        self.adopt_namesake();
        self.update_plan_settings(statement);
        let catalog = self.txn.catalog();
        let plan = self.passed_plan(prepared, &catalog)?;
        let relations = &plan.demands.relations;
        // A reference table is read from its copy.
        let mut tables = relations.iter().filter_map(|(id, _)| catalog.table_by_id(*id));
        tables.all(|table| table.reference.is_none()).then_some(())?;

        let began = self.recorder.now();
        let now_us = self.gateway.kv().clock().physical().to_micros();
        self.client.activity.set_active(&statement.text, now_us);
        let reads = Alone { gateway: &self.gateway, relations, catalog: &newest };
        let interrupt: Arc<dyn Interrupt> = self.client.interrupts.clone();
        let supervision =
            Supervision { interrupt: Some(&interrupt), style: self.settings.style(), now_us };
        let result = plan.read_by_key((params, &statement.lifted), supervision, &reads)?;
        Some(KeyQuery { columns: plan.columns.clone()?, result, began })
    }

    /// Records a query by key whose rows are in the output.
    pub(crate) fn key_query_ended(&mut self, statement: &Statement, query: &KeyQuery, rows: usize) {
        query.result.count();
        self.gateway.metrics.key_reads.fetch_add(1, Ordering::Relaxed);
        let done = (rows, query.result.read());
        self.recorder.key_query((&self.client, &self.settings), (query.began, statement), done);
    }
}
