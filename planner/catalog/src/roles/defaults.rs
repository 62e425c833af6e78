//! The default privileges: the grants on objects that are created later. A database's row has
//! them. Formats before 24 keep them with the creating role, where they apply to all databases.

use quorate_types::names::PUBLIC;

use super::grants::{add_grant, first_grants};
use super::{AccessDef, DefaultGrant, DefaultPrivileges, FIRST, Grant, On, RoleDef, Scope, Sort};
use crate::databases::copies::Definitions;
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

/// Whether a role has default privileges of an earlier format.
pub fn has_old_defaults(role: &RoleDef) -> bool {
    role.hides_routines || !role.defaults.is_empty()
}

/// Adds those of them that apply to a database with these schemas to its list.
fn add_old_defaults(
    all: &mut Vec<DefaultPrivileges>,
    role: &RoleDef,
    database: ObjectId,
    has_schema: &impl Fn(ObjectId) -> bool,
) {
    if role.hides_routines {
        let hide = |grants: &mut Vec<Grant>| grants.retain(|grant| grant.to.is_some());
        change_entry(all, (role.id, Scope::Database, Sort::Routine), hide);
    }
    for DefaultGrant { schema, sort, grant } in &role.defaults {
        let scope = match *schema {
            None => Scope::Database,
            Some(id) if id == database => Scope::Public,
            Some(id) if has_schema(id) => Scope::Schema(id),
            Some(_) => continue,
        };
        let grant = Grant { by: role.id, ..grant.clone() };
        change_entry(all, (role.id, scope, *sort), |all| add_grant(all, &grant));
    }
}

impl Definitions {
    /// Gives each database of a backup the default privileges that its roles have for it.
    pub fn move_old_defaults(&mut self) {
        let publics = self.schemas.iter().filter(|def| def.name.local == PUBLIC);
        let others = publics.map(|def| (def.id, def.name.database.as_deref()));
        for (database, name) in others.chain([(ObjectId(0), None)]) {
            let has_schema = |id| {
                self.schemas.iter().any(|def| def.id == id && def.name.database.as_deref() == name)
            };
            let on = On::Database(database);
            let known = self.access.iter().find(|row| row.on == on);
            let mut row = known.cloned().unwrap_or_else(|| AccessDef::new(on, FIRST));
            for role in &self.roles {
                add_old_defaults(&mut row.defaults, role, database, &has_schema);
            }
            match self.access.iter_mut().find(|known| known.on == on) {
                Some(known) => *known = row,
                None => self.access.extend((!row.defaults.is_empty()).then_some(row)),
            }
        }
        for role in &mut self.roles {
            (role.defaults, role.hides_routines) = (Vec::new(), false);
        }
    }
}

/// The id of what rights are on.
pub fn id_of(on: On) -> ObjectId {
    let (On::Object(id) | On::Public(id) | On::Database(id)) = on;
    id
}

impl CatalogSnapshot {
    /// Whether some role has default privileges of an earlier format.
    pub fn has_defaults_of_roles(&self) -> bool {
        self.access().roles().any(|role| has_old_defaults(role))
    }

    /// The default privileges in this database.
    pub fn default_privileges(&self) -> Vec<DefaultPrivileges> {
        self.defaults_in(id_of(self.database()), |schema| self.schema_by_id(schema).is_some())
    }

    /// The default privileges in a database with these schemas, including those of roles.
    pub fn defaults_in(
        &self,
        database: ObjectId,
        has_schema: impl Fn(ObjectId) -> bool,
    ) -> Vec<DefaultPrivileges> {
        let stored = self.access().of(On::Database(database));
        let mut all = stored.map(|def| def.defaults.clone()).unwrap_or_default();
        for role in self.access().roles() {
            add_old_defaults(&mut all, role, database, &has_schema);
        }
        all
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
