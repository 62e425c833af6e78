//! The functions and views of logical replication.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_bind::tree::SystemTable;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::listed::publications::Identity;
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::roles::privileges::lacks;
use quorate_catalog::stream_records::StreamRecord;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_functions::call::Call;
use quorate_functions::replication::Function;
use quorate_rows::write::row_ids::row_id;
use quorate_rows::{Reply, Run, Session as _};
use quorate_types::array::{PgArray, element_of};
use quorate_types::datetime::Interval;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::object_ids;
use quorate_types::simple::system::position_of;
use quorate_types::{FormatSettings, PgType, Simple};

use super::activity::is_shown;
use super::{Rows, SessionValues, oid, oid_of, record, rows, text, text_of};
use crate::infoschema::publications::sent_columns;

/// The options of an output plugin, each with its value.
pub type PluginOptions = Vec<(String, Option<String>)>;

/// A call of `pg_logical_slot_get_changes` or its kin.
#[derive(Debug, Clone)]
pub struct ChangesCall {
    /// The slot's name.
    pub slot: String,
    /// No transaction after this position is returned.
    pub upto: Option<u64>,
    /// The result ends with the transaction in which it reaches so many messages.
    pub count: Option<usize>,
    /// The options of the slot's plugin.
    pub options: PluginOptions,
    /// The transaction with whose commit the slot moves past the changes; `None` to peek.
    pub consumer: Option<Arc<dyn KvTxn>>,
    /// The caller's transaction, which may have consumed changes already.
    pub reader: Arc<dyn KvTxn>,
    /// The caller takes bytes that are no text.
    pub is_binary: bool,
    /// How values are written.
    pub style: FormatSettings,
}

/// A message of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotChange {
    /// The position.
    pub position: u64,
    /// The number of its transaction.
    pub xid: u32,
    /// The content.
    pub data: Bytes,
}

/// The session that has a slot.
#[derive(Debug, Clone, Default)]
pub struct SlotUser {
    /// The process id.
    pub pid: i32,
    /// The role that has logged in.
    pub role: String,
    /// `application_name`
    pub application: String,
    /// The client's address.
    pub address: Option<std::net::SocketAddr>,
    /// When the stream began, in microseconds since 1970; `None` if the session does not stream.
    pub started_us: Option<i64>,
    /// When the client last reported.
    pub replied_us: Option<i64>,
    /// The positions that were sent, and that the client has written, flushed and applied. Each
    /// has its age in microseconds.
    pub positions: [Option<(u64, i64)>; 4],
}

/// A slot, as the views show it.
#[derive(Debug, Clone)]
pub struct SlotRow {
    /// The name.
    pub name: String,
    /// The output plugin.
    pub plugin: String,
    /// The database.
    pub database: ObjectId,
    /// Whether it ends with its session.
    pub is_temporary: bool,
    /// The position from which changes are kept.
    pub confirmed: u64,
    /// How far that is behind, in microseconds.
    pub lag_us: i64,
    /// Whether its changes have been given up.
    pub is_lost: bool,
    /// The session that has it.
    pub user: Option<SlotUser>,
}

/// A session's access to the replication slots.
pub trait SlotAccess: fmt::Debug + Send + Sync {
    /// Creates a slot, and returns its first position.
    fn create(
        self: Arc<Self>,
        name: String,
        plugin: String,
        is_temporary: bool,
    ) -> BoxFuture<'static, SqlResult<u64>>;

    /// Drops a slot.
    fn remove(self: Arc<Self>, name: String) -> BoxFuture<'static, SqlResult<()>>;

    /// Moves a slot forward, and returns its position.
    fn advance(self: Arc<Self>, name: String, to: u64) -> BoxFuture<'static, SqlResult<u64>>;

    /// The changes that a slot has.
    fn changes(
        self: Arc<Self>,
        call: ChangesCall,
    ) -> BoxFuture<'static, SqlResult<Vec<SlotChange>>>;

    /// Commits a record in a transaction, or by itself. Returns the present position.
    fn emit(
        self: Arc<Self>,
        record: quorate_catalog::kv::WriteOp,
        txn: Option<Arc<dyn KvTxn>>,
    ) -> BoxFuture<'static, SqlResult<u64>>;

    /// The slots of the cluster.
    fn all(self: Arc<Self>) -> BoxFuture<'static, SqlResult<Vec<SlotRow>>>;
}

/// Checks that a role may use slots, and so read every published row.
///
/// # Errors
/// `42501`
pub fn check_replicates(catalog: &CatalogSnapshot, role: ObjectId, what: &str) -> SqlResult<()> {
    let access = catalog.access();
    match access.is_superuser(role) || access.role(role).is_some_and(|def| def.can.replication) {
        true => Ok(()),
        false => lacks(&format!("must be superuser or replication role to {what}")),
    }
}

pub(super) fn lsn(position: u64) -> Datum<'static> {
    position.to_be_bytes().to_vec().into()
}

/// An array of records, as the result of a function that returns a set.
fn records<const N: usize>(
    ty: PgType,
    all: impl Iterator<Item = SqlResult<[Datum<'static>; N]>>,
) -> SqlResult<Datum<'static>> {
    let element = element_of(ty).unwrap_or(ty);
    let items = all.map(|fields| record(element, &fields?)).collect::<SqlResult<_>>()?;
    PgArray::of(items).datum(element)
}

fn publication_tables(
    catalog: &CatalogSnapshot,
    name: &str,
    ty: PgType,
) -> SqlResult<Datum<'static>> {
    let all = catalog.publication(name)?.tables(catalog).map(|published| {
        let table = published.shown_as;
        let numbers = sent_columns(&published).map(|column| table.column_number(column));
        let numbers = PgArray::vector(numbers.map(|number| Datum::Int(number.into())).collect());
        let numbers = published.columns.map(|_| numbers.datum(PgType::Int2)).transpose()?;
        let filter = published.filter.map_or(Datum::Null, text);
        Ok([oid(Some(table.id.oid())), numbers.unwrap_or(Datum::Null), filter])
    });
    records(ty, all)
}

fn identity_index(catalog: &CatalogSnapshot, relation: &Datum<'_>) -> Option<u32> {
    let table = catalog.table_by_id(ObjectId::of_oid(oid_of(relation)?)?)?;
    match table.identity()? {
        Identity::Key(index) => Some(table.index_oid(index)),
        Identity::Full => None,
    }
}

fn plugin_options(call: &Call<'_>, args: &[Datum<'_>]) -> SqlResult<PluginOptions> {
    let invalid = |message| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let words = match (args, call.types.last()) {
        ([array @ Datum::Bytes(_)], Some(PgType::Array(_))) => {
            PgArray::from_bytes(array.bytes()?, PgType::Text)?.items
        }
        _ => args.iter().map(|arg| quorate_types::keyenc::owned(arg.borrowed())).collect(),
    };
    if words.iter().any(Datum::is_null) {
        return Err(invalid("array must not contain nulls"));
    }
    let (pairs, []) = words.as_chunks() else {
        return Err(invalid("array must have even number of elements"));
    };
    let pair = |[name, value]: &[Datum<'_>; 2]| {
        (text_of(name).to_owned(), Some(text_of(value).to_owned()))
    };
    Ok(pairs.iter().map(pair).collect())
}

fn changes_call(
    (session, run): (&SessionValues, &Run),
    call: &Call<'_>,
    args: &[Datum<'_>],
    function: Function,
) -> SqlResult<ChangesCall> {
    if args[0].is_null() {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "slot name must not be null"));
    }
    let count = args[2].int().ok().and_then(|count| usize::try_from(count).ok());
    Ok(ChangesCall {
        slot: text_of(&args[0]).to_owned(),
        upto: args[1].bytes().ok().map(position_of).transpose()?.filter(|upto| *upto > 0),
        count: count.filter(|count| *count > 0),
        options: plugin_options(call, &args[3..])?,
        consumer: matches!(function, Function::Changes { consumes: true, .. })
            .then(|| run.txn.clone()),
        reader: run.txn.live(),
        is_binary: matches!(function, Function::Changes { is_binary: true, .. }),
        style: session.style,
    })
}

fn emit_message(session: &SessionValues, run: &Run, args: &[Datum<'_>]) -> SqlResult<Reply> {
    let is_transactional = args[0] == Datum::Bool(true);
    let is_read_only = session.setting("transaction_read_only").is_some_and(|value| value == "on");
    if is_transactional && is_read_only {
        let message = "cannot execute pg_logical_emit_message() in a read-only transaction";
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    let [prefix, content] = [args[1].bytes()?, args[2].bytes()?].map(Bytes::copy_from_slice);
    let database = id_of(session.context.catalog.database());
    let message = StreamRecord::Message { is_transactional, prefix, content };
    let write = message.put(database, row_id(session.clock_us()).bytes()?);
    let emitted = access(session)?.emit(write, is_transactional.then(|| run.txn.clone()));
    Ok(Reply::Later(Box::pin(async { emitted.await.map(lsn) })))
}

fn access(session: &SessionValues) -> SqlResult<Arc<dyn SlotAccess>> {
    session.slots.clone().ok_or_else(|| SqlError::unsupported("logical replication here"))
}

pub(super) fn call(
    (session, run): (&SessionValues, &Run),
    function: Function,
    call: &Call<'_>,
    args: &[Datum<'_>],
) -> SqlResult<Reply> {
    let catalog = &session.context.catalog;
    let name = text_of(&args[0]).to_owned();
    let ty = call.ret;
    let slots = || {
        check_replicates(catalog, session.context.role, "use replication slots")?;
        access(session)
    };
    session.check_is_own()?;
    Ok(Reply::Later(match function {
        Function::PublicationTables => {
            return publication_tables(catalog, &name, ty).map(Reply::Ready);
        }
        Function::IdentityIndex => return Ok(Reply::Ready(oid(identity_index(catalog, &args[0])))),
        Function::EmitMessage => return emit_message(session, run, args),
        Function::CreateSlot => {
            let is_set = |place: usize| args.get(place) == Some(&Datum::Bool(true));
            if is_set(3) {
                return Err(SqlError::unsupported("two-phase decoding"));
            }
            let created = slots()?.create(name.clone(), text_of(&args[1]).to_owned(), is_set(2));
            Box::pin(async move { record(ty, &[name.into(), lsn(created.await?)]) })
        }
        Function::DropSlot => {
            let dropped = slots()?.remove(name);
            Box::pin(async { dropped.await.map(|()| text("")) })
        }
        Function::AdvanceSlot => {
            let advanced = slots()?.advance(name.clone(), position_of(args[1].bytes()?)?);
            Box::pin(async move { record(ty, &[name.into(), lsn(advanced.await?)]) })
        }
        Function::Changes { .. } => {
            let found = slots()?.changes(changes_call((session, run), call, args, function)?);
            let fields = |SlotChange { position, xid, data }| {
                Ok([lsn(position), object_ids::bytes_of(xid).into(), Vec::from(data).into()])
            };
            Box::pin(async move { records(ty, found.await?.into_iter().map(fields)) })
        }
    }))
}

async fn all_slots(session: &SessionValues) -> SqlResult<Vec<SlotRow>> {
    match session.slots.clone() {
        Some(slots) => slots.all().await,
        None => Ok(Vec::new()),
    }
}

/// The rows of `pg_replication_slots`.
pub(super) async fn slots(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let databases = session.context.catalog.all_databases(&session.database);
    Ok(rows(&all_slots(session).await?, table, |slot, column| match column {
        "slot_name" => text(&slot.name),
        "plugin" => text(&slot.plugin),
        "slot_type" => text("logical"),
        "datoid" => oid(Some(slot.database.oid())),
        "database" => {
            let found = databases.iter().find(|(id, _)| *id == slot.database);
            found.map_or(Datum::Null, |(_, name)| text(name))
        }
        "temporary" => Datum::Bool(slot.is_temporary),
        "active" => Datum::Bool(slot.user.is_some()),
        "active_pid" => slot.user.as_ref().map_or(Datum::Null, |user| Datum::Int(user.pid.into())),
        // Debezium waits until a slot has one.
        "catalog_xmin" => object_ids::bytes_of(3).into(),
        "restart_lsn" if !slot.is_lost => lsn(slot.confirmed),
        "confirmed_flush_lsn" => lsn(slot.confirmed),
        "wal_status" => text(if slot.is_lost { "lost" } else { "reserved" }),
        "two_phase" => Datum::Bool(false),
        _ => Datum::Null,
    }))
}

/// The rows of `pg_stat_replication`.
pub(super) async fn senders(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    /// A stream that is further behind is catching up.
    const STREAMING_LAG_US: i64 = 5_000_000;
    let users = all_slots(session).await?.into_iter().filter_map(|slot| slot.user);
    let users = Vec::from_iter(users.filter(|user| user.started_us.is_some()));
    let access = session.context.catalog.access();
    Ok(rows(&users, table, |user, column| {
        let stage =
            ["sent", "write", "flush", "replay"].iter().position(|of| column.starts_with(of));
        let position = stage.and_then(|stage| user.positions[stage]);
        match column {
            "pid" => Datum::Int(user.pid.into()),
            "usesysid" => oid(access.role_named(&user.role).map(|role| role.oid())),
            "usename" => text(&user.role),
            "application_name" => text(&user.application),
            _ if !is_shown(session, &user.role) => Datum::Null,
            "client_addr" => user.address.map_or(Datum::Null, |address| {
                let inet = PgType::Simple(Simple::Inet);
                quorate_types::text::from_text(&address.ip().to_string(), inet)
                    .unwrap_or(Datum::Null)
            }),
            "client_port" => user.address.map_or(Datum::Null, |of| Datum::Int(of.port().into())),
            "backend_start" => user.started_us.map_or(Datum::Null, Datum::Int),
            "reply_time" => user.replied_us.map_or(Datum::Null, Datum::Int),
            "state" => match user.positions[0] {
                Some((_, age_us)) if age_us < STREAMING_LAG_US => text("streaming"),
                _ => text("catchup"),
            },
            "sync_priority" => Datum::Int(0),
            "sync_state" => text("async"),
            _ if column.ends_with("_lsn") => position.map_or(Datum::Null, |(at, _)| lsn(at)),
            _ => position.map_or(Datum::Null, |(_, micros)| {
                Datum::Interval(Interval { months: 0, days: 0, micros })
            }),
        }
    }))
}
