//! Dependencies between objects, from which pg_dump derives the order in which to create them.

use quorate_catalog::ObjectId;
use quorate_catalog::defs::Reads;
use quorate_catalog::expressions::literals_of;
use quorate_catalog::foreign_keys::key_index;
use quorate_types::PgType::{Bool, Byte, Int4, Name, Oid, Text};
use quorate_types::full_name;

use super::layout::oid_of;
use super::parts::{default_oid, foreign_oid};
use super::user_types::base_of;
use super::{About, Relation, boolean, int, oid, text};

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    match name {
        "pg_depend" => Some(dependencies(about)),
        "pg_rewrite" => Some(rules(about)),
        _ => None,
    }
}

/// Views with what they read, plain and materialized ones.
fn views<'a>(about: &About<'a>) -> impl Iterator<Item = (ObjectId, &'a Reads)> {
    let plain = about.catalog.views().map(|view| (view.id, &view.reads));
    let stored = about.catalog.tables();
    plain.chain(stored.filter_map(|table| Some((table.id, &table.materialized.as_ref()?.reads))))
}

/// The oid of the rule that a view is.
fn rule_oid(view: ObjectId) -> u32 {
    view.oid() | 1 << 29
}

fn rules(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("rulename", Name),
        ("ev_class", Oid),
        ("ev_type", Byte),
        ("ev_enabled", Byte),
        ("is_instead", Bool),
        ("ev_qual", Text),
        ("ev_action", Text),
    ]);
    for (view, _) in views(about) {
        out.push(vec![
            oid(rule_oid(view)),
            text("_RETURN"),
            oid(view.oid()),
            text("1"),
            text("O"),
            boolean(true),
            text("<>"),
            text("<>"),
        ]);
    }
    out
}

fn dependencies(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("classid", Oid),
        ("objid", Oid),
        ("objsubid", Int4),
        ("refclassid", Oid),
        ("refobjid", Oid),
        ("refobjsubid", Int4),
        ("deptype", Byte),
    ]);
    let class = |name: &str| oid_of(name).unwrap_or_default();
    let (relation, default, rule) = (class("pg_class"), class("pg_attrdef"), class("pg_rewrite"));
    let (constraint, types) = (class("pg_constraint"), class("pg_type"));
    let mut add = |(of, id): (u32, u32), (on, other): (u32, u32), column: usize, how: &str| {
        let column = int(i32::try_from(column).unwrap_or(i32::MAX));
        out.push(vec![oid(of), oid(id), int(0), oid(on), oid(other), column, text(how)]);
    };
    for def in about.catalog.sequences() {
        let Some((table, column)) = def.owner else { continue };
        let Some(table) = about.catalog.table_by_id(table) else { continue };
        let Some(place) = table.position(column) else { continue };
        let how = if table.columns[place].identity.is_some() { "i" } else { "a" };
        add((relation, def.id.oid()), (relation, table.id.oid()), place + 1, how);
    }
    for (view, reads) in views(about) {
        let own = (rule, rule_oid(view));
        add(own, (relation, view.oid()), 0, "i");
        reads.iter().for_each(|(of, _)| add(own, (relation, of.oid()), 0, "n"));
    }
    for table in about.catalog.tables() {
        let own = (relation, table.id.oid());
        for (i, column) in table.visible_columns().enumerate() {
            let ty = column.domain.as_ref().map_or(column.ty.oid(), |domain| domain.oid);
            if column.domain.is_some() || column.ty.is_of_a_user() {
                add(own, (types, ty), 0, "n");
            }
            let Some(value) = column.default.as_ref().filter(|_| column.identity.is_none()) else {
                continue;
            };
            let of = (default, default_oid(table, i));
            add(of, own, i + 1, "a");
            let named = literals_of(&value.sql);
            let is_used = |name: &str| {
                let shown = [full_name::sql(name), full_name::sql_with_schema(name)];
                named.iter().any(|own| shown.contains(own))
            };
            let used = about.catalog.sequences().filter(|def| is_used(&def.name));
            used.for_each(|def| add(of, (relation, def.id.oid()), 0, "n"));
        }
        for (i, key) in table.foreign_keys.iter().enumerate() {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            let of = (constraint, foreign_oid(table, i));
            add(of, own, 0, "a");
            if let Some(index) = key_index(parent, &key.parent_columns) {
                add(of, (relation, parent.index_oid(index)), 0, "n");
            }
        }
    }
    for def in about.catalog.types() {
        if let Some(domain) = base_of(def).filter(|own| own.ty.is_of_a_user()) {
            add((types, def.id.oid()), (types, domain.ty.oid()), 0, "n");
        }
    }
    out
}
