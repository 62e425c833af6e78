//! The rows that came with the index entries or the locks of a statement, until it asks for them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_proto::{Timestamp, pb};
use quorate_txn::keys::table_and_index;

/// Beyond so many bytes, the rows that nobody has asked for are dropped.
const BYTES_MAX: usize = 8 << 20;

/// The indexes whose rows a statement wants, and the rows that have come.
#[derive(Debug, Default)]
pub(crate) struct RowsBehind {
    /// The layout of each index, by its storage and its id.
    layouts: Vec<((u64, u32), Bytes)>,
    /// The timestamp at which all rows were read.
    read_ts: Timestamp,
    rows: BTreeMap<Bytes, pb::ReadValue>,
    bytes: usize,
}

impl RowsBehind {
    pub fn expect(&mut self, key: &[u8], layout: &dyn Fn() -> Bytes) {
        if self.layout_of(key).is_empty() {
            self.layouts.extend(table_and_index(key).map(|index| (index, layout())));
        }
    }

    /// The layout to send with a read of this key; empty if no rows are wanted.
    pub fn layout_of(&self, key: &[u8]) -> Bytes {
        let found = self.layouts.iter().find(|(index, _)| table_and_index(key) == Some(*index));
        found.map(|(_, layout)| layout.clone()).unwrap_or_default()
    }

    pub fn keep(&mut self, rows: Vec<pb::KeyValue>, read_ts: Timestamp) {
        for pb::KeyValue { key, value } in rows {
            self.keep_one(
                key,
                pb::ReadValue { present: true, value, ..Default::default() },
                read_ts,
            );
        }
    }

    pub fn keep_one(&mut self, key: Bytes, row: pb::ReadValue, read_ts: Timestamp) {
        if self.read_ts != read_ts || self.bytes > BYTES_MAX {
            (self.read_ts, self.rows, self.bytes) = (read_ts, BTreeMap::new(), 0);
        }
        self.bytes += key.len() + row.value.len();
        self.rows.insert(key, row);
    }

    /// Takes the row of a key, if it was read at this timestamp.
    pub fn take(&mut self, key: &Bytes, read_ts: Timestamp) -> Option<pb::ReadValue> {
        let row = self.rows.remove(key)?;
        self.bytes -= key.len() + row.value.len();
        (self.read_ts == read_ts).then_some(row)
    }
}
