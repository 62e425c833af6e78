//! `pg_prepared_xacts`

use quorate_bind::tree::SystemTable;
use quorate_catalog::ObjectId;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::{Rows, SessionValues, oid, rows, text};

/// A transaction that waits for its client's decision.
#[derive(Debug, Clone)]
pub struct PreparedRow {
    /// The number that `pg_locks` shows too.
    pub xid: u32,
    /// The name that the client has given it.
    pub name: String,
    /// When it was prepared, in microseconds since 1970.
    pub prepared: i64,
    /// The role that has prepared it.
    pub owner: ObjectId,
    /// The database in which it was prepared.
    pub database: ObjectId,
}

/// The rows of `pg_prepared_xacts`. Every role sees all of them, as in PostgreSQL.
pub(super) async fn all(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let Some(access) = session.activity.clone() else { return Ok(Rows::new()) };
    let all = access.prepared().await?;
    let catalog = &session.context.catalog;
    let databases = catalog.all_databases(&session.database);
    Ok(rows(&all, table, |row, column| match column {
        "transaction" => oid(Some(row.xid)),
        "gid" => text(&row.name),
        "prepared" => Datum::Int(row.prepared),
        "owner" if catalog.access().role(row.owner).is_some() => {
            text(catalog.access().name_of(row.owner))
        }
        "database" => {
            let found = databases.iter().find(|(id, _)| *id == row.database);
            found.map_or(Datum::Null, |(_, name)| text(name))
        }
        _ => Datum::Null,
    }))
}
