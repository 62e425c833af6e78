//! What is written for a row: its own key and the entries of its indexes, with the constraints.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::fetch::BatchRow;
use quorate_batch::scalar::to_text;
use quorate_catalog::kv::WriteOp;
use quorate_catalog::{IndexDef, IndexId, IndexState, TableDef, row};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::Target;

/// A key that must hold nothing else, and the row that wants it.
#[derive(Debug, Clone)]
pub struct Wanted {
    /// The key.
    pub key: Bytes,
    /// The index it is a key of.
    pub index: IndexId,
    /// The row, counted over the statement.
    pub row: usize,
}

/// The writes of one statement.
///
/// # Invariants
///
/// * A key is deleted before it is put: a row may take the key another row of the statement gives
///   up.
/// * No two rows of the statement want the same unique key.
#[derive(Debug, Default)]
pub struct Writes {
    deletes: HashSet<Bytes>,
    puts: BTreeMap<Bytes, Bytes>,
    /// Keys that must hold nothing.
    wanted: Vec<Wanted>,
    /// Of the keys and values that are put.
    bytes: usize,
}

/// What a row has in one index.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The index.
    pub index: IndexId,
    /// Key and value; `None` if the row has no entry there.
    pub pair: Option<(Bytes, Bytes)>,
    /// Whether no other row may have the key.
    pub own: bool,
    /// Whether a new row gets it: writers take away what an index has that is not filled yet, and
    /// add nothing (rule D1).
    pub added: bool,
}

/// The entries of one row, one for each index of its table.
pub type Entries = Vec<Entry>;

/// All entries of a row, the row itself first. Computed parts of indexes stand behind its columns.
pub fn entries_of(table: &Target, batch: &RecordBatch, row: usize) -> SqlResult<Entries> {
    let value = table.encoding.value(batch, row)?;
    entries_with(table, batch, row, value)
}

/// The entries of a row that changes or goes: its own value does not matter any more.
pub fn entries_before(table: &Target, batch: &RecordBatch, row: usize) -> SqlResult<Entries> {
    entries_with(table, batch, row, Bytes::new())
}

fn entries_with(
    table: &Target,
    batch: &RecordBatch,
    row: usize,
    value: Bytes,
) -> SqlResult<Entries> {
    let pair = (table.encoding.key(batch, row)?, value);
    let mut entries = Vec::with_capacity(table.indexes.len());
    entries.push(Entry { index: IndexId::PRIMARY, pair: Some(pair), own: true, added: true });
    for index in table.indexes.iter().filter(|index| index.id != IndexId::PRIMARY) {
        entries.push(entry_of(table, index, batch, row)?);
    }
    Ok(entries)
}

/// What a row has in an index other than the primary key.
pub fn entry_of(
    table: &TableDef,
    index: &IndexDef,
    batch: &RecordBatch,
    row: usize,
) -> SqlResult<Entry> {
    let source = BatchRow { table, batch, row };
    let value_of = |id| source.value(id);
    let left_out = match index.predicate {
        Some(predicate) => value_of(predicate)? != Datum::Bool(true),
        None => index.noted.is_some(),
    };
    if left_out {
        return Ok(Entry { index: index.id, pair: None, own: false, added: true });
    }
    let added = index.state != IndexState::DeleteOnly;
    let mut own = index.unique && added;
    for part in &index.columns {
        own &= index.nulls_equal || !matches!(value_of(part.column)?, Datum::Null);
    }
    let pair = Some(row::index_entry(table, index, &value_of)?);
    Ok(Entry { index: index.id, pair, own, added })
}

impl Writes {
    /// A new row; `row` counts rows over the statement.
    pub fn insert(&mut self, entries: Entries, row: usize) -> SqlResult<()> {
        for Entry { index, pair, own, .. } in entries.into_iter().filter(|entry| entry.added) {
            if let Some((key, value)) = pair {
                self.put(key, value, index, own, row)?;
            }
        }
        Ok(())
    }

    fn put(
        &mut self,
        key: Bytes,
        value: Bytes,
        index: IndexId,
        own: bool,
        row: usize,
    ) -> SqlResult<()> {
        if own {
            if self.puts.contains_key(&key) {
                return Err(SqlError::internal("two rows want the same key"));
            }
            self.wanted.push(Wanted { key: key.clone(), index, row });
        }
        self.bytes += key.len() + value.len();
        self.puts.insert(key, value);
        Ok(())
    }

    /// What they will cost a transaction at least.
    pub fn bytes(&self) -> usize {
        self.bytes + self.puts.len().max(self.deletes.len()) * size_of::<(Bytes, Bytes)>()
    }

    /// Whether a row of this statement already has the key.
    pub fn holds(&self, key: &Bytes) -> bool {
        self.puts.contains_key(key)
    }

    /// A row that goes.
    pub fn delete(&mut self, table: &Target, batch: &RecordBatch, at: usize) -> SqlResult<()> {
        let keys = entries_before(table, batch, at)?.into_iter().filter_map(|entry| entry.pair);
        self.deletes.extend(keys.map(|(key, _)| key));
        Ok(())
    }

    /// A row that changes: only entries that differ are written.
    pub fn update(&mut self, before: Entries, after: Entries, row: usize) -> SqlResult<()> {
        for (old, Entry { index, pair, own, added }) in before.into_iter().zip(after) {
            match (old.pair, pair) {
                (old, new) if !added => self
                    .deletes
                    .extend(old.filter(|old| new.as_ref() != Some(old)).map(|(key, _)| key)),
                (Some((old_key, old_value)), Some((key, value))) if old_key == key => {
                    // The row itself is written even if unchanged: a concurrent update of it must
                    // conflict.
                    if old_value != value || index == IndexId::PRIMARY {
                        self.bytes += key.len() + value.len();
                        self.puts.insert(key, value);
                    }
                }
                (old, new) => {
                    self.deletes.extend(old.map(|(key, _)| key));
                    if let Some((key, value)) = new {
                        self.put(key, value, index, own, row)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Keys that must hold nothing, apart from those the statement empties itself.
    pub fn wanted(&self) -> Vec<Wanted> {
        let emptied = |w: &&Wanted| !self.deletes.contains(&w.key);
        self.wanted.iter().filter(emptied).cloned().collect()
    }

    /// The writes, deletes first.
    pub fn into_ops(self) -> Vec<WriteOp> {
        let own: HashSet<Bytes> = self.wanted.into_iter().map(|w| w.key).collect();
        let mut ops = Vec::with_capacity(self.deletes.len() + self.puts.len());
        let gone = self.deletes.iter().filter(|key| !self.puts.contains_key(*key));
        ops.extend(gone.map(|key| WriteOp::delete(key.clone())));
        for (key, value) in self.puts {
            let must_be_absent = own.contains(&key) && !self.deletes.contains(&key);
            ops.push(WriteOp { key, value: Some(value), must_be_absent });
        }
        ops
    }
}

/// `23502` if a NOT NULL column is NULL in a row.
pub fn check_not_null(table: &TableDef, batch: &RecordBatch) -> SqlResult<()> {
    for (column, array) in table.columns.iter().zip(batch.columns()) {
        if array.null_count() == 0 || column.hidden {
            continue;
        }
        if let Some(domain) = column.domain.as_ref().filter(|domain| !domain.nullable) {
            let message = format!("domain {} does not allow null values", domain.name);
            return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message));
        }
        if column.nullable {
            continue;
        }
        let Some(row) = (0..array.len()).find(|row| array.is_null(*row)) else { continue };
        let message = format!(
            "null value in column \"{}\" of relation \"{}\" violates not-null constraint",
            column.name, table.name
        );
        return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message)
            .with_detail(format!("Failing row contains ({}).", row_text(table, batch, row)?))
            .on_table(table.name.clone())
            .on_column(column.name.clone()));
    }
    Ok(())
}

pub(super) fn row_text(table: &TableDef, batch: &RecordBatch, row: usize) -> SqlResult<String> {
    let mut cells = Vec::new();
    for (column, array) in table.columns.iter().zip(batch.columns()) {
        if column.hidden {
            continue;
        }
        let value = datafusion::common::ScalarValue::try_from_array(array, row).or_sql()?;
        cells.push(to_text(&value, column.ty)?.unwrap_or_else(|| "null".into()));
    }
    Ok(cells.join(", "))
}
