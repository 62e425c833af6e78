//! The buffers of the last changed row, in which the next one is built without allocations.

use quorate_types::keyenc::Datum;

use super::entries::Row;
use crate::frame::release_if_large;
use crate::{Frame, Slot};

/// An update needs the old and the new row.
const ROWS_MAX: usize = 2;

#[derive(Default)]
pub(super) struct SpareRows(Vec<Row>);

impl SpareRows {
    /// A row with the values of some slots.
    pub fn row_of(&mut self, frame: &Frame, slots: &[Slot]) -> Row {
        let mut row = self.0.pop().unwrap_or_default();
        row.resize(slots.len(), Datum::Null);
        row.iter_mut().zip(slots).for_each(|(value, slot)| value.assign(&frame[*slot]));
        row
    }

    /// A row of some width for so many values. The others are NULL.
    pub fn row_for(&mut self, values: usize, width: usize) -> Row {
        let mut row = self.0.pop().unwrap_or_default();
        if values < width {
            row.clear();
        }
        row.resize(width, Datum::Null);
        row
    }

    pub fn keep(&mut self, row: Row) {
        if self.0.len() < ROWS_MAX {
            self.0.push(row);
        }
    }

    /// Drops what an idle statement must not hold.
    pub fn release(&mut self) {
        self.0.iter_mut().flatten().for_each(release_if_large);
    }
}
