//! `pg_description` and `pg_shdescription`.

use std::sync::Arc;

use quorate_catalog::extensions::{AVAILABLE, Extension, PLPGSQL};
use quorate_catalog::listed::ListedKind;
use quorate_catalog::roles::On;
use quorate_catalog::schemas::{PG_CATALOG, PG_CATALOG_OID, PUBLIC_OID};
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId};
use quorate_functions::cast::string;
use quorate_types::keyenc::Datum;
use quorate_types::names::PUBLIC;

use super::about::About;
use super::constraints::{check_oid, foreign_oid, key_oid};
use super::extensions::{self, Installed};
use super::layout::{Layout, catalog_oid};
use super::relation::{Relation, row};
use super::triggers;
use super::types::base_of;

fn add(out: &mut Relation, (class, oid): (&str, u32), comment: Option<impl AsRef<str>>) -> bool {
    let Some(text) = comment else { return false };
    out.add(row! { objoid: oid, classoid: catalog_oid(class), description: text.as_ref() });
    true
}

fn add_columns<'c>(
    out: &mut Relation,
    id: ObjectId,
    columns: impl Iterator<Item = (i16, &'c ColumnDef)>,
) {
    for (number, column) in columns {
        if add(out, ("pg_class", id.oid()), column.comment.as_ref()) {
            out.amend(row! { objsubid: number });
        }
    }
}

pub(super) fn pg_description(about: &About<'_>, out: &mut Relation) {
    let catalog = about.catalog;
    let of_object = |id| catalog.access().of(On::Object(id))?.comment.as_ref();
    add(out, ("pg_namespace", PG_CATALOG_OID), Some("system catalog schema"));
    let of_public = catalog.has_schema(PUBLIC).then_some("standard public schema");
    add(out, ("pg_namespace", PUBLIC_OID), of_public);
    for def in catalog.schemas() {
        add(out, ("pg_namespace", def.id.oid()), def.comment.as_ref());
    }
    // Finding the extensions takes long, and no other object has one of their oids.
    let is_extension =
        |id: &ObjectId| AVAILABLE.iter().any(|of| ObjectId::of_oid(of.oid()) == Some(*id));
    if about.only.is_none_or(|ids| ids.iter().any(is_extension)) {
        for Installed { extension, comment, .. } in extensions::installed(about) {
            add(out, ("pg_extension", extension.oid()), comment);
        }
    } else if let Some(plpgsql) = Extension::named(PLPGSQL) {
        add(out, ("pg_extension", plpgsql.oid()), Some(plpgsql.comment));
    }
    for def in catalog.listed().filter(|def| def.kind() != ListedKind::Extension) {
        add(out, (def.kind().table(), def.oid), def.comment.as_ref());
    }
    for def in catalog.collations() {
        add(out, ("pg_collation", def.collation().oid()), of_object(def.id));
    }
    for (oid, _, def) in triggers::all(about.with_triggers().iter()) {
        add(out, ("pg_trigger", oid), def.comment.as_ref());
    }
    // A policy has an id of its own, which does not lead to its table.
    for def in
        catalog.linked_tables(quorate_catalog::Link::Policies).flat_map(|of| &of.rules.policies)
    {
        add(out, ("pg_policy", def.id.oid()), def.comment.as_ref());
    }
    for def in about.routines() {
        add(out, ("pg_proc", def.id.oid()), def.comment.as_ref());
    }
    for def in about.sequences() {
        add(out, ("pg_class", def.id.oid()), of_object(def.id));
    }
    for def in about.types() {
        add(out, ("pg_type", def.id.oid()), of_object(def.id));
        for (place, check) in base_of(def).iter().flat_map(|domain| &domain.checks).enumerate() {
            add(out, ("pg_constraint", check_oid(def.id, place)), check.comment.as_ref());
        }
    }
    for view in about.views() {
        add(out, ("pg_class", view.id.oid()), view.comment.as_ref());
        add_columns(out, view.id, (1..).zip(&view.columns));
    }
    for table in about.tables() {
        add(out, ("pg_class", table.id.oid()), table.comment.as_ref());
        add_columns(out, table.id, table.numbered_columns());
        for index in table.shown_indexes() {
            add(out, ("pg_class", table.index_oid(index)), index.comment.as_ref());
            let of_constraint = index.constraint_comment().filter(|_| index.constraint);
            add(out, ("pg_constraint", key_oid(table, index)), of_constraint);
        }
        for (place, check) in table.checks.iter().enumerate() {
            add(out, ("pg_constraint", check_oid(table.id, place)), check.comment.as_ref());
        }
        for (place, key) in table.foreign_keys.iter().enumerate() {
            add(out, ("pg_constraint", foreign_oid(table, place)), key.comment.as_ref());
        }
    }
}

pub(super) fn pg_shdescription(about: &About<'_>, out: &mut Relation) {
    let access = about.catalog.access();
    for (id, _) in about.catalog.all_databases(about.database) {
        let comment = access.of(On::Database(id)).and_then(|def| def.comment.as_ref());
        add(out, ("pg_database", id.oid()), comment);
    }
    for role in access.roles() {
        add(out, ("pg_authid", role.oid()), role.comment.as_ref());
    }
}

/// The comment on an object of a catalog, or of any. `part` is the number of a column, or 0; a role
/// or a database has none.
pub(crate) fn find(
    catalog: &Arc<CatalogSnapshot>,
    oid: u32,
    class: Option<&str>,
    part: Option<i32>,
) -> Option<String> {
    let (name, fill): (_, super::Fill) = match part {
        Some(_) => ("pg_description", pg_description),
        None => ("pg_shdescription", pg_shdescription),
    };
    let mut out = Relation::new(Layout::of(PG_CATALOG, name)?);
    fill(&About::some(catalog, &catalog.owners_of(oid)), &mut out);
    let is = |value: &Datum<'_>, wanted: Option<i64>| {
        wanted.is_none_or(|wanted| *value == Datum::Int(wanted))
    };
    let class = class.map(|class| catalog_oid(class).into());
    let is_wanted = |row: &&Vec<Datum<'_>>| {
        is(&row[0], Some(oid.into())) && is(&row[1], class) && is(&row[2], part.map(i64::from))
    };
    string(out.rows.iter().find(is_wanted)?.last()?).ok().map(str::to_owned)
}
