//! `sum` and `avg`, exact and checked.

use std::collections::BTreeSet;

use datafusion::arrow::array::{Array, ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::{ArrowPrimitiveType, Int16Type, Int32Type, Int64Type};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::Accumulator;
use quorate_functions::cast::{number, of_number};
use quorate_functions::operators as ops;
use quorate_types::PgType;
use quorate_types::datetime::Interval;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{Numeric, out_of_range};
use quorate_types::value::{value_bytes, value_from};

use crate::error::{OrDf as _, OrSql as _, to_datafusion};
use crate::scalar::{Scalar as _, interval_scalar};

/// `sum` and `avg`: integers and decimals in 128 bits as long as they fit, then as numerics.
#[derive(Debug)]
pub struct Sum {
    ty: PgType,
    ret: PgType,
    exact: Option<Exact>,
    float: Option<f64>,
    count: i64,
    average: bool,
}

#[derive(Debug, Clone, Copy)]
enum Exact {
    /// With the scale of the argument's type.
    Small(i128),
    Large(Numeric),
}

impl Sum {
    /// An empty accumulator for values of a type.
    pub fn new(ty: PgType, ret: PgType, average: bool) -> Self {
        Self { ty, ret, exact: None, float: None, count: 0, average }
    }

    fn scale(&self) -> i8 {
        match self.ty {
            PgType::Numeric(Some((_, s))) => s,
            _ => 0,
        }
    }

    fn exact_sum(&self) -> Option<Numeric> {
        self.exact.map(|sum| match sum {
            Exact::Small(n) => Numeric::of_decimal(n, self.scale()),
            Exact::Large(n) => n,
        })
    }

    fn add_small(&mut self, value: i128) -> SqlResult<()> {
        self.exact = Some(match self.exact {
            None => Exact::Small(value),
            Some(Exact::Small(sum)) => match sum.checked_add(value) {
                Some(sum) => Exact::Small(sum),
                None => {
                    let (a, b) = (sum, value);
                    let scale = self.scale();
                    let sum = Numeric::of_decimal(a, scale).add(&Numeric::of_decimal(b, scale))?;
                    Exact::Large(sum)
                }
            },
            Some(Exact::Large(sum)) => {
                Exact::Large(sum.add(&Numeric::of_decimal(value, self.scale()))?)
            }
        });
        Ok(())
    }

    fn add_number(&mut self, value: Numeric) -> SqlResult<()> {
        let sum = match self.exact_sum() {
            Some(sum) => sum.add(&value)?,
            None => value,
        };
        self.exact = Some(Exact::Large(sum));
        Ok(())
    }

    fn add_float(&mut self, value: f64) -> SqlResult<()> {
        let sum = self.float.unwrap_or(-0.0);
        let next = if self.float.is_none() { value } else { sum + value };
        let next = match self.ret {
            PgType::Float4 => f64::from(next as f32),
            _ => next,
        };
        if next.is_infinite() && sum.is_finite() && value.is_finite() {
            return Err(SqlError::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                "value out of range: overflow",
            ));
        }
        self.float = Some(next);
        Ok(())
    }

    fn update(&mut self, array: &ArrayRef) -> SqlResult<()> {
        let count = array.len() - array.null_count();
        if let Some(total) = total_of_integers(array).filter(|_| count > 0) {
            self.count += count as i64;
            return self.add_small(total);
        }
        for row in 0..array.len() {
            if array.is_null(row) {
                continue;
            }
            match Datum::of_cell(array.as_ref(), row)? {
                Datum::Int(v) => self.add_small(i128::from(v))?,
                Datum::Decimal(v) => self.add_small(v)?,
                Datum::Float8(v) => self.add_float(v)?,
                Datum::Float4(v) => self.add_float(f64::from(v))?,
                other => self.add_number(number(&other, self.ty)?)?,
            }
            self.count += 1;
        }
        Ok(())
    }

    fn result(&self) -> SqlResult<ScalarValue> {
        if self.count == 0 {
            return ScalarValue::try_from(&self.ret.arrow()).or_sql();
        }
        if let Some(sum) = self.float {
            let value = if self.average { sum / self.count as f64 } else { sum };
            return Ok(match self.ret {
                PgType::Float4 => ScalarValue::Float32(Some(value as f32)),
                _ => ScalarValue::Float64(Some(value)),
            });
        }
        let sum = self.exact_sum().unwrap_or(Numeric::ZERO);
        if self.average {
            let average = sum.div(&Numeric::of_int(self.count))?;
            return of_number(average, self.ret)?.to_scalar(self.ret);
        }
        match self.ret {
            PgType::Int8 => {
                let total = sum.to_i64()?.ok_or_else(|| out_of_range("bigint"))?;
                Ok(ScalarValue::Int64(Some(total)))
            }
            ret => of_number(sum, ret)
                .map_err(|_| SqlError::unsupported("a sum of more than 38 digits"))?
                .to_scalar(ret),
        }
    }
}

/// The sum of an array, if it is one of integers: 128 bits hold it.
fn total_of_integers(array: &ArrayRef) -> Option<i128> {
    fn total<T: ArrowPrimitiveType<Native: Into<i128>>>(array: &ArrayRef) -> Option<i128> {
        let array = array.as_primitive_opt::<T>()?;
        Some(match array.null_count() {
            0 => array.values().iter().map(|value| (*value).into()).sum(),
            _ => array.iter().flatten().map(Into::<i128>::into).sum(),
        })
    }
    total::<Int32Type>(array)
        .or_else(|| total::<Int64Type>(array))
        .or_else(|| total::<Int16Type>(array))
}

impl Accumulator for Sum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.update(&values[0]).or_df()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.result().or_df()
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![
            ScalarValue::LargeBinary(self.exact_sum().map(Numeric::to_bytes)),
            ScalarValue::Float64(self.float),
            ScalarValue::Int64(Some(self.count)),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        for row in 0..states[0].len() {
            if let Datum::Bytes(sum) = Datum::of_cell(states[0].as_ref(), row).or_df()? {
                self.add_number(Numeric::from_bytes(&sum).or_df()?).or_df()?;
            }
            if let Datum::Float8(sum) = Datum::of_cell(states[1].as_ref(), row).or_df()? {
                self.add_float(sum).or_df()?;
            }
            if let Datum::Int(count) = Datum::of_cell(states[2].as_ref(), row).or_df()? {
                self.count += count;
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        // Only exact sums: taking a float away again leaves its rounding behind.
        for row in 0..values[0].len() {
            if values[0].is_null(row) {
                continue;
            }
            let value =
                number(&Datum::of_cell(values[0].as_ref(), row).or_df()?, self.ty).or_df()?;
            self.add_number(value.neg()).or_df()?;
            self.count -= 1;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        !matches!(self.ty, PgType::Float4 | PgType::Float8)
    }
}

/// `sum` and `avg` of intervals.
#[derive(Debug)]
pub struct IntervalSum {
    sum: Interval,
    count: i64,
    average: bool,
}

impl IntervalSum {
    /// An empty accumulator.
    pub fn new(average: bool) -> Self {
        Self { sum: Interval::default(), count: 0, average }
    }

    fn add(&mut self, values: &ArrayRef, adds: bool) -> SqlResult<()> {
        for row in (0..values.len()).filter(|row| values.is_valid(*row)) {
            if let Datum::Interval(value) = Datum::of_cell(values.as_ref(), row)?
                && let Datum::Interval(sum) = ops::intervals(self.sum, value, adds)?
            {
                self.sum = sum;
                self.count += if adds { 1 } else { -1 };
            }
        }
        Ok(())
    }
}

impl Accumulator for IntervalSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.add(&values[0], true).or_df()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let value = match (self.count, self.average) {
            (0, _) => return Ok(ScalarValue::IntervalMonthDayNano(None)),
            (count, true) => ops::scale_interval(self.sum, |n| n / count as f64).or_df()?,
            (_, false) => self.sum,
        };
        interval_scalar(value).or_df()
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let mut sum = Vec::new();
        value_bytes(&Datum::Interval(self.sum), PgType::Interval, &mut sum).or_df()?;
        Ok(vec![
            ScalarValue::LargeBinary(Some(sum)),
            ScalarValue::Float64(None),
            ScalarValue::Int64(Some(self.count)),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        for row in 0..states[0].len() {
            if let (Datum::Bytes(sum), Datum::Int(count)) = (
                Datum::of_cell(states[0].as_ref(), row).or_df()?,
                Datum::of_cell(states[2].as_ref(), row).or_df()?,
            ) && let Datum::Interval(more) = value_from(&sum, PgType::Interval).or_df()?
                && let Datum::Interval(sum) = ops::intervals(self.sum, more, true).or_df()?
            {
                self.sum = sum;
                self.count += count;
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.add(&values[0], false).or_df()
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }
}

/// `sum` and `avg` of `DISTINCT` values.
#[derive(Debug)]
pub struct DistinctSum {
    seen: BTreeSet<Vec<u8>>,
    sum: Sum,
}

impl DistinctSum {
    /// An empty accumulator.
    pub fn new(sum: Sum) -> Self {
        Self { seen: BTreeSet::new(), sum }
    }
}

impl Accumulator for DistinctSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        for row in 0..values[0].len() {
            if values[0].is_null(row) {
                continue;
            }
            let key =
                ops::order_bytes(&Datum::of_cell(values[0].as_ref(), row).or_df()?, self.sum.ty)
                    .or_df()?;
            if self.seen.insert(key) {
                self.sum.update(&values[0].slice(row, 1)).or_df()?;
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.sum.evaluate()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.seen.iter().map(|k| k.len() + 32).sum::<usize>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Err(to_datafusion(SqlError::unsupported("DISTINCT in an aggregate computed in parts")))
    }

    fn merge_batch(&mut self, _states: &[ArrayRef]) -> DfResult<()> {
        Err(to_datafusion(SqlError::unsupported("DISTINCT in an aggregate computed in parts")))
    }
}
