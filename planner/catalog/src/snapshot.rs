//! All definitions at one version.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::RowType;
use quorate_types::enums::name_domain;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::without_database;

use crate::defs::{
    DatabaseName, IndexDef, IndexId, IndexState, ObjectId, SchemaDef, SequenceDef, TableDef,
    ViewDef,
};
use crate::roles::{Access, On};
use crate::routines::RoutineDef;
use crate::user_types::TypeDef;

/// The catalog at one version. Cheap to clone, never changed.
///
/// # Invariants
///
/// * No two tables or indexes share a name.
/// * Every table keeps the invariants of [`TableDef`].
#[derive(Debug, Clone, Default)]
pub struct CatalogSnapshot {
    version: u64,
    /// A hash of the tables' `gc_window`, a storage parameter that changes without raising the
    /// version.
    parameters: u64,
    tables: BTreeMap<ObjectId, Arc<TableDef>>,
    /// The ids of tables, views and sequences by name.
    pub(super) names: HashMap<String, ObjectId>,
    index_names: HashMap<String, ObjectId>,
    storage: HashMap<ObjectId, ObjectId>,
    types: BTreeMap<ObjectId, Arc<TypeDef>>,
    sequences: BTreeMap<ObjectId, Arc<SequenceDef>>,
    pub(super) views: BTreeMap<ObjectId, Arc<ViewDef>>,
    pub(super) schemas: BTreeMap<ObjectId, Arc<SchemaDef>>,

    routines: BTreeMap<ObjectId, Arc<RoutineDef>>,
    /// The ids of the routines of each name.
    overloads: HashMap<String, Vec<ObjectId>>,
    /// Roles, and what they may do; the same from every database.
    access: Arc<Access>,
    /// The database that this catalog belongs to.
    pub(super) home: DatabaseName,
    /// The id of the `home` database; 0 for the first.
    pub(super) home_id: ObjectId,
    /// The databases beside the first with their ids, where this is the catalog of one.
    pub other_databases: Vec<(String, ObjectId)>,
    /// The catalogs of databases that were asked for.
    pub(super) seen_from: Arc<Mutex<BTreeMap<DatabaseName, Arc<CatalogSnapshot>>>>,
}

impl CatalogSnapshot {
    /// The catalog of these tables; `XX001` if two have one name.
    pub fn new(version: u64, tables: impl IntoIterator<Item = Arc<TableDef>>) -> SqlResult<Self> {
        let mut snapshot = Self { version, ..Self::default() };
        let tables = tables.into_iter();
        let (count, _) = tables.size_hint();
        snapshot.names.reserve(2 * count);
        snapshot.index_names.reserve(count);
        snapshot.storage.reserve(count);
        let mut parameters = DefaultHasher::new();
        for table in tables {
            let taken = |name: &str| {
                SqlError::corrupt(format!("the catalog is damaged: the name {name} twice"))
            };
            if snapshot.names.insert(table.name.clone(), table.id).is_some() {
                return Err(taken(&table.name));
            }
            for index in &table.indexes {
                if snapshot.index_names.insert(index.name.clone(), table.id).is_some() {
                    return Err(taken(&index.name));
                }
            }
            (table.id, table.gc_window_s).hash(&mut parameters);
            snapshot.storage.insert(table.storage_id, table.id);
            if let Some(before) = &table.before {
                snapshot.storage.insert(before.storage_id, table.id);
            }

            snapshot.tables.insert(table.id, table);
        }
        snapshot.parameters = parameters.finish();
        Ok(snapshot)
    }

    /// Returns the catalog with these user-defined types; `XX001` if two have one name.
    pub fn with_types(mut self, types: impl IntoIterator<Item = TypeDef>) -> SqlResult<Self> {
        for def in types {
            if self.user_type(&def.name).is_some() {
                let message = format!("the catalog is damaged: the type {} twice", def.name);
                return Err(SqlError::corrupt(message));
            }
            if def.domain().is_some() {
                name_domain(def.id.oid(), &without_database(&def.name));
            }
            self.types.insert(def.id, Arc::new(def));
        }
        Ok(self)
    }

    /// Returns the catalog with these sequences; `XX001` if two have one name.
    pub fn with_sequences(
        mut self,
        sequences: impl IntoIterator<Item = impl Into<Arc<SequenceDef>>>,
    ) -> SqlResult<Self> {
        for def in sequences.into_iter().map(Into::into) {
            if self.is_taken(&def.name) {
                let message = format!("the catalog is damaged: the name {} twice", def.name);
                return Err(SqlError::corrupt(message));
            }
            self.names.insert(def.name.clone(), def.id);
            self.sequences.insert(def.id, def);
        }
        Ok(self)
    }

    /// Returns the catalog with these routines.
    #[must_use]
    pub fn with_routines(mut self, routines: impl IntoIterator<Item = Arc<RoutineDef>>) -> Self {
        for def in routines {
            self.overloads.entry(def.name.clone()).or_default().push(def.id);
            self.routines.insert(def.id, def);
        }
        self
    }

    /// All functions and procedures, by id.
    pub fn routines(&self) -> impl Iterator<Item = &Arc<RoutineDef>> {
        self.routines.values()
    }

    /// A routine by id.
    pub fn routine_by_id(&self, id: ObjectId) -> Option<&Arc<RoutineDef>> {
        self.routines.get(&id)
    }

    /// The routines of a full name.
    pub fn routines_named(&self, name: &str) -> impl Iterator<Item = &Arc<RoutineDef>> + use<'_> {
        self.overloads.get(name).into_iter().flatten().filter_map(|id| self.routines.get(id))
    }

    /// Returns the catalog with these roles and rights.
    #[must_use]
    pub fn with_access(self, access: impl Into<Arc<Access>>) -> Self {
        Self { access: access.into(), ..self }
    }

    /// Roles, and what they may do.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// The database that it is seen from, as something to have rights on.
    pub fn database(&self) -> On {
        On::Database(self.home_id)
    }

    /// All sequences, by id.
    pub fn sequences(&self) -> impl Iterator<Item = &SequenceDef> {
        self.sequences.values().map(AsRef::as_ref)
    }

    /// A sequence by id.
    pub fn sequence_by_id(&self, id: ObjectId) -> Option<&SequenceDef> {
        self.sequences.get(&id).map(AsRef::as_ref)
    }

    /// A type that a user made, by id.
    pub fn type_by_id(&self, id: ObjectId) -> Option<&Arc<TypeDef>> {
        self.types.get(&id)
    }

    /// A sequence by name.
    pub fn sequence(&self, name: &str) -> Option<&SequenceDef> {
        self.sequences.get(self.names.get(name)?).map(AsRef::as_ref)
    }

    /// Returns the catalog with these indexes hidden from readers.
    #[must_use]
    pub fn without_reading_by(mut self, indexes: &[(ObjectId, IndexId)]) -> Self {
        for (table, index) in indexes {
            if let Some(def) = self.tables.get_mut(table) {
                let own = Arc::make_mut(def).indexes.iter_mut();
                let own = own.filter(|own| own.id == *index && own.id != IndexId::PRIMARY);
                own.for_each(|own| own.state = IndexState::Unread);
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
        self.types.values()
    }

    /// A type that a user made, by name.
    pub fn user_type(&self, name: &str) -> Option<&Arc<TypeDef>> {
        self.types.values().find(|def| def.name == name)
    }

    /// A composite type by name, or that of the rows of a table or view.
    pub fn row_type(&self, name: &str) -> Option<RowType> {
        let columns: Vec<_> = match (self.table(name), self.view(name)) {
            (Some(table), _) => table.visible_columns().collect(),
            (_, Some(view)) => view.columns.iter().collect(),
            _ => return RowType::in_type(self.user_type(name)?.ty()),
        };
        Some(RowType::anonymous(columns.iter().map(|own| (own.name.clone(), own.ty)).collect()))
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

    /// All tables, by id.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableDef>> {
        self.tables.values()
    }

    /// A table by name.
    pub fn table(&self, name: &str) -> Option<&Arc<TableDef>> {
        self.names.get(name).and_then(|id| self.tables.get(id))
    }

    /// A table by name, or `42P01`.
    pub fn expect_table(&self, name: &str) -> SqlResult<&Arc<TableDef>> {
        self.table(name).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
        })
    }

    /// A table by id.
    pub fn table_by_id(&self, id: ObjectId) -> Option<&Arc<TableDef>> {
        self.tables.get(&id)
    }

    /// The table whose keys carry this id.
    pub fn table_of_storage(&self, storage: ObjectId) -> Option<&Arc<TableDef>> {
        self.storage.get(&storage).and_then(|id| self.tables.get(id))
    }

    /// An index by name, with its table.
    pub fn index(&self, name: &str) -> Option<(&Arc<TableDef>, &IndexDef)> {
        let table = self.index_names.get(name).and_then(|id| self.tables.get(id))?;
        table.index_named(name).map(|index| (table, index))
    }

    /// Whether a table, a view, an index or a sequence has this name.
    pub fn is_taken(&self, name: &str) -> bool {
        self.names.contains_key(name) || self.index_names.contains_key(name)
    }
}
