//! Puts the changes of a group into an order in which a subscriber can apply them (rule O5).
//!
//! A commit has only the last write of each key, so the order of its statements is lost. The
//! deletes come first, then the updates, then the rows that were inserted and deleted again, and
//! then the inserts. An update that could violate a constraint on the way is *split* into a delete
//! and an insert.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_planner::catalog::listed::publications::Operation;
use quorate_planner::catalog::tables::recorded::ReplicaIdentity;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::SqlResult;
use quorate_spill::Fifo;

use super::relation::{Relation, Shape};
use super::window::RowChange;
use crate::plugins::{Change, Plugin, Row};

/// The parts of a transaction, in the order in which they are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Messages that belong to no transaction. They precede `BEGIN`.
    Loose,
    Deletes,
    Updates,
    Passing,
    Inserts,
    Messages,
}

/// A table with the messages that describe it.
pub(super) struct Described {
    pub shape: Arc<Shape>,
    pub messages: Vec<Vec<u8>>,
}

/// A published table, ready for its changes.
pub(super) struct Table {
    pub relation: Relation,
    pub described: Arc<Described>,
}

/// A message that waits for its position.
pub(super) struct Entry {
    /// The table of a change; `None` for a logical message, whose `data` is its record.
    pub table: Option<Arc<Described>>,
    pub data: Bytes,
}

/// The messages of a group. Those of a large one wait on disk.
#[derive(Default)]
pub(super) struct Transaction {
    /// The tables that the group has truncated.
    pub truncated: Vec<Arc<Described>>,
    /// The number of entries that have not been taken.
    pub count: u64,
    phases: [Fifo; 6],
    tables: Vec<Arc<Described>>,
    /// The tables with a row that was inserted and deleted again.
    passed: BTreeSet<ObjectId>,
    /// The tables with an update of a column that an exclusion constraint reads.
    moved: BTreeSet<ObjectId>,
    buffer: Vec<u8>,
}

impl Described {
    pub fn new(
        plugin: &dyn Plugin,
        catalog: &CatalogSnapshot,
        shape: Arc<Shape>,
    ) -> SqlResult<Arc<Self>> {
        Ok(Arc::new(Self { messages: plugin.describe(catalog, &shape)?, shape }))
    }
}

impl Transaction {
    fn push(&mut self, phase: Phase, table: u32, data: &[u8]) -> SqlResult<()> {
        self.count += 1;
        self.phases[phase as usize].push(|out| {
            out.put_u32(table);
            out.put_u64(data.len() as u64);
            out.extend_from_slice(data);
        })
    }

    /// Adds the record of a logical message.
    pub fn add_message(&mut self, phase: Phase, record: &[u8]) -> SqlResult<()> {
        self.push(phase, u32::MAX, record)
    }

    fn add(
        &mut self,
        (plugin, table): (&dyn Plugin, &Table),
        phase: Phase,
        change: Change<'_>,
    ) -> SqlResult<()> {
        let known = self.tables.iter().rposition(|known| Arc::ptr_eq(known, &table.described));
        let place = known.unwrap_or_else(|| {
            self.tables.push(table.described.clone());
            self.tables.len() - 1
        });
        let mut data = std::mem::take(&mut self.buffer);
        data.clear();
        plugin.change(&table.relation.shape, change, &mut data)?;
        self.push(phase, place as u32, &data)?;
        self.buffer = data;
        Ok(())
    }

    /// Adds the insert or the delete of a stored row, if the consumer gets it.
    pub fn add_row(
        &mut self,
        (plugin, table): (&dyn Plugin, &mut Table),
        (operation, phase): (Operation, Phase),
        (key, value): (&[u8], &[u8]),
    ) -> SqlResult<()> {
        let row = table.relation.decode(key, value)?;
        if !table.relation.passes(operation, &row)? {
            return Ok(());
        }
        if phase == Phase::Passing {
            self.passed.insert(table.relation.shape.table.id);
        }
        let is_insert = operation == Operation::Insert;
        let change = if is_insert { Change::Insert(&row) } else { Change::Delete(&row) };
        self.add((plugin, table), phase, change)
    }

    /// Whether an update could violate a constraint of the subscriber.
    fn may_collide(
        &mut self,
        relation: &Relation,
        takes_key: bool,
        [old, new]: [Row<'_>; 2],
    ) -> bool {
        let id = relation.shape.table.id;
        // The first such update meets only rows that have their final values.
        let moves = relation.excluding.iter().any(|place| old[*place] != new[*place]);
        takes_key
            || moves && !self.moved.insert(id)
            || relation.has_other_keys
                && relation.operations[Operation::Delete as usize]
                && self.passed.contains(&id)
    }

    /// Adds what a group has done to a row.
    pub fn add_change(
        &mut self,
        (plugin, table): (&dyn Plugin, &mut Table),
        change: &RowChange,
    ) -> SqlResult<()> {
        let key = &change.key[..];
        let (old, new) = match (change.existed, &change.old, &change.new) {
            (true, old, Some(new)) => (old, new),
            (true, Some(old), None) => {
                return self.add_row(
                    (plugin, table),
                    (Operation::Delete, Phase::Deletes),
                    (key, old),
                );
            }
            (false, _, Some(new)) => {
                return self.add_row(
                    (plugin, table),
                    (Operation::Insert, Phase::Inserts),
                    (key, new),
                );
            }
            _ => return Ok(()),
        };
        let relation = &mut table.relation;
        let new = &relation.decode(key, new)?[..];
        let old = old.as_ref().map(|old| relation.decode(key, old)).transpose()?;
        let old = old.as_deref().unwrap_or(new);
        let was_sent = relation.passes(Operation::Update, old)?;
        let is_sent = relation.passes(Operation::Update, new)?;
        let is_update = was_sent && is_sent;
        let may_collide = is_update && self.may_collide(relation, change.takes_key, [old, new]);
        // A consumer that takes no inserts may lack the row, so its update is only put off.
        if is_update && !(may_collide && relation.operations[Operation::Insert as usize]) {
            let shape = &relation.shape;
            let needs_old = shape.identity_kind == ReplicaIdentity::Full
                || shape.identity.iter().any(|place| old[*place] != new[*place]);
            let update = Change::Update(needs_old.then_some(old), new);
            let phase = if may_collide { Phase::Passing } else { Phase::Updates };
            return self.add((plugin, table), phase, update);
        }
        // As in PostgreSQL, a row that leaves or enters a filter is deleted or inserted.
        if was_sent {
            self.add((plugin, table), Phase::Deletes, Change::Delete(old))?;
        }
        if is_sent {
            self.add((plugin, table), Phase::Inserts, Change::Insert(new))?;
        }
        Ok(())
    }

    /// Takes the next entry of a phase.
    pub fn pop(&mut self, phase: Phase) -> SqlResult<Option<Entry>> {
        let entry = self.phases[phase as usize].pop(|bytes| {
            let table = self.tables.get(bytes.get_u32() as usize).cloned();
            let length = bytes.get_u64() as usize;
            Entry { table, data: bytes.split_to(length) }
        })?;
        self.count -= u64::from(entry.is_some());
        Ok(entry)
    }
}
