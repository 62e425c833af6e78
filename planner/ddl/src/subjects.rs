//! The existing relations, indexes and types that a statement acts on. Their ids are found when the
//! statement is bound, and its change is made to the objects of those ids.

use std::collections::HashMap;
use std::sync::Arc;

use quorate_catalog::store::impact::schema_changed;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogSnapshot, IndexDef, ObjectId, SequenceDef, TableDef, TypeDef};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;

use crate::names::Name;

/// What one name stands for.
#[derive(Debug, Clone, Copy, Default)]
struct Ids {
    relation: Option<ObjectId>,
    /// The table that has an index of the name.
    indexed: Option<ObjectId>,
    user_type: Option<ObjectId>,
}

impl Ids {
    fn of(catalog: &CatalogSnapshot, name: &QualifiedName) -> Self {
        Self {
            relation: catalog.id_of_relation(name),
            indexed: catalog.index(name).map(|(table, _)| table.id),
            user_type: catalog.user_type(name).map(|def| def.id),
        }
    }

    fn any(self) -> Option<ObjectId> {
        self.user_type.or(self.relation).or(self.indexed)
    }
}

/// The objects of all names in a statement.
#[derive(Debug, Clone)]
pub(crate) struct Subjects(HashMap<QualifiedName, Ids>);

impl Subjects {
    pub fn of(names: Vec<Name<'_>>, catalog: &CatalogSnapshot) -> Self {
        let existing = |name: Name<'_>| match name {
            Name::Existing { name, .. } => Some((name.clone(), Ids::of(catalog, name))),
            _ => None,
        };
        Self(names.into_iter().filter_map(existing).collect())
    }

    /// The subjects in a later catalog. An object may have appeared or lost its name meanwhile.
    ///
    /// # Errors
    /// `40001` if a name now stands for another object.
    pub fn still_in(&self, catalog: &CatalogSnapshot) -> SqlResult<Self> {
        let again = |(name, bound): (&QualifiedName, &Ids)| {
            let ids = Ids::of(catalog, name);
            match bound.any().zip(ids.any()) {
                Some((then, now)) if then != now => Err(schema_changed()),
                _ => Ok((name.clone(), ids)),
            }
        };
        self.0.iter().map(again).collect::<SqlResult<_>>().map(Self)
    }

    /// The object of one of the statement's names.
    pub fn get<'a>(&self, name: &'a QualifiedName) -> Subject<'a> {
        debug_assert!(self.0.contains_key(name), "the statement does not list the name {name}");
        Subject { name, ids: self.0.get(name).copied().unwrap_or_default() }
    }
}

/// An object that a statement acts on, which may be missing or of another kind than it expects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subject<'a> {
    /// The name, for messages.
    pub name: &'a QualifiedName,
    ids: Ids,
}

impl<'a> Subject<'a> {
    /// An object that the statement reaches without naming it.
    pub fn named(catalog: &CatalogSnapshot, name: &'a QualifiedName) -> Self {
        Self { name, ids: Ids::of(catalog, name) }
    }

    /// Whether the subject is a relation or an index.
    pub fn is_relation(self) -> bool {
        self.ids.relation.or(self.ids.indexed).is_some()
    }

    pub fn table(self, catalog: &CatalogSnapshot) -> Option<&Arc<TableDef>> {
        catalog.table_by_id(self.ids.relation?)
    }

    /// The table, or `42P01`.
    pub fn expect_table(self, catalog: &CatalogSnapshot) -> SqlResult<&Arc<TableDef>> {
        self.table(catalog).ok_or_else(|| SqlError::undefined_relation(self.name))
    }

    pub fn view(self, catalog: &CatalogSnapshot) -> Option<&Arc<ViewDef>> {
        catalog.view_by_id(self.ids.relation?)
    }

    pub fn sequence(self, catalog: &CatalogSnapshot) -> Option<&SequenceDef> {
        catalog.sequence_by_id(self.ids.relation?)
    }

    pub fn user_type(self, catalog: &CatalogSnapshot) -> Option<&Arc<TypeDef>> {
        catalog.type_by_id(self.ids.user_type?)
    }

    /// The index, with its table.
    pub fn index(self, catalog: &CatalogSnapshot) -> Option<(&Arc<TableDef>, &IndexDef)> {
        let table = catalog.table_by_id(self.ids.indexed?)?;
        table.index_named(self.name.local()).map(|index| (table, index))
    }
}
