//! Dependencies between objects, from which pg_dump derives the order in which to create them.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_catalog::expressions::{columns_of, may_contain, mentions};
use quorate_catalog::names::public_alone;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::triggers::TriggerFunction;
use quorate_catalog::views::{Reads, Uses};
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_ddl::bind::Build;
use quorate_types::PgType::{Bool, Byte, Int4, Name, Oid, Text};

use super::layout::oid_of;
use super::parts::{check_oid, constraint_oid, default_oid, foreign_oid};
use super::pg::shown_indexes;
use super::{About, Relation, boolean, int, oid, text};
use crate::infoschema::System;

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    match name {
        "pg_depend" => Some(dependencies(about)),
        "pg_rewrite" => Some(rules(about)),
        _ => None,
    }
}

/// The text of a query, its relations, and what it needs of them.
type Query<'a> = (&'a str, &'a Reads, &'a Option<Uses>);

/// Views with their queries, plain and materialized ones.
fn views<'a>(about: &About<'a>) -> impl Iterator<Item = (ObjectId, Query<'a>)> {
    let plain = about.views().map(|view| (view.id, (&*view.sql, &view.reads, &view.uses)));
    let stored = about.tables().filter_map(|table| {
        table
            .materialized
            .as_ref()
            .map(|query| (table.id, (&*query.sql, &query.reads, &query.uses)))
    });
    plain.chain(stored)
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

/// An object: the oid of its catalog, and its own.
type Object = (u32, u32);

/// The rows of `pg_depend`.
struct Dependencies<'a> {
    catalog: &'a Arc<CatalogSnapshot>,
    out: Relation,
}

fn object(class: &str, oid: u32) -> Object {
    (oid_of(class).unwrap_or_default(), oid)
}

impl Dependencies<'_> {
    /// Adds a dependency on an object, or on its column with this number.
    fn add(&mut self, (class, id): Object, (on, other): Object, column: i16, how: &str) {
        let column = int(column.into());
        self.out.push(vec![oid(class), oid(id), int(0), oid(on), oid(other), column, text(how)]);
    }

    fn add_on(&mut self, dependent: Object, ids: impl IntoIterator<Item = ObjectId>) {
        for id in ids {
            let class = match (self.catalog.type_by_id(id), self.catalog.routine_by_id(id)) {
                (Some(_), _) => "pg_type",
                (_, Some(_)) => "pg_proc",
                _ => "pg_class",
            };
            self.add(dependent, object(class, id.oid()), 0, "n");
        }
    }

    /// Adds the dependencies on the types and relations that a text names.
    fn add_named(&mut self, dependent: Object, sql: &str) {
        self.add_on(dependent, self.catalog.named_in(sql));
    }

    /// Adds the dependencies of a part of a table on the columns that it is made of.
    fn add_columns(&mut self, dependent: Object, table: &TableDef, names: &[String]) {
        for column in names.iter().filter_map(|name| table.column_named(name)) {
            let of = object("pg_class", table.id.oid());
            self.add(dependent, of, table.column_number(column), "a");
        }
    }

    fn query(&mut self, view: ObjectId, (sql, reads, uses): Query<'_>) {
        let rule = object("pg_rewrite", rule_oid(view));
        self.add(rule, object("pg_class", view.oid()), 0, "i");
        let mut others = self.catalog.named_in(sql);
        others.extend(reads.iter().map(|(id, _)| *id));
        for (id, column) in uses.iter().flat_map(|uses| &uses.columns) {
            let mut columns = (1..).zip(self.catalog.columns_by_id(*id));
            let number = columns.find(|(_, def)| def.id == *column).map_or(0, |(number, _)| number);
            self.add(rule, object("pg_class", id.oid()), number, "n");
            others.remove(id);
        }
        self.add_on(rule, others);
        let keys = uses.iter().flat_map(|uses| &uses.keys);
        for table in keys.filter_map(|id| self.catalog.table_by_id(*id)) {
            for key in table.indexes.iter().filter(|index| table.is_primary_key(index)) {
                self.add(rule, object("pg_constraint", constraint_oid(table, key)), 0, "n");
            }
        }
    }

    /// Adds the keys without which a standard body cannot be stored: those that it groups by, and
    /// those that it names after `ON CONFLICT`.
    fn keys_of_body(&mut self, def: &RoutineDef) {
        let (catalog, path) = (self.catalog, public_alone());
        let routine = object("pg_proc", def.id.oid());
        let grouped = match may_contain(&def.body, "group") {
            true => Build::stored(catalog, &path, &System).resolver().grouping_keys(def),
            false => Vec::new(),
        };
        let names_key = may_contain(&def.body, "constraint");
        let tables = catalog.named_in(&def.body).into_iter();
        for table in tables.filter_map(|id| catalog.table_by_id(id)) {
            for key in &table.indexes {
                let is_grouped = table.is_primary_key(key) && grouped.contains(&table.id);
                if is_grouped || names_key && key.constraint && mentions(&def.body, &key.name) {
                    self.add(routine, object("pg_constraint", constraint_oid(table, key)), 0, "n");
                }
            }
        }
    }

    fn table(&mut self, table: &TableDef) {
        let relation = object("pg_class", table.id.oid());
        for (place, column) in table.visible_columns().enumerate() {
            self.add_on(
                relation,
                self.catalog.types().filter(|def| def.is_of(column)).map(|def| def.id),
            );
            self.add_on(relation, self.catalog.tables_in(column.ty));
            let default = column.default.as_ref().map(|default| &default.sql);
            if let Some(sql) =
                default.or(column.generated.as_ref()).filter(|_| column.identity.is_none())
            {
                let default = object("pg_attrdef", default_oid(table, place));
                self.add(default, relation, table.column_number(column), "a");
                self.add_named(default, sql);
            }
        }
        for (place, check) in table.checks.iter().enumerate() {
            let constraint = object("pg_constraint", check_oid(table, place));
            self.add_columns(constraint, table, &columns_of(&check.sql));
            self.add_named(constraint, &check.sql);
        }
        for index in shown_indexes(table) {
            let mut dependent = object("pg_class", table.index_oid(index));
            if index.constraint {
                let constraint = object("pg_constraint", constraint_oid(table, index));
                self.add(std::mem::replace(&mut dependent, constraint), constraint, 0, "i");
            }
            let parts = index.columns.iter().map(|part| part.column).chain(index.predicate);
            let mut names = BTreeSet::new();
            for part in parts.chain(index.include.iter().copied()).filter_map(|id| table.part(id)) {
                if part.hidden {
                    self.add_named(dependent, &part.name);
                }
                names.extend(if part.hidden {
                    columns_of(&part.name)
                } else {
                    vec![part.name.clone()]
                });
            }
            self.add_columns(dependent, table, &Vec::from_iter(names));
        }
        for (place, key) in table.foreign_keys.iter().enumerate() {
            let Some(parent) = self.catalog.table_by_id(key.parent) else { continue };
            let constraint = object("pg_constraint", foreign_oid(table, place));
            self.add(constraint, relation, 0, "a");
            if let Some(index) = key_index(parent, &key.parent_columns) {
                self.add(constraint, object("pg_class", parent.index_oid(index)), 0, "n");
            }
        }
    }
}

fn dependencies(about: &About<'_>) -> Relation {
    let out = Relation::new(&[
        ("classid", Oid),
        ("objid", Oid),
        ("objsubid", Int4),
        ("refclassid", Oid),
        ("refobjid", Oid),
        ("refobjsubid", Int4),
        ("deptype", Byte),
    ]);
    let (catalog, mut all) = (about.catalog, Dependencies { catalog: about.catalog, out });
    for def in catalog.sequences() {
        let Some((table, column)) = def.owner else { continue };
        let Some(table) = catalog.table_by_id(table) else { continue };
        let Some(column) = table.column(column) else { continue };
        let [sequence, owner] = [def.id, table.id].map(|id| object("pg_class", id.oid()));
        let how = if column.identity.is_some() { "i" } else { "a" };
        all.add(sequence, owner, table.column_number(column), how);
    }
    views(about).for_each(|(view, query)| all.query(view, query));
    catalog.tables().for_each(|table| all.table(table));
    for def in catalog.types() {
        let ty = object("pg_type", def.id.oid());
        let parts = catalog.types().filter(|part| part.is_part_of(def));
        all.add_on(ty, parts.map(|part| part.id).chain(catalog.tables_in(def.ty())));
        def.texts().into_iter().for_each(|sql| all.add_named(ty, sql));
    }
    let views = catalog.views_with_triggers();
    for (id, table, def) in super::triggers::all(catalog.tables().chain(&views)) {
        let trigger = object("pg_trigger", id);
        all.add(trigger, object("pg_class", table.id.oid()), 0, "a");
        if let TriggerFunction::Routine(function) = def.function {
            all.add_on(trigger, [function]);
        }
        def.condition.iter().for_each(|sql| all.add_named(trigger, sql));
    }
    for (id, table, def) in super::policies::all(catalog.tables()) {
        let policy = object("pg_policy", id);
        all.add(policy, object("pg_class", table.id.oid()), 0, "a");
        def.texts().for_each(|sql| all.add_named(policy, sql));
    }
    for def in catalog.routines() {
        let routine = object("pg_proc", def.id.oid());
        all.add_on(
            routine,
            BTreeSet::from_iter(def.defined_types().chain(def.support_functions())),
        );
        let named = BTreeSet::from_iter(def.texts().flat_map(|sql| catalog.named_in(sql)));
        all.add_on(routine, named.into_iter().filter(|id| *id != def.id));
        if def.has_standard_body() {
            all.keys_of_body(def);
        }
    }
    all.out
}
