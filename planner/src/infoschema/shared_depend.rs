//! `pg_shdepend`: the roles that the objects of this database, and all databases, depend on.

use std::collections::BTreeSet;

use quorate_catalog::ObjectId;
use quorate_catalog::roles::{AccessDef, Grant, On, role_oid};
use quorate_catalog::schemas::PUBLIC_OID;

use super::about::About;
use super::layout::catalog_oid;
use super::relation::{Relation, row};
use super::{policies, roles};

/// An object: the oid of its database or 0, the name of its catalog, and its own oid.
type Object = (u32, &'static str, u32);

/// Adds a dependency on each role that can be dropped.
fn add(
    out: &mut Relation,
    ((database, class, oid), column): (Object, i32),
    roles: impl IntoIterator<Item = ObjectId>,
    how: char,
) {
    let roles = BTreeSet::from_iter(roles.into_iter().map(role_oid));
    for role in roles.into_iter().filter(|role| ObjectId::of_oid(*role).is_some()) {
        out.add(row! {
            dbid: database,
            classid: catalog_oid(class),
            objid: oid,
            objsubid: column,
            refclassid: catalog_oid("pg_authid"),
            refobjid: role,
            deptype: how,
        });
    }
}

fn named_in(grants: &[Grant], owner: ObjectId) -> impl Iterator<Item = ObjectId> {
    let all = grants.iter().flat_map(|grant| grant.to.into_iter().chain([grant.by]));
    all.filter(move |role| *role != owner)
}

/// The object that has some privileges, unless it is in another database.
fn object_of(about: &About<'_>, def: &AccessDef, home: ObjectId) -> Option<Object> {
    let catalog = about.catalog;
    let (class, oid) = match def.on {
        On::Database(id) => return Some((0, "pg_database", id.oid())),
        On::Public(id) => ("pg_namespace", (id == home).then_some(PUBLIC_OID)?),
        On::Object(id) if catalog.type_by_id(id).is_some() => ("pg_type", id.oid()),
        On::Object(id) if catalog.routine_by_id(id).is_some() => ("pg_proc", id.oid()),
        On::Object(id) if catalog.schema_by_id(id).is_some() => ("pg_namespace", id.oid()),
        On::Object(id) if let Some(def) = catalog.listed_by_id(id) => (def.kind().table(), def.oid),
        On::Object(id) => match catalog.collation_by_id(id) {
            Some(def) => ("pg_collation", def.collation().oid()),
            None => ("pg_class", catalog.name_by_id(id).map(|_| id.oid())?),
        },
    };
    Some((home.oid(), class, oid))
}

pub(super) fn pg_shdepend(about: &About<'_>, out: &mut Relation) {
    let home = quorate_catalog::roles::defaults::id_of(about.catalog.database());
    for def in about.catalog.access().objects() {
        let Some(object) = object_of(about, def, home) else { continue };
        let owner = Some(def.owner).filter(|_| !about.catalog.access().follows_database(def.on));
        add(out, (object, 0), owner, 'o');
        add(out, (object, 0), named_in(def.grants.as_deref().unwrap_or_default(), def.owner), 'a');
        let (On::Object(id), false) = (def.on, def.columns.is_empty()) else { continue };
        for (number, column) in about.catalog.numbered_columns(id) {
            for (_, grants) in def.columns.iter().filter(|(id, _)| *id == column.id) {
                add(out, (object, number.into()), named_in(grants, def.owner), 'a');
            }
        }
    }
    for (_, def) in policies::all(about) {
        add(out, ((home.oid(), "pg_policy", def.id.oid()), 0), def.roles.clone(), 'r');
    }
    for (oid, _, entry) in roles::default_privileges(about) {
        let object = ((home.oid(), "pg_default_acl", oid), 0);
        add(out, object, [entry.maker], 'o');
        add(out, object, named_in(&entry.grants, entry.maker), 'a');
    }
}
