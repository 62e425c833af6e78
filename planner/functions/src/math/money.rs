//! Arithmetic of `money`.

use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{Numeric, division_by_zero, out_of_range};
use quorate_types::simple::money::{bytes_of, cents};

use crate::call::Call;
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_add(money, money) money", |_, v| amount(of(&v[0])?.checked_add(of(&v[1])?)));
    all.add("pg_sub(money, money) money", |_, v| amount(of(&v[0])?.checked_sub(of(&v[1])?)));
    all.add("pg_div(money, money) float8", |_, v| match of(&v[1])? {
        0 => Err(division_by_zero()),
        by => Ok(Datum::Float8(of(&v[0])? as f64 / by as f64)),
    });
    for number in ["int2", "int4", "int8", "float8"] {
        all.add(format!("pg_mul|pg_div(money, {number}) money"), |call, v| {
            scale(call, &v[0], &v[1])
        });
        all.add(format!("pg_mul({number}, money) money"), |call, v| scale(call, &v[1], &v[0]));
    }
}

fn of(value: &Datum<'_>) -> SqlResult<i64> {
    cents(value.bytes()?)
}

fn amount(cents: Option<i64>) -> SqlResult<Datum<'static>> {
    cents.map(|cents| bytes_of(cents).into()).ok_or_else(|| out_of_range("money"))
}

/// A number as an amount.
pub fn cast(number: Numeric) -> SqlResult<Datum<'static>> {
    amount(number.mul(&Numeric::of_int(100))?.to_i64()?)
}

fn scale(call: &Call<'_>, money: &Datum<'_>, by: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let (cents, divides) = (of(money)?, call.name == "pg_div");
    amount(match by {
        Datum::Int(0) | Datum::Float8(0.0) if divides => return Err(division_by_zero()),
        Datum::Float8(by) => {
            let exact = if divides { cents as f64 / by } else { cents as f64 * by };
            i64::try_from(exact.round_ties_even() as i128).ok().filter(|_| !exact.is_nan())
        }
        by if divides => cents.checked_div(by.int()?),
        by => cents.checked_mul(by.int()?),
    })
}
