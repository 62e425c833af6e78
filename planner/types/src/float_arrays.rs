//! Equal arrays of floats can have different stored keys, which end with the bits of the elements:
//! -0 equals 0, and all NaNs are equal. So comparisons leave those bits out, no plan looks such a
//! key up, and a unique key must have the usual bits.

use crate::PgType;
use crate::array::{PgArray, element_of};
use crate::error::SqlResult;
use crate::keyenc::Datum;

/// Whether a type is an array of floats.
pub fn is_float_array(ty: PgType) -> bool {
    matches!(element_of(ty), Some(PgType::Float4 | PgType::Float8))
}

/// Whether a value is an array with -0, or with another NaN than that of the text `NaN`.
pub fn has_unusual_bits(value: &Datum<'_>, ty: PgType) -> SqlResult<bool> {
    let Some(element) = element_of(ty).filter(|_| is_float_array(ty) && !value.is_null()) else {
        return Ok(false);
    };
    let is_unusual = |item: &Datum<'_>| match *item {
        Datum::Float4(x) => x.to_bits() != if x.is_nan() { f32::NAN } else { x + 0.0 }.to_bits(),
        Datum::Float8(x) => x.to_bits() != if x.is_nan() { f64::NAN } else { x + 0.0 }.to_bits(),
        _ => false,
    };
    Ok(PgArray::from_bytes(value.bytes()?, element)?.items.iter().any(is_unusual))
}
