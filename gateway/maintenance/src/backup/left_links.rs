//! The foreign keys and parents that link restored tables to tables that are not restored with
//! them. The session adds the links afterwards, as `ALTER TABLE` does.

use quorate_planner::catalog::tables::ForeignKeyDef;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::ddl::constraints::print::foreign_key_to;
use quorate_planner::names::{QualifiedName, identifier_sql};

/// A link to another table that a restore has left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftLink {
    /// The restored table.
    pub table: QualifiedName,
    /// What a warning calls the link.
    pub description: String,
    /// The statement that adds it, or why there is none.
    pub statement: Result<String, &'static str>,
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
    let linked = |table: &TableDef, id| {
        if saved.iter().any(|old| old.id == table.id && old.name != table.name) {
            return Err("a table that is restored under another name binds no other table");
        }
        // The table that has the name now comes before one that had it.
        let named = saved.iter().find(|old| old.id == id);
        let current = target.table_by_id(id).filter(|_| is_origin).map(|def| &**def);
        let parent = named.filter(|old| target.table(&old.name).is_some()).or(current).or(named);
        parent.ok_or("the table that it refers to is not in the backup")
    };
    let add_key = |table: &TableDef, key: &ForeignKeyDef| {
        let parent = linked(table, key.parent)?;
        if key.parent_columns.iter().any(|id| parent.column(*id).is_none()) {
            return Err("a column that it refers to was dropped");
        }
        let definition = foreign_key_to(table, key, parent, &qualified(parent));
        let name = identifier_sql(&key.name);
        Ok(format!("ALTER TABLE {} ADD CONSTRAINT {name} {definition}", qualified(table)))
    };
    let mut left = Vec::new();
    for table in restored {
        let mut note = |description, statement| {
            left.push(LeftLink { table: table.name.clone(), description, statement });
        };
        // A partition gets the keys of its parent along with it.
        let above = table.partition_of.as_ref().and_then(|of| find(of.parent));
        let inherited =
            Vec::from_iter(above.iter().flat_map(|def| &def.foreign_keys).map(|key| &key.name));
        for key in &table.foreign_keys {
            if find(key.parent).is_none() && !inherited.contains(&&key.name) {
                note(format!("foreign key \"{}\"", key.name), add_key(table, key));
            }
        }
        if table.partition_of.is_some() && above.is_none() {
            let why = "it is a plain table until ALTER TABLE … ATTACH PARTITION";
            note(String::from("the parent"), Err(why));
        }
        for parent in table.parents.iter().filter(|id| find(**id).is_none()) {
            let inherit =
                |of| format!("ALTER TABLE {} INHERIT {}", qualified(table), qualified(of));
            note(String::from("a parent"), linked(table, *parent).map(inherit));
        }
    }
    left
}
