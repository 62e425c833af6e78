//! `columns`, `domains` and `attributes`.

use quorate_catalog::built_in::{PG_ATTRIBUTE, PG_TYPE};
use quorate_catalog::{ColumnDef, ObjectId};
use quorate_types::names::QualifiedName;

use super::{data_types, named, system_relations};
use crate::infoschema::about::About;
use crate::infoschema::attributes::{collation_of, default_of, modifier_of};
use crate::infoschema::relation::{Relation, row};
use crate::infoschema::types::{Traits, base_of, base_type, composites, type_oid};
use crate::infoschema::views::writable_columns;

/// A column as `pg_attribute` has it.
struct Attribute<'a> {
    name: &'a str,
    number: i32,
    ty: u32,
    modifier: i32,
    collation: u32,
    is_nullable: bool,
}

/// If a type is a domain: the type that it is made of with its modifier, and whether it has NULL.
fn domain(about: &About<'_>, oid: u32) -> Option<((u32, i32), bool)> {
    if let Some(row) = PG_TYPE.get(oid) {
        let base = (row.number("typbasetype"), row.number("typtypmod"));
        return (base.0 != 0).then_some((base, true));
    }
    let domain = base_of(about.catalog.type_by_id(ObjectId::of_oid(oid)?)?)?;
    Some((base_type(domain), domain.nullable))
}

/// Describes a type in the last row.
fn amend_type(about: &About<'_>, out: &mut Relation, (oid, modifier): (u32, i32)) {
    let (kind, name) = data_types::names(about, oid);
    out.amend(row! { data_type: kind }.into_iter().chain(data_types::limits(oid, modifier)));
    match out.layout.name {
        "attributes" => out.amend(named!(about, "attribute_udt", &name)),
        _ => out.amend(named!(about, "udt", &name)),
    }
}

fn add(about: &About<'_>, out: &mut Relation, table: &QualifiedName, column: &Attribute<'_>) {
    let domain = domain(about, column.ty);
    out.add(named!(about, "table", table));
    out.amend(row! {
        column_name: column.name,
        ordinal_position: column.number,
        is_nullable: column.is_nullable && domain.is_none_or(|(_, has_null)| has_null),
        dtd_identifier: column.number,
        is_self_referencing: false,
        is_identity: false,
        identity_cycle: false,
        is_generated: "NEVER",
        is_updatable: false,
    });
    amend_type(about, out, domain.map_or((column.ty, column.modifier), |(base, _)| base));
    out.amend(data_types::collation(about, column.collation));
    if domain.is_some() {
        out.amend(named!(about, "domain", &data_types::names(about, column.ty).1));
    }
}

fn add_defined(
    about: &About<'_>,
    out: &mut Relation,
    (id, table): (ObjectId, &QualifiedName),
    (number, column): (i32, &ColumnDef),
) {
    let attribute = Attribute {
        name: &column.name,
        number,
        ty: type_oid(column),
        modifier: modifier_of(column),
        collation: collation_of(column),
        is_nullable: column.nullable,
    };
    add(about, out, table, &attribute);
    let shown = |sql: &String| about.shown().expression(sql);
    out.amend(row! {
        column_default: default_of(about.catalog, column).map(shown),
        is_generated: if column.generated.is_some() { "ALWAYS" } else { "NEVER" },
        generation_expression: column.generated.as_ref().map(shown),
        is_updatable: true,
    });
    let Some(is_always) = column.identity else { return };
    for def in about.catalog.sequences_of(id).filter(|def| def.owner == Some((id, column.id))) {
        out.amend(row! {
            is_identity: true,
            identity_generation: if is_always { "ALWAYS" } else { "BY DEFAULT" },
            identity_start: def.start,
            identity_increment: def.increment,
            identity_maximum: def.max,
            identity_minimum: def.min,
            identity_cycle: def.cycle,
        });
    }
}

pub(in crate::infoschema) fn columns(about: &About<'_>, out: &mut Relation) {
    for (table, class) in system_relations(about) {
        for row in PG_ATTRIBUTE.with_oid(class.oid()) {
            let attribute = Attribute {
                name: row.text("attname"),
                number: row.number("attnum"),
                ty: row.number("atttypid"),
                modifier: row.number("atttypmod"),
                collation: row.number("attcollation"),
                is_nullable: !row.is("attnotnull"),
            };
            add(about, out, &table, &attribute);
        }
    }
    for table in about.base_tables() {
        for (number, column) in table.numbered_columns() {
            add_defined(about, out, (table.id, &table.name), (number.into(), column));
        }
    }
    for view in about.views() {
        let mut writable = writable_columns(about, view).into_iter();
        for numbered in (1..).zip(&view.columns) {
            add_defined(about, out, (view.id, &view.name), numbered);
            out.amend(row! { is_updatable: writable.next() == Some(true) });
        }
    }
}

pub(in crate::infoschema) fn domains(about: &About<'_>, out: &mut Relation) {
    for def in about.types() {
        let Some(domain) = base_of(def) else { continue };
        let default = domain.default.as_ref().map(|default| about.shown().expression(&default.sql));
        out.add(named!(about, "domain", &def.name));
        out.amend(row! { domain_default: default, dtd_identifier: 1 });
        amend_type(about, out, base_type(domain));
        out.amend(data_types::collation(about, Traits::of_defined(def).collation));
    }
}

pub(in crate::infoschema) fn attributes(about: &About<'_>, out: &mut Relation) {
    for (def, fields) in composites(about) {
        for (number, field) in (1..).zip(&fields) {
            out.add(named!(about, "udt", &def.name));
            out.amend(row! {
                attribute_name: &field.name,
                ordinal_position: number,
                is_nullable: true,
                dtd_identifier: number,
                is_derived_reference_attribute: false,
            });
            amend_type(about, out, (field.ty.oid(), field.ty.typmod()));
            out.amend(data_types::collation(about, collation_of(field)));
        }
    }
}
