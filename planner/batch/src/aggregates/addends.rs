//! Computed values of `numeric` without limits, in a form that is quick to write and to add up.
//!
//! A value is its scale in one byte and a mantissa of 128 bits, or [`GENERAL`] and its usual bytes.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, BinaryArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use quorate_functions::aggregates::Sum;
use quorate_types::error::SqlResult;
use quorate_types::numeric::Numeric;

/// The first byte of a value that may be of any size, or not finite.
pub const GENERAL: u8 = u8::MAX;

const SMALL_BYTES: usize = 1 + size_of::<i128>();

/// An array of values with one scale.
pub fn array(mantissas: &[i128], scale: i8, nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    i32::try_from(mantissas.len() * SMALL_BYTES).ok()?;
    let mut bytes = vec![u8::try_from(scale).ok()?; mantissas.len() * SMALL_BYTES];
    for (value, mantissa) in bytes.as_chunks_mut::<SMALL_BYTES>().0.iter_mut().zip(mantissas) {
        value[1..].copy_from_slice(&mantissa.to_le_bytes());
    }
    let offsets = OffsetBuffer::from_repeated_length(SMALL_BYTES, mantissas.len());
    Some(Arc::new(BinaryArray::try_new(offsets, bytes.into(), nulls).ok()?))
}

fn small(bytes: &[u8]) -> Option<(i128, i8)> {
    let (scale, mantissa) = bytes.split_first().filter(|(scale, _)| **scale != GENERAL)?;
    Some((i128::from_le_bytes(mantissa.try_into().ok()?), scale.cast_signed()))
}

/// Adds the value at a row, unless it is NULL.
pub fn add(sum: &mut Sum, array: &ArrayRef, row: usize) -> SqlResult<()> {
    if array.is_null(row) {
        return Ok(());
    }
    let bytes = array.as_binary::<i32>().value(row);
    let number = match small(bytes) {
        Some((mantissa, scale)) => Numeric::of_decimal(mantissa, scale),
        None => Numeric::from_bytes(&bytes[1..])?,
    };
    sum.merge(Some(number), None, 1)
}

/// Adds each row to the sum of its group. Returns `false`, and adds nothing, unless the values are
/// small and have one scale.
pub fn add_each(
    sums: &mut [Sum],
    array: &ArrayRef,
    group_of: impl Fn(usize) -> usize,
) -> SqlResult<bool> {
    if sums.len() > array.len() {
        return Ok(false);
    }
    let mut totals = vec![(0_i128, 0); sums.len()];
    let mut shared = None;
    let values = array.as_binary::<i32>().iter().enumerate();
    let added =
        values.filter_map(|(row, bytes)| Some((row, bytes?))).try_for_each(|(row, bytes)| {
            let (mantissa, _) =
                small(bytes).filter(|(_, scale)| scale == shared.get_or_insert(*scale))?;
            let (total, count) = &mut totals[group_of(row)];
            *total = total
                .checked_add(mantissa)
                .filter(|total| total.unsigned_abs() < 10_u128.pow(38))?;
            *count += 1;
            Some(())
        });
    let (Some(()), Some(scale)) = (added, shared) else { return Ok(false) };
    for (sum, (total, count)) in sums.iter_mut().zip(totals).filter(|(_, (_, count))| *count > 0) {
        sum.merge(Some(Numeric::of_decimal(total, scale)), None, count)?;
    }
    Ok(true)
}
