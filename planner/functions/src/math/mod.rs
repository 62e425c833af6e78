//! Mathematical functions.

pub(crate) mod degrees;
pub(crate) mod money;
pub(crate) mod sampling;

use std::borrow::Cow;
use std::cmp::Ordering;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::numeric::{Numeric, out_of_range};
use quorate_types::{PgType, powers as exact};

use crate::call::{Call, Evaluator};
use crate::cast::of_number;
use crate::operators::{check_float, float_arg, number_arg};
use crate::registry::Registry;
use crate::resolve;

macro_rules! float_function {
    ($f:expr) => {
        |call, v| {
            let f: fn(f64) -> f64 = $f;
            let x = float_arg(call, v, 0)?;
            Ok(Datum::Float8(check_float(f(x), x.is_finite(), false)?))
        }
    };
}

pub(crate) fn define(all: &mut Registry) {
    all.rule("abs pushdown", resolve::of_operator, abs);
    let ceil: Evaluator = |call, v| whole(call, v, f64::ceil, |n| n.whole(true));
    all.rule("ceil|ceiling", resolve::of_operator, ceil);
    all.add(["ceil|ceiling(float8) float8", "ceil|ceiling(numeric) numeric"], ceil);
    let floor: Evaluator = |call, v| whole(call, v, f64::floor, |n| n.whole(false));
    all.rule("floor", resolve::of_operator, floor);
    all.add(["floor(float8) float8", "floor(numeric) numeric"], floor);
    let round: Evaluator = |call, v| whole(call, v, f64::round_ties_even, |n| n.round(digits(v)?));
    all.rule("round", resolve::of_operator, round);
    all.add(
        ["round(float8) float8", "round(numeric) numeric", "round(numeric, int4) numeric"],
        round,
    );
    let trunc: Evaluator = |call, v| whole(call, v, f64::trunc, |n| n.trunc(digits(v)?));
    all.rule("trunc", resolve::of_operator, trunc);
    all.add(
        ["trunc(float8) float8", "trunc(numeric) numeric", "trunc(numeric, int4) numeric"],
        trunc,
    );
    all.rule("sign", resolve::of_operator, sign);
    all.add(["sign(float8) float8", "sign(numeric) numeric"], sign);
    define_arithmetic(all);
    define_trigonometry(all);
}

fn define_arithmetic(all: &mut Registry) {
    all.add(["sqrt(float8) float8", "sqrt(numeric) numeric"], sqrt);
    all.add("cbrt(float8) float8", float_function!(f64::cbrt));
    all.add("dlog10(float8) float8 since=0.16.0", |call, v| logarithm(call, v, f64::log10));
    all.add(
        [
            "exp|ln|log|log10(float8) float8",
            "exp|ln|log|log10(numeric) numeric",
            "log|power|pow|pg_pow(numeric, numeric) numeric",
            "power|pow|pg_pow(float8, float8) float8",
        ],
        powers,
    );
    all.add("div(numeric, numeric) numeric", |call, v| {
        let (a, b) = (number_arg(call, v, 0)?, number_arg(call, v, 1)?);
        of_number(a.whole_quotient(&b)?, call.ret)
    });
    all.add("pg_fit_numeric(numeric, int4, int4) numeric", |call, v| {
        let (precision, scale) = (v[1].int()?.clamp(1, 1000), v[2].int()?.clamp(-1000, 1000));
        of_number(number_arg(call, v, 0)?, PgType::Wide(precision as u16, scale as i16))
    });
    all.add("pi() float8", |_, _| Ok(Datum::Float8(std::f64::consts::PI)));
    all.add("scale(numeric) int4", |call, v| digits_shown(call, v, false));
    all.add("min_scale(numeric) int4", |call, v| digits_shown(call, v, true));
    all.add("trim_scale(numeric) numeric", |call, v| {
        let n = number_arg(call, v, 0)?;
        of_number(n.round(i32::from(n.least_scale().unwrap_or(0)))?, call.ret)
    });
    all.add("factorial(int8) numeric", factorial);
    all.add(
        [
            "width_bucket(float8, float8, float8, int4) int4",
            "width_bucket(numeric, numeric, numeric, int4) int4",
        ],
        width_bucket,
    );
    all.add(
        ["gcd(int4, int4) int4", "gcd(int8, int8) int8", "gcd(numeric, numeric) numeric"],
        greatest_divisor,
    );
    all.add(
        ["lcm(int4, int4) int4", "lcm(int8, int8) int8", "lcm(numeric, numeric) numeric"],
        least_multiple,
    );
    all.add("random() float8 volatile", |_, _| {
        let bits = uuid::Uuid::new_v4().as_u128();
        // The random low half; 53 bits are what a float holds.
        let mantissa = (bits as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ (bits >> 80) as u64;
        Ok(Datum::Float8((mantissa >> 11) as f64 / (1u64 << 53) as f64))
    });
    all.add("gen_random_uuid|uuid_generate_v4() uuid volatile", |_, _| {
        Ok(Datum::Bytes(Cow::Owned(uuid::Uuid::new_v4().as_bytes().to_vec())))
    });
}

fn greatest_divisor(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if let PgType::Numeric(_) = call.ret {
        let (a, b) = (number_arg(call, v, 0)?, number_arg(call, v, 1)?);
        return of_number(common_divisor(a.clone(), b.clone())?.round(scale_of(&a, &b))?, call.ret);
    }
    let divisor = gcd(v[0].int()?.unsigned_abs(), v[1].int()?.unsigned_abs());
    fit(i64::try_from(divisor).ok(), call.ret)
}

fn least_multiple(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if let PgType::Numeric(_) = call.ret {
        let (a, b) = (number_arg(call, v, 0)?, number_arg(call, v, 1)?);
        let divisor = common_divisor(a.clone(), b.clone())?;
        if divisor.sign() == Some(0) {
            return of_number(divisor, call.ret);
        }
        let multiple = a.whole_quotient(&divisor)?.mul(&b)?;
        let below = multiple.sign() == Some(-1);
        let multiple = if below { multiple.neg() } else { multiple };
        return of_number(multiple.round(scale_of(&a, &b))?, call.ret);
    }
    let (a, b) = (v[0].int()?.unsigned_abs(), v[1].int()?.unsigned_abs());
    let divisor = gcd(a, b);
    if divisor == 0 {
        return Ok(Datum::Int(0));
    }
    fit((a / divisor).checked_mul(b).and_then(|n| i64::try_from(n).ok()), call.ret)
}

fn define_trigonometry(all: &mut Registry) {
    all.add("sin(float8) float8", |call, v| periodic(call, v, f64::sin));
    all.add("cos(float8) float8", |call, v| periodic(call, v, f64::cos));
    all.add("tan(float8) float8", |call, v| periodic(call, v, f64::tan));
    all.add("cot(float8) float8", |call, v| {
        let x = float_arg(call, v, 0)?;
        check_input(x.is_finite() || x.is_nan())?;
        Ok(Datum::Float8(1.0 / x.tan()))
    });
    all.add("asin(float8) float8", |call, v| inverse(call, v, f64::asin));
    all.add("acos(float8) float8", |call, v| inverse(call, v, f64::acos));
    all.add("atan(float8) float8", float_function!(f64::atan));
    all.add("atan2(float8, float8) float8", |call, v| {
        Ok(Datum::Float8(float_arg(call, v, 0)?.atan2(float_arg(call, v, 1)?)))
    });
    all.add("asinh(float8) float8", float_function!(asinh));
    all.add("acosh(float8) float8", |call, v| {
        let x = float_arg(call, v, 0)?;
        check_input(x.is_nan() || x >= 1.0)?;
        Ok(Datum::Float8(acosh(x)))
    });
    all.add("atanh(float8) float8", |call, v| {
        let x = float_arg(call, v, 0)?;
        check_input(x.is_nan() || x.abs() <= 1.0)?;
        Ok(Datum::Float8(x.atanh()))
    });
    all.add("sinh(float8) float8", |call, v| Ok(Datum::Float8(float_arg(call, v, 0)?.sinh())));
    all.add("cosh(float8) float8", |call, v| Ok(Datum::Float8(float_arg(call, v, 0)?.cosh())));
    all.add("tanh(float8) float8", |call, v| Ok(Datum::Float8(float_arg(call, v, 0)?.tanh())));
    all.add("degrees(float8) float8", float_function!(|x| x / (std::f64::consts::PI / 180.0)));
    all.add("radians(float8) float8", |call, v| {
        let x = float_arg(call, v, 0)?;
        Ok(Datum::Float8(check_float(x * (std::f64::consts::PI / 180.0), false, x != 0.0)?))
    });
}

fn digits(v: &[Datum<'_>]) -> SqlResult<i32> {
    match v.get(1) {
        Some(n) => Ok(n.int()?.clamp(-131_073, quorate_types::numeric::SCALE_MAX.into()) as i32),
        None => Ok(0),
    }
}

fn abs(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Ok(match &v[0] {
        Datum::Int(a) => fit(a.checked_abs(), call.ret)?,
        Datum::Float8(a) => Datum::Float8(a.abs()),
        Datum::Float4(a) => Datum::Float4(a.abs()),
        Datum::Decimal(a) => Datum::Decimal(a.abs()),
        _ => {
            let n = number_arg(call, v, 0)?;
            of_number(if n.sign() == Some(-1) { n.neg() } else { n }, call.ret)?
        }
    })
}

fn fit(value: Option<i64>, ty: PgType) -> SqlResult<Datum<'static>> {
    crate::cast::fit_int(value.ok_or_else(|| out_of_range(ty.sql_name()))?, ty)
}

fn whole(
    call: &Call<'_>,
    v: &[Datum<'_>],
    float: fn(f64) -> f64,
    exact: impl Fn(&Numeric) -> SqlResult<Numeric>,
) -> SqlResult<Datum<'static>> {
    match call.ret {
        PgType::Float8 => Ok(Datum::Float8(float(float_arg(call, v, 0)?))),
        ty => of_number(exact(&number_arg(call, v, 0)?)?, ty),
    }
}

fn sign(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if call.ret == PgType::Float8 {
        let x = float_arg(call, v, 0)?;
        let sign = f64::from(i8::from(x > 0.0) - i8::from(x < 0.0));
        return Ok(Datum::Float8(sign));
    }
    match number_arg(call, v, 0)?.sign() {
        Some(sign) => of_number(Numeric::of_int(i64::from(sign)), call.ret),
        None => Ok(owned(v[0].clone())),
    }
}

fn sqrt(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if call.ret != PgType::Float8 {
        return of_number(number_arg(call, v, 0)?.sqrt()?, call.ret);
    }
    let x = float_arg(call, v, 0)?;
    if x < 0.0 {
        return Err(SqlError::new(
            SqlState::INVALID_ARGUMENT_FOR_POWER,
            "cannot take square root of a negative number",
        ));
    }
    Ok(Datum::Float8(x.sqrt()))
}

/// Powers, exponentials and logarithms, of floats or of exact numbers.
fn powers(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if call.ret == PgType::Float8 {
        return match call.name {
            "exp" => {
                let x = float_arg(call, v, 0)?;
                Ok(Datum::Float8(check_float(x.exp(), x.is_finite(), x.is_finite())?))
            }
            "ln" => logarithm(call, v, f64::ln),
            "log" | "log10" => logarithm(call, v, f64::log10),
            _ => power(call, v),
        };
    }
    let x = number_arg(call, v, 0)?;
    let result = match (call.name, v.len()) {
        ("exp", _) => exact::exp(&x)?,
        ("ln", _) => exact::ln(&x)?,
        ("log" | "log10", 1) => exact::log(&Numeric::of_int(10), &x)?,
        ("log", _) => exact::log(&x, &number_arg(call, v, 1)?)?,
        _ => exact::power(&x, &number_arg(call, v, 1)?)?,
    };
    of_number(result, call.ret)
}

fn logarithm(call: &Call<'_>, v: &[Datum<'_>], f: fn(f64) -> f64) -> SqlResult<Datum<'static>> {
    let x = float_arg(call, v, 0)?;
    let error = |what| {
        let message = format!("cannot take logarithm of {what}");
        Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message))
    };
    if x == 0.0 {
        return error("zero");
    }
    if x < 0.0 {
        return error("a negative number");
    }
    Ok(Datum::Float8(f(x)))
}

fn power(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (x, y) = (float_arg(call, v, 0)?, float_arg(call, v, 1)?);
    let error = |message: &str| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER, message));
    if x == 0.0 && y < 0.0 {
        return error("zero raised to a negative power is undefined");
    }
    if x < 0.0 && y.is_finite() && y.fract() != 0.0 {
        return error("a negative number raised to a non-integer power yields a complex result");
    }
    let finite = x.is_finite() && y.is_finite();
    Ok(Datum::Float8(check_float(x.powf(y), finite, finite && x != 0.0)?))
}

/// How many digits after the point a number shows, or needs; infinities have none.
fn digits_shown(call: &Call<'_>, v: &[Datum<'_>], least: bool) -> SqlResult<Datum<'static>> {
    let n = number_arg(call, v, 0)?;
    let scale = if least { n.least_scale() } else { n.scale() };
    Ok(scale.map_or(Datum::Null, |scale| Datum::Int(i64::from(scale))))
}

/// The greatest number whose factorial is a `numeric`.
const FACTORIAL_MAX: i64 = 32_177;

fn factorial(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let n = v[0].int()?;
    if n < 0 {
        let message = "factorial of a negative number is undefined";
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    }
    if n > FACTORIAL_MAX {
        return Err(quorate_types::numeric::overflow());
    }
    let product = (2..=n).try_fold(Numeric::of_int(1), |all, n| all.mul(&Numeric::of_int(n)))?;
    of_number(product, call.ret)
}

/// `width_bucket(value, low, high, count)`: which of equally wide buckets a value is in; 0 is below
/// the first. The bounds may be the other way round.
fn width_bucket(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let wrong =
        |message: &str| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET, message));
    let count = v[3].int()?;
    if count <= 0 {
        return wrong("count must be greater than zero");
    }
    let past = || fit(count.checked_add(1), call.ret);
    if call.types[0] == PgType::Float8 {
        let [x, low, high] = [0, 1, 2].map(|i| float_arg(call, v, i));
        let (x, low, high) = (x?, low?, high?);
        if x.is_nan() || low.is_nan() || high.is_nan() {
            return wrong("operand, lower bound, and upper bound cannot be NaN");
        }
        if low.is_infinite() || high.is_infinite() {
            return wrong("lower and upper bounds must be finite");
        }
        if low == high {
            return wrong("lower bound cannot equal upper bound");
        }
        let (before, after) = if low < high { (x < low, x >= high) } else { (x > low, x <= high) };
        return match (before, after) {
            (true, _) => Ok(Datum::Int(0)),
            (_, true) => past(),
            // Halve both, so that the total width cannot overflow to infinity.
            _ => {
                let part = (x / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
                Ok(Datum::Int(((part * count as f64) as i64).min(count - 1) + 1))
            }
        };
    }
    let [x, low, high] = [0, 1, 2].map(|i| number_arg(call, v, i));
    let (x, low, high) = (x?, low?, high?);
    if [&x, &low, &high].contains(&&Numeric::NaN) {
        return wrong("operand, lower bound, and upper bound cannot be NaN");
    }
    if low.scale().is_none() || high.scale().is_none() {
        return wrong("lower and upper bounds must be finite");
    }
    let up = match low.compare(&high) {
        Ordering::Equal => return wrong("lower bound cannot equal upper bound"),
        order => order == Ordering::Less,
    };
    let (to_low, to_high) = (x.compare(&low), x.compare(&high));
    let (before, after) = match up {
        true => (to_low == Ordering::Less, to_high != Ordering::Less),
        false => (to_low == Ordering::Greater, to_high != Ordering::Greater),
    };
    if before || after {
        return if before { Ok(Datum::Int(0)) } else { past() };
    }
    let part = x.add(&low.neg())?.mul(&Numeric::of_int(count))?;
    let bucket = part.whole_quotient(&high.add(&low.neg())?)?;
    fit(bucket.to_i64()?.and_then(|n| n.checked_add(1)), call.ret)
}

/// The larger of two numbers' scales.
fn scale_of(a: &Numeric, b: &Numeric) -> i32 {
    let scale = |n: &Numeric| match n {
        Numeric::Finite { scale, .. } => i32::from(*scale),
        _ => 0,
    };
    scale(a).max(scale(b))
}

/// The largest number that both are multiples of.
fn common_divisor(mut a: Numeric, mut b: Numeric) -> SqlResult<Numeric> {
    if !matches!((&a, &b), (Numeric::Finite { .. }, Numeric::Finite { .. })) {
        return Ok(Numeric::NaN);
    }
    while b.sign() != Some(0) {
        let rest = a.rem(&b)?;
        (a, b) = (b, rest);
    }
    Ok(if a.sign() == Some(-1) { a.neg() } else { a })
}

fn gcd(mut a: u64, mut b: u64) -> u64 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

fn check_input(inside: bool) -> SqlResult<()> {
    if inside {
        return Ok(());
    }
    Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range"))
}

fn periodic(call: &Call<'_>, v: &[Datum<'_>], f: fn(f64) -> f64) -> SqlResult<Datum<'static>> {
    let x = float_arg(call, v, 0)?;
    check_input(!x.is_infinite())?;
    Ok(Datum::Float8(f(x)))
}

fn inverse(call: &Call<'_>, v: &[Datum<'_>], f: fn(f64) -> f64) -> SqlResult<Datum<'static>> {
    let x = float_arg(call, v, 0)?;
    check_input(x.is_nan() || x.abs() <= 1.0)?;
    Ok(Datum::Float8(f(x)))
}

/// Beyond this a square and the square plus one are the same number.
const HUGE: f64 = (1 << 28) as f64;

/// Uses the C library's formulas. Rust's version overflows and differs in the last digits.
fn asinh(x: f64) -> f64 {
    let size = x.abs();
    let root = (x * x + 1.0).sqrt();
    let of_size = match size {
        _ if size > HUGE => size.ln() + std::f64::consts::LN_2,
        _ if size > 2.0 => (2.0 * size + 1.0 / (root + size)).ln(),
        _ => (size + x * x / (1.0 + root)).ln_1p(),
    };
    of_size.copysign(x)
}

/// Uses the C library's formulas, like `asinh`.
fn acosh(x: f64) -> f64 {
    let beyond = x - 1.0;
    match x {
        _ if x >= HUGE => x.ln() + std::f64::consts::LN_2,
        _ if x > 2.0 => (2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln(),
        _ => (beyond + (2.0 * beyond + beyond * beyond).sqrt()).ln_1p(),
    }
}
