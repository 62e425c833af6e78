//! Lets a node that has no table definition find the rows behind the entries of an index.

use bytes::Bytes;
use quorate_txn::keys::{Bucket, index_prefix, split_table_key};
use quorate_types::PgType;
use quorate_types::keyenc;
use quorate_types::value::value_from;
use serde::{Deserialize, Serialize};

use super::read_columns;
use crate::{ColumnId, IndexDef, IndexId, TableDef};

/// The columns of an index's entries, in their order, and those of the primary key.
#[derive(Debug, Serialize, Deserialize)]
struct EntryLayout(Vec<(ColumnId, PgType)>, Vec<ColumnId>);

/// The layout of a secondary index, for [`row_keys`].
pub fn entry_layout(table: &TableDef, index: &IndexDef) -> Bytes {
    let columns = table.key_columns(index);
    if !table.key_columns(table.primary()).iter().all(|part| columns.contains(part)) {
        // The entries encode a column of the key in another way.
        return Bytes::new();
    }
    let primary = table.primary().columns.iter().map(|part| part.column).collect();
    serde_json::to_vec(&EntryLayout(columns, primary)).unwrap_or_default().into()
}

/// The keys of the rows behind some entries. What cannot be decoded is left out: the reader
/// computes the keys itself, and asks for the rows that it did not get.
pub fn row_keys(layout: &[u8], entries: &[(&[u8], &[u8])]) -> Vec<Bytes> {
    let Ok(layout) = serde_json::from_slice::<EntryLayout>(layout) else { return Vec::new() };
    entries.iter().filter_map(|(key, value)| layout.row_key(key, value)).collect()
}

impl EntryLayout {
    fn row_key(&self, key: &[u8], value: &[u8]) -> Option<Bytes> {
        let (storage, _, mut rest) = split_table_key(key)?;
        let mut in_key = Vec::with_capacity(self.0.len());
        while let Some((_, ty)) = self.0.get(in_key.len()).filter(|_| !rest.is_empty()) {
            let length = rest.len() - keyenc::decode(rest, *ty).ok()?.1.len();
            in_key.push(rest.split_off(..length)?);
        }
        let mut row = index_prefix(storage, IndexId::PRIMARY.0).to_vec();
        for id in &self.1 {
            let place = self.0.iter().position(|(column, _)| column == id)?;
            if let Some(bytes) = in_key.get(place) {
                row.extend_from_slice(bytes);
                continue;
            }
            let (ty, mut found) = (self.0[place].1, None);
            let find = |column, bytes| {
                found = found.or(Option::filter(bytes, |_| column == *id));
                Ok(())
            };
            read_columns(value, find).ok()?;
            keyenc::encode(&value_from(found?, ty).ok()?, ty, &mut row).ok()?;
        }
        // An index that lies in a group has its rows in the same bucket.
        Some(Bucket::of(key).map(|bucket| bucket.key(&row)).unwrap_or_else(|| row.into()))
    }
}
