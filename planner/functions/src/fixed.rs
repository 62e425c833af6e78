//! Functions whose answer follows from what Quorate is: most ask about objects that it lacks.

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::binary::to_binary;
use quorate_types::encodings::TextEncoding;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::call::{Arg, Call, Resolved};
use crate::registry::Registry;

/// What `version()` and `server_version` report: the protocol and dialect are PostgreSQL 15's.
pub const SERVER_VERSION: &str = "15.0";

/// PostgreSQL's encodings, in the order of their numbers.
const ENCODINGS: &str = "SQL_ASCII EUC_JP EUC_CN EUC_KR EUC_TW EUC_JIS_2004 UTF8 MULE_INTERNAL \
    LATIN1 LATIN2 LATIN3 LATIN4 LATIN5 LATIN6 LATIN7 LATIN8 LATIN9 LATIN10 WIN1256 WIN1258 WIN866 \
    WIN874 KOI8R WIN1251 WIN1252 ISO_8859_5 ISO_8859_6 ISO_8859_7 ISO_8859_8 WIN1250 WIN1253 \
    WIN1254 WIN1255 WIN1257 KOI8U SJIS BIG5 GBK UHC GB18030 JOHAB SHIFT_JIS_2004";

/// Whether an oid is in the range of PostgreSQL's own objects and those of extensions.
pub fn is_built_in(oid: i64) -> bool {
    (1..100_000).contains(&oid)
}

/// The error of PostgreSQL without `track_commit_timestamp`.
pub fn no_commit_times() -> SqlError {
    let message = "could not get commit timestamp data";
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

/// `pg_column_size`: the size of a value of this type in PostgreSQL, before any compression. For
/// documents and other structured values it is that of their binary form.
fn column_size(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    const HEADER_BYTES: usize = 4;
    let ty = call.types[0];
    let sent = || Ok::<_, SqlError>(to_binary(&v[0], ty)?.map_or(0, |bytes| bytes.len()));
    let bytes = match ty.typlen() {
        fixed @ 1.. => fixed as usize,
        // A stored number has two bytes for its sign and scale instead of eight.
        _ if ty.is_number() => sent()? - 6 + HEADER_BYTES,
        _ => sent()? + HEADER_BYTES,
    };
    Ok(Datum::Int(bytes as i64))
}

pub(crate) fn define(all: &mut Registry) {
    let version = format!("PostgreSQL {SERVER_VERSION} (Quorate {})", env!("CARGO_PKG_VERSION"));
    all.constant("version() text", version.into());
    all.constant("pg_is_in_recovery() bool", Datum::Bool(false));

    all.add("pg_encoding_to_char(int4) name", |_, args| {
        let name = usize::try_from(args[0].int()?)
            .ok()
            .and_then(|number| ENCODINGS.split_whitespace().nth(number));
        Ok(name.unwrap_or_default().to_owned().into())
    });
    all.add("pg_char_to_encoding(text) int4", |_, args| {
        let plain = |name: &str| name.replace(['_', '-'], "").to_ascii_uppercase();
        let given = crate::cast::string(&args[0])?;
        let wanted = plain(TextEncoding::named(given).map_or(given, |known| known.name));
        let number = ENCODINGS.split_whitespace().position(|name| plain(name) == wanted);
        Ok(Datum::Int(number.map_or(-1, |number| number as i64)))
    });
    all.add("oidvectortypes(oidvector) text", |call, args| {
        let oids = crate::arrays::array(&args[0], call.types[0])?.items;
        let name = |oid: &Datum<'_>| {
            oid.int().map(|oid| crate::text::strings::format_type(oid as u32, None))
        };
        Ok(oids.iter().map(name).collect::<Result<Vec<_>, _>>()?.join(", ").into())
    });
    all.constant("pg_tablespace_location(...) text", String::new().into());
    all.constant("pg_statistics_obj_is_visible(...) bool", Datum::Null);
    all.add("pg_is_wal_replay_paused() bool volatile", |_, _| {
        Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "recovery is not in progress",
        ))
    });
    // No transaction id grows old, so nothing has to be frozen.
    all.add("age|mxid_age(xid) int4 stable", |_, _| Ok(Datum::Int(0)));
    all.add("pg_xact_commit_timestamp(xid) timestamptz volatile", |_, _| Err(no_commit_times()));
    // No transaction waits for a safe snapshot, and the queue of notifications has no fixed size.
    all.add("pg_safe_snapshot_blocking_pids(int4) int4[] volatile", |_, _| {
        PgArray::of(Vec::new()).datum(PgType::Int4)
    });
    all.constant("pg_notification_queue_usage() float8", Datum::Float8(0.0));
    let of_any = |_, args: &[Arg]| {
        let [Arg { ty, .. }] = args else { return Ok(None) };
        let ty = if *ty == PgType::Unknown { PgType::Text } else { *ty };
        Ok(Some(Resolved { args: vec![ty], ret: PgType::Int4 }))
    };
    all.rule("pg_column_size stable", of_any, column_size);
    all.constant("pg_jit_available(...) bool", Datum::Bool(false));
    all.constant(
        [
            "pg_collation_actual_version|pg_database_collation_actual_version(...) text",
            "pg_get_statisticsobjdef_expressions(...) text",
            "pg_get_statisticsobjdef(...) text",
            "pg_get_statisticsobjdef_columns(...) text",
        ],
        Datum::Null,
    );
}
