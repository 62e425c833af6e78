//! Joins. A nested loop runs its right side for each left row; if that side is a hash table, the
//! loop is a hash join.

use std::collections::HashMap;
use std::task::{Context, Poll, ready};

use quorate_bind::tree::{Expr, JoinKind};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use super::basic::Matching;
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::eval::Program;
use crate::frame::Dependencies;
use crate::plan::{Node, Plan};
use crate::{Frame, Reservation, RowBuffer, Slot};

/// The rows that a join returns for one left row.
pub(super) struct Matcher {
    kind: JoinKind,
    on: Matching,
    /// The right side's columns.
    right: Vec<Slot>,
    is_matched: bool,
    is_done: bool,
}

impl Matcher {
    pub fn new(
        builder: &mut Builder<'_>,
        kind: JoinKind,
        on: &[Expr],
        right: &Plan,
    ) -> SqlResult<Self> {
        Ok(Self {
            kind,
            on: Matching::new(builder.test(on)?),
            right: slots(&right.live),
            is_matched: false,
            is_done: true,
        })
    }

    /// Prepares for a new left row. `wanted` is what the join's reader has announced.
    pub fn start(&mut self, right: &mut dyn Operator, wanted: Option<Wanted>) {
        right.reset(Reset::Rescan);
        let needs_one =
            matches!(self.kind, JoinKind::Semi | JoinKind::Anti).then_some(Wanted::exactly(1));
        needs_one.or(wanted).into_iter().for_each(|wanted| right.expect(wanted.roughly()));
        (self.is_matched, self.is_done) = (false, false);
    }

    pub fn next(
        &mut self,
        right: &mut dyn Operator,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Next {
        if self.is_done {
            return row(false);
        }
        let has_match = ready!(self.on.next(right, frame, cx))?;
        let is_alone = !has_match && !self.is_matched;
        self.is_matched |= has_match;
        self.is_done = !has_match || matches!(self.kind, JoinKind::Semi | JoinKind::Anti);
        row(match self.kind {
            JoinKind::Inner | JoinKind::Semi => has_match,
            JoinKind::Anti => is_alone,
            JoinKind::Left | JoinKind::Full => {
                if is_alone {
                    frame.set_null(&self.right);
                }
                has_match || is_alone
            }
        })
    }

    pub fn reset(&mut self, how: Reset) {
        self.is_done = true;
        self.on.reset(how);
    }
}

struct NestedLoop {
    left: Boxed,
    right: Boxed,
    matcher: Matcher,
    wanted: Option<Wanted>,
    /// The left columns that a volatile right side reads.
    renewed: Vec<Slot>,
}

impl Operator for NestedLoop {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        while !ready!(self.matcher.next(&mut *self.right, frame, cx))? {
            if !ready!(self.left.next(frame, cx))? {
                return row(false);
            }
            frame.renew(&self.renewed);
            self.matcher.start(&mut *self.right, self.wanted);
        }
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        self.wanted = None;
        self.left.reset(how);
        self.right.reset(how);
        self.matcher.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.wanted = Some(wanted);
        self.left.expect(wanted.roughly());
    }
}

/// See [`Node::Hashed`].
pub(super) struct Hashed {
    input: Boxed,
    keys: Vec<(Slot, PgType)>,
    probe: (Program, Vec<(Slot, PgType)>),
    columns: Vec<Slot>,
    outer: Dependencies,
    patience: u32,
    /// The searches since the outer values have changed.
    searches: u32,
    table: Table,
    phase: Phase,
    /// The key that is looked for, and that of an input row.
    wanted: Vec<u8>,
    key: Vec<u8>,
}

#[derive(Default)]
struct Table {
    rows: RowBuffer,
    /// The first and the last row of each key, and for each row the next one with its key.
    chains: HashMap<Vec<u8>, (usize, usize)>,
    next: Vec<Option<usize>>,
    is_complete: bool,
    memory: Reservation,
}

#[derive(Clone, Copy)]
enum Phase {
    Start,
    Building,
    /// The input is searched without a table.
    Searching,
    /// The next row of the table to return.
    Returning(Option<usize>),
}

impl Hashed {
    pub fn new(builder: &mut Builder<'_>, plan: &Plan) -> SqlResult<Self> {
        let Node::Hashed { keys: pairs, patience } = &plan.node else {
            return Err(SqlError::internal("a hash table is expected"));
        };
        let (input, keys) = builder.typed(&plan.inputs[0], pairs.iter().map(|[inner, _]| inner))?;
        let (program, probe) = builder.program(pairs.iter().map(|[_, outer]| outer))?;
        Ok(Self {
            input,
            keys,
            probe: (
                program,
                probe.into_iter().zip(pairs.iter().map(|[_, outer]| outer.ty)).collect(),
            ),
            columns: slots(&plan.live),
            outer: Dependencies::on(plan.inputs[0].outer_columns()),
            patience: *patience,
            searches: 0,
            table: Table::default(),
            phase: Phase::Start,
            wanted: Vec::new(),
            key: Vec::new(),
        })
    }

    /// Reads the input into the table. Without keys, it stops after each row, which may be enough.
    fn build(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        while !self.table.is_complete && ready!(self.input.next(frame, cx))? {
            let Table { rows, chains, next, memory, .. } = &mut self.table;
            let place = rows.len();
            rows.save(frame, &self.columns)?;
            next.push(None);
            frame.key_of(&self.keys, &mut self.key)?;
            match chains.get_mut(&self.key) {
                Some((_, last)) => next[std::mem::replace(last, place)] = Some(place),
                None => drop(chains.insert(self.key.clone(), (place, place))),
            }
            memory.grow(frame, self.key.len() + 64)?;
        }
        self.table.is_complete = true;
        Poll::Ready(Ok(()))
    }

    /// Makes sure that the table is that of the current outer values.
    fn refresh(&mut self, frame: &Frame) {
        if self.outer.changed(frame) {
            (self.table, self.searches) = (Table::default(), 0);
        }
        if !self.table.is_complete {
            self.table = Table::default();
            self.input.reset(Reset::Rescan);
        }
    }

    /// Moves to the next matching row, and returns its place in the table if there is a table.
    fn next_place(
        &mut self,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<Option<usize>>> {
        loop {
            match self.phase {
                Phase::Start => {
                    ready!(self.probe.0.poll(frame, cx))?;
                    if self.probe.1.iter().any(|(slot, _)| frame[*slot].is_null()) {
                        return Poll::Ready(Ok(None));
                    }
                    frame.key_of(&self.probe.1, &mut self.wanted)?;
                    self.refresh(frame);
                    self.searches = self.searches.saturating_add(1);
                    self.phase = if self.searches > self.patience {
                        Phase::Building
                    } else {
                        Phase::Searching
                    };
                }
                Phase::Building => {
                    ready!(self.build(frame, cx))?;
                    self.phase = Phase::Returning(
                        self.table.chains.get(&self.wanted).map(|(first, _)| *first),
                    );
                }
                Phase::Searching if !ready!(self.input.next(frame, cx))? => {
                    return Poll::Ready(Ok(None));
                }
                Phase::Searching => {
                    frame.key_of(&self.keys, &mut self.key)?;
                    if self.key == self.wanted {
                        return Poll::Ready(Ok(Some(0)));
                    }
                }
                Phase::Returning(place) => {
                    ready!(frame.tick(cx))?;
                    if let Some(place) = place {
                        self.table.rows.load(place, frame, &self.columns);
                        self.phase = Phase::Returning(self.table.next[place]);
                    }
                    return Poll::Ready(Ok(place));
                }
            }
        }
    }
}

impl Operator for Hashed {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        self.next_place(frame, cx).map_ok(|place| place.is_some())
    }

    fn reset(&mut self, how: Reset) {
        self.phase = Phase::Start;
        self.probe.0.reset(how);
        if how == Reset::Release {
            self.table = Table::default();
            self.outer.forget();
            self.input.reset(how);
        }
    }
}

/// A hash table that remembers the row it has returned last.
struct Tracked(Hashed, Option<usize>);

impl Operator for Tracked {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        self.1 = ready!(self.0.next_place(frame, cx))?;
        row(self.1.is_some())
    }

    fn reset(&mut self, how: Reset) {
        self.0.reset(how);
    }
}

struct FullJoin {
    left: (Boxed, Vec<Slot>),
    right: Tracked,
    matcher: Matcher,
    /// For each right row, whether it has had a match; `None` before the table is built.
    matched: Option<Vec<bool>>,
    is_refreshed: bool,
    /// Once the left side has ended: the next right row to look at.
    rest: Option<usize>,
}

impl Operator for FullJoin {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if !std::mem::replace(&mut self.is_refreshed, true) {
            self.right.0.refresh(frame);
        }
        ready!(self.right.0.build(frame, cx))?;
        let matched =
            self.matched.get_or_insert_with(|| vec![false; self.right.0.table.rows.len()]);
        while self.rest.is_none() {
            if ready!(self.matcher.next(&mut self.right, frame, cx))? {
                self.right.1.into_iter().for_each(|place| matched[place] = true);
                return row(true);
            }
            match ready!(self.left.0.next(frame, cx))? {
                true => self.matcher.start(&mut self.right, None),
                false => self.rest = Some(0),
            }
        }
        let Some(place) = (self.rest.unwrap_or(0)..matched.len()).find(|place| !matched[*place])
        else {
            return row(false);
        };
        self.rest = Some(place + 1);
        frame.set_null(&self.left.1);
        self.right.0.table.rows.load(place, frame, &self.right.0.columns);
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        (self.matched, self.rest, self.is_refreshed) = (None, None, false);
        self.left.0.reset(how);
        self.right.reset(how);
        self.matcher.reset(how);
    }
}

impl Builder<'_> {
    pub(super) fn nested_loop(
        &mut self,
        plan: &Plan,
        kind: JoinKind,
        on: &[Expr],
    ) -> SqlResult<Boxed> {
        let (left, lateral) = (self.operator(&plan.inputs[0])?, &plan.inputs[1]);
        let (right, mut renewed) = match lateral.is_volatile(&self.planned.subplans) {
            true => {
                self.volatile_part(lateral.outer_columns(), |builder| builder.operator(lateral))?
            }
            false => (self.operator(lateral)?, Vec::new()),
        };
        renewed.retain(|slot| slots(&plan.inputs[0].live).contains(slot));
        Ok(Box::new(NestedLoop {
            left,
            right,
            matcher: Matcher::new(self, kind, on, &plan.inputs[1])?,
            wanted: None,
            renewed,
        }))
    }

    pub(super) fn full_join(&mut self, plan: &Plan, on: &[Expr]) -> SqlResult<Boxed> {
        let left = (self.operator(&plan.inputs[0])?, slots(&plan.inputs[0].live));
        let (right, matcher) = (
            Hashed::new(self, &plan.inputs[1])?,
            Matcher::new(self, JoinKind::Full, on, &plan.inputs[1])?,
        );
        Ok(Box::new(FullJoin {
            left,
            right: Tracked(right, None),
            matcher,
            matched: None,
            is_refreshed: false,
            rest: None,
        }))
    }
}
