//! Integers of any size: the digits of a `numeric`. Those of up to 76 digits need no allocation.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::datatypes::i256;
use num_bigint::{BigInt, Sign};

use crate::watchdog;

/// An integer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Whole(Size);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Size {
    Small(i256),
    /// Only for values that are no `i256`.
    Large(Arc<BigInt>),
}

use Size::{Large, Small};

impl From<i128> for Whole {
    fn from(value: i128) -> Self {
        Self(Small(i256::from_i128(value)))
    }
}

impl From<BigInt> for Whole {
    fn from(value: BigInt) -> Self {
        watchdog::progress(value.bits() as usize);
        let bytes = value.to_signed_bytes_le();
        let mut small = [if value.sign() == Sign::Minus { 0xFF } else { 0 }; 32];
        match small.get_mut(..bytes.len()) {
            Some(low) => low.copy_from_slice(&bytes),
            None => return Self(Large(Arc::new(value))),
        }
        Self(Small(i256::from_le_bytes(small)))
    }
}

impl Ord for Whole {
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (Small(a), Small(b)) => a.cmp(b),
            _ => self.to_big().cmp(&other.to_big()),
        }
    }
}

impl PartialOrd for Whole {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Whole {
    /// 0
    pub const ZERO: Self = Self(Small(i256::ZERO));

    /// The value of decimal digits.
    pub(crate) fn of_digits(digits: &str) -> Self {
        match digits.parse::<i128>() {
            Ok(small) => small.into(),
            Err(_) => BigInt::parse_bytes(digits.as_bytes(), 10).unwrap_or_default().into(),
        }
    }

    /// `10^n`
    pub(crate) fn power_of_ten(n: u32) -> Self {
        match i256::from_i128(10).checked_pow(n) {
            Some(small) => Self(Small(small)),
            None => BigInt::from(10).pow(n).into(),
        }
    }

    pub(crate) fn to_big(&self) -> BigInt {
        match &self.0 {
            Small(value) => BigInt::from_signed_bytes_le(&value.to_le_bytes()),
            Large(value) => BigInt::clone(value),
        }
    }

    /// The value, if it fits.
    pub fn to_i128(&self) -> Option<i128> {
        if let Small(value) = self.0 { value.to_i128() } else { None }
    }

    /// The decimal digits, without a sign.
    pub(crate) fn digits(&self) -> String {
        match self.to_i128() {
            Some(small) => small.unsigned_abs().to_string(),
            None => {
                watchdog::progress(8 * self.digits_at_most() as usize);
                self.to_big().magnitude().to_string()
            }
        }
    }

    /// A number that the count of the digits does not exceed.
    pub(crate) fn digits_at_most(&self) -> u64 {
        if let Large(value) = &self.0 { value.bits() * 30_103 / 100_000 + 1 } else { 77 }
    }

    /// −1, 0 or 1.
    pub(crate) fn sign(&self) -> i32 {
        match &self.0 {
            Small(value) => value.cmp(&i256::ZERO) as i32,
            Large(value) => {
                if value.sign() == Sign::Minus {
                    -1
                } else {
                    1
                }
            }
        }
    }

    fn combine(
        &self,
        other: &Self,
        small: impl Fn(i256, i256) -> Option<i256>,
        large: impl Fn(BigInt, BigInt) -> BigInt,
    ) -> Self {
        if let (Small(a), Small(b)) = (&self.0, &other.0)
            && let Some(result) = small(*a, *b)
        {
            return Self(Small(result));
        }
        large(self.to_big(), other.to_big()).into()
    }

    pub(crate) fn plus(&self, other: &Self) -> Self {
        self.combine(other, i256::checked_add, |a, b| a + b)
    }

    pub(crate) fn minus(&self, other: &Self) -> Self {
        self.combine(other, i256::checked_sub, |a, b| a - b)
    }

    pub(crate) fn times(&self, other: &Self) -> Self {
        self.combine(other, i256::checked_mul, |a, b| a * b)
    }

    pub(crate) fn negated(&self) -> Self {
        Self::ZERO.minus(self)
    }

    /// The quotient, cut toward zero. The divisor is not 0, here and in the next two.
    pub(crate) fn quotient(&self, divisor: &Self) -> Self {
        self.combine(divisor, i256::checked_div, |a, b| a / b)
    }

    pub(crate) fn remainder(&self, divisor: &Self) -> Self {
        self.combine(divisor, i256::checked_rem, |a, b| a % b)
    }

    /// The quotient, rounded half away from zero.
    pub(crate) fn rounded_quotient(&self, divisor: &Self) -> Self {
        let size = |n: &Self| if n.sign() < 0 { n.negated() } else { n.clone() };
        let quotient = self.quotient(divisor);
        let rest = size(&self.minus(&quotient.times(divisor)));
        match rest.plus(&rest) >= size(divisor) {
            true => quotient.plus(&i128::from(self.sign() * divisor.sign()).into()),
            false => quotient,
        }
    }

    /// The value times `10^places`, cut toward zero.
    pub(crate) fn shifted(&self, places: i32) -> Self {
        match places {
            _ if places == 0 || self.sign() == 0 => self.clone(),
            1.. => self.times(&Self::power_of_ten(places.unsigned_abs())),
            _ => self.quotient(&Self::power_of_ten(places.unsigned_abs())),
        }
    }
}
