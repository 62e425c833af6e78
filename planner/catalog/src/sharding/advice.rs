//! Suggests shard keys from the rows that one transaction has written: the value that the rows of
//! most tables have in common probably names the tenant.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_syntax::print::literal;
use quorate_txn::keys::table_and_index;
use quorate_types::keyenc::{Datum, owned};
use quorate_types::names::identifier_sql;

use crate::ids::{ColumnId, IndexId, ObjectId};
use crate::indexes::IndexDef;
use crate::row::{Decoding, RowLayout};
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::tables::columns::ColumnDef;

/// The name of a suggested group, unless one of the tables has one.
const NEW_GROUP: &str = "tenants";

/// How a transaction could commit in one range.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advice {
    /// The tables that it has written.
    pub tables: String,
    /// The statements to run; empty if none would help.
    pub statements: String,
    /// What would still lie in other ranges.
    pub remark: String,
}

/// A written key, with its value unless it was deleted.
pub type Written<'a> = (&'a [u8], Option<&'a [u8]>);

struct Table<'a> {
    definition: &'a TableDef,
    /// The value of each column; NULL if the rows differ.
    values: BTreeMap<ColumnId, Datum<'static>>,
    indexes: Vec<&'a IndexDef>,
}

fn has_column(index: &IndexDef, column: &ColumnDef) -> bool {
    index.columns.iter().any(|part| part.column == column.id)
}

impl<'a> Table<'a> {
    fn add_row(&mut self, (key, value): Written<'_>) {
        let table = self.definition;
        let columns = table.visible_columns();
        let columns =
            columns.filter(|column| value.is_some() || has_column(table.primary(), column));
        let ids: Vec<ColumnId> = columns.map(|column| column.id).collect();
        let Ok(layout) = RowLayout::new(table, &ids) else { return };
        // A row that cannot be decoded only weakens the advice.
        let _ = Decoding::new(layout).decode(key, value.unwrap_or_default(), |place, value| {
            let known = self.values.entry(ids[place]).or_insert_with(|| owned(value.clone()));
            if *known != *value {
                *known = Datum::Null;
            }
            Ok(())
        });
    }

    fn group(&self) -> Option<&'a str> {
        self.definition.group()?.name.as_deref()
    }

    /// How likely a column is to name the tenant; `None` if it cannot.
    fn rank(&self, column: &ColumnDef) -> Option<u32> {
        let table = self.definition;
        let is_name = ["int2", "int4", "int8", "text", "varchar", "bpchar", "uuid"]
            .contains(&column.ty.typname());
        let is_free = table.materialized.is_none() && !table.is_reference();
        let is_allowed = table.shard_key().map_or(is_free, |key| key.id == column.id);
        let leads =
            |index: &IndexDef| index.columns.first().is_some_and(|known| known.column == column.id);
        let signs = [
            (4, leads(table.primary())),
            (3, table.foreign_keys.iter().any(|key| key.columns.first() == Some(&column.id))),
            (1, table.indexes.iter().any(leads)),
            (1, has_column(table.primary(), column)),
            (1, column.name.ends_with("id")),
        ];
        let rank = signs.into_iter().filter(|sign| sign.1).map(|sign| sign.0).sum();
        (is_name && is_allowed && rank > 0).then_some(rank)
    }

    /// The likeliest column that has a value in all rows, with its rank.
    fn column_with(&self, value: &Datum<'_>) -> Option<(u32, &'a ColumnDef)> {
        let columns = self.definition.visible_columns();
        let columns = columns.filter(|column| self.values.get(&column.id) == Some(value));
        columns
            .filter_map(|column| Some((self.rank(column)?, column)))
            .min_by_key(|(rank, _)| Reverse(*rank))
    }
}

fn tables_of<'a>(catalog: &'a CatalogSnapshot, writes: &[Written<'_>]) -> Vec<Table<'a>> {
    let mut tables = BTreeMap::new();
    for write in writes {
        let Some((storage, index)) = table_and_index(write.0) else { continue };
        let Some(definition) = catalog.table_of_storage(ObjectId(storage)) else { continue };
        let new = || Table { definition, values: BTreeMap::new(), indexes: Vec::new() };
        let table = tables.entry(&definition.name).or_insert_with(new);
        match definition.index(IndexId(index)) {
            Some(index) if index.id == IndexId::PRIMARY => table.add_row(*write),
            Some(index) if !table.indexes.contains(&index) => table.indexes.push(index),
            _ => {}
        }
    }
    tables.into_values().collect()
}

/// The advice for the writes of a transaction that has committed in several ranges.
pub fn advise(catalog: &CatalogSnapshot, writes: &[Written<'_>]) -> Advice {
    let tables = tables_of(catalog, writes);
    let name = |table: &Table<'_>| table.definition.name.sql();
    let score = |value: &&Datum<'_>| {
        let ranks = tables.iter().filter_map(|table| table.column_with(value));
        ranks.fold((0, 0), |(count, sum), (rank, _)| (count + 1, sum + rank))
    };
    let values = tables.iter().flat_map(|table| table.values.values());
    let best = values.filter(|value| **value != Datum::Null).max_by_key(score);
    let best = best.filter(|value| score(value).0 >= tables.len().min(2));
    let group = tables.iter().find_map(Table::group).unwrap_or(NEW_GROUP);
    let mut statements = Vec::new();
    let mut remarks = Vec::new();
    for table in &tables {
        let Some((_, key)) = best.and_then(|value| table.column_with(value)) else {
            remarks.push(format!("The rows of {} share no key with the others.", name(table)));
            continue;
        };
        let definition = table.definition;
        let new_key = definition.sharding.is_none() && !definition.has_hidden_key();
        let indexes = table.indexes.iter().copied().chain(new_key.then(|| definition.primary()));
        let outside = indexes.filter(|index| {
            !index.is_for_vectors() && (index.inverted.is_some() || !has_column(index, key))
        });
        let outside: Vec<String> = outside.map(|index| index.name.sql()).collect();
        let is_member =
            table.group() == Some(group) || tables.len() == 1 && definition.sharding.is_some();
        if !is_member && (tables.len() > 1 || outside.is_empty()) {
            let table = name(table);
            let key = literal(&key.name);
            let group = literal(group);
            statements.push(format!(
                "ALTER TABLE {table} SET (shard_key = {key}, shard_group = {group});"
            ));
        }
        let key = identifier_sql(&key.name);
        remarks.extend(outside.iter().map(|index| format!("The index {index} lacks {key}.")));
    }
    let tables = Vec::from_iter(tables.iter().map(name)).join(", ");
    Advice { tables, statements: statements.join(" "), remark: remarks.join(" ") }
}
