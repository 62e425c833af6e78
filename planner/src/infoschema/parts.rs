//! Constraints, defaults, collations and definitions in `pg_catalog`.

use quorate_catalog::defs::{Action, ForeignKeyDef};
use quorate_catalog::expressions::{columns_of, without_brackets};
use quorate_catalog::foreign_keys::key_index;
use quorate_catalog::{ColumnDef, ColumnId, IndexDef, TableDef, TypeDef};
use quorate_types::PgType::{self, Bool, Byte, Int2, Name, Oid, Text};
use quorate_types::full_name;
use quorate_types::keyenc::Datum;

use super::pg::{PUBLIC_OID, index_definition, key_places, part_shown, shown_indexes};
use super::user_types::base_of;
use super::{About, INT2S, OIDS, Relation, boolean, numbers, oid, qualify, small, text};

/// The collation of all strings, as PostgreSQL numbers it.
pub(super) const DEFAULT_COLLATION: u32 = 100;
/// Where the oids of constraints begin: half way between indexes of tables.
const CONSTRAINT_BIT: u32 = 32;

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "pg_constraint" => constraints(about),
        "pg_attrdef" => defaults(about),
        "pg_collation" => collations(),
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
        let own = shown_indexes(table).filter(|index| index.constraint);
        own.map(move |index| (table.as_ref(), index))
    };
    about.catalog.tables().flat_map(of)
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
        out.push(vec![
            oid(constraint_oid(table, index)),
            text(&index.name),
            oid(PUBLIC_OID),
            text(if table.is_primary_key(index) { "p" } else { "u" }),
            boolean(index.deferred.is_some()),
            boolean(index.deferred == Some(true)),
            boolean(true),
            oid(table.id.oid()),
            oid(0),
            oid(table.index_oid(index)),
            oid(0),
            oid(0),
            text(" "),
            text(" "),
            text(" "),
            boolean(true),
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
fn domain_check_oid(def: &TypeDef, place: usize) -> u32 {
    let place = u32::try_from(place).unwrap_or(0);
    (1 << 30 | def.id.oid().wrapping_mul(64)).wrapping_add(place)
}

/// Conditions of domains.
fn of_domains(about: &About<'_>, out: &mut Relation) {
    for def in about.catalog.types() {
        for (i, check) in base_of(def).iter().flat_map(|domain| &domain.checks).enumerate() {
            let mut row = vec![
                oid(domain_check_oid(def, i)),
                text(full_name::beside(&def.name, &check.name)),
                oid(PUBLIC_OID),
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

fn foreign_keys(about: &About<'_>, out: &mut Relation) {
    for table in about.catalog.tables() {
        for (i, key) in table.foreign_keys.iter().enumerate() {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            let index = key_index(parent, &key.parent_columns);
            let places = |table: &TableDef, columns: &[ColumnId]| {
                let place = |id: &ColumnId| table.position(*id).map_or(0, |at| at as i64 + 1);
                numbers(columns.iter().map(place).collect::<Vec<_>>())
            };
            let mut row = vec![
                oid(foreign_oid(table, i)),
                text(full_name::beside(&table.name, &key.name)),
                oid(PUBLIC_OID),
                text("f"),
                boolean(key.deferrable),
                boolean(key.deferred),
                boolean(key.valid),
                oid(table.id.oid()),
                oid(0),
                oid(index.map_or(0, |index| parent.index_oid(index))),
                oid(0),
                oid(parent.id.oid()),
                text(action(key.on_update)),
                text(action(key.on_delete)),
                text(if key.full { "f" } else { "s" }),
                boolean(true),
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

/// A foreign key as `pg_get_constraintdef` shows it.
fn foreign_definition(
    table: &TableDef,
    key: &ForeignKeyDef,
    parent: &TableDef,
    bare: bool,
) -> String {
    let names = |table: &TableDef, columns: &[ColumnId]| {
        let name =
            |id: &ColumnId| table.column(*id).map_or("?".into(), |c| full_name::sql(&c.name));
        columns.iter().map(name).collect::<Vec<_>>().join(", ")
    };
    let (own, other) = (names(table, &key.columns), names(parent, &key.parent_columns));
    let of = match bare {
        true => full_name::sql(&parent.name),
        false => full_name::sql_with_schema(&parent.name),
    };
    let mut text = format!("FOREIGN KEY ({own}) REFERENCES {of}({other})");
    if key.full {
        text.push_str(" MATCH FULL");
    }
    for (on, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
        let action = match action {
            Action::NoAction => continue,
            Action::Restrict => "RESTRICT",
            Action::Cascade => "CASCADE",
            Action::SetNull => "SET NULL",
            Action::SetDefault => "SET DEFAULT",
        };
        text.push_str(&format!(" ON {on} {action}"));
    }
    if key.deferrable {
        text.push_str(" DEFERRABLE");
    }
    if key.deferred {
        text.push_str(" INITIALLY DEFERRED");
    }
    if !key.valid {
        text.push_str(" NOT VALID");
    }
    text
}

fn check_constraints(about: &About<'_>, out: &mut Relation) {
    for table in about.catalog.tables() {
        for (i, check) in table.checks.iter().enumerate() {
            let named = columns_of(&check.sql);
            let shown = table.visible_columns().enumerate();
            let places = shown.filter(|(_, column)| named.contains(&column.name));
            let places: Vec<i64> = places.map(|(place, _)| place as i64 + 1).collect();
            let mut row = vec![
                oid(check_oid(table, i)),
                text(full_name::beside(&table.name, &check.name)),
                oid(PUBLIC_OID),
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
                boolean(true),
                boolean(false),
                text(&check.sql),
                numbers(places),
            ];
            row.resize(CONSTRAINT_COLUMNS, Datum::Null);
            out.push(row);
        }
    }
}

/// A default as PostgreSQL shows it: a string is cast to its type.
fn default_shown(column: &ColumnDef) -> Option<String> {
    if let Some(generated) = &column.generated {
        return Some(format!("({})", without_brackets(generated)));
    }
    let sql = column.default.as_ref()?.sql.trim();
    let inner = sql.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    let literal = inner.is_some_and(|inner| !inner.replace("''", "").contains('\''));
    Some(match literal {
        true if column.ty == PgType::Char(None) => format!("{sql}::bpchar"),
        true => format!("{sql}::{}", column.ty.sql_name()),
        false => sql.to_owned(),
    })
}

/// The oid of a default, by the place of its column among those that are shown.
pub(super) fn default_oid(table: &TableDef, place: usize) -> u32 {
    table.id.oid().wrapping_add(u32::try_from(place).unwrap_or(0))
}

fn defaults(about: &About<'_>) -> Relation {
    let mut out =
        Relation::new(&[("oid", Oid), ("adrelid", Oid), ("adnum", Int2), ("adbin", Text)]);
    for table in about.catalog.tables() {
        for (i, column) in table.visible_columns().enumerate() {
            if let Some(default) = default_shown(column).filter(|_| column.identity.is_none()) {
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

fn collations() -> Relation {
    let mut out = Relation::new(&[("oid", Oid), ("collname", Name), ("collnamespace", Oid)]);
    for (id, name) in [(DEFAULT_COLLATION, "default"), (950, "C"), (951, "POSIX")] {
        out.push(vec![oid(id), text(name), oid(11)]);
    }
    out
}

fn of_indexes(about: &About<'_>, out: &mut Relation) {
    for table in about.catalog.tables() {
        for index in shown_indexes(table) {
            let definition = index_definition(table, index);
            out.push(vec![oid(table.index_oid(index)), text("index 0"), text(definition)]);
            for (i, part) in index.columns.iter().enumerate() {
                let (kind, shown) = (format!("index {}", i + 1), part_shown(table, part.column));
                out.push(vec![oid(table.index_oid(index)), text(kind), text(shown)]);
            }
        }
    }
}

/// What `pg_get_indexdef` and `pg_get_constraintdef` return, by oid.
///
/// `bare`: whether what is in `public` is named without its schema.
pub(super) fn definitions(about: &About<'_>, bare: bool) -> Relation {
    let query = |sql: &str| match bare {
        true => super::views::shown(sql),
        false => super::views::shown(&qualify::query(sql, about.catalog)),
    };
    let condition = |sql: &str| match (without_brackets(sql), bare) {
        (sql, true) => sql.to_owned(),
        (sql, false) => qualify::expression(sql, about.catalog),
    };
    let mut out = Relation::new(&[
        ("quorate_oid", Oid),
        ("quorate_kind", Text),
        ("quorate_definition", Text),
    ]);
    of_indexes(about, &mut out);
    for table in about.catalog.tables() {
        if let Some(by) = &table.partitioning {
            out.push(vec![oid(table.id.oid()), text("partition key"), text(by.sql())]);
        }
        if let Some(condition) = about.catalog.partition_condition(table) {
            out.push(vec![oid(table.id.oid()), text("partition"), text(condition)]);
        }
    }
    for view in about.catalog.views() {
        out.push(vec![oid(view.id.oid()), text("view"), text(query(&view.sql))]);
    }
    for table in about.catalog.tables() {
        if let Some(own) = &table.materialized {
            let definition = query(&own.sql);
            out.push(vec![oid(table.id.oid()), text("view"), text(definition)]);
        }
    }
    for (table, index) in keys(about) {
        let name = |id| table.column(id).map(|column| quorate_types::full_name::sql(&column.name));
        let names: Vec<String> =
            index.columns.iter().filter_map(|part| name(part.column)).collect();
        let more: Vec<String> = index.include.iter().copied().filter_map(name).collect();
        let more = if more.is_empty() { "" } else { &format!(" INCLUDE ({})", more.join(", ")) };
        let word = match (table.is_primary_key(index), index.nulls_equal) {
            (true, _) => "PRIMARY KEY",
            (false, true) => "UNIQUE NULLS NOT DISTINCT",
            (false, false) => "UNIQUE",
        };
        let when = index.deferred.map_or("", |deferred| {
            if deferred { " DEFERRABLE INITIALLY DEFERRED" } else { " DEFERRABLE" }
        });
        let definition = format!("{word} ({}){more}{when}", names.join(", "));
        out.push(vec![oid(constraint_oid(table, index)), text("constraint"), text(definition)]);
    }
    for table in about.catalog.tables() {
        for (i, check) in table.checks.iter().enumerate() {
            let state = if check.valid { "" } else { " NOT VALID" };
            let definition = format!("CHECK (({})){state}", condition(&check.sql));
            out.push(vec![oid(check_oid(table, i)), text("constraint"), text(definition)]);
        }
        for (i, key) in table.foreign_keys.iter().enumerate() {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            let definition = foreign_definition(table, key, parent, bare);
            out.push(vec![oid(foreign_oid(table, i)), text("constraint"), text(definition)]);
        }
    }
    for def in about.catalog.types() {
        for (i, check) in base_of(def).iter().flat_map(|domain| &domain.checks).enumerate() {
            let condition = condition(&check.sql).replace("\"value\"", "VALUE");
            let definition = format!("CHECK (({condition}))");
            out.push(vec![oid(domain_check_oid(def, i)), text("constraint"), text(definition)]);
        }
    }
    out
}
