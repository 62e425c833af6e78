//! All definitions at one version.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::RowType;
use quorate_types::enums::name_domain;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::locale::Locale;
use quorate_types::names::{QualifiedName, SchemaName};
use quorate_types::simple::composite::RowDef;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::kept_placement::KeptPlacement;
use super::lookups::{Lookup, depend_on_all, note};
use super::objects::{Link, Object};
use crate::collations::CollationDef;
use crate::databases::DatabaseName;
use crate::ids::{IndexId, ObjectId};
use crate::indexes::{IndexDef, IndexState};
use crate::listed::{ListedDef, ListedKind};
use crate::roles::{Access, BuiltInGrants, On};
use crate::routines::RoutineDef;
use crate::schemas::SchemaDef;
use crate::sequences::SequenceDef;
use crate::tables::TableDef;
use crate::types::TypeDef;
use crate::views::ViewDef;

type ById<T> = RedBlackTreeMapSync<ObjectId, Arc<T>>;

type ByName<T> = HashTrieMapSync<QualifiedName, T>;

/// The catalog at one version. Its maps are persistent, so a clone costs nothing, and a change of
/// the clone costs the same in a large catalog as in a small one.
///
/// # Invariants
///
/// * No two tables or indexes share a name.
/// * Every table keeps the invariants of [`TableDef`].
/// * The maps of names and links describe exactly the objects of the catalog.
#[derive(Debug, Clone, Default)]
pub struct CatalogSnapshot {
    pub(crate) version: u64,
    pub(super) level: Option<u32>,
    /// A sum of hashes of the tables' storage parameters, which change without raising the version.
    parameters: u64,
    tables: ById<TableDef>,
    /// The ids of tables, views and sequences by name.
    pub(crate) names: ByName<ObjectId>,
    index_names: ByName<ObjectId>,
    storage: RedBlackTreeMapSync<ObjectId, ObjectId>,
    types: ById<TypeDef>,
    type_names: ByName<ObjectId>,
    pub(crate) collations: ById<CollationDef>,
    pub(crate) collation_names: ByName<ObjectId>,
    pub(crate) sequences: ById<SequenceDef>,
    pub(crate) views: ById<ViewDef>,
    pub(crate) schemas: ById<SchemaDef>,
    /// The schemas whose names have a database.
    pub(crate) qualified_schemas: RedBlackTreeSetSync<ObjectId>,
    /// The ids of schemas by their stored names.
    schema_names: HashTrieMapSync<String, ObjectId>,
    routines: ById<RoutineDef>,
    /// The ids of the routines of each name, in order.
    overloads: ByName<Vec<ObjectId>>,
    pub(super) listed: ById<ListedDef>,
    listed_names: HashTrieMapSync<(ListedKind, QualifiedName), ObjectId>,
    links: RedBlackTreeSetSync<(Link, ObjectId)>,
    /// By the id of their storage.
    pub(super) kept_placements: ById<KeptPlacement>,
    /// Roles, and what they may do; the same from every database.
    pub(crate) access: Arc<Access>,
    /// The database that this catalog belongs to.
    pub(crate) home: DatabaseName,
    /// The id of the `home` database; 0 for the first.
    pub(crate) home_id: ObjectId,
    /// The databases beside the first with their ids, where this is the catalog of one.
    pub other_databases: Arc<[(String, ObjectId)]>,
    /// The locales of the databases that have one, where this is the catalog of a database.
    pub(crate) locales: Arc<BTreeMap<ObjectId, Locale>>,
    /// The catalogs of databases that were asked for.
    pub(crate) seen_from: Arc<Mutex<BTreeMap<DatabaseName, Arc<CatalogSnapshot>>>>,
}

fn parameters_of(table: &TableDef) -> u64 {
    let mut hasher = DefaultHasher::new();
    let TableDef { id, gc_window_s, replicas, constraints, places, .. } = table;
    (id, gc_window_s, replicas, constraints, places).hash(&mut hasher);
    hasher.finish()
}

/// The table's storage, and the one that it has until an alteration is complete.
fn storages_of(table: &TableDef) -> impl Iterator<Item = ObjectId> {
    let all = table.before.iter().map(|before| before.storage_id).chain([table.storage_id]);
    all.filter(|_| table.damage.is_none())
}

/// Looks up an object, and records the question.
pub(crate) fn by_id<T>(objects: &ById<T>, id: ObjectId) -> Option<&Arc<T>> {
    note(|| Lookup::Object(id));
    objects.get(&id)
}

/// Looks up a name, and records the question.
pub(crate) fn by_name<'a, T>(names: &'a ByName<T>, name: &QualifiedName) -> Option<&'a T> {
    note(|| Lookup::Name(name.to_owned()));
    names.get(name)
}

/// All objects of a kind. A computation that lists them depends on the whole catalog.
pub(crate) fn all<T>(objects: &ById<T>) -> impl Iterator<Item = &Arc<T>> {
    depend_on_all();
    objects.values()
}

fn add_name(names: &mut ByName<ObjectId>, name: &QualifiedName, id: ObjectId) -> SqlResult<()> {
    if names.contains_key(name) {
        return Err(SqlError::corrupt(format!("the catalog is damaged: the name {name} twice")));
    }
    names.insert_mut(name.to_owned(), id);
    Ok(())
}

impl CatalogSnapshot {
    /// What keeps an object out of the catalog: another one has its name or its storage.
    pub(crate) fn obstacle_to(&self, object: &Object) -> Option<String> {
        let is_taken = match object {
            Object::Table(def) => {
                if storages_of(def).any(|storage| self.storage.contains_key(&storage)) {
                    return Some(String::from("another table has its storage"));
                }
                self.names.contains_key(&def.name)
                    || def.indexes.iter().any(|index| self.index_names.contains_key(&index.name))
            }
            Object::Sequence(_) | Object::View(_) => self.names.contains_key(&object.name()),
            Object::Type(def) => self.type_names.contains_key(&def.name),
            Object::Collation(def) => self.collation_names.contains_key(&def.name),
            Object::Listed(def) => self.listed_names.contains_key(&(def.kind(), def.name.clone())),
            Object::Schema(_) | Object::Routine(_) => false,
        };
        is_taken.then(|| String::from("another object has its name"))
    }

    /// Adds an object that the catalog does not have; `XX001` if its name is taken.
    pub(crate) fn insert(&mut self, object: Object) -> SqlResult<()> {
        let id = object.id();
        object.links().into_iter().for_each(|link| self.links.insert_mut((link, id)));
        match object {
            Object::Table(def) => {
                add_name(&mut self.names, &def.name, id)?;
                for index in &def.indexes {
                    add_name(&mut self.index_names, &index.name, id)?;
                }
                storages_of(&def).for_each(|storage| self.storage.insert_mut(storage, id));
                self.parameters = self.parameters.wrapping_add(parameters_of(&def));
                self.tables.insert_mut(id, def);
            }
            Object::Type(def) => {
                add_name(&mut self.type_names, &def.name, id)?;
                if def.domain().is_some() {
                    name_domain(id.oid(), &def.name.without_database());
                }
                self.types.insert_mut(id, def);
            }
            Object::Collation(def) => {
                add_name(&mut self.collation_names, &def.name, id)?;
                self.collations.insert_mut(id, def);
            }
            Object::Sequence(def) => {
                add_name(&mut self.names, &def.name, id)?;
                self.sequences.insert_mut(id, def);
            }
            Object::View(def) => {
                add_name(&mut self.names, &def.name, id)?;
                self.views.insert_mut(id, def);
            }
            Object::Schema(def) => {
                self.schema_names.insert_mut(def.name.stored(), id);
                match def.name.database.as_deref() {
                    Some(_) => self.qualified_schemas.insert_mut(id),
                    None => _ = self.qualified_schemas.remove_mut(&id),
                }
                self.schemas.insert_mut(id, def);
            }
            Object::Routine(def) => {
                let mut ids = self.overloads.get(&def.name).cloned().unwrap_or_default();
                ids.insert(ids.partition_point(|other| *other < id), id);
                self.overloads.insert_mut(def.name.clone(), ids);
                self.routines.insert_mut(id, def);
            }
            Object::Listed(def) => {
                self.listed_names.insert_mut((def.kind(), def.name.clone()), id);
                self.listed.insert_mut(id, def);
            }
        }
        Ok(())
    }

    /// Removes an object that the catalog has.
    pub(crate) fn remove(&mut self, object: &Object) {
        let id = object.id();
        object.links().into_iter().for_each(|link| _ = self.links.remove_mut(&(link, id)));
        match object {
            Object::Table(def) => {
                self.names.remove_mut(&def.name);
                def.indexes.iter().for_each(|index| _ = self.index_names.remove_mut(&index.name));
                storages_of(def).for_each(|storage| _ = self.storage.remove_mut(&storage));
                self.parameters = self.parameters.wrapping_sub(parameters_of(def));
                self.tables.remove_mut(&id);
            }
            Object::Type(def) => {
                self.type_names.remove_mut(&def.name);
                self.types.remove_mut(&id);
            }
            Object::Collation(def) => {
                self.collation_names.remove_mut(&def.name);
                self.collations.remove_mut(&id);
            }
            Object::Sequence(def) => {
                self.names.remove_mut(&def.name);
                self.sequences.remove_mut(&id);
            }
            Object::View(def) => {
                self.names.remove_mut(&def.name);
                self.views.remove_mut(&id);
            }
            Object::Schema(def) => {
                self.schema_names.remove_mut(&def.name.stored());
                self.qualified_schemas.remove_mut(&id);
                self.schemas.remove_mut(&id);
            }
            Object::Routine(def) => {
                let mut ids = self.overloads.get(&def.name).cloned().unwrap_or_default();
                ids.retain(|other| *other != id);
                match ids.is_empty() {
                    true => _ = self.overloads.remove_mut(&def.name),
                    false => self.overloads.insert_mut(def.name.clone(), ids),
                }
                self.routines.remove_mut(&id);
            }
            Object::Listed(def) => {
                self.listed_names.remove_mut(&(def.kind(), def.name.clone()));
                self.listed.remove_mut(&id);
            }
        }
    }

    /// All objects.
    pub(crate) fn objects(&self) -> impl Iterator<Item = Object> {
        (self.tables.values().cloned().map(Object::Table))
            .chain(self.types.values().cloned().map(Object::Type))
            .chain(self.collations.values().cloned().map(Object::Collation))
            .chain(self.sequences.values().cloned().map(Object::Sequence))
            .chain(self.views.values().cloned().map(Object::View))
            .chain(self.schemas.values().cloned().map(Object::Schema))
            .chain(self.routines.values().cloned().map(Object::Routine))
            .chain(self.listed.values().cloned().map(Object::Listed))
    }

    /// Whether another catalog gives the same answer to a question.
    pub(super) fn answers_like(&self, other: &Self, lookup: &Lookup) -> bool {
        match lookup {
            Lookup::All => self.stamp() == other.stamp(),
            Lookup::Object(id) => {
                self.tables.get(id) == other.tables.get(id)
                    && self.types.get(id) == other.types.get(id)
                    && self.collations.get(id) == other.collations.get(id)
                    && self.sequences.get(id) == other.sequences.get(id)
                    && self.views.get(id) == other.views.get(id)
                    && self.schemas.get(id) == other.schemas.get(id)
                    && self.routines.get(id) == other.routines.get(id)
                    && self.listed.get(id) == other.listed.get(id)
            }
            Lookup::Name(name) => {
                self.names.get(name) == other.names.get(name)
                    && self.index_names.get(name) == other.index_names.get(name)
                    && self.type_names.get(name) == other.type_names.get(name)
                    && self.collation_names.get(name) == other.collation_names.get(name)
                    && self.overloads.get(name) == other.overloads.get(name)
            }
            Lookup::Schema(name) => self.schema_names.get(name) == other.schema_names.get(name),
            Lookup::Linked(link) => self.linked(*link).eq(other.linked(*link)),
            Lookup::AnyRoutine => self.has_routines() == other.has_routines(),
            Lookup::Listed => self.listed.values().eq(other.listed.values()),
            Lookup::BuiltInGrants => self.built_in_grants() == other.built_in_grants(),
        }
    }

    /// The listed objects, by id. In the whole catalog they are of all databases.
    pub fn all_listed(&self) -> impl Iterator<Item = &ListedDef> {
        note(|| Lookup::Listed);
        self.listed.values().map(AsRef::as_ref)
    }

    /// A listed object by id.
    pub fn listed_by_id(&self, id: ObjectId) -> Option<&ListedDef> {
        by_id(&self.listed, id).map(AsRef::as_ref)
    }

    /// A listed object by its kind and name.
    pub fn listed_named(&self, kind: ListedKind, name: &QualifiedName) -> Option<&ListedDef> {
        note(|| Lookup::Listed);
        self.listed.get(self.listed_names.get(&(kind, name.clone()))?).map(AsRef::as_ref)
    }

    /// The built-in objects whose privileges the database has changed.
    pub fn built_in_grants(&self) -> &[BuiltInGrants] {
        note(|| Lookup::BuiltInGrants);
        self.access.of(self.database()).map_or(&[], |def| &def.built_in)
    }

    pub(crate) fn schema_id(&self, name: &str) -> Option<ObjectId> {
        note(|| Lookup::Schema(name.to_owned()));
        self.schema_names.get(name).copied()
    }

    /// The objects that have a link, by id.
    pub fn linked(&self, link: Link) -> impl Iterator<Item = ObjectId> + use<'_> {
        note(|| Lookup::Linked(link));
        self.links.range((link, ObjectId(0))..=(link, ObjectId(u64::MAX))).map(|(_, id)| *id)
    }

    /// The tables that have a link, by id.
    pub fn linked_tables(&self, link: Link) -> impl Iterator<Item = &Arc<TableDef>> {
        self.linked(link).filter_map(|id| self.table_by_id(id))
    }

    /// The relations, types, collations and routines of a schema, by id.
    pub fn ids_in<'s>(&'s self, schema: &'s SchemaName) -> impl Iterator<Item = ObjectId> {
        let is_inside = move |name: &QualifiedName| name.parent() == schema;
        self.linked(Link::of_schema(schema))
            .filter(move |id| self.name_by_id(*id).is_some_and(is_inside))
    }

    /// The number of stored schemas.
    pub fn schema_count(&self) -> usize {
        depend_on_all();
        self.schemas.size()
    }

    /// The tables whose stored expressions may have all of some names, by id.
    pub fn tables_naming(&self, names: &[&str]) -> Vec<&Arc<TableDef>> {
        let words = Vec::from_iter(names.iter().flat_map(|name| Link::of_words(name)));
        let mut lists = Vec::from_iter(words.iter().map(|word| self.linked(*word)));
        if lists.is_empty() {
            return self.tables().collect();
        }
        // The lists advance together, so the rarest word is found in the time that its list takes.
        let rarest = loop {
            if let Some(place) = lists.iter_mut().position(|list| list.next().is_none()) {
                break words[place];
            }
        };
        self.linked_tables(rarest).collect()
    }

    /// The sequences that belong to the columns of a table.
    pub fn sequences_of(&self, table: ObjectId) -> impl Iterator<Item = &SequenceDef> {
        self.linked(Link::OwnedBy(table)).filter_map(|id| self.sequence_by_id(id))
    }

    /// The ids of the tables up to an id, the nearest first.
    pub fn tables_up_to(&self, id: ObjectId) -> impl Iterator<Item = ObjectId> + use<'_> {
        depend_on_all();
        self.tables.range(..=id).rev().map(|(id, _)| *id)
    }

    /// The number of tables, views and sequences.
    pub fn relation_count(&self) -> usize {
        depend_on_all();
        self.names.size()
    }

    /// Replaces a view by another version of it that has the same name.
    pub fn replace_view(&mut self, view: ViewDef) {
        self.views.insert_mut(view.id, Arc::new(view));
        self.seen_from = Arc::default();
    }

    /// All functions and procedures, by id.
    pub fn routines(&self) -> impl Iterator<Item = &Arc<RoutineDef>> {
        all(&self.routines)
    }

    /// Whether there is any function or procedure.
    pub fn has_routines(&self) -> bool {
        note(|| Lookup::AnyRoutine);
        !self.routines.is_empty()
    }

    /// A routine by id.
    pub fn routine_by_id(&self, id: ObjectId) -> Option<&Arc<RoutineDef>> {
        by_id(&self.routines, id)
    }

    /// The routines of a qualified name.
    pub fn routines_named(
        &self,
        name: &QualifiedName,
    ) -> impl Iterator<Item = &Arc<RoutineDef>> + use<'_> {
        by_name(&self.overloads, name)
            .into_iter()
            .flatten()
            .filter_map(|id| self.routine_by_id(*id))
    }

    /// Roles, and what they may do.
    pub fn access(&self) -> &Arc<Access> {
        depend_on_all();
        &self.access
    }

    /// The database that it is seen from, as something to have rights on.
    pub fn database(&self) -> On {
        On::Database(self.home_id)
    }

    /// All sequences, by id.
    pub fn sequences(&self) -> impl Iterator<Item = &SequenceDef> {
        all(&self.sequences).map(AsRef::as_ref)
    }

    /// A sequence by id.
    pub fn sequence_by_id(&self, id: ObjectId) -> Option<&SequenceDef> {
        by_id(&self.sequences, id).map(AsRef::as_ref)
    }

    /// A type that a user made, by id.
    pub fn type_by_id(&self, id: ObjectId) -> Option<&Arc<TypeDef>> {
        by_id(&self.types, id)
    }

    /// A sequence by name.
    pub fn sequence(&self, name: &QualifiedName) -> Option<&SequenceDef> {
        self.sequence_by_id(*by_name(&self.names, name)?)
    }

    /// Returns the catalog with these indexes hidden from readers.
    #[must_use]
    pub fn without_reading_by(mut self, indexes: &[(ObjectId, IndexId)]) -> Self {
        for (table, index) in indexes {
            if let Some(def) = self.tables.get_mut(table) {
                let all = Arc::make_mut(def).indexes.iter_mut();
                let hidden = all.filter(|known| known.id == *index && known.id != IndexId::PRIMARY);
                hidden.for_each(|index| index.state = IndexState::Unread);
            }
        }
        self
    }

    /// Returns the catalog with another version number.
    #[must_use]
    pub fn as_version(&self, version: u64) -> Self {
        Self { version, seen_from: Arc::default(), ..self.clone() }
    }

    /// All types that users made, by id.
    pub fn types(&self) -> impl Iterator<Item = &Arc<TypeDef>> {
        all(&self.types)
    }

    /// A type that a user made, by name.
    pub fn user_type(&self, name: &QualifiedName) -> Option<&Arc<TypeDef>> {
        self.type_by_id(*by_name(&self.type_names, name)?)
    }

    /// A composite type by name, or that of the rows of a table or view.
    pub fn row_type(&self, name: &QualifiedName) -> Option<RowType> {
        let columns: Vec<_> = match (self.table(name), self.view(name)) {
            (Some(table), _) => table.visible_columns().collect(),
            (_, Some(view)) => view.columns.iter().collect(),
            _ => return RowType::in_type(self.user_type(name)?.ty()),
        };
        let fields = columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
        let collations = columns.iter().map(|column| column.bytewise());
        Some(RowType::of(RowDef::anonymous(fields).with_collations(collations)))
    }

    /// A stamp that differs between any two catalogs that a plan can distinguish, since a plan may
    /// return data from its catalog.
    pub fn stamp(&self) -> (u64, u64) {
        let mut parameters = DefaultHasher::new();
        (self.parameters, &self.home).hash(&mut parameters);
        (self.version, parameters.finish())
    }

    /// Raised by every DDL statement that changes what a transaction does.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The level to which the migration has lifted the stored rows. Only a whole catalog has one.
    pub fn level(&self) -> Option<u32> {
        self.level
    }

    /// All tables, by id.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableDef>> {
        all(&self.tables)
    }

    /// A table by name.
    pub fn table(&self, name: &QualifiedName) -> Option<&Arc<TableDef>> {
        self.table_by_id(*by_name(&self.names, name)?)
    }

    /// A table by name, or `42P01`.
    pub fn expect_table(&self, name: &QualifiedName) -> SqlResult<&Arc<TableDef>> {
        self.table(name).ok_or_else(|| SqlError::undefined_relation(name))
    }

    /// A table by id.
    pub fn table_by_id(&self, id: ObjectId) -> Option<&Arc<TableDef>> {
        by_id(&self.tables, id)
    }

    /// The table whose keys carry this id.
    pub fn table_of_storage(&self, storage: ObjectId) -> Option<&Arc<TableDef>> {
        self.table_by_id(*self.storage.get(&storage)?)
    }

    /// An index by name, with its table.
    pub fn index(&self, name: &QualifiedName) -> Option<(&Arc<TableDef>, &IndexDef)> {
        let table = self.table_by_id(*by_name(&self.index_names, name)?)?;
        table.index_named(name.local()).map(|index| (table, index))
    }

    /// Whether a table, a view, an index or a sequence has this name.
    pub fn is_taken(&self, name: &QualifiedName) -> bool {
        by_name(&self.names, name).is_some() || self.index_names.contains_key(name)
    }
}
