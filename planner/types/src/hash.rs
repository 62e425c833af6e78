//! The hash with which PostgreSQL assigns rows to partitions and computes `hashtext`: Bob
//! Jenkins' lookup3 with a seed, as on little-endian machines.

use crate::PgType;
use crate::error::{SqlError, SqlResult};
use crate::keyenc::Datum;

const SEED: u64 = 0x7A5B_2236_7996_DCFD;
/// From 1970 to 2000, where PostgreSQL begins to count.
const EPOCH_DAYS: i64 = 10_957;

/// Refuses types that have no hash here.
pub fn check(ty: PgType) -> SqlResult<()> {
    use PgType::{Bytea, Date, Timestamp, TimestampTz, Uuid};
    match ty.plain() {
        Bytea | Date | Timestamp | TimestampTz | Uuid => Ok(()),
        ty if ty.is_integer() || ty.is_string() => Ok(()),
        _ => Err(SqlError::unsupported(format_args!("PARTITION BY HASH of {ty}"))),
    }
}

/// The hash of a row's keys.
pub fn of_keys<'a>(keys: impl Iterator<Item = (&'a Datum<'a>, PgType)>) -> SqlResult<u64> {
    let mut all: u64 = 0;
    for (value, ty) in keys.filter(|(value, _)| **value != Datum::Null) {
        let terms = [of_value(value, ty, SEED)?, 0x49A0_F4DD_15E5_A8E3, all << 54, all >> 7];
        all ^= terms.into_iter().fold(0, u64::wrapping_add);
    }
    Ok(all)
}

/// The hash of a value. Without a seed, its lower half is that of `hashtext` and its kin.
pub fn of_value(value: &Datum<'_>, ty: PgType, seed: u64) -> SqlResult<u64> {
    let lookup3 = |bytes: &[u8]| lookup3(bytes, seed);
    let of_float = |number: f64| match number {
        0.0 => seed,
        _ => lookup3(&if number.is_nan() { f64::NAN } else { number }.to_le_bytes()),
    };
    let number = match (value, ty.plain()) {
        (Datum::Bytes(text), PgType::Char(_)) => {
            return Ok(lookup3(
                &text[..text.iter().rposition(|c| *c != b' ').map_or(0, |at| at + 1)],
            ));
        }
        (Datum::Float4(number), _) => return Ok(of_float((*number).into())),
        (Datum::Float8(number), _) => return Ok(of_float(*number)),
        (Datum::Bytes(bytes), _) => return Ok(lookup3(bytes)),
        (Datum::Int(days), PgType::Date) if days.abs() < i64::from(i32::MAX) => days - EPOCH_DAYS,
        (Datum::Int(micros), PgType::Timestamp | PgType::TimestampTz)
            if ![i64::MIN, i64::MAX].contains(micros) =>
        {
            micros - EPOCH_DAYS * crate::datetime::DAY
        }
        _ => value.int()?,
    };
    // Equal numbers of any width have one hash.
    Ok(lookup3(&((number ^ number >> 32 ^ number >> 63) as u32).to_le_bytes()))
}

fn mix(state: &mut [u32; 3]) {
    for (round, turn) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let [this, next, last] = [0, 1, 2].map(|by| (round + by) % 3);
        state[this] = state[this].wrapping_sub(state[last]) ^ state[last].rotate_left(turn);
        state[last] = state[last].wrapping_add(state[next]);
    }
}

fn add(state: &mut [u32; 3], block: &[u8; 12]) {
    for (lane, word) in state.iter_mut().zip(block.as_chunks().0) {
        *lane = lane.wrapping_add(u32::from_le_bytes(*word));
    }
}

fn lookup3(bytes: &[u8], seed: u64) -> u64 {
    let start = (0x9E37_79B9_u32 + 3_923_095).wrapping_add(bytes.len() as u32);
    let mut state = [(seed >> 32) as u32, seed as u32, 0].map(|seed| start.wrapping_add(seed));
    if seed != 0 {
        mix(&mut state);
    }
    let (blocks, rest) = bytes.as_chunks();
    for block in blocks {
        add(&mut state, block);
        mix(&mut state);
    }
    // The lowest byte of the last word stays free.
    let mut block = [0; 12];
    rest.iter().enumerate().for_each(|(at, byte)| block[at + at / 8] = *byte);
    add(&mut state, &block);
    for (round, turn) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (this, other) = ((round + 2) % 3, state[(round + 1) % 3]);
        state[this] = (state[this] ^ other).wrapping_sub(other.rotate_left(turn));
    }
    u64::from(state[1]) << 32 | u64::from(state[2])
}
