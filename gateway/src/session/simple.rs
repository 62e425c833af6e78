//! The simple query protocol: a text of one or more statements.

use std::sync::Arc;

use quorate_planner::parse::Statement;

use super::output::{Answer, Output, Tag};
use super::portals::Failure;
use super::{Session, counted};
use crate::executor::{Outcome, PreparedStatement};

impl Session {
    pub(super) async fn text<O: Output>(&mut self, text: &str, out: &mut O) -> Result<(), Failure> {
        self.portals.drop_unnamed();
        self.is_text = true;
        let done = self.statements(text, out).await;
        (self.is_text, self.in_list) = (false, false);
        self.end_request(done, out).await
    }

    pub(super) async fn run_all<O: Output>(
        &mut self,
        statements: Vec<Statement>,
        out: &mut O,
    ) -> Result<(), Failure> {
        let last = statements.len().saturating_sub(1);
        for (i, statement) in statements.into_iter().enumerate() {
            if !std::mem::replace(&mut self.keeps_deadline, true) {
                self.restart_deadline();
            }
            let prepared = Box::pin(self.prepare(statement, &[])).await?;
            let (before, mut retry) = (out.mark(), self.retry());
            while let Err(failure) = self.run_one(&prepared, i == last, out).await {
                Box::pin(self.replay_block(failure, &prepared, before, &mut retry, out)).await?;
            }
        }
        self.end_implicit(out).await
    }

    async fn statements<O: Output>(&mut self, text: &str, out: &mut O) -> Result<(), Failure> {
        self.restart_deadline();
        let statements = self.executor.split(text)?;
        // A retry would retract the notices of parsing, and not raise them again.
        self.put_notices(out)?;
        // Parsing counts for the first statement.
        self.keeps_deadline = true;
        self.in_list = statements.len() > 1;
        match self.may_repeat_all(&statements) {
            true => self.text_repeatable(&statements, out).await,
            false => self.run_all(statements, out).await,
        }
    }

    async fn run_one<O: Output>(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        last: bool,
        out: &mut O,
    ) -> Result<(), Failure> {
        let idle = self.executor.txn.is_idle();
        let is_alone = idle && self.is_text && !self.in_list;
        if is_alone && prepared.may_read_by_key() && self.answer_by_key(prepared, &[], None, out) {
            return Ok(());
        }
        let outcome = self.run(prepared, Default::default(), false, out).await?;
        self.put_reports(out)?;
        self.forget_statements();
        let (tag, rows) = match outcome {
            Outcome::Empty => return Ok(out.put(Answer::Empty)?),
            Outcome::Command { tag, rows } => (Some(tag), rows),
            Outcome::Rows(rows) => (None, Some(rows)),
            Outcome::Copy(copying) => (Some(Box::pin(self.copy(copying, out)).await?), None),
        };
        let (mut sent, mut formats) = (0, Arc::default());
        let mut from = out.mark();
        if let Some(mut rows) = rows {
            formats = self.portals.formats(&[], rows.columns.len())?;
            out.put(Answer::Columns(&rows.columns, &formats))?;
            from = out.mark();
            let result = (Some(&prepared.statement), &mut rows);
            sent = self.send_rows(result, &formats, usize::MAX, out).await?.0;
        }
        // The commit does not count towards the statement's duration.
        self.executor.statement_ended(tag.as_deref().map_or(sent, counted));
        if last {
            self.end_implicit(out).await?;
        }
        out.put(Answer::Complete(Tag { command: tag.as_deref(), rows: sent }))?;
        let given = self.given(out, from);
        self.remember(prepared, idle, Default::default(), &formats, given);
        Ok(())
    }
}
