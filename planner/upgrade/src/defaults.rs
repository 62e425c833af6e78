//! Moves default privileges to the databases. Formats before 24 keep them with the creating role,
//! where they apply to all databases.

use quorate_catalog::roles::defaults::change_entry;
use quorate_catalog::roles::grants::add_grant;
use quorate_catalog::roles::{DefaultPrivileges, Grant, On, RoleDef, Scope, Sort};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::SqlResult;
use quorate_types::names::PUBLIC;
use serde::Deserialize;

use crate::entries::decoded;

#[derive(Deserialize)]
struct DefaultGrant {
    /// In this schema alone.
    schema: Option<ObjectId>,
    sort: Sort,
    grant: Grant,
}

pub(crate) fn are_in(role: &RoleDef) -> bool {
    role.hides_routines || !role.defaults.is_empty()
}

/// Adds those of a role that apply to a database with these schemas to its list.
fn add(
    all: &mut Vec<DefaultPrivileges>,
    role: &RoleDef,
    database: ObjectId,
    has_schema: impl Fn(ObjectId) -> bool,
    change: &mut CatalogChange,
) {
    if role.hides_routines {
        let hide = |grants: &mut Vec<Grant>| grants.retain(|grant| grant.to.is_some());
        change_entry(all, (role.id, Scope::Database, Sort::Routine), hide);
    }
    for DefaultGrant { schema, sort, grant } in decoded(&role.defaults, change) {
        let scope = match schema {
            None => Scope::Database,
            Some(id) if id == database => Scope::Public,
            Some(id) if has_schema(id) => Scope::Schema(id),
            Some(_) => continue,
        };
        let grant = Grant { by: role.id, ..grant };
        change_entry(all, (role.id, scope, sort), |all| add_grant(all, &grant));
    }
}

/// Gives each database of the whole catalog the default privileges that have applied to it.
pub(crate) fn move_to_databases(
    whole: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let roles = Vec::from_iter(whole.access().roles().filter(|role| are_in(role)));
    if roles.is_empty() {
        return Ok(());
    }
    for name in whole.databases().map(Some).chain([None]) {
        let has_schema = |id| {
            whole
                .schema_by_id(id)
                .is_some_and(|def| def.name.database.as_deref() == name && def.name.local != PUBLIC)
        };
        let database = whole.database_id(name);
        let mut row = whole.access().row_of(On::Database(database));
        roles.iter().for_each(|role| add(&mut row.defaults, role, database, has_schema, change));
        change.writes.push(codec::put_access(&row)?);
    }
    for role in roles {
        let role = RoleDef { defaults: Vec::new(), hides_routines: false, ..RoleDef::clone(role) };
        change.writes.push(codec::put_role(&role)?);
    }
    Ok(())
}
