//! Constraints, defaults and collations in `pg_catalog`.

use quorate_catalog::expressions::columns_of;
use quorate_catalog::partitions::lookup::acts_alike;
use quorate_catalog::tables::Action;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::{ColumnId, IndexDef, TableDef, TypeDef};
use quorate_types::PgType::{Bool, Byte, Int2, Name, Oid, Text};
use quorate_types::array::element_of;
use quorate_types::collation::{Collated, Collation};
use quorate_types::keyenc::Datum;

use super::pg::{key_places, parent_index, shown_indexes};
use super::user_types::base_of;
use super::{About, INT2S, OIDS, Relation, boolean, numbers, oid, small, text};

/// The collation of all strings, as PostgreSQL numbers it.
pub(super) const DEFAULT_COLLATION: u32 = 100;
/// Where the oids of constraints begin: half way between indexes of tables.
const CONSTRAINT_BIT: u32 = 32;

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "pg_constraint" => constraints(about),
        "pg_attrdef" => defaults(about),
        "pg_collation" => collations(about),
        _ => return None,
    })
}

pub(super) fn constraint_oid(table: &TableDef, index: &IndexDef) -> u32 {
    table.index_oid(index) | CONSTRAINT_BIT
}

/// The oid of a CHECK constraint, by its place among those of its table.
pub(super) fn check_oid(table: &TableDef, place: usize) -> u32 {
    let place = u32::try_from(place).unwrap_or(0);
    (1 << 30 | table.id.oid().wrapping_mul(64)).wrapping_add(place)
}

/// The constraints of all tables: keys.
fn keys<'a>(about: &About<'a>) -> impl Iterator<Item = (&'a TableDef, &'a IndexDef)> {
    let of = |table: &'a std::sync::Arc<TableDef>| {
        let keys = shown_indexes(table).filter(|index| index.constraint);
        keys.map(move |index| (table.as_ref(), index))
    };
    about.tables().flat_map(of)
}

/// Columns of `pg_constraint`.
const CONSTRAINT_COLUMNS: usize = 25;

fn constraints(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("conname", Name),
        ("connamespace", Oid),
        ("contype", Byte),
        ("condeferrable", Bool),
        ("condeferred", Bool),
        ("convalidated", Bool),
        ("conrelid", Oid),
        ("contypid", Oid),
        ("conindid", Oid),
        ("conparentid", Oid),
        ("confrelid", Oid),
        ("confupdtype", Byte),
        ("confdeltype", Byte),
        ("confmatchtype", Byte),
        ("conislocal", Bool),
        ("connoinherit", Bool),
        ("conbin", Text),
        ("conkey", INT2S),
        ("confkey", INT2S),
        ("confdelsetcols", INT2S),
        ("conpfeqop", OIDS),
        ("conppeqop", OIDS),
        ("conffeqop", OIDS),
        ("conexclop", OIDS),
    ]);
    for (table, index) in keys(about) {
        let inherited = parent_index(about, table, index).map(|(of, key)| constraint_oid(of, key));
        out.push(vec![
            oid(constraint_oid(table, index)),
            text(index.name.local()),
            about.namespace(&index.name),
            text(if table.is_primary_key(index) {
                "p"
            } else if index.exclusion.is_some() {
                "x"
            } else {
                "u"
            }),
            boolean(index.deferred.is_some()),
            boolean(index.deferred == Some(true)),
            boolean(true),
            oid(table.id.oid()),
            oid(0),
            oid(table.index_oid(index)),
            oid(inherited.unwrap_or(0)),
            oid(0),
            text(" "),
            text(" "),
            text(" "),
            boolean(inherited.is_none()),
            boolean(true),
            Datum::Null,
            numbers(key_places(table, index)),
            Datum::Null,
            Datum::Null,
            Datum::Null,
            Datum::Null,
            Datum::Null,
            Datum::Null,
        ]);
    }
    check_constraints(about, &mut out);
    foreign_keys(about, &mut out);
    of_domains(about, &mut out);
    out
}

/// The oid of a condition of a domain, by its place.
pub(super) fn domain_check_oid(def: &TypeDef, place: usize) -> u32 {
    let place = u32::try_from(place).unwrap_or(0);
    (1 << 30 | def.id.oid().wrapping_mul(64)).wrapping_add(place)
}

/// Conditions of domains.
fn of_domains(about: &About<'_>, out: &mut Relation) {
    for def in about.types() {
        for (i, check) in base_of(def).iter().flat_map(|domain| &domain.checks).enumerate() {
            let mut row = vec![
                oid(domain_check_oid(def, i)),
                text(&check.name),
                about.namespace(&def.name),
                text("c"),
                boolean(false),
                boolean(false),
                boolean(true),
                oid(0),
                oid(def.id.oid()),
                oid(0),
                oid(0),
                oid(0),
                text(" "),
                text(" "),
                text(" "),
                boolean(true),
                boolean(false),
                text(&check.sql),
            ];
            row.resize(CONSTRAINT_COLUMNS, Datum::Null);
            out.push(row);
        }
    }
}

/// The oid of a foreign key, by its place among those of its table.
pub(super) fn foreign_oid(table: &TableDef, place: usize) -> u32 {
    check_oid(table, place) | CONSTRAINT_BIT
}

fn action(action: Action) -> &'static str {
    match action {
        Action::NoAction => "a",
        Action::Restrict => "r",
        Action::Cascade => "c",
        Action::SetNull => "n",
        Action::SetDefault => "d",
    }
}

/// The table that a partition belongs to.
fn partitioned<'a>(about: &About<'a>, table: &TableDef) -> Option<&'a TableDef> {
    about.catalog.table_by_id(table.partition_of.as_ref()?.parent).map(AsRef::as_ref)
}

fn foreign_keys(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        for (i, key) in table.foreign_keys.iter().enumerate() {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            let index = key_index(parent, &key.parent_columns);
            let inherited = partitioned(about, table).and_then(|of| {
                let keys = about.catalog.foreign_keys_like(&of.name, table);
                Some(foreign_oid(of, keys.iter().position(|other| acts_alike(key, other))?))
            });
            let places = |table: &TableDef, columns: &[ColumnId]| {
                let place = |id: &ColumnId| table.position(*id).map_or(0, |at| at as i64 + 1);
                numbers(columns.iter().map(place).collect::<Vec<_>>())
            };
            let mut row = vec![
                oid(foreign_oid(table, i)),
                text(&key.name),
                about.namespace(&table.name),
                text("f"),
                boolean(key.deferrable),
                boolean(key.deferred),
                boolean(key.valid),
                oid(table.id.oid()),
                oid(0),
                oid(index.map_or(0, |index| parent.index_oid(index))),
                oid(inherited.unwrap_or(0)),
                oid(parent.id.oid()),
                text(action(key.on_update)),
                text(action(key.on_delete)),
                text(if key.full { "f" } else { "s" }),
                boolean(inherited.is_none()),
                boolean(true),
                Datum::Null,
                places(table, &key.columns),
                places(parent, &key.parent_columns),
            ];
            row.resize(CONSTRAINT_COLUMNS, Datum::Null);
            out.push(row);
        }
    }
}

fn check_constraints(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        for (i, check) in table.checks.iter().enumerate() {
            let named = columns_of(&check.sql);
            let shown = table.visible_columns().enumerate();
            let places = shown.filter(|(_, column)| named.contains(&column.name));
            let places: Vec<i64> = places.map(|(place, _)| place as i64 + 1).collect();
            let mut of_parent = partitioned(about, table).into_iter().flat_map(|of| &of.checks);
            let mut row = vec![
                oid(check_oid(table, i)),
                text(&check.name),
                about.namespace(&table.name),
                text("c"),
                boolean(false),
                boolean(false),
                boolean(check.valid),
                oid(table.id.oid()),
                oid(0),
                oid(0),
                oid(0),
                oid(0),
                text(" "),
                text(" "),
                text(" "),
                boolean(of_parent.all(|other| other.name != check.name)),
                boolean(false),
                text(&check.sql),
                numbers(places),
            ];
            row.resize(CONSTRAINT_COLUMNS, Datum::Null);
            out.push(row);
        }
    }
}

/// The oid of a default, by the place of its column among those that are shown.
pub(super) fn default_oid(table: &TableDef, place: usize) -> u32 {
    table.id.oid().wrapping_add(u32::try_from(place).unwrap_or(0))
}

fn defaults(about: &About<'_>) -> Relation {
    let mut out =
        Relation::new(&[("oid", Oid), ("adrelid", Oid), ("adnum", Int2), ("adbin", Text)]);
    for table in about.tables() {
        for (i, column) in table.visible_columns().enumerate() {
            let default = column.default.as_ref().map(|default| &default.sql);
            if let Some(default) =
                default.or(column.generated.as_ref()).filter(|_| column.identity.is_none())
            {
                let place = i16::try_from(i + 1).unwrap_or(i16::MAX);
                out.push(vec![
                    oid(default_oid(table, i)),
                    oid(table.id.oid()),
                    small(place),
                    text(default),
                ]);
            }
        }
    }
    out
}

/// Of the built-in collations of ICU, only the root and those of columns are listed.
fn collations(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("collname", Name),
        ("collnamespace", Oid),
        ("collowner", Oid),
        ("collprovider", Byte),
        ("collisdeterministic", Bool),
        ("collencoding", quorate_types::PgType::Int4),
        ("collcollate", Text),
        ("collctype", Text),
        ("colliculocale", Text),
        ("collversion", Text),
    ]);
    let mut add = |id, name: &str, [schema, owner]: [Datum<'static>; 2], of: Option<&Collation>| {
        let locale = of.and_then(|collation| collation.locale.as_ref());
        let bytewise = if locale.is_some() { Datum::Null } else { text("C") };
        out.push(vec![
            oid(id),
            text(name),
            schema,
            owner,
            text(if locale.is_some() { "i" } else { "c" }),
            boolean(of.is_none_or(|collation| collation.is_deterministic)),
            Datum::Int(-1),
            bytewise.clone(),
            bytewise,
            locale.map_or(Datum::Null, text),
            of.filter(|_| locale.is_some())
                .map_or(Datum::Null, |collation| text(&collation.version)),
        ]);
    };
    let of_system = || [oid(11), oid(super::layout::OWNER_OID)];
    for (id, name) in [(DEFAULT_COLLATION, "default"), (950, "C"), (951, "POSIX")] {
        add(id, name, of_system(), None);
    }
    let catalog = about.catalog;
    let columns = catalog
        .tables()
        .flat_map(|table| &table.columns)
        .chain(catalog.views().flat_map(|view| &view.columns));
    let types = columns.map(|column| column.ty).chain(catalog.types().map(|def| def.ty()));
    let used = types.filter_map(|ty| Collated::in_type(element_of(ty).unwrap_or(ty)));
    let names: std::collections::BTreeSet<&str> =
        used.map(|collated| &*collated.collation().name).chain(["und-x-icu"]).collect();
    for collation in names.into_iter().filter_map(Collation::of_icu) {
        add(collation.oid(), &collation.name, of_system(), Some(&collation));
    }
    for def in about.catalog.collations() {
        let owner = super::roles::owner(about, quorate_catalog::roles::On::Object(def.id));
        let collation = def.collation();
        let schema = about.namespace(&def.name);
        add(collation.oid(), def.name.local(), [schema, owner], Some(collation));
    }
    out
}
