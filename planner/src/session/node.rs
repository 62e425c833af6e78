//! Functions that ask the node or the connection: its clock, its addresses, the size of a relation.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use quorate_catalog::kv::Span;
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::roles::predefined::READ_ALL_STATS;
use quorate_catalog::roles::{On, Rights, Sort, denied};
use quorate_catalog::{CatalogSnapshot, IndexId, TableDef};
use quorate_functions::session::{CLOCK, DATABASE_SIZE};
use quorate_rows::{Reply, Session as _};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use quorate_types::{PgType, Simple};

use super::{SessionValues, oid_of, text_of};

/// The node that runs a session.
pub trait NodeAccess: fmt::Debug + Send + Sync {
    /// The time in microseconds since 1970.
    fn now_us(&self) -> i64;

    /// The bytes that one replica stores for some spans of keys.
    fn bytes_in(self: Arc<Self>, spans: Vec<Span>) -> BoxFuture<'static, SqlResult<u64>>;

    /// A position in the stream of changes that follows every commit which has been acknowledged.
    fn stream_position(self: Arc<Self>) -> BoxFuture<'static, u64>;
}

/// The role and the place in which a `SHOW` command runs.
#[derive(Debug)]
pub struct Asker {
    /// The name of the current role.
    pub role: String,
    /// The session's database.
    pub database: String,
    /// The value for `search_path`.
    pub search_path: String,
}

/// Runs the `SHOW` commands that queries use as tables.
pub trait ReportAccess: fmt::Debug + Send + Sync {
    /// The rows of a command.
    fn report(
        self: Arc<Self>,
        asker: Asker,
        command: String,
    ) -> BoxFuture<'static, SqlResult<Vec<Vec<Datum<'static>>>>>;
}

pub(super) async fn report(session: &SessionValues, command: &str) -> SqlResult<super::Rows> {
    let reports = session.reports.clone().ok_or_else(|| SqlError::unsupported("SHOW here"))?;
    let (catalog, path) = session.names();
    let schemas = path.iter().map(|schema| format!("\"{}\"", schema.replace('"', "\"\"")));
    let asker = Asker {
        role: catalog.access().name_of(session.context.role).to_owned(),
        database: session.database.clone(),
        search_path: schemas.collect::<Vec<_>>().join(", "),
    };
    reports.report(asker, command.to_owned()).await
}

/// The two ends of a connection; `None` for a session without one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Addresses {
    /// The client's.
    pub client: Option<SocketAddr>,
    /// The node's.
    pub server: Option<SocketAddr>,
}

pub(super) fn call(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> SqlResult<Reply> {
    let address =
        if name.contains("client") { session.addresses.client } else { session.addresses.server };
    Ok(Reply::Ready(match (name, address) {
        (CLOCK, _) => Datum::Int(session.clock_us()),
        _ if !args.is_empty() => return size(session, name, &args[0]),
        (_, None) => Datum::Null,
        (_, Some(address)) if name.ends_with("port") => Datum::Int(address.port().into()),
        (_, Some(address)) => from_text(&address.ip().to_string(), PgType::Simple(Simple::Inet))?,
    }))
}

fn size(session: &SessionValues, name: &str, of: &Datum<'_>) -> SqlResult<Reply> {
    let catalog = session.names().0;
    let spans = match (name, oid_of(of)) {
        (DATABASE_SIZE, _) => spans_of_database(session, of)?,
        (_, oid) => oid.and_then(|oid| spans_of_relation(catalog, name, oid)),
    };
    let Some(spans) = spans else { return Ok(Reply::Ready(Datum::Null)) };
    let node = session.node.clone().ok_or_else(|| SqlError::unsupported("a size here"))?;
    Ok(Reply::Later(
        node.bytes_in(spans)
            .map_ok(|bytes| Datum::Int(i64::try_from(bytes).unwrap_or(i64::MAX)))
            .boxed(),
    ))
}

/// The keys of a database; `None` for an oid that none has.
fn spans_of_database(session: &SessionValues, of: &Datum<'_>) -> SqlResult<Option<Vec<Span>>> {
    let catalog = session.names().0;
    let role = session.context.role;
    let wanted = match oid_of(of) {
        Some(oid) => oid,
        None if text_of(of) == session.database => id_of(catalog.database()).oid(),
        None => id_of(catalog.database_named(text_of(of))?).oid(),
    };
    let mut all = catalog.all_databases(&session.database).into_iter();
    let Some((id, name)) = all.find(|(id, _)| id.oid() == wanted) else { return Ok(None) };
    let access = catalog.access();
    if On::Database(id) != catalog.database()
        && !access.rights(role, On::Database(id), Sort::Database).has(Rights::CONNECT)
        && !access.has_rights_of(role, READ_ALL_STATS)
    {
        return Err(denied("database", name));
    }
    let spans = |catalog: Arc<CatalogSnapshot>| {
        catalog.tables().flat_map(|table| spans_of(table, |_| true)).collect()
    };
    Ok(session.catalog_of(id, name).map(spans))
}

/// The keys that a function counts. The rows are the entries of the primary key, which therefore
/// has no size of its own.
fn spans_of_relation(catalog: &CatalogSnapshot, name: &str, oid: u32) -> Option<Vec<Span>> {
    let counts = |index: IndexId| match name {
        "pg_total_relation_size" => true,
        "pg_indexes_size" => index != IndexId::PRIMARY,
        _ => index == IndexId::PRIMARY,
    };
    let owners = catalog.owners_of(oid);
    let stored = owners.into_iter().filter_map(|id| catalog.table_by_id(id)).find_map(|table| {
        match table.indexes.iter().find(|index| table.index_oid(index) == oid) {
            Some(index) => Some(spans_of(table, |id| {
                id == index.id && id != IndexId::PRIMARY && counts(IndexId::PRIMARY)
            })),
            None => (table.id.oid() == oid).then(|| spans_of(table, counts)),
        }
    });
    stored.or_else(|| catalog.relation_name(oid).map(|_| Vec::new()))
}

fn spans_of(table: &TableDef, counts: impl Fn(IndexId) -> bool) -> Vec<Span> {
    let indexes = table.indexes.iter().filter(|index| counts(index.id));
    indexes.flat_map(|index| table.index_spans(index.id)).collect()
}
