//! Aggregates: `sum` and `avg` exact and checked, `min` and `max` in PostgreSQL's order,
//! `string_agg`. DataFusion's own aggregates are used where they behave the same.

mod folds;
pub mod lists;
mod moving;
pub mod statistics;
mod sums;
mod window_count;

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, ArrowNumericType, AsArray as _};
use datafusion::arrow::compute;
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Field, FieldRef, Int32Type, Int64Type, TimestampMicrosecondType,
};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::functions_aggregate::bit_and_or_xor;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, Signature, Volatility,
};
use quorate_functions::cast::is_text;
use quorate_functions::operators as ops;
use quorate_functions::ranges::subtype_of;
use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::{FormatSettings, PgType, Simple, style, watchdog};

use self::folds::Folded;
use self::moving::Moving;
use self::sums::{DistinctSum, IntervalSum, Sum};
use crate::error::{OrDf as _, to_datafusion};
use crate::scalar::Scalar as _;

/// Names of our aggregates.
pub const OURS: [&str; 14] = [
    "pg_every",
    "pg_some",
    "range_agg",
    "range_intersect_agg",
    "sum",
    "avg",
    "min",
    "max",
    "string_agg",
    "pg_first",
    "pg_single",
    "array_agg",
    "json_agg",
    "jsonb_agg",
];

/// An aggregate of ours.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct PgAggregate {
    name: &'static str,
    signature: Signature,
    /// The session's style at planning time, for aggregates that write values as text.
    style: FormatSettings,
}

impl PgAggregate {
    /// All of our aggregates, as DataFusion UDAFs.
    pub fn all() -> Vec<Arc<AggregateUDF>> {
        OURS.into_iter()
            .filter(|name| !name.starts_with("pg_"))
            .chain(statistics::names())
            .chain(["bit_and", "bit_or", "bit_xor"])
            .map(udaf)
            .collect()
    }
}

pub use quorate_functions::aggregates::is_one;

fn udaf(name: &'static str) -> Arc<AggregateUDF> {
    udaf_in(name, FormatSettings::default())
}

fn udaf_in(name: &'static str, style: FormatSettings) -> Arc<AggregateUDF> {
    let signature = Signature::variadic_any(Volatility::Immutable);
    Arc::new(AggregateUDF::new_from_impl(PgAggregate { name, signature, style }))
}

/// The implementation of an aggregate once its argument types are resolved, if it differs from the
/// one registered under its name.
pub fn settled(name: &str) -> Option<Arc<AggregateUDF>> {
    Some(match name {
        "json_agg" => udaf_in("json_agg", style::current()),
        "jsonb_agg" => udaf_in("jsonb_agg", style::current()),
        // These refuse types that DataFusion only guesses, so ours stand in for them until now.
        "bit_and" => bit_and_or_xor::bit_and_udaf(),
        "bit_or" => bit_and_or_xor::bit_or_udaf(),
        "bit_xor" => bit_and_or_xor::bit_xor_udaf(),
        _ => return None,
    })
}

/// Our replacement for a DataFusion aggregate that cannot follow a moving frame.
pub fn for_windows(name: &str) -> Option<Arc<AggregateUDF>> {
    match name {
        "bool_and" => Some(udaf("pg_every")),
        "bool_or" => Some(udaf("pg_some")),
        "count" => Some(crate::aggregates::window_count::udaf()),
        name => settled(name),
    }
}

/// What a [`Moving`] frame is added up with.
fn empty(
    name: &'static str,
    ty: PgType,
    ret: PgType,
    style: FormatSettings,
) -> Box<dyn Accumulator> {
    match name {
        "sum" | "avg" => Box::new(Sum::new(ty, ret, name == "avg")),
        "string_agg" => Box::new(StringAgg { parts: vec![], distinct: false, descending: vec![] }),
        name if lists::is_one(name) => Box::new(lists::Listed::new(ty, ret, false, vec![], style)),
        name => statistics::accumulator(name, ty),
    }
}

/// The first of the values, in an order or any.
pub fn first(value: Expr, order: Vec<datafusion::logical_expr::SortExpr>) -> Expr {
    let call = AggregateFunction::new_udf(udaf("pg_first"), vec![value], false, None, order, None);
    Expr::AggregateFunction(call)
}

/// The only value; more of them are `21000`.
pub fn single(value: Expr) -> Expr {
    udaf("pg_single").call(vec![value])
}

/// `42883` for an aggregate that does not take this type.
pub fn undefined(name: &str, ty: PgType) -> SqlError {
    if ty == PgType::Unknown {
        let message = format!("function {name}(unknown) is not unique");
        return SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message).with_hint(
            "Could not choose a best candidate function. You might need to add explicit type \
             casts.",
        );
    }
    SqlError::new(
        SqlState::UNDEFINED_FUNCTION,
        format!("function {name}({}) does not exist", ty.sql_name()),
    )
    .with_hint(
        "No function matches the given name and argument types. You might need to add explicit \
         type casts.",
    )
}

/// The type of an aggregate of ours.
pub fn result_type(name: &str, ty: PgType) -> SqlResult<PgType> {
    use PgType::{Float4, Float8, Int2, Int4, Int8, Numeric};
    if statistics::is_statistic(name) {
        let types = statistics::types(name, ty);
        return types.map(|(_, ret)| ret).ok_or_else(|| undefined(name, ty));
    }
    Ok(match (name, ty) {
        ("pg_first" | "pg_single" | "pg_every" | "pg_some", ty) => ty,
        ("bit_and" | "bit_or" | "bit_xor", ty) => ty,
        ("sum", PgType::Simple(Simple::Money)) => ty,
        ("range_agg", ty) if let Some(of) = subtype_of(ty) => {
            PgType::Simple(Simple::Multirange(of))
        }
        ("range_intersect_agg", ty) if subtype_of(ty).is_some() => ty,
        ("sum", Int2 | Int4) => Int8,
        ("sum", Int8) => Numeric(Some((38, 0))),
        ("sum", Numeric(Some((_, s)))) => Numeric(Some((38, s))),
        ("sum", Numeric(None) | Float4 | Float8) => ty,
        ("avg", Int2 | Int4 | Int8 | Numeric(_)) => Numeric(None),
        ("avg", Float4 | Float8) => Float8,
        ("min" | "max", PgType::Varchar(_) | PgType::Name | PgType::Byte | PgType::Unknown) => {
            PgType::Text
        }
        ("min" | "max", PgType::RegType | PgType::RegClass) => PgType::Oid,
        ("min" | "max", PgType::Char(_)) => PgType::Char(None),
        ("min" | "max", PgType::Bool | PgType::Uuid | PgType::Bytea | PgType::Void) => {
            return Err(undefined(name, ty));
        }
        ("min" | "max", PgType::Json | PgType::Jsonb) => return Err(undefined(name, ty)),
        ("min" | "max", PgType::Simple(Simple::Cidr)) => PgType::Simple(Simple::Inet),
        ("min" | "max", PgType::Simple(own))
            if !matches!(own, Simple::Citext | Simple::Inet | Simple::TimeTz | Simple::Money) =>
        {
            return Err(undefined(name, ty));
        }
        ("min" | "max" | "array_agg", PgType::Array(_)) => ty.without_modifier(),
        ("array_agg", PgType::Unknown) => array_of(PgType::Text)?,

        ("array_agg", ty) => array_of(ty.without_modifier())?,
        ("json_agg", _) => PgType::Json,
        ("jsonb_agg", _) => PgType::Jsonb,
        ("min" | "max", Numeric(Some((_, s)))) => Numeric(Some((38, s))),
        ("min" | "max", ty) => ty,
        ("string_agg", PgType::Bytea) => {
            return Err(SqlError::unsupported("string_agg of bytea"));
        }
        ("string_agg", ty) if is_text(ty) => PgType::Text,
        ("sum" | "avg", PgType::Interval | PgType::Time) => PgType::Interval,
        _ => return Err(undefined(name, ty)),
    })
}

impl AggregateUDFImpl for PgAggregate {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        let first = args.first().and_then(PgType::of_arrow).unwrap_or(PgType::Void);
        Ok(result_type(self.name, first).or_df()?.arrow())
    }

    fn return_field(&self, fields: &[FieldRef]) -> DfResult<FieldRef> {
        let first = match fields.first() {
            Some(field) => PgType::of_field(field).or_df()?,
            None => PgType::Void,
        };
        let ty = match result_type(self.name, first) {
            Ok(ty) => ty,
            // DataFusion calls this during planning, when it takes an expression that begins with
            // an untyped value for text. `arguments` refuses real text.
            Err(_) if first == PgType::Text => {
                return Ok(PgType::Unknown.field(self.name, true).into());
            }
            Err(error) => return Err(to_datafusion(error)),
        };
        if matches!(self.name, "pg_first" | "pg_single")
            && let Some(field) = fields.first()
        {
            return Ok(Arc::new(field.as_ref().clone().with_name(self.name).with_nullable(true)));
        }
        if lists::is_one(self.name)
            || matches!(ty, PgType::Enum(_) | PgType::Simple(_) | PgType::Array(_))
        {
            return Ok(Arc::new(ty.field(self.name, true)));
        }
        Ok(Arc::new(Field::new(self.name, ty.arrow(), true)))
    }

    fn accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        let first = args.expr_fields.first();
        let ty = first.map_or(Ok(PgType::Void), |field| PgType::of_field(field)).or_df()?;
        if lists::is_one(self.name) {
            let ret = PgType::of_field(&args.return_field).or_df()?;
            let order = args.order_bys.iter();
            let order = order.map(|sort| (sort.options.descending, sort.options.nulls_first));
            return Ok(Box::new(lists::Listed::new(
                ty,
                ret,
                args.is_distinct,
                order.collect(),
                self.style,
            )));
        }
        let ret = PgType::of_field(&args.return_field).or_df()?;
        let sum = |average| Sum::new(ty, ret, average);
        Ok(match self.name {
            name if let Some(operator) = folds::operator(name, ret) => {
                Box::new(Folded::new(operator, ret, false))
            }
            "sum" | "avg" if ty == PgType::Interval => {
                Box::new(IntervalSum::new(self.name == "avg"))
            }
            "sum" | "avg" => match args.is_distinct {
                true => Box::new(DistinctSum::new(sum(self.name == "avg"))),
                false => Box::new(sum(self.name == "avg")),
            },
            "string_agg" => Box::new(StringAgg {
                parts: Vec::new(),
                distinct: args.is_distinct,
                descending: args
                    .order_bys
                    .iter()
                    .map(|sort| (sort.options.descending, sort.options.nulls_first))
                    .collect(),
            }),
            "pg_first" | "pg_single" => Box::new(First {
                ty: args.return_field.data_type().clone(),
                single: self.name == "pg_single",
                order: args
                    .order_bys
                    .iter()
                    .map(|sort| (sort.options.descending, sort.options.nulls_first))
                    .collect(),
                best: None,
            }),
            name if statistics::is_statistic(name) => statistics::accumulator(name, ty),
            name => {
                Box::new(Extreme { ret, greatest: matches!(name, "max" | "pg_some"), best: None })
            }
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> DfResult<Vec<FieldRef>> {
        let value = |ty: DataType| Arc::new(Field::new(format!("{}_state", args.name), ty, true));
        let count = Arc::new(Field::new(format!("{}_count", args.name), DataType::Int64, true));
        Ok(match self.name {
            "sum" | "avg" if *args.return_field.data_type() != DataType::BinaryView => vec![
                value(DataType::LargeBinary),
                Arc::new(Field::new(format!("{}_float", args.name), DataType::Float64, true)),
                count,
            ],
            name if statistics::is_statistic(name) => statistics::state_fields(
                name,
                args.return_field.data_type() == &DataType::LargeBinary,
            ),
            "string_agg" | "array_agg" | "json_agg" | "jsonb_agg" => {
                vec![value(DataType::LargeBinary)]
            }
            "pg_first" | "pg_single" => vec![
                value(args.return_field.data_type().clone()),
                Arc::new(Field::new(format!("{}_key", args.name), DataType::LargeBinary, true)),
            ],
            _ => vec![value(args.return_field.data_type().clone())],
        })
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        let ret = PgType::of_field(&args.return_field).or_df()?;
        if let Some(operator) = folds::operator(self.name, ret) {
            return Ok(Box::new(Folded::new(operator, ret, true)));
        }
        if let Some(field) = args.expr_fields.first().filter(|_| !args.is_distinct)
            && let Some(moving) =
                Moving::of(self.name, PgType::of_field(field).or_df()?, ret, self.style, empty)
        {
            return Ok(Box::new(moving));
        }
        if !matches!(self.name, "min" | "max" | "pg_every" | "pg_some") {
            return self.accumulator(args);
        }
        let best = Extreme { ret, greatest: matches!(self.name, "max" | "pg_some"), best: None };
        Ok(Box::new(SlidingExtreme { best, frame: VecDeque::new() }))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        match self.name {
            "string_agg" | "pg_first" | "array_agg" | "json_agg" | "jsonb_agg" => {
                AggregateOrderSensitivity::HardRequirement
            }
            _ => AggregateOrderSensitivity::Insensitive,
        }
    }
}

/// `min` and `max` by the bytes that order the type.
#[derive(Debug)]
struct Extreme {
    ret: PgType,
    greatest: bool,
    best: Option<(Vec<u8>, Datum<'static>)>,
}

impl Extreme {
    fn update(&mut self, array: &ArrayRef) -> SqlResult<()> {
        let of_integers = self
            .of_integers::<Int32Type>(array)
            .or_else(|| self.of_integers::<Int64Type>(array))
            .or_else(|| self.of_integers::<Date32Type>(array))
            .or_else(|| self.of_integers::<TimestampMicrosecondType>(array));
        if let Some(value) = of_integers {
            return self.consider(Datum::Int(value));
        }
        let mut rows = (0..array.len()).filter(|row| array.is_valid(*row));
        rows.try_for_each(|row| self.consider(Datum::of_cell(array.as_ref(), row)?))
    }

    /// The extreme of an array, if that is of this type and has one.
    fn of_integers<T: ArrowNumericType<Native: Into<i64>>>(&self, array: &ArrayRef) -> Option<i64> {
        let array = array.as_primitive_opt::<T>()?;
        if self.greatest { compute::max(array) } else { compute::min(array) }.map(Into::into)
    }

    fn consider(&mut self, value: Datum<'_>) -> SqlResult<()> {
        let key = ops::order_bytes(&value, self.ret)?;
        // Of equal values PostgreSQL keeps the last.
        let loses = |best: &Vec<u8>| key == *best || (key > *best) == self.greatest;
        if self.best.as_ref().is_none_or(|(best, _)| loses(best)) {
            self.best = Some((key, quorate_types::keyenc::owned(value)));
        }
        Ok(())
    }
}

impl Accumulator for Extreme {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.update(&values[0]).or_df()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(match &self.best {
            Some((_, value)) => value.to_scalar(self.ret).or_df()?,
            None => ScalarValue::try_from(&self.ret.arrow())?,
        })
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.best.as_ref().map_or(0, |(key, _)| key.len() * 2)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.update(&states[0]).or_df()
    }
}

/// `min` and `max` over a frame that moves.
#[derive(Debug)]
struct SlidingExtreme {
    best: Extreme,
    frame: VecDeque<ArrayRef>,
}

impl Accumulator for SlidingExtreme {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.frame.extend((0..values[0].len()).map(|row| values[0].slice(row, 1)));
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.frame.drain(..values[0].len().min(self.frame.len()));
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.best.best = None;
        for value in &self.frame {
            self.best.update(value).or_df()?;
        }
        self.best.evaluate()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.frame.len() * 64
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, _states: &[ArrayRef]) -> DfResult<()> {
        Err(to_datafusion(SqlError::internal("a frame is not computed in parts")))
    }
}

/// `string_agg`: NULLs are left out; each value brings its own separator. The values are put in
/// the order asked for here, whatever order they come in.
#[derive(Debug)]
struct StringAgg {
    parts: Vec<Part>,
    distinct: bool,
    /// For each sort key: whether `DESC`, and whether NULLs come first.
    descending: Vec<(bool, bool)>,
}

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Part {
    key: Vec<u8>,
    value: String,
    separator: Option<String>,
}

/// Bytes that order as the sort keys of a row do.
pub(super) fn sort_key(
    order: &[(bool, bool)],
    keys: &[ArrayRef],
    row: usize,
) -> SqlResult<Vec<u8>> {
    let mut out = Vec::new();
    for (array, (descending, nulls_first)) in keys.iter().zip(order) {
        let value = match array.data_type() {
            DataType::Null => Datum::Null,
            _ => Datum::of_cell(array.as_ref(), row)?,
        };
        if matches!(value, Datum::Null) {
            out.push(if *nulls_first { 0 } else { 2 });
            continue;
        }
        out.push(1);
        let ty = PgType::of_arrow(array.data_type())
            .ok_or_else(|| SqlError::internal("a sort key of an unknown type"))?;
        // Arrow does not distinguish arrays from other types that are in the order of their bytes.
        let ty = if matches!(ty, PgType::Array(_)) { PgType::Bytea } else { ty };
        let mut bytes = ops::order_bytes(&value, ty)?;
        if *descending {
            bytes.iter_mut().for_each(|b| *b = !*b);
        }
        out.extend_from_slice(&bytes);
    }
    Ok(out)
}

/// The first value in an order, or the only one.
#[derive(Debug)]
struct First {
    ty: DataType,
    single: bool,
    order: Vec<(bool, bool)>,
    best: Option<(Vec<u8>, ScalarValue)>,
}

impl First {
    fn take(
        &mut self,
        key: Vec<u8>,
        value: impl FnOnce() -> DfResult<ScalarValue>,
    ) -> DfResult<()> {
        match &self.best {
            Some(_) if self.single => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(to_datafusion(SqlError::new(SqlState::CARDINALITY_VIOLATION, message)));
            }
            Some((best, _)) if *best <= key => {}
            _ => self.best = Some((key, value()?)),
        }
        Ok(())
    }
}

impl Accumulator for First {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        for row in 0..values[0].len() {
            let key = sort_key(&self.order, values.get(1..).unwrap_or_default(), row).or_df()?;
            self.take(key, || ScalarValue::try_from_array(&values[0], row))?;
        }
        Ok(())
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        match &self.best {
            Some((_, value)) => Ok(value.clone()),
            None => ScalarValue::try_from(&self.ty),
        }
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.best.as_ref().map_or(0, |(key, value)| key.len() + value.size())
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let key = self.best.as_ref().map(|(key, _)| key.clone());
        Ok(vec![self.evaluate()?, ScalarValue::LargeBinary(key)])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        for row in 0..states[0].len() {
            if let Datum::Bytes(key) = Datum::of_cell(states[1].as_ref(), row).or_df()? {
                let key = key.into_owned();
                self.take(key, || ScalarValue::try_from_array(&states[0], row))?;
            }
        }
        Ok(())
    }
}

impl StringAgg {
    fn update(&mut self, values: &[ArrayRef]) -> SqlResult<()> {
        let text = |array: &ArrayRef, row: usize| -> SqlResult<Option<String>> {
            match array.data_type() {
                DataType::Null => Ok(None),
                _ => match Datum::of_cell(array.as_ref(), row)? {
                    Datum::Null => Ok(None),
                    value => quorate_functions::cast::string(&value).map(|s| Some(s.to_owned())),
                },
            }
        };
        for row in 0..values[0].len() {
            let Some(value) = text(&values[0], row)? else { continue };
            let separator = text(&values[1], row)?;
            let compared = if self.distinct { size_of_val(&self.parts[..]) } else { 0 };
            watchdog::progress(value.len() + compared);
            if self.distinct && self.parts.iter().any(|p| p.value == value) {
                continue;
            }
            let key = sort_key(&self.descending, values.get(2..).unwrap_or_default(), row)?;
            self.parts.push(Part { key, value, separator });
        }
        Ok(())
    }
}

impl Accumulator for StringAgg {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.update(values).or_df()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        if self.distinct && self.descending.is_empty() {
            // PostgreSQL sorts to find what is distinct.
            self.parts.sort_by(|a, b| a.value.cmp(&b.value));
        } else {
            self.parts.sort_by(|a, b| a.key.cmp(&b.key));
        }
        let mut text: Option<String> = None;
        for part in &self.parts {
            watchdog::progress(part.value.len());
            match &mut text {
                Some(text) => {
                    text.push_str(part.separator.as_deref().unwrap_or(""));
                    text.push_str(&part.value);
                }
                None => text = Some(part.value.clone()),
            }
        }
        Ok(ScalarValue::Utf8(text))
    }

    fn size(&self) -> usize {
        let separator = |p: &Part| p.separator.as_ref().map_or(0, String::len);
        let part = |p: &Part| p.key.len() + p.value.len() + separator(p) + size_of::<Part>();
        size_of::<Self>() + self.parts.iter().map(part).sum::<usize>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let bytes = serde_json::to_vec(&self.parts)
            .map_err(|error| SqlError::internal(format!("parts of string_agg: {error}")))
            .or_df()?;
        Ok(vec![ScalarValue::LargeBinary(Some(bytes))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        for row in 0..states[0].len() {
            let Datum::Bytes(bytes) = Datum::of_cell(states[0].as_ref(), row).or_df()? else {
                continue;
            };
            let parts: Vec<Part> = serde_json::from_slice(&bytes)
                .map_err(|error| SqlError::internal(format!("parts of string_agg: {error}")))
                .or_df()?;
            let known = |part: &Part, all: &[Part]| all.iter().any(|p| p.value == part.value);
            for part in parts {
                if !(self.distinct && known(&part, &self.parts)) {
                    self.parts.push(part);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_functions::aggregates::EQUAL_AGGREGATES;

    use super::*;

    #[test]
    fn all_aggregates_are_known_by_name() {
        for name in OURS.iter().chain(EQUAL_AGGREGATES).copied().chain(statistics::names()) {
            assert!(is_one(name), "{name}");
        }
        assert!(!is_one("abs") && !is_one("row_number"));
    }
}
