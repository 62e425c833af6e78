//! Powers, exponentials and logarithms of exact numbers, with as many digits as PostgreSQL shows.
//!
//! They are computed to some 34 digits and then rounded; where more are wanted they are refused.

use arrow::datatypes::i256;

use crate::error::{SqlError, SqlResult, SqlState};
use crate::numeric::{Numeric, digits_of, power_of_ten};

/// Digits after the point of the numbers computed with.
const PLACES: i32 = 36;

/// Digits that can be relied on.
const SURE_DIGITS: i32 = 30;

/// Significant digits a result has at least (PostgreSQL's `NUMERIC_MIN_SIG_DIGITS`).
const DIGITS_MIN: i32 = 16;

/// The natural logarithm of ten, with [`PLACES`] digits after the point.
const LN_TEN: i128 = 2_302_585_092_994_045_684_017_991_454_684_364_208;

/// A number as `mantissa × 10^exponent`.
#[derive(Debug, Clone, Copy)]
struct Scaled {
    mantissa: i256,
    exponent: i32,
}

fn too_long() -> SqlError {
    SqlError::unsupported("a power or logarithm of so many digits")
}

fn int(n: i64) -> i256 {
    i256::from_i128(i128::from(n))
}

/// The quotient, rounded.
fn quotient(a: i256, b: i256) -> i256 {
    let half = b.wrapping_div(int(2));
    let away = if a.is_negative() == b.is_negative() { half } else { half.wrapping_neg() };
    a.wrapping_add(away).wrapping_div(b)
}

/// The product of two numbers of [`PLACES`] digits after the point.
fn times(a: i256, b: i256) -> SqlResult<i256> {
    let product = a.checked_mul(b).ok_or_else(too_long)?;
    Ok(quotient(product, power_of_ten(PLACES as u32)?))
}

impl Scaled {
    /// Truncates the number to 37 digits, so that a product of two fits.
    fn short(self) -> SqlResult<(Self, bool)> {
        let more = digits_of(self.mantissa).len() as i32 - 37;
        if more <= 0 {
            return Ok((self, true));
        }
        let by = power_of_ten(more as u32)?;
        let mantissa = quotient(self.mantissa, by);
        let exact = self.mantissa.wrapping_rem(by) == i256::ZERO;
        Ok((Self { mantissa, exponent: self.exponent + more }, exact))
    }

    /// Digits before the point; not above 0 for numbers below 1.
    fn weight(self) -> i32 {
        digits_of(self.mantissa).len() as i32 + self.exponent
    }

    /// The number with so many digits after the point.
    fn shown(self, places: i32, exact: bool) -> SqlResult<Numeric> {
        if !exact && self.weight() + places > SURE_DIGITS {
            return Err(too_long());
        }
        if self.weight() + places < 0 {
            return Numeric::ZERO.round(places);
        }
        let up = u32::try_from(self.exponent).unwrap_or(0);
        let mantissa = self.mantissa.checked_mul(power_of_ten(up)?).ok_or_else(too_long)?;
        let scale = u16::try_from(-self.exponent.min(0)).map_err(|_| too_long())?;
        Numeric::Finite { mantissa, scale }.round(places)
    }
}

/// Digits after the point of a result of this many digits before it, from arguments that show so
/// many.
fn places(weight: i32, shown: &[u16]) -> i32 {
    let most = shown.iter().copied().max().unwrap_or(0);
    (DIGITS_MIN - weight).max(i32::from(most)).clamp(0, 1000)
}

/// `e` to the power of a number with [`PLACES`] digits after the point.
fn exponential(x: i256) -> SqlResult<Scaled> {
    let ln_ten = i256::from_i128(LN_TEN);
    let tens = quotient(x, ln_ten);
    let rest = x.wrapping_sub(tens.wrapping_mul(ln_ten));
    // The series is short for small numbers: a 64th, and then six squares.
    let small = quotient(rest, int(64));
    let one = power_of_ten(PLACES as u32)?;
    let (mut sum, mut term) = (one, one);
    for n in 1..40 {
        term = quotient(times(term, small)?, int(n));
        sum = sum.wrapping_add(term);
    }
    for _ in 0..6 {
        sum = times(sum, sum)?;
    }
    let tens = tens.to_i128().and_then(|n| i32::try_from(n).ok()).ok_or_else(too_long)?;
    Ok(Scaled { mantissa: sum, exponent: tens - PLACES })
}

/// The natural logarithm of a number above 0, with [`PLACES`] digits after the point.
fn logarithm(mantissa: i256, scale: u16) -> SqlResult<i256> {
    let digits = digits_of(mantissa).len() as i32;
    // From 1 to 10.
    let shift = PLACES + 1 - digits;
    let part = match u32::try_from(shift) {
        Ok(up) => mantissa.checked_mul(power_of_ten(up)?).ok_or_else(too_long)?,
        Err(_) => quotient(mantissa, power_of_ten(shift.unsigned_abs())?),
    };
    let near = (part.to_i128().unwrap_or(i128::MAX) as f64 / 1e36).ln();
    let near = int((near * 1e15).round() as i64).wrapping_mul(power_of_ten(PLACES as u32 - 15)?);
    // One step of Halley's method makes 45 digits of 15.
    let there = exponential(near)?;
    let up = power_of_ten(u32::try_from(there.exponent + PLACES).unwrap_or(0))?;
    let there = there.mantissa.wrapping_mul(up);
    let miss = part.wrapping_sub(there).wrapping_mul(int(2));
    let one = power_of_ten(PLACES as u32)?;
    let step = quotient(miss.checked_mul(one).ok_or_else(too_long)?, part.wrapping_add(there));
    let tens = int(i64::from(digits - 1 - i32::from(scale)));
    Ok(near.wrapping_add(step).wrapping_add(tens.wrapping_mul(i256::from_i128(LN_TEN))))
}

/// A number with [`PLACES`] digits after the point as a float.
fn near(x: i256) -> f64 {
    Numeric::Finite { mantissa: x, scale: PLACES as u16 }.to_f64()
}

/// The power of ten that a logarithm begins with, as PostgreSQL estimates it.
fn log_weight(x: &Numeric, log: i256) -> SqlResult<i32> {
    let value = x.to_f64();
    if (0.9..=1.1).contains(&value) {
        let away = x.add(&Numeric::of_int(-1))?.to_f64().abs();
        return Ok(if away == 0.0 { 0 } else { away.log10().floor() as i32 });
    }
    Ok(near(log).abs().log10() as i32)
}

fn positive(x: &Numeric) -> SqlResult<(i256, u16)> {
    let what = match x.sign() {
        Some(0) => "zero",
        Some(-1) => "a negative number",
        _ => {
            let Numeric::Finite { mantissa, scale } = x else { return Err(too_long()) };
            return Ok((*mantissa, *scale));
        }
    };
    let message = format!("cannot take logarithm of {what}");
    Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message))
}

/// `e` to a power.
pub fn exp(x: &Numeric) -> SqlResult<Numeric> {
    let Numeric::Finite { scale, .. } = x else {
        let none = *x == Numeric::NegativeInfinity;
        return Ok(if none { Numeric::ZERO } else { *x });
    };
    let weight = (x.to_f64() * std::f64::consts::LOG10_E) as i32;
    let fixed = x.mantissa_at(PLACES as u16)?.ok_or_else(too_long)?;
    exponential(fixed)?.shown(places(weight, &[*scale]), false)
}

/// The natural logarithm.
pub fn ln(x: &Numeric) -> SqlResult<Numeric> {
    if matches!(x, Numeric::Infinity | Numeric::NaN) {
        return Ok(*x);
    }
    let (mantissa, scale) = positive(x)?;
    let log = logarithm(mantissa, scale)?;
    let places = places(log_weight(x, log)?, &[scale]);
    Scaled { mantissa: log, exponent: -PLACES }.shown(places, false)
}

/// The logarithm to a base.
pub fn log(base: &Numeric, x: &Numeric) -> SqlResult<Numeric> {
    let ((b, b_scale), (m, m_scale)) = (positive(base)?, positive(x)?);
    let (below, above) = (logarithm(b, b_scale)?, logarithm(m, m_scale)?);
    if below == i256::ZERO {
        return Err(crate::numeric::division_by_zero());
    }
    let weight = log_weight(x, above)? - log_weight(base, below)?;
    let one = power_of_ten(PLACES as u32)?;
    let mantissa = quotient(above.checked_mul(one).ok_or_else(too_long)?, below);
    Scaled { mantissa, exponent: -PLACES }.shown(places(weight, &[b_scale, m_scale]), false)
}

/// A number to a power.
pub fn power(x: &Numeric, y: &Numeric) -> SqlResult<Numeric> {
    let error = |message: &str| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER, message));
    let (Numeric::Finite { mantissa, scale }, Numeric::Finite { mantissa: by, scale: by_scale }) =
        (x, y)
    else {
        return Err(SqlError::unsupported("a power of NaN or an infinity"));
    };
    if *mantissa == i256::ZERO && by.is_negative() {
        return error("zero raised to a negative power is undefined");
    }
    if y.least_scale() == Some(0)
        && let Some(n) = y.to_i64()?.and_then(|n| i32::try_from(n).ok())
    {
        let (result, exact) = whole_power(Scaled { mantissa: *mantissa, exponent: 0 }, n)?;
        let exponent = i64::from(result.exponent) - i64::from(*scale) * i64::from(n);
        let exponent = i32::try_from(exponent).map_err(|_| too_long())?;
        let result = Scaled { exponent, ..result };
        return result.shown(DIGITS_MIN.max(i32::from(*scale)), exact);
    }
    if *mantissa == i256::ZERO {
        return Numeric::ZERO.round(DIGITS_MIN);
    }
    if mantissa.is_negative() {
        return error("a negative number raised to a non-integer power yields a complex result");
    }
    let of_base = logarithm(*mantissa, *scale)?;
    let times_y = |log: i256| -> SqlResult<i256> {
        let product = log.checked_mul(*by).ok_or_else(too_long)?;
        Ok(quotient(product, power_of_ten(u32::from(*by_scale))?))
    };
    // PostgreSQL derives the display scale from a logarithm of eight digits.
    let unit = power_of_ten((PLACES - 8 + log_weight(x, of_base)?).clamp(0, PLACES) as u32)?;
    let rough = |log: i256| quotient(log, unit).wrapping_mul(unit);
    let weight = (near(rough(times_y(rough(of_base))?)) * std::f64::consts::LOG10_E) as i32;
    let log = times_y(of_base)?;
    exponential(log)?.shown(places(weight, &[*scale, *by_scale]), false)
}

/// A number to a whole power, and whether that is all its digits.
fn whole_power(x: Scaled, n: i32) -> SqlResult<(Scaled, bool)> {
    let mut result = Scaled { mantissa: i256::ONE, exponent: 0 };
    let (mut square, mut exact) = x.short()?;
    let mut left = n.unsigned_abs();
    let product = |a: Scaled, b: Scaled| -> SqlResult<(Scaled, bool)> {
        let mantissa = a.mantissa.checked_mul(b.mantissa).ok_or_else(too_long)?;
        let exponent = a.exponent.checked_add(b.exponent).ok_or_else(too_long)?;
        Ok((Scaled { mantissa, exponent }, true))
    };
    while left > 0 {
        if left % 2 == 1 {
            let (all, _) = product(result, square)?;
            // The last product may be long.
            if left == 1 && n > 0 {
                return Ok((all, exact));
            }
            let (short, whole) = all.short()?;
            (result, exact) = (short, exact && whole);
        }
        left /= 2;
        if left > 0 {
            let (short, whole) = product(square, square)?.0.short()?;
            (square, exact) = (short, exact && whole);
        }
    }
    if n < 0 {
        let mantissa = quotient(power_of_ten(75)?, result.mantissa);
        return Ok((Scaled { mantissa, exponent: -75 - result.exponent }, false));
    }
    Ok((result, exact))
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
