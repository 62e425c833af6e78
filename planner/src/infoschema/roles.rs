//! Roles and object ownership in `pg_catalog`. Password verifiers are never shown.

use quorate_catalog::roles::grants::{grant_shown, shown};
use quorate_catalog::roles::{On, RoleDef, Scope, Sort, role_oid};
use quorate_catalog::{ColumnId, ObjectId};
use quorate_types::PgType::{Bool, Byte, Int4, Name, Oid, Text, TimestampTz};
use quorate_types::keyenc::Datum;

use super::{About, PUBLIC_OID, Relation, TEXTS, boolean, int, oid, text, texts};

/// `pg_database_owner`, to whom `public` belongs in every new database.
pub const DATABASE_OWNER_OID: u32 = 6171;
/// The oid of the first row of `pg_default_acl`, above those of all objects.
const FIRST_DEFAULT_OID: u32 = 0xF000_0000;
/// What is shown for a password.
const HIDDEN: &str = "********";

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "pg_roles" | "pg_authid" => pg_roles(about),
        "pg_user" => pg_user(about),
        "pg_auth_members" => pg_auth_members(about),
        "pg_db_role_setting" => pg_db_role_setting(about),
        "pg_default_acl" => pg_default_acl(about),
        _ => return None,
    })
}

fn pg_default_acl(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("defaclrole", Oid),
        ("defaclnamespace", Oid),
        ("defaclobjtype", Byte),
        ("defaclacl", TEXTS),
    ]);
    let access = about.catalog.access();
    for (number, entry) in (FIRST_DEFAULT_OID..).zip(about.catalog.default_privileges()) {
        let schema = match entry.scope {
            Scope::Database => 0,
            Scope::Public if !about.catalog.has_schema("public") => continue,
            Scope::Public => PUBLIC_OID,
            Scope::Schema(id) => id.oid(),
        };
        let letter = match entry.sort {
            Sort::Table => "r",
            Sort::Sequence => "S",
            Sort::Routine => "f",
            Sort::Type | Sort::Collation => "T",
            Sort::Schema | Sort::Database => "n",
        };
        let grants = texts(entry.grants.iter().map(|grant| grant_shown(access, grant)));
        out.push(vec![oid(number), oid(role_oid(entry.maker)), oid(schema), text(letter), grants]);
    }
    out
}

/// A column's access control list; NULL if nothing is granted on the column alone.
pub(super) fn column_rights(
    about: &About<'_>,
    table: ObjectId,
    column: ColumnId,
) -> Datum<'static> {
    let access = about.catalog.access();
    let mut all = access.of(On::Object(table)).into_iter().flat_map(|def| &def.columns);
    all.find(|(id, _)| *id == column).map_or(Datum::Null, |(_, grants)| {
        texts(grants.iter().map(|grant| grant_shown(access, grant)))
    })
}

/// The owner of an object.
pub(super) fn owner(about: &About<'_>, on: On) -> Datum<'static> {
    let access = about.catalog.access();
    match (on, access.of(on)) {
        (On::Public(_), None) => oid(DATABASE_OWNER_OID),
        _ => oid(role_oid(access.owner(on))),
    }
}

/// The name of an object's owner.
pub(super) fn owner_name(about: &About<'_>, on: On) -> Datum<'static> {
    let access = about.catalog.access();
    text(access.name_of(access.owner(on)))
}

/// An object's access control list; NULL while it has the default privileges.
pub(super) fn rights(about: &About<'_>, on: On) -> Datum<'static> {
    // `pg_dump` expects the privileges that PostgreSQL has granted on a new schema `public`.
    let of_public = || {
        ["pg_database_owner=UC", "=U"].map(|entry| format!("{entry}/pg_database_owner")).to_vec()
    };
    let is_new = matches!(on, On::Public(_)) && about.catalog.access().of(on).is_none();
    shown(about.catalog.access(), on).or_else(|| is_new.then(of_public)).map_or(Datum::Null, texts)
}

fn until(role: &RoleDef) -> Datum<'static> {
    match role.valid_until_us {
        Some(us) => Datum::Int(us),
        None => Datum::Null,
    }
}

fn settings(role: &RoleDef) -> Datum<'static> {
    match role.settings.as_slice() {
        [] => Datum::Null,
        settings => texts(settings.iter().map(|(name, value)| format!("{name}={value}"))),
    }
}

fn most(role: &RoleDef) -> Datum<'static> {
    int(role.sessions_max.and_then(|most| i32::try_from(most).ok()).unwrap_or(-1))
}

fn pg_roles(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("rolname", Name),
        ("rolsuper", Bool),
        ("rolinherit", Bool),
        ("rolcreaterole", Bool),
        ("rolcreatedb", Bool),
        ("rolcanlogin", Bool),
        ("rolreplication", Bool),
        ("rolbypassrls", Bool),
        ("rolconnlimit", Int4),
        ("rolpassword", Text),
        ("rolvaliduntil", TimestampTz),
        ("rolconfig", super::TEXTS),
    ]);
    for role in about.catalog.access().all_roles() {
        let can = &role.can;
        out.push(vec![
            oid(role.oid()),
            text(&role.name),
            boolean(can.superuser),
            boolean(can.inherit),
            boolean(can.create_role),
            boolean(can.create_db),
            boolean(can.login),
            boolean(can.replication),
            boolean(can.bypass_rls),
            most(role),
            text(HIDDEN),
            until(role),
            settings(role),
        ]);
    }
    let mut row = vec![oid(DATABASE_OWNER_OID), text("pg_database_owner")];
    row.extend((0..7).map(|at| boolean(at == 1)));
    row.extend([int(-1), text(HIDDEN), Datum::Null, Datum::Null]);
    out.push(row);
    out
}

fn pg_user(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("usename", Name),
        ("usesysid", Oid),
        ("usecreatedb", Bool),
        ("usesuper", Bool),
        ("userepl", Bool),
        ("usebypassrls", Bool),
        ("passwd", Text),
        ("valuntil", TimestampTz),
        ("useconfig", super::TEXTS),
    ]);
    for role in about.catalog.access().roles().filter(|role| role.can.login) {
        out.push(vec![
            text(&role.name),
            oid(role.oid()),
            boolean(role.can.create_db),
            boolean(role.can.superuser),
            boolean(role.can.replication),
            boolean(role.can.bypass_rls),
            text(HIDDEN),
            until(role),
            settings(role),
        ]);
    }
    out
}

fn pg_db_role_setting(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("setdatabase", Oid),
        ("setrole", Oid),
        ("setconfig", quorate_types::PgType::Array(quorate_types::Element::Text)),
    ]);
    let access = about.catalog.access();
    for role in access.roles().filter(|role| !role.settings.is_empty()) {
        out.push(vec![oid(0), oid(role.oid()), settings(role)]);
    }
    for (number, name) in about.catalog.numbered_databases(about.database) {
        let all = about
            .catalog
            .database_named(name)
            .map(|on| access.row_of(on).settings)
            .unwrap_or_default();
        for role in [None].into_iter().chain(access.roles().map(|role| Some(role.id))) {
            let settings: Vec<String> = all
                .iter()
                .filter(|setting| setting.role == role)
                .map(|setting| format!("{}={}", setting.name, setting.value))
                .collect();
            if !settings.is_empty() {
                out.push(vec![oid(number), oid(role.map_or(0, role_oid)), texts(settings)]);
            }
        }
    }
    out
}

fn pg_auth_members(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("roleid", Oid),
        ("member", Oid),
        ("grantor", Oid),
        ("admin_option", Bool),
    ]);
    for role in about.catalog.access().roles() {
        for member in &role.member_of {
            let of = oid(role_oid(member.of));
            let first = oid(super::layout::OWNER_OID);
            out.push(vec![of, oid(role.oid()), first, boolean(member.admin)]);
        }
    }
    out
}
