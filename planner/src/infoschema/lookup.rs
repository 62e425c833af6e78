//! Reads single rows of the system tables, for functions about objects of any kind.

use std::sync::Arc;

use quorate_bind::tree::{SystemRows, SystemTable};
use quorate_bind::{Context, SystemTables};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_functions::cast::string;
use quorate_types::keyenc::Datum;

use super::System;

/// A row of a table of `pg_catalog`.
pub(crate) struct Entry {
    table: Arc<SystemTable>,
    values: Vec<Datum<'static>>,
}

impl Entry {
    /// The rows that have a value in a column.
    pub fn all(context: &Context<'_>, table: &str, column: &str, value: &Datum<'_>) -> Vec<Self> {
        let Ok(Some(table)) = System.table(PG_CATALOG, table, context) else { return Vec::new() };
        let Some(place) = table.columns.iter().position(|(name, _)| name == column) else {
            return Vec::new();
        };
        let rows = match &table.rows {
            SystemRows::Fixed(rows) => rows.clone(),
            SystemRows::Keyed(rows) => rows.with_keys(&[(place, value)]),
            SystemRows::Live => return Vec::new(),
        };
        let found = rows.iter().filter(|row| row[place] == *value);
        found.map(|row| Self { table: Arc::clone(&table), values: row.clone() }).collect()
    }

    /// The row of an oid.
    pub fn of(context: &Context<'_>, table: &str, oid: u32) -> Option<Self> {
        Self::all(context, table, "oid", &Datum::Int(oid.into())).pop()
    }

    /// The name of the first column that ends in this way.
    pub fn column(&self, ending: &str) -> Option<&str> {
        self.table.columns.iter().map(|(name, _)| name.as_str()).find(|name| name.ends_with(ending))
    }

    /// The first column whose name ends in this way.
    fn value(&self, ending: &str) -> Option<&Datum<'static>> {
        self.values.get(self.table.columns.iter().position(|(name, _)| name.ends_with(ending))?)
    }

    /// A text, by the ending of its column's name; empty if there is none.
    pub fn text(&self, ending: &str) -> &str {
        self.value(ending).and_then(|value| string(value).ok()).unwrap_or_default()
    }

    /// An oid or another number, by the ending of its column's name; 0 if there is none.
    pub fn number(&self, ending: &str) -> u32 {
        self.value(ending).and_then(|value| value.int().ok()?.try_into().ok()).unwrap_or(0)
    }
}
