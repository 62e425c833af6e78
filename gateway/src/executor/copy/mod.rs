//! `COPY TO` and `COPY FROM`.

mod insert;

pub(super) use insert::BulkInsert;
use quorate_planner::copy::plan::query_of;
use quorate_planner::copy::rows::RowMaker;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_planner::parse::copy::Copy;
use quorate_planner::parse::copy::options::CopyOptions;
use quorate_planner::parse::{Statement, StatementKind, parse};
use quorate_planner::session::activity::CopyProgress;

use super::Executor;
use super::outcome::Outcome;
use super::rows::{Params, RowSource};
use super::transaction::State;

/// A started `COPY`.
pub enum Copying {
    /// Rows for the client.
    Out(RowSource, Box<CopyOptions>),
    /// Rows from the client.
    In(Box<Incoming>),
}

/// A running `COPY FROM`.
pub struct Incoming {
    adding: BulkInsert,
    maker: RowMaker,
}

impl Incoming {
    /// The number of columns.
    pub fn width(&self) -> usize {
        self.adding.plan.width()
    }

    /// The format of the input.
    pub fn options(&self) -> &CopyOptions {
        self.adding.plan.options()
    }

    /// Parses and inserts a piece of the input. `last` marks the end of the input.
    ///
    /// # Errors
    /// Malformed lines and constraint violations.
    pub async fn push(
        &mut self,
        executor: &mut Executor,
        bytes: &[u8],
        last: bool,
    ) -> Result<(), SqlError> {
        self.maker.push(bytes, last)?;
        executor.client.activity.add_copy_progress(bytes.len(), 0, 0);
        while let Some(rows) = self.maker.next(last)? {
            let read = rows.len();
            let before = self.adding.rows;
            let added = self.adding.add(executor, rows).await;
            added.map_err(|error| error.in_context(self.maker.of_lines()))?;
            let added = self.adding.rows - before;
            executor.client.activity.add_copy_progress(0, added, read.saturating_sub(added));
        }
        Ok(())
    }

    /// Finishes the `COPY` and returns the number of rows.
    ///
    /// # Errors
    /// `23503` if a row violates a foreign key.
    pub async fn finish(self, executor: &mut Executor) -> Result<usize, SqlError> {
        if self.maker.skipped > 0 {
            let rows = self.maker.skipped;
            let were = if rows == 1 { "row was" } else { "rows were" };
            let message = format!("{rows} {were} skipped due to data type incompatibility");
            executor.notices.note(&SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        self.adding.finish(executor).await
    }
}

impl Executor {
    /// Begins a `COPY`.
    pub(super) async fn copy(
        &mut self,
        statement: &Statement,
        copy: &Copy,
    ) -> Result<Outcome, SqlError> {
        self.gateway.check_clock()?;
        self.gateway.ready().await?;
        if matches!(self.txn.state, State::Idle) {
            self.begin_implicit();
        }
        let mut copy = copy.clone();
        let of_client = self.settings.get("client_encoding").ok();
        copy.options.encoding = copy.options.encoding.or_else(|| TextEncoding::named(&of_client?));
        let copying = match copy.from {
            true => self.copy_in(statement, &copy).await?,
            false => self.copy_out(&copy).await?,
        };
        let (command, table) = match &copying {
            Copying::In(rows) => ("COPY FROM", rows.adding.plan.table().oid()),
            Copying::Out(rows, _) => ("COPY TO", rows.columns.first().map_or(0, |c| c.table_oid)),
        };
        self.client.activity.set_copy_progress(Some(CopyProgress {
            command,
            table,
            ..CopyProgress::default()
        }));
        Ok(Outcome::Copy(copying))
    }

    async fn copy_out(&mut self, copy: &Copy) -> Result<Copying, SqlError> {
        let sql = query_of(copy, &self.txn.catalog()).or_else(|_| {
            self.txn.catch_up();
            query_of(copy, &self.txn.catalog())
        })?;
        let mut statements = parse(&sql)?;
        let query = match (statements.pop(), statements.is_empty()) {
            (Some(query), true) if query.kind == StatementKind::Plan => query,
            _ => return Err(SqlError::unsupported("COPY of another statement than a query")),
        };
        let plan = self.plan_to_run(&query).await?;
        if plan.writes_by().is_some() {
            return Err(SqlError::unsupported("COPY of a statement that writes"));
        }
        match self.execute(&query, &plan, Params::new(), false).await? {
            Outcome::Rows(rows) => Ok(Copying::Out(rows, Box::new(copy.options.clone()))),
            _ => Err(SqlError::unsupported("COPY of another statement than a query")),
        }
    }

    async fn copy_in(&mut self, statement: &Statement, copy: &Copy) -> Result<Copying, SqlError> {
        self.restrictions().check_may_write("COPY FROM")?;
        let plan = BulkInsert::plan(self, copy, &statement.text, false).await?;
        if let State::Implicit(open) | State::Block(open) = &self.txn.state {
            self.recorder.begin_copy(statement, &open.txn);
            // Lock the rows: the client does not resend its data, so the statement cannot be
            // retried.
            if !open.txn.locks_before_writing() {
                open.txn.lock_written().await?;
            }
        }
        self.txn.next_statement(&self.settings, &statement.text);
        self.in_use = Some(self.settings_in_use());
        let adding = BulkInsert::begin(self, plan)?;
        let maker = adding.plan.rows(self.settings.style())?;
        Ok(Copying::In(Box::new(Incoming { adding, maker })))
    }
}
