//! `ALTER DEFAULT PRIVILEGES`: the grants on objects that are created later. A database's row has
//! them. Formats before 24 keep them with the creating role, where they apply to all databases.

use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::change::CatalogChange;
use crate::codec;
use crate::defs::ObjectId;
use crate::grant_lists::{add_grant, first_grants, take_grant};
use crate::roles::{DefaultGrant, DefaultPrivileges, Grant, On, RoleDef, Scope, Sort};
use crate::snapshot::CatalogSnapshot;
use quorate_types::full_name::{PUBLIC, database_of, schema_without_database};

/// The grants that apply without an entry.
fn built_in(maker: ObjectId, scope: Scope, sort: Sort) -> Vec<Grant> {
    match scope {
        Scope::Database => first_grants(maker, sort, sort.of_everybody()),
        Scope::Public | Scope::Schema(_) => Vec::new(),
    }
}

/// Changes one entry of a list, and drops it if it then says nothing.
fn change_entry(
    all: &mut Vec<DefaultPrivileges>,
    (maker, scope, sort): (ObjectId, Scope, Sort),
    change: impl FnOnce(&mut Vec<Grant>),
) {
    let usual = built_in(maker, scope, sort);
    let new = DefaultPrivileges { maker, scope, sort, grants: usual.clone() };
    let mut entry = all.iter().position(|it| it.is_for_same(&new)).map_or(new, |at| all.remove(at));
    change(&mut entry.grants);
    if entry.grants.len() != usual.len() || usual.iter().any(|it| !entry.grants.contains(it)) {
        all.push(entry);
    }
}

fn has_old_defaults(role: &RoleDef) -> bool {
    role.hides_routines || !role.defaults.is_empty()
}

fn id_of(on: On) -> ObjectId {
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
    fn defaults_in(
        &self,
        database: ObjectId,
        has_schema: impl Fn(ObjectId) -> bool,
    ) -> Vec<DefaultPrivileges> {
        let stored = self.access().of(On::Database(database));
        let mut all = stored.map(|def| def.defaults.clone()).unwrap_or_default();
        for role in self.access().roles() {
            if role.hides_routines {
                let hide = |grants: &mut Vec<Grant>| grants.retain(|grant| grant.to.is_some());
                change_entry(&mut all, (role.id, Scope::Database, Sort::Routine), hide);
            }
            for DefaultGrant { schema, sort, grant } in &role.defaults {
                let scope = match *schema {
                    None => Scope::Database,
                    Some(id) if id == database => Scope::Public,
                    Some(id) if has_schema(id) => Scope::Schema(id),
                    Some(_) => continue,
                };
                let grant = Grant { by: role.id, ..grant.clone() };
                change_entry(&mut all, (role.id, scope, *sort), |all| add_grant(all, &grant));
            }
        }
        all
    }

    fn scope_of(&self, schema: &str) -> Option<Scope> {
        match schema {
            PUBLIC => self.has_schema(PUBLIC).then_some(Scope::Public),
            name => self.schema(name).map(|def| Scope::Schema(def.id)),
        }
    }

    /// The grants on a role's new object in a schema; `None` if the built-in ones apply.
    pub(crate) fn default_grants(
        &self,
        maker: ObjectId,
        sort: Sort,
        schema: Option<&str>,
    ) -> Option<Vec<Grant>> {
        let all = self.default_privileges();
        let of =
            |scope| all.iter().find(|it| (it.maker, it.scope, it.sort) == (maker, scope, sort));
        let (general, added) = (of(Scope::Database), schema.and_then(|it| of(self.scope_of(it)?)));
        general.or(added)?;
        let usual = || built_in(maker, Scope::Database, sort);
        let mut grants = general.map_or_else(usual, |entry| entry.grants.clone());
        added.iter().flat_map(|entry| &entry.grants).for_each(|it| add_grant(&mut grants, it));
        Some(grants)
    }
}

/// What one statement grants or revokes.
pub(crate) struct Alteration {
    pub sort: Sort,
    pub makers: Vec<ObjectId>,
    pub grants: Vec<Grant>,
    pub revokes: bool,
}

impl Alteration {
    fn change(&self, maker: ObjectId, grants: &mut Vec<Grant>) {
        for grant in self.grants.iter().map(|grant| Grant { by: maker, ..grant.clone() }) {
            match self.revokes {
                // With `CASCADE` it cannot fail.
                true => drop(take_grant(grants, maker, &grant, true)),
                false => add_grant(grants, &grant),
            }
        }
    }

    /// Applies the statement to some schemas, or without any to the database.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        schemas: &[String],
        is_new_format: bool,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        if self.grants.iter().any(|grant| !self.sort.all().has(grant.rights)) {
            let message = format!("invalid privilege type for {}", self.sort.word());
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        let scope = |name: &String| {
            let message = format!("schema \"{name}\" does not exist");
            catalog.scope_of(name).ok_or(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message))
        };
        let mut scopes: Vec<Scope> = schemas.iter().map(scope).collect::<SqlResult<_>>()?;
        scopes.extend(schemas.is_empty().then_some(Scope::Database));
        let mut row = catalog.access().row_of(catalog.database());
        if catalog.has_defaults_of_roles() || !is_new_format && row.defaults.is_empty() {
            return self.apply_to_roles(catalog, &scopes, change);
        }
        for (maker, scope) in
            self.makers.iter().flat_map(|it| scopes.iter().map(move |at| (it, at)))
        {
            let entry = (*maker, *scope, self.sort);
            change_entry(&mut row.defaults, entry, |grants| self.change(*maker, grants));
        }
        change.writes.push(codec::put_access(&row)?);
        Ok(())
    }

    /// Applies the statement as formats before 24 store it.
    fn apply_to_roles(
        &self,
        catalog: &CatalogSnapshot,
        scopes: &[Scope],
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let sort = self.sort;
        for role in self.makers.iter().filter_map(|id| catalog.access().role(*id)) {
            let mut role = RoleDef::clone(role);
            for scope in scopes {
                let schema = match *scope {
                    Scope::Database => None,
                    Scope::Public => Some(id_of(catalog.database())),
                    Scope::Schema(id) => Some(id),
                };
                let known =
                    role.defaults.extract_if(.., |it| (it.schema, it.sort) == (schema, sort));
                let mut grants = Vec::from_iter(known.map(|it| it.grant));
                self.change(role.id, &mut grants);
                // `PUBLIC` may execute routines without an entry.
                if (sort, schema) == (Sort::Routine, None)
                    && self.grants.iter().any(|it| it.to.is_none())
                {
                    role.hides_routines = self.revokes;
                    grants.retain(|grant| grant.to.is_some());
                }
                role.defaults.extend(grants.into_iter().map(|grant| DefaultGrant {
                    schema,
                    sort,
                    grant,
                }));
            }
            change.writes.push(codec::put_role(&role)?);
        }
        Ok(())
    }
}

/// Gives each database of the whole catalog the default privileges that have applied to it.
pub(crate) fn move_to_databases(
    whole: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if !whole.has_defaults_of_roles() {
        return Ok(());
    }
    for name in whole.databases().map(Some).chain([None]) {
        let has_schema = |id| {
            whole.schema_by_id(id).is_some_and(|def| {
                database_of(&def.name) == name && schema_without_database(&def.name) != PUBLIC
            })
        };
        let database = whole.database_id(name);
        let mut row = whole.access().row_of(On::Database(database));
        row.defaults = whole.defaults_in(database, has_schema);
        change.writes.push(codec::put_access(&row)?);
    }
    for role in whole.access().roles().filter(|role| has_old_defaults(role)) {
        let role = RoleDef { defaults: Vec::new(), hides_routines: false, ..RoleDef::clone(role) };
        change.writes.push(codec::put_role(&role)?);
    }
    Ok(())
}

/// Drops the default privileges in the schemas that a change drops.
pub(crate) fn forget_dropped_schemas(
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(known) = catalog.access().of(catalog.database()) else { return Ok(()) };
    let is_dropped = |entry: &DefaultPrivileges| {
        let Scope::Schema(id) = entry.scope else { return false };
        let mut deleted = change.writes.iter().filter(|write| write.value.is_none());
        deleted.any(|write| codec::object_in(&write.key) == Some(id))
    };
    if known.defaults.iter().any(is_dropped) {
        let mut row = catalog.access().row_of(catalog.database());
        row.defaults.retain(|entry| !is_dropped(entry));
        change.writes.push(codec::put_access(&row)?);
    }
    Ok(())
}

impl DefaultPrivileges {
    /// The entry for a copy of its database; `None` if the copy lacks its schema or its role.
    pub fn copied(
        &self,
        schema: impl Fn(ObjectId) -> Option<ObjectId>,
        role: impl Fn(ObjectId) -> Option<ObjectId>,
    ) -> Option<Self> {
        let maker = role(self.maker)?;
        let scope = match self.scope {
            Scope::Schema(id) => Scope::Schema(schema(id)?),
            scope => scope,
        };
        let grant = |grant: &Grant| {
            let to = grant.to.map_or(Some(None), |to| role(to).map(Some))?;
            Some(Grant { to, by: maker, ..grant.clone() })
        };
        let grants = self.grants.iter().filter_map(grant).collect();
        Some(Self { maker, scope, sort: self.sort, grants })
    }
}
