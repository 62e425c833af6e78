//! `ANY` with an operator that is not a comparison.

use std::task::{Context, Poll, ready};

use quorate_bind::tree::{Expr, Scope};
use quorate_functions::arrays::elements;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::Program;
use crate::ops::{Builder, Reset};
use crate::{Frame, Slot};

/// Whether a test is true for some element of an array.
pub(super) struct SomeElement {
    array: Slot,
    element: (Slot, PgType),
    test: (Program, Slot),
    /// While the test runs for an element: the elements after it.
    rest: Option<std::vec::IntoIter<Datum<'static>>>,
}

impl SomeElement {
    pub fn new(
        builder: &mut Builder<'_>,
        (array, ty): (Slot, PgType),
        test: &Expr,
    ) -> SqlResult<Self> {
        let ty = element_of(ty).ok_or_else(|| SqlError::internal("ANY without an array"))?;
        let element = builder.frame.add(None);
        let (program, slots) = builder
            .with_operands(Scope::Element, vec![element], |builder| builder.program([test]))?;
        Ok(Self { array, element: (element, ty), test: (program, slots[0]), rest: None })
    }

    pub fn reset(&mut self, how: Reset) {
        self.rest = None;
        self.test.0.reset(how);
    }

    /// Moves to the next element, if there is one.
    fn advance(&mut self, frame: &mut Frame) {
        match self.rest.as_mut().and_then(Iterator::next) {
            Some(element) => frame[self.element.0] = element,
            None => self.rest = None,
        }
    }

    pub fn poll(
        &mut self,
        to: Slot,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<()>> {
        if self.rest.is_none() {
            if frame[self.array].is_null() {
                frame[to] = Datum::Null;
                return Poll::Ready(Ok(()));
            }
            self.rest = Some(elements(&frame[self.array], self.element.1)?.into_iter());
            frame[to] = Datum::Bool(false);
            self.advance(frame);
        }
        while self.rest.is_some() {
            ready!(self.test.0.poll(frame, cx))?;
            match frame[self.test.1] {
                Datum::Bool(true) => (frame[to], self.rest) = (Datum::Bool(true), None),
                Datum::Null => frame[to] = Datum::Null,
                _ => {}
            }
            self.advance(frame);
        }
        Poll::Ready(Ok(()))
    }
}
