//! Rows that wait for the end of their statement, and go to disk when they are many (rule B3).

use quorate_spill::Fifo;
use quorate_types::error::SqlResult;

use crate::spilled_values::{MEMORY_BYTES, put_values, take_values};
use crate::{Frame, RowBuffer, Slot};

/// The most rows that are read back at a time.
const ROWS_AT_ONCE: usize = 64;

/// Rows that are read once, in their order.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    /// The first rows.
    pub rows: RowBuffer,
    later: Option<Box<Fifo>>,
}

impl From<RowBuffer> for Spool {
    fn from(rows: RowBuffer) -> Self {
        Self { rows, later: None }
    }
}

impl Spool {
    /// Appends the values of some slots as a row.
    pub fn save(&mut self, frame: &mut Frame, slots: &[Slot]) -> SqlResult<()> {
        if self.rows.bytes() < MEMORY_BYTES {
            return self.rows.save(frame, slots);
        }
        let values = slots.iter().map(|slot| &frame[*slot]);
        self.later.get_or_insert_default().push(|out| put_values(values, out))
    }

    /// Replaces the first rows by the next ones, if there are any.
    pub fn refill(&mut self) -> SqlResult<()> {
        self.rows.clear();
        while self.rows.len() < ROWS_AT_ONCE
            && self.rows.bytes() < MEMORY_BYTES
            && let Some(later) = &mut self.later
            && let Some(row) = later.pop(take_values)?
        {
            self.rows.keep(&row)?;
        }
        Ok(())
    }
}
