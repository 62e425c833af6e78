//! Databases, schemas, collations and keywords in `pg_catalog`.

use quorate_catalog::roles::On;
use quorate_catalog::routines::built_in::LARGE_OBJECTS;
use quorate_catalog::schemas::{FIXED, PG_CATALOG_OID, PUBLIC_OID};
use quorate_types::collation::Collation;

use super::about::{About, FIRST_ROLE};
use super::relation::{Relation, row};

const UTF8_ENCODING: i32 = 6;
/// `pg_default`
const TABLESPACE_OID: u32 = 1663;

pub(super) fn pg_database(about: &About<'_>, out: &mut Relation) {
    for (id, name) in about.catalog.all_databases(about.database) {
        let locale = about.catalog.locale_of(id);
        let sessions_max =
            about.catalog.access().of(On::Database(id)).and_then(|def| def.sessions_max);
        let icu = locale.and_then(|locale| locale.icu.as_ref());
        out.add(row! {
            oid: id.oid(),
            datname: name,
            datdba: about.owner(On::Database(id)),
            encoding: UTF8_ENCODING,
            datlocprovider: if icu.is_some() { 'i' } else { 'c' },
            datallowconn: true,
            datconnlimit: sessions_max.map_or(-1, u32::cast_signed),
            dattablespace: TABLESPACE_OID,
            datcollate: locale.map_or("C", |locale| &locale.collate),
            datctype: locale.map_or("C.UTF-8", |locale| &locale.ctype),
            daticulocale: icu,
            datacl: about.rights(On::Database(id)),
        });
    }
}

pub(super) fn pg_namespace(about: &About<'_>, out: &mut Relation) {
    let fixed = FIXED.into_iter().filter(|(_, name)| about.catalog.has_schema(name));
    let made = about.schemas().map(|def| (def.id.oid(), def.name.local.as_str()));
    for (oid, name) in fixed.chain(made).filter(|(_, name)| *name != LARGE_OBJECTS) {
        let on = about
            .catalog
            .schema_object(name)
            .ok()
            .filter(|_| oid == PUBLIC_OID || about.catalog.schema(name).is_some());
        out.add(row! {
            oid: oid,
            nspname: name,
            nspowner: on.map_or(FIRST_ROLE, |on| about.owner(on)),
            nspacl: on.and_then(|on| about.rights(on)),
        });
    }
}

fn add_collation(
    out: &mut Relation,
    collation: &Collation,
    name: &str,
    (schema, owner): (u32, u32),
) {
    let locale = collation.locale.as_ref();
    let bytewise = locale.is_none().then(|| collation.ctype.map_or("C", |ctype| ctype.name()));
    out.add(row! {
        oid: collation.oid(),
        collname: name,
        collnamespace: schema,
        collowner: owner,
        collprovider: if locale.is_some() { 'i' } else { 'c' },
        collisdeterministic: collation.is_deterministic,
        collencoding: -1,
        collcollate: bytewise,
        collctype: bytewise,
        colliculocale: locale,
        collversion: locale.map(|_| &collation.version),
    });
}

pub(super) fn pg_collation(about: &About<'_>, out: &mut Relation) {
    for collation in about.catalog.collations_of_icu() {
        add_collation(out, &collation, &collation.name, (PG_CATALOG_OID, FIRST_ROLE));
    }
    for def in about.catalog.collations() {
        let place = (about.namespace(&def.name), about.owner(On::Object(def.id)));
        add_collation(out, def.collation(), def.name.local(), place);
    }
}

/// `pg_get_keywords()`: PostgreSQL's words, which tools quote.
pub(super) fn pg_get_keywords(_: &About<'_>, out: &mut Relation) {
    for (word, kind) in quorate_types::keywords::all() {
        let is_bare = !kind.ends_with('*');
        let kind = kind.trim_end_matches('*');
        out.add(row! {
            word: word,
            catcode: kind,
            barelabel: is_bare,
            catdesc: match kind {
                "U" => "unreserved",
                "C" => "unreserved (cannot be function or type name)",
                "T" => "reserved (can be function or type name)",
                _ => "reserved",
            },
            baredesc: if is_bare { "can be bare label" } else { "requires AS" },
        });
    }
}
