//! The states of aggregates. Each ends in an accumulator of the registry.

use std::collections::HashSet;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _};
use datafusion::arrow::compute;
use datafusion::arrow::datatypes::{
    ArrowNumericType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use quorate_functions::aggregates::{self, Accumulator, Extreme, Sum};
use quorate_types::column::ColumnBuilder;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::numeric::Numeric;
use quorate_types::order::{Direction, append_key, append_sort_key};
use quorate_types::value::{value_bytes, value_from};

use super::{Call, Input, State, addends};
use crate::values::cell;

/// Adds the value at a row unless it is NULL.
fn add_value(accumulator: &mut impl Accumulator, array: &ArrayRef, row: usize) -> SqlResult<()> {
    match cell(array, row)? {
        Datum::Null => Ok(()),
        value => accumulator.add(&[value]),
    }
}

/// Passes each integer or decimal of an array that is not NULL with its row. Passes none and
/// returns false for other types, and if their sum might overflow or one is NaN.
#[inline]
fn for_each_mantissa(array: &ArrayRef, mut take: impl FnMut(usize, i128)) -> bool {
    #[inline]
    fn each<T: ArrowNumericType<Native: Into<i128>>>(
        array: &ArrayRef,
        take: &mut impl FnMut(usize, i128),
    ) -> bool {
        let Some(array) = array.as_primitive_opt::<T>() else { return false };
        let values = array.values();
        match array.nulls() {
            None => values.iter().enumerate().for_each(|(row, value)| take(row, (*value).into())),
            Some(nulls) => nulls.valid_indices().for_each(|row| take(row, values[row].into())),
        }
        true
    }
    if let Some(decimals) = array.as_primitive_opt::<Decimal128Type>() {
        let most = i128::MAX.unsigned_abs() / (array.len() as u128 + 1);
        let are_small = decimals.values().iter().all(|value| value.unsigned_abs() < most);
        return are_small && each::<Decimal128Type>(array, &mut take);
    }
    each::<Int32Type>(array, &mut take)
        || each::<Int64Type>(array, &mut take)
        || each::<Int16Type>(array, &mut take)
}

#[derive(Debug)]
pub(super) struct Count(i64);

impl State for Count {
    fn new(_: &Call) -> Self {
        Self(0)
    }

    fn add(&mut self, _: &Call, args: &[ArrayRef], row: usize, _: u64) -> SqlResult<()> {
        self.0 += i64::from(args[0].is_valid(row) && !args[0].data_type().is_null());
        Ok(())
    }

    fn add_all(&mut self, values: &ArrayRef, _: &Call) -> SqlResult<bool> {
        self.0 += (values.len() - values.logical_null_count()) as i64;
        Ok(true)
    }

    fn add_each(
        states: &mut [Self],
        _: &Call,
        values: &ArrayRef,
        groups: &[usize],
    ) -> SqlResult<bool> {
        match values.logical_nulls() {
            None => groups.iter().for_each(|group| states[*group].0 += 1),
            Some(nulls) => nulls.valid_indices().for_each(|row| states[groups[row]].0 += 1),
        }
        Ok(true)
    }

    fn save(&self, to: &mut [ColumnBuilder]) -> SqlResult<()> {
        to[0].append(&Datum::Int(self.0))
    }

    fn merge(&mut self, _: &Call, states: &[ArrayRef], row: usize) -> SqlResult<()> {
        cell(&states[0], row)?.int().map(|count| self.0 += count)
    }

    fn finish(&self, _: &Call) -> SqlResult<Datum<'static>> {
        Ok(Datum::Int(self.0))
    }
}

impl State for Sum {
    fn new(call: &Call) -> Self {
        Self::new(call.types[0], call.ret, call.name == "avg")
    }

    fn add(&mut self, call: &Call, args: &[ArrayRef], row: usize, _: u64) -> SqlResult<()> {
        match call.input {
            Input::Addends => addends::add(self, &args[0], row),
            _ => add_value(self, &args[0], row),
        }
    }

    fn add_all(&mut self, values: &ArrayRef, call: &Call) -> SqlResult<bool> {
        if call.input == Input::Addends {
            return addends::add_each(std::slice::from_mut(self), values, |_| 0);
        }
        let mut total = 0;
        let count = (values.len() - values.null_count()) as i64;
        if count == 0 || !for_each_mantissa(values, |_, value| total += value) {
            return Ok(false);
        }
        self.add_total(total, count).map(|()| true)
    }

    fn add_each(
        states: &mut [Self],
        call: &Call,
        values: &ArrayRef,
        groups: &[usize],
    ) -> SqlResult<bool> {
        if call.input == Input::Addends {
            return addends::add_each(states, values, |row| groups[row]);
        }
        if states.len() > groups.len() {
            let mut added = Ok(());
            let is_possible = for_each_mantissa(values, |row, value| {
                if let Err(error) = states[groups[row]].add_total(value, 1) {
                    added = Err(error);
                }
            });
            return added.map(|()| is_possible);
        }
        let mut totals = vec![(0, 0); states.len()];
        let is_possible = for_each_mantissa(values, |row, value| {
            let (total, count) = &mut totals[groups[row]];
            (*total, *count) = (*total + value, *count + 1);
        });
        let mut changed = states.iter_mut().zip(totals).filter(|(_, (_, count))| *count > 0);
        changed.try_for_each(|(state, (total, count))| state.add_total(total, count))?;
        Ok(is_possible)
    }

    fn save(&self, to: &mut [ColumnBuilder]) -> SqlResult<()> {
        let (float, count) = self.float_and_count();
        to[0].append(&self.exact_sum().map_or(Datum::Null, |sum| sum.to_bytes().into()))?;
        to[1].append(&float.map_or(Datum::Null, Datum::Float8))?;
        to[2].append(&Datum::Int(count))
    }

    fn merge(&mut self, _: &Call, states: &[ArrayRef], row: usize) -> SqlResult<()> {
        let exact = cell(&states[0], row)?.bytes().ok().map(Numeric::from_bytes).transpose()?;
        let float = if let Datum::Float8(sum) = cell(&states[1], row)? { Some(sum) } else { None };
        Self::merge(self, exact, float, cell(&states[2], row)?.int()?)
    }

    fn finish(&self, _: &Call) -> SqlResult<Datum<'static>> {
        self.result()
    }
}

impl State for Extreme {
    fn new(call: &Call) -> Self {
        Self::new(call.ret, is_greatest(call))
    }

    fn add(&mut self, _: &Call, args: &[ArrayRef], row: usize, _: u64) -> SqlResult<()> {
        add_value(self, &args[0], row)
    }

    fn add_all(&mut self, values: &ArrayRef, call: &Call) -> SqlResult<bool> {
        fn of<T: ArrowNumericType<Native: Into<i64>>>(
            array: &ArrayRef,
            call: &Call,
        ) -> Option<i64> {
            let array = array.as_primitive_opt::<T>()?;
            if is_greatest(call) { compute::max(array) } else { compute::min(array) }
                .map(Into::into)
        }
        let all =
            [of::<Int32Type>, of::<Int64Type>, of::<Date32Type>, of::<TimestampMicrosecondType>];
        let best = all.iter().find_map(|of| of(values, call));
        best.map_or(Ok(false), |best| Accumulator::add(self, &[Datum::Int(best)]).map(|()| true))
    }

    fn save(&self, to: &mut [ColumnBuilder]) -> SqlResult<()> {
        to[0].append(&self.result()?)
    }

    fn merge(&mut self, _: &Call, states: &[ArrayRef], row: usize) -> SqlResult<()> {
        add_value(self, &states[0], row)
    }

    fn finish(&self, _: &Call) -> SqlResult<Datum<'static>> {
        self.result()
    }

    fn heap(&self) -> usize {
        self.bytes()
    }
}

fn is_greatest(call: &Call) -> bool {
    matches!(call.name, "max" | "bool_or")
}

#[derive(Debug)]
pub(super) struct First(Option<Datum<'static>>);

impl State for First {
    fn new(_: &Call) -> Self {
        Self(None)
    }

    fn add(&mut self, call: &Call, args: &[ArrayRef], row: usize, _: u64) -> SqlResult<()> {
        self.merge(call, args, row)
    }

    fn save(&self, to: &mut [ColumnBuilder]) -> SqlResult<()> {
        to[0].append(self.0.as_ref().unwrap_or(&Datum::Null))
    }

    fn merge(&mut self, _: &Call, states: &[ArrayRef], row: usize) -> SqlResult<()> {
        if self.0.is_none() {
            self.0 = Some(owned(cell(&states[0], row)?));
        }
        Ok(())
    }

    fn finish(&self, _: &Call) -> SqlResult<Datum<'static>> {
        Ok(self.0.clone().unwrap_or(Datum::Null))
    }

    fn heap(&self) -> usize {
        self.0.as_ref().map_or(0, Datum::length)
    }
}

/// The rows of a group, one after the other: a key that sorts them, and their arguments. Each part
/// has its length before it. The key ends with the row's number, so spilling keeps the order.
#[derive(Debug)]
pub(super) struct Collected {
    bytes: Vec<u8>,
    /// For `DISTINCT`: the arguments that the group has had since it was last spilled.
    seen: HashSet<Vec<u8>>,
    seen_bytes: usize,
}

const NULL: u32 = u32::MAX;

fn put(to: &mut Vec<u8>, part: Option<&[u8]>) {
    to.extend(part.map_or(NULL, |bytes| bytes.len() as u32).to_le_bytes());
    to.extend(part.unwrap_or_default());
}

fn take<'a>(from: &mut &'a [u8]) -> SqlResult<Option<&'a [u8]>> {
    let damaged = || SqlError::corrupt("the rows of an aggregate are cut off");
    let (length, rest) = from.split_first_chunk().ok_or_else(damaged)?;
    let length = Some(u32::from_le_bytes(*length)).filter(|length| *length != NULL);
    let (part, rest) = rest.split_at_checked(length.unwrap_or(0) as usize).ok_or_else(damaged)?;
    *from = rest;
    Ok(length.map(|_| part))
}

fn identity(call: &Call, args: &[Datum<'_>]) -> SqlResult<Vec<u8>> {
    let mut key = Vec::new();
    args.iter()
        .zip(&call.types)
        .try_for_each(|(arg, ty)| append_key(arg, *ty, &mut key))
        .map(|()| key)
}

impl State for Collected {
    fn new(_: &Call) -> Self {
        Self { bytes: Vec::new(), seen: HashSet::new(), seen_bytes: 0 }
    }

    fn add(&mut self, call: &Call, arrays: &[ArrayRef], row: usize, number: u64) -> SqlResult<()> {
        let Input::Rows { is_distinct, order } = &call.input else { return Ok(()) };
        let values = arrays.iter().map(|array| cell(array, row)).collect::<SqlResult<Vec<_>>>()?;
        let (args, keys) = values[1..].split_at(call.types.len());
        if values[0] != Datum::Bool(true)
            || aggregates::skips_nulls(call.name) && args.iter().any(Datum::is_null)
        {
            return Ok(());
        }
        let mut key = Vec::new();
        keys.iter().zip(order).try_for_each(|(value, (ty, direction))| {
            append_sort_key(value, *ty, *direction, &mut key)
        })?;
        if *is_distinct {
            let identity = identity(call, args)?;
            let bytes = identity.len() + 48;
            if !self.seen.insert(identity) {
                return Ok(());
            }
            self.seen_bytes += bytes;
            // PostgreSQL sorts to find the distinct values, and a list shows that order.
            args.iter().zip(&call.types).try_for_each(|(arg, ty)| {
                append_sort_key(arg, *ty, Direction::default(), &mut key)
            })?;
        }
        key.extend(number.to_be_bytes());
        put(&mut self.bytes, Some(&key));
        for (arg, ty) in args.iter().zip(&call.types) {
            key.clear();
            let is_there = !arg.is_null() && value_bytes(arg, *ty, &mut key).map(|()| true)?;
            put(&mut self.bytes, is_there.then_some(&key));
        }
        Ok(())
    }

    fn save(&self, to: &mut [ColumnBuilder]) -> SqlResult<()> {
        to[0].append(&Datum::Bytes(self.bytes[..].into()))
    }

    fn merge(&mut self, _: &Call, states: &[ArrayRef], row: usize) -> SqlResult<()> {
        cell(&states[0], row)?.bytes().map(|more| self.bytes.extend(more))
    }

    fn finish(&self, call: &Call) -> SqlResult<Datum<'static>> {
        let (mut rows, mut rest) = (Vec::new(), &self.bytes[..]);
        while !rest.is_empty() {
            rows.push((take(&mut rest)?, rest));
            call.types.iter().try_for_each(|_| take(&mut rest).map(drop))?;
        }
        rows.sort_unstable_by_key(|(key, _)| *key);
        let (mut accumulator, mut seen) =
            (aggregates::accumulator(call.name, &call.types, call.ret), HashSet::new());
        for (_, mut rest) in rows {
            let args = call
                .types
                .iter()
                .map(|ty| take(&mut rest)?.map_or(Ok(Datum::Null), |bytes| value_from(bytes, *ty)));
            let args = args.collect::<SqlResult<Vec<_>>>()?;
            if !matches!(call.input, Input::Rows { is_distinct: true, .. })
                || seen.insert(identity(call, &args)?)
            {
                accumulator.add(&args)?;
            }
        }
        accumulator.result()
    }

    fn heap(&self) -> usize {
        self.bytes.capacity() + self.seen_bytes
    }
}
