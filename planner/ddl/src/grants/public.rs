//! The rights on the schema `public` when it is dropped or created again. It has no definition that
//! they would come and go with: a marker says that it is missing.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::roles::grants::first_grants;
use quorate_catalog::roles::{AccessDef, On, Rights, Scope, Sort};
use quorate_catalog::schemas::lookup::NO_PUBLIC;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::SqlResult;

/// Forgets the rights if a change drops the schema, and gives it to its maker if one creates it.
pub(super) fn settle(
    catalog: &CatalogSnapshot,
    maker: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let on = On::Public(id_of(catalog.database()));
    if let Some(marker) = catalog.schema(NO_PUBLIC) {
        let key = codec::schema_key(marker.id);
        if change.writes.iter().any(|write| write.key == key && write.value.is_none()) {
            let grants = catalog.default_grants(maker, Sort::Schema, None);
            let grants =
                grants.or_else(|| Some(first_grants(maker, Sort::Schema, Rights::default())));
            let row = AccessDef { was_given: true, grants, ..AccessDef::new(on, maker) };
            change.writes.push(codec::put_access(&row)?);
        }
        return Ok(());
    }
    if !adds_marker(catalog, change)? {
        return Ok(());
    }
    change.writes.push(WriteOp::delete(codec::access_key(on)));
    // The change may have written the same row.
    let mut database = after(catalog, change)?.access().row_of(catalog.database());
    if database.defaults.iter().any(|entry| entry.scope == Scope::Public) {
        database.defaults.retain(|entry| entry.scope != Scope::Public);
        change.writes.push(codec::put_access(&database)?);
    }
    Ok(())
}

fn adds_marker(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<bool> {
    let is_schema = |write: &&WriteOp| {
        codec::object_in(&write.key).is_some_and(|id| write.key == codec::schema_key(id))
    };
    for write in change.writes.iter().filter(is_schema) {
        // A marker with a database is that of another one, which is copied or renamed.
        if let Some(Definition::Schema(def)) = codec::definition_in(write)?
            && def.name.local == NO_PUBLIC
            && def.name.database.is_none()
            && catalog.kept_schemas().all(|known| known.id != def.id)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
