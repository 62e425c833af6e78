//! Turns the changes of a group into a transaction, each by the catalog of its step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::polls::Poller;
use quorate_planner::catalog::listed::publications::Operation;
use quorate_planner::catalog::store::codec::object_in;
use quorate_planner::catalog::stream_records::{Step, StreamRecord};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::infoschema::names_of;
use quorate_planner::types::relations::{self, Names};
use quorate_planner::types::style;
use quorate_proto::{Timestamp, pb};
use quorate_services::schema::reading::lifted;
use quorate_txn::keys::{SYSTEM_TAG, table_and_index};

use super::relation::{Publishing, Relation};
use super::timeline;
use super::transaction::{Described, Phase, Place, Table, Transaction};
use super::window::{RowChange, Version, Window};
use crate::plugins::Plugin;
use crate::position::Group;

/// The changes that are decoded before other tasks get a turn.
const CHANGES_AT_ONCE: usize = 256;

/// The published tables of one version of the catalog.
pub(super) struct Decoder {
    pub catalog: Arc<CatalogSnapshot>,
    names: Names,
    /// By the id of their storage; `None` if the consumer gets nothing of that.
    tables: BTreeMap<u64, Option<Table>>,
}

/// The catalog before a group that has changed it.
pub(super) struct Before<'a> {
    pub decoder: &'a mut Decoder,
    pub version: &'a Version,
    /// The objects that the group has changed.
    pub changed: &'a [ObjectId],
}

/// What the records of a group say about its changes of the schema.
#[derive(Default)]
struct Notes {
    /// The tables whose new storage is not sent.
    rewritten: BTreeSet<ObjectId>,
    /// The rows of the catalog that change with each step.
    definitions: BTreeMap<Step, BTreeMap<Bytes, Option<Bytes>>>,
    /// No row without a step needs the catalog from before the group.
    is_described: bool,
}

/// What a group has done to the storage of a table that it has left published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replacement {
    /// The table is new, and has rows that may have been stored before the commit (rule I5).
    Created,
    /// The same after `TRUNCATE`.
    Truncated,
    /// The rows have only been copied, or their changes have records.
    Rewritten,
    /// The rows have been copied and changed, and nothing tells which.
    Changed,
}

fn replacement(old: Option<&Arc<TableDef>>, new: &TableDef, is_noted: bool) -> Option<Replacement> {
    Some(match old {
        Some(old) if TableDef::readable(old).storage_id == new.storage_id => return None,
        _ if is_noted => Replacement::Rewritten,
        None => Replacement::Created,
        Some(old) if old.recorded.truncations != new.recorded.truncations => Replacement::Truncated,
        Some(old) if old.storage_id == new.storage_id => Replacement::Rewritten,
        Some(_) => Replacement::Changed,
    })
}

impl Decoder {
    pub fn new(catalog: Arc<CatalogSnapshot>, plugin: &dyn Plugin) -> Self {
        // A subscriber reads a `regclass` without a search path.
        let path = match plugin.selection().publications {
            Some(_) => Arc::default(),
            None => quorate_planner::catalog::names::public_alone(),
        };
        Self { names: names_of(&catalog, &path), catalog, tables: BTreeMap::new() }
    }

    /// Calls `add` with the table of a storage, if that is published.
    fn with_table(
        &mut self,
        plugin: &dyn Plugin,
        storage: u64,
        add: impl FnOnce(&mut Table) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let catalog = &self.catalog;
        let table = match self.tables.get_mut(&storage) {
            Some(known) => known,
            None => {
                let table = catalog.table_of_storage(ObjectId(storage));
                let found =
                    table.and_then(|table| Publishing::of(catalog, table, plugin.selection()));
                let made = found.filter(|of| of.table.storage_id.0 == storage).map(|publishing| {
                    let relation = Relation::new(catalog, &publishing)?;
                    let described = Described::new(plugin, catalog, relation.shape.clone())?;
                    Ok::<_, SqlError>(Table { relation, described })
                });
                self.tables.entry(storage).or_insert(made.transpose()?)
            }
        };
        let Some(table) = table else { return Ok(()) };
        relations::with(self.names.clone(), || style::with(plugin.writing().style, || add(table)))
    }

    /// The decoder for the changes of a storage that have no step. If the group has taken its table
    /// out of the publications, that is the one from before the group, if that is given.
    fn choose<'d>(
        &'d mut self,
        before: Option<&'d mut Self>,
        plugin: &dyn Plugin,
        storage: u64,
    ) -> &'d mut Self {
        let has_left = |before: &&mut Self| {
            let Some(old) = before.catalog.table_of_storage(ObjectId(storage)) else {
                return false;
            };
            let new = self.catalog.table_by_id(old.id);
            new.and_then(|new| Publishing::of(&self.catalog, new, plugin.selection())).is_none()
        };
        match before.filter(has_left) {
            Some(before) => before,
            None => self,
        }
    }

    /// Adds all rows that a table had at a timestamp, as inserts or as deletes.
    async fn add_all(
        &mut self,
        (plugin, poller): (&dyn Plugin, &Poller),
        (table, ts): (&TableDef, Timestamp),
        (operation, phase): (Operation, Phase),
        transaction: &mut Transaction,
    ) -> SqlResult<()> {
        let mut take = |pb::KeyValue { key, value }| {
            self.with_table(plugin, table.storage_id.0, |table| {
                transaction.add_row(
                    (plugin, table),
                    (operation, Place::last(phase)),
                    (&key, &value),
                )
            })
        };
        poller.rows(table.row_spans(), ts, &mut take).await
    }

    /// Adds the truncations since an earlier catalog, which has other definitions of some objects.
    fn add_truncations(
        &self,
        (plugin, step): (&dyn Plugin, Step),
        (earlier, changed): (&CatalogSnapshot, impl Iterator<Item = ObjectId>),
        transaction: &mut Transaction,
    ) -> SqlResult<()> {
        let catalog = &self.catalog;
        let mut truncated = Vec::new();
        for table in
            BTreeSet::from_iter(changed).into_iter().filter_map(|id| catalog.table_by_id(id))
        {
            let count = earlier.table_by_id(table.id).map(|old| old.recorded.truncations);
            let is_truncated = count.is_some_and(|count| count != table.recorded.truncations);
            let publishing = Publishing::of(catalog, table, plugin.selection());
            let Some(publishing) = publishing.filter(|_| is_truncated) else { continue };
            // As in PostgreSQL, a partition published through its root is not truncated alone.
            let is_shown = publishing.shown_as().id == table.id
                && (table.partitioning.is_none() || publishing.is_shown_partitioned());
            if is_shown && publishing.has(Operation::Truncate) {
                truncated.push(Described::new(plugin, catalog, Arc::new(publishing.shape()?))?);
            }
        }
        transaction.add_truncation(step, truncated)
    }

    /// Adds the truncations of all steps. Returns the decoders of those before the last, each under
    /// the first step that it serves.
    fn add_steps(
        &self,
        plugin: &dyn Plugin,
        (before, notes): (&Before<'_>, &Notes),
        transaction: &mut Transaction,
    ) -> SqlResult<BTreeMap<Step, Self>> {
        let mut whole = before.version.stored.clone();
        let mut earlier = before.decoder.catalog.clone();
        let mut steps = BTreeMap::from([(Step(0), Self::new(earlier.clone(), plugin))]);
        for (step, rows) in &notes.definitions {
            let written = rows.iter().map(|(key, value)| (&key[..], value.as_deref()));
            whole = Arc::new(whole.with_rows(written)?);
            let decoder =
                Self::new(lifted(&whole, before.version.origin).of(earlier.home()), plugin);
            let changed = rows.keys().filter_map(|key| object_in(key));
            decoder.add_truncations((plugin, *step), (&earlier, changed), transaction)?;
            earlier = decoder.catalog.clone();
            steps.insert(*step, decoder);
        }
        let changed = before.changed.iter().copied();
        self.add_truncations((plugin, Step::LAST), (&earlier, changed), transaction)?;
        Ok(steps)
    }

    /// Adds what follows from new storage. Returns the ids of that storage.
    async fn add_replacements(
        &mut self,
        (plugin, poller): (&dyn Plugin, &Poller),
        (group, before, changed): (Group, &mut Self, &[ObjectId]),
        copies: &BTreeSet<ObjectId>,
        transaction: &mut Transaction,
    ) -> SqlResult<BTreeSet<u64>> {
        let catalog = self.catalog.clone();
        let mut replaced = BTreeSet::new();
        for def in changed.iter().filter_map(|id| catalog.table_by_id(*id)) {
            let Some(publishing) = Publishing::of(&catalog, def, plugin.selection()) else {
                continue;
            };
            let table = &publishing.table;
            let old = before.catalog.table_by_id(def.id).cloned();
            let Some(how) = replacement(old.as_ref(), table, copies.contains(&def.id)) else {
                continue;
            };
            replaced.insert(table.storage_id.0);
            let has_rows = table.partitioning.is_none();
            if let Some(old) = old.filter(|_| has_rows && how == Replacement::Changed) {
                let rows = (&*TableDef::readable(&old), Timestamp(group.start().0 - 1));
                let deletes = (Operation::Delete, Phase::Deletes);
                before.add_all((plugin, poller), rows, deletes, transaction).await?;
            }
            if has_rows && how != Replacement::Rewritten {
                let inserts = (Operation::Insert, Phase::Inserts);
                self.add_all((plugin, poller), (table, group.last()), inserts, transaction).await?;
            }
        }
        Ok(replaced)
    }

    /// Adds a record that is not filed under a row, or notes it.
    fn add_record(
        &mut self,
        (plugin, before): (&dyn Plugin, Option<&mut Self>),
        (record, notes): (RowChange, &mut Notes),
        transaction: &mut Transaction,
    ) -> SqlResult<()> {
        // The sweep deletes records.
        let Some(stored) = record.new else { return Ok(()) };
        match StreamRecord::decode(stored.clone()) {
            Some(StreamRecord::Rewritten(table)) => drop(notes.rewritten.insert(table)),
            Some(StreamRecord::Definition { step, key, value }) => {
                notes.definitions.entry(step).or_default().insert(key, value);
            }
            // A consumer of all tables has no steps for those that no publication has.
            Some(StreamRecord::Described) => {
                notes.is_described = plugin.selection().publications.is_some();
            }
            Some(StreamRecord::PassingRow { key, value }) => {
                let storage = table_and_index(&key).map_or(0, |(storage, _)| storage);
                self.choose(before, plugin, storage).with_table(plugin, storage, |table| {
                    transaction.add_passing_row((plugin, table), (&key, &value))
                })?;
            }
            Some(StreamRecord::Message { is_transactional, .. }) => {
                let phase = if is_transactional { Phase::Messages } else { Phase::Loose };
                if plugin.selection().has_messages {
                    transaction.add_message(phase, &stored)?;
                }
            }
            Some(StreamRecord::Row(_)) | None => {
                return Err(SqlError::corrupt("a record of the stream cannot be read"));
            }
        }
        Ok(())
    }

    /// The transaction of a group. `before` is given if the group has changed the catalog.
    pub async fn transaction(
        &mut self,
        (plugin, poller): (&dyn Plugin, &Poller),
        (window, group): (&mut Window, Group),
        mut before: Option<Before<'_>>,
    ) -> SqlResult<Transaction> {
        let mut transaction = Transaction::default();
        let mut notes = Notes::default();
        while let Some(record) = window.next_change(group, |key| key[0] == SYSTEM_TAG)? {
            let readers = (plugin, before.as_mut().map(|before| &mut *before.decoder));
            self.add_record(readers, (record, &mut notes), &mut transaction)?;
            tokio::task::coop::consume_budget().await;
        }
        let mut replaced = BTreeSet::new();
        let mut steps = BTreeMap::new();
        if let Some(before) = &mut before {
            steps = self.add_steps(plugin, (before, &notes), &mut transaction)?;
            let change = (group, &mut *before.decoder, before.changed);
            let noted = &notes.rewritten;
            replaced =
                self.add_replacements((plugin, poller), change, noted, &mut transaction).await?;
        }
        let mut before = before.map(|before| before.decoder).filter(|_| !notes.is_described);
        let mut decoded = 0;
        while let Some(change) = window.next_change(group, |_| true)? {
            let Some((storage, _)) = table_and_index(&change.key) else { continue };
            let is_replaced = replaced.contains(&storage);
            let last = self.choose(before.as_deref_mut(), plugin, storage);
            if !change.records.is_empty() {
                for item in timeline::items(&change, is_replaced) {
                    let earlier = steps.range_mut(..=item.place.step).next_back();
                    let earlier = earlier.filter(|_| item.place.step != Step::LAST);
                    let decoder = earlier.map_or(&mut *last, |(_, decoder)| decoder);
                    decoder.with_table(plugin, storage, |table| {
                        transaction.add_item((plugin, table), &item)
                    })?;
                }
            } else if !is_replaced {
                last.with_table(plugin, storage, |table| {
                    transaction.add_change((plugin, table), &change)
                })?;
            }
            decoded += 1;
            if decoded % CHANGES_AT_ONCE == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(transaction)
    }
}
