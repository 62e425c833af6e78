//! The wrapper that counts and times an operator, and makes sure that the stack has room for it.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use super::{Next, Operator, Reset, Wanted};
use crate::Frame;
use crate::actual::Actual;

pub(super) struct Observed<T: ?Sized> {
    pub inner: Box<T>,
    /// `None` outside `EXPLAIN ANALYZE`.
    actual: Option<Arc<Actual>>,
    /// When the row that is under way was asked for.
    asked_us: Option<i64>,
    is_running: bool,
}

impl<T: ?Sized> Observed<T> {
    pub fn new(inner: Box<T>, actual: Option<Arc<Actual>>) -> Self {
        Self { inner, actual, asked_us: None, is_running: false }
    }
}

impl<T: Operator + ?Sized> Operator for Observed<T> {
    #[recursive::recursive]
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        let Some(actual) = &self.actual else { return self.inner.next(frame, cx) };
        let asked_us = *self.asked_us.get_or_insert(frame.run()?.session.clock_us());
        let has_row = ready!(self.inner.next(frame, cx))?;
        let took = (frame.run()?.session.clock_us() - asked_us).max(0);
        actual.change(|counts| {
            (counts.rows, counts.total_us) =
                (counts.rows + u64::from(has_row), counts.total_us + took);
            if !self.is_running {
                (counts.loops, counts.first_us) = (counts.loops + 1, counts.first_us + took);
            }
        });
        (self.asked_us, self.is_running) = (None, true);
        Poll::Ready(Ok(has_row))
    }

    #[recursive::recursive]
    fn reset(&mut self, how: Reset) {
        self.asked_us = None;
        self.is_running &= how == Reset::NextGroup;
        self.inner.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.inner.expect(wanted);
    }
}
