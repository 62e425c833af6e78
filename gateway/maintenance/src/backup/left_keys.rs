//! The foreign keys from restored tables to tables that are not restored with them. The session
//! adds them afterwards, as `ALTER TABLE` does.

use quorate_planner::catalog::tables::ForeignKeyDef;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::ddl::constraints::print::foreign_key_to;
use quorate_planner::names::{QualifiedName, identifier_sql};

/// A foreign key that a restore has left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftKey {
    /// The restored table.
    pub table: QualifiedName,
    /// The name of the constraint.
    pub name: String,
    /// The statement that adds it, or why there is none.
    pub statement: Result<String, &'static str>,
}

/// The keys that the `restored` tables lose. `saved` are all tables of the backup, and `is_origin`
/// says that it is of this cluster.
pub(super) fn left_keys(
    restored: &[&TableDef],
    saved: &[TableDef],
    target: &CatalogSnapshot,
    is_origin: bool,
) -> Vec<LeftKey> {
    let find = |id| restored.iter().find(|table| table.id == id);
    let statement = |table: &TableDef, key: &ForeignKeyDef| {
        if saved.iter().any(|old| old.id == table.id && old.name != table.name) {
            return Err("a table that is restored under another name binds no other table");
        }
        // The table that has the name now comes before one that had it.
        let named = saved.iter().find(|old| old.id == key.parent);
        let current = target.table_by_id(key.parent).filter(|_| is_origin).map(|def| &**def);
        let parent = named.filter(|old| target.table(&old.name).is_some()).or(current).or(named);
        let parent = parent.ok_or("the table that it refers to is not in the backup")?;
        if key.parent_columns.iter().any(|id| parent.column(*id).is_none()) {
            return Err("a column that it refers to was dropped");
        }
        let qualified = |name: &QualifiedName| name.without_database().sql_with_schema();
        let definition = foreign_key_to(table, key, parent, &qualified(&parent.name));
        let name = identifier_sql(&key.name);
        Ok(format!("ALTER TABLE {} ADD CONSTRAINT {name} {definition}", qualified(&table.name)))
    };
    let mut left = Vec::new();
    for table in restored {
        // A partition gets the keys of its parent along with it.
        let above = table.partition_of.as_ref().and_then(|of| find(of.parent));
        let inherited =
            Vec::from_iter(above.iter().flat_map(|def| &def.foreign_keys).map(|key| &key.name));
        for key in &table.foreign_keys {
            if find(key.parent).is_none() && !inherited.contains(&&key.name) {
                let statement = statement(table, key);
                left.push(LeftKey { table: table.name.clone(), name: key.name.clone(), statement });
            }
        }
    }
    left
}
