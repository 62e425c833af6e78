//! Reads the listed objects that formats before 36 store as entries in the row of their database.
//!
//! A catalog has each entry as a definition with an owner, like any other, under an id that no row
//! has. So only this module and [`super::entry_writes`] know the difference.

use std::sync::Arc;

use quorate_types::error::SqlResult;
use quorate_types::names::{PUBLIC, QualifiedName};

use super::codec::RowChange;
use super::objects::Object;
use super::snapshot::CatalogSnapshot;
use crate::extensions::Extension;
use crate::ids::ObjectId;
use crate::listed::entry::{Entry, ExtensionEntry};
use crate::listed::{Listed, ListedDef};
use crate::roles::defaults::id_of;
use crate::roles::{AccessDef, On};
use crate::schemas::PG_CATALOG;

/// The id of an entry has this bit, the id of its database, and its place in the row.
const MARK: u64 = 1 << 60;

const PLACE_BITS: u32 = 24;

/// The database in whose row a definition is an entry; `None` if it is no entry.
pub fn database_of_entry(id: ObjectId) -> Option<ObjectId> {
    (MARK..2 * MARK).contains(&id.0).then(|| ObjectId((id.0 - MARK) >> PLACE_BITS))
}

fn ids_in(database: ObjectId) -> impl Iterator<Item = ObjectId> {
    (MARK + (database.0 << PLACE_BITS)..).map(ObjectId)
}

impl AccessDef {
    pub(crate) fn has_entries(&self) -> bool {
        !self.listed.is_empty() || !self.extensions.is_empty()
    }

    /// The entries of a database as definitions, each with its owner.
    pub(crate) fn entries(
        &self,
        database: Option<&str>,
        is_role: impl Fn(ObjectId) -> bool,
    ) -> Vec<(ListedDef, AccessDef)> {
        let extensions = self.extensions.iter().filter_map(|entry| {
            let ExtensionEntry { name, home, owner, comment } = entry.clone();
            let oid = Extension::named(&name)?.oid();
            let name = QualifiedName::new(PG_CATALOG, &name);
            Some(Entry { oid, name, owner, comment, body: Listed::Extension(home) })
        });
        let definition = |(Entry { oid, name, owner, comment, body }, id)| {
            let owner = owner.filter(|role| is_role(*role)).unwrap_or(self.owner);
            let def = ListedDef { id, oid, name: name.with_database(database), comment, body };
            (def, AccessDef::new(On::Object(id), owner))
        };
        let all = self.listed.iter().cloned().chain(extensions);
        all.zip(ids_in(id_of(self.on))).map(definition).collect()
    }

    /// The row without entries.
    #[must_use]
    pub(crate) fn without_entries(&self) -> Self {
        Self { listed: Vec::new(), extensions: Vec::new(), ..self.clone() }
    }

    pub(crate) fn add_entry(&mut self, def: &ListedDef, owner: ObjectId) {
        let ListedDef { id: _, oid, name, comment, body } = def.clone();
        let owner = Some(owner);
        if let Listed::Extension(home) = body {
            let name = name.local().to_owned();
            self.extensions.push(ExtensionEntry { name, home, owner, comment });
        } else {
            self.listed.push(Entry { oid, name: name.without_database(), owner, comment, body });
        }
    }
}

impl CatalogSnapshot {
    /// The ids of the databases that have entries.
    pub fn databases_with_entries(&self) -> impl Iterator<Item = ObjectId> {
        self.access.databases().filter(|row| row.has_entries()).map(|row| id_of(row.on))
    }

    /// The definitions that are entries in the row of a database.
    pub(super) fn entries_of(&self, database: ObjectId) -> impl Iterator<Item = &Arc<ListedDef>> {
        let first = ids_in(database).next().unwrap_or_default();
        let following = self.listed.range(first..).map(|(_, def)| def);
        following.take_while(move |def| database_of_entry(def.id) == Some(database))
    }

    /// The databases whose entries must be read anew after a change.
    pub(super) fn entries_changed_by(&self, change: &RowChange) -> Vec<ObjectId> {
        fn entries(row: &AccessDef) -> Option<impl PartialEq> {
            row.has_entries().then_some((row.owner, &row.listed, &row.extensions))
        }
        match change {
            RowChange::Rights(on @ On::Database(id), new) => {
                let old = self.access.of(*on).and_then(|row| entries(row));
                Vec::from_iter((old != new.as_ref().and_then(entries)).then_some(*id))
            }
            // The database is renamed or dropped.
            RowChange::Object(Some(Object::Schema(old)), _) if old.name.local == PUBLIC => {
                vec![old.id]
            }
            // An earlier release drops a role that owns entries.
            RowChange::Role(_, None) => self.databases_with_entries().collect(),
            _ => Vec::new(),
        }
    }

    /// Removes the definitions of a database's entries, and returns them.
    pub(super) fn remove_entries(&mut self, database: ObjectId) -> Vec<Object> {
        let removed = Vec::from_iter(self.entries_of(database).cloned().map(Object::Listed));
        for object in &removed {
            self.remove(object);
            Arc::make_mut(&mut self.access).set_rights(On::Object(object.id()), None);
        }
        removed
    }

    /// Adds the definitions of a database's entries, and returns them.
    pub(super) fn add_entries(&mut self, database: ObjectId) -> SqlResult<Vec<Object>> {
        let name = self.schemas.get(&database).and_then(|public| public.name.database.as_deref());
        let row = self.access.of(On::Database(database));
        let row = row.filter(|_| name.is_some() || database == self.home_id);
        let all = row.map(|row| row.entries(name, |role| self.access.role(role).is_some()));
        let mut added = Vec::new();
        for (def, rights) in all.unwrap_or_default() {
            let object = Object::Listed(Arc::new(def));
            if self.obstacle_to(&object).is_none() {
                self.insert(object.clone())?;
                Arc::make_mut(&mut self.access).set_rights(rights.on, Some(rights));
                added.push(object);
            }
        }
        Ok(added)
    }
}
