//! Window functions, over one partition of sorted rows at a time.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::ops::Range;
use std::task::{Context, Poll, ready};

use quorate_bind::tree::{self, Col, Edge, Excluded, Expr, Units, WindowCall, WindowFunction};
use quorate_functions::aggregates::{self, Accumulator};

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{DECIMAL_NAN, Numeric};
use quorate_types::order::{Comparator, Direction, append_key};
use quorate_types::text::from_text;
use quorate_types::value::exact;

use super::aggregate::guarded;
use super::fold::{Folded, Folder};
use super::{Boxed, Builder, Next, Operator, Reset, row, slots};
use crate::plan::Plan;
use crate::{Frame, RowBuffer, Slot};

/// The slots of some keys, with their encoding in the last and in the current row.
type Keys = (Vec<(Slot, PgType)>, Vec<u8>, Vec<u8>);

/// The rows of a partition, and where its groups of peers begin.
#[derive(Default)]
struct Partition {
    rows: RowBuffer,
    starts: Vec<usize>,
}

impl Partition {
    /// The rows of a group of peers. One outside the partition is empty, at that end.
    fn peers(&self, group: i64) -> Range<usize> {
        let start = |group: i64| {
            usize::try_from(group)
                .map_or(0, |group| self.starts.get(group).copied().unwrap_or(self.rows.len()))
        };
        start(group)..start(group.saturating_add(1))
    }
}

/// A call, whose values are given by their places in a partition's rows.
struct Call {
    called: WindowCall,
    types: Vec<PgType>,
    args: Range<usize>,
    filter: Option<usize>,
    /// The first value of each edge that has an offset.
    edges: [usize; 2],
    direction: Direction,
    to: Slot,
    /// An accumulator, and the rows that it holds.
    state: Option<(Box<dyn Accumulator>, Range<usize>)>,
    /// With `DISTINCT`: the keys of the arguments that the accumulator holds.
    seen: HashSet<Vec<u8>>,
    /// With `IGNORE NULLS`, and for `ntile`: the rows of the partition whose value is not NULL.
    present: Option<Vec<usize>>,
    /// Set for a user's aggregate.
    folder: Option<Folder>,
    /// The state of that aggregate, the rows in it, and their result once it is known.
    folded: Option<(Folded, Range<usize>, Option<Datum<'static>>)>,
}

impl Call {
    fn forget_partition(&mut self) {
        (self.state, self.present, self.folded) = (None, None, None);
    }

    /// The value for a row. A user's aggregate starts again whenever the start of its frame moves.
    fn poll(
        &mut self,
        all: &Partition,
        at: (usize, usize),
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<Datum<'static>>> {
        let rows = match self.folder {
            Some(_) => self.frame(all, at)?,
            None => 0..0,
        };
        let Some(folder) = &mut self.folder else { return Poll::Ready(self.value(all, at)) };
        self.folded.take_if(|(_, held, _)| held.start != rows.start || held.end > rows.end);
        let (state, held, result) =
            self.folded.get_or_insert_with(|| (folder.initial(), rows.start..rows.start, None));
        while held.end < rows.end {
            let row = all.rows.row(held.end);
            let args = &row[self.args.clone()];
            let is_ignored = self.called.ignores_nulls && args.first().is_some_and(Datum::is_null);
            if !is_ignored && self.filter.is_none_or(|place| row[place] == Datum::Bool(true)) {
                ready!(folder.add(state, args, frame, cx))?;
            }
            (held.end, *result) = (held.end + 1, None);
        }
        if let Some(known) = result {
            return Poll::Ready(Ok(known.clone()));
        }
        folder.result(state, frame, cx).map_ok(|value| result.insert(value).clone())
    }

    /// The rows in the frame of a row.
    fn frame(&self, all: &Partition, at: (usize, usize)) -> SqlResult<Range<usize>> {
        let start = self.edge(0, all, at)?;
        Ok(start..self.edge(1, all, at)?.max(start))
    }

    /// The parts of that frame which `EXCLUDE` leaves, in their order.
    fn parts(&self, all: &Partition, at: (usize, usize)) -> SqlResult<[Range<usize>; 3]> {
        let frame = self.frame(all, at)?;
        let itself = at.0..at.0 + 1;
        let peers = all.peers(at.1 as i64);
        let (gap, kept) = match self.called.frame.excluded {
            None => return Ok([frame, 0..0, 0..0]),
            Some(Excluded::CurrentRow) => (itself, 0..0),
            Some(Excluded::Group) => (peers, 0..0),
            Some(Excluded::Ties) => (peers, itself),
        };
        let within = |place: usize| place.clamp(frame.start, frame.end);
        Ok([0..gap.start, kept, gap.end..usize::MAX]
            .map(|rows| within(rows.start)..within(rows.end)))
    }

    /// Like [`Self::nth_row`], for the rows in the frame of a row.
    fn nth_in_frame(
        &self,
        all: &Partition,
        at: (usize, usize),
        mut n: i64,
    ) -> SqlResult<Option<usize>> {
        let mut parts = self.parts(all, at)?;
        if n < 0 {
            parts.reverse();
        }
        let place = |row| {
            self.present.as_ref().map_or(row, |rows| rows.partition_point(|other| *other < row))
        };
        Ok(parts.into_iter().find_map(|rows| {
            let found = self.nth_row(rows.clone(), n);
            n -= n.signum() * (place(rows.end) - place(rows.start)) as i64;
            found
        }))
    }

    /// The `n`th row of a range from its start, or from its end if `n` is negative.
    fn nth_row(&self, rows: Range<usize>, n: i64) -> Option<usize> {
        let pick = |mut range: Range<usize>| {
            let skipped = usize::try_from(n.unsigned_abs() - 1).ok()?;
            if n > 0 { range.nth(skipped) } else { range.nth_back(skipped) }
        };
        let Some(present) = &self.present else { return pick(rows) };
        let place = |row| present.partition_point(|other| *other < row);
        pick(place(rows.start)..place(rows.end)).map(|place| present[place])
    }

    /// Where one edge of the frame of a row lies: before its first row, or after its last.
    fn edge(&self, side: usize, all: &Partition, (at, group): (usize, usize)) -> SqlResult<usize> {
        let units = self.called.frame.units;
        let len = all.rows.len();
        let end = |rows: Range<usize>| if side == 0 { rows.start } else { rows.end };
        let (is_before, values) = match &self.called.frame.edges[side] {
            Edge::Unbounded => return Ok(end(0..len)),
            Edge::Current if units == Units::Rows => return Ok(at + side),
            Edge::Current => return Ok(end(all.peers(group as i64))),
            Edge::Offset { is_before, values } => (*is_before, values),
        };
        let offsets = &all.rows.row(at)[self.edges[side]..];
        check_offset(&offsets[0], values[0].ty, units, ["starting", "ending"][side])?;
        let moved = |from: usize| {
            offsets[0]
                .int()
                .map(|by| (from as i64).saturating_add(if is_before { -by } else { by }))
        };
        match units {
            Units::Rows => Ok(moved(at + side)?.clamp(0, len as i64) as usize),
            Units::Groups => Ok(end(all.peers(moved(group)?))),
            Units::Range if offsets[2].is_null() => Ok(end(all.peers(group as i64))),
            Units::Range => {
                let by = Comparator::of(values[2].ty, values[1].ty).unwrap_or(Comparator::Plain);
                // Infinity minus an infinite offset admits every number.
                let is_open =
                    is_nan(&offsets[1], values[1].ty) && !is_nan(&offsets[2], values[2].ty);
                let is_lower = (side == 0) != self.direction.descending;
                let far = if is_lower { "-Infinity" } else { "Infinity" };
                let far = is_open.then(|| from_text(far, values[1].ty)).transpose()?;
                let edge = far.as_ref().unwrap_or(&offsets[1]);
                let mut low = 0;
                let mut high = len;
                while low < high {
                    let middle = low.midpoint(high);
                    let Direction { descending, nulls_first } = self.direction;
                    let order = match &all.rows.row(middle)[self.edges[side] + 2] {
                        Datum::Null => {
                            if nulls_first {
                                Ordering::Less
                            } else {
                                Ordering::Greater
                            }
                        }
                        key if descending => by.compare(key, edge)?.reverse(),
                        key => by.compare(key, edge)?,
                    };
                    if order.is_lt() || side == 1 && order.is_eq() {
                        low = middle + 1
                    } else {
                        high = middle
                    }
                }
                Ok(low)
            }
        }
    }

    fn aggregate(
        &mut self,
        name: &'static str,
        all: &Partition,
        [frame, middle, last]: [Range<usize>; 3],
    ) -> SqlResult<Datum<'static>> {
        // A frame with a gap is aggregated anew for each row.
        self.state.take_if(|_| self.called.frame.excluded.is_some());
        let args = |place: usize| {
            let row = all.rows.row(place);
            let values = &row[self.args.clone()];
            let is_skipped = aggregates::skips_nulls(name) && values.iter().any(Datum::is_null)
                || self.called.ignores_nulls && values.first().is_some_and(Datum::is_null);
            (!is_skipped && self.filter.is_none_or(|at| row[at] == Datum::Bool(true)))
                .then_some(values)
        };
        let mut state = self.state.take().filter(|(_, held)| {
            // A distinct value cannot be removed: another row may still have it.
            (held.start == frame.start || held.start < frame.start && !self.called.is_distinct)
                && (frame.start..=frame.end).contains(&held.end)
        });
        if let Some((accumulator, held)) = &mut state {
            for leaving in (held.start..frame.start).filter_map(args) {
                if !accumulator.remove(leaving)? {
                    state = None;
                    break;
                }
            }
        }
        let new = if self.called.frame.edges[0] == Edge::Unbounded {
            aggregates::accumulator
        } else {
            aggregates::moving_accumulator
        };
        if state.is_none() {
            self.seen.clear();
        }
        let (mut accumulator, held) = state
            .unwrap_or_else(|| (new(name, &self.types, self.called.ty), frame.start..frame.start));
        for values in (held.end..frame.end).chain(middle).chain(last).filter_map(args) {
            quorate_types::watchdog::step();
            if self.called.is_distinct {
                let mut key = Vec::new();
                let mut typed = values.iter().zip(&self.types);
                typed.try_for_each(|(value, ty)| append_key(value, *ty, &mut key))?;
                if !self.seen.insert(key) {
                    continue;
                }
            }
            accumulator.add(values)?;
        }
        self.state.insert((accumulator, frame)).0.result()
    }

    fn value(&mut self, all: &Partition, (at, group): (usize, usize)) -> SqlResult<Datum<'static>> {
        use WindowFunction as W;
        let skips_nulls = self.called.ignores_nulls || self.called.function == W::Ntile;
        if skips_nulls && self.present.is_none() && !self.args.is_empty() {
            let has_value = |row: &usize| !all.rows.row(*row)[self.args.start].is_null();
            self.present = Some((0..all.rows.len()).filter(has_value).collect());
        }
        let len = all.rows.len();
        let peers = all.peers(group as i64);
        let args = &all.rows.row(at)[self.args.clone()];
        let count = |n: usize| Datum::Int(n as i64);
        let value_at = |place: usize| all.rows.row(place)[self.args.start].clone();
        Ok(match self.called.function {
            W::RowNumber => count(at + 1),
            W::Rank => count(peers.start + 1),
            W::DenseRank => count(group + 1),
            W::PercentRank => Datum::Float8(peers.start as f64 / (len - 1).max(1) as f64),
            W::CumeDist => Datum::Float8(peers.end as f64 / len as f64),
            // The buckets begin at the first row that says how many they are.
            W::Ntile => match self.nth_row(0..at + 1, 1) {
                Some(first) => ntile(&value_at(first), at - first, len)?,
                None => Datum::Null,
            },
            W::Lag | W::Lead | W::NthValue if args.get(1).is_some_and(Datum::is_null) => {
                Datum::Null
            }
            W::Lag | W::Lead => {
                let by = args.get(1).map_or(Ok(1), Datum::int)?
                    * if self.called.function == W::Lag { -1 } else { 1 };
                let place = match by.cmp(&0) {
                    Ordering::Less => self.nth_row(0..at, by),
                    Ordering::Equal => Some(at),
                    Ordering::Greater => self.nth_row(at + 1..len, by),
                };
                place.map_or_else(|| args.get(2).cloned().unwrap_or(Datum::Null), value_at)
            }
            W::FirstValue => self.nth_in_frame(all, (at, group), 1)?.map_or(Datum::Null, value_at),
            W::LastValue => self.nth_in_frame(all, (at, group), -1)?.map_or(Datum::Null, value_at),
            W::NthValue => match args[1].int()? {
                n @ 1.. => self.nth_in_frame(all, (at, group), n)?.map_or(Datum::Null, value_at),
                _ => {
                    return Err(SqlError::new(
                        SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE,
                        "argument of nth_value must be greater than zero",
                    ));
                }
            },
            W::Aggregate(name) => self.aggregate(name, all, self.parts(all, (at, group))?)?,
        })
    }
}

fn is_nan(value: &Datum<'_>, ty: PgType) -> bool {
    match (value, ty) {
        (Datum::Float4(value), _) => value.is_nan(),
        (Datum::Float8(value), _) => value.is_nan(),
        (Datum::Decimal(value), _) => *value == DECIMAL_NAN,
        (Datum::Bytes(bytes), PgType::Numeric(None)) => {
            matches!(Numeric::from_bytes(bytes), Ok(Numeric::NaN))
        }
        _ => false,
    }
}

fn check_offset(offset: &Datum<'_>, ty: PgType, units: Units, side: &str) -> SqlResult<()> {
    let is_invalid = match offset {
        Datum::Null => {
            return Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("frame {side} offset must not be null"),
            ));
        }
        Datum::Int(number) => *number < 0,
        Datum::Float8(number) => number.is_nan() || *number < 0.0,
        Datum::Interval(interval) => interval.order() < 0,
        other => exact(other, ty)?.sign().is_none_or(|sign| sign < 0),
    };
    match units {
        _ if !is_invalid => Ok(()),
        Units::Range => Err(SqlError::new(
            SqlState::INVALID_FRAME_OFFSET,
            "invalid preceding or following size in window function",
        )),
        _ => Err(SqlError::new(
            SqlState::INVALID_FRAME_OFFSET,
            format!("frame {side} offset must not be negative"),
        )),
    }
}

/// The first buckets have one row more than the others.
fn ntile(buckets: &Datum<'_>, at: usize, len: usize) -> SqlResult<Datum<'static>> {
    let Datum::Int(buckets) = *buckets else { return Ok(Datum::Null) };
    let Ok(buckets @ 1..) = usize::try_from(buckets) else {
        return Err(SqlError::new(
            SqlState::INVALID_ARGUMENT_FOR_NTILE,
            "argument of ntile must be greater than zero",
        ));
    };
    let size = len / buckets;
    let larger = len % buckets;
    let in_larger = larger * (size + 1);
    Ok(Datum::Int(
        1 + if at < in_larger { at / (size + 1) } else { larger + (at - in_larger) / size } as i64,
    ))
}

struct Window {
    input: Boxed,
    /// The partition keys and the sort keys.
    keys: [Keys; 2],
    /// What a row keeps: the live columns, then the calls' values.
    columns: Vec<Slot>,
    live: usize,
    calls: Vec<Call>,
    /// The partition whose rows are returned, and the next one as far as it has been read.
    current: Partition,
    next: Partition,
    /// The next row to return, and its group of peers.
    at: (usize, usize),
    /// The calls that have their value for that row.
    finished: usize,
    is_input_done: bool,
}

impl Window {
    /// Reads until the first row of another partition, which then is all that `next` has.
    fn read(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        while self.at.0 == self.current.rows.len() && !self.is_input_done {
            if let Some(last) = self.next.rows.len().checked_sub(1).filter(|_| self.at.0 > 0) {
                self.next.rows.load(last, frame, &self.columns[..self.live]);
            }
            (self.current, self.at) = (Partition::default(), (0, 0));
            self.is_input_done = !ready!(self.input.next(frame, cx))?;
            let mut differs = [self.is_input_done, false];
            for ((slots, last, key), differs) in
                self.keys.iter_mut().zip(&mut differs).filter(|_| !self.is_input_done)
            {
                frame.key_of(slots, key)?;
                *differs = key != last;
                std::mem::swap(key, last);
            }
            if differs[0] {
                self.current = std::mem::take(&mut self.next);
                self.calls.iter_mut().for_each(Call::forget_partition);
            }
            if !self.is_input_done {
                self.next.starts.extend(
                    (differs[1] || self.next.rows.is_empty()).then_some(self.next.rows.len()),
                );
                self.next.rows.save(frame, &self.columns)?;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl Operator for Window {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        ready!(self.read(frame, cx))?;
        if self.at.0 == self.current.rows.len() {
            return row(false);
        }
        ready!(frame.tick(cx))?;
        self.at.1 += usize::from(self.current.starts.get(self.at.1 + 1) == Some(&self.at.0));
        self.current.rows.load(self.at.0, frame, &self.columns[..self.live]);
        for call in &mut self.calls[self.finished..] {
            frame[call.to] = ready!(call.poll(&self.current, self.at, frame, cx))?;
            self.finished += 1;
        }
        (self.at.0, self.finished) = (self.at.0 + 1, 0);
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        (self.current, self.next, self.at, self.is_input_done) =
            (Partition::default(), Partition::default(), (0, 0), false);
        self.calls.iter_mut().for_each(Call::forget_partition);
        self.calls.iter_mut().flat_map(|call| &mut call.folder).for_each(Folder::reset);
        self.finished = 0;
        self.input.reset(how);
    }
}

impl Builder<'_> {
    pub(super) fn window(
        &mut self,
        plan: &Plan,
        window: &tree::Window,
        calls: &[(Col, WindowCall)],
    ) -> SqlResult<Boxed> {
        let mut columns = slots(&plan.inputs[0].live);
        let live = columns.len();
        let mut exprs = Vec::<Expr>::new();
        let mut add = |more: Vec<Expr>| {
            let start = live + exprs.len();
            exprs.extend(more);
            start..live + exprs.len()
        };
        let call = |(col, call): &(Col, WindowCall)| {
            Ok(Call {
                folder: call
                    .fold
                    .as_ref()
                    .map(|fold| Folder::new(fold, call.args.len()))
                    .transpose()?,
                folded: None,
                called: call.clone(),
                types: call.args.iter().map(|arg| arg.ty.plain()).collect(),
                args: add(call.args.iter().map(|arg| guarded(arg, call.filter.as_ref())).collect()),
                filter: call.filter.as_ref().map(|filter| add(vec![filter.clone()]).start),
                edges: call.frame.edges.each_ref().map(|edge| match edge {
                    Edge::Offset { values, .. } => add(values.clone()).start,
                    _ => 0,
                }),
                direction: window.order.first().map(|key| key.direction).unwrap_or_default(),
                to: Slot::from(*col),
                state: None,
                seen: HashSet::new(),
                present: None,
            })
        };
        let calls = calls.iter().map(call).collect::<SqlResult<_>>()?;
        let keys = window.partition.iter().chain(window.order.iter().map(|key| &key.expr));
        let (input, mut values) = self.typed(&plan.inputs[0], exprs.iter().chain(keys))?;
        let mut partition = values.split_off(exprs.len());
        let order = partition.split_off(window.partition.len());
        columns.extend(values.into_iter().map(|(slot, _)| slot));
        let keys = [partition, order].map(|slots| (slots, Vec::new(), Vec::new()));
        let (current, next) = Default::default();
        Ok(Box::new(Window {
            input,
            keys,
            columns,
            live,
            calls,
            current,
            next,
            at: (0, 0),
            finished: 0,
            is_input_done: false,
        }))
    }
}
