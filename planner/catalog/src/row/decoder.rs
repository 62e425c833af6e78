//! Stored rows into values and record batches.

use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Schema, SchemaRef};
use quorate_types::PgType;
use quorate_types::column::ColumnBuilder;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};
use quorate_types::value::value_from;

use super::{column_type, corrupt, read_columns, version};
use crate::{ColumnId, IndexId, TableDef};

/// Where a decoded column comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The n-th column of the key.
    Key(usize),
    /// The value.
    Value,
    /// The value's [`version`].
    Version,
}

/// What a [`TableDecoder`] needs of a table: small, and sent along with scan programs.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RowLayout {
    prefix: Vec<u8>,
    key: Vec<(ColumnId, PgType)>,
    /// The key columns that are also stored in the value, because their key encoding is lossy.
    in_both: Vec<ColumnId>,
    columns: Vec<(ColumnId, PgType, String, bool)>,
    /// The non-NULL values of added columns in rows that were written before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    missing: Vec<(ColumnId, Vec<u8>)>,
}

impl RowLayout {
    /// The layout of a table's rows, and the columns to decode, in order.
    pub fn new(table: &TableDef, projection: &[ColumnId]) -> SqlResult<Self> {
        let key = table.key_columns(table.primary());
        let is_lossy = |id: &ColumnId| column_type(table, *id).is_ok_and(keyenc::is_lossy);
        let in_both = key.iter().map(|(id, _)| *id).filter(is_lossy).collect();
        let (mut columns, mut missing) = (Vec::new(), Vec::new());
        for id in projection {
            let column = table
                .column(*id)
                .ok_or_else(|| SqlError::internal("a projection of an unknown column"))?;
            columns.push((*id, column.ty, column.name.clone(), column.nullable));
            missing.extend(column.missing.clone().map(|value| (*id, value)));
        }
        let prefix = table.index_prefix(IndexId::PRIMARY).to_vec();
        Ok(Self { prefix, key, in_both, columns, missing })
    }

    /// The place of each column in another layout, if that decodes all of them as this one does.
    pub fn places_in(&self, other: &Self) -> Option<Vec<usize>> {
        let place = |(id, ty, ..): &(ColumnId, PgType, String, bool)| {
            let place = other.columns.iter().position(|column| (&column.0, &column.1) == (id, ty));
            place.filter(|_| self.missing_of(*id) == other.missing_of(*id))
        };
        self.has_keys_of(other).then(|| self.columns.iter().map(place).collect())?
    }

    /// This layout with the further columns of another one of the same rows. All may be NULL.
    pub fn widened(&self, other: Option<&Self>) -> Self {
        let mut all = self.clone();
        if let Some(other) = other.filter(|other| self.has_keys_of(other)) {
            let is_new = |id: ColumnId| self.columns.iter().all(|column| column.0 != id);
            all.columns.extend(other.columns.iter().filter(|column| is_new(column.0)).cloned());
            all.missing.extend(other.missing.iter().filter(|(id, _)| is_new(*id)).cloned());
        }
        all.columns.iter_mut().for_each(|(.., nullable)| *nullable = true);
        all
    }

    fn has_keys_of(&self, other: &Self) -> bool {
        self.prefix == other.prefix && self.key == other.key && self.in_both == other.in_both
    }

    fn missing_of(&self, id: ColumnId) -> Option<&[u8]> {
        self.missing.iter().find(|(column, _)| *column == id).map(|(_, value)| &value[..])
    }

    /// The Arrow schema of what is decoded; its fields remember their types.
    pub fn schema(&self) -> SchemaRef {
        let fields: Vec<_> =
            self.columns.iter().map(|(_, ty, name, nullable)| ty.field(name, *nullable)).collect();
        Arc::new(Schema::new(fields))
    }
}

/// What decoding rows takes, worked out once for a layout.
#[derive(Debug)]
pub struct Decoding {
    layout: RowLayout,
    schema: SchemaRef,
    sources: Vec<Source>,
    /// Columns that come from the value, by id, and their places among all.
    in_value: Vec<(ColumnId, usize)>,
    /// Whether any column comes from the key.
    reads_key: bool,
    /// The place of the version.
    version: Option<usize>,
}

impl Decoding {
    /// Prepares decoding for a layout.
    pub fn new(layout: RowLayout) -> Self {
        let source = |id: &ColumnId| {
            let at = layout.key.iter().position(|(key, _)| key == id);
            match at.filter(|_| !layout.in_both.contains(id)) {
                Some(i) => Source::Key(i),
                None if *id == version::COLUMN => Source::Version,
                None => Source::Value,
            }
        };
        let sources: Vec<Source> = layout.columns.iter().map(|(id, ..)| source(id)).collect();
        let places = layout.columns.iter().zip(&sources).enumerate();
        let mut in_value: Vec<_> = places
            .filter(|(_, (_, source))| **source == Source::Value)
            .map(|(at, ((id, ..), _))| (*id, at))
            .collect();
        in_value.sort_unstable();
        let reads_key = sources.iter().any(|source| matches!(source, Source::Key(_)));
        let version = sources.iter().position(|source| *source == Source::Version);
        Self { schema: layout.schema(), sources, in_value, reads_key, version, layout }
    }

    /// The schema of the batches.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The row layout.
    pub fn layout(&self) -> &RowLayout {
        &self.layout
    }

    /// Calls `each` with the place and the value of every column of a row.
    pub fn decode(
        &self,
        key: &[u8],
        value: &[u8],
        mut each: impl FnMut(usize, &Datum<'_>) -> SqlResult<()>,
    ) -> SqlResult<()> {
        if self.reads_key {
            self.decode_key(key, value, &mut each)?;
        }
        if let Some(at) = self.version {
            each(at, &value_from(&version::of_value(value)?, version::TYPE)?)?;
        }
        if self.in_value.is_empty() {
            return Ok(());
        }
        // The columns of a value come by id, and so do those that are wanted of it.
        let mut wanted = self.in_value.iter().copied().peekable();
        read_columns(value, |id, bytes| {
            while let Some((wanted_id, at)) = wanted.next_if(|(wanted_id, _)| *wanted_id <= id) {
                let value = match bytes {
                    _ if wanted_id != id => self.missing(wanted_id, at)?,
                    Some(bytes) => value_from(bytes, self.ty(at))?,
                    None => Datum::Null,
                };
                each(at, &value)?;
            }
            Ok(())
        })?;
        wanted.try_for_each(|(id, at)| each(at, &self.missing(id, at)?))
    }

    fn decode_key(
        &self,
        key: &[u8],
        stored: &[u8],
        each: &mut impl FnMut(usize, &Datum<'_>) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let mut rest = quorate_txn::keys::plain(key)
            .strip_prefix(self.layout.prefix.as_slice())
            .ok_or_else(|| corrupt("the key of another table"))?;
        for (i, (id, ty)) in self.layout.key.iter().enumerate() {
            let (mut value, after) = keyenc::decode(rest, *ty)?;
            rest = after;
            if keyenc::drops_blanks(*ty) {
                value = column_of(stored, *id, *ty)?.unwrap_or(value);
            }
            for (at, source) in self.sources.iter().enumerate() {
                if *source == Source::Key(i) {
                    each(at, &value)?;
                }
            }
        }
        if rest.is_empty() { Ok(()) } else { Err(corrupt("a key with bytes left over")) }
    }

    fn ty(&self, at: usize) -> PgType {
        self.layout.columns[at].1
    }

    /// A column's value in rows that were written before it was added.
    fn missing(&self, id: ColumnId, at: usize) -> SqlResult<Datum<'_>> {
        self.layout.missing_of(id).map_or(Ok(Datum::Null), |value| value_from(value, self.ty(at)))
    }
}

/// Decodes rows of a table into a record batch.
pub struct TableDecoder {
    decoding: Arc<Decoding>,
    builders: Vec<ColumnBuilder>,
    rows: usize,
}

impl TableDecoder {
    /// A decoder for about so many rows.
    pub fn new(decoding: Arc<Decoding>, rows: usize) -> SqlResult<Self> {
        let columns = decoding.layout.columns.iter();
        let builders =
            columns.map(|(_, ty, ..)| ColumnBuilder::new(*ty, rows)).collect::<SqlResult<_>>()?;
        Ok(Self { decoding, builders, rows: 0 })
    }

    /// The schema of the batches.
    pub fn schema(&self) -> &SchemaRef {
        &self.decoding.schema
    }

    /// What it decodes.
    pub fn decoding(&self) -> &Arc<Decoding> {
        &self.decoding
    }

    /// Rows since the last batch.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Decodes one row. After an error the decoder must not be used again.
    pub fn append(&mut self, key: &[u8], value: &[u8]) -> SqlResult<()> {
        self.decoding.decode(key, value, |at, value| self.builders[at].append(value))?;
        self.rows += 1;
        Ok(())
    }

    /// The rows so far as a batch; the decoder starts again.
    pub fn finish(&mut self) -> SqlResult<RecordBatch> {
        let arrays = self.builders.iter_mut().map(ColumnBuilder::finish).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        self.rows = 0;
        Ok(RecordBatch::try_new_with_options(Arc::clone(self.schema()), arrays, &options)?)
    }
}

/// One column of a value, if it is there and not NULL.
fn column_of(value: &[u8], wanted: ColumnId, ty: PgType) -> SqlResult<Option<Datum<'_>>> {
    let mut found = None;
    read_columns(value, |id, bytes| {
        found = found.or(bytes.filter(|_| id == wanted));
        Ok(())
    })?;
    found.map(|bytes| value_from(bytes, ty)).transpose()
}
