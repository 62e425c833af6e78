//! The catalog of one database. Objects of other databases than the first are stored under full
//! names that include their database, so that maintenance sees one catalog with all tables. A
//! session sees only the catalog of its database, without these prefixes.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::error::SqlResult;
use quorate_types::full_name::{
    self, IN_DATABASE, PUBLIC, database_of, in_database, schema_in_database,
};

use super::{DATABASE_OID, DatabaseName, MAIN, missing};
use crate::ids::ObjectId;
use crate::kv::WriteOp;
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

/// The first `pg_database.oid` of other databases.
const FIRST_OTHER_OID: u32 = 16_001;

/// Renames a definition and the named objects within it.
fn renamed(definition: Definition, name: &dyn Fn(&str) -> String) -> Definition {
    fn table(mut def: TableDef, name: &dyn Fn(&str) -> String) -> TableDef {
        def.name = name(&def.name);
        def.indexes.iter_mut().for_each(|index| index.name = name(&index.name));
        def.before = def.before.map(|before| Box::new(table(*before, name)));
        def
    }
    match definition {
        Definition::Table(def) => Definition::Table(Box::new(table(*def, name))),
        Definition::Type(def) => Definition::Type(TypeDef { name: name(&def.name), ..def }),
        Definition::Sequence(def) => {
            Definition::Sequence(SequenceDef { name: name(&def.name), ..def })
        }
        Definition::View(def) => Definition::View(ViewDef { name: name(&def.name), ..def }),
        Definition::Routine(def) => {
            Definition::Routine(RoutineDef { name: name(&def.name), ..def })
        }
        Definition::Schema(def) => {
            // A schema's name is not an object name, so map the name of a dummy object in it.
            let named = name(&full_name::in_schema(&def.name, "s"));
            Definition::Schema(SchemaDef { name: full_name::parts(&named).0.to_owned(), ..def })
        }
    }
}

/// An object of the whole catalog as a database has it; `None` if it is in another database.
fn seen_in(home: &DatabaseName, object: &Object) -> Option<Object> {
    let schema = match object {
        Object::Table(def) => full_name::parts(&def.name).0,
        Object::Type(def) => full_name::parts(&def.name).0,
        Object::Sequence(def) => full_name::parts(&def.name).0,
        Object::View(def) => full_name::parts(&def.name).0,
        Object::Routine(def) => full_name::parts(&def.name).0,
        Object::Schema(def) => &def.name,
    };
    if database_of(schema) != home.as_deref() {
        return None;
    }
    let definition = match object {
        Object::Schema(def) => {
            let name = full_name::schema_without_database(schema).to_owned();
            let def = (name != PUBLIC).then(|| SchemaDef { name, ..SchemaDef::clone(def) })?;
            return Some(Object::Schema(Arc::new(def)));
        }
        _ if home.is_none() => return Some(object.clone()),
        Object::Table(def) => Definition::Table(Box::new(TableDef::clone(def))),
        Object::Type(def) => Definition::Type(TypeDef::clone(def)),
        Object::Sequence(def) => Definition::Sequence(SequenceDef::clone(def)),
        Object::View(def) => Definition::View(ViewDef::clone(def)),
        Object::Routine(def) => Definition::Routine(RoutineDef::clone(def)),
    };
    Some(match renamed(definition, &full_name::without_database) {
        Definition::Table(def) => Object::Table(Arc::from(def)),
        Definition::Type(def) => Object::Type(Arc::new(def)),
        Definition::Sequence(def) => Object::Sequence(Arc::new(def)),
        Definition::View(def) => Object::View(Arc::new(def)),
        Definition::Schema(def) => Object::Schema(Arc::new(def)),
        Definition::Routine(def) => Object::Routine(Arc::new(def)),
    })
}

/// Translates the writes of a change in a session's database to the whole catalog.
///
/// # Errors
/// `XX001` for a malformed definition.
pub fn kept_in(home: &DatabaseName, writes: Vec<WriteOp>) -> SqlResult<Vec<WriteOp>> {
    let Some(database) = home else { return Ok(writes) };
    let kept = |write: WriteOp| match codec::definition_in(&write)? {
        Some(definition) => renamed(definition, &|name| in_database(database, name)).put(),
        None => Ok(write),
    };
    writes.into_iter().map(kept).collect()
}

impl CatalogSnapshot {
    /// The databases beside the first.
    pub fn databases(&self) -> impl Iterator<Item = &str> {
        let schemas = self.schemas().filter_map(|def| def.name.split_once(IN_DATABASE));
        schemas.filter(|(_, schema)| *schema == PUBLIC).map(|(database, _)| database)
    }

    /// All databases with their oids, beginning with one's own.
    pub fn numbered_databases<'a>(&'a self, own: &'a str) -> Vec<(u32, &'a str)> {
        let others = self.other_databases.iter().map(|(name, _)| name.as_str());
        let first = self.home.is_some().then_some(MAIN);
        let others = others.chain(first).filter(|name| *name != own);
        let others = (FIRST_OTHER_OID..).zip(others);
        std::iter::once((DATABASE_OID, own)).chain(others).collect()
    }

    /// The database that this catalog belongs to.
    pub fn home(&self) -> &DatabaseName {
        &self.home
    }

    /// Extracts the catalog of one database from the whole. It is empty if the database does not
    /// exist.
    pub fn of(self: &Arc<Self>, home: &DatabaseName) -> Arc<Self> {
        let mixed = self.kept_schemas().any(|def| database_of(&def.name).is_some());
        if !mixed && home.is_none() {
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
        let seen = self.completed(seen, self.named_databases());
        self.seen_from.lock().insert(home.clone(), Arc::clone(&seen));
        seen
    }

    fn named_databases(&self) -> Arc<[(String, ObjectId)]> {
        let database = |def: &Arc<SchemaDef>| {
            let (database, schema) = def.name.split_once(IN_DATABASE)?;
            (schema == PUBLIC).then(|| (database.to_owned(), def.id))
        };
        self.schemas().filter_map(database).collect()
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
        let has_schemas = removed.iter().chain(added).any(|it| matches!(it, Object::Schema(_)));
        let databases = (has_schemas && !all.is_empty()).then(|| self.named_databases());
        if let Some(databases) = &databases {
            let ids: std::collections::HashMap<_, _> = databases.iter().cloned().collect();
            all.retain(|home, seen| {
                home.as_deref().is_none_or(|it| ids.get(it) == Some(&seen.home_id))
            });
        }
        for (home, seen) in &mut all {
            let mut next = Self::clone(seen);
            removed.iter().filter_map(|it| seen_in(home, it)).for_each(|it| next.remove(&it));
            added.iter().filter_map(|it| seen_in(home, it)).try_for_each(|it| next.insert(it))?;
            let databases = databases.as_ref().unwrap_or(&seen.other_databases).clone();
            *seen = self.completed(next, databases);
        }
        self.seen_from = Arc::new(Mutex::new(all));
        Ok(())
    }

    /// The id of a database: that of its schema `public`.
    pub fn database_id(&self, name: Option<&str>) -> ObjectId {
        if let Some((_, id)) = self.other_databases.iter().find(|(own, _)| Some(&**own) == name) {
            return *id;
        }
        let public = name.map(|name| schema_in_database(name, PUBLIC));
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
    pub fn beside(self: &Arc<Self>, name: &str) -> (Arc<Self>, String) {
        let home = database_of(full_name::parts(name).0).map(Arc::from);
        (self.of(&home), full_name::without_database(name))
    }

    /// The catalog of the database that contains a table.
    pub fn around(self: &Arc<Self>, table: ObjectId) -> Arc<Self> {
        match self.table_by_id(table) {
            Some(def) => self.beside(&def.name).0,
            None => Arc::clone(self),
        }
    }
}
