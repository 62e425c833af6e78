//! Inserts batches of rows, for `COPY` and for tables created from a query.

use std::sync::Arc;

use quorate_planner::copy::plan::CopyIn;
use quorate_planner::error::SqlError;
use quorate_planner::parse::copy::Copy;
use quorate_planner::plan::Settings;
use quorate_planner::rows::write::Events;
use quorate_planner::rows::{Encoded, Encoder, RowBuffer, Run, supervised};
use quorate_planner::session::nested::Admit as _;

use crate::executor::Executor;
use crate::executor::transaction::Open;

/// A running bulk insert.
pub struct BulkInsert {
    pub(crate) plan: CopyIn,
    events: Events,
    has_begun: bool,
    /// The number of rows inserted so far.
    pub rows: usize,
}

impl BulkInsert {
    /// Plans a bulk insert for the open transaction, and takes its relations. A statement that
    /// `fills` a relation has just created or emptied it, and needs no `INSERT` right.
    pub(crate) async fn plan(
        executor: &mut Executor,
        copy: &Copy,
        text: &Arc<str>,
        fills: bool,
    ) -> Result<CopyIn, SqlError> {
        let options = Settings { fills, ..executor.planner_settings.clone() };
        loop {
            executor.txn.catch_up();
            if !fills {
                executor.privileges().check_copy(copy)?;
            }
            let catalog = executor.txn.catalog();
            let planner = executor.gateway.planner();
            let plan = executor.client.watched(|| planner.copy_in(copy, &catalog, &options))?;
            if executor.txn.enter(&plan.relations(&catalog), (&executor.settings, text)).await? {
                return Ok(plan);
            }
        }
    }

    /// Starts a bulk insert in the open transaction.
    pub(crate) fn begin(executor: &Executor, plan: CopyIn) -> Result<Self, SqlError> {
        let demands = plan.demands();
        let Open { txn, schema, .. } = executor.txn.running()?;
        let mut admission = executor.admission();
        if demands.tables.iter().all(|id| schema.view.base.catalog.table_by_id(*id).is_none()) {
            admission.restrictions = executor.restrictions_on_new_table();
        }
        admission.admit(&demands, &**txn)?;
        Ok(Self { plan, events: Events::default(), has_begun: false, rows: 0 })
    }

    /// Inserts a batch of rows.
    ///
    /// # Errors
    /// Constraint violations.
    pub(crate) async fn add(
        &mut self,
        executor: &mut Executor,
        rows: RowBuffer,
    ) -> Result<(), SqlError> {
        self.begin_statement(executor).await?;
        let insert = self.plan.executable();
        let write = |run| insert.insert(run, rows);
        let added = executor.with_routines(&self.plan.demands(), write).await?;
        self.note(added)
    }

    /// An encoder for the next batch, if that can be encoded before the earlier ones are written.
    pub(super) async fn encoder(
        &self,
        executor: &mut Executor,
        rows: usize,
    ) -> Result<Option<Encoder>, SqlError> {
        if !self.plan.has_independent_rows() {
            return Ok(None);
        }
        let encoder = async |run| self.plan.executable().encoder(run, rows);
        executor.with_routines(&self.plan.demands(), encoder).await.map(Some)
    }

    /// Like [`Self::add`], for what an encoder has made.
    pub(super) async fn add_encoded(
        &mut self,
        executor: &mut Executor,
        rows: Encoded,
    ) -> Result<(), SqlError> {
        let write = async |run: Run| rows.write(&run).await;
        let added = executor.with_routines(&self.plan.demands(), write).await?;
        self.note(added)
    }

    /// The number of rows that were left out because of a domain.
    pub(super) fn skipped_rows(&self) -> usize {
        self.events.skipped_rows
    }

    fn note(&mut self, (rows, events): (u64, Events)) -> Result<(), SqlError> {
        self.rows += usize::try_from(rows).unwrap_or(usize::MAX);
        self.events.append(events)
    }

    /// Fires the statement's `BEFORE` triggers, unless that has been done.
    async fn begin_statement(&mut self, executor: &mut Executor) -> Result<(), SqlError> {
        if std::mem::replace(&mut self.has_begun, true) || !self.plan.calls_routines() {
            return Ok(());
        }
        let insert = self.plan.executable();
        executor
            .with_routines(&self.plan.demands(), async |run| {
                supervised(&*run.session, insert.begin_statement(&run)).await
            })
            .await
    }

    /// Finishes the insert and returns the number of rows.
    ///
    /// # Errors
    /// `23503` if a row violates a foreign key.
    pub(crate) async fn finish(mut self, executor: &mut Executor) -> Result<usize, SqlError> {
        self.begin_statement(executor).await?;
        let insert = self.plan.executable();
        let events = self.events;
        let check =
            async |run: Run| supervised(&*run.session, insert.end_statement(events, &run)).await;
        executor.with_routines(&self.plan.demands(), check).await?;
        Ok(self.rows)
    }
}
