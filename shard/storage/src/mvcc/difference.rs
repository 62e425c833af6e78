//! Stores an ended version as its difference to the next one (rule S7).
//!
//! A difference starts with the length of the end that both rows share. Pairs of lengths follow:
//! bytes that the successor has at the same place, and then bytes that are given.

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use quorate_txn::state::Interval;

/// Rows are compared in pieces of this size.
const PIECE: usize = 8;
/// Shorter rows are stored whole.
const ROW_BYTES_MIN: usize = 48;
/// About one version in so many is stored whole, which limits the steps of a read.
const WHOLE_EVERY: u64 = 8;

/// The stored form of an interval whose successor has this row, if that saves half of its bytes.
pub(super) fn shortened(interval: &Interval, successor: &[u8]) -> Option<Interval> {
    let drawn = interval.end.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    if interval.value.len() < ROW_BYTES_MIN || drawn < u64::MAX / WHOLE_EVERY {
        return None;
    }
    let value = between(&interval.value, successor);
    (value.len() * 2 <= interval.value.len()).then(|| Interval {
        value: value.into(),
        is_difference: true,
        ..*interval
    })
}

fn between(row: &[u8], successor: &[u8]) -> Vec<u8> {
    let ends = row.as_rchunks::<PIECE>().1.iter().rev().zip(successor.as_rchunks().1.iter().rev());
    let shared_end = PIECE * ends.take_while(|(a, b)| a == b).count();
    let row = &row[..row.len() - shared_end];
    let is_same = |at: &usize| {
        row[*at..]
            .first_chunk::<PIECE>()
            .is_some_and(|piece| successor.get(*at..).and_then(<[u8]>::first_chunk) == Some(piece))
    };
    let (mut difference, mut place) = (Vec::with_capacity(64), 0);
    encode_varint(shared_end as u64, &mut difference);
    while place < row.len() {
        let pieces = |from| (from..row.len()).step_by(PIECE);
        let given = pieces(place).find(|at| !is_same(at)).unwrap_or(row.len());
        let next = pieces(given).find(is_same).unwrap_or(row.len());
        encode_varint((given - place) as u64, &mut difference);
        encode_varint((next - given) as u64, &mut difference);
        difference.extend_from_slice(&row[given..next]);
        place = next;
    }
    difference
}

/// The row that differs so from its successor. `None` if the difference does not fit it.
pub(super) fn applied(mut difference: &[u8], successor: &[u8]) -> Option<Bytes> {
    let length = |bytes: &mut &[u8]| usize::try_from(decode_varint(bytes).ok()?).ok();
    let shared_end = successor.get(successor.len().checked_sub(length(&mut difference)?)?..)?;
    let mut row = Vec::with_capacity(successor.len());
    while !difference.is_empty() {
        let (same, given) = (length(&mut difference)?, length(&mut difference)?);
        if same > 0 {
            row.extend_from_slice(successor.get(row.len()..)?.get(..same)?);
        }
        row.extend_from_slice(difference.split_off(..given)?);
    }
    row.extend_from_slice(shared_end);
    Some(row.into())
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn row() -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![20 => Just(0), 1 => any::<u8>()], 0..200)
    }

    proptest! {
        #[test]
        fn a_difference_gives_the_row_back(row in row(), successor in row()) {
            prop_assert_eq!(applied(&between(&row, &successor), &successor), Some(row.into()));
        }

        #[test]
        fn any_bytes_apply_or_fail_without_a_panic(bytes in row(), successor in row()) {
            let most = bytes.len() + 2 * successor.len();
            prop_assert!(applied(&bytes, &successor).is_none_or(|row| row.len() <= most));
        }
    }

    #[test]
    fn two_changed_columns_of_a_long_row_take_few_bytes() {
        let row: Vec<u8> = (0..=250).collect();
        let mut successor = row.clone();
        successor[3] = 0;
        successor.insert(200, 0);
        // What is on disk: a change of these bytes needs a new format.
        let stored = [48, 0, 8, 0, 1, 2, 3, 4, 5, 6, 7, 192, 1, 3, 200, 201, 202];
        assert_eq!(between(&row, &successor), stored);
    }
}
