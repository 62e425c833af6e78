//! Finds out whether unique keys are free or have a parent, and waits for the transactions that may
//! change that (rule W1).
//!
//! A foreign key protects the row of its parent, as in PostgreSQL. A reference to an entry of a
//! secondary index therefore locks the entry's row.

use bytes::Bytes;
use quorate_catalog::kv::{Addition, KvTxn};
use quorate_catalog::row::primary_key_of_entry;
use quorate_catalog::{CatalogSnapshot, IndexId, ObjectId, TableDef};
use quorate_txn::keys::table_and_index;
use quorate_types::error::SqlResult;

use crate::ops::reads::{GETS_PER_REQUEST, get_all};

fn place_of<'c>(catalog: &'c CatalogSnapshot, key: &[u8]) -> Option<(&'c TableDef, IndexId)> {
    let (storage, index) = table_and_index(key)?;
    Some((catalog.table_of_storage(ObjectId(storage))?, IndexId(index)))
}

/// Removes the keys that are the hidden ids of rows, which no other row can get.
pub(super) fn drop_row_ids(catalog: &CatalogSnapshot, keys: &mut Vec<Bytes>) {
    let is_row_id = |(table, id): (&TableDef, _)| id == IndexId::PRIMARY && table.has_hidden_key();
    // Many keys in a row are of one index.
    let mut last = (None, false);
    keys.retain(|key| {
        let index = table_and_index(key);
        if index != last.0 {
            last = (index, place_of(catalog, key).is_some_and(is_row_id));
        }
        !last.1
    });
}

/// The keys of the rows that some entries of secondary indexes belong to.
fn rows_of(
    catalog: &CatalogSnapshot,
    keys: &[Bytes],
    values: &[Option<Bytes>],
) -> SqlResult<Vec<Bytes>> {
    let mut all = Vec::new();
    for (key, value) in keys.iter().zip(values) {
        if let (Some(value), Some((table, id))) = (value, place_of(catalog, key))
            && let Some(index) = table.index(id).filter(|_| !table.is_copied())
        {
            all.push(primary_key_of_entry(table, index, key, value)?);
        }
    }
    Ok(all)
}

/// The values under keys that the statement wants to add.
pub(super) async fn claim(
    txn: &dyn KvTxn,
    keys: &[Bytes],
    addition: Addition,
) -> SqlResult<Vec<Option<Bytes>>> {
    if (1..=GETS_PER_REQUEST).contains(&keys.len()) {
        return txn.claim(keys.to_vec(), addition).await;
    }
    let mut all = Vec::with_capacity(keys.len());
    for some in keys.chunks(GETS_PER_REQUEST) {
        all.extend(txn.claim(some.to_vec(), addition).await?);
    }
    Ok(all)
}

/// Whether each of some entries exists. Their rows are locked against deletes and changes of keys.
pub(super) async fn reference(
    txn: &dyn KvTxn,
    catalog: &CatalogSnapshot,
    entries: &[Bytes],
) -> SqlResult<Vec<bool>> {
    let is_secondary =
        |key: &Bytes| table_and_index(key).is_some_and(|ids| ids.1 != IndexId::PRIMARY.0);
    let (secondary, primary): (Vec<_>, Vec<_>) = entries.iter().cloned().partition(is_secondary);
    let mut of_primary = txn.reference(primary).await?.into_iter();
    let mut of_secondary = with_locked_rows(txn, catalog, &secondary).await?.into_iter();
    let is_found = |key| match is_secondary(key) {
        true => of_secondary.next().flatten().is_some(),
        false => of_primary.next() == Some(true),
    };
    Ok(entries.iter().map(is_found).collect())
}

/// The values of some entries of secondary indexes, once their rows are locked. An entry may have
/// moved to another row before that, so `READ COMMITTED` reads it again.
async fn with_locked_rows(
    txn: &dyn KvTxn,
    catalog: &CatalogSnapshot,
    entries: &[Bytes],
) -> SqlResult<Vec<Option<Bytes>>> {
    let mut locked = Vec::new();
    loop {
        let latest = txn.latest().filter(|_| !entries.is_empty());
        let values = get_all(latest.as_deref().unwrap_or(txn), entries).await?;
        let rows = rows_of(catalog, entries, &values)?;
        if rows == locked {
            return Ok(values);
        }
        txn.reference(rows.clone()).await?;
        if latest.is_none() {
            return Ok(values);
        }
        locked = rows;
    }
}
