//! Definitions that cannot be used (rule D8). Each is loaded as a *stand-in*: a table that every
//! statement refuses, except `DROP TABLE`. The rest of the catalog stays usable.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;

use super::codec::{decode_table, object_in, table_key};
use super::objects::{Link, Object};
use super::snapshot::CatalogSnapshot;
use super::stand_in::Damage;
use crate::ids::ObjectId;
use crate::tables::TableDef;
use crate::tables::empty::{add_hidden_key, bare_table};

/// A row whose definition cannot be used.
pub(super) struct BadRow {
    damage: Damage,
    id: ObjectId,
    name: Option<QualifiedName>,
    /// The definition, if it is a table's and has no other fault than the damage.
    table: Option<TableDef>,
}

impl BadRow {
    pub fn new(key: &[u8], value: &[u8], reason: String) -> Self {
        let id = object_in(key).unwrap_or_default();
        let json = serde_json::from_slice::<serde_json::Value>(value.get(1..).unwrap_or_default());
        let name =
            json.ok().and_then(|json| json.get("name")?.as_str().map(QualifiedName::from_stored));
        let table =
            decode_table(value).ok().filter(|table| table_key(id) == key && table.check().is_ok());
        let damage = Damage { key: Bytes::copy_from_slice(key), reason, is_overwritten: false };
        Self { damage, id, name, table }
    }

    pub fn overwritten(key: &[u8], value: &[u8]) -> Self {
        let reason = "its definition was overwritten by that of a copy, so it lacks its rows";
        let mut row = Self::new(key, value, reason.to_owned());
        row.damage.is_overwritten = true;
        row
    }

    /// Whether this is a copy whose alteration was rolled back into the row of its original.
    pub fn has_overwritten(&self, object: &Object) -> bool {
        let before = self.table.as_ref().and_then(|table| table.before.as_deref());
        before.is_some_and(|before| before.id == object.id() && before.name == object.name())
    }

    /// The stand-in, under the name of the definition if that is free.
    pub fn stand_in(self, catalog: &CatalogSnapshot) -> TableDef {
        let Self { damage, id, name, table } = self;
        let marked = |name: &QualifiedName| name.with_local(&format!("damaged_{}", id.0));
        let name = name.unwrap_or_else(|| marked(&QualifiedName::public("")));
        let name = if catalog.is_taken(&name) { marked(&name) } else { name };
        let mut table = table.unwrap_or_else(|| {
            let mut table = bare_table(id, &name, Vec::new());
            add_hidden_key(catalog, &mut table);
            table
        });
        for index in &mut table.indexes {
            index.name = name.with_local(&format!("damaged_{}name.local(){}", id.0, index.id.0));
        }
        let table = TableDef { before: None, ..table }.without_unfinished_work();
        let damage = Some(Arc::new(damage));
        TableDef { id, name, damage, resolved: true, reference: None, ..table }
    }
}

impl TableDef {
    /// Refuses a stand-in.
    ///
    /// # Errors
    /// `XX001`
    pub fn check_usable(&self) -> SqlResult<()> {
        let Some(damage) = &self.damage else { return Ok(()) };
        let name = self.name.dotted();
        let sql = self.name.without_database();
        Err(SqlError::corrupt(format!("\"{name}\" is damaged: {}", damage.reason))
            .with_hint(format!("DROP TABLE {} removes it.", sql.sql())))
    }
}

impl CatalogSnapshot {
    /// The stand-ins.
    pub fn damaged(&self) -> impl Iterator<Item = (&Arc<TableDef>, &Damage)> {
        self.linked_tables(Link::Damaged)
            .filter_map(|table| Some((table, table.damage.as_deref()?)))
    }
}
