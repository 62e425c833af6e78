//! `UNION ALL`, `INTERSECT` and `EXCEPT`.

use std::collections::HashMap;
use std::task::{Context, ready};

use quorate_bind::tree::{Col, Expr, SetOperator};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::basic::computing;
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row};
use crate::plan::Plan;
use crate::{Frame, Reservation, Slot};

struct Append {
    inputs: Vec<Boxed>,
    at: usize,
}

impl Operator for Append {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        while let Some(input) = self.inputs.get_mut(self.at) {
            if ready!(input.next(frame, cx))? {
                return row(true);
            }
            self.at += 1;
        }
        row(false)
    }

    fn reset(&mut self, how: Reset) {
        self.at = 0;
        self.inputs.iter_mut().for_each(|input| input.reset(how));
    }

    fn expect(&mut self, wanted: Wanted) {
        self.inputs.iter_mut().for_each(|input| input.expect(wanted));
    }
}

struct SetOperation {
    operator: SetOperator,
    inputs: Vec<Boxed>,
    columns: Vec<(Slot, PgType)>,
    /// How often the right side has each row that has not been matched yet.
    counts: HashMap<Vec<u8>, u64>,
    is_counted: bool,
    key: Vec<u8>,
    memory: Reservation,
}

impl SetOperation {
    fn count(&mut self, frame: &mut Frame) -> SqlResult<&mut u64> {
        frame.key_of(&self.columns, &mut self.key)?;
        if !self.counts.contains_key(&self.key) {
            self.memory.grow(frame, self.key.len() + 56)?;
        }
        Ok(self.counts.entry(self.key.clone()).or_default())
    }
}

impl Operator for SetOperation {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        while !self.is_counted && ready!(self.inputs[1].next(frame, cx))? {
            *self.count(frame)? += 1;
        }
        self.is_counted = true;
        while ready!(self.inputs[0].next(frame, cx))? {
            let (operator, count) = (self.operator, self.count(frame)?);
            let is_on_right = *count > 0;
            *count = match operator {
                SetOperator::Intersect(false) => 0,
                SetOperator::Except(false) => 1,
                _ => count.saturating_sub(1),
            };
            if is_on_right == matches!(operator, SetOperator::Intersect(_)) {
                return row(true);
            }
        }
        row(false)
    }

    fn reset(&mut self, how: Reset) {
        (self.counts, self.is_counted, self.memory) =
            (HashMap::new(), false, Reservation::default());
        self.inputs.iter_mut().for_each(|input| input.reset(how));
    }
}

impl Builder<'_> {
    /// The inputs of a plan, each of which computes the same columns from its own list.
    pub(super) fn branches_of(
        &mut self,
        plan: &Plan,
        columns: &[Col],
        lists: &[Vec<Expr>],
    ) -> SqlResult<Vec<Boxed>> {
        let branch = |(input, list): (&Plan, &Vec<Expr>)| {
            Ok(computing(
                self.operator(input)?,
                self.assignments(columns.iter().copied().zip(list))?,
            ))
        };
        plan.inputs.iter().zip(lists).map(branch).collect()
    }

    pub(super) fn with_types(&self, columns: &[Col]) -> Vec<(Slot, PgType)> {
        columns.iter().map(|col| (Slot::from(*col), self.planned.columns[col.index()].ty)).collect()
    }

    pub(super) fn append(
        &mut self,
        plan: &Plan,
        columns: &[Col],
        lists: &[Vec<Expr>],
    ) -> SqlResult<Boxed> {
        Ok(Box::new(Append { inputs: self.branches_of(plan, columns, lists)?, at: 0 }))
    }

    pub(super) fn set_operation(
        &mut self,
        plan: &Plan,
        operator: SetOperator,
        columns: &[Col],
        lists: &[Vec<Expr>],
    ) -> SqlResult<Boxed> {
        let (inputs, columns) = (self.branches_of(plan, columns, lists)?, self.with_types(columns));
        let (counts, key, memory) = Default::default();
        Ok(Box::new(SetOperation {
            operator,
            inputs,
            columns,
            counts,
            is_counted: false,
            key,
            memory,
        }))
    }
}
