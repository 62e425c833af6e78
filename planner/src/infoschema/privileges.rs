//! `quorate_privileges`: a row for each privilege that a role has on an object or a column. The
//! views of `information_schema` about privileges read it.

use quorate_catalog::roles::{Grant, On, RIGHTS, Rights, Sort, role_oid};
use quorate_catalog::{ColumnDef, ObjectId};

use super::about::About;
use super::relation::{Relation, row};

pub(super) fn privileges(about: &About<'_>, out: &mut Relation) {
    let catalog = about.catalog;
    for (id, columns) in about.columns() {
        add_object(out, about, (id, Sort::Table), &columns);
    }
    let sequences = about.sequences().map(|def| (def.id, Sort::Sequence));
    let types = catalog.types().map(|def| (def.id, Sort::Type));
    let routines = catalog.routines().map(|def| (def.id, Sort::Routine));
    for object in sequences.chain(types).chain(routines) {
        add_object(out, about, object, &[]);
    }
}

fn add_object(
    out: &mut Relation,
    about: &About<'_>,
    (id, sort): (ObjectId, Sort),
    columns: &[&ColumnDef],
) {
    let access = about.catalog.access();
    let (def, owner) = (access.of(On::Object(id)), access.owner(On::Object(id)));
    let by_default = [(Some(owner), sort.all()), (None, sort.of_everybody())]
        .map(|(to, rights)| Grant { to, by: owner, rights, options: Rights::default() });
    let mut add = |column: Option<&String>, grants: &[Grant]| {
        for grant in grants {
            let acts_as_owner = grant.to.is_some_and(|to| access.has_rights_of(to, owner));
            for (right, _, name) in RIGHTS.iter().filter(|(right, ..)| grant.rights.has(*right)) {
                out.add(row! {
                    object: id.oid(),
                    column_name: column,
                    grantor: role_oid(grant.by),
                    grantee: grant.to.map_or(0, role_oid),
                    privilege: *name,
                    is_grantable: acts_as_owner || grant.options.has(*right),
                    has_option: grant.options.has(*right),
                });
            }
        }
    };
    add(None, def.and_then(|def| def.grants.as_deref()).unwrap_or(&by_default));
    for (id, grants) in def.iter().flat_map(|def| &def.columns) {
        if let Some(column) = columns.iter().find(|column| column.id == *id) {
            add(Some(&column.name), grants);
        }
    }
}
