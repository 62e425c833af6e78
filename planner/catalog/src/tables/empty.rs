//! Tables without keys, and without the work of unfinished changes.

use quorate_types::PgType;
use quorate_types::names::QualifiedName;

use super::TableDef;
use super::columns::ColumnDef;
use crate::ids::{ColumnId, IndexId, ObjectId};
use crate::indexes::{IndexColumn, IndexDef, IndexState};
use crate::names::generated::free_name;
use crate::store::snapshot::CatalogSnapshot;

/// Name of the row id of tables without a primary key.
pub const HIDDEN_KEY: &str = "_rowid";

/// A table that has no key yet.
pub fn bare_table(id: ObjectId, name: &QualifiedName, defs: Vec<ColumnDef>) -> TableDef {
    TableDef {
        id: id.unmarked(),
        name: name.to_owned(),
        version: 1,
        storage_id: id,
        next_column_id: defs.len() as u32 + 1,
        columns: defs,
        next_index_id: IndexId::PRIMARY.0,
        resolved: true,
        ..TableDef::default()
    }
}

/// Adds the hidden row id, generated on insert, that identifies rows without a primary key.
pub fn add_hidden_key(catalog: &CatalogSnapshot, table: &mut TableDef) {
    let id = ColumnId(table.next_column_id);
    table.next_column_id += 1;
    let mut name = HIDDEN_KEY.to_owned();
    while table.columns.iter().any(|c| c.name == name) {
        name.insert(0, '_');
    }
    let column = ColumnDef::of(id, name, PgType::Uuid);
    table.columns.push(ColumnDef { nullable: false, hidden: true, ..column });
    let name = free_name(catalog, table, "", "rowid");
    let index = IndexDef::of(IndexId::PRIMARY, name, vec![IndexColumn::of(id)]);
    table.indexes.insert(0, IndexDef { unique: true, ..index });
    table.next_index_id = table.next_index_id.max(IndexId::PRIMARY.0 + 1);
}

impl TableDef {
    /// The definition for a copy or a backup, in which nobody would complete an alteration or an
    /// index (rule D8).
    #[must_use]
    pub fn without_unfinished_work(mut self) -> Self {
        let mut table = self.before.take().map_or(self, |before| *before);
        for index in &mut table.indexes {
            index.as_recorded().into_iter().for_each(|recorded| *index = recorded);
        }
        table.indexes.retain(|index| index.state == IndexState::Public);
        Self { held: false, ..table }
    }
}
