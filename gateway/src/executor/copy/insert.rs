//! Inserts batches of rows, for `COPY` and for tables created from a query. Rows that exceed the
//! transaction's buffer go to storage that is not visible yet ([`crate::schema::bulk_load`]).

use std::sync::Arc;

use quorate_kvclient::buffer::BUFFER_BYTES_MAX;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::impact::{is_written_alike, schema_changed};
use quorate_planner::catalog::{CatalogSnapshot, DdlOp, TableDef};
use quorate_planner::copy::Copy;
use quorate_planner::copy::plan::CopyIn;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_planner::rows::write::Events;
use quorate_planner::rows::{RowBuffer, Run, supervised};
use quorate_planner::session::nested::Admit as _;

use crate::executor::Executor;
use crate::executor::transaction::State;
use crate::schema::bulk_load::Load;

/// The buffered size at which rows switch to another target.
const BUFFERED_MAX: usize = 16 << 20;
/// The limit in a block. It is as high as possible, because switching locks other writers out of
/// the table until the block ends.
const BUFFERED_IN_BLOCK_MAX: usize = BUFFER_BYTES_MAX - (6 << 20);

/// The destination of inserted rows.
enum Target {
    /// The transaction's buffer.
    Buffer,
    /// The buffer of a block, until it is nearly full.
    Block,
    /// The transaction's buffer regardless of size, because no other target is possible.
    BufferOnly,
    /// Storage that the block has created.
    Own,
    /// New storage for the table.
    New(Box<Load>, Run),
}

/// A running bulk insert.
pub struct BulkInsert {
    pub(crate) plan: CopyIn,
    copy: Copy,
    events: Events,
    target: Target,
    /// The transaction had no earlier writes.
    is_first: bool,
    has_begun: bool,
    /// The number of rows inserted so far.
    pub rows: usize,
}

/// Moves a write to the same key in another storage.
fn moved(write: WriteOp, from: usize, to: &[u8]) -> WriteOp {
    let key = [to, &write.key[from..]].concat().into();
    WriteOp { key, ..write }
}

impl BulkInsert {
    /// Plans a bulk insert for the open transaction, and takes its relations.
    pub(crate) async fn plan(
        executor: &mut Executor,
        copy: &Copy,
        text: &Arc<str>,
    ) -> Result<CopyIn, SqlError> {
        loop {
            executor.txn.catch_up();
            executor.privileges().check_copy(copy)?;
            let (catalog, planner) = (executor.txn.catalog(), executor.gateway.planner());
            let plan = executor
                .client
                .watched(|| planner.copy_in(copy, &catalog, &executor.planner_settings))?;
            if executor.txn.enter(&plan.relations(&catalog), (&executor.settings, text)).await? {
                return Ok(plan);
            }
        }
    }

    /// Starts a bulk insert in the open transaction.
    pub(crate) fn begin(executor: &Executor, copy: &Copy, plan: CopyIn) -> Result<Self, SqlError> {
        executor.admission().admit(&plan.demands(), &*executor.txn.running()?.txn)?;
        let is_first = match &executor.txn.state {
            State::Implicit(open) | State::Block(open) => open.txn.written_bytes() == 0,
            _ => false,
        };
        let (events, target) = (Events::default(), Target::Buffer);
        Ok(Self { plan, copy: copy.clone(), events, target, is_first, has_begun: false, rows: 0 })
    }

    /// Inserts a batch of rows.
    ///
    /// # Errors
    /// Constraint violations; `54000` if the rows must go into the transaction and exceed its
    /// limit.
    pub(crate) async fn add(
        &mut self,
        executor: &mut Executor,
        rows: RowBuffer,
    ) -> Result<(), SqlError> {
        self.begin_statement(executor).await?;
        let Self { plan, events, target, rows: added, .. } = self;
        *added += match target {
            Target::Buffer | Target::Block | Target::BufferOnly => {
                executor.with_routines(&plan.demands(), |run| plan.write(rows, run, events)).await?
            }
            Target::Own | Target::New(..) => {
                // Not begun as a block: the commit detects duplicate keys, so they are not read
                // first.
                let txn = Arc::new(Txn::begin(executor.gateway.kv().clone(), false));
                let run = match target {
                    Target::New(_, run) => run.clone(),
                    _ => executor.surroundings()?.into_run(),
                };
                let count = plan.write(rows, Run { txn: txn.clone(), ..run }, events).await?;
                txn.commit_writes().await?;
                count
            }
        };
        let (State::Implicit(open) | State::Block(open)) = &executor.txn.state else {
            return Ok(());
        };
        match (&self.target, open.txn.written_bytes()) {
            (Target::Buffer, BUFFERED_MAX..) => Box::pin(self.switch_target(executor)).await,
            (Target::Block, BUFFERED_IN_BLOCK_MAX..) => {
                Box::pin(self.take_empty_table(executor)).await
            }
            _ => Ok(()),
        }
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

    /// Whether nothing is committed in a span.
    async fn is_empty_now(kv: &Arc<KvClient>, span: Span) -> Result<bool, SqlError> {
        let (txn, mut left) = (Txn::begin(kv.clone(), true), Some(span));
        while let Some(span) = left {
            let page =
                txn.scan(ScanRequest { rows_max: Some(1), ..ScanRequest::all(span) }).await?;
            if !page.rows.is_empty() {
                return Ok(false);
            }
            left = page.resume;
        }
        Ok(true)
    }

    /// Gives the table new storage within the block, if its only rows are the block's own. Other
    /// transactions' rows would be copied in their current state, not as the snapshot has them.
    async fn take_empty_table(&mut self, executor: &mut Executor) -> Result<(), SqlError> {
        let span = self.plan.span();
        self.target = Target::BufferOnly;
        let (State::Implicit(open) | State::Block(open)) = &executor.txn.state else {
            return Ok(());
        };
        let txn = open.txn.clone();
        if txn.has_changed(&self.plan.rows_span())
            || !Self::is_empty_now(executor.gateway.kv(), span.clone()).await?
        {
            return Ok(());
        }
        let (writes, load) = (txn.take_writes(&span), DdlOp::Load(self.plan.table()));
        while executor.lock_for(&load, &[], "COPY").await? {}
        executor.change_schema(&load).await?;
        let planner = executor.gateway.planner();
        self.plan =
            planner.copy_in(&self.copy, &executor.txn.catalog(), &executor.planner_settings)?;
        let new = self.plan.span();
        // Another transaction wrote before the table was held.
        if !txn.take_writes(&new).is_empty() {
            return Err(schema_changed());
        }
        for write in writes {
            txn.write(moved(write, span.start.len(), &new.start))?;
        }
        self.switch_target(executor).await
    }

    /// Switches to another target because the transaction's buffer has grown too large.
    async fn switch_target(&mut self, executor: &mut Executor) -> Result<(), SqlError> {
        let (table, span) = (self.plan.table(), self.plan.span());
        self.target = Target::BufferOnly;
        let run = executor.surroundings()?.into_run();
        let alone = matches!(executor.txn.state, State::Implicit(_)) && !executor.situation.in_list;
        let (State::Implicit(open) | State::Block(open)) = &mut executor.txn.state else {
            return Ok(());
        };
        if self.plan.refers() || !open.savepoints.is_empty() {
            return Ok(());
        }
        if open.has_made_storage(table) {
            let writes = open.txn.take_writes(&span);
            open.filled.push(executor.gateway.schema.filled(span.clone()));
            open.txn.reads_now(span);
            write_all(executor.gateway.kv(), writes).await?;
            self.target = Target::Own;
            return Ok(());
        }
        if !alone || !self.is_first || open.schema.has_changes() {
            self.target = Target::Block;
            return Ok(());
        }
        let writes = open.txn.take_writes(&span);
        // The barrier would wait for our own transaction.
        if let State::Implicit(open) = std::mem::replace(&mut executor.txn.state, State::Idle) {
            open.txn.end();
        }
        while executor.lock_for(&DdlOp::Load(table), &[], "COPY").await? {}
        let load = executor.gateway.schema.begin_load(table, &executor.releases).await?;
        // The rows so far were made for the definition before the wait.
        let rules = |catalog: &CatalogSnapshot| {
            let (version, storage_id, storage_since) = Default::default();
            let def = TableDef::clone(catalog.table_by_id(table)?);
            Some(Arc::new(TableDef { version, storage_id, storage_since, ..def }))
        };
        if !rules(&run.catalog)
            .zip(rules(&load.done))
            .is_some_and(|(a, b)| is_written_alike(&a, &b))
        {
            return Err(schema_changed());
        }
        let planner = executor.gateway.planner();
        self.plan = planner.copy_in(&self.copy, &load.done, &executor.planner_settings)?;
        let new = self.plan.span().start;
        let writes = writes.into_iter().map(|write| moved(write, span.start.len(), &new));
        write_all(executor.gateway.kv(), writes.collect()).await?;
        let run = Run { catalog: load.done.clone(), ..run };
        self.target = Target::New(Box::new(load), run);
        Ok(())
    }

    /// Finishes the insert and returns the number of rows.
    ///
    /// # Errors
    /// `23503` if a row violates a foreign key.
    pub(crate) async fn finish(mut self, executor: &mut Executor) -> Result<usize, SqlError> {
        self.begin_statement(executor).await?;
        match self.target {
            Target::New(load, _) => {
                let late = load.finish().await?;
                late.iter().for_each(|late| executor.notices.note(late));
            }
            _ => {
                let (insert, events) = (self.plan.executable(), self.events);
                let check = async |run: Run| {
                    supervised(&*run.session, insert.end_statement(events, &run)).await
                };
                executor.with_routines(&self.plan.demands(), check).await?;
            }
        }
        Ok(self.rows)
    }
}
