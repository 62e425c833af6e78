//! A query for the row of one primary key, as a flat program. It builds the key, decodes the row
//! and computes the result with the same expressions as the operators that it stands for.

use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use quorate_bind::tree::{Col, Expr, Kind, Op};
use quorate_catalog::IndexId;
use quorate_catalog::row::{Decoding, RowLayout};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::keys::{KeySet, ScanKeys};
use super::{Builder, Reset};
use crate::eval::{Program, Test};
use crate::plan::{Equal, Main, Node, Planned, Scan, Selection};
use crate::statistics::usage::ScanUsage;
use crate::{Frame, Slot};

/// Reads the stored value of a key, which is `Some(None)` if it has no row. `None` gives up.
pub type ReadKey<'a> = &'a dyn Fn(&Bytes) -> Option<Option<Bytes>>;

/// The parts of such a query.
struct Shape<'a> {
    scan: &'a Arc<Scan>,
    limit: Option<&'a Expr>,
    /// The columns that are computed above the scan, the last ones first.
    computed: Vec<&'a [(Col, Expr)]>,
    outputs: &'a [Expr],
}

fn has_one_key(scan: &Scan) -> bool {
    let is_single = |equal: &Equal| matches!(equal, Equal::Values(values) if values.len() == 1);
    scan.access.index == IndexId::PRIMARY
        && scan.access.is_points
        && matches!(&scan.access.keys[..], [keys] if keys.equal.iter().all(is_single))
        && scan.is_plain()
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
                Node::Scan(scan) if has_one_key(scan) && planned.writes.is_empty() => break scan,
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
        let mut all =
            keys.into_iter().chain(&scan.filter).chain(limit).chain(values).chain(outputs);
        let is_flat = all.all(is_pure);
        is_flat.then_some(Self { scan, limit, computed, outputs })
    }
}

/// An instance of the program.
pub(crate) struct KeyProgram {
    frame: Frame,
    /// Computes `LIMIT` into its slot.
    limit: (Program, Vec<Slot>),
    keys: ScanKeys,
    found: KeySet,
    decoding: Decoding,
    columns: Vec<Slot>,
    filter: Test,
    /// The computed columns and then the outputs.
    programs: Vec<Program>,
    outputs: Vec<Slot>,
    usage: ScanUsage,
    /// Whether the key of the last run had a row, and whether that passed the filter.
    is_stored: bool,
    has_row: bool,
}

impl KeyProgram {
    /// Whether a plan has such a program.
    pub fn fits(planned: &Planned) -> bool {
        Shape::of(planned).is_some()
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
            decoding: Decoding::new(RowLayout::new(&table.def, &Vec::from_iter(ids))?),
            columns: table.columns.iter().map(|(_, col)| Slot::from(*col)).collect(),
            filter: builder.test(&scan.filter)?,
            programs,
            outputs,
            usage: builder.usage(scan),
            is_stored: false,
            has_row: false,
            frame,
        }))
    }

    /// Computes the result. Returns `false` if the operators have to. Nothing here waits.
    pub fn run(&mut self, params: &[Datum<'static>], read: ReadKey<'_>) -> Poll<SqlResult<bool>> {
        let frame = &mut self.frame;
        let cx = &mut Context::from_waker(Waker::noop());
        frame.set_params(params);
        ready!(self.limit.0.poll(frame, cx))?;
        let lets_row_pass = |slot: &Slot| matches!(frame[*slot], Datum::Null | Datum::Int(1..));
        if !self.limit.1.iter().all(lets_row_pass) {
            return Poll::Ready(Ok(false));
        }
        ready!(self.keys.poll(&mut self.found, frame, cx))?;
        let [key] = &self.found.points[..] else { return Poll::Ready(Ok(false)) };
        let Some(stored) = read(key) else { return Poll::Ready(Ok(false)) };
        (self.is_stored, self.has_row) = (stored.is_some(), false);
        if let Some(value) = stored {
            self.decoding.decode(key, &value, |at, value| {
                frame[self.columns[at]].assign(value);
                Ok(())
            })?;
            self.has_row = ready!(self.filter.poll(frame, cx))?;
        }
        if self.has_row {
            for program in &mut self.programs {
                ready!(program.poll(frame, cx))?;
            }
        }
        Poll::Ready(Ok(true))
    }

    /// The key that the last run has read.
    pub fn keys(&self) -> &[Bytes] {
        &self.found.points
    }

    /// The values of the result, if it has a row.
    pub fn row(&self) -> Option<impl Iterator<Item = &Datum<'static>>> {
        self.has_row.then(|| self.outputs.iter().map(|slot| &self.frame[*slot]))
    }

    /// Adds the last run to the table's statistics.
    pub fn count(&self) {
        self.usage.began();
        self.usage.read(usize::from(self.is_stored));
    }

    /// Drops what the instance must not hold until its next run.
    pub fn release(&mut self) {
        self.found.points.clear();
        self.limit.0.reset(Reset::Release);
        self.keys.reset(Reset::Release);
        self.filter.reset(Reset::Release);
        self.programs.iter_mut().for_each(|program| program.reset(Reset::Release));
        self.frame.release();
    }
}
