//! Trigonometry in degrees, exact where PostgreSQL's is: at multiples of 30 and 45.

use std::sync::LazyLock;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::operators::float_arg;
use crate::registry::Registry;

/// Machine-computed reference values that are used to make results exact.
struct Known {
    sin_30: f64,
    one_minus_cos_60: f64,
    asin_half: f64,
    acos_half: f64,
    atan_one: f64,
    tan_45: f64,
    cot_45: f64,
}

static KNOWN: LazyLock<Known> = LazyLock::new(|| {
    let mut known = Known {
        sin_30: 30_f64.to_radians().sin(),
        one_minus_cos_60: 1.0 - 60_f64.to_radians().cos(),
        asin_half: 0.5_f64.asin(),
        acos_half: 0.5_f64.acos(),
        atan_one: 1_f64.atan(),
        tan_45: 1.0,
        cot_45: 1.0,
    };
    let (sine, cosine) = (known.sine(45.0), known.cosine(45.0));
    (known.tan_45, known.cot_45) = (sine / cosine, cosine / sine);
    known
});

impl Known {
    fn sine_to_30(&self, x: f64) -> f64 {
        x.to_radians().sin() / self.sin_30 / 2.0
    }

    fn cosine_to_60(&self, x: f64) -> f64 {
        1.0 - (1.0 - x.to_radians().cos()) / self.one_minus_cos_60 / 2.0
    }

    /// The sine of an angle from 0 to 90.
    fn sine(&self, x: f64) -> f64 {
        if x <= 30.0 { self.sine_to_30(x) } else { self.cosine_to_60(90.0 - x) }
    }

    /// The cosine of an angle from 0 to 90.
    fn cosine(&self, x: f64) -> f64 {
        if x <= 60.0 { self.cosine_to_60(x) } else { self.sine_to_30(90.0 - x) }
    }

    fn arcsine(&self, x: f64) -> f64 {
        match x <= 0.5 {
            true => x.asin() / self.asin_half * 30.0,
            false => 90.0 - x.acos() / self.acos_half * 60.0,
        }
    }

    fn arccosine(&self, x: f64) -> f64 {
        match x <= 0.5 {
            true => 90.0 - x.asin() / self.asin_half * 30.0,
            false => x.acos() / self.acos_half * 60.0,
        }
    }
}

fn out_of_range() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range")
}

/// An angle brought to 0 to 90, and the signs that its sine and cosine have.
fn first_quarter(x: f64) -> SqlResult<(f64, f64, f64)> {
    if x.is_infinite() {
        return Err(out_of_range());
    }
    let (mut x, mut sine, mut cosine) = (x % 360.0, 1.0, 1.0);
    if x < 0.0 {
        (x, sine) = (-x, -sine);
    }
    if x > 180.0 {
        (x, sine) = (360.0 - x, -sine);
    }
    if x > 90.0 {
        (x, cosine) = (180.0 - x, -cosine);
    }
    Ok((x, sine, cosine))
}

macro_rules! of_angle {
    ($f:expr) => {
        |call, v| {
            let f: fn(&Known, f64, f64, f64) -> f64 = $f;
            let x = float_arg(call, v, 0)?;
            if x.is_nan() {
                return Ok(Datum::Float8(x));
            }
            let (x, sine, cosine) = first_quarter(x)?;
            Ok(Datum::Float8(f(&KNOWN, x, sine, cosine)))
        }
    };
}

macro_rules! to_angle {
    ($f:expr) => {
        |call, v| {
            let f: fn(&Known, f64) -> f64 = $f;
            let x = float_arg(call, v, 0)?;
            if x.is_nan() {
                return Ok(Datum::Float8(x));
            }
            if x.abs() > 1.0 {
                return Err(out_of_range());
            }
            Ok(Datum::Float8(f(&KNOWN, x)))
        }
    };
}

pub(crate) fn define(all: &mut Registry) {
    all.add("sind(float8) float8", of_angle!(|known, x, sine, _| sine * known.sine(x)));
    all.add("cosd(float8) float8", of_angle!(|known, x, _, cosine| cosine * known.cosine(x)));
    // Never return negative zero.
    all.add(
        "tand(float8) float8",
        of_angle!(|known, x, sine, cosine| {
            sine * cosine * (known.sine(x) / known.cosine(x) / known.tan_45) + 0.0
        }),
    );
    all.add(
        "cotd(float8) float8",
        of_angle!(|known, x, sine, cosine| {
            sine * cosine * (known.cosine(x) / known.sine(x) / known.cot_45) + 0.0
        }),
    );
    all.add(
        "asind(float8) float8",
        to_angle!(|known, x| match x >= 0.0 {
            true => known.arcsine(x),
            false => -known.arcsine(-x),
        }),
    );
    all.add(
        "acosd(float8) float8",
        to_angle!(|known, x| match x >= 0.0 {
            true => known.arccosine(x),
            false => 90.0 + known.arcsine(-x),
        }),
    );
    all.add("atand(float8) float8", |call, v| {
        Ok(Datum::Float8(float_arg(call, v, 0)?.atan() / KNOWN.atan_one * 45.0))
    });
    all.add("atan2d(float8, float8) float8", |call, v| {
        let angle = float_arg(call, v, 0)?.atan2(float_arg(call, v, 1)?);
        Ok(Datum::Float8(angle / KNOWN.atan_one * 45.0))
    });
}
