//! `numeric` without limits: an exact decimal number and how many digits after the point it shows.
//!
//! PostgreSQL keeps a display scale with every value (`1.50` is not shown as `1.5`), so a column
//! of them cannot be an Arrow decimal, whose scale belongs to the column. Such values lie in
//! `LargeBinary` arrays: an order-preserving key (equal numbers have equal keys, whatever they
//! show) followed by the display scale in two bytes. [`key_of`] is the part to compare, group and
//! join by. The limits are PostgreSQL's: 131,072 digits before the point, and 16,383 after it.

use std::cmp::Ordering;

use crate::error::{SqlError, SqlResult, SqlState};
use crate::whole::Whole;

/// Digits that a value may have before the point.
pub const WHOLE_DIGITS_MAX: i32 = 131_072;

/// Digits that a value may have after the point.
pub const SCALE_MAX: i32 = 16_383;

/// The mantissa that stands for NaN in a `numeric(p,s)`. It is above all that have 38 digits, so it
/// sorts last.
pub const DECIMAL_NAN: i128 = i128::MAX;

/// Significant digits a quotient has at least (PostgreSQL's `NUMERIC_MIN_SIG_DIGITS`).
const QUOTIENT_DIGITS_MIN: i32 = 16;

/// Digits after the point that a quotient or a root shows at most.
const INEXACT_SCALE_MAX: i32 = 1000;

/// The digits of 128 bits.
const SMALL_DIGITS_MAX: usize = 39;

/// In the place of a key's exponent: four more bytes hold it.
const LONG_EXPONENT: u16 = u16::MAX;

const TAG_NEGATIVE_INFINITY: u8 = 0x10;
const TAG_NEGATIVE: u8 = 0x20;
const TAG_ZERO: u8 = 0x30;
const TAG_POSITIVE: u8 = 0x40;
const TAG_INFINITY: u8 = 0x50;
const TAG_NAN: u8 = 0x60;

/// A value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Numeric {
    /// Below every number.
    NegativeInfinity,
    /// `mantissa / 10^scale`, shown with `scale` digits after the point.
    Finite {
        /// All digits.
        mantissa: Whole,
        /// How many digits are after the point.
        scale: u16,
    },
    /// Above every number.
    Infinity,
    /// Equal to itself and above everything, as PostgreSQL orders it.
    NaN,
}

use Numeric::{Finite, Infinity, NaN, NegativeInfinity};

/// The error for a number with too many digits.
pub fn overflow() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

/// The error for a number outside a type's range.
pub fn out_of_range(what: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{what} out of range"))
}

/// The error for a division by zero.
pub fn division_by_zero() -> SqlError {
    SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

impl Numeric {
    /// Zero without digits after the point.
    pub const ZERO: Self = Finite { mantissa: Whole::ZERO, scale: 0 };

    /// `mantissa / 10^scale`, unless that has too many digits.
    pub(crate) fn finite(mantissa: Whole, scale: i32) -> SqlResult<Self> {
        let most = i64::from(WHOLE_DIGITS_MAX) + i64::from(scale);
        let is_long =
            mantissa.digits_at_most() as i64 > most && mantissa.digits().len() as i64 > most;
        match u16::try_from(scale) {
            Ok(shown) if scale <= SCALE_MAX && !is_long => Ok(Finite { mantissa, scale: shown }),
            _ => Err(overflow()),
        }
    }

    /// `mantissa / 10^scale`.
    pub fn of_decimal(mantissa: i128, scale: i8) -> Self {
        if mantissa == DECIMAL_NAN {
            return NaN;
        }
        Finite { mantissa: mantissa.into(), scale: u16::try_from(scale).unwrap_or(0) }
    }

    /// An integer.
    pub fn of_int(value: i64) -> Self {
        Self::of_decimal(i128::from(value), 0)
    }

    /// From text, as PostgreSQL reads it.
    pub fn parse(text: &str) -> SqlResult<Self> {
        let invalid = || {
            SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid input syntax for type numeric: \"{text}\""),
            )
        };
        let body = text.trim_matches(|c: char| c.is_ascii_whitespace());
        let (negative, body) = match body.strip_prefix(['-', '+']) {
            Some(rest) => (body.starts_with('-'), rest),
            None => (false, body),
        };
        match body.to_ascii_lowercase().as_str() {
            "nan" if body.len() == text.trim().len() => return Ok(NaN),
            "inf" | "infinity" => {
                return Ok(if negative { NegativeInfinity } else { Infinity });
            }
            _ => {}
        }
        let (number, exponent) = match body.split_once(['e', 'E']) {
            Some((number, exponent)) => {
                let digits = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
                if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
                    return Err(invalid());
                }
                (number, exponent.parse::<i32>().map_err(|_| invalid())?)
            }
            None => (body, 0),
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let all_digits = |s: &str| s.bytes().all(|b| b.is_ascii_digit());
        if whole.len() + fraction.len() == 0 || !all_digits(whole) || !all_digits(fraction) {
            return Err(invalid());
        }
        let scale = i32::try_from(fraction.len()).map_err(|_| overflow())?.saturating_sub(exponent);
        let digits = format!("{whole}{fraction}");
        Self::from_digits(negative, digits.trim_start_matches('0'), scale)
    }

    /// `digits / 10^scale`; a negative scale appends zeros.
    fn from_digits(negative: bool, digits: &str, scale: i32) -> SqlResult<Self> {
        let whole = if digits.is_empty() { 0 } else { digits.len() as i64 - i64::from(scale) };
        if scale > SCALE_MAX || whole > WHOLE_DIGITS_MAX.into() {
            return Err(overflow());
        }
        let size = Whole::of_digits(if digits.is_empty() { "0" } else { digits });
        let size = size.shifted(scale.saturating_neg().max(0));
        Self::finite(if negative { size.negated() } else { size }, scale.max(0))
    }

    /// Text, as PostgreSQL writes it.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            NaN => out.extend_from_slice(b"NaN"),
            Infinity => out.extend_from_slice(b"Infinity"),
            NegativeInfinity => out.extend_from_slice(b"-Infinity"),
            Finite { mantissa, scale } => {
                write_digits(mantissa.sign() < 0, &mantissa.digits(), *scale, out);
            }
        }
    }

    /// The number as a mantissa of exactly `scale` digits after the point, rounded half away from
    /// zero; `None` for infinities and NaN.
    fn mantissa_at(&self, scale: i32) -> Option<Whole> {
        let Finite { mantissa, scale: known } = self else { return None };
        Some(match scale - i32::from(*known) {
            more @ 0.. => mantissa.shifted(more),
            fewer => mantissa.rounded_quotient(&Whole::power_of_ten(fewer.unsigned_abs())),
        })
    }

    /// The mantissa in a `numeric(p,s)`: rounded, and refused if it has too many digits before the
    /// point. `None` for NaN.
    fn mantissa_in(&self, precision: u16, scale: i16) -> SqlResult<Option<Whole>> {
        let limit = Whole::power_of_ten(precision.into());
        let must = match self.mantissa_at(scale.into()) {
            Some(mantissa) if mantissa < limit && mantissa > limit.negated() => {
                return Ok(Some(mantissa));
            }
            None if *self == NaN => return Ok(None),
            None => "cannot hold an infinite value".to_owned(),
            Some(_) => match i32::from(precision) - i32::from(scale) {
                0 => "must round to an absolute value less than 1".to_owned(),
                whole => format!("must round to an absolute value less than 10^{whole}"),
            },
        };
        Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow")
            .with_detail(format!("A field with precision {precision}, scale {scale} {must}.")))
    }

    /// The value of a `numeric(p,s)` of at most 38 digits.
    pub fn to_decimal(&self, precision: u8, scale: i8) -> SqlResult<i128> {
        let mantissa = self.mantissa_in(precision.into(), scale.max(0).into())?;
        mantissa.map_or(Ok(DECIMAL_NAN), |mantissa| mantissa.to_i128().ok_or_else(overflow))
    }

    /// The value of any other `numeric(p,s)`.
    pub fn fitted(&self, precision: u16, scale: i16) -> SqlResult<Self> {
        let Some(mantissa) = self.mantissa_in(precision, scale)? else { return Ok(NaN) };
        Self::finite(mantissa.shifted(i32::from(-scale).max(0)), scale.max(0).into())
    }

    /// Rounded half away from zero to `digits` after (negative: before) the point.
    pub fn round(&self, digits: i32) -> SqlResult<Self> {
        self.rescale(digits, true)
    }

    /// Cut off `digits` after the point.
    pub fn trunc(&self, digits: i32) -> SqlResult<Self> {
        self.rescale(digits, false)
    }

    fn rescale(&self, digits: i32, rounding: bool) -> SqlResult<Self> {
        let Finite { mantissa, scale } = self else { return Ok(self.clone()) };
        let digits = digits.clamp(-WHOLE_DIGITS_MAX - 1, SCALE_MAX);
        let kept = match self.mantissa_at(digits).filter(|_| rounding) {
            Some(rounded) => rounded,
            None => mantissa.shifted(digits - i32::from(*scale)),
        };
        Self::finite(kept.shifted((-digits).max(0)), digits.max(0))
    }

    /// The least whole number not below (`up`) or the greatest not above the value.
    pub fn whole(&self, up: bool) -> SqlResult<Self> {
        let cut = self.trunc(0)?;
        if cut.compare(self) == Ordering::Equal || (self.sign() == Some(-1)) == up {
            return Ok(cut);
        }
        let one = Self::of_int(if up { 1 } else { -1 });
        cut.add(&one)
    }

    /// The mantissas of two finite numbers at their common scale.
    fn aligned(&self, other: &Self) -> Option<(Whole, Whole, u16)> {
        let scale = self.scale()?.max(other.scale()?);
        Some((self.mantissa_at(scale.into())?, other.mantissa_at(scale.into())?, scale))
    }

    /// The sum.
    pub fn add(&self, other: &Self) -> SqlResult<Self> {
        if let Some((a, b, scale)) = self.aligned(other) {
            return Self::finite(a.plus(&b), scale.into());
        }
        Ok(match (self, other) {
            (NaN, _) | (_, NaN) => NaN,
            (Infinity, NegativeInfinity) | (NegativeInfinity, Infinity) => NaN,
            (Finite { .. }, infinite) | (infinite, _) => infinite.clone(),
        })
    }

    /// The value with the other sign.
    #[must_use]
    pub fn neg(&self) -> Self {
        match self {
            NaN => NaN,
            Infinity => NegativeInfinity,
            NegativeInfinity => Infinity,
            Finite { mantissa, scale } => Finite { mantissa: mantissa.negated(), scale: *scale },
        }
    }

    /// −1, 0 or 1; `None` for NaN.
    pub fn sign(&self) -> Option<i32> {
        match self {
            NaN => None,
            Infinity => Some(1),
            NegativeInfinity => Some(-1),
            Finite { mantissa, .. } => Some(mantissa.sign()),
        }
    }

    /// The product.
    pub fn mul(&self, other: &Self) -> SqlResult<Self> {
        if let (Finite { mantissa: a, scale: s }, Finite { mantissa: b, scale: t }) = (self, other)
        {
            let (mantissa, scale) = (a.times(b), s + t);
            return match i32::from(scale) > SCALE_MAX {
                true => Finite { mantissa, scale }.round(SCALE_MAX),
                false => Self::finite(mantissa, scale.into()),
            };
        }
        Ok(match (self.sign(), other.sign()) {
            (Some(a), Some(b)) if a * b > 0 => Infinity,
            (Some(a), Some(b)) if a * b < 0 => NegativeInfinity,
            _ => NaN,
        })
    }

    /// The quotient, with as many digits as PostgreSQL gives it.
    pub fn div(&self, other: &Self) -> SqlResult<Self> {
        let (Finite { mantissa: a, scale: s }, Finite { mantissa: b, scale: t }) = (self, other)
        else {
            return Ok(match (self, other) {
                (NaN, _) | (_, NaN) => NaN,
                (Finite { .. }, _) => Self::ZERO,
                (_, Finite { .. }) => match self.sign().zip(other.sign()) {
                    Some((_, 0)) => return Err(division_by_zero()),
                    Some((a, b)) if a * b > 0 => Infinity,
                    _ => NegativeInfinity,
                },
                _ => NaN,
            });
        };
        if b.sign() == 0 {
            return Err(division_by_zero());
        }
        let (w1, f1) = self.leading_group();
        let (w2, f2) = other.leading_group();
        let weight = w1 - w2 - i32::from(f1 <= f2);
        let scale = (QUOTIENT_DIGITS_MIN - weight * 4)
            .max(i32::from(*s))
            .max(i32::from(*t))
            .clamp(0, INEXACT_SCALE_MAX);
        let shift = scale + i32::from(*t) - i32::from(*s);
        Self::finite(a.shifted(shift.max(0)).rounded_quotient(&b.shifted((-shift).max(0))), scale)
    }

    /// The quotient cut to a whole number.
    pub fn whole_quotient(&self, other: &Self) -> SqlResult<Self> {
        match self.aligned(other) {
            Some((a, b, _)) if b.sign() != 0 => Self::finite(a.quotient(&b), 0),
            _ => self.div(other),
        }
    }

    /// How many digits after the point the value shows; `None` for infinities and NaN.
    pub fn scale(&self) -> Option<u16> {
        if let Finite { scale, .. } = self { Some(*scale) } else { None }
    }

    /// How many digits after the point the value needs; `None` for infinities and NaN.
    pub fn least_scale(&self) -> Option<u16> {
        let Finite { mantissa, scale } = self else { return None };
        let digits = mantissa.digits();
        let zeros = digits.len() - digits.trim_end_matches('0').len();
        match mantissa.sign() == 0 {
            true => Some(0),
            false => Some(scale.saturating_sub(u16::try_from(zeros).unwrap_or(u16::MAX))),
        }
    }

    /// The remainder; it has the sign of the dividend.
    pub fn rem(&self, other: &Self) -> SqlResult<Self> {
        if other.sign() == Some(0) && *self != NaN {
            return Err(division_by_zero());
        }
        match self.aligned(other) {
            Some((a, b, scale)) => Ok(Finite { mantissa: a.remainder(&b), scale }),
            None => match (self, other) {
                (Finite { .. }, Infinity | NegativeInfinity) => Ok(self.clone()),
                _ => Ok(NaN),
            },
        }
    }

    /// The weight of the first group of four digits, and the group: what PostgreSQL's choice of a
    /// quotient's scale looks at.
    fn leading_group(&self) -> (i32, u32) {
        let Finite { mantissa, scale } = self else { return (0, 0) };
        if mantissa.sign() == 0 {
            return (0, 0);
        }
        let digits = mantissa.digits();
        let before_point = digits.len() as i32 - i32::from(*scale);
        let weight = (before_point - 1).div_euclid(4);
        let width = (before_point - 1).rem_euclid(4) + 1;
        let group = (0..width as usize)
            .map(|i| digits.as_bytes().get(i).map_or(0, |b| u32::from(b - b'0')))
            .fold(0, |group, digit| group * 10 + digit);
        (weight, group)
    }

    /// The order of PostgreSQL: NaN equals itself and is above all.
    pub fn compare(&self, other: &Self) -> Ordering {
        match self.aligned(other) {
            Some((a, b, _)) => a.cmp(&b),
            None => self.key().cmp(&other.key()),
        }
    }

    /// As `bigint`, rounded half away from zero; `None` if it does not fit.
    pub fn to_i64(&self) -> SqlResult<Option<i64>> {
        if *self == NaN {
            return Err(SqlError::unsupported("conversion of NaN to an integer"));
        }
        let whole = self.mantissa_at(0);
        Ok(whole.and_then(|m| m.to_i128()).and_then(|m| i64::try_from(m).ok()))
    }

    /// As `double precision`, the nearest one.
    pub fn to_f64(&self) -> f64 {
        match self {
            NaN => f64::NAN,
            Infinity => f64::INFINITY,
            NegativeInfinity => f64::NEG_INFINITY,
            Finite { .. } => {
                let mut text = Vec::new();
                self.write(&mut text);
                String::from_utf8_lossy(&text).parse().unwrap_or(f64::NAN)
            }
        }
    }

    /// From a float, with the digits PostgreSQL takes: 15 for `double precision`, 6 for `real`.
    pub fn of_f64(value: f64, digits: usize) -> SqlResult<Self> {
        if value.is_nan() {
            return Ok(NaN);
        }
        if value.is_infinite() {
            return Ok(if value > 0.0 { Infinity } else { NegativeInfinity });
        }
        let text = format!("{:.*e}", digits - 1, value);
        let Some((number, exponent)) = text.split_once('e') else {
            return Err(SqlError::internal("a float without exponent"));
        };
        // `%.15g` drops zeros at the end.
        let number = match number.contains('.') {
            true => number.trim_end_matches('0').trim_end_matches('.'),
            false => number,
        };
        Self::parse(&format!("{number}e{exponent}"))
    }

    /// The square root with the digits PostgreSQL shows.
    pub fn sqrt(&self) -> SqlResult<Self> {
        if self.sign() == Some(-1) {
            return Err(negative_root());
        }
        let Some(scale) = self.scale() else { return Ok(self.clone()) };
        // PostgreSQL estimates the weight of the result's first group to be half the argument's.
        let (weight, _) = self.leading_group();
        let result_weight = weight * 2 + 1;
        let shown =
            (QUOTIENT_DIGITS_MIN - result_weight).max(i32::from(scale)).clamp(0, INEXACT_SCALE_MAX);
        self.sqrt_to(shown)
    }

    /// The square root with this many digits after the point.
    pub fn sqrt_to(&self, shown: i32) -> SqlResult<Self> {
        let Finite { mantissa, scale } = self else { return Ok(self.clone()) };
        let root = mantissa.shifted(2 * (shown + 1) - i32::from(*scale)).to_big().sqrt();
        Finite { mantissa: root.into(), scale: (shown + 1) as u16 }.round(shown)
    }

    /// The bytes that order as the numbers do.
    pub fn key(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16);
        self.write_key(&mut out);
        out
    }

    /// Appends [`Numeric::key`].
    pub fn write_key(&self, out: &mut Vec<u8>) {
        let (mantissa, scale) = match self {
            NegativeInfinity => return out.push(TAG_NEGATIVE_INFINITY),
            Infinity => return out.push(TAG_INFINITY),
            NaN => return out.push(TAG_NAN),
            Finite { mantissa, .. } if mantissa.sign() == 0 => return out.push(TAG_ZERO),
            Finite { mantissa, scale } => (mantissa, *scale),
        };
        let negative = mantissa.sign() < 0;
        out.push(if negative { TAG_NEGATIVE } else { TAG_POSITIVE });
        let start = out.len();
        let mut buffer = [0; SMALL_DIGITS_MAX];
        let long;
        let digits = match mantissa.to_i128() {
            Some(small) => small_digits(small.unsigned_abs(), &mut buffer),
            None => {
                long = mantissa.digits();
                long.as_bytes()
            }
        };
        let exponent = digits.len() as i32 - i32::from(scale);
        let short = u16::try_from(exponent + 0x8000).unwrap_or(LONG_EXPONENT);
        out.extend_from_slice(&short.to_be_bytes());
        if short == LONG_EXPONENT {
            out.extend_from_slice(&exponent.to_be_bytes());
        }
        let zeros = digits.iter().rev().take_while(|digit| **digit == b'0').count();
        for pair in digits[..digits.len() - zeros].chunks(2) {
            let low = pair.get(1).map_or(0, |b| b - b'0');
            out.push((pair[0] - b'0') * 10 + low + 1);
        }
        out.push(0);
        if negative {
            out[start..].iter_mut().for_each(|b| *b = !*b);
        }
    }

    /// The bytes of a value in an array: its key and the digits it shows.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16);
        self.write_bytes(&mut out);
        out
    }

    /// Appends [`Numeric::to_bytes`].
    pub fn write_bytes(&self, out: &mut Vec<u8>) {
        self.write_key(out);
        out.extend_from_slice(&self.scale().unwrap_or(0).to_be_bytes());
    }

    /// A value from what [`Numeric::to_bytes`] wrote.
    pub fn from_bytes(bytes: &[u8]) -> SqlResult<Self> {
        if let Some((mantissa, scale)) = small_from_bytes(bytes) {
            return Self::finite(mantissa.into(), scale.into());
        }
        let corrupt = || SqlError::corrupt("bytes that are no numeric");
        let (key, scale) = bytes.split_last_chunk::<2>().ok_or_else(corrupt)?;
        let (value, used) = Self::read_key(key, Some(u16::from_be_bytes(*scale)))?;
        if used != key.len() {
            return Err(corrupt());
        }
        Ok(value)
    }

    /// A value from a key and how long the key is. It shows `scale` digits, or as few as it can.
    pub fn read_key(bytes: &[u8], scale: Option<u16>) -> SqlResult<(Self, usize)> {
        let corrupt = || SqlError::corrupt("bytes that are no numeric key");
        let shown = scale.unwrap_or(0);
        let negative = match bytes.first() {
            Some(&TAG_NEGATIVE_INFINITY) => return Ok((NegativeInfinity, 1)),
            Some(&TAG_INFINITY) => return Ok((Infinity, 1)),
            Some(&TAG_NAN) => return Ok((NaN, 1)),
            Some(&TAG_ZERO) => return Ok((Finite { mantissa: Whole::ZERO, scale: shown }, 1)),
            Some(&TAG_NEGATIVE) => true,
            Some(&TAG_POSITIVE) => false,
            _ => return Err(corrupt()),
        };
        let flip = |b: u8| if negative { !b } else { b };
        let (Some(high), Some(low)) = (bytes.get(1), bytes.get(2)) else { return Err(corrupt()) };
        let (exponent, mut used) = match u16::from_be_bytes([flip(*high), flip(*low)]) {
            LONG_EXPONENT => {
                (i32::from_be_bytes(bytes[3..].first_chunk().ok_or_else(corrupt)?.map(flip)), 7)
            }
            short => (i32::from(short) - 0x8000, 3),
        };
        let mut digits = String::new();
        loop {
            match bytes.get(used).map(|b| flip(*b)) {
                Some(0) => break,
                Some(pair @ 1..=100) => {
                    digits.push(char::from(b'0' + (pair - 1) / 10));
                    digits.push(char::from(b'0' + (pair - 1) % 10));
                }
                _ => return Err(corrupt()),
            }
            used += 1;
        }
        let digits = digits.trim_end_matches('0');
        let least = (digits.len() as i32).saturating_sub(exponent);
        let value = Self::from_digits(negative, digits, least).map_err(|_| corrupt())?;
        let value = match scale {
            Some(scale) if i32::from(scale) < least => return Err(corrupt()),
            Some(scale) => value.round(i32::from(scale)).map_err(|_| corrupt())?,
            None => value,
        };
        Ok((value, used + 1))
    }
}

/// The decimal digits of a number, at the end of a buffer.
fn small_digits(mut value: u128, buffer: &mut [u8; SMALL_DIGITS_MAX]) -> &[u8] {
    let mut start = buffer.len();
    let mut push = |digit: u8| {
        start -= 1;
        buffer[start] = b'0' + digit;
    };
    while value > u64::MAX.into() {
        push((value % 10) as u8);
        value /= 10;
    }
    // Dividing 64 bits is several times faster.
    let mut rest = value as u64;
    while rest > 0 {
        push((rest % 10) as u8);
        rest /= 10;
    }
    &buffer[start..]
}

/// The mantissa and the scale in what [`Numeric::to_bytes`] wrote, if the mantissa has 128 bits.
pub fn small_from_bytes(bytes: &[u8]) -> Option<(i128, u16)> {
    let (key, scale) = bytes.split_last_chunk::<2>()?;
    let scale = u16::from_be_bytes(*scale);
    let (flip, exponent, pairs) = match *key {
        [TAG_ZERO] => return Some((0, scale)),
        [TAG_POSITIVE, high, low, ref pairs @ .., 0] => (0, [high, low], pairs),
        [TAG_NEGATIVE, high, low, ref pairs @ .., u8::MAX] => (u8::MAX, [!high, !low], pairs),
        _ => return None,
    };
    (pairs.len() < SMALL_DIGITS_MAX / 2).then_some(())?;
    let digits = pairs.iter().try_fold(0, |digits: i128, pair| {
        Some(digits * 100 + i128::from((pair ^ flip).checked_sub(1).filter(|pair| *pair < 100)?))
    })?;
    let whole_digits = i32::from(u16::from_be_bytes(exponent)) - 0x8000;
    let size = match whole_digits + i32::from(scale) - 2 * pairs.len() as i32 {
        -1 if digits % 10 == 0 => digits / 10,
        0 => digits,
        zeros => digits.checked_mul(10_i128.checked_pow(u32::try_from(zeros).ok()?)?)?,
    };
    Some((if flip == 0 { size } else { -size }, scale))
}

/// The part of an array's bytes to compare, group and join by.
pub fn key_of(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().saturating_sub(2)]
}

fn negative_root() -> SqlError {
    SqlError::new(
        SqlState::INVALID_ARGUMENT_FOR_POWER,
        "cannot take square root of a negative number",
    )
}

/// Writes digits with a point before the last `scale` of them.
fn write_digits(negative: bool, digits: &str, scale: u16, out: &mut Vec<u8>) {
    let scale = usize::from(scale);
    if negative {
        out.push(b'-');
    }
    let whole = digits.len().saturating_sub(scale);
    if whole == 0 {
        out.push(b'0');
    } else {
        out.extend_from_slice(&digits.as_bytes()[..whole]);
    }
    if scale > 0 {
        out.push(b'.');
        out.resize(out.len() + scale.saturating_sub(digits.len()), b'0');
        out.extend_from_slice(&digits.as_bytes()[whole..]);
    }
}

/// Writes a `numeric(p,s)` from an Arrow decimal.
pub fn write_decimal(mantissa: i128, scale: i8, out: &mut Vec<u8>) {
    if mantissa == DECIMAL_NAN {
        return NaN.write(out);
    }
    let digits = mantissa.unsigned_abs().to_string();
    write_digits(mantissa < 0, &digits, u16::try_from(scale).unwrap_or(0), out);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn n(text: &str) -> Numeric {
        Numeric::parse(text).expect("a number")
    }

    fn shown(value: Numeric) -> String {
        let mut out = Vec::new();
        value.write(&mut out);
        String::from_utf8(out).expect("ASCII")
    }

    #[test]
    fn quotients_have_the_digits_of_postgres() {
        let div = |a, b| shown(n(a).div(&n(b)).expect("a quotient"));
        assert_eq!(div("1", "3"), "0.33333333333333333333");
        assert_eq!(div("1", "1"), "1.00000000000000000000");
        assert_eq!(div("5", "1"), "5.0000000000000000");
        assert_eq!(div("3", "2"), "1.5000000000000000");
        assert_eq!(div("2000001", "2"), "1000000.500000000000");
        assert_eq!(div("10.00", "3"), "3.3333333333333333");
        assert_eq!(div("-1", "3"), "-0.33333333333333333333");
        assert_eq!(div("1", "7000000"), "0.000000142857142857142857");
    }

    #[test]
    fn values_are_shown_as_written() {
        for text in ["0", "1.50", "-0.001", "123456789012345678901234567890.5", "NaN"] {
            assert_eq!(shown(n(text)), text);
        }
        assert_eq!(shown(n("1.5e3")), "1500");
        assert_eq!(shown(n(" 1.5e-3 ")), "0.0015");
        assert_eq!(shown(n(".5")), "0.5");
        assert_eq!(shown(n("-inf")), "-Infinity");
    }

    #[test]
    fn rounding_is_half_away_from_zero() {
        assert_eq!(shown(n("2.5").round(0).expect("rounds")), "3");
        assert_eq!(shown(n("-2.5").round(0).expect("rounds")), "-3");
        assert_eq!(shown(n("149").round(-2).expect("rounds")), "100");
        assert_eq!(shown(n("1.25").round(4).expect("rounds")), "1.2500");
        assert_eq!(shown(n("-1.5").whole(true).expect("ceil")), "-1");
        assert_eq!(shown(n("-1.5").whole(false).expect("floor")), "-2");
        assert_eq!(shown(n("2").sqrt().expect("root")), "1.414213562373095");
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        let error = n("1000").to_decimal(5, 2).expect_err("too large");
        assert_eq!(error.sqlstate, SqlState::NUMERIC_VALUE_OUT_OF_RANGE);
        assert_eq!(n("999.994").to_decimal(5, 2).expect("fits"), 99_999);
        for text in ["", "1.2.3", "1e", "abc", "1 2", "+-1", "1e9999999999"] {
            assert!(Numeric::parse(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn keys_order_as_the_numbers_do(a in any::<i64>(), s in 0u16..6, b in any::<i64>(),
                                        t in 0u16..6) {
            let x = Finite { mantissa: i128::from(a).into(), scale: s };
            let y = Finite { mantissa: i128::from(b).into(), scale: t };
            prop_assert_eq!(x.key().cmp(&y.key()), x.compare(&y));
        }

        #[test]
        fn values_survive_bytes(a in any::<i128>(), s in 0u16..40) {
            let x = Finite { mantissa: a.into(), scale: s };
            prop_assert_eq!(Numeric::from_bytes(&x.to_bytes()).expect("own bytes"), x.clone());
            prop_assert_eq!(Numeric::parse(&shown(x.clone())).expect("own text"), x);
        }

        #[test]
        fn long_numbers_keep_their_digits_and_their_order(
            a in "-?[1-9][0-9]{0,120}e[0-9]{1,2}", b in "-?[1-9][0-9]{0,120}e(-[0-9]{2}|3276[0-9])",
        ) {
            let (x, y) = (n(&a), n(&b));
            prop_assert_eq!(x.key().cmp(&y.key()), x.compare(&y));
            prop_assert_eq!(&Numeric::from_bytes(&y.to_bytes()).expect("its bytes"), &y);
            let sum = x.mul(&y).and_then(|product| product.add(&y)).expect("it fits");
            let quotient = sum.whole_quotient(&y).expect("it fits");
            let back = quotient.add(&n("-1")).expect("it fits");
            prop_assert_eq!(back, x);
        }

        #[test]
        fn random_bytes_do_no_harm(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
            let _ = Numeric::from_bytes(&bytes);
        }
    }
}
