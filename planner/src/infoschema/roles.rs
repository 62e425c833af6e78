//! Roles in `pg_catalog`. Password verifiers are never shown.

use quorate_catalog::roles::grants::grant_shown;
use quorate_catalog::roles::{
    DATABASE_OWNER, DefaultPrivileges, On, RoleDef, Scope, Sort, role_oid,
};
use quorate_catalog::schemas::PUBLIC_OID;
use quorate_types::names::PUBLIC;

use super::about::{About, FIRST_ROLE};
use super::relation::{Relation, row, unless_empty};

/// The oid of the first row of `pg_default_acl`, above those of all objects.
const FIRST_DEFAULT_OID: u32 = 0xF000_0000;
/// What is shown for a password.
const HIDDEN: &str = "********";

/// The default privileges of the database, each with its oid and that of its schema, or 0.
pub(super) fn default_privileges(about: &About<'_>) -> Vec<(u32, u32, DefaultPrivileges)> {
    let placed = |(oid, entry): (u32, DefaultPrivileges)| {
        let schema = match entry.scope {
            Scope::Database => 0,
            Scope::Public => about.catalog.has_schema(PUBLIC).then_some(PUBLIC_OID)?,
            Scope::Schema(id) => id.oid(),
        };
        Some((oid, schema, entry))
    };
    (FIRST_DEFAULT_OID..).zip(about.catalog.default_privileges()).filter_map(placed).collect()
}

pub(super) fn pg_default_acl(about: &About<'_>, out: &mut Relation) {
    let access = about.catalog.access();
    for (oid, schema, entry) in default_privileges(about) {
        let mut grants = Vec::from_iter(&entry.grants);
        grants.sort_by_key(|grant| grant.to.map(role_oid));
        out.add(row! {
            oid: oid,
            defaclrole: role_oid(entry.maker),
            defaclnamespace: schema,
            defaclobjtype: match entry.sort {
                Sort::Table => 'r',
                Sort::Sequence => 'S',
                Sort::Routine => 'f',
                Sort::Type | Sort::Collation => 'T',
                Sort::Schema | Sort::Database => 'n',
            },
            defaclacl: Vec::from_iter(grants.iter().map(|grant| grant_shown(access, grant))),
        });
    }
}

fn settings(role: &RoleDef) -> Option<Vec<String>> {
    unless_empty(role.settings.iter().map(|(name, value)| format!("{name}={value}")).collect())
}

/// `pg_roles` and `pg_authid`. Only the latter, which few may read, tells who has a password.
pub(super) fn pg_roles(about: &About<'_>, out: &mut Relation) {
    let is_view = out.layout.name == "pg_roles";
    let can = quorate_catalog::roles::Attributes { inherit: true, ..Default::default() };
    let owner = RoleDef::new(quorate_catalog::roles::FIRST, DATABASE_OWNER.1, can);
    let all = about.catalog.access().all_roles().map(|role| (role.oid(), &**role));
    for (oid, role) in all.chain([(DATABASE_OWNER.0, &owner)]) {
        out.add(row! {
            oid: oid,
            rolname: &role.name,
            rolsuper: role.can.superuser,
            rolinherit: role.can.inherit,
            rolcreaterole: role.can.create_role,
            rolcreatedb: role.can.create_db,
            rolcanlogin: role.can.login,
            rolreplication: role.can.replication,
            rolbypassrls: role.can.bypass_rls,
            rolconnlimit: role.sessions_max.map_or(-1, i64::from),
            rolpassword: (is_view || role.password.is_some()).then_some(HIDDEN),
            rolvaliduntil: role.valid_until_us,
        });
        if is_view {
            out.amend(row! { rolconfig: settings(role) });
        }
    }
}

/// `pg_user` and `pg_shadow`
pub(super) fn pg_user(about: &About<'_>, out: &mut Relation) {
    let is_public = out.layout.name == "pg_user";
    for role in about.catalog.access().roles().filter(|role| role.can.login) {
        out.add(row! {
            usename: &role.name,
            usesysid: role.oid(),
            usecreatedb: role.can.create_db,
            usesuper: role.can.superuser,
            userepl: role.can.replication,
            usebypassrls: role.can.bypass_rls,
            passwd: (is_public || role.password.is_some()).then_some(HIDDEN),
            valuntil: role.valid_until_us,
            useconfig: settings(role),
        });
    }
}

pub(super) fn pg_db_role_setting(about: &About<'_>, out: &mut Relation) {
    let access = about.catalog.access();
    for role in access.roles().filter(|role| !role.settings.is_empty()) {
        out.add(row! { setrole: role.oid(), setconfig: settings(role) });
    }
    for (id, _) in about.catalog.all_databases(about.database) {
        let all = access.row_of(On::Database(id)).settings;
        for role in [None].into_iter().chain(access.roles().map(|role| Some(role.id))) {
            let of_role = all.iter().filter(|setting| setting.role == role);
            let settings = of_role.map(|setting| format!("{}={}", setting.name, setting.value));
            if let Some(settings) = unless_empty(settings.collect()) {
                let role = role.map_or(0, role_oid);
                out.add(row! { setdatabase: id.oid(), setrole: role, setconfig: settings });
            }
        }
    }
}

pub(super) fn pg_auth_members(about: &About<'_>, out: &mut Relation) {
    for role in about.catalog.access().all_roles() {
        for member in &role.member_of {
            out.add(row! {
                roleid: role_oid(member.of),
                member: role.oid(),
                grantor: FIRST_ROLE,
                admin_option: member.admin,
            });
        }
    }
}
