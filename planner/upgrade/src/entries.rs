//! Gives rows of their own to the listed objects that formats before 36 store as entries in the row
//! of their database.

use quorate_catalog::extensions::{Extension, Home};
use quorate_catalog::listed::{Listed, ListedDef};
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::roles::{AccessDef, On};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The id of an entry has this bit, the id of its database, and its place in the row. So every
/// reader finds the same id, and the allocator never gives it to another object.
const MARK: u64 = 1 << 60;

const PLACE_BITS: u32 = 24;

/// A text search object, an event trigger or a publication.
#[derive(Deserialize)]
struct Entry {
    oid: u32,
    name: QualifiedName,
    /// The database's owner stands in for a role that is missing.
    owner: Option<ObjectId>,
    comment: Option<String>,
    body: Listed,
}

/// An extension.
#[derive(Deserialize)]
struct ExtensionEntry {
    name: String,
    home: Home,
    owner: Option<ObjectId>,
    comment: Option<String>,
}

/// The items of a field that the catalog keeps without reading it. One that is damaged is left out,
/// with a warning.
pub(crate) fn decoded<T: DeserializeOwned>(items: &[Value], change: &mut CatalogChange) -> Vec<T> {
    let mut all = Vec::new();
    for item in items {
        match T::deserialize(item) {
            Ok(item) => all.push(item),
            Err(error) => {
                let notice = crate::warning(format!("a damaged definition is left out: {error}"));
                change.notices.push(notice.with_detail(item.to_string()));
            }
        }
    }
    all
}

pub(crate) fn are_in(row: &AccessDef) -> bool {
    !row.listed.is_empty() || !row.extensions.is_empty()
}

fn entries_in(whole: &CatalogSnapshot, row: &AccessDef, change: &mut CatalogChange) -> Vec<Entry> {
    let mut entries = decoded(&row.listed, change);
    for ExtensionEntry { name, home, owner, comment } in decoded(&row.extensions, change) {
        // An earlier release may have dropped the schema of an extension.
        let is_left_over = matches!(home, Home::Schema(id) if whole.schema_by_id(id).is_none());
        if let Some(extension) = Extension::named(&name).filter(|_| !is_left_over) {
            let name = QualifiedName::new(PG_CATALOG, &name);
            let body = Listed::Extension(home);
            entries.push(Entry { oid: extension.oid(), name, owner, comment, body });
        }
    }
    entries
}

/// Converts the entries of all databases. One whose name a row has already is left out.
pub(crate) fn give_rows(whole: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
    for row in whole.access().objects().filter(|row| are_in(row)) {
        let emptied =
            AccessDef { listed: Vec::new(), extensions: Vec::new(), ..AccessDef::clone(row) };
        change.writes.push(codec::put_access(&emptied)?);
        let home = id_of(row.on);
        let database = whole.schema_by_id(home).and_then(|public| public.name.database.as_deref());
        if database.is_none() && home != ObjectId(0) {
            continue;
        }
        let ids = (MARK + (home.0 << PLACE_BITS)..).map(ObjectId);
        let mut names = Vec::new();
        for (entry, id) in entries_in(whole, row, change).into_iter().zip(ids) {
            let Entry { oid, name, owner, comment, body } = entry;
            let def = ListedDef { id, oid, name: name.with_database(database), comment, body };
            let name = (def.kind(), def.name.clone());
            if whole.listed_named(def.kind(), &def.name).is_none() && !names.contains(&name) {
                let owner = owner.filter(|role| whole.access().role(*role).is_some());
                let rights = AccessDef::new(On::Object(id), owner.unwrap_or(row.owner));
                change.writes.extend([codec::put_listed(&def)?, codec::put_access(&rights)?]);
                names.push(name);
            }
        }
    }
    Ok(())
}
