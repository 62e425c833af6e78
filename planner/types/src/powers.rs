//! Powers, exponentials and logarithms of exact numbers, with the digits that PostgreSQL 15 shows.
//!
//! They are computed in binary fixed point, with `GUARD_BITS` more than the result needs.

use std::cmp::Ordering;
use std::f64::consts::{LOG2_10, LOG2_E, LOG10_E};

use num_bigint::{BigInt, Sign};

use crate::error::{SqlError, SqlResult, SqlState};
use crate::numeric::Numeric::{Finite, Infinity, NaN, NegativeInfinity};
use crate::numeric::{Numeric, division_by_zero, overflow};
use crate::watchdog;
use crate::whole::Whole;

const GUARD_BITS: u64 = 96;

/// Significant digits a result has at least (PostgreSQL's `NUMERIC_MIN_SIG_DIGITS`).
const DIGITS_MIN: i32 = 16;

/// Digits after the point that a result has at most.
const PLACES_MAX: i32 = 1000;

/// The exponent of `e` from which a result overflows, or is zero.
const EXPONENT_MAX: f64 = 6000.0;

/// A finite number.
struct Exact {
    mantissa: BigInt,
    scale: u16,
}

/// The bits after the point with which so many decimal places are computed.
fn bits_for(places: i32) -> u64 {
    (f64::from(places.max(0)) * LOG2_10) as u64 + GUARD_BITS
}

/// Digits after the point of a result of this many digits before it, from arguments that show so
/// many.
fn places(weight: i32, shown: &[u16]) -> i32 {
    let most = shown.iter().copied().max().unwrap_or(0);
    (DIGITS_MIN - weight).max(i32::from(most)).clamp(0, PLACES_MAX)
}

/// A quotient, rounded to so many places.
fn ratio(above: BigInt, below: BigInt, places: i32) -> SqlResult<Numeric> {
    let mantissa = Whole::from(above).shifted(places).rounded_quotient(&below.into());
    Numeric::finite(mantissa, places)
}

fn one(bits: u64) -> BigInt {
    BigInt::from(1) << bits
}

/// `ln(a / b)`, by the series of the inverse hyperbolic tangent. The two should be close.
fn log_of_ratio(a: &BigInt, b: &BigInt, bits: u64) -> BigInt {
    let ratio = BigInt::from((((a - b) << bits) / (a + b)).magnitude().clone());
    let (square, mut power, mut sum) = ((&ratio * &ratio) >> bits, ratio, BigInt::ZERO);
    for odd in (1_u64..).step_by(2) {
        if power == BigInt::ZERO {
            break;
        }
        watchdog::progress(bits as usize);
        sum += &power / odd;
        power = (power * &square) >> bits;
    }
    if a < b { -sum * 2 } else { sum * 2 }
}

/// `e` to a power. Both have so many bits after the point.
fn exponential(x: &BigInt, bits: u64) -> BigInt {
    // The series is short for a small number, whose result is then squared.
    let squarings = (x.bits() + 16).saturating_sub(bits);
    let (small, mut sum, mut term) = (x >> squarings, one(bits), one(bits));
    for n in 2_u64.. {
        watchdog::progress(bits as usize);
        term = ((term * &small) >> bits) / (n - 1);
        if term.bits() <= 1 {
            break;
        }
        sum += &term;
    }
    (0..squarings).fold(sum, |sum, _| (&sum * &sum) >> bits)
}

impl Exact {
    fn of(x: &Numeric) -> Option<Self> {
        let Finite { mantissa, scale } = x else { return None };
        Some(Self { mantissa: mantissa.to_big(), scale: *scale })
    }

    fn unit(&self) -> BigInt {
        Whole::power_of_ten(self.scale.into()).to_big()
    }

    /// The natural logarithm of the magnitude, with so many bits after the point.
    fn logarithm(&self, bits: u64) -> BigInt {
        let (mut above, mut below) = (BigInt::from(self.mantissa.magnitude().clone()), self.unit());
        let twos = above.bits() as i64 - below.bits() as i64;
        if twos.abs() <= 1 {
            return log_of_ratio(&above, &below, bits);
        }
        *(if twos > 0 { &mut below } else { &mut above }) <<= twos.unsigned_abs();
        log_of_ratio(&above, &below, bits) + log_of_ratio(&2.into(), &1.into(), bits) * twos
    }

    /// The power of ten that the logarithm begins with, as PostgreSQL estimates it.
    fn log_weight(&self) -> SqlResult<i32> {
        let away = BigInt::from(self.mantissa.magnitude().clone()) - self.unit();
        if away == BigInt::ZERO {
            return Ok(0);
        }
        if (&away * 10_u8).magnitude() <= self.unit().magnitude() {
            return Ok(away.magnitude().to_string().len() as i32 - 1 - i32::from(self.scale));
        }
        let log = ratio(self.logarithm(GUARD_BITS), one(GUARD_BITS), DIGITS_MIN)?;
        Ok(log.to_f64().abs().log10() as i32)
    }

    /// The number to a whole power, which is computed with a limited number of digits.
    fn whole_power(&self, n: i32) -> SqlResult<Numeric> {
        let places = places(0, &[self.scale]);
        if self.mantissa == BigInt::ZERO {
            return Numeric::of_int((n == 0).into()).round(places);
        }
        let log = ratio(self.logarithm(GUARD_BITS), one(GUARD_BITS), DIGITS_MIN + 8)?.to_f64();
        let weight = log * LOG10_E * f64::from(n);
        if weight > f64::from(crate::numeric::WHOLE_DIGITS_MAX) {
            return Err(overflow());
        } else if weight + 1.0 < -f64::from(places) {
            return Numeric::ZERO.round(places);
        }
        let digits_max = weight.max(0.0) as i64 + i64::from(places) + 40;
        // A number is digits and a power of ten.
        let product = |(a, s): &(Whole, i64), (b, t): &(Whole, i64)| {
            let all = a.times(b);
            let cut = (all.digits_at_most() as i64 - digits_max.max(100)).max(0);
            (all.shifted(-cut as i32), s + t + cut)
        };
        let mut square = (Whole::from(self.mantissa.clone()), -i64::from(self.scale));
        let (mut result, mut left) = ((Whole::from(1), 0), n.unsigned_abs());
        while left > 0 {
            if left % 2 == 1 {
                result = product(&result, &square);
            }
            left /= 2;
            if left > 0 {
                square = product(&square, &square);
            }
        }
        let [up, down] =
            [result.1, -result.1].map(|scale| Whole::power_of_ten(scale.max(0) as u32));
        let (above, below) = (result.0.times(&up).to_big(), down.to_big());
        if n < 0 { ratio(below, above, places) } else { ratio(above, below, places) }
    }
}

fn check_positive(x: &Numeric) -> SqlResult<()> {
    let what = match x.sign() {
        Some(0) => "zero",
        Some(-1) => "a negative number",
        _ => return Ok(()),
    };
    let message = format!("cannot take logarithm of {what}");
    Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message))
}

/// `e` to a power that is about `near`. `power` gives it with some bits after the point.
fn exp_of(near: f64, places: i32, power: impl Fn(u64) -> BigInt) -> SqlResult<Numeric> {
    if near.abs() >= EXPONENT_MAX {
        return if near > 0.0 { Err(overflow()) } else { Numeric::ZERO.round(places) };
    }
    let bits = bits_for(places) + (near.max(0.0) * LOG2_E) as u64;
    ratio(exponential(&power(bits), bits), one(bits), places)
}

/// `e` to a power.
pub fn exp(x: &Numeric) -> SqlResult<Numeric> {
    let Some(exact) = Exact::of(x) else {
        return Ok(if *x == NegativeInfinity { Numeric::ZERO } else { x.clone() });
    };
    let weight = (x.to_f64() * LOG10_E).clamp(-2000.0, 2000.0) as i32;
    exp_of(x.to_f64(), places(weight, &[exact.scale]), |bits| {
        (&exact.mantissa << bits) / exact.unit()
    })
}

/// The natural logarithm.
pub fn ln(x: &Numeric) -> SqlResult<Numeric> {
    check_positive(x)?;
    let Some(exact) = Exact::of(x) else { return Ok(x.clone()) };
    let places = places(exact.log_weight()?, &[exact.scale]);
    ratio(exact.logarithm(bits_for(places)), one(bits_for(places)), places)
}

/// The logarithm to a base.
pub fn log(base: &Numeric, x: &Numeric) -> SqlResult<Numeric> {
    if *base == NaN || *x == NaN {
        return Ok(NaN);
    }
    check_positive(base).and(check_positive(x))?;
    let (base, x) = match (Exact::of(base), Exact::of(x)) {
        (Some(base), Some(x)) => (base, x),
        (None, None) => return Ok(NaN),
        (None, _) => return Ok(Numeric::ZERO),
        (_, None) => return Ok(Infinity),
    };
    if base.mantissa == base.unit() {
        return Err(division_by_zero());
    }
    let (of_base, of_x) = (base.log_weight()?, x.log_weight()?);
    let places = places(of_x - of_base, &[base.scale, x.scale]);
    let bits = bits_for(places + 2 * (-of_base).max(0));
    ratio(x.logarithm(bits), base.logarithm(bits), places)
}

/// A power of which an operand is NaN or infinite, as POSIX defines it.
fn special_power(x: &Numeric, y: &Numeric, is_odd: bool) -> Numeric {
    let one = Numeric::of_int(1);
    let size = if x.sign() == Some(-1) { x.neg() } else { x.clone() }.compare(&one);
    match (x, y) {
        _ if y.sign() == Some(0) || x.compare(&one) == Ordering::Equal => one,
        (NaN, _) | (_, NaN) => NaN,
        _ if size == Ordering::Equal => one,
        _ if (size == Ordering::Greater) != (y.sign() == Some(1)) => Numeric::ZERO,
        (NegativeInfinity, _) if is_odd => NegativeInfinity,
        _ => Infinity,
    }
}

/// A number to a power.
pub fn power(x: &Numeric, y: &Numeric) -> SqlResult<Numeric> {
    let error = |message: &str| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER, message));
    let is_whole = y.least_scale().is_none_or(|places| places == 0);
    if x.sign() == Some(0) && y.sign() == Some(-1) {
        return error("zero raised to a negative power is undefined");
    } else if x.sign() == Some(-1) && !is_whole {
        return error("a negative number raised to a non-integer power yields a complex result");
    }
    let is_odd = is_whole && y.rem(&Numeric::of_int(2))?.sign().is_some_and(|sign| sign != 0);
    let (Some(base), Some(by)) = (Exact::of(x), Exact::of(y)) else {
        return Ok(special_power(x, y, is_odd));
    };
    if is_whole && let Some(n) = y.to_i64()?.and_then(|n| i32::try_from(n).ok()) {
        return base.whole_power(n);
    }
    if base.mantissa == BigInt::ZERO {
        return Numeric::ZERO.round(DIGITS_MIN);
    }
    // PostgreSQL derives the display scale from a logarithm of eight digits.
    let rough = (8 - base.log_weight()?).max(0);
    let log = ratio(base.logarithm(bits_for(rough)), one(bits_for(rough)), rough)?;
    let near = log.mul(y)?.round(rough)?.to_f64();
    let places = places((near * LOG10_E).clamp(-2700.0, 2700.0) as i32, &[base.scale, by.scale]);
    let more = by.mantissa.bits().saturating_sub(by.unit().bits());
    let result = exp_of(near, places, |bits| {
        (base.logarithm(bits + more) * &by.mantissa / by.unit()) >> more
    })?;
    Ok(if is_odd && base.mantissa.sign() == Sign::Minus { result.neg() } else { result })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(value: SqlResult<Numeric>) -> String {
        let mut out = Vec::new();
        value.expect("a number").write(&mut out);
        String::from_utf8(out).expect("ASCII")
    }

    #[test]
    fn results_are_those_of_postgres() {
        let n = |text: &str| Numeric::parse(text).expect("a number");
        for (x, y, result) in [
            ("1.05", "3", "1.1576250000000000"),
            ("2", "100", "1267650600228229401496703205376.0000000000000000"),
            ("1.05", "-2", "0.9070294784580499"),
            ("2", "0.5", "1.4142135623730950"),
            ("100.5", "2.5", "101254.69140381225"),
            ("99999999.99", "0.50", "9999.999999500000"),
            ("0.1", "5", "0.0000100000000000"),
        ] {
            assert_eq!(shown(power(&n(x), &n(y))), result, "{x} ^ {y}");
        }
        assert_eq!(shown(exp(&n("10.0"))), "22026.465794806717");
        assert_eq!(shown(exp(&n("-5.5"))), "0.004086771438464067");
        assert_eq!(shown(ln(&n("1.0000001"))), "0.00000009999999500000033");
        assert_eq!(shown(ln(&n("123456789.123"))), "18.631401767164318");
        assert_eq!(shown(log(&n("10"), &n("5.5"))), "0.7403626894942438");
        assert_eq!(shown(log(&n("2.0"), &n("64.0"))), "6.0000000000000000");
    }
}
