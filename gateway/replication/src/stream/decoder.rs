//! Turns the changes of a group into a transaction, by the catalog that the group has left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_kvclient::polls::Poller;
use quorate_planner::catalog::listed::publications::Operation;
use quorate_planner::catalog::stream_records::StreamRecord;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::infoschema::names_of;
use quorate_planner::types::relations::{self, Names};
use quorate_planner::types::style;
use quorate_proto::{Timestamp, pb};
use quorate_txn::keys::{SYSTEM_TAG, table_and_index};

use super::relation::{Publishing, Relation};
use super::transaction::{Described, Phase, Table, Transaction};
use super::window::{RowChange, Window};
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

/// What a group has done to the storage of a table that it has left published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replacement {
    /// The table is new, and has rows that may have been stored before the commit (rule I5).
    Created,
    /// The same after `TRUNCATE`.
    Truncated,
    /// The rows have only been copied.
    Rewritten,
    /// The rows have been copied and changed, and nothing tells which.
    Changed,
}

fn replacement(old: Option<&Arc<TableDef>>, new: &TableDef, is_copy: bool) -> Option<Replacement> {
    let Some(old) = old else { return Some(Replacement::Created) };
    if TableDef::readable(old).storage_id == new.storage_id {
        None
    } else if old.recorded.truncations != new.recorded.truncations {
        Some(Replacement::Truncated)
    } else if is_copy || old.storage_id == new.storage_id {
        Some(Replacement::Rewritten)
    } else {
        Some(Replacement::Changed)
    }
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

    /// The decoder for the changes of a storage. If the group has taken its table out of the
    /// publications, that is the one from before the group.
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
        kind: (Operation, Phase),
        transaction: &mut Transaction,
    ) -> SqlResult<()> {
        let mut take = |pb::KeyValue { key, value }| {
            self.with_table(plugin, table.storage_id.0, |table| {
                transaction.add_row((plugin, table), kind, (&key, &value))
            })
        };
        poller.rows(table.row_spans(), ts, &mut take).await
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
            // As in PostgreSQL, a partition published through its root is not truncated alone.
            let is_shown = publishing.shown_as().id == table.id
                && (has_rows || publishing.is_shown_partitioned());
            if how == Replacement::Truncated && is_shown && publishing.has(Operation::Truncate) {
                let shape = Arc::new(publishing.shape()?);
                transaction.truncated.push(Described::new(plugin, &catalog, shape)?);
            }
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

    /// Adds a record. Returns the table of a [`StreamRecord::Rewritten`].
    fn add_record(
        &mut self,
        (plugin, before): (&dyn Plugin, Option<&mut Self>),
        record: RowChange,
        transaction: &mut Transaction,
    ) -> SqlResult<Option<ObjectId>> {
        // The sweep deletes records.
        let Some(stored) = record.new else { return Ok(None) };
        match StreamRecord::decode(stored.clone()) {
            Some(StreamRecord::Rewritten(table)) => return Ok(Some(table)),
            Some(StreamRecord::PassingRow { key, value }) => {
                let storage = table_and_index(&key).map_or(0, |(storage, _)| storage);
                self.choose(before, plugin, storage).with_table(plugin, storage, |table| {
                    [Operation::Insert, Operation::Delete].into_iter().try_for_each(|operation| {
                        let kind = (operation, Phase::Passing);
                        transaction.add_row((plugin, &mut *table), kind, (&key, &value))
                    })
                })?;
            }
            Some(StreamRecord::Message { is_transactional, .. }) => {
                let phase = if is_transactional { Phase::Messages } else { Phase::Loose };
                if plugin.selection().has_messages {
                    transaction.add_message(phase, &stored)?;
                }
            }
            None => return Err(SqlError::corrupt("a record of the stream cannot be read")),
        }
        Ok(None)
    }

    /// The transaction of a group. `before` is given if the group has changed the catalog, with the
    /// ids of the changed objects.
    pub async fn transaction(
        &mut self,
        (plugin, poller): (&dyn Plugin, &Poller),
        (window, group): (&mut Window, Group),
        before: Option<(&mut Self, &[ObjectId])>,
    ) -> SqlResult<Transaction> {
        let mut transaction = Transaction::default();
        let mut copies = BTreeSet::new();
        let (mut before, changed) = before.unzip();
        while let Some(record) = window.next_change(group, |key| key[0] == SYSTEM_TAG)? {
            let readers = (plugin, before.as_deref_mut());
            copies.extend(self.add_record(readers, record, &mut transaction)?);
            tokio::task::coop::consume_budget().await;
        }
        let mut replaced = BTreeSet::new();
        if let Some((before, changed)) = before.as_deref_mut().zip(changed) {
            let change = (group, before, changed);
            replaced =
                self.add_replacements((plugin, poller), change, &copies, &mut transaction).await?;
        }
        let mut decoded = 0;
        while let Some(change) = window.next_change(group, |_| true)? {
            let storage = table_and_index(&change.key).map(|(storage, _)| storage);
            if let Some(storage) = storage.filter(|storage| !replaced.contains(storage)) {
                let decoder = self.choose(before.as_deref_mut(), plugin, storage);
                decoder.with_table(plugin, storage, |table| {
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
