//! `REINDEX`

use quorate_types::error::SqlResult;

use super::objects::ReadObjects;
use super::reader::Reader;

/// The indexes that a `REINDEX` names.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Reindex {
    /// One index.
    Index(String),
    /// The indexes of a table.
    Table(String),
    /// The indexes of a schema.
    Schema(String),
    /// The indexes of the current database.
    Database,
    /// The indexes of the system tables, which have none.
    System,
}

/// What follows the first word. The options have no effect.
pub(super) fn read(r: &mut Reader<'_>) -> SqlResult<Reindex> {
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
