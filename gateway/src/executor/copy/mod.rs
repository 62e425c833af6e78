//! `COPY TO` and `COPY FROM`.

mod incoming;
mod insert;

pub use incoming::Incoming;
pub(super) use insert::BulkInsert;
use quorate_planner::copy::plan::query_of;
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
    Out(Box<RowSource>, Box<CopyOptions>),
    /// Rows from the client.
    In(Box<Incoming>),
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
        self.situation.is_streamed = true;
        match self.execute(&query, &plan, Params::default(), false).await? {
            Outcome::Rows(rows) => Ok(Copying::Out(Box::new(rows), Box::new(copy.options.clone()))),
            _ => Err(SqlError::unsupported("COPY of another statement than a query")),
        }
    }

    async fn copy_in(&mut self, statement: &Statement, copy: &Copy) -> Result<Copying, SqlError> {
        self.restrictions().check_may_write("COPY FROM")?;
        let plan = BulkInsert::plan(self, copy, &statement.text, false).await?;
        if copy.options.freezes && !self.txn.has_new_storage(plan.table()) {
            let message = "cannot perform COPY FREEZE because the table was not created or \
                           truncated in the current subtransaction";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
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
        Ok(Copying::In(Box::new(Incoming::new(adding, self.settings.style()))))
    }
}
