//! Operators that hold no more than one row.

use std::task::{Context, ready};

use quorate_bind::tree::{Col, Expr, Function, SetCall};
use quorate_functions::call::Call;
use quorate_functions::registry::Code;
use quorate_functions::sets;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::eval::{Program, RoutineInvocation, Test, with_values};
use crate::plan::Plan;
use crate::{Frame, Returned, Slot};

struct Compute {
    input: Boxed,
    program: Program,
    has_row: bool,
}

pub(super) fn computing(input: Boxed, program: Program) -> Boxed {
    if program.is_empty() { input } else { Box::new(Compute { input, program, has_row: false }) }
}

impl Operator for Compute {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        self.has_row = self.has_row || ready!(self.input.next(frame, cx))?;
        if self.has_row {
            ready!(self.program.poll(frame, cx))?;
        }
        row(std::mem::take(&mut self.has_row))
    }

    fn reset(&mut self, how: Reset) {
        self.has_row = false;
        self.input.reset(how);
        self.program.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.input.expect(wanted);
    }
}

/// The rows of an input for which a condition holds. `input` is borrowed, so that joins can choose.
pub(super) struct Matching {
    pub test: Test,
    has_row: bool,
}

impl Matching {
    pub fn new(test: Test) -> Self {
        Self { test, has_row: false }
    }

    #[inline]
    pub fn next(
        &mut self,
        input: &mut dyn Operator,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Next {
        loop {
            self.has_row = self.has_row || ready!(input.next(frame, cx))?;
            if !self.has_row {
                return row(false);
            }
            let holds = ready!(self.test.poll(frame, cx))?;
            self.has_row = false;
            if holds {
                return row(true);
            }
        }
    }

    pub fn reset(&mut self, how: Reset) {
        self.has_row = false;
        self.test.reset(how);
    }
}

struct Filter(Boxed, Matching);

impl Operator for Filter {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        self.1.next(&mut *self.0, frame, cx)
    }

    fn reset(&mut self, how: Reset) {
        self.0.reset(how);
        self.1.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.0.expect(wanted.roughly());
    }
}

struct Gate {
    input: Boxed,
    test: Test,
    is_open: bool,
}

impl Operator for Gate {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        self.is_open = self.is_open || ready!(self.test.poll(frame, cx))?;
        if self.is_open { self.input.next(frame, cx) } else { row(false) }
    }

    fn reset(&mut self, how: Reset) {
        self.is_open = false;
        self.input.reset(how);
        self.test.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.input.expect(wanted);
    }
}

struct Limit {
    input: Boxed,
    program: Program,
    /// The count and the offset.
    values: Vec<Slot>,
    /// The rows still to skip, and to return; `None` before the first row.
    left: Option<(u64, u64)>,
    ties: Vec<(Slot, PgType)>,
    /// The key of the last row within the count, and that of the current row.
    keys: [Vec<u8>; 2],
}

impl Limit {
    fn start(&mut self, frame: &Frame) -> SqlResult<(u64, u64)> {
        let number = |slot: Slot, state, clause| match frame[slot] {
            Datum::Int(value) => u64::try_from(value)
                .map(Some)
                .map_err(|_| SqlError::new(state, format!("{clause} must not be negative"))),
            _ => Ok(None),
        };
        let offset =
            number(self.values[1], SqlState::INVALID_ROW_COUNT_IN_OFFSET, "OFFSET")?.unwrap_or(0);
        let count = number(self.values[0], SqlState::INVALID_ROW_COUNT_IN_LIMIT, "LIMIT")?;
        if let Some(count) = count {
            self.input.expect(Wanted {
                is_exact: self.ties.is_empty(),
                ..Wanted::about(count.saturating_add(offset))
            });
        }
        self.keys[0].clear();
        Ok((if count == Some(0) { 0 } else { offset }, count.unwrap_or(u64::MAX)))
    }
}

impl Operator for Limit {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if self.left.is_none() {
            ready!(self.program.poll(frame, cx))?;
            self.left = Some(self.start(frame)?);
        }
        let Some((skip, count)) = &mut self.left else { return row(false) };
        while (*count > 0 || !self.keys[0].is_empty()) && ready!(self.input.next(frame, cx))? {
            if *skip > 0 {
                *skip -= 1;
                continue;
            }
            if *count <= 1 {
                frame.key_of(&self.ties, &mut self.keys[usize::from(*count == 0)])?;
            }
            let is_within = *count > 0 || self.keys[0] == self.keys[1];
            *count = count.saturating_sub(1);
            return row(is_within);
        }
        row(false)
    }

    fn reset(&mut self, how: Reset) {
        self.left = None;
        self.input.reset(how);
        self.program.reset(how);
    }
}

struct Values {
    rows: Vec<Program>,
    at: usize,
}

impl Operator for Values {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        let Some(program) = self.rows.get_mut(self.at) else { return row(false) };
        ready!(program.poll(frame, cx))?;
        self.at += 1;
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        self.at = 0;
        self.rows.iter_mut().for_each(|program| program.reset(how));
    }
}

struct Input(Vec<Slot>, usize);

pub(super) fn input(columns: &[Col]) -> Boxed {
    Box::new(Input(slots(columns), 0))
}

impl Operator for Input {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        ready!(frame.tick(cx))?;
        let rows = std::mem::take(&mut frame.input);
        let has_row = self.1 < rows.len();
        frame.input_row = has_row.then_some(self.1);
        if has_row {
            rows.load(self.1, frame, &self.0);
            self.1 += 1;
        }
        frame.input = rows;
        row(has_row)
    }

    fn reset(&mut self, _: Reset) {
        self.1 = 0;
    }
}

struct Generator {
    function: Option<Function>,
    routine: Option<RoutineInvocation>,
    args: Vec<Slot>,
    types: Vec<PgType>,
    to: (Slot, PgType),
    rows: Option<sets::Rows>,
}

impl Generator {
    fn start(&self, args: &[Datum<'_>]) -> SqlResult<Option<sets::Rows>> {
        let Some(Function(function)) = self.function else {
            return Ok(Some(Box::new(std::iter::once(Ok(quorate_types::keyenc::owned(
                args[0].borrowed(),
            ))))));
        };
        let Code::Set(code) = function.code else {
            return Err(SqlError::internal("a function that returns no set"));
        };
        let is_empty = function.is_strict && args.iter().any(Datum::is_null);
        (!is_empty)
            .then(|| code(&Call { name: function.name, types: &self.types, ret: self.to.1 }, args))
            .transpose()
    }
}

struct Sets {
    program: Program,
    calls: Vec<Generator>,
    /// How many of the calls have been made; `None` until their arguments are computed.
    started: Option<usize>,
    number: Option<Slot>,
    /// The rows so far; `None` before the functions have been called.
    count: Option<i64>,
}

impl Operator for Sets {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if self.count.is_none() {
            if self.started.is_none() {
                ready!(self.program.poll(frame, cx))?;
            }
            let started = self.started.get_or_insert(0);
            while let Some(call) = self.calls.get_mut(*started) {
                call.rows = match &mut call.routine {
                    Some(routine) => match ready!(routine.poll(frame, cx))? {
                        Returned::Set(rows) => Some(Box::new(
                            (0..rows.len()).map(move |row| Ok(rows.row(row)[0].clone())),
                        )),
                        Returned::Value(value) => Some(Box::new(std::iter::once(Ok(value)))),
                    },
                    None => with_values(frame, &call.args, |args| call.start(args))?,
                };
                *started += 1;
            }
        }
        let count = self.count.get_or_insert(0);
        ready!(frame.tick(cx))?;
        for call in &mut self.calls {
            let value = call.rows.as_mut().and_then(Iterator::next).transpose()?;
            call.rows.take_if(|_| value.is_none());
            frame[call.to.0] = value.unwrap_or(Datum::Null);
        }
        (*count, frame.rows_read) = (*count + 1, frame.rows_read + 1);
        self.number.into_iter().for_each(|slot| frame[slot] = Datum::Int(*count));
        row(self.calls.iter().any(|call| call.rows.is_some()))
    }

    fn reset(&mut self, how: Reset) {
        (self.count, self.started) = (None, None);
        self.program.reset(how);
        for call in &mut self.calls {
            call.rows = None;
            call.routine.iter_mut().for_each(RoutineInvocation::reset);
        }
    }
}

impl Builder<'_> {
    pub(super) fn compute(&mut self, plan: &Plan, values: &[(Col, Expr)]) -> SqlResult<Boxed> {
        let input = self.operator(&plan.inputs[0])?;
        Ok(computing(input, self.assignments(values.iter().map(|(col, value)| (*col, value)))?))
    }

    pub(super) fn filter(&mut self, plan: &Plan, conditions: &[Expr]) -> SqlResult<Boxed> {
        Ok(Box::new(Filter(self.operator(&plan.inputs[0])?, Matching::new(self.test(conditions)?))))
    }

    pub(super) fn gate(&mut self, plan: &Plan, conditions: &[Expr]) -> SqlResult<Boxed> {
        Ok(Box::new(Gate {
            input: self.operator(&plan.inputs[0])?,
            test: self.test(conditions)?,
            is_open: false,
        }))
    }

    pub(super) fn limit(
        &mut self,
        plan: &Plan,
        values: [&Expr; 2],
        ties: &[Expr],
    ) -> SqlResult<Boxed> {
        let ((input, ties), (program, values)) =
            (self.typed(&plan.inputs[0], ties)?, self.program(values)?);
        Ok(Box::new(Limit { input, program, values, left: None, ties, keys: Default::default() }))
    }

    pub(super) fn values_rows(&mut self, columns: &[Col], rows: &[Vec<Expr>]) -> SqlResult<Boxed> {
        let rows = rows.iter().map(|cells| self.assignments(columns.iter().copied().zip(cells)));
        Ok(Box::new(Values { rows: rows.collect::<SqlResult<_>>()?, at: 0 }))
    }

    pub(super) fn sets(&mut self, calls: &[SetCall], number: Option<Col>) -> SqlResult<Boxed> {
        let (program, slots) = self.program(calls.iter().flat_map(SetCall::inputs))?;
        let mut slots = slots.into_iter();
        let generator = |call: &SetCall| {
            let args: Vec<Slot> = slots.by_ref().take(call.inputs().len()).collect();
            Generator {
                function: call.function,
                routine: call
                    .routine()
                    .map(|routine| RoutineInvocation::new(routine, args.clone())),
                args,
                types: call.args.iter().map(|arg| arg.ty.plain()).collect(),
                to: (call.column.into(), self.planned.columns[call.column.index()].ty),
                rows: None,
            }
        };
        Ok(Box::new(Sets {
            program,
            started: None,
            calls: calls.iter().map(generator).collect(),
            number: number.map(Slot::from),
            count: None,
        }))
    }
}
