//! Ids of transactions, and snapshots. Each function has a name with `xid8` and one with `int8`.

use quorate_types::PgType;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::transactions::{Snapshot, bytes_of, id_of};
use quorate_types::watchdog::Reported as _;

use crate::names::ROWS_OF;
use crate::registry::{Code, Registry};

/// What a function asks of the statement's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// The id, which is assigned if there is none.
    Id,
    /// The id, if the transaction has one or has written.
    IdIfAssigned,
    /// The snapshot.
    Snapshot,
    /// The name by which other transactions can read the same snapshot.
    Export,
    /// The outcome of another transaction.
    Status,
}

impl Question {
    /// The question of a function.
    pub fn of(name: &str) -> Option<Self> {
        Some(match name {
            "pg_current_xact_id" | "txid_current" => Self::Id,
            "pg_current_xact_id_if_assigned" | "txid_current_if_assigned" => Self::IdIfAssigned,
            "pg_current_snapshot" | "txid_current_snapshot" => Self::Snapshot,
            "pg_export_snapshot" => Self::Export,
            "pg_xact_status" | "txid_status" => Self::Status,
            _ => return None,
        })
    }
}

/// An id as a value of `xid8` or `int8`.
pub fn value_of(id: u64, ty: PgType) -> SqlResult<Datum<'static>> {
    if ty != PgType::Int8 {
        return Ok(bytes_of(id).into());
    }
    let too_large = |_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range");
    i64::try_from(id).map(Datum::Int).map_err(too_large)
}

/// The id in a value of `xid8` or `int8`.
pub fn id_in(value: &Datum<'_>) -> SqlResult<u64> {
    match value {
        Datum::Int(id) => Ok(id.cast_unsigned()),
        _ => id_of(value.bytes()?),
    }
}

/// The name of the snapshot at a timestamp. It has the form of PostgreSQL's.
pub fn snapshot_name(timestamp: u64) -> String {
    format!("{:08X}-{:08X}-1", timestamp >> 32, timestamp & u64::from(u32::MAX))
}

/// The timestamp in a [`snapshot_name`].
pub fn snapshot_timestamp(name: &str) -> SqlResult<u64> {
    let digits = name.strip_suffix("-1").unwrap_or_default().replace('-', "");
    let timestamp = u64::from_str_radix(&digits, 16).ok();
    timestamp.filter(|timestamp| snapshot_name(*timestamp) == name).ok_or_else(|| {
        let message = format!("invalid snapshot identifier: \"{name}\"");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

fn snapshot(value: &Datum<'_>) -> SqlResult<Snapshot> {
    Snapshot::from_bytes(value.bytes()?)
}

pub(crate) fn define(all: &mut Registry) {
    let of_session = [
        "pg_current_xact_id|pg_current_xact_id_if_assigned() xid8 stable",
        "txid_current|txid_current_if_assigned() int8 stable",
        "pg_current_snapshot() pg_snapshot stable",
        "txid_current_snapshot() txid_snapshot stable",
        "pg_export_snapshot() text volatile",
        "pg_xact_status(xid8) text volatile",
        "txid_status(int8) text volatile",
    ];
    all.define(of_session, None, &Code::Session);
    for (prefix, id) in [("pg", "xid8"), ("txid", "int8")] {
        let ty = format!("{prefix}_snapshot");
        all.add(format!("{ty}_xmin({ty}) {id}"), |call, v| {
            value_of(snapshot(&v[0])?.xmin, call.ret)
        });
        all.add(format!("{ty}_xmax({ty}) {id}"), |call, v| {
            value_of(snapshot(&v[0])?.xmax, call.ret)
        });
        all.add(format!("{ROWS_OF}{ty}_xip({ty}) {id}[]"), |call, v| {
            let element = element_of(call.ret).unwrap_or(call.ret);
            let open = snapshot(&v[0])?.open.into_iter().reported().map(|id| value_of(id, element));
            PgArray::of(open.collect::<SqlResult<_>>()?).datum(element)
        });
        all.add(format!("{prefix}_visible_in_snapshot({id}, {ty}) bool"), |_, v| {
            Ok(Datum::Bool(snapshot(&v[1])?.has_ended(id_in(&v[0])?)))
        });
    }
}
