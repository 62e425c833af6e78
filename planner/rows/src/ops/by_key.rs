//! A query for the row of one primary key, or for the rows of one short span of it, as a flat
//! program. It builds the keys, decodes the rows and computes the result with the same expressions
//! as the operators that it stands for.
//!
//! # Invariants
//! * All rows are read before the first is returned.
//! * A span is read no further than the first page of the scan's operator would read it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use quorate_bind::settings::read_by;
use quorate_bind::tree::{Col, Expr, Kind, Op};
use quorate_catalog::IndexId;
use quorate_catalog::kv::{KvTxn, ScanPage, ScanRequest};
use quorate_catalog::row::{Decoding, RowLayout};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::keys::{KeySet, ScanKeys};
use super::reads::Pair;
use super::scan::{FIRST_ROWS, first_page_rows};
use super::{Builder, Next, Reset};
use crate::eval::{Program, Test};
use crate::plan::{Main, Node, Planned, Scan, Selection};
use crate::statistics::usage::ScanUsage;
use crate::{Frame, Slot};

/// The reads of such a program. None of them waits.
pub trait KeyReads {
    /// Appends the stored values of some keys. Returns false to give up.
    fn read(&self, keys: &[Bytes], values: &mut Vec<Option<Bytes>>) -> bool;

    /// The first page of a span that is not empty. `None` gives up.
    fn first_page(&self, scan: &ScanRequest) -> Option<ScanPage>;
}

impl KeyReads for &dyn KvTxn {
    fn read(&self, keys: &[Bytes], values: &mut Vec<Option<Bytes>>) -> bool {
        self.try_get(keys, values)
    }

    fn first_page(&self, scan: &ScanRequest) -> Option<ScanPage> {
        self.try_scan(scan)
    }
}

/// What a plan that has such a program reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Key,
    /// A span, and whether another index may be better for some values.
    Span {
        has_rival: bool,
    },
}

/// How a run has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ran {
    Done,
    /// Something is in the way, and the operators have to run.
    GaveUp,
    /// They have to run because one page was not enough.
    TooLong,
}

/// The parts of such a query.
struct Shape<'a> {
    scan: &'a Arc<Scan>,
    limit: Option<&'a Expr>,
    /// The columns that are computed above the scan, the last ones first.
    computed: Vec<&'a [(Col, Expr)]>,
    outputs: &'a [Expr],
}

/// Whether a scan reads one primary key, or one span that its keys or a limit may keep short.
fn is_short(scan: &Scan, has_limit: bool) -> bool {
    let has_one_span = scan.reads_rows()
        && matches!(&scan.access.keys[..], [keys] if keys.has_one_prefix())
        && (has_limit || scan.access.is_selective());
    scan.access.index == IndexId::PRIMARY
        && (scan.names_one_row() || has_one_span)
        && scan.pruning.is_empty()
        && scan.table.key.is_none()
}

/// Whether an expression needs nothing but the row and the parameters, and has no effect.
fn is_pure(expr: &Expr) -> bool {
    !expr.has_subquery()
        && !expr.is_volatile()
        && !expr.needs_session()
        && !expr.contains(&|part| matches!(part.kind, Kind::Session(_)))
}

impl<'a> Shape<'a> {
    fn of(planned: &'a Planned) -> Option<Self> {
        let Main::Query(Selection { plan, outputs }) = &planned.main else { return None };
        let mut plan = plan;
        let mut limit = None;
        let mut computed = Vec::new();
        let scan = loop {
            match &plan.node {
                Node::Scan(scan) if is_short(scan, limit.is_some()) => break scan,
                Node::Op(Op::Compute(values)) => computed.push(&values[..]),
                Node::Op(Op::Limit { count, offset, ties })
                    if limit.is_none()
                        && ties.is_empty()
                        && matches!(offset.as_const(), Some(Datum::Null | Datum::Int(0))) =>
                {
                    limit = Some(count);
                }
                _ => return None,
            }
            plan = plan.inputs.first()?;
        };
        let values = computed.iter().flat_map(|values| values.iter().map(|(_, value)| value));
        let [keys, _] = scan.exprs();
        let mut for_each_row = scan.filter.iter().chain(values).chain(outputs);
        // Settings may change between the rows of a span.
        let is_steady = |expr: &Expr| scan.access.is_points || read_by(expr).is_empty();
        let is_flat = planned.writes.is_empty()
            && keys.into_iter().chain(limit).all(is_pure)
            && for_each_row.all(|expr| is_pure(expr) && is_steady(expr));
        is_flat.then_some(Self { scan, limit, computed, outputs })
    }
}

/// An instance of the program.
pub(crate) struct KeyProgram {
    frame: Frame,
    scan: Arc<Scan>,
    may_push: bool,
    /// Computes `LIMIT` into its slot.
    limit: (Program, Vec<Slot>),
    keys: ScanKeys,
    found: KeySet,
    values: Vec<Option<Bytes>>,
    decoding: Decoding,
    columns: Vec<Slot>,
    filter: Test,
    /// The computed columns and then the outputs.
    programs: Vec<Program>,
    outputs: Vec<Slot>,
    usage: ScanUsage,
    /// The stored rows that the last run has read, and those of them that are yet to be decoded.
    rows_read: usize,
    undecoded: VecDeque<Pair>,
    /// The rows that `LIMIT` still lets pass.
    rows_left: u64,
    has_row: bool,
}

impl KeyProgram {
    /// What a plan's program reads, if the plan has one.
    pub fn reach(planned: &Planned) -> Option<Reach> {
        let Scan { access, filter, table, .. } = &**Shape::of(planned)?.scan;
        let has_rival = !filter.is_empty() && table.def.indexes.len() > 1;
        Some(if access.is_points { Reach::Key } else { Reach::Span { has_rival } })
    }

    pub fn new(planned: &Arc<Planned>) -> SqlResult<Box<Self>> {
        let shape = Shape::of(planned).ok_or_else(|| SqlError::internal("no query by key"))?;
        let scan = shape.scan;
        let table = &scan.table;
        let mut frame = Frame::new(planned.columns.len(), planned.params);
        let mut builder = Builder::new(&mut frame, planned, false);
        let ids = table.columns.iter().map(|(place, _)| table.def.columns[*place].id);
        let mut programs = Vec::new();
        for values in shape.computed.iter().rev() {
            programs.push(builder.assignments(values.iter().map(|(col, value)| (*col, value)))?);
        }
        let (last, outputs) = builder.program(shape.outputs)?;
        programs.push(last);
        Ok(Box::new(Self {
            limit: builder.program(shape.limit)?,
            keys: ScanKeys::new(&mut builder, scan)?,
            found: KeySet::default(),
            values: Vec::new(),
            decoding: Decoding::new(RowLayout::new(&table.def, &Vec::from_iter(ids))?),
            columns: table.columns.iter().map(|(_, col)| Slot::from(*col)).collect(),
            filter: builder.test(&scan.filter)?,
            programs,
            outputs,
            usage: builder.usage(scan),
            scan: Arc::clone(scan),
            may_push: planned.engine.is_some(),
            rows_read: 0,
            undecoded: VecDeque::new(),
            rows_left: 0,
            has_row: false,
            frame,
        }))
    }

    /// Reads the rows, and computes the first one of the result. Nothing here waits.
    pub fn run(&mut self, params: &[Datum<'static>], reads: &dyn KeyReads) -> Poll<SqlResult<Ran>> {
        let frame = &mut self.frame;
        let cx = &mut Context::from_waker(Waker::noop());
        frame.set_params(params);
        ready!(self.limit.0.poll(frame, cx))?;
        let limit = match self.limit.1.first().map(|slot| &frame[*slot]) {
            None | Some(Datum::Null) => None,
            Some(Datum::Int(count @ 1..)) => Some(count.unsigned_abs()),
            Some(_) => return Poll::Ready(Ok(Ran::GaveUp)),
        };
        self.rows_left = limit.unwrap_or(u64::MAX);
        ready!(self.keys.poll(&mut self.found, frame, cx))?;
        match (&self.found.points[..], &self.found.spans[..]) {
            (keys @ [key], []) if reads.read(keys, &mut self.values) => {
                let stored = self.values.pop().flatten();
                self.rows_read = usize::from(stored.is_some());
                self.undecoded.extend(stored.map(|value| (key.clone(), value)));
            }
            ([], [span]) => {
                let rows = first_page_rows(&self.scan, limit, self.may_push);
                let rows_max = Some(rows.map_or(FIRST_ROWS, |rows| rows.min(FIRST_ROWS)));
                let reverse = self.scan.reverse;
                let scan = ScanRequest { span: span.clone(), reverse, rows_max, program: None };
                let Some(page) = reads.first_page(&scan) else {
                    return Poll::Ready(Ok(Ran::GaveUp));
                };
                self.rows_read = page.rows_read as usize;
                if page.resume.is_some() && !ready!(self.reaches_limit(&page.rows))? {
                    return Poll::Ready(Ok(Ran::TooLong));
                }
                self.undecoded = page.rows.into();
            }
            _ => return Poll::Ready(Ok(Ran::GaveUp)),
        }
        self.advance().map_ok(|_| Ran::Done)
    }

    /// Decodes a row, and returns whether it passes the filter.
    fn passes(&mut self, (key, value): &Pair) -> Next {
        self.decoding.decode(key, value, |at, value| {
            self.frame[self.columns[at]].assign(value);
            Ok(())
        })?;
        self.filter.poll(&mut self.frame, &mut Context::from_waker(Waker::noop()))
    }

    /// Whether as many of some rows pass the filter as `LIMIT` asks for.
    fn reaches_limit(&mut self, rows: &[Pair]) -> Next {
        let mut missing = self.rows_left;
        let is_possible = missing <= rows.len() as u64;
        if !is_possible || self.scan.filter.is_empty() {
            return Poll::Ready(Ok(is_possible));
        }
        let mut rows = rows.iter();
        while missing > 0
            && let Some(row) = rows.next()
        {
            missing -= u64::from(ready!(self.passes(row))?);
        }
        Poll::Ready(Ok(missing == 0))
    }

    /// Whether [`Self::advance`] has anything to compute.
    pub fn has_more(&self) -> bool {
        self.rows_left > 0 && !self.undecoded.is_empty()
    }

    /// Computes the next row of the result, and returns whether there is one.
    pub fn advance(&mut self) -> Next {
        self.has_row = false;
        while !self.has_row
            && self.rows_left > 0
            && let Some(row) = self.undecoded.pop_front()
        {
            self.has_row = ready!(self.passes(&row))?;
        }
        if self.has_row {
            self.rows_left -= 1;
            for program in &mut self.programs {
                ready!(program.poll(&mut self.frame, &mut Context::from_waker(Waker::noop())))?;
            }
        }
        Poll::Ready(Ok(self.has_row))
    }

    /// The key or the start of the span that the last run has read, and how many rows that were.
    /// An absent key counts as one.
    pub fn read(&self) -> (&[Bytes], usize) {
        let first = self.found.first().map_or(&[][..], std::slice::from_ref);
        (first, self.rows_read.max(self.found.points.len()))
    }

    /// The slots of the current row of the result, if there is one.
    pub fn row(&self) -> Option<(&Frame, &[Slot])> {
        self.has_row.then_some((&self.frame, &self.outputs[..]))
    }

    /// Adds the last run to the table's statistics.
    pub fn count(&self) {
        self.usage.began();
        self.usage.read(self.rows_read);
    }

    /// Drops what the instance must not hold until its next run.
    pub fn release(&mut self) {
        self.found.points.clear();
        self.found.spans.clear();
        self.values.clear();
        match self.scan.access.is_points {
            true => self.undecoded.clear(),
            false => self.undecoded = VecDeque::new(),
        }
        self.limit.0.reset(Reset::Release);
        self.keys.reset(Reset::Release);
        self.filter.reset(Reset::Release);
        self.programs.iter_mut().for_each(|program| program.reset(Reset::Release));
        self.frame.release();
    }
}
