//! The impact of a schema change: the transactions that it disturbs (rule D4), and the table locks
//! that keep those away (rule W2). Both follow from the catalogs before and after the change, so
//! they agree for every kind of statement.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use quorate_types::error::{SqlError, SqlState};
use quorate_types::names::QualifiedName;

use super::change::CatalogChange;
use super::codec::{catalog_span, level_key, object_in, rights_in, version_key};
use super::objects::Link;
use super::snapshot::CatalogSnapshot;
use super::type_rows::name_in_row;
use crate::ids::{IndexId, ObjectId};
use crate::indexes::{IndexDef, IndexState};
use crate::kv::TableMode;
use crate::listed::Listed;
use crate::names::is_temporary;
use crate::partitions::Bound;
use crate::tables::columns::ColumnDef;
use crate::tables::foreign_keys::referring;
use crate::tables::{ForeignKeyDef, TableDef};

/// The bit that marks the tag of a lock on a name, or on a row that defines no object.
const NO_OBJECT: u64 = 1 << 63;

/// Whether the tag of a lock is the id of an object.
pub fn is_object(tag: ObjectId) -> bool {
    tag.0 & NO_OBJECT == 0
}

fn tag_of(subject: impl Hash) -> ObjectId {
    let mut hasher = DefaultHasher::new();
    subject.hash(&mut hasher);
    ObjectId(hasher.finish() | NO_OBJECT)
}

/// Whether queries may read through an index.
pub fn is_read(index: &IndexDef) -> bool {
    index.state == IndexState::Public && index.has_entries() && !index.stale
}

/// A foreign key without the properties that do not concern writers.
fn enforced(key: &ForeignKeyDef) -> ForeignKeyDef {
    ForeignKeyDef { valid: true, comment: None, ..key.clone() }
}

/// A definition without the properties that do not concern writers.
fn for_writers(table: &TableDef) -> TableDef {
    let mut table = TableDef { version: 0, comment: None, ..table.clone() };
    (table.gc_window_s, table.replicas, table.constraints) = (None, None, None);
    table.places = Default::default();
    // A writer looks at the state when it commits (rule G2).
    table.reference = table.reference.map(|_| Default::default());
    table.recorded = Default::default();
    for column in &mut table.columns {
        (column.comment, column.recorded) = Default::default();
    }
    table.recorded_formats().for_each(|format| *format = 0);
    for index in &mut table.indexes {
        (index.comment, index.recorded) = Default::default();
    }
    table.checks.iter_mut().for_each(|check| (check.valid, check.comment) = (true, None));
    table.foreign_keys.iter_mut().for_each(|key| *key = enforced(key));
    table
}

/// Whether a writer does the same under both definitions of a table, apart from respecting a hold.
pub fn is_written_alike(old: &Arc<TableDef>, new: &Arc<TableDef>) -> bool {
    Arc::ptr_eq(old, new) || for_writers(old) == TableDef { held: old.held, ..for_writers(new) }
}

/// Whether the rows and entries that one definition reads are still maintained under another,
/// and open to the same roles.
fn stays_readable(old: &Arc<TableDef>, new: &Arc<TableDef>) -> bool {
    if Arc::ptr_eq(old, new) {
        return true;
    }
    let old = TableDef::readable(old);
    let new = TableDef::readable(new);
    let stays = |index: &IndexDef| !is_read(index) || new.index(index.id).is_some_and(is_read);
    old.storage_id == new.storage_id
        && old.rules.row_security() == new.rules.row_security()
        && (old.partition_of.is_none() || old.partition_of == new.partition_of)
        && old.parents.iter().all(|parent| new.parents.contains(parent))
        && old.indexes.iter().all(stays)
}

/// A table with its partitions, and the tables that it is a partition of.
fn family(catalog: &CatalogSnapshot, id: ObjectId) -> Vec<Arc<TableDef>> {
    let Some(table) = catalog.table_by_id(id) else { return Vec::new() };
    catalog.with_partitions(table).into_iter().chain(catalog.ancestors(table).cloned()).collect()
}

/// Whether a statement that reads a relation by the old catalog may miss later writes.
pub fn disturbs_readers(old: &CatalogSnapshot, new: &CatalogSnapshot, id: ObjectId) -> bool {
    let Some(table) = old.table_by_id(id) else { return is_reshaped(old, new, id) };
    let stays = |old: &Arc<TableDef>| {
        new.table_by_id(old.id).is_some_and(|table| stays_readable(old, table))
    };
    !old.with_partitions(table).iter().all(stays)
}

/// Whether a transaction that writes a table by the old catalog may break a rule of the new one.
/// The holds of the transaction itself do not count.
pub fn disturbs_writers(
    (old, new): (&CatalogSnapshot, &CatalogSnapshot),
    id: ObjectId,
    holds: &[ObjectId],
) -> bool {
    let before = family(old, id);
    let after = family(new, id);
    let keys_to = |catalog, parent| -> Vec<_> {
        referring(catalog, parent).map(|(child, key)| (child.id, enforced(key))).collect()
    };
    // A default partition takes the rows that its siblings do not.
    let siblings = |catalog: &CatalogSnapshot, table: &TableDef| -> Vec<ObjectId> {
        let of = table.partition_of.iter().filter(|of| of.bound == Bound::Default);
        of.flat_map(|of| catalog.linked(Link::PartitionOf(of.parent))).collect()
    };
    let is_same = |(a, b): (&Arc<TableDef>, &Arc<TableDef>)| {
        is_written_alike(a, b)
            && (a.held == b.held || holds.contains(&a.id))
            && keys_to(old, a.id) == keys_to(new, a.id)
            && siblings(old, a) == siblings(new, b)
    };
    before.len() != after.len() || !before.iter().zip(&after).all(is_same)
}

/// Whether a change makes values of a table unreachable through it (rule D7).
pub fn destroys(old: &TableDef, new: Option<&Arc<TableDef>>) -> bool {
    new.is_none_or(|new| {
        new.storage_id != old.storage_id
            || old.partition_of.is_some() && new.partition_of != old.partition_of
            || old.parents.iter().any(|parent| !new.parents.contains(parent))
            || old.columns.iter().any(|column| new.column(column.id).is_none())
    })
}

/// The stored name of an object of any kind.
fn name_of(catalog: &CatalogSnapshot, id: ObjectId) -> Option<String> {
    if let Some(def) = catalog.listed_by_id(id) {
        return Some(def.name.with_local(&def.described()).stored());
    }
    let name = match catalog.collation_by_id(id) {
        Some(def) => Some(name_in_row(&def.name).stored()),
        None => catalog.name_by_id(id).map(QualifiedName::stored),
    };
    name.or_else(|| Some(catalog.schema_by_id(id)?.name.stored()))
}

/// Whether an object is gone or renamed, or has changed in a way that definitions which refer to it
/// would notice.
pub fn is_reshaped(old: &CatalogSnapshot, new: &CatalogSnapshot, id: ObjectId) -> bool {
    fn shape(catalog: &CatalogSnapshot, id: ObjectId) -> Vec<impl PartialEq> {
        let of_table = catalog.table_by_id(id).map(TableDef::readable);
        let of_view = catalog.view_by_id(id).into_iter().flat_map(|view| &view.columns);
        let columns = of_table.iter().flat_map(|table| &table.columns).chain(of_view);
        columns.map(|column: &ColumnDef| (column.id, column.name.clone(), column.ty)).collect()
    }
    fn search_rules(catalog: &CatalogSnapshot, id: ObjectId) -> Option<&Listed> {
        catalog.listed_by_id(id).filter(|def| def.kind().has_schema()).map(|def| &def.body)
    }
    let Some(name) = name_of(old, id) else { return false };
    name_of(new, id) != Some(name)
        || old.type_by_id(id) != new.type_by_id(id)
        || search_rules(old, id) != search_rules(new, id)
        || shape(old, id) != shape(new, id)
}

/// Whether an object belongs to one session.
pub fn is_of_session(catalog: &CatalogSnapshot, id: ObjectId) -> bool {
    match catalog.schema_by_id(id) {
        Some(schema) => is_temporary(&schema.name.local),
        None => catalog.name_by_id(id).is_some_and(|name| is_temporary(name.schema())),
    }
}

impl CatalogChange {
    /// The keys of the catalog that the change writes, without the version and the level.
    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let span = catalog_span();
        let marks = [version_key(), level_key()];
        let keys = self.writes.iter().map(|write| &write.key);
        keys.filter(move |key| span.contains(key) && !marks.contains(key)).map(|key| &key[..])
    }

    /// Whether the change concerns only temporary objects, which no other session uses.
    pub fn is_temporary(&self, creates_temporary: bool, catalog: &CatalogSnapshot) -> bool {
        let ids = self.keys().map(|key| object_in(key).or_else(|| rights_in(key)));
        let Some(mut ids) = ids.collect::<Option<Vec<_>>>() else { return false };
        ids.retain(|id| name_of(catalog, *id).is_some());
        (creates_temporary || !ids.is_empty()) && ids.iter().all(|id| is_of_session(catalog, *id))
    }
}

/// The tables that a foreign key of one definition refers to, if the other one lacks that key.
fn parents_only_of<'a>(
    table: Option<&'a Arc<TableDef>>,
    other: Option<&'a Arc<TableDef>>,
) -> impl Iterator<Item = ObjectId> + 'a {
    let keys =
        |table: Option<&'a Arc<TableDef>>| table.into_iter().flat_map(|table| &table.foreign_keys);
    let is_missing =
        move |key: &&ForeignKeyDef| keys(other).all(|known| enforced(known) != enforced(key));
    keys(table).filter(is_missing).map(|key| key.parent)
}

/// The tables whose rows the foreign keys that a change adds refer to.
pub fn new_parents(
    (old, new): (&CatalogSnapshot, &CatalogSnapshot),
    change: &CatalogChange,
) -> Vec<ObjectId> {
    let of = |id: &ObjectId| parents_only_of(new.table_by_id(*id), old.table_by_id(*id));
    let parents = change.tables.iter().flat_map(of).filter_map(|id| old.table_by_id(id));
    parents.flat_map(|parent| old.with_partitions(parent)).map(|table| table.id).collect()
}

/// The locks that a statement needs: for each tag, the strongest mode.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockSet(pub BTreeMap<ObjectId, TableMode>);

impl LockSet {
    /// Adds the lock on an object, if others can use it.
    pub fn add(&mut self, catalog: &CatalogSnapshot, id: ObjectId, mode: TableMode) {
        if !is_object(id) || name_of(catalog, id).is_some() && !is_of_session(catalog, id) {
            let known = self.0.entry(id).or_insert(mode);
            *known = mode.max(*known);
        }
    }

    /// Adds the lock on a table. A statement locks only the tables that it names, so a mode that
    /// excludes statements also covers those through which it reaches the same rows.
    pub fn add_table(&mut self, catalog: &CatalogSnapshot, id: ObjectId, mode: TableMode) {
        self.add(catalog, id, mode);
        if mode >= TableMode::Share {
            family(catalog, id).iter().for_each(|table| self.add(catalog, table.id, mode));
        }
    }

    /// Adds the locks for a change that turns one catalog into another.
    pub fn add_change(
        &mut self,
        (old, new): (&CatalogSnapshot, &CatalogSnapshot),
        change: &CatalogChange,
    ) {
        for key in change.keys() {
            match object_in(key) {
                Some(id) if is_of_session(old, id) => {}
                Some(id) => self.add_object((old, new), id),
                None if rights_in(key).is_some_and(|id| name_of(new, id).is_none()) => {}
                None => self.add(old, tag_of(key), TableMode::ShareUpdateExclusive),
            }
        }
    }

    fn add_object(&mut self, (old, new): (&CatalogSnapshot, &CatalogSnapshot), id: ObjectId) {
        let before = old.table_by_id(id);
        let after = new.table_by_id(id);
        let is_alike = before.zip(after).is_none_or(|(a, b)| is_written_alike(a, b));
        let query = |catalog: &CatalogSnapshot| Some(catalog.view_by_id(id)?.sql.clone());
        let is_exclusive = is_reshaped(old, new, id)
            || query(old) != query(new)
            || before.is_some_and(|a| after.is_none_or(|b| !stays_readable(a, b)));
        let mode = match (is_exclusive, is_alike) {
            (true, _) => TableMode::AccessExclusive,
            (false, false) => TableMode::ShareRowExclusive,
            (false, true) => TableMode::ShareUpdateExclusive,
        };
        self.add_table(old, id, mode);
        let above = |table: Option<&Arc<TableDef>>| Some(table?.partition_of.as_ref()?.parent);
        let parents =
            [above(before), above(after)].map(|id| id.filter(|_| above(before) != above(after)));
        for parent in parents.iter().flatten().filter_map(|id| old.table_by_id(*id)) {
            let is_default = |table: &&Arc<TableDef>| {
                table.partition_of.iter().any(|of| of.bound == Bound::Default)
            };
            if let Some(default) = old.partitions(parent.id).find(is_default) {
                self.add_table(old, default.id, TableMode::ShareRowExclusive);
            }
            for table in old.ancestors(parent).chain([parent]) {
                self.add(old, table.id, TableMode::ShareRowExclusive);
            }
        }
        // A change of a parent must know all of its children.
        let inherits = |table: Option<&Arc<TableDef>>| {
            BTreeSet::from_iter(table.into_iter().flat_map(|table| table.parents.clone()))
        };
        for parent in inherits(before).symmetric_difference(&inherits(after)) {
            self.add(old, *parent, TableMode::ShareUpdateExclusive);
        }
        for parent in parents_only_of(after, before).chain(parents_only_of(before, after)) {
            self.add_table(old, parent, TableMode::ShareRowExclusive);
        }
        let of_view = new.view_by_id(id).map(|view| &view.reads);
        let reads = of_view.or_else(|| Some(&after?.materialized.as_ref()?.reads));
        for (read, _) in reads.into_iter().flatten() {
            self.add(old, *read, TableMode::RowShare);
        }
        if !is_of_session(new, id) {
            self.add_names((old, new), id);
        }
    }

    /// Adds a lock for each name that an object takes, so that another statement that wants the
    /// name waits for the outcome, and one that keeps the name's schema from being dropped.
    fn add_names(&mut self, (old, new): (&CatalogSnapshot, &CatalogSnapshot), id: ObjectId) {
        fn names(catalog: &CatalogSnapshot, id: ObjectId) -> impl Iterator<Item = String> {
            let indexes = catalog.table_by_id(id).into_iter().flat_map(|table| &table.indexes);
            indexes.map(|index| index.name.stored()).chain(name_of(catalog, id))
        }
        for name in names(new, id).filter(|name| names(old, id).all(|known| known != *name)) {
            self.add(old, tag_of((old.home(), &name)), TableMode::ShareUpdateExclusive);
            if let Some(schema) = old.schema(QualifiedName::from_stored(&name).schema()) {
                self.add(old, schema.id, TableMode::AccessShare);
            }
        }
    }

    /// Weakens the locks on tables to at most this mode.
    pub fn limit(&mut self, limit: TableMode) {
        self.0.values_mut().for_each(|mode| *mode = limit.min(*mode));
    }

    /// The locks in the order in which they are acquired.
    pub fn to_vec(&self) -> Vec<(ObjectId, TableMode)> {
        self.0.iter().map(|(id, mode)| (*id, *mode)).collect()
    }
}

/// How a snapshot from the time of one catalog can be read by a later one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AtOldSnapshot {
    /// The table is readable without these indexes, which had no entries then.
    Without(Vec<IndexId>),
    /// The table did not exist.
    Absent,
    /// The table's rows were elsewhere, or may break rules that plans rely on.
    Unreadable,
}

/// How a table of the present can be read at a snapshot from the time of an old catalog.
pub fn at_old_snapshot(old: &CatalogSnapshot, table: &Arc<TableDef>) -> AtOldSnapshot {
    let Some(before) = old.table_by_id(table.id) else { return AtOldSnapshot::Absent };
    let before = TableDef::readable(before);
    let table = TableDef::readable(table);
    let may_have_nulls = |column: &ColumnDef| {
        let was_nullable =
            before.column(column.id).map_or(column.missing.is_none(), |column| column.nullable);
        !column.nullable && was_nullable
    };
    if before.storage_id != table.storage_id || table.columns.iter().any(may_have_nulls) {
        return AtOldSnapshot::Unreadable;
    }
    let is_new = |index: &&IndexDef| is_read(index) && !before.index(index.id).is_some_and(is_read);
    AtOldSnapshot::Without(table.indexes.iter().filter(is_new).map(|index| index.id).collect())
}

/// `40001` for a transaction that a schema change has disturbed.
pub fn schema_changed() -> SqlError {
    let message = "a table was changed by a schema change while the transaction was running";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_hint("The transaction might succeed if retried.")
}
