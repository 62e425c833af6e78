//! Groups and their aggregates.

use std::collections::{HashMap, HashSet};
use std::task::{Context, Poll, ready};

use quorate_bind::tree::{AggregateCall, Col, Expr, Kind, SortKey};
use quorate_functions::aggregates::{self, Accumulator};
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::{Direction, append_key, append_sort_key};

use super::fold::{Folded, Folder};
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row};
use crate::eval::with_values;
use crate::plan::Plan;
use crate::{Frame, Reservation, RowBuffer, Slot};

/// An aggregate with the slots that it reads.
struct Call {
    name: &'static str,
    args: Vec<Slot>,
    types: Vec<PgType>,
    ret: PgType,
    skips_nulls: bool,
    is_distinct: bool,
    filter: Option<Slot>,
    order: Vec<(Slot, PgType, Direction)>,
    to: Slot,
    /// Set for a user's aggregate.
    folder: Option<Folder>,
}

/// What has been computed of an aggregate.
enum Partial {
    BuiltIn(Box<dyn Accumulator>),
    Folded(Box<Folded>),
}

/// The state of an aggregate for one group.
struct State {
    partial: Partial,
    seen: HashSet<Vec<u8>>,
    /// The rows that wait to be sorted or folded: their keys, and their arguments.
    waiting: Vec<(Vec<u8>, Vec<Datum<'static>>)>,
    is_sorted: bool,
}

impl Call {
    fn state(&self) -> State {
        State {
            partial: match &self.folder {
                Some(folder) => Partial::Folded(Box::new(folder.initial())),
                None => Partial::BuiltIn(aggregates::accumulator(self.name, &self.types, self.ret)),
            },
            seen: HashSet::new(),
            waiting: Vec::new(),
            is_sorted: false,
        }
    }

    /// Adds the current row, and returns the bytes that this took.
    fn add(&self, state: &mut State, frame: &Frame, key: &mut Vec<u8>) -> SqlResult<usize> {
        if self.filter.is_some_and(|slot| !frame.is_true(slot))
            || self.skips_nulls && self.args.iter().any(|slot| frame[*slot].is_null())
        {
            return Ok(0);
        }
        let mut bytes = 0;
        if self.is_distinct {
            key.clear();
            self.args
                .iter()
                .zip(&self.types)
                .try_for_each(|(slot, ty)| append_key(&frame[*slot], *ty, key))?;
            if state.seen.contains(key) {
                return Ok(0);
            }
            state.seen.insert(key.clone());
            bytes = key.len() + 48;
        }
        if let (Partial::BuiltIn(accumulator), []) = (&mut state.partial, &self.order[..]) {
            let before = accumulator.bytes();
            with_values(frame, &self.args, |args| accumulator.add(args))?;
            return Ok(bytes + accumulator.bytes().saturating_sub(before));
        }
        let (mut key, args) =
            (Vec::new(), Vec::from_iter(self.args.iter().map(|slot| frame[*slot].clone())));
        self.order.iter().try_for_each(|(slot, ty, direction)| {
            append_sort_key(&frame[*slot], *ty, *direction, &mut key)
        })?;
        if !self.order.is_empty() {
            bytes += key.len() + args.iter().map(|arg| arg.length() + 96).sum::<usize>();
        }
        state.waiting.push((key, args));
        Ok(bytes)
    }

    /// Gives the waiting rows to a user's aggregate, the last one first.
    fn fold(
        &mut self,
        state: &mut State,
        memory: &mut Reservation,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<()>> {
        if let (Some(folder), Partial::Folded(folded)) = (&mut self.folder, &mut state.partial) {
            while let Some((_, args)) = state.waiting.last() {
                ready!(folder.add(folded, args, frame, cx))?;
                memory.grow(frame, folded.growth())?;
                state.waiting.pop();
            }
        }
        Poll::Ready(Ok(()))
    }

    fn result(
        &mut self,
        state: &mut State,
        memory: &mut Reservation,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<Datum<'static>>> {
        if !std::mem::replace(&mut state.is_sorted, true) {
            state.waiting.sort_by(|a, b| a.0.cmp(&b.0));
            state.waiting.reverse();
        }
        ready!(self.fold(state, memory, frame, cx))?;
        match (&mut state.partial, &mut self.folder) {
            (Partial::BuiltIn(accumulator), _) => {
                state.waiting.drain(..).rev().try_for_each(|(_, args)| accumulator.add(&args))?;
                Poll::Ready(accumulator.result())
            }
            (Partial::Folded(folded), Some(folder)) => folder.result(folded, frame, cx),
            (Partial::Folded(_), None) => unreachable!("the call has made its state"),
        }
    }
}

/// The groups of one grouping set, in the order of their first rows.
#[derive(Default)]
struct Groups {
    places: HashMap<Vec<u8>, usize>,
    keys: RowBuffer,
    states: Vec<State>,
}

/// A grouping set: the slots of its keys, with their types, and the columns that show them.
struct Set {
    keys: Vec<(Slot, PgType)>,
    from: Vec<Slot>,
    to: Vec<Slot>,
    groups: Groups,
}

struct Aggregate {
    input: Boxed,
    sets: Vec<Set>,
    calls: Vec<Call>,
    key_columns: Vec<Slot>,
    set_column: Option<Slot>,
    /// The set and the group to return next, once all rows have been read.
    at: Option<(usize, usize)>,
    /// If the input comes in groups: the estimated input rows for each row of the result.
    fan_in: Option<u64>,
    /// The states of users' aggregates that have yet to take the last row, each with its set.
    due: Vec<(usize, usize)>,
    /// The calls that have their result for the group that is being returned.
    finished: usize,
    key: Vec<u8>,
    memory: Reservation,
}

impl Aggregate {
    fn add(&mut self, frame: &mut Frame) -> SqlResult<()> {
        let mut bytes = 0;
        for (set, Set { keys, from, groups, .. }) in self.sets.iter_mut().enumerate() {
            frame.key_of(keys, &mut self.key)?;
            let known = if keys.is_empty() {
                (!groups.keys.is_empty()).then_some(0)
            } else {
                groups.places.get(&self.key).copied()
            };
            let place = known.unwrap_or(groups.keys.len());
            if known.is_none() {
                groups.places.extend((!keys.is_empty()).then(|| (self.key.clone(), place)));
                groups.keys.save(frame, from)?;
                groups.states.extend(self.calls.iter().map(Call::state));
                bytes += self.key.len() + 64 + 192 * self.calls.len();
            }
            for (state, call) in (place * self.calls.len()..).zip(&self.calls) {
                bytes += call.add(&mut groups.states[state], frame, &mut self.key)?;
                if call.folder.is_some() && call.order.is_empty() {
                    self.due.push((set, state));
                }
            }
        }
        self.memory.grow(frame, bytes)
    }

    /// Reads the input to its end, or to that of its group.
    fn read(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        while self.at.is_none() {
            while let Some(&(set, state)) = self.due.last() {
                let (call, states) = (state % self.calls.len(), &mut self.sets[set].groups.states);
                ready!(self.calls[call].fold(&mut states[state], &mut self.memory, frame, cx))?;
                self.due.pop();
            }
            match ready!(self.input.next(frame, cx))? {
                true => self.add(frame)?,
                false => self.at = Some((0, 0)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl Operator for Aggregate {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        ready!(self.read(frame, cx))?;
        let (number, place) = self.at.get_or_insert((0, 0));
        ready!(frame.tick(cx))?;
        while let Some(Set { keys, to, groups, .. }) = self.sets.get_mut(*number) {
            // A set without keys has one group even without rows.
            if keys.is_empty() && groups.keys.is_empty() {
                groups.keys.push([]);
                groups.states.extend(self.calls.iter().map(Call::state));
            }
            if *place == groups.keys.len() {
                (*number, *place) = (*number + 1, 0);
                continue;
            }
            if let Some(slot) = self.set_column {
                frame.set_null(&self.key_columns);
                frame[slot] = Datum::Int(*number as i64);
            }
            groups.keys.load(*place, frame, to);
            let states = &mut groups.states[*place * self.calls.len()..];
            for (call, state) in self.calls.iter_mut().zip(states).skip(self.finished) {
                frame[call.to] = ready!(call.result(state, &mut self.memory, frame, cx))?;
                self.finished += 1;
            }
            (*place, self.finished) = (*place + 1, 0);
            return row(true);
        }
        if self.fan_in.is_none() || self.sets[0].groups.keys.is_empty() {
            return row(false);
        }
        self.reset(Reset::NextGroup);
        self.next(frame, cx)
    }

    fn reset(&mut self, how: Reset) {
        (self.at, self.finished, self.memory) = (None, 0, Reservation::default());
        self.due.clear();
        self.calls.iter_mut().flat_map(|call| &mut call.folder).for_each(Folder::reset);
        self.sets.iter_mut().for_each(|set| set.groups = Groups::default());
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        if let Some(each) = self.fan_in {
            self.input.expect(wanted.resized(wanted.rows.saturating_mul(each)));
        }
    }
}

/// An argument that is evaluated only for the rows that a `FILTER` keeps.
pub(super) fn guarded(arg: &Expr, filter: Option<&Expr>) -> Expr {
    match filter.filter(|expr| !arg.is_plain() && !expr.is_volatile()) {
        Some(filter) => {
            Expr::new(Kind::Case, arg.ty, vec![filter.clone(), arg.clone(), Expr::null(arg.ty)])
        }
        None => arg.clone(),
    }
}

/// What a call needs of each row: its filter, its arguments, and its other sort keys.
fn inputs_of(AggregateCall { args, filter, order, .. }: &AggregateCall) -> Vec<Expr> {
    let keys = order.iter().map(|key| &key.expr).filter(|key| !args.contains(key));
    let values = args.iter().chain(keys).map(|value| guarded(value, filter.as_ref()));
    filter.iter().cloned().chain(values).collect()
}

impl Builder<'_> {
    pub(super) fn aggregate(
        &mut self,
        plan: &Plan,
        keys: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
        sets: Option<&(Vec<Vec<usize>>, Col)>,
    ) -> SqlResult<Boxed> {
        let mut exprs: Vec<Expr> = keys.iter().map(|(_, key)| key.clone()).collect();
        exprs.extend(calls.iter().flat_map(|(_, call)| inputs_of(call)));
        let (input, mut values) = self.typed(&plan.inputs[0], &exprs)?;
        let mut rest = values.split_off(keys.len()).into_iter();
        let call = |(col, call): &(Col, AggregateCall)| {
            let filter = call.filter.as_ref().and_then(|_| rest.next()).map(|(slot, _)| slot);
            let args: Vec<(Slot, PgType)> = rest.by_ref().take(call.args.len()).collect();
            let mut key = |key: &SortKey| {
                let place = call.args.iter().position(|arg| *arg == key.expr);
                let (slot, ty) = place.map(|place| args[place]).or_else(|| rest.next())?;
                Some((slot, ty, key.direction))
            };
            let mut order: Vec<_> = call.order.iter().filter_map(&mut key).collect();
            // PostgreSQL sorts to find the distinct values, and a list shows that order.
            if call.is_distinct
                && (quorate_functions::aggregates::collects(call.name) || call.fold.is_some())
            {
                order.extend(args.iter().map(|(slot, ty)| (*slot, *ty, Direction::default())));
            }
            let (args, types) = args.into_iter().map(|(slot, ty)| (slot, ty.plain())).unzip();
            let (name, skips_nulls) =
                (call.name, call.fold.is_none() && aggregates::skips_nulls(call.name));
            Ok(Call {
                folder: call
                    .fold
                    .as_ref()
                    .map(|fold| Folder::new(fold, call.args.len()))
                    .transpose()?,
                name,
                args,
                types,
                ret: call.ty,
                skips_nulls,
                is_distinct: call.is_distinct,
                filter,
                order,
                to: Slot::from(*col),
            })
        };
        let key_columns: Vec<Slot> = keys.iter().map(|(col, _)| Slot::from(*col)).collect();
        let set = |places: &Vec<usize>| Set {
            keys: places.iter().map(|place| values[*place]).collect(),
            from: places.iter().map(|place| values[*place].0).collect(),
            to: places.iter().map(|place| key_columns[*place]).collect(),
            groups: Groups::default(),
        };
        Ok(Box::new(Aggregate {
            input,
            sets: sets.map_or_else(
                || vec![set(&(0..keys.len()).collect())],
                |(sets, _)| sets.iter().map(set).collect(),
            ),
            calls: calls.iter().map(call).collect::<SqlResult<_>>()?,
            due: Vec::new(),
            finished: 0,
            key_columns,
            set_column: sets.map(|(_, col)| Slot::from(*col)),
            at: None,
            fan_in: plan
                .is_grouped()
                .then(|| (plan.inputs[0].rows / plan.rows).ceil().min(64.0) as u64),
            key: Vec::new(),
            memory: Reservation::default(),
        }))
    }
}
