//! Replays a block after a conflict or a deadlock, statement by statement, before the client sees
//! the error. If each statement returns the same result as before, the replay is invisible to the
//! client. [`super::retry`] decides whether to try.
//!
//! # Invariants
//! * Each step is logged with a digest of exactly its answers. A result too long to compare, or a
//!   statement that is neither a query nor a write, discards the log.
//! * Nothing is sent during a replay: its results are compared and retracted.

use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::StatementKind;
use quorate_planner::types::Format;
use quorate_txn::injected_bugs::Bug;

use super::output::{Answer, Mark, Output, Tag};
use super::portals::Failure;
use super::retry::{Next, Retry, Scope};
use super::{Session, ends_session};
use crate::executor::{Checkpoint, Outcome, Params, PreparedStatement, Status};

/// The most statements in the log of a block; a longer block is not retried.
const STEPS_MAX: usize = 256;
/// The approximate memory limit for the statements and parameters of a block.
const BYTES_MAX: usize = 1 << 20;
/// The memory per byte of a statement's text, including its tokens.
const BYTES_PER_CHARACTER: usize = 16;
/// The longest result that is compared, in bytes.
const RESULT_BYTES_MAX: usize = 32 << 10;

/// The statements that an open block has run so far.
pub(super) struct ReplayLog {
    /// The session before the first step.
    start: Checkpoint,
    steps: Vec<Step>,
    bytes: usize,
}

impl ReplayLog {
    fn new(start: Checkpoint) -> Self {
        Self { start, steps: Vec::new(), bytes: 0 }
    }

    pub fn mark(&self) -> (usize, usize) {
        (self.steps.len(), self.bytes)
    }

    /// Forgets the statements since a mark, which have been undone.
    pub fn back_to(&mut self, (steps, bytes): (usize, usize)) {
        self.steps.truncate(steps);
        self.bytes = bytes;
    }
}

/// A statement with the digest of its result.
struct Step {
    prepared: Arc<PreparedStatement>,
    params: Params,
    formats: Arc<[Format]>,
    digest: u64,
}

/// The memory of parameters in bytes.
pub(super) fn size_of_params(params: &Params) -> usize {
    params.iter().map(|value| size_of_val(value) + value.length()).sum()
}

fn digest(out: &impl Output, from: Mark) -> Option<u64> {
    out.length_since(from).filter(|length| *length <= RESULT_BYTES_MAX)?;
    out.digest_since(from)
}

impl Session {
    /// Logs a finished statement. `given` is the digest of its rows and tag, and `idle` means that
    /// no transaction was open before it.
    pub(super) fn remember(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        idle: bool,
        params: Params,
        formats: &Arc<[Format]>,
        given: Option<u64>,
    ) {
        let open = self.executor.txn.status() == Status::InTransaction;
        // After a function has changed the session, replayed statements would behave differently.
        let configured = self.executor.take_configured();
        if !open || configured || !self.executor.settings.cached().repeats_transactions {
            self.block = None;
            return;
        }
        match prepared.kind() {
            // Earlier work of an already open transaction is not in the log.
            StatementKind::Begin(_) => {
                self.block = idle.then(|| ReplayLog::new(self.executor.checkpoint()));
            }
            StatementKind::Plan | StatementKind::Execute { .. } => {
                let Some(digest) = given else {
                    self.block = None;
                    return;
                };
                let Some(block) = &mut self.block else { return };
                block.bytes += prepared.text_len() * BYTES_PER_CHARACTER + size_of_params(&params);
                let (prepared, formats) = (prepared.clone(), formats.clone());
                block.steps.push(Step { prepared, params, formats, digest });
                if block.steps.len() > STEPS_MAX || block.bytes > BYTES_MAX {
                    self.block = None;
                }
            }
            StatementKind::Empty | StatementKind::Show(_) | StatementKind::TxnStatus(_) => {}
            // A setting may change a statement's meaning, so it is only allowed before the first
            // step.
            StatementKind::Set(..) | StatementKind::SetTransaction(_)
                if self.block.as_ref().is_some_and(|block| block.steps.is_empty()) =>
            {
                self.block = Some(ReplayLog::new(self.executor.checkpoint()));
            }
            _ => self.block = None,
        }
    }

    /// The digest of a statement's output since a mark, if it can be compared.
    pub(super) fn given(&self, out: &impl Output, from: Mark) -> Option<u64> {
        self.block.as_ref().and_then(|_| digest(out, from))
    }

    /// Handles an error in a block. Returns `Ok` if all earlier statements were replayed and the
    /// failed one should be retried.
    pub(super) async fn replay_block<O: Output>(
        &mut self,
        mut failure: Failure,
        prepared: &Arc<PreparedStatement>,
        before: Mark,
        retry: &mut Retry,
        out: &mut O,
    ) -> Result<(), Failure> {
        let (mut first, mut raised) = (true, Vec::new());
        while self.block.is_some()
            && let Failure::Sql(error) = &failure
        {
            let (unseen, now) = (out.length_since(before).is_some(), self.executor.recorder.now());
            let next = retry.failed(error.sqlstate, Scope::Block, unseen, now);
            let Next::Again { pause, keeps_locks } = next else { break };
            out.back_to(before);
            self.held = None;
            // These are sent only if the statement does not run again.
            raised.extend(self.executor.take_notices());
            if std::mem::take(&mut first) && prepared.decides_transaction() {
                // A COMMIT has no deadline of its own.
                self.restart_deadline();
            }
            if !self.executor.txn.restart_block(keeps_locks) {
                break;
            }
            self.block.iter().for_each(|block| self.executor.return_to(&block.start));
            self.executor.recorder.count_replay();
            let again = match self.pause(pause, out).await {
                Ok(()) => self.run_steps(out).await,
                Err(failure) => Err(failure),
            };
            match again {
                Ok(true) => return Ok(()),
                Err(Failure::Output(error)) => return Err(error.into()),
                Err(Failure::Sql(error)) if replaces(&error) => failure = error.into(),
                // The client gets the first error.
                Ok(false) | Err(Failure::Sql(_)) => break,
            }
        }
        self.block = None;
        raised.iter().try_for_each(|notice| out.put(Answer::Notice(notice)))?;
        if matches!(
            prepared.kind(),
            StatementKind::Commit(_) | StatementKind::PrepareTransaction(_)
        ) {
            // The transaction is over, as after any COMMIT.
            self.executor.abandon_block();
        }
        Err(failure)
    }

    /// Replays the steps of the block. Returns whether each had the same result as before.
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
            self.executor.take_notices();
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
        // As in the first run, only the notices that are raised among the rows are compared.
        self.executor.take_notices();
        let mut sent = 0;
        if let Some(mut rows) = rows {
            let text_format = self.executor.text_format(&rows.columns);
            while rows.next().await? {
                text_format.with(|| out.row(rows.values(), (&rows.columns, &step.formats)))?;
                sent += 1;
                if out.length_since(mark).is_none_or(|length| length > RESULT_BYTES_MAX) {
                    return Ok(());
                }
            }
        }
        self.put_notices(out)?;
        self.executor.statement_ended(sent);
        out.put(Answer::Complete(Tag { command: tag.as_deref(), rows: sent }))?;
        Ok(())
    }
}

/// Whether an error during a replay replaces the original one if no further attempt follows:
/// another conflict, or an error that ends all attempts.
fn replaces(error: &SqlError) -> bool {
    let states =
        [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED, SqlState::QUERY_CANCELED];
    states.contains(&error.sqlstate) || ends_session(error)
}
