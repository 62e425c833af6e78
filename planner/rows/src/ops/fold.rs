//! Computes a user's aggregate. Its functions may have to wait, so they are polled.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quorate_bind::tree::Fold;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::{Frame, Scalar};

/// The state of the aggregate for one group or frame.
pub(super) struct Folded {
    value: Datum<'static>,
    /// A strict aggregate without an initial value has yet to see its first row.
    is_unset: bool,
    counted: usize,
}

impl Folded {
    /// The bytes by which the state has grown beyond its size at any earlier call.
    pub fn growth(&mut self) -> usize {
        let growth = self.value.length().saturating_sub(self.counted);
        self.counted += growth;
        growth
    }
}

/// The functions of the aggregate.
pub(super) struct Folder {
    fold: Arc<Fold>,
    step: Scalar,
    result: Scalar,
    has_session: bool,
    /// One of the functions has its arguments, and has not returned yet.
    is_waiting: bool,
}

impl Folder {
    pub fn new(fold: &Arc<Fold>, args: usize) -> SqlResult<Self> {
        let (step, result) = (Scalar::new(&fold.step, 1 + args)?, Scalar::new(&fold.result, 1)?);
        Ok(Self { fold: Arc::clone(fold), step, result, has_session: false, is_waiting: false })
    }

    pub fn initial(&self) -> Folded {
        let value = self.fold.initial.clone();
        Folded { is_unset: self.fold.is_strict && value.is_null(), value, counted: 0 }
    }

    fn start(&mut self, frame: &Frame) -> SqlResult<()> {
        if !std::mem::replace(&mut self.has_session, true) {
            self.step.start(frame.run()?.clone());
            self.result.start(frame.run()?.clone());
        }
        self.is_waiting = true;
        Ok(())
    }

    /// Adds a row. After `Pending` it must be called again with the same one.
    pub fn add(
        &mut self,
        state: &mut Folded,
        args: &[Datum<'static>],
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<()>> {
        if !self.is_waiting {
            ready!(frame.tick(cx))?;
            if self.fold.is_strict && (args.iter().any(Datum::is_null) || state.value.is_null()) {
                if state.is_unset && !args.iter().any(Datum::is_null) {
                    (state.value, state.is_unset) = (args[0].clone(), false);
                }
                return Poll::Ready(Ok(()));
            }
            self.start(frame)?;
            *self.step.param(0) = std::mem::replace(&mut state.value, Datum::Null);
            (1..).zip(args).for_each(|(place, value)| self.step.param(place).assign(value));
        }
        state.value = ready!(self.step.poll(cx))?;
        self.is_waiting = false;
        Poll::Ready(Ok(()))
    }

    /// The result for the rows so far.
    pub fn result(
        &mut self,
        state: &Folded,
        frame: &Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<Datum<'static>>> {
        if !self.is_waiting {
            self.start(frame)?;
            self.result.param(0).assign(&state.value);
        }
        let value = ready!(self.result.poll(cx));
        self.is_waiting = false;
        Poll::Ready(value)
    }

    /// Abandons a call that is waiting, and drops the session.
    pub fn reset(&mut self) {
        (self.has_session, self.is_waiting) = (false, false);
        self.step.release();
        self.result.release();
    }
}
