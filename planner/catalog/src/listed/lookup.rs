//! Finds the listed objects of a database.

use quorate_types::names::QualifiedName;

use super::{Listed, ListedDef, ListedKind};
use crate::ids::ObjectId;
use crate::roles::On;
use crate::store::snapshot::CatalogSnapshot;

impl CatalogSnapshot {
    /// The listed objects of this catalog's database, by id.
    pub fn listed(&self) -> impl Iterator<Item = &ListedDef> {
        self.all_listed().filter(|def| def.name.database().is_none())
    }

    /// The listed objects of a kind.
    pub fn listed_of(&self, kind: ListedKind) -> impl Iterator<Item = &ListedDef> {
        self.listed().filter(move |def| def.kind() == kind)
    }

    /// The listed object that a written name stands for along a search path.
    pub fn find_listed(
        &self,
        kind: ListedKind,
        name: &QualifiedName,
        path: &[String],
    ) -> Option<&ListedDef> {
        let named = |name: &QualifiedName| self.listed_named(kind, name);
        let in_path = || path.iter().find_map(|schema| named(&name.with_schema(schema)));
        named(name).or_else(|| in_path().filter(|_| name.is_unqualified()))
    }

    /// The role that owns a listed object.
    pub fn owner_of_listed(&self, def: &ListedDef) -> ObjectId {
        self.access().owner(On::Object(def.id))
    }

    /// The listed objects that are dropped with a schema.
    pub fn listed_in<'a>(&'a self, schema: &'a str) -> impl Iterator<Item = &'a ListedDef> {
        self.listed().filter(move |def| match def.body {
            Listed::Extension(home) => self.name_of_home(home) == Some(schema),
            _ => def.kind().has_schema() && def.name.schema() == schema,
        })
    }
}
