//! The keys and values that store a row: the row itself and its index entries.

use bytes::Bytes;
use quorate_catalog::kv::WriteOp;
use quorate_catalog::row::inverted;
use quorate_catalog::{ColumnId, IndexDef, IndexId, IndexState, TableDef, row};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::float_arrays::{has_unusual_bits, is_float_array};
use quorate_types::keyenc::Datum;

use super::Target;
use super::key_set::Keys;
use crate::{Arena, quantizers};

/// A row of a table: its columns, and then the expressions of its indexes once they are computed.
pub type Row = Vec<Datum<'static>>;

/// The approximate memory of a key in a set.
pub(super) const KEY_BYTES: usize = 64;

/// The writes of one statement.
///
/// # Invariants
///
/// * A key is deleted before it is put: a row may take a key that the statement frees.
/// * No two rows of the statement insert the same unique key.
/// * Each key of `wanted` is there once, and is in `puts`. `into_ops` merges the two in order.
#[derive(Debug, Default)]
pub struct Writes {
    pub(super) deletes: Keys,
    /// In the order of their rows until [`Self::sort`].
    pub(super) puts: Vec<(Bytes, Bytes)>,
    /// The unique keys that must be absent.
    pub(super) wanted: Vec<Bytes>,
    /// The unique keys that are removed, and the rows that lose a key which may be referenced.
    pub(super) removed: Vec<Bytes>,
    /// The unique keys of rows that the caller has supplied, each with the place of its row.
    pub(super) supplied: Vec<(Bytes, usize)>,
    /// The size of the keys and values in `puts`.
    bytes: usize,
}

/// The entry of a row in one index.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The index.
    pub index: IndexId,
    /// Key and value; `None` if the row has no entry there.
    pub pair: Option<(Bytes, Bytes)>,
    /// The keys in an inverted index, ascending.
    pub terms: Vec<Bytes>,
    /// Whether no other row may have the key.
    pub is_unique: bool,
    /// Whether a foreign key could reference the key: the index has no predicate or expression.
    pub is_plain: bool,
    /// Whether writers insert the entry. In a delete-only index they only delete (rule D1).
    pub added: bool,
}

impl Entry {
    pub(super) fn unique_key(&self) -> Option<&Bytes> {
        self.pair.as_ref().filter(|_| self.is_unique).map(|(key, _)| key)
    }

    /// The writes that put the entry into an index that lacks it.
    pub fn into_ops(self) -> impl Iterator<Item = WriteOp> {
        let (pair, must_be_absent) = (self.pair.into_iter(), self.is_unique);
        let pair =
            pair.map(move |(key, value)| WriteOp { key, value: Some(value), must_be_absent });
        pair.chain(self.terms.into_iter().map(|key| WriteOp::put(key, inverted::VALUE)))
    }
}

/// The entries of one row, one for each index of its table.
pub type Entries = Vec<Entry>;

/// All entries of a row, the row itself first. The values of index expressions follow its columns.
pub fn entries_of(table: &Target, row: &[Datum<'_>], arena: &mut Arena) -> SqlResult<Entries> {
    let value = arena.build(|out| table.encoding.append_value(row, out))?;
    entries_with(table, row, (key_of(table, row, arena)?, value))
}

/// The key under which a row is stored.
pub(super) fn key_of(table: &Target, row: &[Datum<'_>], arena: &mut Arena) -> SqlResult<Bytes> {
    table.def.stored_key(IndexId::PRIMARY, arena.build(|out| table.encoding.append_key(row, out))?)
}

/// Like [`entries_of`], given the key and the value of the row itself.
pub(super) fn entries_with(
    table: &Target,
    row: &[Datum<'_>],
    pair: (Bytes, Bytes),
) -> SqlResult<Entries> {
    let mut entries = Vec::with_capacity(table.def.indexes.len());
    let (index, terms) = (IndexId::PRIMARY, Vec::new());
    entries.push(Entry {
        index,
        pair: Some(pair),
        terms,
        is_unique: true,
        is_plain: true,
        added: true,
    });
    for index in table.def.indexes.iter().filter(|index| index.id != IndexId::PRIMARY) {
        entries.push(entry_of(&table.def, index, row)?);
    }
    Ok(entries)
}

/// The value of a column, or of an expression of an index, in a row.
pub(super) fn value_in<'r>(
    table: &TableDef,
    row: &'r [Datum<'_>],
    id: ColumnId,
) -> SqlResult<Datum<'r>> {
    let value = table.part_place(id).and_then(|place| row.get(place));
    value.map(Datum::borrowed).ok_or_else(|| SqlError::internal("a row without a part of its key"))
}

/// Refuses a row whose key in a unique index or an exclusion constraint would miss an equal one.
pub fn check_float_keys(table: &TableDef, index: &IndexDef, row: &[Datum<'_>]) -> SqlResult<()> {
    if index.id != IndexId::PRIMARY && !index.is_declared_unique() && index.exclusion.is_none() {
        return Ok(());
    }
    for column in index.columns.iter().filter_map(|part| table.part(part.column)) {
        if is_float_array(column.ty)
            && has_unusual_bits(&value_in(table, row, column.id)?, column.ty)?
        {
            let name = index.name.local();
            let what = format!("-0 or a computed NaN in an array in the key \"{name}\"");
            return Err(SqlError::unsupported(what)
                .with_hint("Write 0 and 'NaN', or give the column the type numeric[]."));
        }
    }
    Ok(())
}

/// The entry of a row in a secondary index. The row has passed `Shape::add_parts`.
pub fn entry_of(table: &TableDef, index: &IndexDef, row: &[Datum<'_>]) -> SqlResult<Entry> {
    let value_of = |id| value_in(table, row, id);
    let left_out = match index.predicate {
        Some(predicate) => value_of(predicate)? != Datum::Bool(true),
        None => !index.has_entries(),
    };
    let is_plain = index.unique
        && index.predicate.is_none()
        && index.columns.iter().all(|part| table.column(part.column).is_some());
    let empty = Entry {
        index: index.id,
        pair: None,
        terms: Vec::new(),
        is_unique: false,
        is_plain,
        added: true,
    };
    if left_out || index.state == IndexState::Loading {
        return Ok(empty);
    }
    let added = index.state.gets_entries();
    if let Some(vectors) = table.vector_index(index) {
        let quantizer = quantizers::loaded(&vectors)
            .ok_or_else(|| SqlError::internal("the lists of an index are not loaded"))?;
        let vector = value_of(vectors.part)?;
        let vector = (!vector.is_null()).then(|| vector.bytes()).transpose()?;
        let value =
            quantizer.encode(vector.map(|bytes| vectors.precision.widened(bytes)).as_deref());
        let pair = Some((vectors.entry_key(&value, &value_of)?, value.into()));
        return Ok(Entry { pair, added, ..empty });
    }
    if index.inverted.is_some() {
        return Ok(Entry { terms: inverted::keys(table, index, &value_of)?, added, ..empty });
    }
    let mut is_unique = index.unique && added;
    for part in &index.columns {
        is_unique &= index.nulls_equal || !matches!(value_of(part.column)?, Datum::Null);
    }
    let pair = Some(row::index_entry(table, index, &value_of)?);
    Ok(Entry { pair, is_unique, added, ..empty })
}

impl Writes {
    /// Inserts a row.
    pub fn insert(&mut self, entries: Entries) {
        for Entry { pair, terms, is_unique, .. } in entries.into_iter().filter(|entry| entry.added)
        {
            terms.into_iter().for_each(|key| self.put(key, inverted::VALUE, false));
            if let Some((key, value)) = pair {
                self.put(key, value, is_unique);
            }
        }
    }

    pub(super) fn put(&mut self, key: Bytes, value: Bytes, is_unique: bool) {
        self.wanted.extend(is_unique.then(|| key.clone()));
        self.bytes += key.len() + value.len();
        self.puts.push((key, value));
    }

    /// The value that is put under a key. This searches all writes, and serves error messages.
    pub(super) fn value_of(&self, key: &[u8]) -> Option<Bytes> {
        self.puts.iter().rfind(|(put, _)| put == key).map(|(_, value)| value.clone())
    }

    /// Sorts `puts` and `wanted` by key, and keeps the last value of each key.
    pub(super) fn sort(&mut self) -> SqlResult<()> {
        self.wanted.sort_unstable();
        self.puts.sort_by(|a, b| a.0.cmp(&b.0));
        let mut is_contested = false;
        self.puts.dedup_by(|later, earlier| {
            let is_same = later.0 == earlier.0;
            if is_same {
                is_contested |= self.wanted.binary_search(&later.0).is_ok();
                std::mem::swap(later, earlier);
            }
            is_same
        });
        if is_contested { Err(SqlError::internal("two rows want the same key")) } else { Ok(()) }
    }

    /// The approximate memory of the writes.
    pub fn bytes(&self) -> usize {
        self.bytes + (self.puts.len() + self.deletes.count() + self.removed.len()) * KEY_BYTES
    }

    /// Deletes a row.
    pub fn delete(&mut self, before: Entries) {
        self.removed.extend(before.iter().filter_map(Entry::unique_key).cloned());
        self.deletes.extend(before.into_iter().flat_map(Entry::into_ops).map(|op| op.key));
    }

    /// Updates a row. Only the entries that differ are written.
    pub fn update(&mut self, before: Entries, after: Entries) {
        for (old, new) in before.iter().zip(&after) {
            if let Some(key) = old.unique_key().filter(|key| new.unique_key() != Some(*key)) {
                let row = before[0].unique_key().filter(|_| old.is_plain);
                self.removed.extend(row.into_iter().chain([key]).cloned());
            }
        }
        for (old, Entry { index, pair, terms, is_unique, added, .. }) in
            before.into_iter().zip(after)
        {
            let gone = old.terms.iter().filter(|key| terms.binary_search(key).is_err());
            self.deletes.extend(gone.cloned());
            for key in
                terms.into_iter().filter(|key| added && old.terms.binary_search(key).is_err())
            {
                self.put(key, inverted::VALUE, false);
            }
            match (old.pair, pair) {
                (old, new) if !added => self
                    .deletes
                    .extend(old.filter(|old| new.as_ref() != Some(old)).map(|(key, _)| key)),
                (Some((old_key, old_value)), Some((key, value))) if old_key == key => {
                    // The row itself is written even if unchanged: a concurrent update of it must
                    // conflict.
                    if old_value != value || index == IndexId::PRIMARY {
                        self.put(key, value, false);
                    }
                }
                (old, new) => {
                    self.deletes.extend(old.map(|(key, _)| key));
                    if let Some((key, value)) = new {
                        self.put(key, value, is_unique);
                    }
                }
            }
        }
    }

    /// The unique keys that must be absent, except those that the statement deletes itself.
    pub fn wanted(&self) -> Vec<Bytes> {
        let emptied = |key: &&Bytes| !self.deletes.contains(key);
        self.wanted.iter().filter(emptied).cloned().collect()
    }

    /// The writes, deletes first.
    pub fn into_ops(mut self) -> SqlResult<impl Iterator<Item = WriteOp>> {
        self.sort()?;
        let Self { mut deletes, puts, mut wanted, .. } = self;
        wanted.retain(|key| !deletes.contains(key));
        let is_gone = |key: &Bytes| puts.binary_search_by(|(put, _)| put.cmp(key)).is_err();
        let mut gone = Vec::from_iter(deletes.drain().filter(is_gone));
        gone.sort_unstable();
        let mut wanted = wanted.into_iter().peekable();
        let puts = puts.into_iter().map(move |(key, value)| {
            let must_be_absent = wanted.next_if_eq(&key).is_some();
            WriteOp { key, value: Some(value), must_be_absent }
        });
        Ok(gone.into_iter().map(WriteOp::delete).chain(puts))
    }
}
