//! Constraints in `information_schema`.

use quorate_catalog::expressions::columns_of;
use quorate_catalog::tables::Action;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::{ColumnId, TableDef};
use quorate_types::names::QualifiedName;

use super::named;
use crate::infoschema::about::About;
use crate::infoschema::relation::{Relation, row};
use crate::infoschema::types::base_of;

const CHECK: &str = "CHECK";

/// A constraint as these views show it.
struct Constraint<'a> {
    table: &'a TableDef,
    /// The constraint's name, in the schema of its table.
    name: QualifiedName,
    kind: &'static str,
    /// The constrained columns.
    columns: Vec<ColumnId>,
    /// The referenced table and its columns.
    refers: Option<(&'a TableDef, &'a [ColumnId])>,
    /// If it is deferrable: whether it is initially deferred.
    deferred: Option<bool>,
    /// For a unique constraint: whether NULLs differ.
    has_distinct_nulls: Option<bool>,
}

fn constraints<'a>(about: &About<'a>) -> Vec<Constraint<'a>> {
    let mut all = Vec::new();
    for table in about.base_tables() {
        let plain = |name: &str, kind, columns| Constraint {
            table,
            name: table.name.with_local(name),
            kind,
            columns,
            refers: None,
            deferred: None,
            has_distinct_nulls: None,
        };
        for index in
            table.indexes.iter().filter(|index| index.constraint && index.exclusion.is_none())
        {
            let is_primary = table.is_primary_key(index);
            let kind = if is_primary { "PRIMARY KEY" } else { "UNIQUE" };
            all.push(Constraint {
                deferred: index.deferred,
                has_distinct_nulls: (!is_primary).then_some(!index.nulls_equal),
                ..plain(
                    index.name.local(),
                    kind,
                    index.columns.iter().map(|part| part.column).collect(),
                )
            });
        }
        for key in &table.foreign_keys {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            all.push(Constraint {
                refers: Some((parent, &key.parent_columns)),
                deferred: key.deferrable.then_some(key.deferred),
                ..plain(&key.name, "FOREIGN KEY", key.columns.clone())
            });
        }
        for check in &table.checks {
            let used =
                columns_of(&check.sql).into_iter().filter_map(|name| table.column_named(&name));
            all.push(plain(&check.name, CHECK, used.map(|column| column.id).collect()));
        }
    }
    all
}

/// The `NOT NULL` of each column that has one, as a check with PostgreSQL's name for it.
fn required_columns<'a>(about: &About<'a>) -> Vec<(&'a TableDef, QualifiedName, &'a str)> {
    let mut all = Vec::new();
    for table in about.base_tables() {
        for (number, column) in table.numbered_columns().filter(|(_, of)| !of.nullable) {
            let name =
                format!("{}_{}_{number}_not_null", about.namespace(&table.name), table.id.oid());
            all.push((&**table, table.name.with_local(&name), column.name.as_str()));
        }
    }
    all
}

pub(in crate::infoschema) fn table_constraints(about: &About<'_>, out: &mut Relation) {
    let mut add = |table: &TableDef,
                   name: &QualifiedName,
                   kind: &str,
                   deferred: Option<bool>,
                   nulls: Option<bool>| {
        out.add(named!(about, "constraint", name).into_iter().chain(named!(
            about,
            "table",
            &table.name
        )));
        out.amend(row! {
            constraint_type: kind,
            is_deferrable: deferred.is_some(),
            initially_deferred: deferred == Some(true),
            enforced: true,
            nulls_distinct: nulls,
        });
    };
    for one in constraints(about) {
        add(one.table, &one.name, one.kind, one.deferred, one.has_distinct_nulls);
    }
    for (table, name, _) in required_columns(about) {
        add(table, &name, CHECK, None, None);
    }
}

pub(in crate::infoschema) fn check_constraints(about: &About<'_>, out: &mut Relation) {
    let of_tables = about.tables().map(|table| (&table.name, &table.checks));
    let of_domains = about.types().filter_map(|def| Some((&def.name, &base_of(def)?.checks)));
    let mut seen = std::collections::HashSet::new();
    for (of, checks) in of_tables.chain(of_domains) {
        for check in checks {
            let name = of.with_local(&check.name);
            let clause = about.shown().check(check);
            if seen.insert((name.clone(), clause.clone())) {
                out.add(named!(about, "constraint", &name));
                out.amend(row! { check_clause: clause.trim_start_matches("CHECK ") });
            }
        }
    }
    for (_, name, column) in required_columns(about) {
        out.add(named!(about, "constraint", &name));
        out.amend(row! { check_clause: format!("{column} IS NOT NULL") });
    }
}

fn column_name(table: &TableDef, id: ColumnId) -> Option<&String> {
    table.column(id).map(|column| &column.name)
}

pub(in crate::infoschema) fn key_column_usage(about: &About<'_>, out: &mut Relation) {
    for one in constraints(about).into_iter().filter(|one| one.kind != CHECK) {
        for (place, column) in one.columns.iter().enumerate() {
            let in_key = one.refers.and_then(|(parent, columns)| {
                let index = key_index(parent, columns)?;
                index.columns.iter().position(|part| Some(&part.column) == columns.get(place))
            });
            out.add(named!(about, "constraint", &one.name));
            out.amend(named!(about, "table", &one.table.name));
            out.amend(row! {
                column_name: column_name(one.table, *column),
                ordinal_position: place + 1,
                position_in_unique_constraint: in_key.map(|place| place + 1),
            });
        }
    }
}

pub(in crate::infoschema) fn referential_constraints(about: &About<'_>, out: &mut Relation) {
    let rule = |action: Action| match action {
        Action::NoAction => "NO ACTION",
        Action::Restrict => "RESTRICT",
        Action::Cascade => "CASCADE",
        Action::SetNull => "SET NULL",
        Action::SetDefault => "SET DEFAULT",
    };
    for table in about.tables() {
        for key in &table.foreign_keys {
            let Some(parent) = about.catalog.table_by_id(key.parent) else { continue };
            out.add(named!(about, "constraint", &table.name.with_local(&key.name)));
            if let Some(index) =
                key_index(parent, &key.parent_columns).filter(|index| index.constraint)
            {
                out.amend(named!(about, "unique_constraint", &index.name));
            }
            out.amend(row! {
                match_option: if key.full { "FULL" } else { "NONE" },
                update_rule: rule(key.on_update),
                delete_rule: rule(key.on_delete),
            });
        }
    }
}

/// The columns that constraints are about: those of keys and conditions, and those referred to.
pub(in crate::infoschema) fn constraint_column_usage(about: &About<'_>, out: &mut Relation) {
    for one in constraints(about) {
        let (table, columns) = one.refers.unwrap_or((one.table, &one.columns));
        for column in columns {
            out.add(named!(about, "table", &table.name));
            out.amend(named!(about, "constraint", &one.name));
            out.amend(row! { column_name: column_name(table, *column) });
        }
    }
}
