//! The default privileges: the grants on objects that are created later. A database's row has
//! them.

use quorate_types::names::PUBLIC;

use super::grants::{add_grant, first_grants};
use super::{DefaultPrivileges, Grant, On, Scope, Sort};
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

/// The grants that apply without an entry.
fn built_in(maker: ObjectId, scope: Scope, sort: Sort) -> Vec<Grant> {
    match scope {
        Scope::Database => first_grants(maker, sort, sort.of_everybody()),
        Scope::Public | Scope::Schema(_) => Vec::new(),
    }
}

/// Changes one entry of a list, and drops it if it then says nothing.
pub fn change_entry(
    all: &mut Vec<DefaultPrivileges>,
    (maker, scope, sort): (ObjectId, Scope, Sort),
    change: impl FnOnce(&mut Vec<Grant>),
) {
    let usual = built_in(maker, scope, sort);
    let new = DefaultPrivileges { maker, scope, sort, grants: usual.clone() };
    let mut entry = all
        .iter()
        .position(|privileges| privileges.is_for_same(&new))
        .map_or(new, |at| all.remove(at));
    change(&mut entry.grants);
    if entry.grants.len() != usual.len() || usual.iter().any(|grant| !entry.grants.contains(grant))
    {
        all.push(entry);
    }
}

/// The id of what rights are on.
pub fn id_of(on: On) -> ObjectId {
    let (On::Object(id) | On::Public(id) | On::Database(id)) = on;
    id
}

impl CatalogSnapshot {
    /// The default privileges in this database.
    pub fn default_privileges(&self) -> Vec<DefaultPrivileges> {
        self.access().of(self.database()).map(|def| def.defaults.clone()).unwrap_or_default()
    }

    /// The scope of a schema, if it exists.
    pub fn scope_of(&self, schema: &str) -> Option<Scope> {
        match schema {
            PUBLIC => self.has_schema(PUBLIC).then_some(Scope::Public),
            name => self.schema(name).map(|def| Scope::Schema(def.id)),
        }
    }

    /// The grants on a role's new object in a schema; `None` if the built-in ones apply.
    pub fn default_grants(
        &self,
        maker: ObjectId,
        sort: Sort,
        schema: Option<&str>,
    ) -> Option<Vec<Grant>> {
        let all = self.default_privileges();
        let of = |scope| {
            all.iter().find(|privileges| {
                (privileges.maker, privileges.scope, privileges.sort) == (maker, scope, sort)
            })
        };
        let general = of(Scope::Database);
        let added = schema.and_then(|schema| of(self.scope_of(schema)?));
        general.or(added)?;
        let usual = || built_in(maker, Scope::Database, sort);
        let mut grants = general.map_or_else(usual, |entry| entry.grants.clone());
        added
            .iter()
            .flat_map(|entry| &entry.grants)
            .for_each(|grant| add_grant(&mut grants, grant));
        Some(grants)
    }
}
