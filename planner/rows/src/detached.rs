//! Expressions that are evaluated outside a statement's plan.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use quorate_bind::tree::{Col, ColumnInfo, Expr};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use crate::eval::Program;
use crate::ops::Builder;
use crate::plan::Planned;
use crate::{Frame, Run, Slot};

/// A frame for expressions without subqueries or parameters.
pub struct Detached {
    /// The values.
    pub frame: Frame,
    planned: Arc<Planned>,
}

impl Detached {
    /// A frame with these columns.
    pub fn new(columns: Vec<ColumnInfo>) -> Self {
        Self {
            frame: Frame::new(columns.len(), 0),
            planned: Arc::new(Planned::of_columns(columns)),
        }
    }

    /// Compiles expressions for the frame.
    pub fn builder(&mut self) -> Builder<'_> {
        Builder::new(&mut self.frame, &self.planned, false)
    }

    /// Gives the compiled expressions their session.
    pub fn start(&mut self, run: Run) {
        self.frame.start(run, []);
    }
}

/// A function of the columns `0..n`, given by an expression that needs no session.
pub struct Formula {
    frame: Frame,
    program: Program,
    result: Slot,
}

impl Formula {
    /// Compiles an expression over so many columns.
    pub fn new(expr: &Expr, columns: usize) -> SqlResult<Self> {
        let column =
            ColumnInfo { name: String::new(), ty: quorate_types::PgType::Unknown, domain: None };
        let mut detached = Detached::new(vec![column; columns]);
        let (program, slots) = detached.builder().program([expr])?;
        Ok(Self { frame: detached.frame, program, result: slots[0] })
    }

    /// Sets the value of a column.
    #[inline]
    pub fn set(&mut self, column: u32, value: &Datum<'_>) {
        self.frame[Slot::from(Col(column))].assign(value);
    }

    /// The result for the current values.
    pub fn value(&mut self) -> SqlResult<&Datum<'static>> {
        match self.program.poll(&mut self.frame, &mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => done.map(|()| &self.frame[self.result]),
            Poll::Pending => Err(SqlError::internal("a formula waits for something")),
        }
    }
}

/// An expression over parameters, which may need the session but has no subquery.
pub struct Scalar {
    frame: Frame,
    program: Program,
    result: Slot,
}

impl Scalar {
    /// Compiles an expression with so many parameters.
    pub fn new(expr: &Expr, params: usize) -> SqlResult<Self> {
        let (mut frame, planned) =
            (Frame::new(0, params), Arc::new(Planned::of_columns(Vec::new())));
        let mut builder = Builder::new(&mut frame, &planned, false);
        builder.params_vary = true;
        let (program, slots) = builder.program([expr])?;
        Ok(Self { frame, program, result: slots[0] })
    }

    /// The value of a parameter.
    #[inline]
    pub fn param(&mut self, place: usize) -> &mut Datum<'static> {
        let slot = self.frame.params[place];
        &mut self.frame[slot]
    }

    /// Gives the expression its session, until [`Self::release`].
    pub fn start(&mut self, run: Run) {
        self.frame.start(run, []);
    }

    /// Computes the value, or goes on where it had to wait. After an error it must be dropped.
    #[inline]
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<SqlResult<Datum<'static>>> {
        if self.program.is_empty() {
            return Poll::Ready(Ok(self.frame[self.result].clone()));
        }
        let done = self.program.poll(&mut self.frame, cx);
        done.map_ok(|()| std::mem::replace(&mut self.frame[self.result], Datum::Null))
    }

    /// Drops the session, and any large values.
    pub fn release(&mut self) {
        self.program.reset(crate::ops::Reset::Release);
        self.frame.release();
    }
}
