//! A block that lost a race or was the victim of a deadlock is run again, statement by statement,
//! before its client learns of it. If each statement gives what the client was given, the client
//! cannot tell. ([`super::retry`] decides whether to try.)
//!
//! # Invariants
//! * A step is remembered with a digest of exactly the answers it gave; one whose result was too
//!   long to compare, and anything that is neither query nor write, ends the remembering.
//! * While steps run again nothing is sent: their results are compared and taken back.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::StatementKind;
use quorate_planner::types::Format;
use quorate_txn::injected_bugs::Bug;

use super::output::{Answer, Mark, Output};
use super::portals::Failure;
use super::retry::{Next, Retry, Scope};
use super::{Session, ends_session};
use crate::executor::{Outcome, Params, PreparedStatement, Status};

/// Statements remembered of a block; of a longer one no more is.
const STEPS_MAX: usize = 256;
/// About how much memory the statements and parameters of a block may hold.
const BYTES_MAX: usize = 1 << 20;
/// What a byte of a statement's text costs with its tokens.
const BYTES_PER_CHARACTER: usize = 16;
/// The longest result that is compared, in bytes.
const RESULT_BYTES_MAX: usize = 32 << 10;

/// What an open block has run so far.
#[derive(Default)]
pub(super) struct ReplayLog {
    steps: Vec<Step>,
    bytes: usize,
}

/// A statement with what it gave.
struct Step {
    prepared: Arc<PreparedStatement>,
    params: Params,
    formats: Vec<Format>,
    digest: u64,
}

/// Bytes that parameters hold.
pub(super) fn size_of_params(params: &Params) -> usize {
    params.iter().map(ScalarValue::size).sum()
}

fn digest(out: &impl Output, from: Mark) -> Option<u64> {
    out.length_since(from).filter(|length| *length <= RESULT_BYTES_MAX)?;
    out.digest_since(from)
}

impl Session {
    /// A statement has run; its rows and its tag are what was put out since `from`. `idle`: no
    /// transaction was open before it.
    pub(super) fn remember(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        idle: bool,
        params: Params,
        formats: &[Format],
        given: Option<u64>,
    ) {
        self.executor.statement_ended(0);
        let open = self.executor.txn.status() == Status::InTransaction;
        // What was run before would mean something else.
        let configured = self.executor.take_configured();
        if !open || configured || !self.executor.settings.cached().repeats_transactions {
            self.block = None;
            return;
        }
        match prepared.kind() {
            // What an open transaction did before is not remembered.
            StatementKind::Begin(_) => self.block = idle.then(ReplayLog::default),
            StatementKind::Plan | StatementKind::Execute { .. } => {
                let Some(digest) = given else {
                    self.block = None;
                    return;
                };
                let Some(block) = &mut self.block else { return };
                block.bytes += prepared.text_len() * BYTES_PER_CHARACTER + size_of_params(&params);
                let (prepared, formats) = (prepared.clone(), formats.to_vec());
                block.steps.push(Step { prepared, params, formats, digest });
                if block.steps.len() > STEPS_MAX || block.bytes > BYTES_MAX {
                    self.block = None;
                }
            }
            StatementKind::Empty | StatementKind::Show(_) | StatementKind::TxnStatus(_) => {}
            // Settings may change what a statement means: they must not come between two.
            StatementKind::Set(..) | StatementKind::SetTransaction(_)
                if self.block.as_ref().is_some_and(|block| block.steps.is_empty()) => {}
            _ => self.block = None,
        }
    }

    /// What a statement has given since a mark, as far as it can be compared.
    pub(super) fn given(&self, out: &impl Output, from: Mark) -> Option<u64> {
        self.block.as_ref().and_then(|_| digest(out, from))
    }

    /// After an error of a statement in a block: `Ok` if all that came before it was run again, and
    /// it shall be, too.
    pub(super) async fn replay_block<O: Output>(
        &mut self,
        mut failure: Failure,
        prepared: &Arc<PreparedStatement>,
        before: Mark,
        retry: &mut Retry,
        out: &mut O,
    ) -> Result<(), Failure> {
        let mut first = true;
        while self.block.is_some()
            && let Failure::Sql(error) = &failure
        {
            let (unseen, now) = (out.length_since(before).is_some(), self.executor.recorder.now());
            let next = retry.failed(error.sqlstate, Scope::Block, unseen, now);
            let Next::Again { pause, keeps_locks } = next else { break };
            out.back_to(before);
            self.held = None;
            if std::mem::take(&mut first) && prepared.decides_transaction() {
                // A COMMIT has no time of its own.
                self.restart_deadline();
            }
            if !self.executor.txn.restart_block(keeps_locks) {
                break;
            }
            self.executor.recorder.count_replay();
            let again = match self.pause(pause, out).await {
                Ok(()) => self.run_steps(out).await,
                Err(failure) => Err(failure),
            };
            match again {
                Ok(true) => return Ok(()),
                Err(Failure::Output(error)) => return Err(error.into()),
                Err(Failure::Sql(error)) if replaces(&error) => failure = error.into(),
                // The client learns of the first error.
                Ok(false) | Err(Failure::Sql(_)) => break,
            }
        }
        self.block = None;
        if matches!(prepared.kind(), StatementKind::Commit(_)) {
            // Its transaction is over, as after any COMMIT.
            self.executor.abandon_block();
        }
        Err(failure)
    }

    /// Runs the steps of the block; whether each gave what it had given.
    async fn run_steps<O: Output>(&mut self, out: &mut O) -> Result<bool, Failure> {
        let Some(block) = self.block.take() else { return Ok(false) };
        let mut same = self
            .executor
            .txn
            .reopen_token(&self.executor.settings)
            .await
            .map(|()| true)
            .map_err(Failure::from);
        if same.is_err() {
            self.block = Some(block);
            return same;
        }
        for step in &block.steps {
            let mark = out.mark();
            self.keeps_deadline = true;
            let ran = self.run_step(step, mark, out).await;
            let given = digest(out, mark);
            out.back_to(mark);
            let equal = given == Some(step.digest) || Bug::ReplayUncompared.is_injected();
            same = ran.map(|()| equal);
            if !matches!(same, Ok(true)) {
                break;
            }
        }
        self.block = Some(block);
        same
    }

    async fn run_step<O: Output>(
        &mut self,
        step: &Step,
        mark: Mark,
        out: &mut O,
    ) -> Result<(), Failure> {
        let (tag, rows) = match self.run(&step.prepared, step.params.clone(), false, out).await? {
            Outcome::Empty => return Ok(()),
            Outcome::Command { tag, rows } => (Some(tag), rows),
            Outcome::Rows(rows) => (None, Some(rows)),
            Outcome::Copy(_) => return Err(SqlError::internal("a COPY is not run again").into()),
        };
        let mut sent = 0;
        if let Some(mut rows) = rows {
            let types = rows.columns.iter().map(|column| column.ty);
            let shapes: Vec<_> = types.zip(step.formats.iter().copied()).collect();
            let text_format = self.executor.text_format(&rows.columns);
            while let Some((batch, row)) = rows.next().await? {
                text_format.with(|| out.row(batch, row, &shapes))?;
                sent += 1;
                if out.length_since(mark).is_none_or(|length| length > RESULT_BYTES_MAX) {
                    return Ok(());
                }
            }
        }
        self.executor.statement_ended(sent);
        out.put(Answer::Complete(tag.unwrap_or_else(|| format!("SELECT {sent}"))))?;
        Ok(())
    }
}

/// Whether an error of the statements before is told instead of the first one, unless another
/// attempt follows: the same again, or what ends all attempts.
fn replaces(error: &SqlError) -> bool {
    let states =
        [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED, SqlState::QUERY_CANCELED];
    states.contains(&error.sqlstate) || ends_session(error)
}
