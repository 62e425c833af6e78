//! `quorate_privileges`: a row for each privilege that a role has on an object or a column. The
//! views of `information_schema` about privileges read it.

use quorate_catalog::roles::{Grant, On, RIGHTS, Rights, Sort, role_oid};
use quorate_catalog::{ColumnDef, ObjectId};
use quorate_types::PgType::{Name, Oid, Text};
use quorate_types::keyenc::Datum;

use super::{About, Relation, oid, text, yes};

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    (name == "quorate_privileges").then(|| privileges(about))
}

fn privileges(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("object", Oid),
        ("column_name", Name),
        ("grantor", Oid),
        ("grantee", Oid),
        ("privilege", Text),
        ("is_grantable", Text),
    ]);
    let catalog = about.catalog;
    for (id, columns) in about.columns() {
        add_object(&mut out, about, (id, Sort::Table), &columns);
    }
    let sequences = catalog.sequences().map(|def| (def.id, Sort::Sequence));
    let types = catalog.types().map(|def| (def.id, Sort::Type));
    let routines = catalog.routines().map(|def| (def.id, Sort::Routine));
    for object in sequences.chain(types).chain(routines) {
        add_object(&mut out, about, object, &[]);
    }
    out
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
    let mut add = |column: Datum<'static>, grants: &[Grant]| {
        for grant in grants {
            let acts_as_owner = grant.to.is_some_and(|to| access.has_rights_of(to, owner));
            for (right, _, name) in RIGHTS.iter().filter(|(right, ..)| grant.rights.has(*right)) {
                out.push(vec![
                    oid(id.oid()),
                    column.clone(),
                    oid(role_oid(grant.by)),
                    oid(grant.to.map_or(0, role_oid)),
                    text(*name),
                    yes(acts_as_owner || grant.options.has(*right)),
                ]);
            }
        }
    };
    add(Datum::Null, def.and_then(|def| def.grants.as_deref()).unwrap_or(&by_default));
    for (id, grants) in def.iter().flat_map(|def| &def.columns) {
        if let Some(column) = columns.iter().find(|column| column.id == *id) {
            add(text(&column.name), grants);
        }
    }
}
