//! A key in words: `Key (a, b)=(1, 2)`, for the DETAIL of unique violations and conflicts.

use quorate_txn::keys;
use quorate_types::error::{Cause, SqlError, SqlState};
use quorate_types::names::{QualifiedName, identifier_sql};
use quorate_types::{keyenc, text};

use super::{Written, written_text};
use crate::ids::{IndexId, ObjectId};
use crate::indexes::exclusions;
use crate::routines;
use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;

/// A decoded key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDescription {
    /// The table.
    pub table: QualifiedName,
    /// The index, or the constraint it stands for.
    pub index: QualifiedName,
    /// The index's columns.
    pub columns: Vec<String>,
    /// The columns' values as text, `null` for NULL.
    pub values: Vec<String>,
    /// Whether the index is an exclusion constraint.
    pub excludes: bool,
}

impl KeyDescription {
    /// `(a, b)=(1, 2)`
    pub fn key(&self) -> String {
        format!("({})=({})", self.columns.join(", "), self.values.join(", "))
    }

    /// The table for its rows, else the index.
    pub fn place(&self) -> String {
        let is_primary = self.index.local().strip_suffix("_pkey") == Some(self.table.local());
        if is_primary { self.table.dotted() } else { self.index.dotted() }
    }

    /// `23505` for a row that already exists.
    pub fn unique_violation(&self) -> SqlError {
        if self.excludes {
            return exclusions::violation(
                &self.table,
                &self.index,
                [&self.key(); 2].map(String::as_str),
            );
        }
        SqlError::new(
            SqlState::UNIQUE_VIOLATION,
            format!("duplicate key value violates unique constraint \"{}\"", self.index),
        )
        .with_detail(format!("Key {} already exists.", self.key()))
        .on_table(&self.table)
        .on_constraint(self.index.clone())
        .caused_by(Cause::DuplicateKey(self.key()))
    }

    /// `40001` for a row that another transaction changed.
    pub fn conflict(&self) -> SqlError {
        SqlError::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        )
        .with_detail(format!("Key {} of table \"{}\".", self.key(), self.table))
        .with_hint("Run the transaction again.")
        .caused_by(Cause::ConcurrentChange)
        .on_table(&self.table)
    }
}

/// Describes a key of the table keyspace; `None` if it belongs to no table in the catalog.
pub fn describe_key(catalog: &CatalogSnapshot, key: &[u8]) -> Option<KeyDescription> {
    describe(catalog, key, true, &|_| None)
}

/// Describes a key that a statement writes. Its row supplies the values that the key has lost.
pub fn describe_written(
    catalog: &CatalogSnapshot,
    key: &[u8],
    written: Written<'_>,
) -> Option<KeyDescription> {
    describe(catalog, key, true, written)
}

/// Describes a key at which a range begins or ends, which may lack its last columns.
pub fn describe_bound(catalog: &CatalogSnapshot, key: &[u8]) -> Option<KeyDescription> {
    describe(catalog, key, false, &|_| None)
}

/// Describes the start of a bucket, such as `shop bucket 3`. A group without a name has that of its
/// table.
pub fn describe_bucket(catalog: &CatalogSnapshot, key: &[u8]) -> Option<String> {
    let bucket = keys::Bucket::of(key).filter(|bucket| bucket.start() == key)?;
    let mut tables = catalog.linked_tables(Link::Sharded);
    let table = tables.find(|table| table.group().is_some_and(|group| group.id == bucket.group))?;
    let name = table.group()?.name.clone().unwrap_or_else(|| table.name.dotted());
    Some(format!("{name} bucket {}", bucket.number))
}

fn describe(
    catalog: &CatalogSnapshot,
    key: &[u8],
    whole: bool,
    written: Written<'_>,
) -> Option<KeyDescription> {
    let (storage, index) = keys::table_and_index(key)?;
    let table = catalog.table_of_storage(ObjectId(storage))?;
    let index = table.index(IndexId(index)).filter(|index| index.inverted.is_none())?;
    let mut rest = keys::split_table_key(key)?.2;
    // A duplicate under an internal key violates the primary key.
    let is_row = whole && index.id == IndexId::PRIMARY && !table.has_hidden_key();
    let shown = table.separate_primary_key().filter(|_| is_row).unwrap_or(index);
    let mut columns = Vec::new();
    let mut values = Vec::new();
    for part in &index.columns {
        if rest.is_empty() && !whole {
            break;
        }
        let column = table.part(part.column)?;
        let (value, after) = keyenc::decode(rest, table.key_type(index, column)).ok()?;
        rest = after;
        if !shown.columns.contains(part) {
            continue;
        }
        // Some values cannot be restored from their keys.
        let text = match keyenc::has_sort_bytes(column.ty) && column.ty.typname() != "citext" {
            true => written_text((table, index), key, part.column, written).or(Some("…".into())),
            false => text::to_text(&value, column.ty).ok()?,
        };
        columns.push(match column.hidden {
            true => routines::lookup::without_marks(&column.name),
            false => identifier_sql(&column.name),
        });
        values.push(text.unwrap_or_else(|| "null".into()));
    }
    Some(KeyDescription {
        table: table.name.clone(),
        index: shown.name.clone(),
        columns,
        values,
        excludes: shown.exclusion.is_some(),
    })
}
