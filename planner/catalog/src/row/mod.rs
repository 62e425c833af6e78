//! Rows as keys and values, and back into Arrow arrays.
//!
//! A row of a table is its primary key, and as value the other columns: a version byte, how many
//! columns follow, a bitmap of those that are NULL, and for each its id (as the difference to the
//! one before) and, unless it is NULL, the length and bytes of its value. Columns that are not
//! there were added later. Numbers are variable-length (seven bits a byte, the lowest first).
//!
//! Columns of the primary key whose key bytes lose information (the digits a `numeric` shows, the
//! sign of a float's zero) are in the value too. So are those of `bpchar`, for their blanks at the
//! end; a stored row may lack these, and then the key stands in for them.

mod decoder;
pub mod describe;
mod entry_layout;
pub mod inverted;
pub mod table_spans;
pub mod version;

use bytes::Bytes;
use quorate_txn::keys::plain;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};
use quorate_types::value::{corrupt, value_bytes, value_from};

pub use self::decoder::{Decoding, RowLayout, TableDecoder};
pub use self::entry_layout::{entry_layout, row_keys};
use crate::{ColumnDef, ColumnId, IndexDef, IndexId, TableDef};

/// The first byte of every value.
const VERSION: u8 = 1;
/// Most keys of index entries fit into so many bytes.
const ENTRY_KEY_BYTES: usize = 48;

/// The columns kept in the value of a table's rows, by ascending id.
pub fn value_columns(table: &TableDef) -> Vec<ColumnId> {
    let in_key = |id| table.primary().columns.iter().any(|c| c.column == id);
    let kept =
        |c: &&ColumnDef| !in_key(c.id) || keyenc::is_lossy(c.ty) || keyenc::drops_blanks(c.ty);
    let mut ids: Vec<ColumnId> = table.columns.iter().filter(kept).map(|c| c.id).collect();
    ids.sort_unstable();
    ids
}

/// The key of the row whose columns `value_of` gives.
pub fn primary_key<'a>(
    table: &TableDef,
    value_of: &dyn Fn(ColumnId) -> SqlResult<Datum<'a>>,
) -> SqlResult<Bytes> {
    let mut key = table.index_prefix(IndexId::PRIMARY).to_vec();
    for part in &table.primary().columns {
        let ty = key_type(table, table.primary(), part.column)?;
        keyenc::encode(&value_of(part.column)?, ty, &mut key)?;
    }
    table.stored_key(IndexId::PRIMARY, key.into())
}

/// Key and value of a row's entry in a secondary index.
pub fn index_entry<'a>(
    table: &TableDef,
    index: &IndexDef,
    value_of: &dyn Fn(ColumnId) -> SqlResult<Datum<'a>>,
) -> SqlResult<(Bytes, Bytes)> {
    let mut key = Vec::with_capacity(ENTRY_KEY_BYTES);
    key.extend_from_slice(&table.index_prefix(index.id));
    let mut any_null = false;
    for part in &index.columns {
        let value = value_of(part.column)?;
        any_null |= matches!(value, Datum::Null);
        keyenc::encode(&value, key_type(table, index, part.column)?, &mut key)?;
    }
    let mut suffix = table.key_suffix(index);
    if !index.unique || (any_null && !index.nulls_equal) {
        for id in &suffix {
            keyenc::encode(&value_of(*id)?, key_type(table, index, *id)?, &mut key)?;
        }
        suffix.clear();
    }
    suffix.sort_unstable();
    let held = suffix.into_iter().map(|id| Ok((id, column_type(table, id)?, value_of(id)?)));
    Ok((table.stored_key(index.id, key.into())?, encode_columns(held)?))
}

/// The key of the row that an entry of a secondary index stands for.
pub fn primary_key_of_entry(
    table: &TableDef,
    index: &IndexDef,
    key: &[u8],
    value: &[u8],
) -> SqlResult<Bytes> {
    let values = index_columns(table, index, key, value)?;
    let key_length = index.columns.len();
    let any_null = values[..key_length].iter().any(|(_, value)| matches!(value, Datum::Null));
    let all_in_key = !index.unique || (any_null && !index.nulls_equal);
    let mut primary = table.index_prefix(IndexId::PRIMARY).to_vec();
    for part in &table.primary().columns {
        let at = values.iter().position(|(known, _)| *known == part.column);
        let at = at.ok_or_else(|| corrupt("an index entry without a part of the key"))?;
        let ty = column_type(table, part.column)?;
        // Of some types a key has only what the value is sorted by.
        let sorted = (all_in_key || at < key_length) && keyenc::has_sort_bytes(ty);
        let ty =
            if sorted { PgType::Bytea } else { key_type(table, table.primary(), part.column)? };
        keyenc::encode(&values[at].1, ty, &mut primary)?;
    }
    table.stored_key(IndexId::PRIMARY, primary.into())
}

/// All columns an index entry holds: the index's own and the primary key's.
pub fn index_columns<'a>(
    table: &TableDef,
    index: &IndexDef,
    key: &[u8],
    value: &'a [u8],
) -> SqlResult<Vec<(ColumnId, Datum<'a>)>> {
    let prefix = table.index_prefix(index.id);
    let mut rest =
        plain(key).strip_prefix(prefix.as_ref()).ok_or_else(|| corrupt("another index"))?;
    let mut out = Vec::new();
    for part in &index.columns {
        let (value, after) = keyenc::decode(rest, key_type(table, index, part.column)?)?;
        out.push((part.column, value));
        rest = after;
    }
    let suffix = table.key_suffix(index);
    let in_key = !rest.is_empty();
    if in_key {
        for id in &suffix {
            let (value, after) = keyenc::decode(rest, key_type(table, index, *id)?)?;
            out.push((*id, value));
            rest = after;
        }
        if !rest.is_empty() {
            return Err(corrupt("a key with bytes left over"));
        }
        return Ok(out);
    }
    let mut found = Vec::new();
    read_columns(value, |id, bytes| {
        found.push((id, bytes));
        Ok(())
    })?;
    for id in suffix {
        let bytes = found.iter().find(|(known, _)| *known == id).and_then(|(_, bytes)| *bytes);
        let bytes = bytes.ok_or_else(|| corrupt("an index entry without a primary key"))?;
        out.push((id, value_from(bytes, column_type(table, id)?)?));
    }
    Ok(out)
}

/// Finds the value of a key among the writes of a statement.
pub type Written<'a> = &'a dyn Fn(&[u8]) -> Option<Bytes>;

/// A column of the written row that has a key in an index, as text.
pub(crate) fn written_text(
    (table, index): (&TableDef, &IndexDef),
    key: &[u8],
    column: ColumnId,
    written: Written<'_>,
) -> Option<String> {
    let mut row = written(key)?;
    if index.id != IndexId::PRIMARY {
        row = written(&primary_key_of_entry(table, index, key, &row).ok()?)?;
    }
    let mut found = None;
    let each = |id, bytes| {
        found = if id == column { bytes } else { found };
        Ok(())
    };
    read_columns(&row, each).ok()?;
    let ty = table.column(column)?.ty;
    quorate_types::text::to_text(&value_from(found?, ty).ok()?, ty).ok()?
}

fn part(table: &TableDef, id: ColumnId) -> SqlResult<&ColumnDef> {
    let missing = || SqlError::internal(format!("table {} has no column {id:?}", table.name));
    table.part(id).ok_or_else(missing)
}

fn column_type(table: &TableDef, id: ColumnId) -> SqlResult<PgType> {
    part(table, id).map(|column| column.ty)
}

fn key_type(table: &TableDef, index: &IndexDef, id: ColumnId) -> SqlResult<PgType> {
    part(table, id).map(|column| table.key_type(index, column))
}

fn put_varint(mut n: u64, out: &mut Vec<u8>) {
    while n >= 0x80 {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

#[inline]
fn take_varint(bytes: &mut &[u8]) -> SqlResult<u64> {
    match **bytes {
        [byte @ ..0x80, ref rest @ ..] => {
            *bytes = rest;
            Ok(byte.into())
        }
        _ => take_long_varint(bytes),
    }
}

fn take_long_varint(bytes: &mut &[u8]) -> SqlResult<u64> {
    let mut n = 0u64;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or_else(|| corrupt("it ends early"))?;
        *bytes = rest;
        n |= u64::from(byte & 0x7F) << shift;
        if byte & 0x80 == 0 {
            return Ok(n);
        }
    }
    Err(corrupt("a number is too long"))
}

/// The value that holds these columns, which come by ascending id.
fn encode_columns<'a>(
    columns: impl ExactSizeIterator<Item = SqlResult<(ColumnId, PgType, Datum<'a>)>>,
) -> SqlResult<Bytes> {
    let mut out = Vec::with_capacity(16 + 12 * columns.len());
    let mut writer = ValueWriter::begin(columns.len(), &mut out);
    for column in columns {
        let (id, ty, value) = column?;
        writer.encode(id, &value, ty)?;
    }
    Ok(out.into())
}

/// Appends the columns of a value, which come by ascending id.
struct ValueWriter<'o> {
    out: &'o mut Vec<u8>,
    /// Where the bitmap of NULLs begins.
    bitmap: usize,
    written: usize,
    last_id: u32,
}

impl<'o> ValueWriter<'o> {
    fn begin(count: usize, out: &'o mut Vec<u8>) -> Self {
        out.push(VERSION);
        put_varint(count as u64, out);
        let bitmap = out.len();
        out.resize(bitmap + count.div_ceil(8), 0);
        Self { out, bitmap, written: 0, last_id: 0 }
    }

    fn begin_column(&mut self, id: ColumnId, is_null: bool) {
        put_varint(u64::from(id.0 - self.last_id), self.out);
        self.out[self.bitmap + self.written / 8] |= u8::from(is_null) << (self.written % 8);
        (self.written, self.last_id) = (self.written + 1, id.0);
    }

    /// Appends a column that is already encoded; `None` for NULL.
    fn copy(&mut self, id: ColumnId, bytes: Option<&[u8]>) {
        self.begin_column(id, bytes.is_none());
        if let Some(bytes) = bytes {
            put_varint(bytes.len() as u64, self.out);
            self.out.extend_from_slice(bytes);
        }
    }

    fn encode(&mut self, id: ColumnId, value: &Datum<'_>, ty: PgType) -> SqlResult<()> {
        self.begin_column(id, value.is_null());
        if value.is_null() {
            return Ok(());
        }
        let at = self.out.len();
        self.out.push(0);
        value_bytes(value, ty, self.out)?;
        let length = self.out.len() - at - 1;
        if length < 0x80 {
            self.out[at] = length as u8;
            return Ok(());
        }
        let mut long = Vec::new();
        put_varint(length as u64, &mut long);
        self.out.splice(at..=at, long);
        Ok(())
    }
}

/// How rows of a table become keys and values, worked out once. A row has the
/// table's columns in its order.
#[derive(Debug)]
pub struct Encoding {
    prefix: Bytes,
    /// Places and types of the parts of the key.
    key: Vec<(usize, PgType)>,
    /// The columns in the value, by id.
    value: Vec<(ColumnId, usize, PgType)>,
}

impl Encoding {
    /// Prepares encoding for a table.
    pub fn of(table: &TableDef) -> SqlResult<Self> {
        let known = |id: ColumnId| {
            let place = table.position(id);
            let place = place.ok_or_else(|| SqlError::internal("a key without its column"))?;
            Ok::<_, SqlError>((place, table.columns[place].ty))
        };
        let key = table.key_columns(table.primary()).into_iter();
        let key = key.map(|(id, ty)| Ok((known(id)?.0, ty)));
        let value = value_columns(table).into_iter().map(|id| {
            let (place, ty) = known(id)?;
            Ok((id, place, ty))
        });
        let prefix = table.index_prefix(IndexId::PRIMARY);
        Ok(Self {
            prefix,
            key: key.collect::<SqlResult<_>>()?,
            value: value.collect::<SqlResult<_>>()?,
        })
    }

    /// Appends the plain key of a row.
    pub fn append_key(&self, row: &[Datum<'_>], out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend_from_slice(&self.prefix);
        self.key.iter().try_for_each(|(place, ty)| keyenc::encode(&row[*place], *ty, out))
    }

    /// Begins a value, with the stamp of its [`version`] if there is one.
    fn begin<'o>(&self, stamp: Option<&[u8]>, out: &'o mut Vec<u8>) -> ValueWriter<'o> {
        let mut writer = ValueWriter::begin(self.value.len() + usize::from(stamp.is_some()), out);
        if stamp.is_some() {
            writer.copy(version::COLUMN, stamp);
        }
        writer
    }

    /// Appends the value of a row.
    pub fn append_value(&self, row: &[Datum<'_>], out: &mut Vec<u8>) -> SqlResult<()> {
        self.append_stamped_value(row, None, out)
    }

    /// Like [`Self::append_value`], with the stamp of a [`version`].
    pub fn append_stamped_value(
        &self,
        row: &[Datum<'_>],
        stamp: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) -> SqlResult<()> {
        let mut writer = self.begin(stamp, out);
        self.value.iter().try_for_each(|(id, place, ty)| writer.encode(*id, &row[*place], *ty))
    }

    /// Like [`Self::append_stamped_value`], but copies the columns at the places that are `kept`
    /// from a stored value. One that the stored value lacks becomes NULL.
    pub fn append_changed_value(
        &self,
        row: &[Datum<'_>],
        (stored, kept): (&[u8], &[bool]),
        stamp: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) -> SqlResult<()> {
        let mut writer = self.begin(stamp, out);
        let mut append = |&(id, place, ty): &(ColumnId, usize, PgType), bytes| {
            if !kept[place] {
                return writer.encode(id, &row[place], ty);
            }
            writer.copy(id, bytes);
            Ok(())
        };
        let mut left = self.value.iter().peekable();
        read_columns(stored, |id, bytes| {
            while let Some(column) = left.next_if(|column| column.0 <= id) {
                append(column, bytes.filter(|_| column.0 == id))?;
            }
            Ok(())
        })?;
        left.try_for_each(|column| append(column, None))
    }
}

/// Appends a value with only those of its columns that are `kept`. The ids ascend.
pub fn append_narrowed(value: &[u8], kept: &[ColumnId], out: &mut Vec<u8>) -> SqlResult<()> {
    let is_kept = |id| kept.binary_search(&id).is_ok();
    let mut count = 0;
    read_columns(value, |id, _| {
        count += usize::from(is_kept(id));
        Ok(())
    })?;
    let mut writer = ValueWriter::begin(count, out);
    read_columns(value, |id, bytes| {
        if is_kept(id) {
            writer.copy(id, bytes);
        }
        Ok(())
    })
}

/// Calls `each` for every column of a value: its id and bytes, `None` for NULL.
fn read_columns<'a>(
    value: &'a [u8],
    mut each: impl FnMut(ColumnId, Option<&'a [u8]>) -> SqlResult<()>,
) -> SqlResult<()> {
    let mut rest = match value.split_first() {
        Some((&VERSION, rest)) => rest,
        Some((version, _)) => return Err(corrupt(&format!("version {version} is unknown"))),
        None => return Err(corrupt("it is empty")),
    };
    let count =
        usize::try_from(take_varint(&mut rest)?).map_err(|_| corrupt("too many columns"))?;
    let (nulls, mut rest) =
        rest.split_at_checked(count.div_ceil(8)).ok_or_else(|| corrupt("it ends early"))?;
    let mut id = 0u32;
    for i in 0..count {
        let step = u32::try_from(take_varint(&mut rest)?).map_err(|_| corrupt("a column id"))?;
        if step == 0 && i > 0 {
            return Err(corrupt("a column twice"));
        }
        id = id.checked_add(step).ok_or_else(|| corrupt("a column id"))?;
        if nulls[i / 8] >> (i % 8) & 1 == 1 {
            each(ColumnId(id), None)?;
            continue;
        }
        let length = usize::try_from(take_varint(&mut rest)?).map_err(|_| corrupt("a length"))?;
        let (bytes, after) =
            rest.split_at_checked(length).ok_or_else(|| corrupt("it ends early"))?;
        rest = after;
        each(ColumnId(id), Some(bytes))?;
    }
    if rest.is_empty() { Ok(()) } else { Err(corrupt("bytes are left over")) }
}
