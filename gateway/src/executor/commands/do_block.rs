//! `DO`: runs several statements in one transaction. A block with exception handlers rolls back
//! only its own work after an error.

use futures::future::BoxFuture;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{DoBlock, Step};

use crate::executor::outcome::{Outcome, tag};
use crate::executor::transaction::State;
use crate::executor::{Executor, Situation};

/// The internal savepoint. The trailing space keeps it apart from users' savepoints.
const MARK: &str = "do ";

/// Whether a handler's condition matches an error. `None` is `OTHERS`, and a code that ends in
/// `000` stands for its class.
fn catches(condition: Option<SqlState>, error: SqlState) -> bool {
    match &condition {
        Some(condition) => {
            let code = condition.code();
            error.code().starts_with(code.strip_suffix("000").unwrap_or(code))
        }
        None => error != SqlState::QUERY_CANCELED,
    }
}

impl Executor {
    /// Runs a `DO` block.
    pub(crate) async fn do_block(&mut self, block: &DoBlock) -> Result<Outcome, SqlError> {
        if matches!(self.txn.state, State::Idle) {
            self.begin_implicit();
        }
        // Only a transaction block has savepoints, and reports a duplicate key before its commit.
        self.txn.running()?.txn.becomes_block();
        let implicit = matches!(self.txn.state, State::Implicit(_));
        self.txn.state = match std::mem::replace(&mut self.txn.state, State::Idle) {
            State::Implicit(open) => State::Block(open),
            other => other,
        };
        self.txn.is_block_implicit |= implicit;
        let done = self.carry_out(block).await;
        if implicit {
            self.txn.leave_implicit_block();
        }
        done.map(|()| tag("DO"))
    }

    async fn carry_out(&mut self, block: &DoBlock) -> Result<(), SqlError> {
        if block.handlers.is_empty() {
            return self.steps(&block.steps).await;
        }
        self.txn.savepoint(&self.settings, MARK)?;
        let done = self.steps(&block.steps).await;
        let handler = done.as_ref().err().and_then(|error| {
            let catches = |condition: &Option<SqlState>| catches(*condition, error.sqlstate);
            block.handlers.iter().find(|handler| handler.states.iter().any(catches))
        });
        if let Some(handler) = handler {
            let is_block_implicit = std::mem::take(&mut self.txn.is_block_implicit);
            self.fail();
            self.txn.is_block_implicit = is_block_implicit;
            self.rollback_to(MARK)?;
            self.txn.release(MARK)?;
            return self.steps(&handler.steps).await;
        }
        done?;
        self.txn.release(MARK)
    }

    fn steps<'a>(&'a mut self, steps: &'a [Step]) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            for step in steps {
                match step {
                    Step::Run(text) => drop(self.rows_of(text).await?),
                    Step::If(arms) => {
                        for (condition, steps) in arms {
                            let sql = format!("SELECT ({condition})::boolean");
                            if self.rows_of(&sql).await?.as_deref() == Some("t") {
                                self.steps(steps).await?;
                                break;
                            }
                        }
                    }
                    Step::Raise(state, text) => {
                        let raised = SqlError::new(*state, text.clone());
                        match *state {
                            SqlState::SUCCESSFUL_COMPLETION | SqlState::WARNING => {
                                self.notices.note(&raised)
                            }
                            _ => return Err(raised),
                        }
                    }
                }
            }
            Ok(())
        })
    }

    /// Runs SQL to completion, and returns the first value of the last row.
    async fn rows_of(&mut self, text: &str) -> Result<Option<String>, SqlError> {
        let mut last = None;
        for statement in self.split(text)? {
            let prepared = self.prepare(statement, &[]).await?;
            let situation = Situation { in_list: true, ..Situation::default() };
            let outcome = self.run(&prepared, Vec::new(), situation).await?;
            if let Outcome::Rows(mut rows) | Outcome::Command { rows: Some(mut rows), .. } = outcome
            {
                while rows.next().await? {
                    last = rows.texts()?.into_iter().next().flatten();
                }
            }
        }
        Ok(last)
    }
}
