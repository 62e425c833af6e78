//! `WITH` queries whose rows are shared, and recursion. A query runs only as far as it is read.

use std::task::{Context, Poll, ready};

use quorate_bind::tree::{Col, CteId, Expr};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::distinct::Seen;
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::frame::Dependencies;
use crate::plan::{Plan, Selection};
use crate::{Frame, RowBuffer, Slot};

/// The state of one `WITH` query.
#[derive(Default)]
pub(crate) struct Shared {
    /// The query with the slots of its outputs; none for one that writes, and has been run.
    source: Option<(Boxed, Vec<Slot>)>,
    outer: Dependencies,
    pub rows: RowBuffer,
    is_complete: bool,
    /// The work table, while the query is being polled if it is recursive.
    work: RowBuffer,
}

impl Shared {
    pub fn new(builder: &mut Builder<'_>, query: &Selection) -> SqlResult<Self> {
        let mut outer = query.plan.outer_columns();
        let defined = query.plan.defined();
        outer.extend(
            query.outputs.iter().flat_map(Expr::columns).filter(|col| !defined.contains(col)),
        );
        let (source, _) = builder.volatile_part(outer.clone(), |builder| {
            let input = builder.operator(&query.plan)?;
            builder.computed(input, &query.outputs)
        })?;
        Ok(Self { source: Some(source), outer: Dependencies::on(outer), ..Self::default() })
    }

    pub fn release(&mut self) {
        self.restart(Reset::Release);
        self.outer.forget();
    }

    fn restart(&mut self, how: Reset) {
        self.source.iter_mut().for_each(|(source, _)| source.reset(how));
        self.rows.clear();
        self.work.clear();
        self.is_complete = false;
    }
}

/// Copies a row of a buffer that the frame owns. Returns whether there is such a row.
fn load(
    frame: &mut Frame,
    buffer: impl Fn(&mut Frame) -> &mut RowBuffer,
    at: &mut usize,
    columns: &[Slot],
) -> bool {
    let rows = std::mem::take(buffer(frame));
    let has_row = *at < rows.len();
    if has_row {
        rows.load(*at, frame, columns);
        *at += 1;
    }
    *buffer(frame) = rows;
    has_row
}

struct Reader {
    id: usize,
    columns: Vec<Slot>,
    at: Option<usize>,
    /// The number of rows that the reader expects, until it is passed to the query.
    wanted: Option<Wanted>,
}

pub(super) fn reader(id: CteId, columns: &[Col]) -> Boxed {
    Box::new(Reader { id: id.0, columns: slots(columns), at: None, wanted: None })
}

impl Reader {
    /// Runs the query for one more row. The query may use the frame's entry for its work table.
    #[recursive::recursive]
    fn extend(&self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        let Some((mut source, outputs)) = frame.shared[self.id].source.take() else {
            return Poll::Ready(Ok(()));
        };
        let next = source.next(frame, cx);
        let mut rows = std::mem::take(&mut frame.shared[self.id].rows);
        let saved = next.map(|has_row| {
            has_row.and_then(|has_row| {
                if has_row { rows.save(frame, &outputs).map(|()| true) } else { Ok(false) }
            })
        });
        let shared = &mut frame.shared[self.id];
        (shared.source, shared.rows) = (Some((source, outputs)), rows);
        shared.is_complete = !ready!(saved)?;
        Poll::Ready(Ok(()))
    }
}

impl Operator for Reader {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if self.at.is_none() && frame.shared[self.id].source.is_some() {
            let mut shared = std::mem::take(&mut frame.shared[self.id]);
            if shared.outer.changed(frame) {
                shared.restart(Reset::Rescan);
            }
            // Another reader may ask for more, so the number is never exact.
            if let (Some((source, _)), Some(wanted)) = (&mut shared.source, self.wanted.take())
                && shared.rows.is_empty()
            {
                source.expect(wanted.resized(wanted.rows));
            }
            frame.shared[self.id] = shared;
        }
        let mut at = *self.at.get_or_insert(0);
        ready!(frame.tick(cx))?;
        if at == frame.shared[self.id].rows.len() && !frame.shared[self.id].is_complete {
            ready!(self.extend(frame, cx))?;
        }
        let has_row = load(frame, |frame| &mut frame.shared[self.id].rows, &mut at, &self.columns);
        self.at = Some(at);
        row(has_row)
    }

    fn reset(&mut self, _: Reset) {
        (self.at, self.wanted) = (None, None);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.wanted = Some(wanted);
    }
}

struct WorkTable(usize, Vec<Slot>, usize);

pub(super) fn work_table(id: CteId, columns: &[Col]) -> Boxed {
    Box::new(WorkTable(id.0, slots(columns), 0))
}

impl Operator for WorkTable {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        ready!(frame.tick(cx))?;
        row(load(frame, |frame| &mut frame.shared[self.0].work, &mut self.2, &self.1))
    }

    fn reset(&mut self, _: Reset) {
        self.2 = 0;
    }
}

struct Recursive {
    id: usize,
    terms: Vec<Boxed>,
    columns: Vec<Slot>,
    seen: Option<Seen>,
    /// The slot that counts the iterations. The count goes on across rescans.
    iteration: (Slot, i64),
    is_recurring: bool,
    /// The rows of the current iteration.
    fresh: RowBuffer,
}

impl Operator for Recursive {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        loop {
            if ready!(self.terms[usize::from(self.is_recurring)].next(frame, cx))? {
                if self.seen.as_mut().map_or(Ok(true), |seen| seen.insert(frame))? {
                    return Poll::Ready(self.fresh.save(frame, &self.columns).map(|()| true));
                }
            } else if self.fresh.is_empty() {
                return row(false);
            } else {
                frame.shared[self.id].work = std::mem::take(&mut self.fresh);
                (self.is_recurring, self.iteration.1) = (true, self.iteration.1 + 1);
                frame[self.iteration.0] = Datum::Int(self.iteration.1);
                self.terms[1].reset(Reset::Rescan);
            }
        }
    }

    fn reset(&mut self, how: Reset) {
        self.is_recurring = false;
        self.fresh.clear();
        self.seen.iter_mut().for_each(Seen::clear);
        self.terms.iter_mut().for_each(|term| term.reset(how));
    }
}

impl Builder<'_> {
    pub(super) fn recursive(
        &mut self,
        plan: &Plan,
        (id, iteration): (CteId, Col),
        (columns, outputs): (&[Col], &[Vec<Expr>]),
        is_distinct: bool,
    ) -> SqlResult<Boxed> {
        Ok(Box::new(Recursive {
            id: id.0,
            terms: self.branches_of(plan, columns, outputs)?,
            columns: slots(columns),
            seen: is_distinct.then(|| Seen::new(self.with_types(columns))),
            iteration: (iteration.into(), 0),
            is_recurring: false,
            fresh: RowBuffer::default(),
        }))
    }
}
