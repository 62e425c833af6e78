//! `pg_class`, and other tables that have a row for each relation of a kind.

use std::collections::BTreeSet;

use quorate_catalog::names::is_temporary;
use quorate_catalog::roles::On;
use quorate_catalog::tables::foreign_keys::referring_to_rows;
use quorate_catalog::tables::options;
use quorate_catalog::tables::recorded::ReplicaIdentity;
use quorate_catalog::{ObjectId, TableDef, built_in, views};
use quorate_ddl::indexes::print::known_parameters;
use quorate_ddl::indexes::shape::Shape;
use quorate_ddl::print::Shown;
use quorate_types::names::QualifiedName;

use super::about::About;
use super::indexes::parent_index;
use super::relation::{Relation, row, unless_empty};
use super::types::composites;

/// `pg_class.relkind` of a table.
fn kind_of(table: &TableDef) -> char {
    match (&table.partitioning, &table.materialized) {
        (Some(_), _) => 'p',
        (_, Some(_)) => 'm',
        _ => 'r',
    }
}

/// Foreign keys count, as in PostgreSQL, where triggers enforce them: psql looks for them then.
fn has_triggers(about: &About<'_>, table: &TableDef) -> bool {
    let mut inherited = about.catalog.ancestors(table).flat_map(|table| &table.rules.triggers);
    !table.rules.triggers.is_empty()
        || inherited.any(|trigger| trigger.is_for_each_row)
        || !table.foreign_keys.is_empty()
        || table.indexes.iter().any(|index| index.deferred.is_some())
        || referring_to_rows(about.catalog, table.id).next().is_some()
}

/// PostgreSQL refuses a foreign key from a logged table to an unlogged one, so a table that such
/// keys lead to is shown as logged.
fn is_unlogged(about: &About<'_>, table: &TableDef) -> bool {
    let mut seen = BTreeSet::from([table.id]);
    let mut left = vec![table];
    while let Some(table) = left.pop() {
        if !table.recorded.is_unlogged {
            return false;
        }
        let refers =
            |other: &&TableDef| other.foreign_keys.iter().any(|key| key.parent == table.id);
        let referring = about.catalog.tables().map(|other| &**other).filter(refers);
        left.extend(referring.filter(|other| seen.insert(other.id)));
    }
    true
}

/// Adds a relation that has the owner of an object, and the persistence of a table.
fn add(
    about: &About<'_>,
    out: &mut Relation,
    (oid, name, kind): (u32, &QualifiedName, char),
    (owned, table): (ObjectId, Option<&TableDef>),
) {
    let is_unlogged = table.is_some_and(|table| is_unlogged(about, table));
    out.add(row! {
        oid: oid,
        relname: name.local(),
        relnamespace: about.namespace(name),
        relowner: about.owner(On::Object(owned)),
        relfilenode: if "rmiS".contains(kind) { oid } else { 0 },
        reltuples: -1,
        relpersistence: match (is_temporary(name.schema()), is_unlogged) {
            (true, _) => 't',
            (false, true) => 'u',
            (false, false) => 'p',
        },
        relkind: kind,
        relispopulated: true,
        relreplident: 'n',
        relacl: about.rights(On::Object(owned)).filter(|_| !"iIc".contains(kind)),
    });
}

fn add_table(about: &About<'_>, out: &mut Relation, table: &TableDef) {
    let kind = kind_of(table);
    add(about, out, (table.id.oid(), &table.name, kind), (table.id, Some(table)));
    let has_partitions = about.catalog.partitions(table.id).next().is_some();
    // A dump is restored under another search path.
    let shown = Shown { path: &[], ..about.shown() }.of_table(table);
    out.amend(row! {
        reltype: table.id.row_type_oids().0,
        relam: if kind == 'p' { 0 } else { built_in::method_oid("heap") },
        relhasindex: table.shown_indexes().next().is_some(),
        relnatts: table.visible_columns().count() + table.recorded.dropped_columns.len(),
        relchecks: table.checks.len(),
        relhasrules: kind == 'm',
        relhastriggers: has_triggers(about, table),
        relhassubclass: has_partitions || about.catalog.children(table.id).next().is_some(),
        relrowsecurity: table.rules.has_row_security,
        relforcerowsecurity: table.rules.forces_row_security,
        relispopulated: table.materialized.as_ref().is_none_or(|query| query.populated),
        relreplident: match table.recorded.replica_identity {
            ReplicaIdentity::Default => 'd',
            ReplicaIdentity::Nothing => 'n',
            ReplicaIdentity::Full => 'f',
            ReplicaIdentity::Index => 'i',
        },
        relispartition: table.partition_of.is_some(),
        reloptions: unless_empty(options::shown(table, |sql| shown.expression(sql))),
        relpartbound: table.partition_of.as_ref().map(|of| of.bound.sql()),
    });
    for index in table.shown_indexes() {
        let kind = if kind == 'p' { 'I' } else { 'i' };
        add(about, out, (table.index_oid(index), &index.name, kind), (table.id, Some(table)));
        let shape = Shape::of(table, index);
        out.amend(row! {
            relam: built_in::method_oid(index.method()),
            relnatts: shape.keys.len() + shape.include.len(),
            relhassubclass: has_partitions,
            relispartition: parent_index(about, table, index).is_some(),
            reloptions: unless_empty(known_parameters(index).shown()),
        });
    }
}

pub(super) fn pg_class(about: &About<'_>, out: &mut Relation) {
    about.tables().for_each(|table| add_table(about, out, table));
    for (def, fields) in composites(about) {
        add(about, out, (def.id.oid(), &def.name, 'c'), (def.id, None));
        out.amend(row! { reltype: def.id.oid(), relnatts: fields.len() });
    }
    for view in about.views() {
        add(about, out, (view.id.oid(), &view.name, 'v'), (view.id, None));
        out.amend(row! {
            reltype: view.id.row_type_oids().0,
            relnatts: view.columns.len(),
            relhasrules: true,
            relhastriggers: !view.rules.triggers.is_empty(),
            reloptions: unless_empty(views::shown_options(view)),
        });
    }
    for def in about.sequences() {
        // A sequence that is older than its table was not created by it.
        let owner = def.owner.filter(|(table, _)| table.unmarked() < def.id.unmarked());
        let table = owner.and_then(|(table, _)| about.catalog.table_by_id(table));
        add(about, out, (def.id.oid(), &def.name, 'S'), (def.id, table.map(AsRef::as_ref)));
        out.amend(row! { relnatts: 3 });
    }
}

pub(super) fn pg_tables(about: &About<'_>, out: &mut Relation) {
    for row in about.system_relations().into_iter().filter(|row| row.text("relkind") == "r") {
        out.add(row! {
            schemaname: about.catalog.schema_of(row),
            tablename: row.text("relname"),
            tableowner: about.owner_name(quorate_catalog::roles::FIRST),
            tablespace: row.is("relisshared").then_some("pg_global"),
            hasindexes: false,
            hasrules: false,
            hastriggers: false,
            rowsecurity: false,
        });
    }
    for table in about.base_tables() {
        out.add(row! {
            schemaname: table.name.schema(),
            tablename: table.name.local(),
            tableowner: about.owner_name(table.id),
            hasindexes: table.shown_indexes().next().is_some(),
            hasrules: false,
            hastriggers: has_triggers(about, table),
            rowsecurity: table.rules.has_row_security,
        });
    }
}

pub(super) fn pg_sequence(about: &About<'_>, out: &mut Relation) {
    for def in about.sequences() {
        out.add(row! {
            seqrelid: def.id.oid(),
            seqtypid: def.ty.oid(),
            seqstart: def.start,
            seqincrement: def.increment,
            seqmax: def.max,
            seqmin: def.min,
            seqcache: def.cache,
            seqcycle: def.cycle,
        });
    }
}

/// A row for each table, with counters that Quorate does not keep. Tools look up table names here.
pub(super) fn uncounted(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        let name = &table.name;
        out.add(row! { relid: table.id.oid(), schemaname: name.schema(), relname: name.local() });
    }
}
