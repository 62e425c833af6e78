//! `pg_depend`: the dependencies between objects, from which pg_dump derives the order in which to
//! create them.

use std::collections::BTreeSet;

use quorate_catalog::built_in::Row;
use quorate_catalog::expressions::{may_contain, mentions};
use quorate_catalog::extensions::cron;
use quorate_catalog::listed::ListedDef;
use quorate_catalog::names::public_alone;
use quorate_catalog::policies::PolicyDef;
use quorate_catalog::references::{Part, Referrer, Target};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::built_in::is_internal;
use quorate_catalog::schemas::{PG_CATALOG, PUBLIC_OID};
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::{ColumnDef, IndexDef, ObjectId, TableDef, TypeDef};
use quorate_ddl::bind::Build;
use quorate_ddl::indexes::shape::Shape;
use quorate_types::names::QualifiedName;

use super::about::About;
use super::attributes::{collation_of, default_oid, expression_of};
use super::constraints::{
    check_oid, foreign_oid, key_oid, numbers_in, parent_key, trigger_constraint_oid,
};
use super::extensions::{self, Installed};
use super::indexes::{key_collation, numbers, parent_index};
use super::layout::{Layout, catalog_oid};
use super::relation::{Relation, row};
use super::types::{Traits, base_of, base_type, composites, type_oid};
use super::views::rule_oid;
use super::{System, policies, roles, routines, triggers, views};

/// No dependency is recorded on the objects below this oid, which cannot be dropped.
const FIRST_UNPINNED_OID: u32 = 12_000;

/// An object: the name of its catalog, its oid, and the number of a column or 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Object(&'static str, u32, i16);

fn relation(id: ObjectId) -> Object {
    Object("pg_class", id.oid(), 0)
}

fn constraint(oid: u32) -> Object {
    Object("pg_constraint", oid, 0)
}

fn ty(oid: u32) -> Object {
    Object("pg_type", oid, 0)
}

/// How one object depends on another, by the letters of `deptype`.
const NORMAL: char = 'n';
const AUTOMATIC: char = 'a';
const INTERNAL: char = 'i';
const MEMBER: char = 'e';

/// The catalogs whose objects belong to extensions.
const MEMBERS: [&str; 10] = [
    "pg_type",
    "pg_proc",
    "pg_operator",
    "pg_opclass",
    "pg_opfamily",
    "pg_cast",
    "pg_am",
    "pg_class",
    "pg_ts_dict",
    "pg_ts_template",
];

struct Dependencies<'a> {
    about: &'a About<'a>,
    all: BTreeSet<(Object, Object, char)>,
}

/// The objects that stand for a part of a table, or of a view in the form of a table.
fn objects_of_part(about: &About<'_>, table: &TableDef, part: Part) -> Vec<Object> {
    let (class, oid) = match part {
        Part::Default(place) | Part::Generated(place)
            if expression_of(about.catalog, &table.columns[place]).is_some() =>
        {
            ("pg_attrdef", default_oid(table, place))
        }
        Part::Check(place) => ("pg_constraint", check_oid(table.id, place)),
        Part::Trigger(place) => ("pg_trigger", triggers::trigger_oid(table, place)),
        Part::Policy(place) => ("pg_policy", table.rules.policies[place].id.oid()),
        Part::PartitionKey | Part::Expiry => ("pg_class", table.id.oid()),
        Part::Query | Part::QueryColumn(_) | Part::QueryKey => ("pg_rewrite", rule_oid(table.id)),
        Part::IndexExpression(id) => {
            let indexes = table.shown_indexes().filter(|index| index.uses_part(id));
            return indexes.map(|index| Object("pg_class", table.index_oid(index), 0)).collect();
        }
        _ => return Vec::new(),
    };
    vec![Object(class, oid, 0)]
}

impl Dependencies<'_> {
    fn add(&mut self, dependent: Object, on: Object, how: char) {
        if on.1 >= FIRST_UNPINNED_OID || on == Object("pg_namespace", PUBLIC_OID, 0) {
            self.all.insert((dependent, on, how));
        }
    }

    fn add_schema(&mut self, dependent: Object, name: &QualifiedName) {
        self.add(dependent, Object("pg_namespace", self.about.namespace(name), 0), NORMAL);
    }

    fn add_columns(&mut self, dependent: Object, table: ObjectId, numbers: Vec<i16>, how: char) {
        for number in numbers.into_iter().filter(|number| *number != 0) {
            self.add(dependent, Object("pg_class", table.oid(), number), how);
        }
    }

    /// Adds the dependencies of a partition's object on that of its parent, and on the partition.
    fn add_inherited(&mut self, dependent: Object, parent: u32, table: &TableDef) {
        self.add(dependent, Object(dependent.0, parent, 0), 'P');
        self.add(dependent, relation(table.id), 'S');
    }

    /// Adds the references of a definition. `dependents` gives the objects that stand for a part.
    fn add_references(&mut self, def: &impl Referrer, dependents: impl Fn(Part) -> Vec<Object>) {
        let catalog = self.about.catalog;
        let mut whole = BTreeSet::new();
        let mut by_column = BTreeSet::new();
        def.inspect(|part, target| {
            for dependent in dependents(part) {
                match (part, target) {
                    (Part::QueryColumn(column), Target::Object(id)) => {
                        let mut columns = catalog.numbered_columns(**id).into_iter();
                        let found = columns.find(|(_, def)| def.id == column);
                        self.add_columns(
                            dependent,
                            **id,
                            Vec::from_iter(found.map(|of| of.0)),
                            NORMAL,
                        );
                        by_column.insert((dependent, **id));
                    }
                    (Part::QueryKey, Target::Object(id)) => self.add_primary_key(dependent, **id),
                    (_, Target::Dictionary(name)) => {
                        self.add(
                            dependent,
                            Object("pg_ts_dict", catalog.dictionary_oid(name), 0),
                            NORMAL,
                        );
                    }
                    // The callers know the oids of these types, which may be arrays.
                    (_, Target::Type(..)) => {}
                    _ => whole
                        .extend(catalog.objects_of(target).into_iter().map(|id| (dependent, id))),
                }
            }
        });
        for (dependent, id) in whole.difference(&by_column) {
            let on = match catalog.collation_by_id(*id) {
                Some(def) => Object("pg_collation", def.collation().oid(), 0),
                None if catalog.type_by_id(*id).is_some() => ty(id.oid()),
                None if catalog.routine_by_id(*id).is_some() => Object("pg_proc", id.oid(), 0),
                None if catalog.schema_by_id(*id).is_some() => Object("pg_namespace", id.oid(), 0),
                None if let Some(def) = catalog.listed_by_id(*id) => {
                    Object(def.kind().table(), def.oid, 0)
                }
                None => relation(*id),
            };
            // A routine may call itself, and its signature has been seen to.
            let is_known = self.all.contains(&(*dependent, ty(id.oid() + 1), NORMAL))
                || self.all.contains(&(*dependent, ty(id.oid()), NORMAL));
            if on != *dependent && !(is_known && dependent.0 == "pg_proc" && on.0 != "pg_proc") {
                self.add(*dependent, on, NORMAL);
            }
        }
    }

    fn add_primary_key(&mut self, dependent: Object, table: ObjectId) {
        let Some(table) = self.about.catalog.table_by_id(table) else { return };
        for key in table.indexes.iter().filter(|index| table.is_primary_key(index)) {
            self.add(dependent, constraint(key_oid(table, key)), NORMAL);
        }
    }

    fn column_types<'c>(
        &mut self,
        id: ObjectId,
        columns: impl Iterator<Item = (i16, &'c ColumnDef)>,
    ) {
        for (number, column) in columns {
            let dependent = Object("pg_class", id.oid(), number);
            self.add(dependent, ty(type_oid(column)), NORMAL);
            self.add(dependent, Object("pg_collation", collation_of(column), 0), NORMAL);
        }
    }

    fn index(&mut self, table: &TableDef, index: &IndexDef) {
        let Shape { keys, include, predicate } = Shape::of(table, index);
        let dependent = Object("pg_class", table.index_oid(index), 0);
        let plain = numbers(table, keys.iter().map(|key| key.column.id).chain(include));
        let owner = if index.constraint { constraint(key_oid(table, index)) } else { dependent };
        if plain.iter().all(|number| *number == 0) {
            self.add(owner, relation(table.id), AUTOMATIC);
        }
        self.add_columns(owner, table.id, plain, AUTOMATIC);
        if index.constraint {
            self.add(dependent, owner, INTERNAL);
        }
        let expressions = keys.iter().filter(|key| key.column.hidden).map(|key| &key.column.name);
        for sql in expressions.chain(&predicate) {
            self.add_columns(dependent, table.id, numbers_in(table, sql), AUTOMATIC);
        }
        for key in &keys {
            let class = key.class(index.method()).filter(|class| class.extension().is_some());
            self.add(dependent, Object("pg_opclass", class.map_or(0, Row::oid), 0), NORMAL);
            self.add(dependent, Object("pg_collation", key_collation(key), 0), NORMAL);
        }
        if let Some((parent, original)) = parent_index(self.about, table, index) {
            self.add_inherited(dependent, parent.index_oid(original), table);
            if index.constraint {
                self.add_inherited(owner, key_oid(parent, original), table);
            }
        }
    }

    fn constraints(&mut self, table: &TableDef) {
        for (place, check) in table.checks.iter().enumerate() {
            let dependent = constraint(check_oid(table.id, place));
            let columns = numbers_in(table, &check.sql);
            if columns.is_empty() {
                self.add(dependent, relation(table.id), AUTOMATIC);
            }
            self.add_columns(dependent, table.id, columns.clone(), AUTOMATIC);
            self.add_columns(dependent, table.id, columns, NORMAL);
        }
        for (place, key) in table.foreign_keys.iter().enumerate() {
            let Some(parent) = self.about.catalog.table_by_id(key.parent) else { continue };
            let dependent = constraint(foreign_oid(table, place));
            self.add_columns(dependent, table.id, numbers(table, key.columns.clone()), AUTOMATIC);
            self.add_columns(
                dependent,
                parent.id,
                numbers(parent, key.parent_columns.clone()),
                NORMAL,
            );
            if let Some(index) = key_index(parent, &key.parent_columns) {
                self.add(dependent, Object("pg_class", parent.index_oid(index), 0), NORMAL);
            }
            if let Some(original) = parent_key(self.about, table, key) {
                self.add_inherited(dependent, original, table);
            }
        }
    }

    fn triggers(&mut self, table: &TableDef) {
        for (place, trigger) in triggers::of_table(self.about.catalog, table).iter().enumerate() {
            let dependent = Object("pg_trigger", trigger.oid, 0);
            self.add(dependent, relation(table.id), AUTOMATIC);
            self.add(dependent, Object("pg_proc", trigger.function_oid(), 0), NORMAL);
            self.add_columns(dependent, table.id, trigger.columns(table), NORMAL);
            let reads = |column: &&ColumnDef| {
                quorate_ddl::triggers::trigger_reads(trigger.origin, trigger.def, &column.name)
            };
            let read = table.visible_columns().filter(reads).map(|column| column.id);
            self.add_columns(dependent, table.id, numbers(table, read), NORMAL);
            if trigger.parent != 0 {
                self.add_inherited(dependent, trigger.parent, table);
            } else if trigger.def.constraint.is_some() {
                let made = constraint(trigger_constraint_oid(table, place));
                self.add(made, dependent, INTERNAL);
                self.add(made, relation(table.id), AUTOMATIC);
            }
        }
    }

    /// Adds what tables and views have in common.
    fn relation(&mut self, table: &TableDef) {
        let (row_type, array) = table.id.row_type_oids();
        self.add_schema(relation(table.id), &table.name);
        self.add(ty(row_type), relation(table.id), INTERNAL);
        self.add(ty(array), ty(row_type), INTERNAL);
        self.column_types(table.id, table.numbered_columns());
        self.triggers(table);
        for (place, column) in table.visible_columns().enumerate() {
            let Some(sql) = expression_of(self.about.catalog, column) else { continue };
            let default = Object("pg_attrdef", default_oid(table, place), 0);
            let how = if column.generated.is_some() { INTERNAL } else { AUTOMATIC };
            self.add_columns(default, table.id, vec![table.column_number(column)], how);
            self.add_columns(default, table.id, numbers_in(table, sql), NORMAL);
        }
    }

    fn table(&mut self, table: &TableDef) {
        self.relation(table);
        table.shown_indexes().for_each(|index| self.index(table, index));
        self.constraints(table);
        for parent in &table.parents {
            self.add(relation(table.id), relation(*parent), NORMAL);
        }
        if let Some(of) = &table.partition_of {
            self.add(relation(table.id), relation(of.parent), AUTOMATIC);
        }
        let keys = table.partitioning.iter().flat_map(|by| &by.keys);
        for number in keys.flat_map(|key| numbers_in(table, key)) {
            self.add(Object("pg_class", table.id.oid(), number), relation(table.id), INTERNAL);
        }
        let about = self.about;
        self.add_references(table, |part| objects_of_part(about, table, part));
    }

    fn user_type(&mut self, def: &TypeDef) {
        let dependent = ty(def.id.oid());
        self.add_schema(dependent, &def.name);
        self.add(ty(def.id.oid() + 1), dependent, INTERNAL);
        if def.principal() != def.id {
            self.add(dependent, ty(def.principal().oid()), INTERNAL);
        }
        let Some(domain) = base_of(def) else { return };
        self.add(dependent, ty(base_type(domain).0), NORMAL);
        for oid in [def.id.oid(), def.id.oid() + 1] {
            self.add(ty(oid), Object("pg_collation", Traits::of(domain.ty).collation, 0), NORMAL);
        }
        for place in 0..domain.checks.len() {
            self.add(constraint(check_oid(def.id, place)), dependent, AUTOMATIC);
        }
        self.add_references(def, |part| match part {
            Part::Check(place) => vec![constraint(check_oid(def.id, place))],
            Part::Default(_) => vec![dependent],
            _ => Vec::new(),
        });
    }

    fn routine(&mut self, def: &RoutineDef) {
        let dependent = Object("pg_proc", def.id.oid(), 0);
        self.add_schema(dependent, &def.name);
        self.add(dependent, Object("pg_language", routines::language_oid(def), 0), NORMAL);
        for declared in def.arguments.iter().map(|argument| argument.ty).chain([def.result]) {
            self.add(dependent, ty(declared.oid(self.about.catalog)), NORMAL);
        }
        self.add_references(def, |_| vec![dependent]);
        if def.has_standard_body() {
            self.keys_of_body(def);
        }
    }

    /// Adds the columns that a policy reads, each in place of its relation.
    fn policy(&mut self, table: &TableDef, def: &PolicyDef) {
        let catalog = self.about.catalog;
        let path = public_alone();
        let dependent = Object("pg_policy", def.id.oid(), 0);
        self.add(dependent, relation(table.id), AUTOMATIC);
        let build = Build::stored(catalog, &path, &System);
        let uses =
            def.using.iter().chain(&def.check).map(|sql| build.resolver().policy(sql, table));
        for (id, column) in uses.flatten().flat_map(|(_, uses)| uses.columns) {
            let found = catalog.numbered_columns(id).into_iter().find(|(_, def)| def.id == column);
            self.add_columns(dependent, id, Vec::from_iter(found.map(|of| of.0)), NORMAL);
            self.all.remove(&(dependent, relation(id), NORMAL));
        }
    }

    fn listed(&mut self, def: &ListedDef) {
        let dependent = Object(def.kind().table(), def.oid, 0);
        if def.kind().has_schema() {
            self.add_schema(dependent, &def.name);
        }
        self.add_references(def, |part| Vec::from_iter((part == Part::Whole).then_some(dependent)));
    }

    /// Adds an extension's members.
    fn extension(&mut self, installed: &Installed<'_>) {
        let extension = Object("pg_extension", installed.extension.oid(), 0);
        self.add(extension, Object("pg_namespace", installed.schema, 0), NORMAL);
        let catalog = self.about.catalog;
        if installed.extension.name == cron::NAME {
            let schema = catalog.schema_oid(cron::SCHEMA).map(|oid| Object("pg_namespace", oid, 0));
            let routines = catalog.cron_routines().into_iter();
            let routines = routines.map(|id| Object("pg_proc", id.oid(), 0));
            for member in catalog.cron_relations().map(relation).chain(routines).chain(schema) {
                self.add(member, extension, MEMBER);
            }
        }
        for class in MEMBERS {
            let rows = Layout::of(PG_CATALOG, class).into_iter().flat_map(Layout::built_in_rows);
            for row in rows.map(|of| of.row).filter(|row| installed.has(*row)) {
                if row.text("typcategory") != "A" {
                    self.add(Object(class, row.oid(), 0), extension, MEMBER);
                }
            }
        }
    }

    /// Adds the keys without which a standard body cannot be stored: those that it groups by, and
    /// those that it names after `ON CONFLICT`.
    fn keys_of_body(&mut self, def: &RoutineDef) {
        let catalog = self.about.catalog;
        let path = public_alone();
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
                    self.add(
                        Object("pg_proc", def.id.oid(), 0),
                        constraint(key_oid(table, key)),
                        NORMAL,
                    );
                }
            }
        }
    }
}

pub(super) fn pg_depend(about: &About<'_>, out: &mut Relation) {
    let catalog = about.catalog;
    let mut all = Dependencies { about, all: BTreeSet::new() };
    for def in catalog.sequences().filter(|def| !is_internal(&def.name)) {
        all.add_schema(relation(def.id), &def.name);
        let Some((table, column)) = def.owner else { continue };
        let Some(table) = catalog.table_by_id(table) else { continue };
        let Some(column) = table.column(column) else { continue };
        let how = if column.identity.is_some() { INTERNAL } else { AUTOMATIC };
        all.add_columns(relation(def.id), table.id, vec![table.column_number(column)], how);
    }
    for view in views::all(about) {
        for how in [INTERNAL, NORMAL] {
            all.add(Object("pg_rewrite", rule_oid(view), 0), relation(view), how);
        }
    }
    for view in catalog.views() {
        let as_table = view.as_table();
        all.relation(&as_table);
        all.add_references(&**view, |part| objects_of_part(about, &as_table, part));
    }
    catalog.tables().filter(|table| !is_internal(&table.name)).for_each(|table| all.table(table));
    catalog.types().for_each(|def| all.user_type(def));
    for (def, fields) in composites(about) {
        all.add(relation(def.id), ty(def.id.oid()), INTERNAL);
        all.column_types(def.id, (1..).zip(&fields));
    }
    for def in catalog.collations() {
        all.add_schema(Object("pg_collation", def.collation().oid(), 0), &def.name);
    }
    catalog.listed().for_each(|def| all.listed(def));
    for (table, def) in policies::all(about) {
        all.policy(table, def);
    }
    catalog.routines().for_each(|def| all.routine(def));
    extensions::installed(about).iter().for_each(|installed| all.extension(installed));
    for (oid, schema, _) in roles::default_privileges(about) {
        all.add(Object("pg_default_acl", oid, 0), Object("pg_namespace", schema, 0), AUTOMATIC);
    }
    for (dependent, on, how) in all.all {
        out.add(row! {
            classid: catalog_oid(dependent.0),
            objid: dependent.1,
            objsubid: dependent.2,
            refclassid: catalog_oid(on.0),
            refobjid: on.1,
            refobjsubid: on.2,
            deptype: how,
        });
    }
}
