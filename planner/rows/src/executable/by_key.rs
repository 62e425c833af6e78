//! Executions of a query by its [`KeyProgram`], which need no session.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Poll, ready};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::watchdog::Interrupt;

use super::{Executable, POOL_MAX, Supervision};
use crate::ops::Next;
use crate::ops::by_key::{KeyProgram, KeyReads, Ran, Reach};
use crate::plan::Planned;
use crate::{Frame, Slot};

/// After a span has been too long, so many executions go straight to the operators.
const SKIPPED_AFTER_LONG: u8 = 8;

/// The programs of a plan that are not in use.
pub(super) struct KeyPrograms {
    pub reach: Reach,
    #[expect(clippy::vec_box, reason = "an instance is moved for each execution")]
    pool: Mutex<Vec<Box<KeyProgram>>>,
    /// The coming executions that do not try one.
    skipped: AtomicU8,
}

impl KeyPrograms {
    pub fn of(planned: &Planned) -> Option<Self> {
        let reach = KeyProgram::reach(planned)?;
        Some(Self { reach, pool: Mutex::default(), skipped: AtomicU8::new(0) })
    }

    fn note_long_span(&self) {
        if self.reach != Reach::Key {
            self.skipped.store(SKIPPED_AFTER_LONG, Ordering::Relaxed);
        }
    }

    fn skips_execution(&self) -> bool {
        let fewer = |skipped: u8| skipped.checked_sub(1);
        self.skipped.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fewer).is_ok()
    }
}

/// A [`Supervision`] that outlives its step.
type Kept = (Option<Arc<dyn Interrupt>>, Supervision<'static>);

/// The result of a query by key, at its first row. Dropping it gives its program back.
pub struct KeyResult {
    owner: Arc<Executable>,
    program: Option<Box<KeyProgram>>,
    /// The supervision of the further rows, if there may be some.
    supervision: Option<Box<Kept>>,
}

impl Executable {
    /// Whether the statement is a query for one primary key or one span of such keys, and does
    /// nothing else.
    pub fn reads_by_key(&self) -> bool {
        self.key_programs.is_some()
    }

    /// Whether it is such a query, and no estimate can make another plan better.
    pub(crate) fn has_no_rival(&self) -> bool {
        let reach = self.key_programs.as_ref().map(|programs| programs.reach);
        matches!(reach, Some(Reach::Key | Reach::Span { has_rival: false }))
    }

    /// Executes such a query, in a step of this supervision. `None` if its operators have to.
    pub(crate) fn read_by_key(
        self: Arc<Self>,
        params: &[Datum<'static>],
        Supervision { interrupt, style, now_us }: Supervision<'_>,
        reads: &dyn KeyReads,
    ) -> Poll<SqlResult<Option<KeyResult>>> {
        let programs = self.key_programs.as_ref().filter(|programs| !programs.skips_execution());
        let Some(programs) = programs else { return Poll::Ready(Ok(None)) };
        self.planned.calls.reads.note();
        let pooled = programs.pool.lock().pop();
        let mut program = pooled.map_or_else(|| KeyProgram::new(&self.planned), Ok)?;
        // A program that has failed may be in any state, and is dropped.
        let ran = ready!(program.run(params, reads))?;
        if ran == Ran::TooLong {
            programs.note_long_span();
        }
        let keep =
            || Box::new((interrupt.cloned(), Supervision { interrupt: None, style, now_us }));
        let supervision = program.has_more().then(keep);
        let result = KeyResult { owner: self, program: Some(program), supervision };
        Poll::Ready(Ok((ran == Ran::Done).then_some(result)))
    }
}

impl KeyResult {
    /// Whether there is a current row.
    pub(super) fn has_row(&self) -> bool {
        self.slots().is_some()
    }

    pub(super) fn slots(&self) -> Option<(&Frame, &[Slot])> {
        self.program.as_ref()?.row()
    }

    /// Runs a step of the program. One that fails is dropped.
    fn step(&mut self, step: impl FnOnce(&mut KeyProgram) -> Next) -> Next {
        let Some(program) = self.program.as_deref_mut() else { return Poll::Ready(Ok(false)) };
        let done = match self.supervision.as_deref() {
            Some((interrupt, kept)) => {
                Supervision { interrupt: interrupt.as_ref(), ..*kept }.run(|| step(program))
            }
            None => step(program),
        };
        if !matches!(done, Poll::Ready(Ok(_))) {
            self.program = None;
        }
        done
    }

    /// Moves to the next row.
    pub(super) fn advance(&mut self) -> Next {
        self.step(KeyProgram::advance)
    }

    /// Passes each row to `put` as soon as it is computed, and returns their number. `put` returns
    /// whether it has room for more. `None` if it has not, or if anything fails.
    pub fn put_rows(
        &mut self,
        mut put: impl FnMut(&mut dyn Iterator<Item = &Datum<'static>>) -> SqlResult<bool>,
    ) -> Option<usize> {
        let mut rows = 0;
        let done = self.step(|program| {
            while let Some((frame, slots)) = program.row() {
                if !put(&mut slots.iter().map(|slot| &frame[*slot]))? {
                    return Poll::Ready(Ok(false));
                }
                rows += 1;
                ready!(program.advance())?;
            }
            Poll::Ready(Ok(true))
        });
        if matches!(done, Poll::Ready(Ok(false))) {
            self.owner.key_programs.iter().for_each(KeyPrograms::note_long_span);
        }
        matches!(done, Poll::Ready(Ok(true))).then_some(rows)
    }

    /// The first key that was read, and the number of rows.
    pub fn read(&self) -> (&[Bytes], usize) {
        self.program.as_ref().map_or((&[][..], 0), |program| program.read())
    }

    /// Adds the read to the statistics of its table.
    pub fn count(&self) {
        self.program.iter().for_each(|program| program.count());
    }
}

impl Drop for KeyResult {
    fn drop(&mut self) {
        let Some((mut program, programs)) =
            self.program.take().zip(self.owner.key_programs.as_ref())
        else {
            return;
        };
        program.release();
        let mut pool = programs.pool.lock();
        if pool.len() < POOL_MAX {
            pool.push(program);
        }
    }
}
