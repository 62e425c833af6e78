//! Subqueries in expressions. One runs again only if a value that it reads has changed.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quorate_bind::tree::{Col, Scope, SubqueryKind};
use quorate_functions::aggregates::array_of_values;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::Program;
use super::row_set::RowSet;
use crate::frame::Dependencies;
use crate::ops::{Builder, Operator, Reset, Wanted};
use crate::{Frame, Reservation, Slot};

pub(super) struct Subplan {
    /// The place among the plans, if the subquery has one result for the whole execution.
    constant: Option<usize>,
    kind: SubqueryKind,
    /// The type of the result.
    ty: PgType,
    /// The rows, each with its value computed.
    rows: Box<dyn Operator>,
    value: (Slot, PgType),
    /// For an `IN` that is answered from a set: the program of its left side, and the set.
    probe: Option<(Program, RowSet)>,
    outer: Dependencies,
    /// Whether the result depends on more than the outer columns.
    is_fresh: bool,
    /// The outer columns for each of whose rows a volatile subquery runs.
    renewed: Vec<Slot>,
    state: State,
    result: Datum<'static>,
    values: Vec<Datum<'static>>,
    memory: Reservation,
}

#[derive(PartialEq)]
enum State {
    Idle,
    /// Rows are being read; so many have been.
    Reading(usize),
    /// The left side of `IN` is being computed.
    Probing,
}

impl Subplan {
    pub fn new(
        builder: &mut Builder<'_>,
        (place, ty): (usize, PgType),
        outer: &[Col],
        operands: Vec<Slot>,
    ) -> SqlResult<Self> {
        let planned = Arc::clone(builder.planned);
        let subplan = &planned.subplans[place];
        let is_fresh = subplan.probes.is_empty() && !operands.is_empty();
        let is_constant = outer.is_empty() && operands.is_empty() && !subplan.is_volatile;
        let volatile_outer = outer.iter().copied().filter(|_| subplan.is_volatile).collect();
        let (rows, renewed) =
            builder.volatile_part(volatile_outer, |builder| builder.operator(&subplan.plan))?;
        builder.with_operands(Scope::Construct, operands, |builder| {
            let (rows, slots) = builder.computed(rows, &subplan.values)?;
            let probe = (!subplan.probes.is_empty()).then(|| {
                let (program, left) = builder.program(&subplan.probes)?;
                let set = RowSet::new((&subplan.probes, &left), (&subplan.values, &slots))?;
                Ok::<_, SqlError>((program, set))
            });
            Ok(Self {
                constant: (is_constant && probe.is_none()).then_some(place),
                kind: subplan.kind,
                ty,
                rows,
                value: (slots[0], subplan.values[0].ty),
                probe: probe.transpose()?,
                outer: Dependencies::on(outer.iter().copied()),
                is_fresh,
                renewed,
                state: State::Idle,
                result: Datum::Null,
                values: Vec::new(),
                memory: Reservation::default(),
            })
        })
    }

    /// The result of the plan at a place, if that is this one and its result cannot change.
    pub fn known(&self, place: usize) -> Option<&Datum<'static>> {
        let has_run = self.state == State::Idle && self.outer.are_seen();
        (self.constant == Some(place) && has_run).then_some(&self.result)
    }

    pub fn reset(&mut self, how: Reset) {
        if how == Reset::Release || self.state != State::Idle {
            self.outer.forget();
            self.rows.reset(how);
            self.probe.iter_mut().for_each(|(program, ..)| program.reset(how));
            self.clear();
            self.state = State::Idle;
        }
    }

    fn clear(&mut self) {
        let is_false = matches!(self.kind, SubqueryKind::Exists | SubqueryKind::Any);
        self.result = if is_false { Datum::Bool(false) } else { Datum::Null };
        self.probe.iter_mut().for_each(|(_, set)| set.clear());
        (self.values, self.memory) = (Vec::new(), Reservation::default());
    }

    pub fn poll(
        &mut self,
        to: Slot,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<()>> {
        if self.state == State::Idle {
            frame.renew(&self.renewed);
        }
        if self.state == State::Idle && (self.outer.changed(frame) || self.is_fresh) {
            self.rows.reset(Reset::Rescan);
            if self.kind == SubqueryKind::Exists {
                self.rows.expect(Wanted::exactly(1));
            }
            self.clear();
            self.state = State::Reading(0);
        }
        while let State::Reading(count) = self.state {
            let goes_on = ready!(self.rows.next(frame, cx))? && self.take(count, frame)?;
            self.state = if goes_on { State::Reading(count + 1) } else { State::Probing };
            if !goes_on && self.kind == SubqueryKind::Array {
                self.result =
                    array_of_values(std::mem::take(&mut self.values), self.value.1, self.ty)?;
            }
        }
        self.state = State::Probing;
        if let Some((program, set)) = &mut self.probe {
            ready!(program.poll(frame, cx))?;
            self.result = set.test(frame)?;
        }
        self.state = State::Idle;
        frame[to].assign(&self.result);
        Poll::Ready(Ok(()))
    }

    /// Takes the value of a row, and returns whether more rows matter.
    fn take(&mut self, count: usize, frame: &mut Frame) -> SqlResult<bool> {
        let (value, mut bytes) = (&frame[self.value.0], 0);
        match self.kind {
            SubqueryKind::Scalar if count > 0 => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
            }
            SubqueryKind::Scalar => self.result.assign(value),
            SubqueryKind::Array => {
                bytes = size_of::<Datum<'_>>() + value.length();
                self.values.push(value.clone());
            }
            SubqueryKind::Any if let Some((_, set)) = &mut self.probe => {
                bytes = set.insert(frame)?
            }
            SubqueryKind::Exists | SubqueryKind::Any => match value {
                Datum::Bool(true) => {
                    self.result = Datum::Bool(true);
                    return Ok(false);
                }
                Datum::Null => self.result = Datum::Null,
                _ => {}
            },
        }
        self.memory.grow(frame, bytes).map(|()| true)
    }
}
