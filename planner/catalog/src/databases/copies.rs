//! The objects other than tables that a backup or a copy of a database carries: schemas, types,
//! sequences, views, routines and listed objects. [`super::selection`] chooses some, and
//! `counterparts` gives them new ids.

use quorate_types::error::SqlError;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use crate::collations::CollationDef;
use crate::kv::WriteOp;
use crate::listed::ListedDef;
use crate::names::is_temporary;
use crate::roles::{AccessDef, FIRST, RoleDef, SystemSettings};
use crate::routines::RoutineDef;
use crate::schemas::SchemaDef;
use crate::sequences::{SequenceDef, SequenceState};
use crate::store::change::{CatalogChange, after};
use crate::store::codec;
use crate::store::codec::Definition;
use crate::store::snapshot::CatalogSnapshot;
use crate::store::type_rows::TypeRow;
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

/// All definitions but those of tables.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Definitions {
    /// User-defined types.
    pub types: Vec<TypeDef>,
    /// Collations.
    pub collations: Vec<CollationDef>,
    /// Sequences.
    pub sequences: Vec<SequenceBackup>,
    /// Views.
    pub views: Vec<ViewDef>,
    /// Schemas.
    pub schemas: Vec<SchemaDef>,
    /// All roles except the first, with their password verifiers.
    pub roles: Vec<RoleDef>,
    /// The owner and the privileges of each object.
    pub access: Vec<AccessDef>,
    /// What `ALTER SYSTEM` has set.
    pub system: SystemSettings,
    /// Functions and procedures.
    pub routines: Vec<RoutineDef>,
    /// Listed objects.
    pub listed: Vec<ListedDef>,
}

/// The form of [`Definitions`] in a backup.
#[derive(Serialize, Deserialize)]
struct Stored {
    types: Vec<TypeRow>,
    sequences: Vec<SequenceBackup>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    views: Vec<ViewDef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    schemas: Vec<SchemaDef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    roles: Vec<RoleDef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    access: Vec<AccessDef>,
    #[serde(default, skip_serializing_if = "SystemSettings::is_empty")]
    system: SystemSettings,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    routines: Vec<RoutineDef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    listed: Vec<ListedDef>,
}

impl From<Definitions> for Stored {
    fn from(definitions: Definitions) -> Self {
        let Definitions {
            types,
            collations,
            sequences,
            views,
            schemas,
            roles,
            access,
            system,
            routines,
            listed,
        } = definitions;
        let collations = collations.into_iter().map(TypeRow::from);
        let mut types = Vec::from_iter(types.into_iter().map(TypeRow::from).chain(collations));
        types.sort_by_key(|row| row.id);
        Self { types, sequences, views, schemas, roles, access, system, routines, listed }
    }
}

impl From<Stored> for Definitions {
    fn from(stored: Stored) -> Self {
        let Stored {
            types: rows,
            sequences,
            views,
            schemas,
            roles,
            access,
            system,
            routines,
            listed,
        } = stored;
        let mut types = Vec::new();
        let mut collations = Vec::new();
        for row in rows {
            match row.into() {
                Definition::Type(def) => types.push(def),
                Definition::Collation(def) => collations.push(def),
                _ => {}
            }
        }
        Self {
            types,
            collations,
            sequences,
            views,
            schemas,
            roles,
            access,
            system,
            routines,
            listed,
        }
    }
}

impl Definitions {
    /// The definitions of a catalog, with each sequence at its start.
    pub fn of(catalog: &CatalogSnapshot) -> Self {
        let kept = |name: &QualifiedName| !is_temporary(name.schema());
        let types = catalog.types().map(|def| TypeDef::clone(def)).collect();
        let unused = |def: &SequenceDef| SequenceBackup {
            definition: def.clone(),
            last: def.start,
            called: false,
        };
        let sequences = catalog.sequences().filter(|def| kept(&def.name)).map(unused).collect();
        let views = catalog.views().filter(|view| kept(&view.name));
        let views = views.map(|view| ViewDef::clone(view)).collect();
        let schemas = catalog.kept_schemas().filter(|def| !is_temporary(&def.name.local));
        let schemas = schemas.map(|def| SchemaDef::clone(def)).collect();
        let roles = catalog.access().roles().filter(|role| role.id != FIRST);
        let roles = roles.map(|role| RoleDef::clone(role)).collect();
        let access = catalog.access().objects().map(|def| AccessDef::clone(def)).collect();
        let listed = catalog.all_listed().cloned().collect();
        let system = catalog.access().system.clone();
        let routines = catalog.routines().filter(|def| kept(&def.name));
        let routines = routines.map(|def| RoutineDef::clone(def)).collect();
        let collations = catalog.collations().filter(|def| kept(&def.name));
        let collations = collations.map(|def| CollationDef::clone(def)).collect();
        Self {
            types,
            collations,
            sequences,
            views,
            schemas,
            roles,
            access,
            system,
            routines,
            listed,
        }
    }

    /// Whether there are no definitions.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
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
        let sequence = |SequenceBackup { definition, last, called }: &SequenceBackup| {
            let state = SequenceState { last: *last, called: *called };
            [codec::put_sequence(definition), Ok(WriteOp::put(definition.key(), state.encode()))]
        };
        (self.schemas.iter().map(codec::put_schema))
            .chain(self.types.iter().map(codec::put_type))
            .chain(self.collations.iter().map(codec::put_collation))
            .chain(self.sequences.iter().flat_map(sequence))
            .chain(self.views.iter().map(codec::put_view))
            .chain(self.routines.iter().map(codec::put_routine))
            .chain(self.listed.iter().map(codec::put_listed))
            .chain(self.roles.iter().map(codec::put_role))
            .chain(self.access.iter().map(codec::put_access))
            .chain((!self.system.is_empty()).then(|| codec::put_system(&self.system)))
            .collect()
    }
}
