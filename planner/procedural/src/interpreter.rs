//! Runs the instructions of a program.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use quorate_rows::supervised;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, watchdog};

use crate::Request;
use crate::activation::{Activation, Loop, Rest};
use crate::program::Op;
use crate::values::Content;

/// Instructions after which a routine lets other tasks run.
const INSTRUCTIONS_PER_TURN: usize = 16_384;

async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Boxes a future without building it in the caller's stack frame. Each wait of a nested call
/// passes through the frames of all enclosing calls.
#[inline(never)]
fn boxed<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(make())
}

impl Activation {
    /// Runs the program to its end.
    pub async fn interpret(&mut self) -> SqlResult<()> {
        while self.at < self.compiled.program.code.len() {
            let host = Arc::clone(&self.host);
            supervised(&*host, self.turn()).await?;
        }
        // `RETURN` may have left blocks open.
        while !self.guarded.is_empty() {
            self.end_block(true).await?;
        }
        Ok(())
    }

    /// Runs instructions until the program ends, the session changes, or others should have a turn.
    async fn turn(&mut self) -> SqlResult<()> {
        let (host, compiled) = (Arc::clone(&self.host), Arc::clone(&self.compiled));
        for _ in 0..INSTRUCTIONS_PER_TURN {
            let Some(instruction) = compiled.program.code.get(self.at) else { return Ok(()) };
            watchdog::step();
            self.at += 1;
            let done = match self.step_at_once(&instruction.op) {
                Ok(true) => continue,
                Ok(false) => {
                    if !self.nesting.is_read_only && self.host.needs_newer_catalog() {
                        // Without a session to ask, the routine keeps its catalog.
                        let _ = boxed(|| self.request(Request::CatchUp)).await;
                    }
                    self.step(&instruction.op).await
                }
                Err(error) => Err(error),
            };
            if let Err(error) = done {
                boxed(|| self.handle(error, instruction)).await?;
            }
            if !Arc::ptr_eq(&host, &self.host) {
                return Ok(());
            }
        }
        yield_now().await;
        Ok(())
    }

    /// Runs one of the most frequent instructions, unless it may have to wait.
    #[inline]
    fn step_at_once(&mut self, op: &Op) -> SqlResult<bool> {
        match op {
            Op::Jump(to) => self.at = *to,
            Op::JumpUnless(condition, to) => match self.value_at_once(*condition, PgType::Bool)? {
                Some(Datum::Bool(true)) => {}
                Some(_) => self.at = *to,
                None => return Ok(false),
            },
            Op::Assign(target, value)
                if target.path.is_empty() && self.compiled.is_plain[target.variable] =>
            {
                let Some(value) = self.value_at_once(*value, self.values[target.variable].ty)?
                else {
                    return Ok(false);
                };
                let bytes = value.length();
                self.values[target.variable].content = Content::Scalar(value);
                self.charge_for(bytes)?;
            }
            Op::Next { slot, targets, done } => {
                let Some(Loop { rest: Rest::Range { next, last, step }, has_run }) =
                    &mut self.loops[*slot]
                else {
                    return Ok(false);
                };
                if (*last - *next) * step.signum() < 0 {
                    self.at = *done;
                    return Ok(true);
                }
                self.values[targets[0].variable].content = Content::Scalar(Datum::Int(*next));
                (*next, *has_run) = (*next + *step, true);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The rare instructions are boxed, to keep this future and its stack frame small.
    async fn step(&mut self, op: &Op) -> SqlResult<()> {
        match op {
            Op::Jump(to) => self.at = *to,
            Op::JumpUnless(condition, to) => {
                if !self.is_true(*condition).await? {
                    self.at = *to;
                }
            }
            Op::Assign(target, value) => self.assign(target, *value).await?,
            Op::Clear(variable) => self.clear(*variable).await?,
            Op::Perform(query) => boxed(|| self.perform(*query)).await?,
            Op::Run(source, destination) => {
                boxed(|| self.run(source, destination.as_ref())).await?
            }
            Op::Open { slot, over } => boxed(|| self.open_loop(*slot, over)).await?,
            Op::Next { slot, targets, done } => {
                if !boxed(|| self.next_of_loop(*slot, targets)).await? {
                    self.at = *done;
                }
            }
            Op::Close { slot } => {
                let has_run = self.loops[*slot].take().is_some_and(|ended| ended.has_run);
                self.set_found(has_run);
            }
            Op::ReturnRows(query) => boxed(|| self.return_rows(*query)).await?,
            Op::Return(value) => {
                if !self.compiled.def.returns_set {
                    boxed(|| self.add_value(*value)).await?;
                }
                self.at = usize::MAX;
            }
            Op::ReturnVariable(variable) => {
                self.return_variable(*variable).await?;
                self.at = usize::MAX;
            }
            Op::ReturnNext(value) => boxed(|| self.add_value(*value)).await?,
            Op::ReturnQuery(source) => boxed(|| self.return_query(source)).await?,
            Op::Raise(raise) => boxed(|| self.raise(raise)).await?,
            Op::RaiseAgain { slot } => return self.caught[*slot].clone().map_or(Ok(()), Err),
            Op::Assert(condition, message) => boxed(|| self.assert(*condition, *message)).await?,
            Op::Fail(state, message) => return Err(SqlError::new(*state, *message)),
            Op::Diagnostics { slot, items } => boxed(|| self.diagnostics(*slot, items)).await?,
            Op::Try(_) => {
                // A routine that cannot write has nothing to roll back.
                if !self.nesting.is_read_only {
                    self.request(Request::Savepoint).await?;
                }
                self.guarded.push(self.at - 1);
                self.nesting.depth += crate::call::WAITING_DEPTH;
            }
            Op::EndTry => self.end_block(true).await?,
            Op::EndTransaction { .. } if self.nesting.is_atomic => {
                return Err(SqlError::new(
                    SqlState::INVALID_TRANSACTION_TERMINATION,
                    "invalid transaction termination",
                ));
            }
            Op::EndTransaction { commits } => {
                _ = self.request(Request::EndTransaction { commits: *commits }).await?
            }
            Op::OpenCursor { cursor, source, scrolls } => {
                boxed(|| self.open_cursor(*cursor, source, *scrolls)).await?
            }
            Op::Fetch { cursor, direction, count, targets } => {
                boxed(|| self.fetch(*cursor, (direction, *count), targets)).await?
            }
            Op::CloseCursor(cursor) => _ = boxed(|| self.cursor_command("CLOSE", *cursor)).await?,
        }
        Ok(())
    }
}
