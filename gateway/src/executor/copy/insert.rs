//! Rows that are added to a table in batches: by `COPY`, and where a table is made of a query. What
//! is too much for the transaction goes to storage that nobody sees yet ([`crate::schema::bulk_load`]).

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use quorate_planner::catalog::DdlOp;
use quorate_planner::copy::Copy;
use quorate_planner::copy::plan::CopyIn;
use quorate_planner::dml::foreign::Touched;
use quorate_planner::dml::run::DmlContext;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_planner::parse::Statement;

use crate::executor::Executor;
use crate::executor::rows::Params;
use crate::executor::transaction::State;
use crate::kvclient::buffer::BUFFER_BYTES_MAX;
use crate::kvclient::internal::write_all;
use crate::kvclient::{KvClient, Txn};
use crate::schema::bulk_load::Load;
use crate::schema::catalog::overtaken;

/// Bytes in the transaction from which on rows go another way.
const BUFFERED_MAX: usize = 16 << 20;
/// The same in a block, which then keeps others from the table until it ends: as late as can be.
const BUFFERED_IN_BLOCK_MAX: usize = BUFFER_BYTES_MAX - (6 << 20);

/// Where rows go.
enum Target {
    /// Into the transaction.
    Buffer,
    /// Into a block, until that is nearly full.
    Block,
    /// Into the transaction, however much it is: there is no other way.
    BufferOnly,
    /// Into storage that the block has made.
    Own,
    /// Into new storage of the table.
    New(Box<Load>, Box<DmlContext>),
}

/// Rows on their way into a table.
pub struct BulkInsert {
    pub(crate) plan: CopyIn,
    copy: Copy,
    touched: Vec<Touched>,
    statement: Statement,
    target: Target,
    /// The transaction had written nothing before.
    is_first: bool,
    /// Rows so far.
    pub rows: usize,
}

/// A write to the same key of other storage.
fn moved(write: WriteOp, from: usize, to: &[u8]) -> WriteOp {
    let key = [to, &write.key[from..]].concat().into();
    WriteOp { key, ..write }
}

impl BulkInsert {
    /// Begins to add rows, in the open transaction.
    pub(crate) fn begin(
        executor: &Executor,
        statement: &Statement,
        copy: &Copy,
    ) -> Result<Self, SqlError> {
        executor.privileges().check_copy(copy)?;
        let catalog = executor.txn.catalog();
        let planner = executor.gateway.planner();
        let plan = executor
            .client
            .watched(|| planner.copy_in(copy, &catalog, &executor.planner_settings))?;
        plan.tables().try_for_each(|table| executor.txn.refuse_while_building(table))?;
        let is_first = match &executor.txn.state {
            State::Implicit(open) | State::Block(open) => open.txn.written_bytes() == 0,
            _ => false,
        };
        let (copy, statement) = (copy.clone(), statement.clone());
        let (touched, target) = (vec![], Target::Buffer);
        Ok(Self { plan, copy, touched, statement, target, is_first, rows: 0 })
    }

    /// Adds rows.
    ///
    /// # Errors
    /// What constraints say; `54000` if they are too many and must go into the transaction.
    pub(crate) async fn add(
        &mut self,
        executor: &mut Executor,
        rows: RecordBatch,
    ) -> Result<(), SqlError> {
        let Self { plan, touched, target, statement, rows: added, .. } = self;
        *added += match target {
            Target::Buffer | Target::Block | Target::BufferOnly => {
                let context = executor.dml_context(statement)?;
                plan.write(rows, &context, touched).await?
            }
            Target::Own | Target::New(..) => {
                // No block: its commit finds keys that are taken, so they are not looked up before.
                let txn = Arc::new(Txn::begin(executor.gateway.kv().clone(), false));
                let context = match target {
                    Target::New(_, context) => {
                        let (session, catalog) = (context.session.clone(), context.catalog.clone());
                        DmlContext::new(txn.clone(), Params::new(), session, catalog)
                    }
                    _ => DmlContext { txn: txn.clone(), ..executor.dml_context(statement)? },
                };
                let count = plan.write(rows, &context, touched).await?;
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

    /// The block gives the table new storage, if it has no rows but the block's own: those of
    /// others would be copied as they are now, not as its snapshot has them.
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
        let writes = txn.take_writes(&span);
        executor.change_schema(&DdlOp::Load(self.plan.table())).await?;
        let planner = executor.gateway.planner();
        self.plan =
            planner.copy_in(&self.copy, &executor.txn.catalog(), &executor.planner_settings)?;
        let new = self.plan.span();
        // Somebody wrote before the table was held.
        if !txn.take_writes(&new).is_empty() {
            return Err(overtaken());
        }
        for write in writes {
            txn.write(moved(write, span.start.len(), &new.start))?;
        }
        self.switch_target(executor).await
    }

    /// There are more rows than the transaction should hold.
    async fn switch_target(&mut self, executor: &mut Executor) -> Result<(), SqlError> {
        let (table, span) = (self.plan.table(), self.plan.span());
        self.target = Target::BufferOnly;
        let context = executor.dml_context(&self.statement)?;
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
        if !alone || !self.is_first || open.schema.catalog.is_some() {
            self.target = Target::Block;
            return Ok(());
        }
        let writes = open.txn.take_writes(&span);
        // The barrier would wait for our own transaction.
        if let State::Implicit(open) = std::mem::replace(&mut executor.txn.state, State::Idle) {
            open.txn.end();
        }
        let load = executor.gateway.schema.begin_load(table, &executor.releases).await?;
        let planner = executor.gateway.planner();
        self.plan = planner.copy_in(&self.copy, &load.done, &executor.planner_settings)?;
        let new = self.plan.span().start;
        let writes = writes.into_iter().map(|write| moved(write, span.start.len(), &new));
        write_all(executor.gateway.kv(), writes.collect()).await?;
        let context = DmlContext { catalog: load.done.clone(), ..context };
        self.target = Target::New(Box::new(load), Box::new(context));
        Ok(())
    }

    /// All rows were added; how many.
    ///
    /// # Errors
    /// `23503` if some refer to none.
    pub(crate) async fn finish(self, executor: &mut Executor) -> Result<usize, SqlError> {
        match self.target {
            Target::New(load, _) => {
                let late = load.finish().await?;
                late.iter().for_each(|late| executor.notices.note(late));
            }
            _ => {
                let context = executor.dml_context(&self.statement)?;
                self.plan.finish(&context, self.touched).await?;
            }
        }
        Ok(self.rows)
    }
}
