//! Applies a change to a catalog snapshot.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_types::error::SqlResult;

use crate::change::{CatalogChange, Work};
use crate::codec::{
    catalog_span, decode_catalog, put_access, put_role, put_routine, put_schema, put_sequence,
    put_system, put_table, put_type, put_version, put_view,
};
use crate::kv::WriteOp;
use crate::operations::DdlOp;
use crate::snapshot::CatalogSnapshot;

/// The catalog after a change of it.
pub fn after(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<CatalogSnapshot> {
    let mut rows: BTreeMap<Bytes, Bytes> = BTreeMap::new();
    let mut put = |write: WriteOp| match write.value {
        Some(value) => drop(rows.insert(write.key, value)),
        None => drop(rows.remove(&write.key)),
    };
    put(put_version(catalog.version()));
    put(put_system(&catalog.access().system)?);
    for table in catalog.tables() {
        put(put_table(table)?);
    }
    for def in catalog.types() {
        put(put_type(def)?);
    }
    for def in catalog.sequences() {
        put(put_sequence(def)?);
    }
    for view in catalog.views() {
        put(put_view(view)?);
    }
    for def in catalog.routines() {
        put(put_routine(def)?);
    }
    for def in catalog.kept_schemas() {
        put(put_schema(def)?);
    }
    for role in catalog.access().roles() {
        put(put_role(role)?);
    }
    for def in catalog.access().objects() {
        put(put_access(def)?);
    }
    let own = catalog_span();
    let writes = change.writes.iter().filter(|write| own.contains(&write.key));
    writes.cloned().for_each(put);
    decode_catalog(rows.iter().map(|(key, value)| (key.as_ref(), value.as_ref())))
}

/// The catalog as it will be when pending work is complete.
///
/// # Errors
/// The change is no longer under way.
pub fn finished(
    catalog: &CatalogSnapshot,
    work: Work,
    now: Timestamp,
) -> SqlResult<CatalogSnapshot> {
    let change = DdlOp::Finish(work).apply(catalog, &mut || 0, now)?;
    after(catalog, &change)
}
