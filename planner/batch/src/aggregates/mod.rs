//! The registry's aggregates for DataFusion, which needs states that it can spill and merge.

pub mod addends;
mod states;

use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{Array as _, ArrayRef, BooleanArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use quorate_functions::aggregates::{Extreme, Sum};
use quorate_types::column::ColumnBuilder;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::Direction;
use quorate_types::{PgType, watchdog};
use serde::{Deserialize, Deserializer, Serialize};

use self::states::{Collected, Count, First};
use crate::error::OrDf as _;

/// What the arguments of an aggregate are.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// The one value that a mergeable aggregate takes.
    Values,
    /// The same for a sum or an average, as [`addends`].
    Addends,
    /// The states that such an aggregate has had elsewhere.
    States,
    /// For any aggregate: whether the row counts, the arguments, and the keys of their order.
    Rows { is_distinct: bool, order: Vec<(PgType, Direction)> },
}

/// An aggregate with its types.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    #[serde(deserialize_with = "known_name")]
    name: Name,
    types: Vec<PgType>,
    ret: PgType,
    input: Input,
}

/// The name of an aggregate. Under this alias, serde does not try to borrow it.
type Name = &'static str;

const FIRST: Name = "first";

static SIGNATURE: LazyLock<Signature> =
    LazyLock::new(|| Signature::variadic_any(Volatility::Immutable));

fn known_name<'de, D: Deserializer<'de>>(from: D) -> Result<Name, D::Error> {
    let name = String::deserialize(from)?;
    let known = quorate_functions::aggregates::named(&name).or((name == FIRST).then_some(FIRST));
    known.ok_or_else(|| serde::de::Error::custom(format!("the unknown aggregate {name}")))
}

impl Eq for Call {}

impl Hash for Call {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

/// The state of an aggregate for one group.
trait State: Debug + Sized + Send + Sync + 'static {
    fn new(call: &Call) -> Self;

    /// Adds a row of arguments, which is the `number`th of all groups.
    fn add(&mut self, call: &Call, args: &[ArrayRef], row: usize, number: u64) -> SqlResult<()>;

    /// Adds all rows at once, and returns whether that was possible.
    fn add_all(&mut self, _args: &ArrayRef, _call: &Call) -> SqlResult<bool> {
        Ok(false)
    }

    /// Adds each row to the state of its group, and returns whether that was possible.
    fn add_each(
        _states: &mut [Self],
        _call: &Call,
        _args: &ArrayRef,
        _groups: &[usize],
    ) -> SqlResult<bool> {
        Ok(false)
    }

    /// Appends the state to a builder for each of [`Call::state_types`].
    fn save(&self, to: &mut [ColumnBuilder]) -> SqlResult<()>;

    /// Adds a saved state.
    fn merge(&mut self, call: &Call, states: &[ArrayRef], row: usize) -> SqlResult<()>;

    fn finish(&self, call: &Call) -> SqlResult<Datum<'static>>;

    /// The bytes on the heap.
    fn heap(&self) -> usize {
        0
    }
}

/// Evaluates `$body` with the type of a call's states.
macro_rules! with_groups {
    ($call:expr) => {
        match ($call.name, &$call.input) {
            (_, Input::Rows { .. }) => Box::new(Groups::<Collected>::new($call)),
            ("count", _) => Box::new(Groups::<Count>::new($call)),
            ("sum" | "avg", _) => Box::new(Groups::<Sum>::new($call)),
            (FIRST, _) => Box::new(Groups::<First>::new($call)),
            _ => Box::new(Groups::<Extreme>::new($call)),
        }
    };
}

impl Call {
    /// `first` is the value of a group's first row, even if that is NULL.
    pub fn new(name: &'static str, types: Vec<PgType>, ret: PgType, input: Input) -> Self {
        Self { name, types, ret, input }
    }

    pub fn udaf(self) -> AggregateUDF {
        AggregateUDF::new_from_impl(self)
    }

    /// The call that merges the states of this one, if they are small.
    pub fn merging(&self) -> Option<Self> {
        let is_mergeable = !matches!(self.input, Input::Rows { .. });
        is_mergeable.then(|| Self { input: Input::States, ..self.clone() })
    }

    /// Whether the aggregate of a name with this result can take [`Input::Values`].
    pub fn is_mergeable(name: &str, ret: PgType) -> bool {
        matches!(name, "count" | "min" | "max" | "bool_and" | "bool_or" | "every")
            || matches!(name, "sum" | "avg") && ret.is_number()
    }

    /// The columns of a state. Scan programs return them, so those of the mergeable ones are fixed.
    pub fn state_types(&self) -> Vec<PgType> {
        match (self.name, &self.input, self.ret) {
            (_, Input::Rows { .. }, _) => vec![PgType::Numeric(None)],
            ("sum" | "avg", ..) => vec![PgType::Numeric(None), PgType::Float8, PgType::Int8],
            ("min" | "max", _, PgType::Numeric(Some((_, scale)))) => {
                vec![PgType::Numeric(Some((38, scale)))]
            }
            (.., ret) => vec![ret],
        }
    }
}

impl AggregateUDFImpl for Call {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.ret.arrow())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        let field = |(place, ty): (usize, PgType)| {
            Arc::new(Field::new(format!("{}[{place}]", args.name), ty.arrow(), true))
        };
        Ok(self.state_types().into_iter().enumerate().map(field).collect())
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(with_groups!(self))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        _: AccumulatorArgs<'_>,
    ) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(with_groups!(self))
    }
}

/// The states of all groups. An aggregation without keys has the one group 0.
#[derive(Debug)]
struct Groups<S> {
    call: Call,
    states: Vec<S>,
    rows: u64,
    heap: usize,
}

impl<S: State> Groups<S> {
    fn new(call: &Call) -> Self {
        Self { call: call.clone(), states: Vec::new(), rows: 0, heap: 0 }
    }

    fn take(
        &mut self,
        arrays: &[ArrayRef],
        rows: impl Iterator<Item = (usize, usize)>,
        (groups, are_states): (usize, bool),
    ) -> SqlResult<()> {
        let Self { call, states, rows: number, heap } = self;
        states.resize_with(groups.max(states.len()), || S::new(call));
        watchdog::progress(arrays[0].len());
        for (row, group) in rows {
            let (state, before) = (&mut states[group], *heap);
            *heap = before.wrapping_sub(state.heap());
            if are_states {
                state.merge(call, arrays, row)?
            } else {
                state.add(call, arrays, row, *number)?
            }
            (*number, *heap) = (*number + 1, heap.wrapping_add(state.heap()));
        }
        Ok(())
    }

    /// Removes some groups, and returns their states or their results.
    fn emit(&mut self, which: EmitTo, are_states: bool) -> SqlResult<Vec<ArrayRef>> {
        let states = which.take_needed(&mut self.states);
        self.heap = self.heap.saturating_sub(states.iter().map(S::heap).sum());
        self.arrays(&states, are_states)
    }

    fn arrays(&self, states: &[S], are_states: bool) -> SqlResult<Vec<ArrayRef>> {
        let types = if are_states { self.call.state_types() } else { vec![self.call.ret] };
        let mut builders = types
            .into_iter()
            .map(|ty| ColumnBuilder::new(ty, states.len()))
            .collect::<SqlResult<Vec<_>>>()?;
        for state in states {
            watchdog::progress(state.heap() + 1);
            if are_states {
                state.save(&mut builders)?
            } else {
                builders[0].append(&state.finish(&self.call)?)?
            }
        }
        Ok(builders.iter_mut().map(ColumnBuilder::finish).collect())
    }

    /// The group stays, because DataFusion asks for the result of `min` and `max` after each batch.
    fn emit_only(&mut self, are_states: bool) -> DfResult<Vec<ScalarValue>> {
        self.states.resize_with(1, || S::new(&self.call));
        self.arrays(&self.states, are_states)
            .or_df()?
            .iter()
            .map(|array| ScalarValue::try_from_array(array, 0))
            .collect()
    }
}

impl<S: State> GroupsAccumulator for Groups<S> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        debug_assert!(filter.is_none(), "a FILTER is part of the arguments");
        self.states.resize_with(total.max(self.states.len()), || S::new(&self.call));
        if self.call.input != Input::States
            && S::add_each(&mut self.states, &self.call, &values[0], groups).or_df()?
        {
            watchdog::progress(groups.len());
            return Ok(());
        }
        self.take(
            values,
            groups.iter().copied().enumerate(),
            (total, self.call.input == Input::States),
        )
        .or_df()
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        self.take(values, groups.iter().copied().enumerate(), (total, true)).or_df()
    }

    fn evaluate(&mut self, which: EmitTo) -> DfResult<ArrayRef> {
        Ok(self.emit(which, false).or_df()?.swap_remove(0))
    }

    fn state(&mut self, which: EmitTo) -> DfResult<Vec<ArrayRef>> {
        self.emit(which, true).or_df()
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        let (mut each, groups) = (Self::new(&self.call), Vec::from_iter(0..values[0].len()));
        GroupsAccumulator::update_batch(&mut each, values, &groups, filter, groups.len())?;
        each.emit(EmitTo::All, true).or_df()
    }

    fn size(&self) -> usize {
        self.states.capacity() * size_of::<S>() + self.heap
    }
}

impl<S: State> Accumulator for Groups<S> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.states.resize_with(1, || S::new(&self.call));
        if self.call.input != Input::States
            && self.states[0].add_all(&values[0], &self.call).or_df()?
        {
            return Ok(());
        }
        self.take(
            values,
            (0..values[0].len()).map(|row| (row, 0)),
            (1, self.call.input == Input::States),
        )
        .or_df()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.take(states, (0..states[0].len()).map(|row| (row, 0)), (1, true)).or_df()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(self.emit_only(false)?.swap_remove(0))
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.emit_only(true)
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }
}
