//! The foreign keys and parents that link restored tables to tables that are not restored with
//! them. The session adds the links afterwards, as `ALTER TABLE` does. A table that gets another
//! name is a copy, and is meant to have none.

use std::sync::Arc;

use quorate_planner::catalog::tables::ForeignKeyDef;
use quorate_planner::catalog::tables::foreign_keys::key_index;
use quorate_planner::catalog::tables::key_types::KeyTypes;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::ddl::constraints::print::foreign_key_to;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::{QualifiedName, identifier_sql};
use quorate_planner::stored_rows::validate::Violation;
use quorate_services::bulk::sources::Reader;
use quorate_services::jobs;

use super::import::Restores;

const OF_COPY: &str = "a table that is restored under another name binds no other table";

/// A link to another table that a restore has left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftLink {
    /// The restored table.
    pub table: QualifiedName,
    /// What a message calls the link.
    description: String,
    /// The statement that adds it, or why there is none.
    pub statement: Result<String, &'static str>,
    /// The foreign key that the statement adds, if all rows must satisfy it.
    key: Option<ForeignKeyDef>,
}

impl LeftLink {
    /// The warning that says what has become of the link.
    pub fn warning(&self, outcome: &str) -> SqlError {
        let message = format!("{} of table \"{}\" {outcome}", self.description, self.table.local());
        SqlError::new(SqlState::WARNING, message)
    }

    /// The difference to the backup, if the link is meant to come back and cannot.
    pub(super) fn loss(&self) -> Option<SqlError> {
        let why = self.statement.as_ref().err().filter(|why| **why != OF_COPY)?;
        let loss = self.warning(&format!("is not restored: {why}"));
        Some(loss.with_hint("Restore the tables together."))
    }
}

/// A foreign key of a backup, for the table that has the name of its `parent` now.
fn key_in(
    target: &CatalogSnapshot,
    key: &ForeignKeyDef,
    parent: &TableDef,
) -> Result<ForeignKeyDef, &'static str> {
    let there = target.table(&parent.name).ok_or("the table that it refers to does not exist")?;
    let column = |id| Some(there.column_named(&parent.column(id)?.name)?.id);
    let columns: Option<Vec<_>> = key.parent_columns.iter().copied().map(column).collect();
    let parent_columns = columns.ok_or("a column that it refers to was dropped")?;
    key_index(there, &parent_columns).ok_or("the columns that it refers to are not unique")?;
    Ok(ForeignKeyDef { parent: there.id, parent_columns, ..key.clone() })
}

/// The links that the `restored` tables lose. `saved` are all tables of the backup, and `is_origin`
/// says that it is of this cluster.
pub(super) fn left_links(
    restored: &[&TableDef],
    saved: &[TableDef],
    target: &CatalogSnapshot,
    is_origin: bool,
) -> Vec<LeftLink> {
    let find = |id| restored.iter().find(|table| table.id == id);
    let qualified = |table: &TableDef| table.name.without_database().sql_with_schema();
    let is_copy =
        |table: &TableDef| saved.iter().any(|old| old.id == table.id && old.name != table.name);
    let linked = |table: &TableDef, id| {
        if is_copy(table) {
            return Err(OF_COPY);
        }
        // The table that has the name now comes before one that had it.
        let named = saved.iter().find(|old| old.id == id);
        let current = target.table_by_id(id).filter(|_| is_origin).map(|def| &**def);
        let parent = named.filter(|old| target.table(&old.name).is_some()).or(current);
        parent.ok_or(match named {
            Some(_) => "the table that it refers to does not exist",
            None => "the table that it refers to is not in the backup",
        })
    };
    let add_key = |table: &TableDef, key: &ForeignKeyDef| {
        let parent = linked(table, key.parent)?;
        let new = key_in(target, key, parent)?;
        let definition = foreign_key_to(table, key, parent, &qualified(parent));
        let name = identifier_sql(&key.name);
        Ok((format!("ALTER TABLE {} ADD CONSTRAINT {name} {definition}", qualified(table)), new))
    };
    let mut left = Vec::new();
    for table in restored {
        let mut note = |description, statement, key| {
            left.push(LeftLink { table: table.name.clone(), description, statement, key });
        };
        // A partition gets the keys of its parent along with it.
        let above = table.partition_of.as_ref().and_then(|of| find(of.parent));
        let inherited =
            Vec::from_iter(above.iter().flat_map(|def| &def.foreign_keys).map(|key| &key.name));
        for key in &table.foreign_keys {
            if find(key.parent).is_none() && !inherited.contains(&&key.name) {
                let added = add_key(table, key);
                let new = added.iter().map(|(_, new)| new).find(|new| new.valid).cloned();
                note(format!("foreign key \"{}\"", key.name), added.map(|(sql, _)| sql), new);
            }
        }
        if table.partition_of.is_some() && above.is_none() {
            let plain = "it is a plain table until ALTER TABLE … ATTACH PARTITION";
            note(
                String::from("the parent"),
                Err(if is_copy(table) { OF_COPY } else { plain }),
                None,
            );
        }
        for parent in table.parents.iter().filter(|id| find(**id).is_none()) {
            let inherit =
                |of| format!("ALTER TABLE {} INHERIT {}", qualified(table), qualified(of));
            note(String::from("a parent"), linked(table, *parent).map(inherit), None);
        }
    }
    left
}

impl Restores {
    /// A difference for each foreign key that the restored rows violate, while they are still
    /// hidden. `whole` is the catalog as it will be with them.
    pub(super) async fn violated_links(
        &self,
        whole: &Arc<CatalogSnapshot>,
        links: &[LeftLink],
    ) -> Result<Vec<SqlError>, SqlError> {
        let mut violated = Vec::new();
        for link in links {
            let Some(key) = &link.key else { continue };
            let (catalog, name) = whole.beside(&link.table);
            let child = catalog.expect_table(&name)?;
            // Only here do the types of both tables have the ids of this cluster.
            let parent = catalog.table_by_id(key.parent);
            if parent.is_some_and(|parent| KeyTypes::of(key, child, parent).is_err()) {
                let difference = link.warning("refers to a column of an incompatible type");
                violated.push(difference.with_hint("Restore the tables together."));
                continue;
            }
            let sought = (child, Violation::Orphan(key));
            let txn = Reader::Newest(&self.kv).txn();
            let found = self.planner.violations(sought, &catalog, txn, 1);
            if !jobs::unless_canceled(found).await?.is_empty() {
                let difference = link.warning("finds no parent for some rows");
                violated.push(difference.with_hint("Bring back the missing rows first."));
            }
        }
        Ok(violated)
    }
}
