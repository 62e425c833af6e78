//! Retries statements outside a block after a conflict, before the client sees the error.
//! [`super::retry`] decides whether to retry. The failed attempt's answers are retracted.

use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_txn::injected_bugs::Bug;

use super::output::{Mark, Output};
use super::portals::{Bound, Failure};
use super::retry::{Next, Retry, Scope};
use super::{Session, closed};

/// An extended-protocol statement that may have to be retried at `Sync`.
pub(super) struct Replay {
    /// The name of the portal.
    pub name: String,
    /// The inputs of the portal.
    pub bound: Bound,
    /// The output position before the statement.
    pub before: Mark,
    /// The output position after the statement. A retry would lose any later output.
    pub after: Mark,
    /// The attempts so far.
    pub retry: Retry,
}

impl Session {
    /// The retry state of a statement that begins now.
    pub(super) fn retry(&self) -> Retry {
        let executor = &self.executor;
        let mut retry =
            Retry::begin(executor.recorder.now(), executor.settings.cached().statement_timeout);
        retry.checkpoint = executor.txn.is_idle().then(|| executor.checkpoint());
        retry
    }

    /// Whether a statement that starts now is an autocommit statement that may be retried.
    pub(super) fn may_repeat(&self, kind: &StatementKind) -> bool {
        self.is_plain(kind) && self.may_repeat_now()
    }

    /// Whether a statement neither begins nor ends a transaction. The protocol can also prepare a
    /// `COMMIT`, which an `EXECUTE` then runs.
    fn is_plain(&self, kind: &StatementKind) -> bool {
        match kind {
            StatementKind::Plan => true,
            StatementKind::Execute { name, .. } => {
                let named = self.portals.statement(name);
                named.is_some_and(|named| matches!(named.kind(), StatementKind::Plan))
            }
            _ => false,
        }
    }

    /// Like [`Self::may_repeat`], for all statements of a text.
    pub(super) fn may_repeat_all(&self, all: &[Statement]) -> bool {
        let plain = |statement: &Statement| match &statement.kind {
            // A lone schema change already retries its own conflicts.
            StatementKind::Ddl(op) => all.len() > 1 || op.fills().is_some(),
            kind => self.is_plain(kind),
        };
        !all.is_empty() && all.iter().all(plain) && self.may_repeat_now()
    }

    fn may_repeat_now(&self) -> bool {
        // A retry would run with the earlier settings.
        self.executor.txn.is_idle()
            && !self.executor.settings.can_be_undone()
            && self.executor.settings.cached().repeats_statements
    }

    /// Handles an error. Returns `Ok` if the statement should be retried, after retracting its
    /// output.
    pub(super) async fn retry_after<O: Output>(
        &mut self,
        failure: Failure,
        before: Mark,
        retry: &mut Retry,
        out: &mut O,
    ) -> Result<(), Failure> {
        let may_run_again = !self.executor.has_committed
            && retry.checkpoint.iter().all(|checkpoint| self.executor.can_return_to(checkpoint));
        let (Failure::Sql(error), true) = (&failure, may_run_again) else {
            return Err(failure);
        };
        let unseen = out.length_since(before).is_some() || Bug::RetriedAfterSending.is_injected();
        let now = self.executor.recorder.now();
        let Next::Again { pause, .. } = retry.failed(error.sqlstate, Scope::Statement, unseen, now)
        else {
            return Err(failure);
        };
        out.back_to(before);
        // The next attempt raises its own notices.
        self.executor.take_notices();
        self.held = None;
        self.retried_since = Some(*retry.asked_at.get_or_insert(self.executor.txn.asked_at()));
        self.executor.fail();
        retry.checkpoint.iter().for_each(|checkpoint| self.executor.return_to(checkpoint));
        self.executor.recorder.count_repeated();
        self.keeps_deadline = true;
        self.pause(pause, out).await
    }

    /// Pauses before a retry. Fails if the client has cancelled or disconnected.
    pub(super) async fn pause<O: Output>(
        &mut self,
        longest: Duration,
        out: &mut O,
    ) -> Result<(), Failure> {
        let pause = runtime::random_u128() % longest.as_micros().max(1);
        let pause = Duration::from_micros(u64::try_from(pause).unwrap_or(0));
        let cancelled = self.cancelled.clone();
        tokio::select! {
            biased;
            () = cancelled.notified() => return Err(self.why_cancelled().into()),
            () = runtime::pause(pause) => {}
        }
        match out.is_gone() {
            true => Err(closed().into()),
            false => Ok(()),
        }
    }

    /// Runs a text that forms its own transaction, with retries. With several statements it locks
    /// the rows it changes from the start.
    pub(super) async fn text_repeatable<O: Output>(
        &mut self,
        all: &[Statement],
        out: &mut O,
    ) -> Result<(), Failure> {
        let before = out.mark();
        let mut retry = self.retry();
        loop {
            self.can_repeat = all.len() == 1;
            match self.run_all(all.to_vec(), out).await {
                Ok(()) => return Ok(()),
                Err(failure) => self.retry_after(failure, before, &mut retry, out).await?,
            }
        }
    }

    /// Runs a stored portal, and recreates and reruns it after each conflict.
    async fn execute_until_done<O: Output>(
        &mut self,
        name: &str,
        bound: &Bound,
        before: Mark,
        retry: &mut Retry,
        out: &mut O,
    ) -> Result<(), Failure> {
        self.can_repeat = true;
        while let Err(failure) = self.execute_portal(name, usize::MAX, out).await {
            self.retry_after(failure, before, retry, out).await?;
            self.portals.put_portal(name, bound.portal());
        }
        Ok(())
    }

    /// Commits the implicit transaction. After a conflict, a single-statement transaction is
    /// retried.
    pub(super) async fn end_repeatable<O: Output>(&mut self, out: &mut O) -> Result<(), Failure> {
        let mut replay = self.replay.take().filter(|replay| replay.after == out.mark());
        while let Err(failure) = self.end_implicit(out).await {
            let Some(Replay { name, bound, before, retry, .. }) = &mut replay else {
                return Err(failure);
            };
            Box::pin(self.retry_after(failure, *before, retry, out)).await?;
            self.portals.put_portal(name, bound.portal());
            Box::pin(self.execute_until_done(name, bound, *before, retry, out)).await?;
        }
        Ok(())
    }
}
