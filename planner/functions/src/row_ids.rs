//! The functions with which the binder makes and compares values of `ctid`.

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::simple::row_id::RowId;

use crate::arrays::array;
use crate::registry::{Code, Registry};

/// The `ctid` of a key and a version.
pub const CTID: &str = "pg_ctid";
/// A value without its version.
pub const KEY: &str = "pg_tid_key";
/// False if two values have different versions. One without a version agrees with all. The second
/// argument may be an array, one of whose values must agree.
pub const VERSIONS_AGREE: &str = "pg_tid_versions_agree";
/// The `ctid` that the session has sent as a page and an offset. Other values stay as they are.
pub const NUMBERED: &str = "pg_numbered_tid";

fn row_id<'v>(value: &'v Datum<'_>) -> SqlResult<RowId<'v>> {
    Ok(RowId::of(value.bytes()?))
}

fn agree(first: &Datum<'_>, second: &Datum<'_>) -> SqlResult<bool> {
    Ok(match [row_id(first)?, row_id(second)?] {
        [RowId::Version(_, first), RowId::Version(_, second)] => first == second,
        _ => true,
    })
}

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_ctid(tid, xid) tid", |_, v| {
        let version = v[1].bytes()?.try_into().map_err(|_| SqlError::internal("a broken xid"))?;
        Ok(RowId::Version(v[0].bytes()?, u32::from_be_bytes(version)).bytes().into())
    });
    all.add("pg_tid_key(tid) tid", |_, v| Ok(row_id(&v[0])?.without_version().bytes().into()));
    all.add("pg_tid_versions_agree(tid, tid) bool", |_, v| agree(&v[0], &v[1]).map(Datum::Bool));
    all.add("pg_tid_versions_agree(tid, tid[]) bool", |call, v| {
        let mut others = array(&v[1], call.types[1])?.items.into_iter();
        let agrees = others.try_fold(false, |found, other| {
            Ok::<_, SqlError>(found || other.is_null() || agree(&v[0], &other)?)
        });
        agrees.map(Datum::Bool)
    });
    all.define("pg_numbered_tid(tid) tid stable", None, &Code::Session);
}
