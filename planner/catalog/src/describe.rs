//! A key in words: `Key (a, b)=(1, 2)`, for the DETAIL of unique violations and conflicts.

use quorate_txn::keys;
use quorate_types::error::{SqlError, SqlState};
use quorate_types::{full_name, keyenc, text};

use crate::defs::{IndexId, ObjectId};
use crate::snapshot::CatalogSnapshot;

/// A decoded key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDescription {
    /// The table.
    pub table: String,
    /// The index, or the constraint it stands for.
    pub index: String,
    /// The index's columns.
    pub columns: Vec<String>,
    /// The columns' values as text, `null` for NULL.
    pub values: Vec<String>,
}

impl KeyDescription {
    /// `(a, b)=(1, 2)`
    pub fn key(&self) -> String {
        format!("({})=({})", self.columns.join(", "), self.values.join(", "))
    }

    /// The table for its rows, else the index.
    pub fn place(&self) -> String {
        full_name::plain(match self.index.strip_suffix("_pkey") {
            Some(table) if table == self.table => table,
            _ => &self.index,
        })
    }

    /// `23505` for a row that already exists.
    pub fn unique_violation(&self) -> SqlError {
        SqlError::new(
            SqlState::UNIQUE_VIOLATION,
            format!("duplicate key value violates unique constraint \"{}\"", self.index),
        )
        .with_detail(format!("Key {} already exists.", self.key()))
        .on_table(self.table.clone())
        .on_constraint(self.index.clone())
    }

    /// `40001` for a row that another transaction changed.
    pub fn conflict(&self) -> SqlError {
        SqlError::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        )
        .with_detail(format!("Key {} of table \"{}\".", self.key(), self.table))
        .with_hint("Run the transaction again.")
        .on_table(self.table.clone())
    }
}

/// Describes a key of the table keyspace; `None` if it belongs to no table in the catalog.
pub fn describe_key(catalog: &CatalogSnapshot, key: &[u8]) -> Option<KeyDescription> {
    describe(catalog, key, true)
}

/// Describes a key at which a range begins or ends, which may lack its last columns.
pub fn describe_bound(catalog: &CatalogSnapshot, key: &[u8]) -> Option<KeyDescription> {
    describe(catalog, key, false)
}

fn describe(catalog: &CatalogSnapshot, key: &[u8], whole: bool) -> Option<KeyDescription> {
    let (storage, index) = keys::table_and_index(key)?;
    let table = catalog.table_of_storage(ObjectId(storage))?;
    let index = table.index(IndexId(index)).filter(|own| own.inverted.is_none())?;
    let mut rest = key.strip_prefix(table.index_prefix(index.id).as_ref())?;
    let mut columns = Vec::new();
    let mut values = Vec::new();
    for part in &index.columns {
        if rest.is_empty() && !whole {
            break;
        }
        let column = table.part(part.column)?;
        let (value, after) = keyenc::decode(rest, column.ty).ok()?;
        rest = after;
        // Some values cannot be restored from their keys.
        let shown = match keyenc::has_sort_bytes(column.ty) && column.ty.typname() != "citext" {
            true => Some(String::from("…")),
            false => text::to_text(&value, column.ty).ok()?,
        };
        columns.push(match column.hidden {
            true => crate::routines::lookup::without_marks(&column.name),
            false => full_name::sql(&column.name),
        });
        values.push(shown.unwrap_or_else(|| "null".into()));
    }
    Some(KeyDescription { table: table.name.clone(), index: index.name.clone(), columns, values })
}
