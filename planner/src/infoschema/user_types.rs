//! User-defined types, sequences and comments in `pg_catalog` and `information_schema`.

use quorate_catalog::roles::On;
use quorate_catalog::types::DomainDef;
use quorate_catalog::{ColumnDef, TypeDef, TypeKind};
use quorate_types::PgType::{self, Bool, Float4, Int4, Int8, Name, Oid, Text};
use quorate_types::array::element_of;
use quorate_types::keyenc::Datum;
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::simple::range::Subtype;
use quorate_types::{Element, RowType, Simple};

use super::parts::{check_oid, constraint_oid, foreign_oid};
use super::pg::{PG_CATALOG_OID, PUBLIC_OID, collation_of, storage_of};
use super::{About, Relation, boolean, float, int, io_functions, oid, roles, small, text};

/// `pg_class`, `pg_constraint`: what a comment is on.
const CLASS_TABLE: u32 = 1259;
const CONSTRAINT_TABLE: u32 = 2606;

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "pg_enum" => labels(about),
        "pg_range" => ranges(),
        "pg_description" => comments(about),
        "pg_sequence" => sequences(about),
        _ => return None,
    })
}

fn labels(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("enumtypid", Oid),
        ("enumsortorder", Float4),
        ("enumlabel", Name),
    ]);
    for def in about.types() {
        let TypeKind::Enum(enum_type) = def.kind else { continue };
        for (i, (place, label)) in enum_type.def().labels.iter().enumerate() {
            // Unique to each label, and stable for as long as the label exists.
            let id = enum_type.def().oid.wrapping_add((place >> 16) as u32) | 1 << 31;
            out.push(vec![oid(id), oid(enum_type.def().oid), float(i as f32 + 1.0), text(label)]);
        }
    }
    out
}

fn sequences(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("seqrelid", Oid),
        ("seqtypid", Oid),
        ("seqstart", Int8),
        ("seqincrement", Int8),
        ("seqmax", Int8),
        ("seqmin", Int8),
        ("seqcache", Int8),
        ("seqcycle", Bool),
    ]);
    let long = |value| Datum::Int(value);
    for def in about.sequences() {
        out.push(vec![
            oid(def.id.oid()),
            oid(def.ty.oid()),
            long(def.start),
            long(def.increment),
            long(def.max),
            long(def.min),
            long(def.cache),
            Datum::Bool(def.cycle),
        ]);
    }
    out
}

/// `pg_namespace`
const SCHEMA_TABLE: u32 = 2615;
/// `pg_proc`
const ROUTINE_TABLE: u32 = 1255;

pub(super) fn comments(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("objoid", Oid),
        ("classoid", Oid),
        ("objsubid", Int4),
        ("description", Text),
    ]);
    let mut add = |id: u32, class: u32, part: usize, comment: &Option<String>| {
        if let Some(comment) = comment {
            let part = int(i32::try_from(part).unwrap_or(i32::MAX));
            out.push(vec![oid(id), oid(class), part, text(comment)]);
        }
    };
    add(PG_CATALOG_OID, SCHEMA_TABLE, 0, &Some("system catalog schema".into()));
    if about.catalog.has_schema("public") {
        add(PUBLIC_OID, SCHEMA_TABLE, 0, &Some("standard public schema".into()));
    }
    for schema in about.catalog.schemas() {
        add(schema.id.oid(), SCHEMA_TABLE, 0, &schema.comment);
    }
    for (id, _, def) in super::triggers::all(about.with_triggers().iter()) {
        add(id, super::layout::oid_of("pg_trigger").unwrap_or_default(), 0, &def.comment);
    }
    for def in about.tables().flat_map(|table| &table.rules.policies) {
        add(def.id.oid(), super::layout::oid_of("pg_policy").unwrap_or_default(), 0, &def.comment);
    }
    for def in about.routines() {
        add(def.id.oid(), ROUTINE_TABLE, 0, &def.comment);
    }
    for view in about.views() {
        add(view.id.oid(), CLASS_TABLE, 0, &view.comment);
        for (i, column) in view.columns.iter().enumerate() {
            add(view.id.oid(), CLASS_TABLE, i + 1, &column.comment);
        }
    }
    for table in about.tables() {
        add(table.id.oid(), CLASS_TABLE, 0, &table.comment);
        for (i, column) in table.visible_columns().enumerate() {
            add(table.id.oid(), CLASS_TABLE, i + 1, &column.comment);
        }
        for index in &table.indexes {
            add(table.index_oid(index), CLASS_TABLE, 0, &index.comment);
            if index.constraint {
                add(constraint_oid(table, index), CONSTRAINT_TABLE, 0, &index.comment);
            }
        }
        for (i, check) in table.checks.iter().enumerate() {
            add(check_oid(table, i), CONSTRAINT_TABLE, 0, &check.comment);
        }
        for (i, key) in table.foreign_keys.iter().enumerate() {
            add(foreign_oid(table, i), CONSTRAINT_TABLE, 0, &key.comment);
        }
    }
    out
}

/// The oid that `pg_attribute` gives the type of a column: that of its domain if it has one.
pub(super) fn type_oid(column: &ColumnDef) -> u32 {
    column.domain.as_ref().map_or_else(|| column.ty.oid(), |domain| domain.type_oid())
}

/// The name of an enumerated or composite type, or of that of an array's elements.
fn defined_name(ty: PgType) -> Option<QualifiedName> {
    match element_of(ty).unwrap_or(ty) {
        PgType::Enum(labels) => Some(labels.def().name.clone()),
        ty => Some(RowType::in_type(ty)?.def().name.clone()),
    }
}

/// `data_type`, `udt_schema`, `udt_name`, `domain_schema`, `domain_name` of a column.
pub(super) fn names_of(column: &ColumnDef) -> [Datum<'static>; 5] {
    let shown = match column.ty {
        ty if ty.is_of_a_user() => "USER-DEFINED",
        PgType::Array(element) if !element.is_vector() => "ARRAY",
        ty if quorate_functions::extensions::has_type(ty) => "USER-DEFINED",
        ty => ty.sql_name(),
    };
    let defined = defined_name(column.ty);
    let schema = match defined.as_ref().map(QualifiedName::schema) {
        Some(schema) if schema != PUBLIC => schema,
        _ if column.ty.is_of_a_user() => PUBLIC,
        _ => "pg_catalog",
    };
    let (of, domain) = match column.domain.as_ref().filter(|domain| !domain.is_array) {
        Some(domain) => (text(domain.name.schema()), text(domain.name.local())),
        None => (Datum::Null, Datum::Null),
    };
    [text(shown), text(schema), text(column.ty.typname()), of, domain]
}

/// Whether a type is a domain, and of what.
pub(super) fn base_of(def: &TypeDef) -> Option<&DomainDef> {
    match &def.kind {
        TypeKind::Domain(domain) => Some(domain),
        _ => None,
    }
}

fn ranges() -> Relation {
    let mut out = Relation::new(&[("rngtypid", Oid), ("rngsubtype", Oid), ("rngmultitypid", Oid)]);
    for of in Subtype::ALL {
        let [range, multi] = [Simple::Range(of), Simple::Multirange(of)].map(PgType::Simple);
        out.push([range, of.ty(), multi].map(|ty| oid(ty.oid())).into());
    }
    out
}

/// `pg_type.typtype` of a type that is no domain.
pub(super) fn kind_of(ty: PgType) -> &'static str {
    match ty {
        PgType::Enum(_) => "e",
        PgType::Simple(Simple::Row(_)) => "c",
        PgType::Simple(Simple::Range(_)) => "r",
        PgType::Simple(Simple::Multirange(_)) => "m",
        _ => "b",
    }
}

/// Composite types with their fields as columns. Each is a relation, too, under the same oid.
pub(super) fn composites<'a>(about: &About<'a>) -> Vec<(&'a TypeDef, Vec<ColumnDef>)> {
    let columns = |def: &'a std::sync::Arc<TypeDef>| {
        let TypeKind::Composite(row_type) = def.kind else { return None };
        let column = |(id, (name, ty)): (u32, &(String, PgType))| {
            ColumnDef::of(quorate_catalog::ColumnId(id), name.clone(), *ty)
        };
        Some((&**def, (1..).zip(&row_type.def().fields).map(column).collect()))
    };
    about.types().filter_map(columns).collect()
}

/// Adds the types of users to `pg_type`, and those of tables whose rows are stored as values.
pub(super) fn add_types(about: &About<'_>, out: &mut Relation) {
    let tables = about.catalog.tables_as_types();
    for def in about.types().map(AsRef::as_ref).chain(&tables) {
        let ty = def.ty();
        let domain = base_of(def);
        let array = Element::of(ty);
        let mut add =
            |ty: PgType, id: u32, name: QualifiedName, kind: &str, element: u32, array: u32| {
                let domain = domain.filter(|_| kind == "d");
                let inner = domain.and_then(|domain| domain.base.as_ref());
                let plain = domain.filter(|_| inner.is_none()).map(|domain| domain.ty);
                let base =
                    inner.map(|domain| domain.type_oid()).or(plain.map(|ty| ty.oid())).unwrap_or(0);
                let default = domain.and_then(|domain| domain.default.as_ref());
                let functions =
                    io_functions::names(name.local(), kind, domain.map_or("", |d| d.ty.typname()));
                let mut row = vec![
                    oid(id),
                    text(name.local()),
                    about.namespace(&name),
                    roles::owner(about, On::Object(def.id)),
                    small(ty.typlen()),
                    text(kind),
                    oid(if kind == "c" { id } else { 0 }),
                    oid(element),
                    oid(array),
                    oid(base),
                    text(","),
                    oid(collation_of(ty)),
                    boolean(domain.is_some_and(|domain| !domain.nullable)),
                    int(plain.map_or(-1, |ty| ty.typmod())),
                    boolean(true),
                    default.map_or(Datum::Null, |default| {
                        text(about.shown().expression(&default.sql))
                    }),
                    text(storage_of(ty)),
                ];
                row.extend(super::type_traits::of(ty));
                row.extend(functions);
                row.push(default.map_or(Datum::Null, |default| text(&default.sql)));
                out.push(row);
            };
        let kind = if domain.is_some() { "d" } else { kind_of(ty) };
        let of_array =
            array.map_or(0, |element| domain.map_or(element.array_oid(), |_| def.id.oid() + 1));
        add(ty, def.id.oid(), def.name.clone(), kind, 0, of_array);
        if let Some(array) = array {
            let name = def.name.with_local(&format!("_{}", def.name.local()));
            add(PgType::Array(array), of_array, name, "b", def.id.oid(), 0);
        }
    }
}
