//! Operators for inputs that have an order already: groups of adjacent rows, and merging.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::task::{Context, ready};

use quorate_bind::tree::{Expr, Op, SortKey};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::order::{Direction, append_sort_key};

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::plan::Plan;
use crate::{Frame, RowBuffer, Slot};

/// Returns the rows of one group, and after [`Reset::NextGroup`] those of the next one.
struct Groups {
    input: Boxed,
    keys: Vec<(Slot, PgType)>,
    columns: Vec<Slot>,
    /// The key of the current group, and that of the current row.
    group: Option<Vec<u8>>,
    key: Vec<u8>,
    /// The first row of the next group.
    held: RowBuffer,
    is_input_done: bool,
}

impl Operator for Groups {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if !self.held.is_empty() {
            self.held.load(0, frame, &self.columns);
            self.held.clear();
            return row(true);
        }
        self.is_input_done = self.is_input_done || !ready!(self.input.next(frame, cx))?;
        if self.is_input_done {
            return row(false);
        }
        frame.key_of(&self.keys, &mut self.key)?;
        let group = self.group.get_or_insert_with(|| self.key.clone());
        if *group != self.key {
            std::mem::swap(group, &mut self.key);
            self.held.save(frame, &self.columns)?;
        }
        row(self.held.is_empty())
    }

    fn reset(&mut self, how: Reset) {
        if how != Reset::NextGroup {
            (self.group, self.is_input_done) = (None, false);
            self.held.clear();
            self.input.reset(how);
        }
    }

    fn expect(&mut self, wanted: Wanted) {
        // Only the row after a group tells that it has ended.
        self.input.expect(wanted.resized(wanted.rows.saturating_add(1)));
    }
}

struct Branch {
    rows: Boxed,
    keys: Vec<(Slot, PgType, Direction)>,
    /// The branch's next row.
    head: RowBuffer,
}

struct Merge {
    branches: Vec<Branch>,
    columns: Vec<Slot>,
    /// The keys of the branches' next rows.
    heads: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
    /// The branches whose next rows are missing, the first one last.
    missing: Vec<usize>,
}

impl Operator for Merge {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        while let Some(place) = self.missing.last().copied() {
            let Branch { rows, keys, head } = &mut self.branches[place];
            if ready!(rows.next(frame, cx))? {
                let mut key = Vec::new();
                keys.iter().try_for_each(|(slot, ty, direction)| {
                    append_sort_key(&frame[*slot], *ty, *direction, &mut key)
                })?;
                head.clear();
                head.save(frame, &self.columns)?;
                self.heads.push(Reverse((key, place)));
            }
            self.missing.pop();
        }
        let Some(Reverse((_, place))) = self.heads.pop() else { return row(false) };
        self.branches[place].head.load(0, frame, &self.columns);
        self.missing.push(place);
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        self.heads.clear();
        self.missing = (0..self.branches.len()).rev().collect();
        for Branch { rows, head, .. } in &mut self.branches {
            head.clear();
            rows.reset(how);
        }
    }

    fn expect(&mut self, wanted: Wanted) {
        self.branches.iter_mut().for_each(|branch| branch.rows.expect(wanted));
    }
}

impl Builder<'_> {
    pub(super) fn groups(&mut self, plan: &Plan, keys: &[Expr]) -> SqlResult<Boxed> {
        let ((input, keys), columns) =
            (self.typed(&plan.inputs[0], keys)?, slots(&plan.inputs[0].live));
        let (group, key, held, is_input_done) = Default::default();
        Ok(Box::new(Groups { input, keys, columns, group, key, held, is_input_done }))
    }

    pub(super) fn merge(&mut self, plan: &Plan, union: &Op, order: &[SortKey]) -> SqlResult<Boxed> {
        let Op::SetOperation(_, columns, lists) = union else {
            return Err(SqlError::internal("a union is expected"));
        };
        let mut branches = Vec::new();
        for rows in self.branches_of(plan, columns, lists)? {
            let (rows, values) = self.computed(rows, order.iter().map(|key| &key.expr))?;
            let keys =
                values.into_iter().zip(order).map(|(slot, key)| (slot, key.expr.ty, key.direction));
            branches.push(Branch { rows, keys: keys.collect(), head: RowBuffer::default() });
        }
        let missing = (0..branches.len()).rev().collect();
        Ok(Box::new(Merge { branches, columns: slots(columns), heads: BinaryHeap::new(), missing }))
    }
}
