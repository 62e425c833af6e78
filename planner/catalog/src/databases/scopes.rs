//! The catalog of one database. Outside the first database, the names of objects include their
//! database, so that maintenance sees one catalog with all tables. A session sees only the catalog
//! of its database, whose names do not.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::collation::Collated;
use quorate_types::error::SqlResult;
use quorate_types::locale::Locale;
use quorate_types::names::{PUBLIC, QualifiedName, SchemaName};

use super::{DatabaseName, MAIN, missing};
use crate::collations::CollationDef;
use crate::ids::ObjectId;
use crate::kv::WriteOp;
use crate::listed::ListedDef;
use crate::roles::On;
use crate::routines::RoutineDef;
use crate::schemas::SchemaDef;
use crate::sequences::SequenceDef;
use crate::store::codec::{self, Definition};
use crate::store::objects::Object;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::types::TypeDef;
use crate::views::ViewDef;

/// A definition as it is named in a database of the whole catalog.
fn with_database(mut definition: Definition, database: Option<&str>) -> Definition {
    let rename = |name: &mut QualifiedName| *name = name.with_database(database);
    match &mut definition {
        Definition::Table(def) => {
            let mut next = Some(&mut **def);
            while let Some(TableDef { name, indexes, before, .. }) = next {
                indexes.iter_mut().map(|index| &mut index.name).chain([name]).for_each(rename);
                next = before.as_deref_mut();
            }
        }
        Definition::Type(TypeDef { name, .. })
        | Definition::Collation(CollationDef { name, .. })
        | Definition::Sequence(SequenceDef { name, .. })
        | Definition::View(ViewDef { name, .. })
        | Definition::Listed(ListedDef { name, .. })
        | Definition::Routine(RoutineDef { name, .. }) => rename(name),
        Definition::Schema(def) => def.name.database = database.map(str::to_owned),
    }
    definition
}

/// An object of the whole catalog as a database has it; `None` if it is in another database.
fn seen_in(home: &DatabaseName, object: &Object) -> Option<Object> {
    let is_public = matches!(object, Object::Schema(def) if def.name.local == PUBLIC);
    if object.name().database() != home.as_deref() || is_public {
        return None;
    }
    Some(match home {
        Some(_) => with_database(object.definition(), None).into(),
        None => object.clone(),
    })
}

/// Translates the writes of a change in a session's database to the whole catalog.
///
/// # Errors
/// `XX001` for a malformed definition.
pub fn kept_in(home: &DatabaseName, writes: Vec<WriteOp>) -> SqlResult<Vec<WriteOp>> {
    let Some(database) = home else { return Ok(writes) };
    let kept = |write: WriteOp| match codec::definition_in(&write)? {
        Some(definition) => with_database(definition, Some(database)).put(),
        None => Ok(write),
    };
    writes.into_iter().map(kept).collect()
}

impl CatalogSnapshot {
    /// The databases beside the first.
    pub fn databases(&self) -> impl Iterator<Item = &str> {
        let public = self.schemas().filter(|def| def.name.local == PUBLIC);
        public.filter_map(|def| def.name.database.as_deref())
    }

    /// The definitions that the whole catalog has in a database other than the first.
    pub fn definitions_in(&self, database: &str) -> impl Iterator<Item = Definition> {
        let objects =
            self.objects().filter(move |object| object.name().database() == Some(database));
        objects.map(|object| object.definition())
    }

    /// All databases with their ids, the first one first. Their oids are those of the ids.
    /// `current` is what the session calls its own.
    pub fn all_databases<'a>(&'a self, current: &'a str) -> Vec<(ObjectId, &'a str)> {
        let first = (ObjectId(0), if self.home.is_some() { MAIN } else { current });
        let others = self.other_databases.iter().map(|(name, id)| (*id, name.as_str()));
        std::iter::once(first).chain(others).collect()
    }

    /// The database that this catalog belongs to.
    pub fn home(&self) -> &DatabaseName {
        &self.home
    }

    /// Extracts the catalog of one database from the whole. It is empty if the database does not
    /// exist.
    pub fn of(self: &Arc<Self>, home: &DatabaseName) -> Arc<Self> {
        if self.qualified_schemas.is_empty() && home.is_none() {
            return Arc::clone(self);
        }
        if let Some(known) = self.seen_from.lock().get(home) {
            return Arc::clone(known);
        }
        let mut seen = Self::default();
        let mut objects = self.objects().filter_map(|object| seen_in(home, &object));
        if let Err(error) = objects.try_for_each(|object| seen.insert(object)) {
            tracing::error!(%error, "the catalog of a database");
            seen = Self::default();
        }
        seen.home.clone_from(home);
        seen.home_id = self.database_id(home.as_deref());
        seen.locales = self.database_locales();
        let seen = self.completed(seen, self.named_databases());
        self.seen_from.lock().insert(home.clone(), Arc::clone(&seen));
        seen
    }

    fn named_databases(&self) -> Arc<[(String, ObjectId)]> {
        let database = |def: &Arc<SchemaDef>| {
            Some((def.name.database.clone().filter(|_| def.name.local == PUBLIC)?, def.id))
        };
        self.schemas().filter_map(database).collect()
    }

    fn database_locales(&self) -> Arc<BTreeMap<ObjectId, Locale>> {
        Arc::new(self.schemas().filter_map(|def| Some((def.id, def.locale.clone()?))).collect())
    }

    /// The locale of a database; `None` stands for `C.UTF-8`.
    pub fn locale_of(&self, database: ObjectId) -> Option<&Locale> {
        self.locales.get(&database).or_else(|| self.schemas.get(&database)?.locale.as_ref())
    }

    /// The locale of this catalog's database.
    pub fn locale(&self) -> Option<&Locale> {
        self.locales.get(&self.home_id)
    }

    /// The collation of this catalog's database; `None` if it orders texts by their bytes.
    pub fn default_order(&self) -> Option<Collated> {
        self.locale().and_then(Locale::language_order)
    }

    /// A catalog without objects, of the same database.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let mut empty = Self::default();
        empty.access = Arc::clone(self.access());
        empty.home_id = self.home_id;
        empty.locales = Arc::clone(&self.locales);
        empty
    }

    /// Gives the catalog of a database what all databases share.
    fn completed(&self, mut seen: Self, databases: Arc<[(String, ObjectId)]>) -> Arc<Self> {
        (seen.version, seen.access) = (self.version, self.access.clone());
        (seen.other_databases, seen.seen_from) = (databases, Arc::default());
        Arc::new(seen)
    }

    /// Applies a change of the whole catalog to the catalogs of the databases that were asked for.
    pub(crate) fn update_databases(
        &mut self,
        removed: &[Object],
        added: &[Object],
    ) -> SqlResult<()> {
        let mut all = self.seen_from.lock().clone();
        let has_schemas =
            removed.iter().chain(added).any(|object| matches!(object, Object::Schema(_)));
        let databases = (has_schemas && !all.is_empty()).then(|| self.named_databases());
        let locales = databases.as_ref().map(|_| self.database_locales());
        if let Some(databases) = &databases {
            let ids: std::collections::HashMap<_, _> = databases.iter().cloned().collect();
            all.retain(|home, seen| {
                home.as_deref().is_none_or(|name| ids.get(name) == Some(&seen.home_id))
            });
        }
        for (home, seen) in &mut all {
            let mut next = Self::clone(seen);
            removed
                .iter()
                .filter_map(|object| seen_in(home, object))
                .for_each(|object| next.remove(&object));
            added
                .iter()
                .filter_map(|object| seen_in(home, object))
                .try_for_each(|object| next.insert(object))?;
            next.locales = locales.clone().unwrap_or(next.locales);
            let databases = databases.as_ref().unwrap_or(&seen.other_databases).clone();
            *seen = self.completed(next, databases);
        }
        self.seen_from = Arc::new(Mutex::new(all));
        Ok(())
    }

    /// The id of a database: that of its schema `public`.
    pub fn database_id(&self, name: Option<&str>) -> ObjectId {
        if let Some((_, id)) = self.other_databases.iter().find(|(known, _)| Some(&**known) == name)
        {
            return *id;
        }
        let public = name.map(|name| SchemaName::in_database(Some(name), PUBLIC));
        let found = public.and_then(|public| self.schemas().find(|def| def.name == public));
        found.map_or(ObjectId(0), |def| def.id)
    }

    /// A database as the object of privileges and settings.
    ///
    /// # Errors
    /// `3D000`
    pub fn database_named(&self, name: &str) -> SqlResult<On> {
        match self.database_id(Some(name)) {
            ObjectId(0) if name != MAIN && name != "postgres" => Err(missing(name)),
            id => Ok(On::Database(id)),
        }
    }

    /// The catalog that an object of the whole one is seen in, and its name there.
    pub fn beside(self: &Arc<Self>, name: &QualifiedName) -> (Arc<Self>, QualifiedName) {
        let home = name.database().map(Arc::from);
        (self.of(&home), name.without_database())
    }

    /// The catalog of the database that contains a table.
    pub fn around(self: &Arc<Self>, table: ObjectId) -> Arc<Self> {
        match self.table_by_id(table) {
            Some(def) => self.beside(&def.name).0,
            None => Arc::clone(self),
        }
    }
}
