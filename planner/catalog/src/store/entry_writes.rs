//! Writes listed objects as [entries](super::entries) while a cluster's format is below 36, and
//! converts the entries afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorate_types::error::SqlResult;

use super::codec::{self, catalog_span, listed_key, object_in, rights_in};
use super::entries::database_of_entry;
use super::snapshot::CatalogSnapshot;
use crate::extensions::Home;
use crate::ids::ObjectId;
use crate::kv::WriteOp;
use crate::listed::{Listed, ListedDef};
use crate::roles::{AccessDef, On};

/// Replaces the writes of definitions that are entries by those of their databases' rows. Without
/// `has_format`, new listed objects become entries too.
///
/// # Errors
/// `XX001` for a malformed definition.
pub fn as_entries(
    catalog: &CatalogSnapshot,
    has_format: bool,
    writes: &mut Vec<WriteOp>,
) -> SqlResult<()> {
    let subject = |write: &WriteOp| object_in(&write.key).or_else(|| rights_in(&write.key));
    let is_new =
        |id, write: &WriteOp| write.key == listed_key(id) && !catalog.listed.contains_key(&id);
    let entry = |write: &WriteOp| {
        subject(write)
            .filter(|id| database_of_entry(*id).is_some() || !has_format && is_new(*id, write))
    };
    let ids = BTreeSet::from_iter(writes.iter().filter_map(entry));
    if ids.is_empty() {
        return Ok(());
    }
    let span = catalog_span();
    let rows = writes.iter().filter(|write| span.contains(&write.key));
    let next = catalog.with_rows(rows.map(|write| (&write.key[..], write.value.as_deref())))?;
    // The new entries of each database whose row is written.
    let mut databases = BTreeMap::<ObjectId, Vec<&ListedDef>>::new();
    for id in &ids {
        if let Some(database) = database_of_entry(*id) {
            databases.entry(database).or_default();
        } else if let Some(def) = next.listed_by_id(*id) {
            let other = def.name.database().map(|name| next.database_id(Some(name)));
            databases.entry(other.unwrap_or(next.home_id)).or_default().push(def);
        }
    }
    writes.retain(|write| subject(write).is_none_or(|id| !ids.contains(&id)));
    for (database, new) in databases {
        let on = On::Database(database);
        let is_dropped = catalog.access.of(on).is_some() && next.access.of(on).is_none();
        if !is_dropped {
            let mut row = next.access.row_of(on).without_entries();
            let all = next.entries_of(database).map(AsRef::as_ref).chain(new);
            all.for_each(|def| row.add_entry(def, next.owner_of_listed(def)));
            let write = codec::put_access(&row)?;
            writes.retain(|earlier| earlier.key != write.key);
            writes.push(write);
        }
    }
    Ok(())
}

/// The writes that give each entry of the whole catalog a row of its own. There are none if the ids
/// are too few.
///
/// # Errors
/// A definition cannot be encoded.
pub fn conversion(whole: &CatalogSnapshot, mut ids: Range<u64>) -> SqlResult<Vec<WriteOp>> {
    // An earlier release may have dropped the schema of an extension.
    let is_left_over = |def: &ListedDef| match def.body {
        Listed::Extension(Home::Schema(id)) => whole.schema_by_id(id).is_none(),
        _ => false,
    };
    let mut writes = Vec::new();
    for database in whole.databases_with_entries() {
        for def in whole.entries_of(database).filter(|def| !is_left_over(def)) {
            let Some(id) = ids.next().map(ObjectId) else { return Ok(Vec::new()) };
            let owner = whole.owner_of_listed(def);
            writes.push(codec::put_listed(&ListedDef { id, ..ListedDef::clone(def) })?);
            writes.push(codec::put_access(&AccessDef::new(On::Object(id), owner))?);
        }
        let row = whole.access.row_of(On::Database(database));
        writes.push(codec::put_access(&row.without_entries())?);
    }
    Ok(writes)
}
