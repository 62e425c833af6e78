//! The program that searches the entries of a vector index, and their form in the column cache.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_functions::vectors::{Entries, Selection};
use quorate_proto::programs::{ColumnDecoder, ColumnReader, Columns, Piece, ScanRun};
use quorate_txn::sorted_rows;
use quorate_types::error::{SqlError, SqlResult};

#[derive(Debug, Default)]
struct CachedEntries(Entries);

fn entries_in(columns: &dyn Columns) -> Option<&Entries> {
    (columns as &dyn Any).downcast_ref::<CachedEntries>().map(|cached| &cached.0)
}

impl ColumnDecoder for CachedEntries {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        self.0.push(key, value)
    }

    fn finish(self: Box<Self>) -> Option<Arc<dyn Columns>> {
        Some(Arc::new(Self(self.0.packed())))
    }
}

impl Columns for CachedEntries {
    fn bytes(&self) -> usize {
        self.0.bytes()
    }

    fn decoder(&self) -> Option<Box<dyn ColumnDecoder>> {
        Some(Box::<Self>::default())
    }

    fn merged(&self, new: &dyn Columns, pieces: &[Piece]) -> Option<Arc<dyn Columns>> {
        let mut merged = Entries::default();
        for Piece { is_new, rows } in pieces {
            merged.extend(if *is_new { entries_in(new)? } else { &self.0 }, rows.clone())?;
        }
        Some(Arc::new(Self(merged.packed())))
    }

    fn equals(&self, rows: Range<usize>, other: &dyn Columns) -> bool {
        let mut some = Entries::default();
        some.extend(&self.0, rows).is_some() && entries_in(other) == Some(&some)
    }
}

/// The program at work on the entries of one page.
pub struct CodeSearch(Selection);

impl CodeSearch {
    pub(super) fn new(body: &[u8]) -> SqlResult<Self> {
        let damaged = || SqlError::corrupt("a scan program is damaged: it ends within its lists");
        Selection::new(body).map(Self).ok_or_else(damaged)
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> SqlResult<()> {
        let damaged = || SqlError::corrupt("an entry of a vector index is damaged");
        self.0.add(key, value).ok_or_else(damaged)
    }

    pub(super) fn best(&mut self) -> Bytes {
        let mut output = Vec::new();
        for (estimate, key) in self.0.take() {
            sorted_rows::push(&mut output, &key, &estimate.to_be_bytes());
        }
        output.into()
    }
}

impl ScanRun for CodeSearch {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<bool, String> {
        self.add(key, value).map(|()| true).map_err(|error| error.to_string())
    }

    fn output(&mut self) -> Result<Bytes, String> {
        Ok(self.best())
    }
}

impl ColumnReader for CodeSearch {
    fn can_read(&self, columns: &dyn Columns) -> bool {
        entries_in(columns).is_some()
    }

    fn decoder(&self, _: Option<&dyn Columns>) -> Option<Box<dyn ColumnDecoder>> {
        Some(Box::<CachedEntries>::default())
    }

    fn read(&mut self, columns: &dyn Columns, rows: Range<usize>) -> Result<bool, String> {
        self.0.add_all(entries_in(columns).ok_or("the entries are not cached")?, rows);
        Ok(false)
    }
}
