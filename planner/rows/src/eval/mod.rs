//! Expressions as programs: lists of steps that read and write the slots of a frame.
//!
//! A program remembers the step that is waiting, and goes on from there when it is polled again. So
//! no step runs twice, and a call with an effect happens exactly once.

mod compile;
mod elements;
mod integers;
mod members;
mod routine;
mod row_set;
mod subquery;
mod transactions;

use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use quorate_bind::tree::{CompareOp, Function};
use quorate_functions::call::Call;
use quorate_functions::cast::convert;
use quorate_functions::registry::Code;
use quorate_functions::replication;
use quorate_functions::transactions::Question;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;
use quorate_types::{FormatSettings, PgType, RowType, style, watchdog};

use crate::ops::Reset;
use crate::{Frame, Reply, Returned, Slot};
use elements::SomeElement;
use members::Members;
pub(crate) use routine::RoutineInvocation;
use subquery::Subplan;

/// A compiled list of expressions.
#[derive(Default)]
pub struct Program {
    steps: Vec<Step>,
    /// The step that runs next.
    at: usize,
}

/// One operation, and the slot for its result.
struct Step {
    kind: Kind,
    to: Slot,
}

enum Kind {
    Copy(Slot),
    Call(Box<Invocation>),
    Routine(Box<RoutineInvocation>),
    Cast {
        value: Slot,
        from: PgType,
        to: PgType,
        is_explicit: bool,
    },
    Compare(CompareOp, Comparator, [Slot; 2]),
    Same(Comparator, [Slot; 2]),
    Members(Box<Members>),
    SomeElement(Box<SomeElement>),
    Not(Slot),
    IsNull(Slot),
    Row(RowType, Box<[Slot]>),
    Field(RowType, usize, Slot),
    Subquery(Box<Subplan>),
    /// Runs a program with other settings.
    Settings(Box<(FormatSettings, Program)>),
    /// Adds an operand to the `AND` or `OR` so far, and jumps if it has the value that decides.
    Connect {
        operand: Slot,
        decides: bool,
        end: usize,
    },
    Jump(When, usize),
}

/// The condition of a jump, on the step's slot.
#[derive(Clone, Copy)]
enum When {
    Always,
    NotTrue,
    NotNull,
}

/// A call of a function with its types.
struct Invocation {
    function: Function,
    types: Vec<PgType>,
    ret: PgType,
    args: Vec<Slot>,
    is_variadic: bool,
    arithmetic: Option<integers::Arithmetic>,

    waiting: Option<BoxFuture<'static, SqlResult<Datum<'static>>>>,
}

/// Calls `with` on the values of some slots. Few of them need no allocation.
#[inline]
pub(crate) fn with_values<T>(
    frame: &Frame,
    slots: &[Slot],
    with: impl FnOnce(&[Datum<'_>]) -> T,
) -> T {
    let value = |slot: &Slot| frame[*slot].borrowed();
    match slots {
        [] => with(&[]),
        [a] => with(std::slice::from_ref(&frame[*a])),
        [a, b] => with(&[value(a), value(b)]),
        [a, b, c] => with(&[value(a), value(b), value(c)]),
        _ => with(&slots.iter().map(value).collect::<Vec<_>>()),
    }
}

/// Calls a function that needs nothing but its arguments.
pub fn apply(
    function: Function,
    types: &[PgType],
    ret: PgType,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let Code::Row(code) = function.0.code else {
        return Err(SqlError::internal(format!(
            "{function:?} cannot be computed from its arguments"
        )));
    };
    if function.0.is_strict && args.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    if args.len() > 3 {
        // A function with many arguments may copy one large value for each of them.
        watchdog::reserve(args.iter().map(Datum::length).sum());
    }
    let value = code(&Call { name: function.0.name, types, ret }, args)?;
    watchdog::progress(args.iter().chain([&value]).map(Datum::length).sum());
    Ok(value)
}

/// Converts a value that may be NULL.
pub fn cast(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    is_explicit: bool,
) -> SqlResult<Datum<'static>> {
    if value.is_null() { Ok(Datum::Null) } else { convert(value, from.plain(), to, is_explicit) }
}

/// The result of a comparison, which is NULL if an operand is.
#[inline]
pub(crate) fn compare(
    op: CompareOp,
    by: Comparator,
    left: &Datum<'_>,
    right: &Datum<'_>,
) -> SqlResult<Datum<'static>> {
    Ok(match (left, right) {
        (Datum::Null, _) | (_, Datum::Null) => Datum::Null,
        (Datum::Int(a), Datum::Int(b)) => Datum::Bool(op.holds(a.cmp(b))),
        _ => Datum::Bool(op.holds(by.compare(left, right)?)),
    })
}

impl Invocation {
    fn poll(&mut self, frame: &Frame, cx: &mut Context<'_>) -> Poll<SqlResult<Datum<'static>>> {
        if self.waiting.is_none() {
            match with_values(frame, &self.args, |args| self.start(frame, args))? {
                Reply::Ready(value) => return Poll::Ready(Ok(value)),
                Reply::Later(future) => self.waiting = Some(future),
            }
        }
        crate::ops::finish(&mut self.waiting, cx)
    }

    fn start(&self, frame: &Frame, args: &[Datum<'_>]) -> SqlResult<Reply> {
        let Self { function, types, ret, .. } = self;
        if self.is_variadic {
            return self.spread(args).map(Reply::Ready);
        }
        match function.0.code {
            Code::Session if function.0.is_strict && args.iter().any(Datum::is_null) => {
                Ok(Reply::Ready(Datum::Null))
            }
            Code::Session if function.0.name == quorate_functions::session::TRIGGER_DEPTH => {
                Ok(Reply::Ready(Datum::Int(frame.run()?.nesting.triggers.into())))
            }
            Code::Session if let Some(question) = Question::of(function.0.name) => {
                transactions::ask(frame.run()?, question, args, *ret)
            }
            Code::Session if let Some(known) = replication::Function::named(function.0.name) => {
                let call = Call { name: function.0.name, types, ret: *ret };
                let run = frame.run()?;
                run.session.replicate(known, (&call, args), run)
            }
            Code::Session => {
                let session = &frame.run()?.session;
                let reply = session.call(&Call { name: function.0.name, types, ret: *ret }, args);
                if function.0.name == quorate_functions::session::SET_CONFIG {
                    style::switch(session.newest_style());
                }
                reply
            }
            _ => apply(*function, types, *ret, args).map(Reply::Ready),
        }
    }

    /// Calls the function with the elements of its last argument.
    fn spread(&self, args: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
        let fixed = args.len() - 1;
        if self.function.0.name == "format" && args[fixed].is_null() && fixed > 0 {
            return apply(self.function, &self.types[..fixed], self.ret, &args[..fixed]);
        }
        let Some(element) =
            quorate_types::array::element_of(self.types[fixed]).filter(|_| !args[fixed].is_null())
        else {
            return Ok(Datum::Null);
        };
        let mut all: Vec<Datum<'_>> = args[..fixed].iter().map(Datum::borrowed).collect();
        all.extend(quorate_functions::arrays::elements(&args[fixed], element)?);
        let mut types = self.types[..fixed].to_vec();
        types.resize(all.len(), element);
        apply(self.function, &types, self.ret, &all)
    }
}

impl Program {
    /// Whether the program has nothing to do, because its results are in slots already.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Runs the program, or goes on where it had to wait.
    pub fn poll(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        while let Some(Step { kind, to }) = self.steps.get_mut(self.at) {
            let to = *to;
            let mut next = self.at + 1;
            match kind {
                Kind::Copy(from) => frame.copy(*from, to),
                Kind::Jump(when, target) => {
                    let jumps = match when {
                        When::Always => true,
                        When::NotTrue => !frame.is_true(to),
                        When::NotNull => !frame[to].is_null(),
                    };
                    next = if jumps { *target } else { next };
                }
                Kind::Connect { operand, decides, end } => match frame[*operand] {
                    Datum::Bool(value) if value == *decides => {
                        (frame[to], next) = (Datum::Bool(value), *end)
                    }
                    Datum::Null => frame[to] = Datum::Null,
                    _ => {}
                },
                Kind::Subquery(subplan) => ready!(subplan.poll(to, frame, cx))?,
                Kind::Settings(inner) => {
                    ready!(style::fixed(inner.0, || inner.1.poll(frame, cx)))?;
                }
                Kind::SomeElement(each) => ready!(each.poll(to, frame, cx))?,
                Kind::Call(call)
                    if let (Some(arithmetic), [a, b]) = (call.arithmetic, &call.args[..])
                        && let Some(result) = arithmetic.apply(&frame[*a], &frame[*b]) =>
                {
                    frame[to] = Datum::Int(result);
                }
                Kind::Call(invocation) => frame[to] = ready!(invocation.poll(frame, cx))?,
                Kind::Routine(invocation) => match ready!(invocation.poll(frame, cx))? {
                    Returned::Value(value) => frame[to] = value,
                    Returned::Set(_) => Err(SqlError::internal("a set in the place of a value"))?,
                },
                Kind::Members(members) => frame[to] = members.test(frame)?,
                other => frame[to] = other.value(frame)?,
            }
            self.at = next;
        }
        self.at = 0;
        Poll::Ready(Ok(()))
    }

    /// Runs the program to its end.
    pub async fn run(&mut self, frame: &mut Frame) -> SqlResult<()> {
        poll_fn(|cx| self.poll(frame, cx)).await
    }

    /// Abandons a run that is waiting.
    pub fn reset(&mut self, how: Reset) {
        if how == Reset::Rescan
            && self.at == 0
            && !matches!(
                self.steps.first(),
                Some(Step {
                    kind: Kind::Subquery(_)
                        | Kind::Call(_)
                        | Kind::SomeElement(_)
                        | Kind::Routine(_)
                        | Kind::Settings(_),
                    ..
                })
            )
        {
            return;
        }
        self.at = 0;
        for step in &mut self.steps {
            match &mut step.kind {
                Kind::Call(invocation) => invocation.waiting = None,
                Kind::Routine(invocation) => invocation.reset(),
                Kind::Subquery(subplan) => subplan.reset(how),
                Kind::SomeElement(each) => each.reset(how),
                Kind::Settings(inner) => inner.1.reset(how),
                Kind::Members(members) if how == Reset::Release => members.release(),
                _ => {}
            }
        }
    }
}

impl Kind {
    #[inline]
    fn value(&self, frame: &Frame) -> SqlResult<Datum<'static>> {
        Ok(match self {
            Kind::Compare(op, by, [left, right]) => {
                compare(*op, *by, &frame[*left], &frame[*right])?
            }
            Kind::Cast { value, from, to, is_explicit } => {
                cast(&frame[*value], *from, *to, *is_explicit)?
            }
            Kind::Same(by, [left, right]) => {
                match compare(CompareOp::Eq, *by, &frame[*left], &frame[*right])? {
                    Datum::Null => Datum::Bool(frame[*left].is_null() && frame[*right].is_null()),
                    equal => equal,
                }
            }
            Kind::Not(operand) => match frame[*operand] {
                Datum::Bool(value) => Datum::Bool(!value),
                _ => Datum::Null,
            },
            Kind::IsNull(operand) => Datum::Bool(frame[*operand].is_null()),
            Kind::Row(ty, fields) => with_values(frame, fields, |fields| ty.pack(fields))?.into(),
            Kind::Field(ty, place, row) => match &frame[*row] {
                Datum::Null => Datum::Null,
                row => ty.unpack(row.bytes()?)?.swap_remove(*place),
            },
            _ => return Err(SqlError::internal("a step without a value")),
        })
    }
}

/// A program for one condition.
pub(crate) struct Test {
    program: Program,
    result: Slot,
}

impl Test {
    /// Whether the condition is true.
    #[inline]
    pub fn poll(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<bool>> {
        ready!(self.program.poll(frame, cx))?;
        Poll::Ready(Ok(frame.is_true(self.result)))
    }

    pub async fn run(&mut self, frame: &mut Frame) -> SqlResult<bool> {
        poll_fn(|cx| self.poll(frame, cx)).await
    }

    /// The result of the subquery at a place among the plans, if it has run and cannot change.
    pub fn subquery_result(&self, place: usize) -> Option<&Datum<'static>> {
        self.program.steps.iter().find_map(|step| match &step.kind {
            Kind::Subquery(subplan) => subplan.known(place),
            _ => None,
        })
    }

    pub fn reset(&mut self, how: Reset) {
        self.program.reset(how);
    }
}
