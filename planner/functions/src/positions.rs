//! Arithmetic on `pg_lsn`, a position in the stream of changes.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::system::position_of;
use quorate_types::text::{from_text, to_text};

use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_sub|pg_wal_lsn_diff(pg_lsn, pg_lsn) numeric", |_, v| {
        from_text(&(position(&v[0])? - position(&v[1])?).to_string(), PgType::Numeric(None))
    });
    all.add("pg_add|pg_sub(pg_lsn, numeric) pg_lsn", |call, v| {
        let bytes = to_text(&v[1], call.types[1])?.unwrap_or_default();
        let bytes = bytes.split('.').next().and_then(|whole| whole.parse::<i128>().ok());
        let start = position(&v[0])?;
        let sign = if call.name == "pg_add" { 1 } else { -1 };
        let moved = bytes.and_then(|bytes| start.checked_add(bytes.checked_mul(sign)?));
        match moved.and_then(|moved| u64::try_from(moved).ok()) {
            Some(moved) => Ok(moved.to_be_bytes().to_vec().into()),
            None => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "pg_lsn out of range")),
        }
    });
    // No node is a standby.
    all.constant("pg_last_wal_receive_lsn|pg_last_wal_replay_lsn() pg_lsn", Datum::Null);
    all.constant("pg_last_xact_replay_timestamp() timestamptz", Datum::Null);
}

fn position(value: &Datum<'_>) -> SqlResult<i128> {
    Ok(position_of(value.bytes()?)?.into())
}
