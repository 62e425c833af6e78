//! `COPY`: a query whose rows a client takes as a file, and a file that becomes rows.

use quorate_planner::copy::Copy;
use quorate_planner::copy::options::CopyOptions;
use quorate_planner::copy::plan::query_of;
use quorate_planner::copy::rows::RowMaker;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::exec::activity::CopyProgress;
use quorate_planner::kv::KvTxn as _;
use quorate_planner::parse::{Statement, StatementKind, parse};

use super::adding::Adding;
use super::{Executor, Outcome, Params, RowSource, State};

/// A `COPY` that has begun.
pub enum Copying {
    /// Rows for the client.
    Out(RowSource, Box<CopyOptions>),
    /// Rows from it.
    In(Box<Incoming>),
}

/// Rows that a client sends.
pub struct Incoming {
    adding: Adding,
    maker: RowMaker,
}

impl Incoming {
    /// How many columns they have.
    pub fn width(&self) -> usize {
        self.adding.plan.width()
    }

    /// What their file is like.
    pub fn options(&self) -> &CopyOptions {
        self.adding.plan.options()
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
        if matches!(self.state, State::Idle) {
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
        self.activity.set_copy_progress(Some(CopyProgress {
            command,
            table,
            ..CopyProgress::default()
        }));
        Ok(Outcome::Copy(copying))
    }

    async fn copy_out(&mut self, copy: &Copy) -> Result<Copying, SqlError> {
        let sql = query_of(copy, &self.catalog())?;
        let mut statements = parse(&sql)?;
        let query = match (statements.pop(), statements.is_empty()) {
            (Some(query), true) if query.kind == StatementKind::Plan => query,
            _ => return Err(SqlError::unsupported("COPY of another statement than a query")),
        };
        let plan = self.plan(&query, &[]).await?;
        if plan.writes_by().is_some() {
            return Err(SqlError::unsupported("COPY of a statement that writes"));
        }
        match self.execute(&query, &plan, Params::new(), false).await? {
            Outcome::Rows(rows) => Ok(Copying::Out(rows, Box::new(copy.options.clone()))),
            _ => Err(SqlError::unsupported("COPY of another statement than a query")),
        }
    }

    async fn copy_in(&mut self, statement: &Statement, copy: &Copy) -> Result<Copying, SqlError> {
        self.check_may_write("COPY FROM")?;
        self.use_newest_catalog();
        if let State::Implicit(open) | State::Block(open) = &self.state {
            let (now, costs) = (self.monotonic(), open.txn.costs());
            self.current.statement(now, &statement.text, costs);
            // What the client has sent once it does not send again.
            if !open.txn.locks_before_writing() {
                open.txn.lock_written().await?;
            }
        }
        self.next_statement(&statement.text);
        self.in_use = Some(self.settings_in_use());
        let adding = self.adding(statement, copy)?;
        let maker = adding.plan.rows(self.settings.style())?;
        Ok(Copying::In(Box::new(Incoming { adding, maker })))
    }

    /// Takes bytes of the client's file; `last`: there are no more.
    ///
    /// # Errors
    /// What is wrong with a line, and what constraints say.
    pub async fn copy_rows(
        &mut self,
        copy: &mut Incoming,
        bytes: &[u8],
        last: bool,
    ) -> Result<(), SqlError> {
        copy.maker.push(bytes, last)?;
        self.activity.add_copy_progress(bytes.len(), 0, 0);
        while let Some(rows) = copy.maker.next(last)? {
            let (read, before) = (rows.num_rows(), copy.adding.rows);
            let added = self.add(&mut copy.adding, rows).await;
            added.map_err(|error| error.in_context(copy.maker.of_lines()))?;
            let added = copy.adding.rows - before;
            self.activity.add_copy_progress(0, added, read.saturating_sub(added));
        }
        Ok(())
    }

    /// The file is complete; how many rows it had.
    ///
    /// # Errors
    /// `23503` if some refer to none.
    pub async fn copied(&mut self, copy: Incoming) -> Result<usize, SqlError> {
        if copy.maker.skipped > 0 {
            let rows = copy.maker.skipped;
            let were = if rows == 1 { "row was" } else { "rows were" };
            let message = format!("{rows} {were} skipped due to data type incompatibility");
            self.note(&SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        self.added(copy.adding).await
    }
}
