//! Constraints in `information_schema`.

use quorate_catalog::expressions::columns_of;
use quorate_catalog::tables::Action;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::{ColumnId, TableDef};
use quorate_types::PgType::{Int4, Text};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;

use super::{About, Relation, int, text, yes};

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    Some(match name {
        "check_constraints" => checks(about),
        "table_constraints" => all(about),
        "key_column_usage" => key_columns(about),
        "referential_constraints" => references(about),
        "constraint_column_usage" => used_columns(about),
        _ => return None,
    })
}

/// A constraint as these tables show it.
struct Constraint<'a> {
    table: &'a TableDef,
    /// The constraint's name, in the schema of its table.
    name: QualifiedName,
    kind: &'static str,
    /// The constrained columns.
    columns: Vec<&'a str>,
    /// The referenced table and the names of its columns.
    refers: Option<(&'a TableDef, Vec<&'a str>)>,
}

fn names(table: &TableDef, columns: impl Iterator<Item = ColumnId>) -> Vec<&str> {
    columns.map(|id| table.column(id).map_or("?", |column| column.name.as_str())).collect()
}

fn constraints<'a>(about: &About<'a>) -> Vec<Constraint<'a>> {
    let mut out = Vec::new();
    for table in about.tables() {
        for index in
            table.indexes.iter().filter(|index| index.constraint && index.exclusion.is_none())
        {
            let kind = if table.is_primary_key(index) { "PRIMARY KEY" } else { "UNIQUE" };
            let columns = names(table, index.columns.iter().map(|part| part.column));
            out.push(Constraint { table, name: index.name.clone(), kind, columns, refers: None });
        }
        for key in &table.foreign_keys {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            let parents = names(parent, key.parent_columns.iter().copied());
            out.push(Constraint {
                table,
                name: table.name.with_local(&key.name),
                kind: "FOREIGN KEY",
                columns: names(table, key.columns.iter().copied()),
                refers: Some((parent, parents)),
            });
        }
        for check in &table.checks {
            let used = columns_of(&check.sql);
            let columns = table.visible_columns().map(|column| column.name.as_str());
            out.push(Constraint {
                table,
                name: table.name.with_local(&check.name),
                kind: "CHECK",
                columns: columns.filter(|name| used.iter().any(|used| used == name)).collect(),
                refers: None,
            });
        }
    }
    out
}

fn all(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("constraint_catalog", Text),
        ("constraint_schema", Text),
        ("constraint_name", Text),
        ("table_catalog", Text),
        ("table_schema", Text),
        ("table_name", Text),
        ("constraint_type", Text),
        ("is_deferrable", Text),
        ("initially_deferred", Text),
        ("enforced", Text),
    ]);
    for constraint in constraints(about) {
        let mut row = about.named(&constraint.name).to_vec();
        row.extend(about.named(&constraint.table.name));
        let key =
            constraint.table.foreign_keys.iter().find(|key| key.name == constraint.name.local());
        let key = key.filter(|_| constraint.kind == "FOREIGN KEY");
        let (deferrable, deferred) = key.map_or((false, false), |k| (k.deferrable, k.deferred));
        row.extend([text(constraint.kind), yes(deferrable), yes(deferred), yes(true)]);
        out.push(row);
    }
    out
}

fn checks(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("constraint_catalog", Text),
        ("constraint_schema", Text),
        ("constraint_name", Text),
        ("check_clause", Text),
    ]);
    for table in about.tables() {
        for check in &table.checks {
            let mut row = about.named(&table.name.with_local(&check.name)).to_vec();
            row.push(text(format!("({})", about.shown().expression(&check.sql))));
            out.push(row);
        }
    }
    out
}

fn place(i: usize) -> Datum<'static> {
    int(i32::try_from(i + 1).unwrap_or(i32::MAX))
}

fn key_columns(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("constraint_catalog", Text),
        ("constraint_schema", Text),
        ("constraint_name", Text),
        ("table_catalog", Text),
        ("table_schema", Text),
        ("table_name", Text),
        ("column_name", Text),
        ("ordinal_position", Int4),
        ("position_in_unique_constraint", Int4),
    ]);
    for constraint in constraints(about).into_iter().filter(|constraint| constraint.kind != "CHECK")
    {
        for (i, column) in constraint.columns.iter().enumerate() {
            let in_key = constraint.refers.as_ref().and_then(|(parent, columns)| {
                let id = parent.column_named(columns.get(i)?)?.id;
                let ids = columns.iter().filter_map(|name| Some(parent.column_named(name)?.id));
                let index = key_index(parent, &ids.collect::<Vec<_>>())?;
                index.columns.iter().position(|part| part.column == id)
            });
            let mut row = about.named(&constraint.name).to_vec();
            row.extend(about.named(&constraint.table.name));
            row.extend([text(*column), place(i), in_key.map_or(Datum::Null, place)]);
            out.push(row);
        }
    }
    out
}

fn references(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("constraint_catalog", Text),
        ("constraint_schema", Text),
        ("constraint_name", Text),
        ("unique_constraint_catalog", Text),
        ("unique_constraint_schema", Text),
        ("unique_constraint_name", Text),
        ("match_option", Text),
        ("update_rule", Text),
        ("delete_rule", Text),
    ]);
    let rule = |action: Action| {
        text(match action {
            Action::NoAction => "NO ACTION",
            Action::Restrict => "RESTRICT",
            Action::Cascade => "CASCADE",
            Action::SetNull => "SET NULL",
            Action::SetDefault => "SET DEFAULT",
        })
    };
    for table in about.tables() {
        for key in &table.foreign_keys {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            let mut row = about.named(&table.name.with_local(&key.name)).to_vec();
            match key_index(parent, &key.parent_columns) {
                Some(index) => row.extend(about.named(&index.name)),
                None => row.extend([Datum::Null, Datum::Null, Datum::Null]),
            }
            let full = text(if key.full { "FULL" } else { "NONE" });
            row.extend([full, rule(key.on_update), rule(key.on_delete)]);
            out.push(row);
        }
    }
    out
}

/// The columns that constraints are about: those of keys and conditions, and those referred to.
fn used_columns(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("table_catalog", Text),
        ("table_schema", Text),
        ("table_name", Text),
        ("column_name", Text),
        ("constraint_catalog", Text),
        ("constraint_schema", Text),
        ("constraint_name", Text),
    ]);
    for constraint in constraints(about) {
        let (table, columns) = constraint.refers.unwrap_or((constraint.table, constraint.columns));
        for column in columns {
            let mut row = about.named(&table.name).to_vec();
            row.push(text(column));
            row.extend(about.named(&constraint.name));
            out.push(row);
        }
    }
    out
}
