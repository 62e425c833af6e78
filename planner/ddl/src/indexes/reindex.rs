//! The schema changes that a `REINDEX` consists of.

use std::sync::Arc;

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::partitions::keys::is_copy_of;
use quorate_catalog::{CatalogSnapshot, IndexDef, ObjectId, TableDef};
use quorate_syntax::tokens::tokenize;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::rebuilds::replaced;
use super::{IndexOp, NewIndex};
use crate::messages::no_schema;
use crate::statement::DdlOp;
use crate::syntax::from_tree;

/// The changes that build the indexes that a `REINDEX` names, each with its table. They are not
/// settled yet. A primary key holds the rows themselves, and needs none.
///
/// # Errors
/// `42P01` or `3F000` for a name that does not exist.
pub fn builds(of: &Reindex, catalog: &CatalogSnapshot) -> SqlResult<Vec<(Arc<TableDef>, DdlOp)>> {
    let mut named = None;
    let tables = match of {
        Reindex::Index(name) | Reindex::Table(name)
            if !catalog.is_taken(name) && name.local().starts_with("pg_") =>
        {
            Vec::new()
        }
        Reindex::Index(name) => {
            let Some((table, index)) = catalog.index(name) else {
                catalog.expect_table(name)?;
                let message = format!("\"{name}\" is not an index");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            };
            named = Some((table, index));
            catalog.with_partitions(table)
        }
        Reindex::Table(name) => catalog.with_partitions(catalog.expect_table(name)?),
        Reindex::Schema(name) if !catalog.has_schema(name) => return Err(no_schema(name)),
        Reindex::Schema(name) => {
            catalog.tables().filter(|table| table.name.schema() == name).cloned().collect()
        }
        Reindex::Database => catalog.tables().cloned().collect(),
        Reindex::System => Vec::new(),
    };
    let mut all = Vec::new();
    for table in tables {
        let is_named = |index: &&IndexDef| {
            named.is_none_or(|(parent, wanted)| match parent.id == table.id {
                true => index.id == wanted.id,
                false => is_copy_of((&table, index), (parent, wanted)),
            })
        };
        let secondary = table.indexes[1..].iter().filter(|index| index.replaces.is_none());
        for index in secondary.filter(is_named) {
            let op = match index.has_entries() {
                true => DdlOp::Index(IndexOp::Rebuild {
                    index: index.name.clone(),
                    online: false,
                    if_stale: false,
                }),
                false => DdlOp::Index(IndexOp::Create(statement(&table, index)?)),
            };
            all.push((Arc::clone(&table), op));
        }
    }
    Ok(all)
}

/// The change that drops what the rebuild of an index has replaced.
pub fn clean_up(catalog: &CatalogSnapshot, table: ObjectId) -> Option<DdlOp> {
    let names = replaced(catalog.table_by_id(table)?);
    (!names.is_empty()).then_some(DdlOp::Index(IndexOp::Drop {
        names,
        if_exists: true,
        cascade: false,
    }))
}

/// The statement that recorded an index, with the names that its columns have now.
pub(super) fn statement(table: &TableDef, index: &IndexDef) -> SqlResult<NewIndex> {
    let damaged = || SqlError::corrupt(format!("the definition of {} is damaged", index.name));
    let noted = index.noted.as_ref().ok_or_else(damaged)?;
    let text = format!("CREATE INDEX ON t {}", noted.sql);
    let parsed = from_tree(&tokenize(&text)?, &text)?;
    let Some(DdlOp::Index(IndexOp::Create(mut new))) = parsed else { return Err(damaged()) };
    let names = noted.columns.iter().map(|id| table.column(*id).map(|column| column.name.as_str()));
    new.rename_columns(&names.collect::<Option<Vec<_>>>().ok_or_else(damaged)?)?;
    let name = Some(index.name.local().to_owned());
    let table = table.name.clone();
    Ok(NewIndex { name, table, only: true, rebuilds: true, ..new })
}

/// The indexes that a `REINDEX` names.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Reindex {
    /// One index.
    Index(QualifiedName),
    /// The indexes of a table.
    Table(QualifiedName),
    /// The indexes of a schema.
    Schema(String),
    /// The indexes of the current database.
    Database,
    /// The indexes of the system tables, which have none.
    System,
}

/// What follows the first word. The options have no effect.
pub fn read(r: &mut Reader<'_>) -> SqlResult<Reindex> {
    r.list()?;
    let kind = r.name()?;
    r.take("concurrently");
    Ok(match kind.as_str() {
        "index" | "table" if r.take("pg_catalog") => {
            r.rest();
            Reindex::System
        }
        "index" => Reindex::Index(r.object()?),
        "table" => Reindex::Table(r.object()?),
        "schema" => Reindex::Schema(r.name()?),
        "database" | "system" => {
            r.rest();
            if kind == "system" { Reindex::System } else { Reindex::Database }
        }
        _ => return Err(r.error()),
    })
}
