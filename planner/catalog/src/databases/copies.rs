//! The objects other than tables that a backup or a copy of a database carries: schemas, types,
//! sequences, views and routines. [`super::selection`] chooses some, and `counterparts` gives
//! them new ids.

use quorate_types::error::SqlError;
use quorate_types::full_name::parts;
use serde::{Deserialize, Serialize};

use crate::kv::WriteOp;
use crate::names::is_temporary;
use crate::roles::{AccessDef, FIRST, RoleDef, SystemSettings};
use crate::routines::RoutineDef;
use crate::schemas::SchemaDef;
use crate::sequences::{SequenceDef, SequenceState};
use crate::store::change::{CatalogChange, after};
use crate::store::codec;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::types::TypeDef;
use crate::views::ViewDef;

/// A sequence and its position.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SequenceBackup {
    /// The definition from the catalog.
    pub definition: SequenceDef,
    /// The last value.
    pub last: i64,
    /// Whether `last` has already been returned.
    pub called: bool,
}

/// Schemas, types, sequences, views and routines.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Definitions {
    /// User-defined types.
    pub types: Vec<TypeDef>,
    /// Sequences.
    pub sequences: Vec<SequenceBackup>,
    /// Views, from format 7 of the cluster on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub views: Vec<ViewDef>,
    /// Schemas, from format 8 of the cluster on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<SchemaDef>,
    /// All roles except the first, with their password verifiers, from cluster format 11 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<RoleDef>,
    /// The owner and the privileges of each object, from cluster format 11 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access: Vec<AccessDef>,
    /// What `ALTER SYSTEM` has set, from format 12 of the cluster on.
    #[serde(default, skip_serializing_if = "SystemSettings::is_empty")]
    pub system: SystemSettings,
    /// Functions and procedures, from cluster format 18 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routines: Vec<RoutineDef>,
}

impl Definitions {
    /// The definitions of a catalog, with each sequence at its start.
    pub fn of(catalog: &CatalogSnapshot) -> Self {
        let kept = |name: &str| !is_temporary(parts(name).0);
        let types = catalog.types().map(|def| TypeDef::clone(def)).collect();
        let unused = |def: &SequenceDef| SequenceBackup {
            definition: def.clone(),
            last: def.start,
            called: false,
        };
        let sequences = catalog.sequences().filter(|def| kept(&def.name)).map(unused).collect();
        let views = catalog.views().filter(|view| kept(&view.name));
        let views = views.map(|view| ViewDef::clone(view)).collect();
        let schemas = catalog.kept_schemas().filter(|def| !is_temporary(&def.name));
        let schemas = schemas.map(|def| SchemaDef::clone(def)).collect();
        let roles = catalog.access().roles().filter(|role| role.id != FIRST);
        let roles = roles.map(|role| RoleDef::clone(role)).collect();
        let access = catalog.access().objects().map(|def| AccessDef::clone(def)).collect();
        let system = catalog.access().system.clone();
        let routines = catalog.routines().filter(|def| kept(&def.name));
        let routines = routines.map(|def| RoutineDef::clone(def)).collect();
        Self { types, sequences, views, schemas, roles, access, system, routines }
    }

    /// Whether there are no definitions.
    pub fn is_empty(&self) -> bool {
        self.types.is_empty()
            && self.sequences.is_empty()
            && self.views.is_empty()
            && self.routines.is_empty()
            && self.schemas.is_empty()
            && self.roles.is_empty()
            && self.access.is_empty()
            && self.system.is_empty()
    }

    /// The catalog as it will be with these definitions and tables.
    ///
    /// # Errors
    /// A definition cannot be encoded.
    pub fn added_to(
        &self,
        catalog: &CatalogSnapshot,
        tables: &[TableDef],
    ) -> Result<CatalogSnapshot, SqlError> {
        let mut change = CatalogChange { writes: self.writes()?, ..CatalogChange::default() };
        for table in tables {
            change.writes.push(codec::put_table(table)?);
        }
        after(catalog, &change)
    }

    /// The catalog writes that create these definitions.
    ///
    /// # Errors
    /// A definition cannot be encoded.
    pub fn writes(&self) -> Result<Vec<WriteOp>, SqlError> {
        let mut writes = Vec::new();
        for def in &self.schemas {
            writes.push(codec::put_schema(def)?);
        }
        for def in &self.types {
            writes.push(codec::put_type(def)?);
        }
        for SequenceBackup { definition, last, called } in &self.sequences {
            writes.push(codec::put_sequence(definition)?);
            let state = SequenceState { last: *last, called: *called };
            writes.push(WriteOp::put(definition.key(), state.encode()));
        }
        for view in &self.views {
            writes.push(codec::put_view(view)?);
        }
        for def in &self.routines {
            writes.push(codec::put_routine(def)?);
        }
        for role in &self.roles {
            writes.push(codec::put_role(role)?);
        }
        for def in &self.access {
            writes.push(codec::put_access(def)?);
        }
        if !self.system.is_empty() {
            writes.push(codec::put_system(&self.system)?);
        }
        Ok(writes)
    }
}
