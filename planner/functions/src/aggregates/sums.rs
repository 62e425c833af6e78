//! `sum` and `avg`, exact and checked.

use quorate_types::PgType;
use quorate_types::datetime::Interval;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{DECIMAL_NAN, Numeric, out_of_range};

use super::Accumulator;
use crate::call::Call;
use crate::cast::{number, of_number};
use crate::operators::{arithmetic, check_float};

/// The sum or the average of numbers.
#[derive(Debug)]
pub struct Sum {
    ty: PgType,
    ret: PgType,
    exact: Option<Exact>,
    float: Option<f64>,
    count: i64,
    average: bool,
}

#[derive(Debug, Clone)]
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

    /// The sum of the exact values.
    pub fn exact_sum(&self) -> Option<Numeric> {
        self.exact.clone().map(|sum| match sum {
            Exact::Small(n) => Numeric::of_decimal(n, self.scale()),
            Exact::Large(n) => n,
        })
    }

    fn add_small(&mut self, value: i128) -> SqlResult<()> {
        let sum = match self.exact {
            None => Some(value),
            Some(Exact::Small(sum)) => sum.checked_add(value).filter(|sum| *sum != DECIMAL_NAN),
            Some(Exact::Large(_)) => None,
        };
        let Some(sum) = sum else {
            return self.add_number(Numeric::of_decimal(value, self.scale()));
        };
        self.exact = Some(Exact::Small(sum));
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
        self.float = Some(check_float(next, sum.is_finite() && value.is_finite(), false)?);
        Ok(())
    }

    /// The sum of the floats, and the number of all values.
    pub fn float_and_count(&self) -> (Option<f64>, i64) {
        (self.float, self.count)
    }

    /// Adds `count` integers whose total is known.
    pub fn add_total(&mut self, total: i128, count: i64) -> SqlResult<()> {
        self.count += count;
        self.add_small(total)
    }

    /// Adds the state of another accumulator.
    pub fn merge(
        &mut self,
        exact: Option<Numeric>,
        float: Option<f64>,
        count: i64,
    ) -> SqlResult<()> {
        self.count += count;
        exact.map_or(Ok(()), |sum| self.add_number(sum))?;
        float.map_or(Ok(()), |sum| self.add_float(sum))
    }
}

impl Accumulator for Sum {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        self.count += 1;
        match &args[0] {
            Datum::Int(value) => self.add_small(i128::from(*value)),
            Datum::Decimal(value) if *value != DECIMAL_NAN => self.add_small(*value),
            Datum::Float8(value) => self.add_float(*value),
            Datum::Float4(value) => self.add_float(f64::from(*value)),
            other => self.add_number(number(other, self.ty)?),
        }
    }

    /// A float would leave its rounding behind, and a `numeric` without limits its scale.
    fn remove(&mut self, args: &[Datum<'_>]) -> SqlResult<bool> {
        let total = match args[0] {
            Datum::Int(value) => i128::from(value),
            Datum::Decimal(value) if value != DECIMAL_NAN => value,
            _ => return Ok(false),
        };
        self.add_total(-total, -1).map(|()| true)
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        if self.count == 0 {
            return Ok(Datum::Null);
        }
        if let Some(sum) = self.float {
            let value = if self.average { sum / self.count as f64 } else { sum };
            return Ok(match self.ret {
                PgType::Float4 => Datum::Float4(value as f32),
                _ => Datum::Float8(value),
            });
        }
        let sum = self.exact_sum().unwrap_or(Numeric::ZERO);
        match self.ret {
            ret if self.average => of_number(sum.div(&Numeric::of_int(self.count))?, ret),
            PgType::Int8 => sum.to_i64()?.map(Datum::Int).ok_or_else(|| out_of_range("bigint")),
            ret => of_number(sum, ret),
        }
    }
}

/// The sum or the average of intervals.
#[derive(Debug)]
pub(super) struct IntervalSum {
    sum: Datum<'static>,
    count: i64,
    average: bool,
}

impl IntervalSum {
    pub(super) fn new(average: bool) -> Self {
        Self { sum: Datum::Interval(Interval { months: 0, days: 0, micros: 0 }), count: 0, average }
    }

    fn apply(
        &self,
        name: &'static str,
        value: &Datum<'_>,
        ty: PgType,
    ) -> SqlResult<Datum<'static>> {
        let call = Call { name, types: &[PgType::Interval, ty], ret: PgType::Interval };
        arithmetic(&call, &[self.sum.borrowed(), value.borrowed()])
    }
}

impl Accumulator for IntervalSum {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        (self.sum, self.count) =
            (self.apply("pg_add", &args[0], PgType::Interval)?, self.count + 1);
        Ok(())
    }

    fn remove(&mut self, args: &[Datum<'_>]) -> SqlResult<bool> {
        (self.sum, self.count) =
            (self.apply("pg_sub", &args[0], PgType::Interval)?, self.count - 1);
        Ok(true)
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        match (self.count, self.average) {
            (0, _) => Ok(Datum::Null),
            (count, true) => self.apply("pg_div", &Datum::Float8(count as f64), PgType::Float8),
            (_, false) => Ok(self.sum.clone()),
        }
    }
}
