//! Operators for inputs that have an order already: groups of adjacent rows, and merging.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::task::{Context, ready};

use quorate_bind::tree::{Expr, Op, SortKey};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::order::{Direction, append_sort_key};

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::plan::{Node, Plan};
use crate::{Frame, RowBuffer, Slot};

/// The rows that a branch of a merge is asked for beyond twice its even share.
const SPARE_ROWS: u64 = 4;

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
    /// Whether it belongs to a stage. The others are read beside all stages.
    is_staged: bool,
    /// The branches among which the wanted rows are divided; 1 if it must know their full number.
    sharers: u64,
}

struct Merge {
    branches: Vec<Branch>,
    columns: Vec<Slot>,
    /// The branches of each stage, the first one last.
    stages: Vec<Vec<usize>>,
    /// The stages that have begun, and the branches of the last one that have not ended.
    begun: usize,
    running: usize,
    /// The keys of the branches' next rows.
    heads: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
    /// The branches whose next rows are missing, the first one last.
    missing: Vec<usize>,
}

impl Merge {
    fn rewind(&mut self) {
        self.heads.clear();
        self.missing.clear();
        let places = (0..self.branches.len()).rev();
        self.missing.extend(places.filter(|place| !self.branches[*place].is_staged));
        self.begun = 0;
        self.begin_stage();
    }

    fn begin_stage(&mut self) {
        let Some(stage) = self.stages.get(self.begun) else { return };
        self.missing.extend(stage);
        self.running = stage.len();
        self.begun += 1;
    }
}

impl Operator for Merge {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        while let Some(place) = self.missing.last().copied() {
            let Branch { rows, keys, head, is_staged, .. } = &mut self.branches[place];
            let has_row = ready!(rows.next(frame, cx))?;
            self.missing.pop();
            if has_row {
                let mut key = Vec::new();
                keys.iter().try_for_each(|(slot, ty, direction)| {
                    append_sort_key(&frame[*slot], *ty, *direction, &mut key)
                })?;
                head.clear();
                head.save(frame, &self.columns)?;
                self.heads.push(Reverse((key, place)));
            } else if *is_staged {
                self.running -= 1;
                if self.running == 0 {
                    self.begin_stage();
                }
            }
        }
        let Some(Reverse((_, place))) = self.heads.pop() else { return row(false) };
        self.branches[place].head.load(0, frame, &self.columns);
        self.missing.push(place);
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        self.rewind();
        for Branch { rows, head, .. } in &mut self.branches {
            head.clear();
            rows.reset(how);
        }
    }

    fn expect(&mut self, wanted: Wanted) {
        for Branch { rows, sharers, .. } in &mut self.branches {
            let share = (wanted.rows / *sharers).saturating_mul(2).saturating_add(SPARE_ROWS);
            rows.expect(if share < wanted.rows { wanted.resized(share) } else { wanted });
        }
    }
}

/// Whether a plan only scans, and so can read on at little cost.
fn reads_on(plan: &Plan) -> bool {
    let mut is_scan = true;
    plan.visit(&mut |node| is_scan &= matches!(node, Node::Scan(_) | Node::Op(Op::Compute(_))));
    is_scan
}

impl Builder<'_> {
    pub(super) fn groups(&mut self, plan: &Plan, keys: &[Expr]) -> SqlResult<Boxed> {
        let ((input, keys), columns) =
            (self.typed(&plan.inputs[0], keys)?, slots(&plan.inputs[0].live));
        let (group, key, held, is_input_done) = Default::default();
        Ok(Box::new(Groups { input, keys, columns, group, key, held, is_input_done }))
    }

    pub(super) fn merge(
        &mut self,
        plan: &Plan,
        union: &Op,
        order: &[SortKey],
        stage_of: &[Option<usize>],
    ) -> SqlResult<Boxed> {
        let Op::SetOperation(_, columns, lists) = union else {
            return Err(SqlError::internal("a union is expected"));
        };
        let mut stages =
            vec![Vec::new(); stage_of.iter().flatten().max().map_or(0, |last| last + 1)];
        for (place, stage) in stage_of.iter().enumerate().rev() {
            stage.iter().for_each(|stage| stages[*stage].push(place));
        }
        let unstaged = stage_of.iter().filter(|stage| stage.is_none()).count();
        let mut branches = Vec::new();
        for (place, rows) in self.branches_of(plan, columns, lists)?.into_iter().enumerate() {
            let (rows, values) = self.computed(rows, order.iter().map(|key| &key.expr))?;
            let keys =
                values.into_iter().zip(order).map(|(slot, key)| (slot, key.expr.ty, key.direction));
            let beside = stage_of[place].map_or(unstaged, |stage| stages[stage].len());
            branches.push(Branch {
                rows,
                keys: keys.collect(),
                head: RowBuffer::default(),
                is_staged: stage_of[place].is_some(),
                sharers: if reads_on(&plan.inputs[place]) { beside as u64 } else { 1 },
            });
        }
        let (begun, running, heads, missing) = Default::default();
        let columns = slots(columns);
        let mut merge = Merge { branches, columns, stages, begun, running, heads, missing };
        merge.rewind();
        Ok(Box::new(merge))
    }
}
