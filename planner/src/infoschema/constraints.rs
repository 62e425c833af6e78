//! `pg_constraint`, and the definitions of constraints by their oids.

use std::sync::Arc;

use quorate_catalog::built_in;
use quorate_catalog::expressions::columns_of;
use quorate_catalog::partitions::lookup::acts_alike;
use quorate_catalog::tables::foreign_keys::key_index;
use quorate_catalog::tables::{Action, ForeignKeyDef};
use quorate_catalog::triggers::Deferral;
use quorate_catalog::{CheckDef, ColumnId, IndexDef, ObjectId, TableDef};
use quorate_ddl::indexes::shape::Shape;
use quorate_ddl::print::{Shown, Subject};
use quorate_types::names::QualifiedName;

use super::about::About;
use super::indexes::{numbers, parent_index};
use super::relation::{Relation, row, unless_empty};
use super::types::base_of;

/// Where the oids of keys begin: half way between those of the checks of two tables.
const KEY_BIT: u32 = 32;

pub(crate) fn key_oid(table: &TableDef, index: &IndexDef) -> u32 {
    table.index_oid(index) | KEY_BIT
}

/// The oid of a CHECK constraint, by its place among those of its table or domain.
pub(crate) fn check_oid(of: ObjectId, place: usize) -> u32 {
    (1 << 30 | of.oid().wrapping_mul(64)).wrapping_add(place as u32)
}

/// The oid of a foreign key, by its place among those of its table.
pub(crate) fn foreign_oid(table: &TableDef, place: usize) -> u32 {
    check_oid(table.id, place) | KEY_BIT
}

/// The oid of the constraint that a trigger is, by the trigger's place. These count down.
pub(crate) fn trigger_constraint_oid(table: &TableDef, place: usize) -> u32 {
    check_oid(table.id, 63).wrapping_sub(place as u32)
}

/// The numbers of the columns that an expression names, in the order of their first use.
pub(super) fn numbers_in(table: &TableDef, sql: &str) -> Vec<i16> {
    let columns = columns_of(sql).into_iter().filter_map(|name| table.column_named(&name));
    numbers(table, columns.map(|column| column.id))
}

/// The oid of the foreign key of a partitioned table that one of a partition belongs to.
pub(super) fn parent_key(about: &About<'_>, table: &TableDef, key: &ForeignKeyDef) -> Option<u32> {
    let parent = about.parent(table)?;
    let keys = about.catalog.foreign_keys_like(&parent.name, table);
    Some(foreign_oid(parent, keys.iter().position(|other| acts_alike(key, other))?))
}

fn add(about: &About<'_>, out: &mut Relation, (oid, kind): (u32, char), name: &QualifiedName) {
    out.add(row! {
        oid: oid,
        conname: name.local(),
        connamespace: about.namespace(name),
        contype: kind,
        convalidated: true,
        confupdtype: ' ',
        confdeltype: ' ',
        confmatchtype: ' ',
        conislocal: true,
    });
}

/// Sets the table of the last constraint, and whether the table has inherited it.
fn amend_table(out: &mut Relation, table: &TableDef, is_inherited: bool) {
    out.amend(row! {
        conrelid: table.id.oid(),
        conislocal: !is_inherited,
        coninhcount: i32::from(is_inherited),
    });
}

fn add_key(about: &About<'_>, out: &mut Relation, table: &TableDef, index: &IndexDef) {
    let kind = match &index.exclusion {
        Some(_) => 'x',
        None if table.is_primary_key(index) => 'p',
        None => 'u',
    };
    add(about, out, (key_oid(table, index), kind), &index.name);
    let inherited = parent_index(about, table, index).map(|(of, key)| key_oid(of, key));
    amend_table(out, table, inherited.is_some());
    let keys = Shape::of(table, index).keys;
    let operators = index.exclusion.as_ref().map(|exclusion| {
        let operator = |(key, place): (&quorate_ddl::indexes::shape::Key, usize)| {
            let ty = key.class(&exclusion.method).map_or(0, |class| class.number("opcintype"));
            built_in::operator(exclusion.parts[place].0.sign(), [ty; 2]).unwrap_or(0)
        };
        Vec::from_iter(keys.iter().zip(index.written_order()).map(operator))
    });
    out.amend(row! {
        condeferrable: index.deferred.is_some(),
        condeferred: index.deferred == Some(true),
        conindid: table.index_oid(index),
        conparentid: inherited.unwrap_or(0),
        connoinherit: inherited.is_none(),
        conkey: numbers(table, keys.iter().map(|key| key.column.id)),
        conexclop: operators,
    });
}

/// The operators that compare a parent's column with a child's, with itself, and a child's with
/// itself. If no operator takes both types, the child's values are converted.
fn equalities(
    (parent, of_parent): (&TableDef, ColumnId),
    (child, of_child): (&TableDef, ColumnId),
) -> [u32; 3] {
    let class = |table: &TableDef, id| built_in::default_class("btree", table.column(id)?.ty);
    let [Some(left), right] = [class(parent, of_parent), class(child, of_child)] else {
        return [0; 3];
    };
    let right = right.filter(|right| right.text("opcfamily") == left.text("opcfamily"));
    let [left, right] = [left, right.unwrap_or(left)].map(|class| class.number("opcintype"));
    [[left, right], [left; 2], [right; 2]].map(|types| built_in::operator("=", types).unwrap_or(0))
}

fn add_foreign_key(about: &About<'_>, out: &mut Relation, table: &TableDef, place: usize) {
    let key = &table.foreign_keys[place];
    let Some(parent) = about.catalog.table_by_id(key.parent) else { return };
    add(about, out, (foreign_oid(table, place), 'f'), &table.name.with_local(&key.name));
    let inherited = parent_key(about, table, key);
    amend_table(out, table, inherited.is_some());
    let action = |action| match action {
        Action::NoAction => 'a',
        Action::Restrict => 'r',
        Action::Cascade => 'c',
        Action::SetNull => 'n',
        Action::SetDefault => 'd',
    };
    let pairs = key.parent_columns.iter().zip(&key.columns);
    let operators =
        Vec::from_iter(pairs.map(|(left, right)| equalities((parent, *left), (table, *right))));
    let each = |which: usize| Vec::from_iter(operators.iter().map(|three| three[which]));
    out.amend(row! {
        condeferrable: key.deferrable,
        condeferred: key.deferred,
        convalidated: key.valid,
        conindid: key_index(parent, &key.parent_columns).map_or(0, |index| parent.index_oid(index)),
        conparentid: inherited.unwrap_or(0),
        confrelid: parent.id.oid(),
        confupdtype: action(key.on_update),
        confdeltype: action(key.on_delete),
        confmatchtype: if key.full { 'f' } else { 's' },
        connoinherit: inherited.is_none() && table.partitioning.is_none(),
        conkey: numbers(table, key.columns.iter().copied()),
        confkey: numbers(parent, key.parent_columns.iter().copied()),
        conpfeqop: each(0),
        conppeqop: each(1),
        conffeqop: each(2),
    });
    if !key.set_on_delete.is_empty() {
        out.amend(row! { confdelsetcols: numbers(table, key.columns_set_on_delete()) });
    }
}

fn add_check(
    about: &About<'_>,
    out: &mut Relation,
    of: (ObjectId, &QualifiedName),
    (place, check): (usize, &CheckDef),
) {
    add(about, out, (check_oid(of.0, place), 'c'), &of.1.with_local(&check.name));
    out.amend(
        row! { convalidated: check.valid, connoinherit: check.no_inherit, conbin: &check.sql },
    );
}

pub(super) fn pg_constraint(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        let keys = table.shown_indexes().filter(|index| index.constraint);
        keys.for_each(|index| add_key(about, out, table, index));
        for (place, check) in table.checks.iter().enumerate() {
            add_check(about, out, (table.id, &table.name), (place, check));
            let mut of_parent = about.parent(table).into_iter().flat_map(|of| &of.checks);
            amend_table(out, table, of_parent.any(|other| other.name == check.name));
            if let parents @ 1.. = about.catalog.parents_with_check(table, &check.name) {
                out.amend(row! { conislocal: !check.is_only_inherited, coninhcount: parents });
            }
            out.amend(row! { conkey: unless_empty(numbers_in(table, &check.sql)) });
        }
        (0..table.foreign_keys.len()).for_each(|place| add_foreign_key(about, out, table, place));
        for (place, trigger) in table.rules.triggers.iter().enumerate() {
            let Some(deferral) = trigger.constraint else { continue };
            let oid = trigger_constraint_oid(table, place);
            add(about, out, (oid, 't'), &table.name.with_local(&trigger.name));
            out.amend(row! {
                condeferrable: deferral != Deferral::NotDeferrable,
                condeferred: deferral == Deferral::InitiallyDeferred,
                conrelid: table.id.oid(),
                connoinherit: true,
            });
        }
    }
    for def in about.types() {
        for numbered in base_of(def).iter().flat_map(|domain| &domain.checks).enumerate() {
            add_check(about, out, (def.id, &def.name), numbered);
            out.amend(row! { contypid: def.id.oid() });
        }
    }
}

/// The definition of a constraint.
pub(crate) fn definition(shown: Shown<'_>, oid: u32) -> Option<String> {
    let check_of = |shown: Shown<'_>, of: ObjectId, checks: &[CheckDef]| {
        let place = (0..checks.len()).find(|place| check_oid(of, *place) == oid)?;
        Some(shown.check(&checks[place]))
    };
    let of_table = |table: &Arc<TableDef>| {
        let shown = shown.of_table(table);
        let mut keys = table.shown_indexes().filter(|index| index.constraint);
        if let Some(index) = keys.find(|index| key_oid(table, index) == oid) {
            return Some(shown.unique(table, index));
        }
        let mut places = 0..table.foreign_keys.len();
        if let Some(place) = places.find(|place| foreign_oid(table, *place) == oid) {
            return shown.foreign_key(table, &table.foreign_keys[place]);
        }
        let mut triggers = table.rules.triggers.iter().enumerate();
        let trigger = triggers.find(|(place, _)| trigger_constraint_oid(table, *place) == oid);
        match trigger.and_then(|(_, trigger)| trigger.constraint) {
            Some(Deferral::NotDeferrable) => Some("TRIGGER".into()),
            Some(Deferral::InitiallyImmediate) => Some("TRIGGER DEFERRABLE".into()),
            Some(Deferral::InitiallyDeferred) => {
                Some("TRIGGER DEFERRABLE INITIALLY DEFERRED".into())
            }
            None => check_of(shown, table.id, &table.checks),
        }
    };
    let catalog = shown.catalog;
    let of_domain = |id| {
        let domain = base_of(catalog.type_by_id(id)?)?;
        check_of(Shown { subject: Subject::Domain(domain.ty), ..shown }, id, &domain.checks)
    };
    let found = catalog.owners_of(oid).into_iter().find_map(of_domain);
    found.or_else(|| catalog.tables_of_part(oid).find_map(of_table))
}
