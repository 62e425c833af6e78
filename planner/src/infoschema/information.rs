//! `information_schema`.

use quorate_catalog::{ColumnDef, ColumnId, SequenceDef};
use quorate_types::PgType::{self, Int4, Text};
use quorate_types::keyenc::Datum;
use quorate_types::{DIGITS_MAX, Moment};

use super::user_types::{base_of, composites, names_of};
use super::{About, Relation, int, layout, text, yes};

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "views" => super::views::information(about),
        "tables" => tables(about),
        "routines" => super::routines::information(about),
        "columns" => columns(about),
        "triggers" => super::triggers::information(about),
        "schemata" => schemata(about),
        "sequences" => sequences(about),
        "parameters" => super::routines::parameters(about),
        "domains" => domains(about),
        "attributes" => attributes(about),
        other => {
            // The other views describe what Quorate does not have.
            let is_known = !layout::columns(layout::INFORMATION_SCHEMA, other).is_empty();
            let empty = || is_known.then(|| Relation::new(&[]));
            return super::constraints::relation(other, about).or_else(empty);
        }
    })
}

fn tables(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("table_catalog", Text),
        ("table_schema", Text),
        ("table_name", Text),
        ("table_type", Text),
        ("is_insertable_into", Text),
    ]);
    let tables = about.tables().filter(|table| table.materialized.is_none());
    let tables = tables.map(|table| (&table.name, "BASE TABLE", true));
    let views = about.views().map(|view| {
        (&view.name, "VIEW", super::views::writable_columns(about, view).contains(&true))
    });
    for (name, kind, is_insertable) in tables.chain(views) {
        let [database, schema, name] = about.named(name);
        out.push(vec![database, schema, name, text(kind), yes(is_insertable)]);
    }
    out
}

fn numeric_parts(column: &ColumnDef) -> [Datum<'static>; 3] {
    match column.ty {
        PgType::Int2 => [int(16), int(2), int(0)],
        PgType::Int4 => [int(32), int(2), int(0)],
        PgType::Int8 => [int(64), int(2), int(0)],
        PgType::Float4 => [int(24), int(2), Datum::Null],
        PgType::Float8 => [int(53), int(2), Datum::Null],
        PgType::Numeric(Some((p, s))) => [int(i32::from(p)), int(10), int(i32::from(s))],
        PgType::Wide(p, s) => [int(i32::from(p)), int(10), int(i32::from(s))],
        PgType::Numeric(None) => [Datum::Null, int(10), Datum::Null],
        _ => [Datum::Null, Datum::Null, Datum::Null],
    }
}

/// The digits of a second.
fn digits_of(ty: PgType) -> Datum<'static> {
    match ty {
        PgType::Date => int(0),
        PgType::Rounded(_, digits) => int(i32::from(digits)),
        ty if Moment::of(ty).is_some() => int(i32::from(DIGITS_MAX)),
        _ => Datum::Null,
    }
}

/// The values from `data_type` to `udt_name`, which columns, domains and attributes all have.
fn type_values(about: &About<'_>, column: &ColumnDef) -> [Datum<'static>; 10] {
    /// The most bytes of a character, and of a text without a limit.
    const CHARACTER_BYTES: i32 = 4;
    const TEXT_BYTES: i32 = 1 << 30;
    let length = match column.ty.uncollated() {
        PgType::Varchar(Some(n)) | PgType::Char(Some(n)) => i32::try_from(n).ok(),
        _ => None,
    };
    let bytes = matches!(column.ty.uncollated(), Text | PgType::Varchar(_) | PgType::Char(_))
        .then(|| length.map_or(TEXT_BYTES, |length| length * CHARACTER_BYTES));
    let [length, bytes] = [length, bytes].map(|count| count.map_or(Datum::Null, int));
    let [precision, radix, scale] = numeric_parts(column);
    let [ty, schema, name, ..] = names_of(column);
    let digits = digits_of(column.ty);
    let database = text(about.database);
    [ty, length, bytes, precision, radix, scale, digits, database, schema, name]
}

/// The values from `identity_start` to `identity_cycle`.
fn identity_values(sequence: Option<&SequenceDef>) -> [Datum<'static>; 5] {
    let Some(def) = sequence else {
        return [Datum::Null, Datum::Null, Datum::Null, Datum::Null, yes(false)];
    };
    let [start, increment, max, min] =
        [def.start, def.increment, def.max, def.min].map(|value| text(value.to_string()));
    [start, increment, max, min, yes(def.cycle)]
}

const COLUMNS: &[(&str, PgType)] = &[
    ("table_catalog", Text),
    ("table_schema", Text),
    ("table_name", Text),
    ("column_name", Text),
    ("ordinal_position", Int4),
    ("column_default", Text),
    ("is_nullable", Text),
    ("data_type", Text),
    ("character_maximum_length", Int4),
    ("character_octet_length", Int4),
    ("numeric_precision", Int4),
    ("numeric_precision_radix", Int4),
    ("numeric_scale", Int4),
    ("datetime_precision", Int4),
    ("udt_catalog", Text),
    ("udt_schema", Text),
    ("udt_name", Text),
    ("domain_catalog", Text),
    ("domain_schema", Text),
    ("domain_name", Text),
    ("is_self_referencing", Text),
    ("is_identity", Text),
    ("is_updatable", Text),
    ("identity_generation", Text),
    ("is_generated", Text),
    ("generation_expression", Text),
    ("identity_start", Text),
    ("identity_increment", Text),
    ("identity_maximum", Text),
    ("identity_minimum", Text),
    ("identity_cycle", Text),
    ("collation_name", Text),
];

fn columns(about: &About<'_>) -> Relation {
    let mut out = Relation::new(COLUMNS);
    let tables = about.tables().filter(|table| table.materialized.is_none());
    let tables =
        tables.map(|table| (table.id, &table.name, table.visible_columns().collect::<Vec<_>>()));
    let views = about.views().map(|view| (view.id, &view.name, view.columns.iter().collect()));
    let shown = |sql: &String| text(about.shown().expression(sql));
    for (id, table, columns) in tables.chain(views) {
        let writable =
            about.catalog.view_by_id(id).map(|view| super::views::writable_columns(about, view));
        let mut writable = writable.map(Vec::into_iter);
        for (position, column) in (1..).zip(columns) {
            let default = column.default.as_ref().filter(|_| column.identity.is_none());
            let [.., domain_schema, domain] = names_of(column);
            let mut row = vec![
                text(about.database),
                text(table.schema()),
                text(table.local()),
                text(&column.name),
                int(position),
                default.map_or(Datum::Null, |default| shown(&default.sql)),
                yes(column.nullable),
            ];
            row.extend(type_values(about, column));
            row.extend([
                column
                    .domain
                    .as_ref()
                    .filter(|domain| !domain.is_array)
                    .map_or(Datum::Null, |_| text(about.database)),
                domain_schema,
                domain,
                yes(false),
                yes(column.identity.is_some()),
                yes(writable.as_mut().is_none_or(|all| all.next() == Some(true))),
                column.identity.map_or(Datum::Null, |always| {
                    text(if always { "ALWAYS" } else { "BY DEFAULT" })
                }),
                text(if column.generated.is_some() { "ALWAYS" } else { "NEVER" }),
                column.generated.as_ref().map_or(Datum::Null, shown),
            ]);
            let sequence = column.identity.and_then(|_| {
                about.catalog.sequences_of(id).find(|def| def.owner == Some((id, column.id)))
            });
            row.extend(identity_values(sequence));
            let collated = quorate_types::collation::Collated::in_type(column.ty);
            row.push(collated.map_or(Datum::Null, |collated| text(&collated.collation().name)));
            out.push(row);
        }
    }
    out
}

fn domains(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("domain_catalog", Text),
        ("domain_schema", Text),
        ("domain_name", Text),
        ("domain_default", Text),
        ("data_type", Text),
        ("character_maximum_length", Int4),
        ("character_octet_length", Int4),
        ("numeric_precision", Int4),
        ("numeric_precision_radix", Int4),
        ("numeric_scale", Int4),
        ("datetime_precision", Int4),
        ("udt_catalog", Text),
        ("udt_schema", Text),
        ("udt_name", Text),
    ]);
    for def in about.types() {
        let Some(domain) = base_of(def) else { continue };
        let default = domain.default.as_ref().map(|default| about.shown().expression(&default.sql));
        let mut row = about.named(&def.name).to_vec();
        row.push(default.map_or(Datum::Null, text));
        row.extend(type_values(about, &ColumnDef::of(ColumnId(1), String::new(), domain.ty)));
        out.push(row);
    }
    out
}

fn attributes(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("udt_catalog", Text),
        ("udt_schema", Text),
        ("udt_name", Text),
        ("attribute_name", Text),
        ("ordinal_position", Int4),
        ("is_nullable", Text),
        ("data_type", Text),
        ("character_maximum_length", Int4),
        ("character_octet_length", Int4),
        ("numeric_precision", Int4),
        ("numeric_precision_radix", Int4),
        ("numeric_scale", Int4),
        ("datetime_precision", Int4),
        ("attribute_udt_catalog", Text),
        ("attribute_udt_schema", Text),
        ("attribute_udt_name", Text),
    ]);
    for (def, fields) in composites(about) {
        for (position, field) in (1..).zip(&fields) {
            let mut row = about.named(&def.name).to_vec();
            row.extend([text(&field.name), int(position), yes(true)]);
            row.extend(type_values(about, field));
            out.push(row);
        }
    }
    out
}

fn schemata(about: &About<'_>) -> Relation {
    let mut out =
        Relation::new(&[("catalog_name", Text), ("schema_name", Text), ("schema_owner", Text)]);
    let created = about.catalog.schemas().map(|def| def.name.local.as_str());
    let built_in = ["public", "pg_catalog", "information_schema"].into_iter();
    for schema in built_in.filter(|name| about.catalog.has_schema(name)).chain(created) {
        out.push(vec![text(about.database), text(schema), text("quorate")]);
    }
    out
}

fn sequences(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("sequence_catalog", Text),
        ("sequence_schema", Text),
        ("sequence_name", Text),
        ("data_type", Text),
        ("start_value", Text),
        ("minimum_value", Text),
        ("maximum_value", Text),
        ("increment", Text),
        ("cycle_option", Text),
    ]);
    for def in about.sequences() {
        out.push(vec![
            text(about.database),
            text(def.name.schema()),
            text(def.name.local()),
            text(def.ty.sql_name()),
            text(def.start.to_string()),
            text(def.min.to_string()),
            text(def.max.to_string()),
            text(def.increment.to_string()),
            yes(def.cycle),
        ]);
    }
    out
}
