//! Subscriptions in `pg_catalog`.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_bind::tree::SystemTable;
use quorate_catalog::ObjectId;
use quorate_catalog::roles::{FIRST, On, role_oid};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::text::from_text;

use super::replication::lsn;
use super::{Rows, SessionValues, oid, rows, text};
use crate::infoschema::texts;

/// A subscription, as the views show it.
#[derive(Debug, Clone)]
pub struct SubscriptionRow {
    /// The id.
    pub id: ObjectId,
    /// The database.
    pub database: ObjectId,
    /// The name.
    pub name: String,
    /// The owner.
    pub owner: ObjectId,
    /// The publisher's address, without the password.
    pub connection: String,
    /// The publications.
    pub publications: Vec<String>,
    /// The publisher's slot.
    pub slot: Option<String>,
    /// Whether it is enabled.
    pub is_enabled: bool,
    /// `disable_on_error`
    pub disables_on_error: bool,
    /// The commit position of a transaction to skip.
    pub skip: Option<u64>,
    /// A number for the running worker, and when it last reported, in microseconds since 1970.
    pub worker: Option<(i32, i64)>,
    /// The position before which all transactions are applied.
    pub position: u64,
    /// The number of errors while applying changes.
    pub apply_errors: u64,
    /// The number of errors while copying tables.
    pub copy_errors: u64,
    /// The tables, each with the letter of its state and the position of its copy.
    pub tables: Vec<(SubscribedTable, &'static str, Option<u64>)>,
}

/// The name of a table, which counts only if its id is not known.
pub type SubscribedTable = (QualifiedName, Option<ObjectId>);

/// A session's access to the subscriptions.
pub trait SubscriptionAccess: fmt::Debug + Send + Sync {
    /// The subscriptions of all databases.
    fn subscription_rows(self: Arc<Self>) -> BoxFuture<'static, SqlResult<Vec<SubscriptionRow>>>;
}

async fn all(session: &SessionValues) -> SqlResult<Vec<SubscriptionRow>> {
    match session.subscriptions.clone() {
        Some(access) => access.subscription_rows().await,
        None => Ok(Vec::new()),
    }
}

/// A letter as a value of the type of a column.
fn letter(table: &SystemTable, column: &str, letter: &str) -> Datum<'static> {
    let ty = table.columns.iter().find(|(name, _)| name == column).map(|(_, ty)| *ty);
    ty.and_then(|ty| from_text(letter, ty).ok()).unwrap_or(Datum::Null)
}

/// The rows of `pg_subscription`.
pub(super) async fn definitions(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let access = session.context.catalog.access();
    Ok(rows(&all(session).await?, table, |row, column| match column {
        "oid" => oid(Some(row.id.oid())),
        "subdbid" => oid(Some(row.database.oid())),
        "subskiplsn" => lsn(row.skip.unwrap_or(0)),
        "subname" => text(&row.name),
        "subowner" => oid(Some(role_oid(access.role(row.owner).map_or(FIRST, |role| role.id)))),
        "subenabled" => Datum::Bool(row.is_enabled),
        "subbinary" | "substream" => Datum::Bool(false),
        "subtwophasestate" => letter(table, column, "d"),
        "subdisableonerr" => Datum::Bool(row.disables_on_error),
        "subconninfo" if access.is_superuser(session.context.role) => text(&row.connection),
        "subslotname" => row.slot.as_deref().map_or(Datum::Null, text),
        "subsynccommit" => text("off"),
        "subpublications" => texts(row.publications.iter().cloned()),
        _ => Datum::Null,
    }))
}

/// The rows of `pg_subscription_rel`.
pub(super) async fn tables(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let catalog = &session.context.catalog;
    let mut found = Vec::new();
    for row in all(session).await? {
        let is_here = catalog.database() == On::Database(row.database);
        for ((name, id), state, position) in row.tables.into_iter().filter(|_| is_here) {
            let table = id.map_or_else(|| catalog.table(&name), |id| catalog.table_by_id(id));
            found.extend(table.map(|def| (row.id, def.id, state, position)));
        }
    }
    Ok(rows(&found, table, |(subscription, relation, state, position), column| match column {
        "srsubid" => oid(Some(subscription.oid())),
        "srrelid" => oid(Some(relation.oid())),
        "srsubstate" => letter(table, column, state),
        _ => position.map_or(Datum::Null, lsn),
    }))
}

/// The rows of `pg_stat_subscription` or `pg_stat_subscription_stats`.
pub(super) async fn workers(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let count = |count: u64| Datum::Int(count.try_into().unwrap_or(i64::MAX));
    Ok(rows(&all(session).await?, table, |row, column| match (column, row.worker) {
        ("subid", _) => oid(Some(row.id.oid())),
        ("subname", _) => text(&row.name),
        ("apply_error_count", _) => count(row.apply_errors),
        ("sync_error_count", _) => count(row.copy_errors),
        ("pid", Some((number, _))) => Datum::Int(number.into()),
        ("received_lsn" | "latest_end_lsn", Some(_)) => lsn(row.position),
        (
            "last_msg_send_time" | "last_msg_receipt_time" | "latest_end_time",
            Some((_, seen_us)),
        ) => Datum::Int(seen_us),
        _ => Datum::Null,
    }))
}
