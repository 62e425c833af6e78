//! Wide rows that reach a join too late for [smaller batches](crate::wide_rows).
//!
//! An execution that has returned rows cannot begin again. A join that would fill its memory with
//! the copies of such rows fails before it makes them. The keys are counted only when a wide row
//! arrives.

use std::collections::HashMap;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::{DataFusionError, Result as DfResult};
use parking_lot::Mutex;

use crate::wide_rows::{BATCH_BYTES_MAX, row_widths, widest_row};

/// Bytes that a batch may have for the second and later copies of rows.
const COPIES_BYTES_MAX: usize = 512 << 20;

/// The copies that one join makes of wide rows.
pub struct Repeats {
    batch_rows: usize,
    /// The places of the keys in the rows of the hash table, and in those that probe it.
    places: [Vec<usize>; 2],
    table: Mutex<Table>,
}

/// What is known of the hash table.
#[derive(Default)]
struct Table {
    /// The keys of each batch, and the widths of its rows if one is wide.
    uncounted: Vec<(RecordBatch, Vec<usize>)>,
    by_hash: HashMap<u64, Key>,
    has_wide_rows: bool,
    /// The rows of the batch that the join is filling, and the bytes of their repeated copies.
    joined_rows: usize,
    copied_bytes: usize,
}

/// The rows of the hash table that have one key.
#[derive(Default)]
struct Key {
    rows: usize,
    wide_bytes: usize,
    was_probed: bool,
}

/// The numbers and hashes of the rows whose keys can match.
fn hashed(keys: &RecordBatch) -> DfResult<impl Iterator<Item = (usize, u64)>> {
    let mut hashes = vec![0; keys.num_rows()];
    create_hashes(keys.columns(), &RandomState::default(), &mut hashes)?;
    let is_valid = |row: usize| keys.columns().iter().all(|key| key.is_valid(row));
    Ok(hashes.into_iter().enumerate().filter(move |(row, _)| is_valid(*row)))
}

impl Table {
    fn count(&mut self) -> DfResult<()> {
        for (keys, widths) in self.uncounted.drain(..) {
            for (row, hash) in hashed(&keys)? {
                let key = self.by_hash.entry(hash).or_default();
                key.rows += 1;
                key.wide_bytes += widths.get(row).unwrap_or(&0);
            }
        }
        Ok(())
    }
}

impl Repeats {
    pub fn new(batch_rows: usize, places: [Vec<usize>; 2]) -> Self {
        Self { batch_rows, places, table: Mutex::default() }
    }

    fn has_wide_row(&self, batch: &RecordBatch) -> bool {
        self.batch_rows > 1 && widest_row(batch).saturating_mul(self.batch_rows) > BATCH_BYTES_MAX
    }

    /// Notes a batch for the hash table.
    pub fn built(&self, batch: &RecordBatch) -> DfResult<()> {
        let widths = if self.has_wide_row(batch) { row_widths(batch) } else { Vec::new() };
        let mut table = self.table.lock();
        table.has_wide_rows |= !widths.is_empty();
        table.uncounted.push((batch.project(&self.places[0])?, widths));
        Ok(())
    }

    /// Checks a batch that probes the complete hash table.
    pub fn probing(&self, batch: &RecordBatch) -> DfResult<()> {
        if !self.has_wide_row(batch) && !self.table.lock().has_wide_rows {
            return Ok(());
        }
        let widths = row_widths(batch);
        let table = &mut *self.table.lock();
        table.count()?;
        for (row, hash) in hashed(&batch.project(&self.places[1])?)? {
            let Some(key) = table.by_hash.get_mut(&hash) else { continue };
            let matches = key.rows.min(self.batch_rows);
            table.joined_rows += matches;
            table.copied_bytes += widths[row] * (matches - 1);
            if std::mem::replace(&mut key.was_probed, true) {
                table.copied_bytes += key.wide_bytes / key.rows * matches;
            }
            if table.copied_bytes > COPIES_BYTES_MAX {
                let message = "a join would make too many copies of a large value at once";
                return Err(DataFusionError::ResourcesExhausted(String::from(message)));
            }
            if table.joined_rows >= self.batch_rows {
                table.joined_rows = 0;
                table.copied_bytes = 0;
            }
        }
        Ok(())
    }
}
