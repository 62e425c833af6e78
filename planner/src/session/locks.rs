//! `pg_locks`

use quorate_bind::tree::SystemTable;
use quorate_catalog::ObjectId;
use quorate_catalog::store::impact::is_object;
use quorate_functions::advisory::AdvisoryKey;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::activity::oid_of;
use super::coverage::Coverage;
use super::{Rows, SessionValues, oid, rows, text};

/// What a lock is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Locked {
    /// A table, or some of its rows.
    Relation(ObjectId),
    /// Another object of the catalog, or a name.
    Object(ObjectId),
    /// The row of a table that a session waits for.
    Tuple(ObjectId),
    /// An advisory lock.
    Advisory(AdvisoryKey),
}

/// The owner of a lock.
#[derive(Debug, Clone, Copy)]
pub enum Holder {
    /// The session with this process id.
    Session(i32),
    /// The prepared transaction with this `xid`.
    Prepared(u32),
    /// A session of a node that does not answer.
    Unreachable,
}

/// A lock that is held or waited for.
#[derive(Debug, Clone)]
pub struct LockRow {
    /// The owner.
    pub holder: Holder,
    /// The owner's database.
    pub database: String,
    /// What the lock is on.
    pub on: Locked,
    /// PostgreSQL's name of the mode.
    pub mode: &'static str,
    /// When the wait began, in microseconds since 1970; `None` if the lock is held.
    pub waits_since: Option<i64>,
}

/// `classid`, `objid` and `objsubid` of an advisory lock.
fn numbers(key: AdvisoryKey) -> [u32; 3] {
    match key {
        AdvisoryKey::One(key) => [(key >> 32) as u32, key as u32, 1],
        AdvisoryKey::Two(first, second) => [first.cast_unsigned(), second.cast_unsigned(), 2],
    }
}

/// The rows of `pg_locks`. Every role sees all of them, as in PostgreSQL.
pub(super) async fn all(session: &SessionValues, table: &SystemTable) -> SqlResult<Rows> {
    let Some(access) = session.activity.clone() else { return Ok(Rows::new()) };
    let coverage = Coverage::of(session);
    let locks = coverage.accept(access.locks(coverage).await, session.notices.as_deref())?;
    Ok(rows(&locks, table, |row, column| match (column, row.on) {
        ("locktype", Locked::Relation(_)) => text("relation"),
        ("locktype", Locked::Object(_)) => text("object"),
        ("objid", Locked::Object(id)) => oid(is_object(id).then(|| id.oid())),
        ("locktype", Locked::Tuple(_)) => text("tuple"),
        ("locktype", Locked::Advisory(_)) => text("advisory"),
        ("database", _) => oid_of(session, "", &row.database, column),
        ("relation", Locked::Relation(id) | Locked::Tuple(id)) => oid(Some(id.oid())),
        ("classid", Locked::Advisory(key)) => oid(Some(numbers(key)[0])),
        ("objid", Locked::Advisory(key)) => oid(Some(numbers(key)[1])),
        ("objsubid", Locked::Advisory(key)) => oid(Some(numbers(key)[2])),
        ("virtualtransaction", _) => match row.holder {
            Holder::Session(pid) => format!("{pid}/0").into(),
            Holder::Prepared(xid) => format!("-1/{xid}").into(),
            Holder::Unreachable => text("-1/0"),
        },
        ("pid", _) if let Holder::Session(pid) = row.holder => Datum::Int(pid.into()),
        ("mode", _) => text(row.mode),
        ("granted", _) => Datum::Bool(row.waits_since.is_none()),
        ("fastpath", _) => Datum::Bool(false),
        ("waitstart", _) => row.waits_since.map_or(Datum::Null, Datum::Int),
        _ => Datum::Null,
    }))
}
