//! `information_schema`.

use quorate_catalog::ColumnDef;
use quorate_types::PgType::{self, Int4, Text};
use quorate_types::keyenc::Datum;
use quorate_types::{DIGITS_MAX, Moment};

use super::user_types::names_of;
use super::{About, Relation, int, text, yes};

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "views" => super::views::information(about),
        "tables" => tables(about),
        "routines" => super::routines::information(about),
        "columns" => columns(about),
        "triggers" => super::triggers::information(about),
        "schemata" => schemata(about),
        "sequences" => sequences(about),
        other => return super::constraints::relation(other, about),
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
    let tables = about.catalog.tables().filter(|table| table.materialized.is_none());
    let tables = tables.map(|table| (&table.name, "BASE TABLE"));
    let views = about.catalog.views().map(|view| (&view.name, "VIEW"));
    for (name, kind) in tables.chain(views) {
        let insertable = yes(kind == "BASE TABLE");
        let (database, schema) = (text(about.database), text("public"));
        out.push(vec![database, schema, text(name), text(kind), insertable]);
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

fn columns(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("table_catalog", Text),
        ("table_schema", Text),
        ("table_name", Text),
        ("column_name", Text),
        ("ordinal_position", Int4),
        ("column_default", Text),
        ("is_nullable", Text),
        ("data_type", Text),
        ("character_maximum_length", Int4),
        ("numeric_precision", Int4),
        ("numeric_precision_radix", Int4),
        ("numeric_scale", Int4),
        ("datetime_precision", Int4),
        ("udt_schema", Text),
        ("udt_name", Text),
        ("domain_schema", Text),
        ("domain_name", Text),
        ("is_identity", Text),
        ("is_updatable", Text),
        ("identity_generation", Text),
        ("is_generated", Text),
        ("generation_expression", Text),
    ]);
    let tables = about.catalog.tables().filter(|table| table.materialized.is_none());
    let tables = tables.map(|table| (&table.name, table.visible_columns().collect::<Vec<_>>()));
    let views = about.catalog.views().map(|view| (&view.name, view.columns.iter().collect()));
    let shown = |sql: &String| text(about.shown().expression(sql));
    for (table, columns) in tables.chain(views) {
        for (i, column) in columns.into_iter().enumerate() {
            let length = match column.ty {
                PgType::Varchar(Some(n)) | PgType::Char(Some(n)) => {
                    i32::try_from(n).map_or(Datum::Null, int)
                }
                _ => Datum::Null,
            };
            let default = column.default.as_ref().filter(|_| column.identity.is_none());
            let [precision, radix, scale] = numeric_parts(column);
            let [ty, of, name, domain_of, domain] = names_of(column);
            out.push(vec![
                text(about.database),
                text("public"),
                text(table),
                text(&column.name),
                int(i32::try_from(i + 1).unwrap_or(i32::MAX)),
                default.map_or(Datum::Null, |default| shown(&default.sql)),
                yes(column.nullable),
                ty,
                length,
                precision,
                radix,
                scale,
                digits_of(column.ty),
                of,
                name,
                domain_of,
                domain,
                yes(column.identity.is_some()),
                yes(true),
                column.identity.map_or(Datum::Null, |always| {
                    text(if always { "ALWAYS" } else { "BY DEFAULT" })
                }),
                text(if column.generated.is_some() { "ALWAYS" } else { "NEVER" }),
                column.generated.as_ref().map_or(Datum::Null, shown),
            ]);
        }
    }
    out
}

fn schemata(about: &About<'_>) -> Relation {
    let mut out =
        Relation::new(&[("catalog_name", Text), ("schema_name", Text), ("schema_owner", Text)]);
    let own = about.catalog.schemas().map(|def| def.name.as_str());
    let built_in = ["public", "pg_catalog", "information_schema"].into_iter();
    for schema in built_in.filter(|name| about.catalog.has_schema(name)).chain(own) {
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
    for def in about.catalog.sequences() {
        out.push(vec![
            text(about.database),
            text("public"),
            text(&def.name),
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
