//! Rows that are added to a table in batches: by `COPY`, and where a table is made of a query. What
//! is too much for the transaction goes to storage that nobody sees yet ([`crate::schema::bulk_load`]).

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use quorate_planner::catalog::{DdlOp, TableId};
use quorate_planner::copy::Copy;
use quorate_planner::copy::plan::CopyIn;
use quorate_planner::dml::foreign::Touched;
use quorate_planner::dml::run::DmlContext;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_planner::parse::Statement;
use quorate_planner::plan::ExecContext;

use super::open::Open;
use super::{Executor, Params, State};
use crate::kvclient::Txn;
use crate::kvclient::buffer::BUFFER_BYTES_MAX;
use crate::kvclient::internal::write_all;
use crate::schema::bulk_load::Load;
use crate::schema::catalog::overtaken;

/// Bytes in the transaction from which on rows go another way.
const BUFFERED_MAX: usize = 16 << 20;
/// The same in a block, which then keeps others from the table until it ends: as late as can be.
const BUFFERED_IN_BLOCK_MAX: usize = BUFFER_BYTES_MAX - (6 << 20);

/// Where rows go.
enum Way {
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
pub struct Adding {
    pub(super) plan: CopyIn,
    copy: Copy,
    touched: Vec<Touched>,
    statement: Statement,
    way: Way,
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

impl Open {
    /// Whether nobody else knows the storage of a table.
    fn has_made_storage(&self, table: TableId) -> bool {
        let storage = |catalog: &quorate_planner::catalog::CatalogSnapshot| {
            catalog.table_by_id(table).map(|table| table.storage_id)
        };
        storage(self.catalog()) != storage(self.pin.catalog())
    }
}

impl Executor {
    /// Begins to add rows, in the open transaction.
    pub(super) fn adding(&self, statement: &Statement, copy: &Copy) -> Result<Adding, SqlError> {
        self.check_copy(copy)?;
        let catalog = self.catalog();
        let planner = self.gateway.planner();
        let plan = self.watched(|| planner.copy_in(copy, &catalog, &self.planner_settings))?;
        plan.tables().try_for_each(|table| self.refuse_while_building(table))?;
        let is_first = match &self.state {
            State::Implicit(open) | State::Block(open) => open.txn.written_bytes() == 0,
            _ => false,
        };
        let (copy, statement) = (copy.clone(), statement.clone());
        let (touched, way) = (vec![], Way::Buffer);
        Ok(Adding { plan, copy, touched, statement, way, is_first, rows: 0 })
    }

    pub(super) fn writing(&self, statement: &Statement) -> Result<DmlContext, SqlError> {
        let ExecContext { txn, params, session, catalog, .. } =
            self.context(statement, Params::new(), false)?;
        Ok(DmlContext::new(txn, params, session, catalog))
    }

    /// Adds rows.
    ///
    /// # Errors
    /// What constraints say; `54000` if they are too many and must go into the transaction.
    pub(super) async fn add(
        &mut self,
        adding: &mut Adding,
        rows: RecordBatch,
    ) -> Result<(), SqlError> {
        let Adding { plan, touched, way, .. } = adding;
        adding.rows += match way {
            Way::Buffer | Way::Block | Way::BufferOnly => {
                let context = self.writing(&adding.statement)?;
                plan.write(rows, &context, touched).await?
            }
            Way::Own | Way::New(..) => {
                // No block: its commit finds keys that are taken, so they are not looked up before.
                let txn = Arc::new(Txn::begin(self.gateway.kv().clone(), false));
                let context = match way {
                    Way::New(_, context) => {
                        let (session, catalog) = (context.session.clone(), context.catalog.clone());
                        DmlContext::new(txn.clone(), Params::new(), session, catalog)
                    }
                    _ => DmlContext { txn: txn.clone(), ..self.writing(&adding.statement)? },
                };
                let count = plan.write(rows, &context, touched).await?;
                txn.commit_writes().await?;
                count
            }
        };
        let (State::Implicit(open) | State::Block(open)) = &self.state else { return Ok(()) };
        match (&adding.way, open.txn.written_bytes()) {
            (Way::Buffer, BUFFERED_MAX..) => Box::pin(self.find_another_way(adding)).await,
            (Way::Block, BUFFERED_IN_BLOCK_MAX..) => Box::pin(self.take_empty_table(adding)).await,
            _ => Ok(()),
        }
    }

    /// Whether nothing is committed in a span.
    async fn is_empty_now(&self, span: Span) -> Result<bool, SqlError> {
        let (txn, mut left) = (Txn::begin(self.gateway.kv().clone(), true), Some(span));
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
    async fn take_empty_table(&mut self, adding: &mut Adding) -> Result<(), SqlError> {
        let span = adding.plan.span();
        adding.way = Way::BufferOnly;
        let (State::Implicit(open) | State::Block(open)) = &self.state else { return Ok(()) };
        let txn = open.txn.clone();
        if txn.has_changed(&adding.plan.rows_span()) || !self.is_empty_now(span.clone()).await? {
            return Ok(());
        }
        let writes = txn.take_writes(&span);
        self.change_schema(&DdlOp::Load(adding.plan.table())).await?;
        let planner = self.gateway.planner();
        adding.plan = planner.copy_in(&adding.copy, &self.catalog(), &self.planner_settings)?;
        let new = adding.plan.span();
        // Somebody wrote before the table was held.
        if !txn.take_writes(&new).is_empty() {
            return Err(overtaken());
        }
        for write in writes {
            txn.write(moved(write, span.start.len(), &new.start))?;
        }
        self.find_another_way(adding).await
    }

    /// There are more rows than the transaction should hold.
    async fn find_another_way(&mut self, adding: &mut Adding) -> Result<(), SqlError> {
        let (table, span) = (adding.plan.table(), adding.plan.span());
        adding.way = Way::BufferOnly;
        let context = self.writing(&adding.statement)?;
        let alone = matches!(self.state, State::Implicit(_)) && !self.situation.in_list;
        let (State::Implicit(open) | State::Block(open)) = &mut self.state else { return Ok(()) };
        if adding.plan.refers() || !open.savepoints.is_empty() {
            return Ok(());
        }
        if open.has_made_storage(table) {
            let writes = open.txn.take_writes(&span);
            open.filled.push(self.gateway.schema.filled(span.clone()));
            open.txn.reads_now(span);
            write_all(self.gateway.kv(), writes).await?;
            adding.way = Way::Own;
            return Ok(());
        }
        if !alone || !adding.is_first || open.schema.catalog.is_some() {
            adding.way = Way::Block;
            return Ok(());
        }
        let writes = open.txn.take_writes(&span);
        // The barrier would wait for our own transaction.
        if let State::Implicit(open) = std::mem::replace(&mut self.state, State::Idle) {
            open.txn.end();
        }
        let load = self.gateway.schema.begin_load(table, &self.releases).await?;
        let planner = self.gateway.planner();
        adding.plan = planner.copy_in(&adding.copy, &load.done, &self.planner_settings)?;
        let new = adding.plan.span().start;
        let writes = writes.into_iter().map(|write| moved(write, span.start.len(), &new));
        write_all(self.gateway.kv(), writes.collect()).await?;
        let context = DmlContext { catalog: load.done.clone(), ..context };
        adding.way = Way::New(Box::new(load), Box::new(context));
        Ok(())
    }

    /// All rows were added; how many.
    ///
    /// # Errors
    /// `23503` if some refer to none.
    pub(super) async fn added(&mut self, adding: Adding) -> Result<usize, SqlError> {
        match adding.way {
            Way::New(load, _) => {
                let late = load.finish().await?;
                late.iter().for_each(|late| self.note(late));
            }
            _ => {
                let context = self.writing(&adding.statement)?;
                adding.plan.finish(&context, adding.touched).await?;
            }
        }
        Ok(adding.rows)
    }
}
