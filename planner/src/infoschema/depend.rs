//! Dependencies between objects, from which pg_dump derives the order in which to create them.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_catalog::expressions::{columns_of, may_contain, mentions};
use quorate_catalog::names::public_alone;
use quorate_catalog::references::{Part, Referrer, Target};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::{CatalogSnapshot, IndexDef, ObjectId, TableDef};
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

/// The views, plain and materialized ones.
fn views(about: &About<'_>) -> impl Iterator<Item = ObjectId> {
    let stored = about.tables().filter(|table| table.materialized.is_some());
    about.views().map(|view| view.id).chain(stored.map(|table| table.id))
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
    for view in views(about) {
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

/// The object that an index is part of: its constraint, or itself.
fn index_object(table: &TableDef, index: &IndexDef) -> Object {
    match index.constraint {
        true => object("pg_constraint", constraint_oid(table, index)),
        false => object("pg_class", table.index_oid(index)),
    }
}

/// The objects that stand for a part of a table, or of a view in the form of a table.
fn objects_of_part(table: &TableDef, part: Part) -> Vec<Object> {
    let (class, oid) = match part {
        Part::Column(_) if !table.is_view() => ("pg_class", table.id.oid()),
        Part::Default(place) | Part::Generated(place)
            if table.columns[place].identity.is_none() =>
        {
            ("pg_attrdef", default_oid(table, place))
        }
        Part::Check(place) => ("pg_constraint", check_oid(table, place)),
        Part::Trigger(place) => ("pg_trigger", super::triggers::trigger_oid(table, place)),
        Part::Policy(place) => ("pg_policy", table.rules.policies[place].id.oid()),
        Part::Query | Part::QueryColumn(_) | Part::QueryKey => ("pg_rewrite", rule_oid(table.id)),
        Part::IndexExpression(id) => {
            let indexes = shown_indexes(table).filter(|index| index.uses_part(id));
            return indexes.map(|index| index_object(table, index)).collect();
        }
        _ => return Vec::new(),
    };
    vec![object(class, oid)]
}

impl Dependencies<'_> {
    /// Adds a dependency on an object, or on its column with this number.
    fn add(&mut self, (class, id): Object, (on, other): Object, column: i16, how: &str) {
        let column = int(column.into());
        self.out.push(vec![oid(class), oid(id), int(0), oid(on), oid(other), column, text(how)]);
    }

    fn add_on(&mut self, dependent: Object, ids: impl IntoIterator<Item = ObjectId>) {
        for id in ids {
            let on = match self.catalog.collation_by_id(id) {
                Some(def) => object("pg_collation", def.collation().oid()),
                None if self.catalog.type_by_id(id).is_some() => object("pg_type", id.oid()),
                None if self.catalog.routine_by_id(id).is_some() => object("pg_proc", id.oid()),
                None => object("pg_class", id.oid()),
            };
            self.add(dependent, on, 0, "n");
        }
    }

    /// Adds the dependencies of a part of a table on the columns that it is made of.
    fn add_columns(&mut self, dependent: Object, table: &TableDef, names: &[String]) {
        for column in names.iter().filter_map(|name| table.column_named(name)) {
            let of = object("pg_class", table.id.oid());
            self.add(dependent, of, table.column_number(column), "a");
        }
    }

    /// Adds the references of a definition. `dependents` gives the objects that stand for a part.
    fn add_references(&mut self, def: &impl Referrer, dependents: impl Fn(Part) -> Vec<Object>) {
        let catalog = self.catalog;
        let mut whole = BTreeSet::new();
        let mut by_column = BTreeSet::new();
        def.inspect(|part, target| {
            for dependent in dependents(part) {
                match (part, target) {
                    (Part::QueryColumn(column), Target::Object(id)) => {
                        let mut columns = (1..).zip(catalog.columns_by_id(**id));
                        let number = columns
                            .find(|(_, def)| def.id == column)
                            .map_or(0, |(number, _)| number);
                        self.add(dependent, object("pg_class", id.oid()), number, "n");
                        by_column.insert((dependent, **id));
                    }
                    (Part::QueryKey, Target::Object(id)) => self.add_primary_key(dependent, **id),
                    // An index depends on what its expressions name, not on their results.
                    (Part::IndexExpression(_), Target::Type(..)) => {}
                    _ => whole
                        .extend(catalog.objects_of(target).into_iter().map(|id| (dependent, id))),
                }
            }
        });
        for (dependent, id) in whole.difference(&by_column) {
            // A routine may call itself.
            self.add_on(
                *dependent,
                Some(*id).filter(|id| object("pg_proc", id.oid()) != *dependent),
            );
        }
    }

    fn add_primary_key(&mut self, dependent: Object, table: ObjectId) {
        let Some(table) = self.catalog.table_by_id(table) else { return };
        for key in table.indexes.iter().filter(|index| table.is_primary_key(index)) {
            self.add(dependent, object("pg_constraint", constraint_oid(table, key)), 0, "n");
        }
    }

    /// Adds the dependencies of the parts of a table on the table and its columns.
    fn table(&mut self, table: &TableDef) {
        let relation = object("pg_class", table.id.oid());
        for (place, column) in table.visible_columns().enumerate() {
            if (column.default.is_some() || column.generated.is_some()) && column.identity.is_none()
            {
                let default = object("pg_attrdef", default_oid(table, place));
                self.add(default, relation, table.column_number(column), "a");
            }
        }
        for (place, check) in table.checks.iter().enumerate() {
            let constraint = object("pg_constraint", check_oid(table, place));
            self.add_columns(constraint, table, &columns_of(&check.sql));
        }
        for index in shown_indexes(table) {
            let dependent = index_object(table, index);
            if index.constraint {
                self.add(object("pg_class", table.index_oid(index)), dependent, 0, "i");
            }
            let parts = index.columns.iter().map(|part| part.column).chain(index.predicate);
            let mut names = BTreeSet::new();
            for part in parts.chain(index.include.iter().copied()).filter_map(|id| table.part(id)) {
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

    /// Adds the keys without which a standard body cannot be stored: those that it groups by, and
    /// those that it names after `ON CONFLICT`.
    fn keys_of_body(&mut self, def: &RoutineDef) {
        let catalog = self.catalog;
        let path = public_alone();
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
    for view in views(about) {
        all.add(object("pg_rewrite", rule_oid(view)), object("pg_class", view.oid()), 0, "i");
    }
    for view in about.views() {
        let as_table = view.as_table();
        all.add_references(&**view, |part| objects_of_part(&as_table, part));
    }
    for table in catalog.tables() {
        all.table(table);
        all.add_references(&**table, |part| objects_of_part(table, part));
    }
    for def in catalog.types() {
        let ty = object("pg_type", def.id.oid());
        all.add_references(&**def, |part| Vec::from_iter((part != Part::DomainCopy).then_some(ty)));
    }
    let views = catalog.views_with_triggers();
    for (id, table, _) in super::triggers::all(catalog.tables().chain(&views)) {
        all.add(object("pg_trigger", id), object("pg_class", table.id.oid()), 0, "a");
    }
    for (id, table, _) in super::policies::all(catalog.tables()) {
        all.add(object("pg_policy", id), object("pg_class", table.id.oid()), 0, "a");
    }
    for def in catalog.routines() {
        all.add_references(&**def, |_| vec![object("pg_proc", def.id.oid())]);
        if def.has_standard_body() {
            all.keys_of_body(def);
        }
    }
    all.out
}
