//! The hidden keys of a table without a primary key.
//!
//! The first half of an id is a counter that follows the clock, so that the table returns its rows
//! in insertion order. The second half is random, so that no other node makes the same id.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_types::keyenc::Datum;

const PER_MICROSECOND: u64 = 256;

/// Consecutive ids that no other row has.
#[derive(Debug)]
pub struct RowIds {
    next: u64,
    random: [u8; 8],
}

impl RowIds {
    /// Reserves ids for so many rows. They sort after all that were reserved before.
    pub fn reserve(now_us: i64, rows: usize) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let now = u64::try_from(now_us).unwrap_or(0) * PER_MICROSECOND;
        let advance = |next: u64| Some(next.max(now) + rows as u64);
        let taken = NEXT.fetch_update(Ordering::Relaxed, Ordering::Relaxed, advance);
        let random = uuid::Uuid::new_v4().as_u64_pair().1.to_be_bytes();
        Self { next: taken.unwrap_or_else(|next| next).max(now), random }
    }

    /// The next id.
    pub fn take(&mut self) -> Datum<'static> {
        self.next += 1;
        [(self.next - 1).to_be_bytes(), self.random].concat().into()
    }
}

/// The id for a single row.
pub fn row_id(now_us: i64) -> Datum<'static> {
    RowIds::reserve(now_us, 1).take()
}

/// A time whose ids sort after an id.
pub fn micros_after(id: u128) -> i64 {
    ((id >> 64) as u64 / PER_MICROSECOND + 1).cast_signed()
}
