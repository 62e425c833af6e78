//! Finds the listed objects of a database.

use quorate_types::names::QualifiedName;

use super::{ListedDef, ListedKind};
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

impl CatalogSnapshot {
    /// The listed objects of a kind.
    pub fn listed_of(&self, kind: ListedKind) -> impl Iterator<Item = &ListedDef> {
        self.listed().iter().filter(move |def| def.kind() == kind)
    }

    /// The listed object that a written name stands for along a search path.
    pub fn find_listed(
        &self,
        kind: ListedKind,
        name: &QualifiedName,
        path: &[String],
    ) -> Option<&ListedDef> {
        let named = |name: &QualifiedName| self.listed().iter().find(|def| def.is(kind, name));
        let in_path = || path.iter().find_map(|schema| named(&name.with_schema(schema)));
        named(name).or_else(|| in_path().filter(|_| name.is_unqualified()))
    }

    /// The role that owns a listed object.
    pub fn owner_of_listed(&self, def: &ListedDef) -> ObjectId {
        let owner = def.owner.filter(|role| self.access().role(*role).is_some());
        owner.unwrap_or_else(|| self.access().owner(self.database()))
    }
}
