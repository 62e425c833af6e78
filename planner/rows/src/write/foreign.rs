//! A foreign key with both of its tables: where the parent and the children of a value are stored,
//! and the errors for its violations.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::tables::key_types::KeyTypes;
use quorate_catalog::tables::{Action, ForeignKeyDef};
use quorate_catalog::{CatalogSnapshot, ColumnId, IndexDef, TableDef};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum};
use quorate_types::text::to_text;

use super::routing::Route;
use crate::spans::whole_prefix;

/// The values of some columns.
pub(super) type Values = Vec<Datum<'static>>;

/// The values of a foreign key in its common types. None of them is NULL.
#[derive(Debug, Clone)]
pub(super) struct Key(pub Values);

/// A foreign key with the definitions of its tables.
#[derive(Debug)]
pub(super) struct ForeignKey {
    pub def: ForeignKeyDef,
    pub child: Arc<TableDef>,
    pub parent: Arc<TableDef>,
    pub types: Vec<KeyTypes>,
    /// Where the rows of the parent are stored.
    pub route: Route,
}

/// How to find the rows that reference a key.
pub(super) struct Search {
    /// The values to search for.
    pub values: Values,
    /// The keys under which such a row may be stored (rule K2).
    pub spans: Vec<Span>,
}

impl ForeignKey {
    pub fn new(
        catalog: &CatalogSnapshot,
        def: &ForeignKeyDef,
        child: &Arc<TableDef>,
        parent: &Arc<TableDef>,
    ) -> SqlResult<Arc<Self>> {
        let route = Route::new(catalog, parent, def.parent_columns.clone());
        // While an alteration copies a table, its rows are still in the old storage.
        let child = TableDef::readable(child);
        let parent = TableDef::readable(parent);
        let types = KeyTypes::of(def, &child, &parent)?;
        Ok(Arc::new(Self { def: def.clone(), child, parent, types, route }))
    }

    /// The action after an update or a delete of a parent.
    pub fn action(&self, is_update: bool) -> Action {
        if is_update { self.def.on_update } else { self.def.on_delete }
    }

    /// The key that a child with these values references.
    pub fn key_of_child(&self, values: &Values) -> SqlResult<Key> {
        self.widened(values, |place| self.types[place].child)
    }

    /// The key of a parent with these values.
    pub fn key_of_parent(&self, values: &Values) -> SqlResult<Key> {
        self.widened(values, |place| self.types[place].parent)
    }

    /// A key of an earlier definition, whose columns may have had other types.
    pub fn key_of_earlier(&self, earlier: &Self, key: &Key) -> SqlResult<Key> {
        self.widened(&key.0, |place| earlier.types[place].common)
    }

    fn widened(&self, values: &Values, from: impl Fn(usize) -> PgType) -> SqlResult<Key> {
        let widen = |(place, value): (usize, _)| self.types[place].widen(value, from(place));
        values.iter().enumerate().map(widen).collect::<SqlResult<_>>().map(Key)
    }

    fn narrowed(&self, key: &Key, to: impl Fn(KeyTypes) -> PgType) -> SqlResult<Option<Values>> {
        self.types
            .iter()
            .zip(&key.0)
            .map(|(types, value)| types.narrow(value, to(*types)))
            .collect()
    }

    /// The key of the parent's index entry; `None` if no parent can have these values.
    pub fn parent_entry(&self, key: &Key) -> SqlResult<Option<Bytes>> {
        let Some(values) = self.narrowed(key, |types| types.parent)? else { return Ok(None) };
        let Some(Route { table, columns, .. }) = self.route.leaf(&values)? else { return Ok(None) };
        let index = key_index(table, columns)
            .ok_or_else(|| SqlError::internal("a referenced key has no index"))?;
        let prefix = index_prefix(table, index, columns, &values)?;
        table.stored_key(index.id, prefix.into()).map(Some)
    }

    /// The search for the children of a key; `None` if no child can have these values. Its spans
    /// are part of an index that begins with the key's columns, or else the whole table.
    pub fn search(&self, key: &Key) -> SqlResult<Option<Search>> {
        let Some(values) = self.narrowed(key, KeyTypes::searched)? else { return Ok(None) };
        let columns = &self.def.columns;
        let begins_with_key = |index: &&IndexDef| {
            let leading = index.columns.get(..columns.len()).unwrap_or_default();
            let is_leading = |id: &ColumnId| leading.iter().any(|part| part.column == *id);
            index.is_complete() && columns.iter().all(is_leading)
        };
        let has_child_types = self.types.iter().all(|types| types.searched() == types.child);
        let spans = match self.child.indexes.iter().find(begins_with_key) {
            Some(index) if has_child_types => {
                let prefix = index_prefix(&self.child, index, columns, &values)?;
                self.child.stored_spans(index.id, whole_prefix(&prefix))
            }
            _ => self.child.row_spans(),
        };
        Ok(Some(Search { values, spans }))
    }

    fn shown(&self, table: &TableDef, columns: &[ColumnId], key: &Key) -> String {
        shown(table, columns, key.0.iter().zip(self.types.iter().map(|types| types.common)))
    }

    /// `23503` for a child row.
    pub fn violated_by_child(&self, detail: impl Into<String>) -> SqlError {
        let message = format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            self.child.name, self.def.name
        );
        self.violation(message, detail.into())
    }

    /// `23503` for a child without a parent.
    pub fn missing_parent(&self, key: &Key) -> SqlError {
        let shown = self.shown(&self.child, &self.def.columns, key);
        let parent = &self.parent.name;
        self.violated_by_child(format!("Key {shown} is not present in table \"{parent}\"."))
    }

    /// `23503` for a removed key that still has children.
    pub fn still_referenced(&self, key: &Key) -> SqlError {
        let parent = &self.parent.name;
        let child = &self.child.name;
        let message = format!(
            "update or delete on table \"{parent}\" violates foreign key constraint \"{}\" on \
             table \"{child}\"",
            self.def.name
        );
        let shown = self.shown(&self.parent, &self.def.parent_columns, key);
        self.violation(message, format!("Key {shown} is still referenced from table \"{child}\"."))
    }

    fn violation(&self, message: String, detail: String) -> SqlError {
        SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
            .with_detail(detail)
            .on_table(&self.child.name)
            .on_constraint(&self.def.name)
    }
}

/// The plain prefix of the entries whose leading columns, in any order, have these values.
pub(super) fn index_prefix(
    table: &TableDef,
    index: &IndexDef,
    columns: &[ColumnId],
    values: &Values,
) -> SqlResult<Vec<u8>> {
    let mut prefix = table.index_prefix(index.id).to_vec();
    for part in index.columns.iter().take(columns.len()) {
        let place = columns.iter().position(|id| *id == part.column);
        let (Some(place), Some(column)) = (place, table.column(part.column)) else {
            return Err(SqlError::internal("an index lacks a column of its key"));
        };
        keyenc::encode(&values[place], table.key_type(index, column), &mut prefix)?;
    }
    Ok(prefix)
}

/// Formats columns and their values: `(a, b)=(1, 2)`.
pub(super) fn shown<'a>(
    table: &TableDef,
    columns: &[ColumnId],
    values: impl Iterator<Item = (&'a Datum<'static>, PgType)>,
) -> String {
    let names = columns.iter().filter_map(|id| Some(table.column(*id)?.name.as_str()));
    let texts = values.map(|(value, ty)| to_text(value, ty).ok().flatten().unwrap_or_default());
    let (names, texts): (Vec<_>, Vec<_>) = (names.collect(), texts.collect());
    format!("({})=({})", names.join(", "), texts.join(", "))
}
