//! pgvector's `vector` and `halfvec`: finite numbers of 32 or 16 bits, stored in big-endian order.

use std::borrow::Cow;

use half::f16;
use serde::{Deserialize, Serialize};

use super::Simple;
use crate::PgType;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::text::{parse_float4, write_float4};

/// The most numbers of a vector.
pub const DIMENSIONS_MAX: u32 = 16_000;

/// The size of a vector's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Precision {
    /// `vector`
    Single,
    /// `halfvec`
    Half,
}

/// The numbers of a stored `vector`.
pub fn numbers(bytes: &[u8]) -> impl ExactSizeIterator<Item = f32> + Clone {
    bytes.as_chunks().0.iter().map(|number| f32::from_be_bytes(*number))
}

fn refused<T>(message: String) -> SqlResult<T> {
    Err(SqlError::new(SqlState::DATA_EXCEPTION, message))
}

impl Precision {
    /// That of a type, if it is one of vectors.
    pub fn of(ty: PgType) -> Option<Self> {
        match ty {
            PgType::Simple(Simple::Vector(_)) => Some(Self::Single),
            PgType::Simple(Simple::HalfVec(_)) => Some(Self::Half),
            _ => None,
        }
    }

    /// The type without dimensions.
    pub fn ty(self) -> Simple {
        match self {
            Self::Single => Simple::Vector(None),
            Self::Half => Simple::HalfVec(None),
        }
    }

    /// The name of the type.
    pub fn name(self) -> &'static str {
        self.ty().record().name
    }

    /// The number of numbers in a stored value.
    pub fn dimensions(self, bytes: &[u8]) -> usize {
        bytes.len() / if self == Self::Half { size_of::<f16>() } else { size_of::<f32>() }
    }

    /// The stored `vector` with the numbers of a stored value.
    pub fn widened(self, bytes: &[u8]) -> Cow<'_, [u8]> {
        let wide = |number: &[u8; 2]| f16::from_be_bytes(*number).to_f32().to_be_bytes();
        match self {
            Self::Single => bytes.into(),
            Self::Half => {
                Vec::from_iter(bytes.as_chunks().0.iter().map(wide)).into_flattened().into()
            }
        }
    }

    /// The numbers of a stored value.
    pub fn unpack(self, bytes: &[u8]) -> Vec<f32> {
        numbers(&self.widened(bytes)).collect()
    }

    /// The nearest number of this precision.
    pub fn round(self, number: f32) -> f32 {
        if self == Self::Half { f16::from_f32(number).to_f32() } else { number }
    }

    /// The stored form of numbers.
    ///
    /// # Errors
    /// `22000` unless there are some and all are finite; `22003` for a number that is too large;
    /// `54000` for too many.
    pub fn pack(self, numbers: &[f32]) -> SqlResult<Vec<u8>> {
        let name = || self.name();
        match numbers.iter().find(|number| !self.round(**number).is_finite()) {
            Some(number) if number.is_nan() => refused(format!("NaN not allowed in {}", name())),
            Some(number) if number.is_finite() => {
                let message = format!("\"{number}\" is out of range for type {}", name());
                Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
            }
            Some(_) => refused(format!("infinite value not allowed in {}", name())),
            None if numbers.is_empty() => {
                refused(format!("{} must have at least 1 dimension", name()))
            }
            None if numbers.len() > DIMENSIONS_MAX as usize => {
                let message =
                    format!("{} cannot have more than {DIMENSIONS_MAX} dimensions", name());
                Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
            }
            None if self == Self::Half => {
                Ok(numbers.iter().flat_map(|number| f16::from_f32(*number).to_be_bytes()).collect())
            }
            None => Ok(numbers.iter().flat_map(|number| number.to_be_bytes()).collect()),
        }
    }

    /// Refuses a value that has another length than its type.
    pub fn fit(self, bytes: Vec<u8>, dimensions: Option<u32>) -> SqlResult<Vec<u8>> {
        let count = self.dimensions(&bytes);
        match dimensions.filter(|wanted| *wanted as usize != count) {
            Some(wanted) => refused(format!("expected {wanted} dimensions, not {count}")),
            None => Ok(bytes),
        }
    }

    pub(super) fn parse(self, text: &str) -> SqlResult<Vec<u8>> {
        let list = text.trim_ascii().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let list = list.ok_or_else(|| super::wrong(self.ty(), text))?.trim_ascii();
        // As in pgvector, a number that is too small is 0.
        let number = |text: &str| {
            let zero = || text.trim_ascii().parse().ok().filter(|small: &f32| *small == 0.0);
            parse_float4(text).or_else(|error| zero().ok_or(error))
        };
        let all = list.split(',').filter(|_| !list.is_empty()).map(number);
        self.pack(&all.collect::<SqlResult<Vec<_>>>()?)
    }

    pub(super) fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        for (at, number) in numbers(&self.widened(bytes)).enumerate() {
            out.push(if at == 0 { b'[' } else { b',' });
            write_float4(number, out);
        }
        out.push(b']');
        Ok(())
    }

    /// The binary format has the length and an unused field before the numbers.
    pub(super) fn receive(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (&[high, low, 0, 0], rest) = bytes.split_first_chunk()? else { return None };
        let has_length = self.dimensions(rest) == usize::from(u16::from_be_bytes([high, low]));
        self.pack(&self.unpack(rest)).ok().filter(|stored| has_length && stored.len() == rest.len())
    }

    pub(super) fn send(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend(((self.dimensions(bytes) as u32) << 16).to_be_bytes());
        super::plain(bytes, out)
    }

    pub(super) fn key(self, bytes: &[u8]) -> Vec<u8> {
        let mut key = Vec::new();
        for number in numbers(&self.widened(bytes)) {
            // Every `real` has a key.
            let _ = keyenc::encode(&Datum::Float4(number), PgType::Float4, &mut key);
        }
        key
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check_formats(precision: Precision, all: &[f32]) -> Result<(), TestCaseError> {
        let bytes = precision.pack(all).expect("finite");
        let [mut text, mut sent] = Default::default();
        precision.write(&bytes, &mut text).and(precision.send(&bytes, &mut sent)).expect("bytes");
        prop_assert_eq!(precision.parse(&String::from_utf8_lossy(&text)).ok(), Some(bytes.clone()));
        prop_assert_eq!(precision.receive(&sent), Some(bytes));
        sent.push(0);
        prop_assert_eq!(precision.receive(&sent), None);
        Ok(())
    }

    proptest! {
        #[test]
        fn numbers_survive_text_and_binary(
            all in prop::collection::vec(prop::num::f32::NORMAL, 1..5),
            small in prop::collection::vec(-65_504_f32..65_504.0, 1..5),
        ) {
            check_formats(Precision::Single, &all)?;
            check_formats(Precision::Half, &small)?;
        }
    }
}
