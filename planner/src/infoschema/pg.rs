//! `pg_catalog`, the columns of it that clients and shells read.

use std::sync::Arc;

use quorate_catalog::databases::DATABASE_OID;
use quorate_catalog::expressions::quoted;
use quorate_catalog::names::is_temporary;
use quorate_catalog::partitions::Bound;
use quorate_catalog::partitions::keys::is_copy_of;
use quorate_catalog::roles::{On, Sort};
use quorate_catalog::tables::foreign_keys::referring;
use quorate_catalog::tables::options::shown;
use quorate_catalog::{IndexColumn, IndexDef, IndexId, ObjectId, TableDef, views};
use quorate_types::Element;
use quorate_types::PgType::{self, Bool, Byte, Float4, Int2, Int4, Name, Oid, Text};
use quorate_types::array::element_of;
use quorate_types::collation::Collated;
use quorate_types::keyenc::{Datum, can_be_key};
use quorate_types::names::QualifiedName;

use super::layout::OWNER_OID;
use super::parts::DEFAULT_COLLATION;
use super::user_types::{composites, kind_of, type_oid};
use super::{
    About, INT2_VECTOR, OID_VECTOR, Relation, TEXTS, boolean, float, int, io_functions, oid, roles,
    small, text, texts, vector,
};

/// `pg_catalog`
pub const PG_CATALOG_OID: u32 = 11;
/// `public`
pub const PUBLIC_OID: u32 = 2200;
pub(super) const INFORMATION_SCHEMA_OID: u32 = 13_000;
const UTF8_ENCODING: i32 = 6;
/// `pg_am` of tables and of indexes, as PostgreSQL numbers them.
const HEAP_OID: u32 = 2;
const BTREE_OID: u32 = 403;
const INDEX_METHODS: [(&str, u32); 6] =
    [("btree", 403), ("hash", 405), ("gist", 783), ("gin", 2742), ("spgist", 4000), ("brin", 3580)];
/// `pg_default`
const TABLESPACE_OID: u32 = 1663;
/// Where the oids of operator classes begin.
const FIRST_CLASS_OID: u32 = 10_000;

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "pg_tables" => pg_tables(about),
        "pg_indexes" => pg_indexes(about),
        "pg_database" => pg_database(about),
        "pg_namespace" => pg_namespace(about),
        "pg_class" => pg_class(about),
        "pg_attribute" => pg_attribute(about),
        "pg_index" => pg_index(about),
        "pg_type" => pg_type(about),
        "pg_am" => pg_am(),
        "pg_opclass" => pg_opclass(),
        "pg_tablespace" => pg_tablespace(),
        "pg_inherits" => pg_inherits(about),
        "pg_partitioned_table" => pg_partitioned_table(about),
        "quorate_partitions" => partitions_within(about),
        "pg_get_keywords" => super::keywords::relation(),
        _ => return None,
    })
}

fn pg_tables(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("schemaname", Name),
        ("tablename", Name),
        ("tableowner", Name),
        ("tablespace", Name),
        ("hasindexes", Bool),
        ("hasrules", Bool),
        ("hastriggers", Bool),
        ("rowsecurity", Bool),
    ]);
    for table in about.tables().filter(|table| table.materialized.is_none()) {
        out.push(vec![
            text(table.name.schema()),
            text(table.name.local()),
            roles::owner_name(about, On::Object(table.id)),
            Datum::Null,
            boolean(true),
            boolean(false),
            boolean(!table.rules.triggers.is_empty()),
            boolean(table.rules.has_row_security),
        ]);
    }
    out
}

/// The predicate of a partial index.
fn predicate<'t>(table: &'t TableDef, index: &IndexDef) -> Option<&'t str> {
    index.predicate.and_then(|id| table.part(id)).map(|part| part.name.as_str())
}

/// The expressions of an index.
fn expressions(table: &TableDef, index: &IndexDef) -> Datum<'static> {
    let hidden = |part: &IndexColumn| table.part(part.column).filter(|part| part.hidden);
    let texts: Vec<&str> =
        index.columns.iter().filter_map(hidden).map(|part| part.name.as_str()).collect();
    if texts.is_empty() { Datum::Null } else { text(texts.join(", ")) }
}

/// The indexes a client sees: not an internal key of the rows.
pub(super) fn shown_indexes(table: &TableDef) -> impl Iterator<Item = &IndexDef> {
    let hidden = table.has_internal_key();
    table.indexes.iter().filter(move |index| !(hidden && index.id == IndexId::PRIMARY))
}

fn pg_indexes(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("schemaname", Name),
        ("tablename", Name),
        ("indexname", Name),
        ("tablespace", Name),
        ("indexdef", Text),
    ]);
    for table in about.tables() {
        for index in shown_indexes(table) {
            out.push(vec![
                text(table.name.schema()),
                text(table.name.local()),
                text(index.name.local()),
                Datum::Null,
                text(about.shown().index(table, index)),
            ]);
        }
    }
    out
}

fn pg_database(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("datname", Name),
        ("datdba", Oid),
        ("encoding", Int4),
        ("datcollate", Text),
        ("datctype", Text),
        ("datistemplate", Bool),
        ("datallowconn", Bool),
        ("datconnlimit", Int4),
        ("datlocprovider", Byte),
        ("daticulocale", Text),
        ("datcollversion", Text),
        ("datacl", TEXTS),
        ("dattablespace", Oid),
    ]);
    for (id, name) in about.catalog.numbered_databases(about.database) {
        let of = about.catalog.other_databases.iter().find(|(other, _)| other == name);
        let on = match of {
            _ if id == DATABASE_OID => about.catalog.database(),
            Some((_, id)) => On::Database(*id),
            None => On::Database(ObjectId(0)),
        };
        out.push(vec![
            oid(id),
            text(name),
            roles::owner(about, on),
            int(UTF8_ENCODING),
            text("C"),
            text("C.UTF-8"),
            boolean(false),
            boolean(true),
            int(-1),
            text("c"),
            Datum::Null,
            Datum::Null,
            roles::rights(about, on),
            oid(TABLESPACE_OID),
        ]);
    }
    out
}

/// Which tables are partitions of which.
/// The index of a partitioned table that an index of a partition belongs to. Equal indexes of the
/// two tables are paired in their order.
pub(super) fn parent_index<'a>(
    about: &About<'a>,
    table: &TableDef,
    index: &IndexDef,
) -> Option<(&'a TableDef, &'a IndexDef)> {
    let parent = about.catalog.table_by_id(table.partition_of.as_ref()?.parent)?;
    let is_like = |of: &TableDef, other: &IndexDef| {
        other.constraint == index.constraint && is_copy_of((table, index), (of, other))
    };
    let earlier = shown_indexes(table).take_while(|other| other.id != index.id);
    let rank = earlier.filter(|other| is_like(table, other)).count();
    Some((parent, shown_indexes(parent).filter(|other| is_like(parent, other)).nth(rank)?))
}

fn pg_inherits(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("inhrelid", Oid),
        ("inhparent", Oid),
        ("inhseqno", Int4),
        ("inhdetachpending", Bool),
    ]);
    for table in about.tables() {
        if let Some(of) = &table.partition_of {
            out.push(vec![oid(table.id.oid()), oid(of.parent.oid()), int(1), boolean(false)]);
            for index in shown_indexes(table) {
                if let Some((parent, other)) = parent_index(about, table, index) {
                    let id = table.index_oid(index);
                    let other = parent.index_oid(other);
                    out.push(vec![oid(id), oid(other), int(1), boolean(false)]);
                }
            }
        }
    }
    out
}

fn pg_partitioned_table(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("partrelid", Oid),
        ("partstrat", Byte),
        ("partnatts", Int2),
        ("partdefid", Oid),
        ("partattrs", INT2_VECTOR),
        ("partclass", OID_VECTOR),
        ("partcollation", OID_VECTOR),
        ("partexprs", Text),
    ]);
    for table in about.tables() {
        let Some(by) = &table.partitioning else { continue };
        let place = |name: &String| {
            let at = table.visible_columns().position(|column| quoted(&column.name) == *name);
            at.map_or(0, |at| at as i64 + 1)
        };
        let of = |partition: &&std::sync::Arc<TableDef>| {
            partition.partition_of.as_ref().is_some_and(|of| of.bound == Bound::Default)
        };
        let default = about.catalog.partitions(table.id).find(of);
        let strategy = by.strategy.word()[..1].to_lowercase();
        out.push(vec![
            oid(table.id.oid()),
            text(strategy),
            count(by.keys.len()),
            oid(default.map_or(0, |table| table.id.oid())),
            vector(by.keys.iter().map(place), Int2),
            vector(by.keys.iter().map(|_| 0), Oid),
            vector(by.keys.iter().map(|_| 0), Oid),
            Datum::Null,
        ]);
    }
    out
}

/// Each table that is partitioned or a partition, with all that is within it, itself first.
fn partitions_within(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("quorate_root", Oid),
        ("relid", PgType::RegClass),
        ("parentrelid", PgType::RegClass),
        ("isleaf", Bool),
        ("level", Int4),
    ]);
    let part = |table: &&std::sync::Arc<TableDef>| {
        table.partitioning.is_some() || table.partition_of.is_some()
    };
    for root in about.tables().filter(part) {
        let mut levels = std::collections::HashMap::new();
        for table in about.catalog.with_partitions(root) {
            let parent = table.partition_of.as_ref().map(|of| of.parent);
            let level = parent.and_then(|id| levels.get(&id)).map_or(0, |level| level + 1);
            levels.insert(table.id, level);
            out.push(vec![
                oid(root.id.oid()),
                oid(table.id.oid()),
                parent.map_or(Datum::Null, |parent| oid(parent.oid())),
                boolean(table.partitioning.is_none()),
                int(level),
            ]);
        }
    }
    out
}

fn pg_namespace(about: &About<'_>) -> Relation {
    let mut out =
        Relation::new(&[("oid", Oid), ("nspname", Name), ("nspowner", Oid), ("nspacl", TEXTS)]);
    for (id, name) in [
        (PG_CATALOG_OID, "pg_catalog"),
        (PUBLIC_OID, "public"),
        (INFORMATION_SCHEMA_OID, "information_schema"),
    ] {
        if !about.catalog.has_schema(name) {
            continue;
        }
        let (owner, rights) = match about.catalog.schema_object(name) {
            Ok(on) => (roles::owner(about, on), roles::rights(about, on)),
            Err(_) => (oid(OWNER_OID), Datum::Null),
        };
        out.push(vec![oid(id), text(name), owner, rights]);
    }
    for def in about.catalog.schemas() {
        let on = On::Object(def.id);
        let owner = roles::owner(about, on);
        let rights = roles::rights(about, on);
        out.push(vec![oid(def.id.oid()), text(&def.name.local), owner, rights]);
    }
    out
}

fn count(n: usize) -> Datum<'static> {
    small(i16::try_from(n).unwrap_or(i16::MAX))
}

const CLASS_COLUMNS: &[(&str, PgType)] = &[
    ("oid", Oid),
    ("relname", Name),
    ("relnamespace", Oid),
    ("relowner", Oid),
    ("relkind", Byte),
    ("relnatts", Int2),
    ("relhasindex", Bool),
    ("relispartition", Bool),
    ("relpersistence", Byte),
    ("relam", Oid),
    ("reltype", Oid),
    ("reloftype", Oid),
    ("relfilenode", Oid),
    ("reltablespace", Oid),
    ("relpages", Int4),
    ("reltuples", Float4),
    ("reltoastrelid", Oid),
    ("relisshared", Bool),
    ("relchecks", Int2),
    ("relhasrules", Bool),
    ("relhastriggers", Bool),
    ("relhassubclass", Bool),
    ("relrowsecurity", Bool),
    ("relforcerowsecurity", Bool),
    ("relispopulated", Bool),
    ("relreplident", Byte),
    ("relacl", TEXTS),
    ("reloptions", TEXTS),
    ("relpartbound", Text),
];

fn pg_class(about: &About<'_>) -> Relation {
    let mut out = Relation::new(CLASS_COLUMNS);
    let mut add =
        |id: u32, name: &QualifiedName, kind: &str, counts: (usize, usize, bool), options| {
            let (columns, checks, refers) = counts;
            let on = about.catalog.object(Sort::Table, name).ok();
            let owner = on.map_or_else(|| oid(OWNER_OID), |on| roles::owner(about, on));
            let named = || about.catalog.table(name).and_then(|table| table.materialized.as_ref());
            let of = about.catalog.table(name).filter(|_| matches!(kind, "r" | "p"));
            let rules = of.map(|table| &table.rules);
            let of = of.and_then(|table| table.partition_of.as_ref());
            let is_attached =
                |(table, index): (&Arc<TableDef>, _)| parent_index(about, table, index).is_some();
            let unfilled =
                kind == "m" && named().is_some_and(|materialized| !materialized.populated);
            out.push(vec![
                oid(id),
                text(name.local()),
                about.namespace(name),
                owner,
                text(kind),
                count(columns),
                boolean(matches!(kind, "r" | "m" | "p")),
                boolean(of.is_some() || about.catalog.index(name).is_some_and(is_attached)),
                text(if is_temporary(name.schema()) { "t" } else { "p" }),
                oid(about.catalog.index(name).map_or(HEAP_OID, |(_, index)| method_oid(index))),
                oid(if kind == "c" { id } else { 0 }),
                oid(0),
                oid(id),
                oid(0),
                int(0),
                float(-1.0),
                oid(0),
                boolean(false),
                count(checks),
                boolean(kind == "v"),
                boolean(refers),
                boolean(false),
                boolean(rules.is_some_and(|rules| rules.has_row_security)),
                boolean(rules.is_some_and(|rules| rules.forces_row_security)),
                boolean(!unfilled),
                text(if matches!(kind, "i" | "I") { "n" } else { "d" }),
                on.map_or(Datum::Null, |on| roles::rights(about, on)),
                options,
                of.map_or(Datum::Null, |of| text(of.bound.sql())),
            ]);
        };
    for table in about.tables() {
        let refers = has_triggers(about, table);

        let counts = (table.visible_columns().count(), table.checks.len(), refers);
        let stored = if table.materialized.is_some() { "m" } else { "r" };
        let kind = if table.partitioning.is_some() { "p" } else { stored };
        add(table.id.oid(), &table.name, kind, counts, options(shown(table)));
        for index in shown_indexes(table) {
            let counts = (index.columns.len(), 0, false);
            let kind = if table.partitioning.is_some() { "I" } else { "i" };
            add(table.index_oid(index), &index.name, kind, counts, Datum::Null);
        }
    }
    for (def, fields) in composites(about) {
        add(def.id.oid(), &def.name, "c", (fields.len(), 0, false), Datum::Null);
    }
    for view in about.views() {
        let counts = (view.columns.len(), 0, !view.rules.triggers.is_empty());
        add(view.id.oid(), &view.name, "v", counts, options(views::shown_options(view)));
    }
    for def in about.sequences() {
        add(def.id.oid(), &def.name, "S", (3, 0, false), Datum::Null);
    }
    out
}

/// Foreign keys count, as in PostgreSQL, where triggers enforce them: psql looks for them then.
fn has_triggers(about: &About<'_>, table: &TableDef) -> bool {
    let mut inherited = about.catalog.ancestors(table).flat_map(|table| &table.rules.triggers);
    !table.rules.triggers.is_empty()
        || inherited.any(|trigger| trigger.is_for_each_row)
        || !table.foreign_keys.is_empty()
        || referring(about.catalog, table.id).next().is_some()
}

fn method_oid(index: &IndexDef) -> u32 {
    INDEX_METHODS
        .iter()
        .find(|(name, _)| *name == index.method())
        .map_or(BTREE_OID, |method| method.1)
}

fn options(shown: Vec<String>) -> Datum<'static> {
    if shown.is_empty() { Datum::Null } else { texts(shown) }
}

fn pg_attribute(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("attrelid", Oid),
        ("attname", Name),
        ("atttypid", Oid),
        ("attlen", Int2),
        ("attnum", Int2),
        ("atttypmod", Int4),
        ("attnotnull", Bool),
        ("atthasdef", Bool),
        ("attisdropped", Bool),
        ("attidentity", Byte),
        ("attgenerated", Byte),
        ("attcollation", Oid),
        ("attstorage", Byte),
        ("attcompression", Byte),
        ("attstattarget", Int4),
        ("attndims", Int4),
        ("attislocal", Bool),
        ("attinhcount", Int4),
        ("atthasmissing", Bool),
        ("attacl", TEXTS),
        ("attoptions", TEXTS),
    ]);
    let types = composites(about);
    let fields = types.iter().map(|(def, fields)| (def.id, fields.iter().collect()));
    for (id, columns) in about.columns().chain(fields) {
        for (i, column) in columns.into_iter().enumerate() {
            out.push(vec![
                oid(id.oid()),
                text(&column.name),
                oid(type_oid(column)),
                small(column.ty.typlen()),
                count(i + 1),
                int(if column.domain.is_some() { -1 } else { column.ty.typmod() }),
                boolean(!column.nullable),
                boolean(
                    (column.default.is_some() && column.identity.is_none())
                        || column.generated.is_some(),
                ),
                boolean(false),
                text(column.identity.map_or("", |always| if always { "a" } else { "d" })),
                text(if column.generated.is_some() { "s" } else { "" }),
                oid(collation_of(column.ty)),
                text(storage_of(column.ty)),
                text(""),
                int(-1),
                int(element_of(column.ty).is_some().into()),
                boolean(true),
                int(0),
                boolean(false),
                roles::column_rights(about, id, column.id),
                Datum::Null,
            ]);
        }
    }
    out
}

pub(super) fn collation_of(ty: PgType) -> u32 {
    match ty {
        PgType::Name => 950,
        ty if ty.is_string() => DEFAULT_COLLATION,
        _ if let Some(text) = Collated::in_type(element_of(ty).unwrap_or(ty)) => {
            text.collation().oid()
        }
        _ => 0,
    }
}

/// `attstorage`: how PostgreSQL would keep values that are long.
pub(super) fn storage_of(ty: PgType) -> &'static str {
    match ty.uncollated() {
        PgType::Numeric(_) | PgType::Wide(..) => "m",
        PgType::Bytea => "x",
        PgType::Name => "p",
        ty if ty.is_string() => "x",
        _ => "p",
    }
}

fn pg_index(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("indexrelid", Oid),
        ("indrelid", Oid),
        ("indnatts", Int2),
        ("indisunique", Bool),
        ("indisprimary", Bool),
        ("indisvalid", Bool),
        ("indkey", INT2_VECTOR),
        ("indnkeyatts", Int2),
        ("indisclustered", Bool),
        ("indisreplident", Bool),
        ("indisexclusion", Bool),
        ("indimmediate", Bool),
        ("indisready", Bool),
        ("indislive", Bool),
        ("indnullsnotdistinct", Bool),
        ("indexprs", Text),
        ("indpred", Text),
        ("indoption", INT2_VECTOR),
        ("indclass", OID_VECTOR),
        ("indcollation", OID_VECTOR),
    ]);
    for table in about.tables() {
        for index in shown_indexes(table) {
            let places = key_places(table, index);
            let types = || index.columns.iter().filter_map(|part| table.part(part.column));
            // 1: descending, 2: NULLs first.
            let options = index.columns.iter().map(|part| {
                let nulls_first = part.nulls_first.unwrap_or(part.descending);
                i64::from(part.descending) + 2 * i64::from(nulls_first)
            });
            let primary = table.is_primary_key(index);
            out.push(vec![
                oid(table.index_oid(index)),
                oid(table.id.oid()),
                count(index.columns.len() + index.include.len()),
                boolean(index.is_declared_unique() || primary),
                boolean(primary),
                boolean(!index.is_being_built() && !index.stale),
                vector(places, Int2),
                count(index.columns.len()),
                boolean(false),
                boolean(false),
                boolean(index.exclusion.is_some()),
                boolean(true),
                boolean(true),
                boolean(true),
                boolean(index.nulls_equal),
                expressions(table, index),
                predicate(table, index).map_or(Datum::Null, text),
                vector(options, Int2),
                vector(types().map(|column| i64::from(class_of(column.ty))), Oid),
                vector(types().map(|column| i64::from(collation_of(column.ty))), Oid),
            ]);
        }
    }
    out
}

/// The columns of an index by their numbers in the table.
pub(super) fn key_places<'a>(
    table: &'a TableDef,
    index: &'a IndexDef,
) -> impl Iterator<Item = i64> + 'a {
    let place = |id| table.position(id).and_then(|at| i64::try_from(at + 1).ok());
    let columns = index.columns.iter().map(|part| part.column).chain(index.include.clone());
    columns.map(move |id| place(id).unwrap_or(0))
}

/// `pg_opclass`: one for each type that can be a key, numbered like it.
fn pg_opclass() -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("opcmethod", Oid),
        ("opcname", Name),
        ("opcnamespace", Oid),
        ("opcowner", Oid),
        ("opcintype", Oid),
        ("opcdefault", Bool),
    ]);
    for ty in all_types().filter(|ty| can_be_key(*ty)) {
        out.push(vec![
            oid(class_of(ty)),
            oid(BTREE_OID),
            text(format!("{}_ops", ty.typname())),
            oid(PG_CATALOG_OID),
            oid(OWNER_OID),
            oid(ty.oid()),
            boolean(true),
        ]);
    }
    out
}

fn class_of(ty: PgType) -> u32 {
    FIRST_CLASS_OID + ty.oid()
}

const TYPES: [PgType; 24] = [
    PgType::Bool,
    PgType::Bytea,
    PgType::Byte,
    PgType::Name,
    PgType::Int8,
    PgType::Int2,
    PgType::Int4,
    PgType::Text,
    PgType::Oid,
    PgType::Float4,
    PgType::Float8,
    PgType::Char(None),
    PgType::Varchar(None),
    PgType::Date,
    PgType::Timestamp,
    PgType::TimestampTz,
    PgType::Interval,
    PgType::Numeric(None),
    PgType::RegType,
    PgType::RegClass,
    PgType::Uuid,
    PgType::Json,
    PgType::Jsonb,
    PgType::Time,
];

/// The built-in types.
fn all_types() -> impl Iterator<Item = PgType> + Clone {
    let simple = quorate_types::simple::RECORDS.iter().map(|record| PgType::Simple(record.ty));
    TYPES.into_iter().chain(simple)
}

fn pg_type(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("typname", Name),
        ("typnamespace", Oid),
        ("typowner", Oid),
        ("typlen", Int2),
        ("typtype", Byte),
        ("typrelid", Oid),
        ("typelem", Oid),
        ("typarray", Oid),
        ("typbasetype", Oid),
        ("typdelim", Byte),
        ("typcollation", Oid),
        ("typnotnull", Bool),
        ("typtypmod", Int4),
        ("typisdefined", Bool),
        ("typdefault", Text),
        ("typstorage", Byte),
        ("typcategory", Byte),
        ("typispreferred", Bool),
        ("typbyval", Bool),
        ("typalign", Byte),
        ("typinput", Text),
        ("typoutput", Text),
        ("typreceive", Text),
        ("typsend", Text),
        ("typdefaultbin", Text),
    ]);
    let arrays = all_types().filter_map(|ty| Element::of(ty).map(PgType::Array));
    let arrays = arrays.chain([INT2_VECTOR, OID_VECTOR]);
    for ty in all_types().chain(arrays) {
        let element = element_of(ty).map_or(0, |element| element.oid());
        let array = Element::of(ty).map_or(0, Element::array_oid);
        let mut row = vec![
            oid(ty.oid()),
            text(ty.typname()),
            oid(PG_CATALOG_OID),
            oid(OWNER_OID),
            small(ty.typlen()),
            text(kind_of(ty)),
            oid(0),
            oid(element),
            oid(array),
            oid(0),
            text(","),
            oid(collation_of(ty)),
            boolean(false),
            int(-1),
            boolean(true),
            Datum::Null,
            text(storage_of(ty)),
        ];
        row.extend(super::type_traits::of(ty));
        row.extend(io_functions::names(ty.typname(), kind_of(ty), ""));
        row.push(Datum::Null);
        out.push(row);
    }
    super::type_traits::pseudo_types().for_each(|row| out.push(row));
    super::user_types::add_types(about, &mut out);
    out
}

/// The columns of `pg_settings`, whose rows are the session's.
pub(super) const SETTINGS: &[(&str, PgType)] = &[
    ("name", Text),
    ("setting", Text),
    ("unit", Text),
    ("category", Text),
    ("short_desc", Text),
    ("context", Text),
    ("vartype", Text),
    ("source", Text),
    ("boot_val", Text),
    ("reset_val", Text),
];

fn pg_tablespace() -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("spcname", Name),
        ("spcowner", Oid),
        ("spcacl", TEXTS),
        ("spcoptions", TEXTS),
    ]);
    let name = text("pg_default");
    let none = Datum::Null;
    out.push(vec![oid(TABLESPACE_OID), name, oid(OWNER_OID), none.clone(), none]);
    out
}

fn pg_am() -> Relation {
    let mut out = Relation::new(&[("oid", Oid), ("amname", Name), ("amtype", Byte)]);
    out.push(vec![oid(HEAP_OID), text("heap"), text("t")]);
    INDEX_METHODS.iter().for_each(|(name, id)| out.push(vec![oid(*id), text(*name), text("i")]));
    out
}
