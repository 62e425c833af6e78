//! Puts the changes of a group into an order in which a subscriber can apply them (rule O5).
//!
//! The steps of a transaction are sent one after the other. Within one, the truncations come first,
//! then the deletes, the updates, the changes that have records, and the inserts.
//!
//! A commit from before format 39 has no such records. An update of it that could violate a
//! constraint on the way is *split* into a delete and an insert.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_planner::catalog::listed::publications::Operation;
use quorate_planner::catalog::stream_records::Step;
use quorate_planner::catalog::tables::recorded::ReplicaIdentity;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::SqlResult;
use quorate_spill::{Fifo, Sorted, Sorter};

use super::relation::{Relation, Shape};
use super::timeline::Item;
use super::window::RowChange;
use crate::plugins::{Change, Plugin, Row};

/// The memory at which the messages that must be sorted go to disk.
const SORTED_BYTES: usize = 16 << 20;
// These stand for the table of an entry that has none, or several.
const MESSAGE: u32 = u32::MAX;
const TRUNCATION: u32 = u32::MAX - 1;

/// The parts of a step, in the order in which they are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Messages that belong to no transaction. They precede `BEGIN`.
    Loose,
    Truncation,
    Deletes,
    Updates,
    Ordered,
    Inserts,
    Messages,
}

impl Phase {
    pub const OF_A_STEP: [Self; 6] = [
        Self::Truncation,
        Self::Deletes,
        Self::Updates,
        Self::Ordered,
        Self::Inserts,
        Self::Messages,
    ];
}

/// The order among the changes that have records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    /// The id of a record.
    at: u128,
    /// Tells apart the changes that are sent ahead of that record.
    rank: u128,
    /// Tells a change from those just before and after it.
    side: u8,
}

impl Turn {
    pub const FIRST: Self = Self { at: 0, rank: 0, side: 0 };
    pub const LAST: Self = Self { at: u128::MAX, rank: 0, side: 0 };

    /// The turn of a record.
    pub fn of(id: u128) -> Self {
        Self { at: id, rank: u128::MAX, side: 1 }
    }

    /// The turn of a record that precedes all earlier ones of its statement.
    pub fn early(statement: u128, id: u128) -> Self {
        Self { at: statement, rank: !id, side: 1 }
    }

    pub fn just_before(self) -> Self {
        Self { side: 0, ..self }
    }

    pub fn just_after(self) -> Self {
        Self { side: 2, ..self }
    }
}

/// Where a message is sent. Those of one place keep the order of their arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub step: Step,
    phase: Phase,
    turn: Turn,
}

impl Place {
    pub fn of(step: Step, phase: Phase) -> Self {
        Self { step, phase, turn: Turn::FIRST }
    }

    pub fn last(phase: Phase) -> Self {
        Self::of(Step::LAST, phase)
    }

    pub fn ordered(step: Step, turn: Turn) -> Self {
        Self { step, phase: Phase::Ordered, turn }
    }

    /// The place of an update from here that is sent as another kind of change.
    fn for_kind(self, phase: Phase) -> Self {
        if self.phase == Phase::Ordered { self } else { Self { phase, ..self } }
    }

    fn sort_key(self, arrival: u64) -> Vec<u8> {
        let mut key = Vec::with_capacity(50);
        key.put_u64(self.step.0);
        key.put_u8(self.phase as u8);
        key.put_u128(self.turn.at);
        key.put_u128(self.turn.rank);
        key.put_u8(self.turn.side);
        key.put_u64(arrival);
        key
    }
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
pub(super) enum Entry {
    /// A change of a table's row.
    Change(Arc<Described>, Bytes),
    Truncation(Vec<Arc<Described>>),
    /// The record of a logical message.
    Message(Bytes),
}

/// The messages of a group. Those of a large one wait on disk.
#[derive(Default)]
pub(super) struct Transaction {
    /// The number of entries that have not been taken.
    pub count: u64,
    /// The entries of the last step that need no sorting.
    phases: [Fifo; 7],
    /// The others, and the same once they are being taken.
    unsorted: Option<Sorter>,
    sorted: Option<Peekable<Sorted>>,
    tables: Vec<Arc<Described>>,
    truncations: Vec<Vec<Arc<Described>>>,
    /// The tables with a row that was inserted and deleted again before format 39.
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
    fn push(&mut self, place: Place, table: u32, data: &[u8]) -> SqlResult<()> {
        self.count += 1;
        let entry = [&table.to_be_bytes()[..], &(data.len() as u64).to_be_bytes(), data];
        if place.step == Step::LAST && place.phase != Phase::Ordered {
            let queue = &mut self.phases[place.phase as usize];
            return queue.push(|out| entry.iter().for_each(|part| out.extend_from_slice(part)));
        }
        let sorter = self.unsorted.get_or_insert_with(|| Sorter::new(SORTED_BYTES));
        sorter.push(&place.sort_key(self.count), &entry)
    }

    /// Adds the record of a logical message.
    pub fn add_message(&mut self, phase: Phase, record: &[u8]) -> SqlResult<()> {
        self.push(Place::last(phase), MESSAGE, record)
    }

    /// Adds the truncation of some tables, with which a step begins.
    pub fn add_truncation(&mut self, step: Step, tables: Vec<Arc<Described>>) -> SqlResult<()> {
        if tables.is_empty() {
            return Ok(());
        }
        let number = (self.truncations.len() as u64).to_be_bytes();
        self.truncations.push(tables);
        self.push(Place::of(step, Phase::Truncation), TRUNCATION, &number)
    }

    fn add(
        &mut self,
        (plugin, table): (&dyn Plugin, &Table),
        place: Place,
        change: Change<'_>,
    ) -> SqlResult<()> {
        let known = self.tables.iter().rposition(|known| Arc::ptr_eq(known, &table.described));
        let number = known.unwrap_or_else(|| {
            self.tables.push(table.described.clone());
            self.tables.len() - 1
        });
        let mut data = std::mem::take(&mut self.buffer);
        data.clear();
        plugin.change(&table.relation.shape, change, &mut data)?;
        self.push(place, number as u32, &data)?;
        self.buffer = data;
        Ok(())
    }

    /// Adds the insert or the delete of a stored row, if the consumer gets it.
    pub fn add_row(
        &mut self,
        (plugin, table): (&dyn Plugin, &mut Table),
        (operation, place): (Operation, Place),
        (key, value): (&[u8], &[u8]),
    ) -> SqlResult<()> {
        let row = table.relation.decode(key, value)?;
        if !table.relation.passes(operation, &row)? {
            return Ok(());
        }
        let is_insert = operation == Operation::Insert;
        let change = if is_insert { Change::Insert(&row) } else { Change::Delete(&row) };
        self.add((plugin, table), place, change)
    }

    /// Adds a row that a commit from before format 39 has inserted and deleted again.
    pub fn add_passing_row(
        &mut self,
        (plugin, table): (&dyn Plugin, &mut Table),
        row: (&[u8], &[u8]),
    ) -> SqlResult<()> {
        self.passed.insert(table.relation.shape.table.id);
        let place = Place::last(Phase::Ordered);
        self.add_row((plugin, &mut *table), (Operation::Insert, place), row)?;
        self.add_row((plugin, table), (Operation::Delete, place), row)
    }

    /// Adds an update. With `split`, it is sent as a delete there and an insert, if the consumer
    /// takes both.
    fn add_update(
        &mut self,
        (plugin, table): (&dyn Plugin, &mut Table),
        (place, split): (Place, Option<Place>),
        [old, new]: [Row<'_>; 2],
    ) -> SqlResult<()> {
        let relation = &mut table.relation;
        let was_sent = relation.passes(Operation::Update, old)?;
        let is_sent = relation.passes(Operation::Update, new)?;
        let can_split =
            [Operation::Insert, Operation::Delete].map(|of| relation.operations[of as usize]);
        if was_sent && is_sent && (split.is_none() || can_split != [true; 2]) {
            let shape = &relation.shape;
            let needs_old = shape.identity_kind == ReplicaIdentity::Full
                || shape.identity.iter().any(|place| !old[*place].has_same_bits(&new[*place]));
            return self.add((plugin, table), place, Change::Update(needs_old.then_some(old), new));
        }
        // As in PostgreSQL, a row that leaves or enters a filter is deleted or inserted.
        if was_sent {
            let place = split.unwrap_or(place.for_kind(Phase::Deletes));
            self.add((plugin, table), place, Change::Delete(old))?;
        }
        if is_sent {
            self.add((plugin, table), place.for_kind(Phase::Inserts), Change::Insert(new))?;
        }
        Ok(())
    }

    /// Adds a change that follows from records.
    pub fn add_item(
        &mut self,
        (plugin, table): (&dyn Plugin, &mut Table),
        Item { place, old, new }: &Item,
    ) -> SqlResult<()> {
        match (old, new) {
            (Some((old_key, old)), Some((key, new))) => {
                let old = table.relation.decode(old_key, old)?;
                let new = table.relation.decode(key, new)?;
                self.add_update((plugin, table), (*place, None), [&old, &new])
            }
            (Some((key, old)), None) => {
                self.add_row((plugin, table), (Operation::Delete, *place), (key, old))
            }
            (None, Some((key, new))) => {
                self.add_row((plugin, table), (Operation::Insert, *place), (key, new))
            }
            (None, None) => Ok(()),
        }
    }

    /// Whether an update without a record could violate a constraint of the subscriber.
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

    /// Adds what a group has done to a row that has no records.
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
                    (Operation::Delete, Place::last(Phase::Deletes)),
                    (key, old),
                );
            }
            (false, _, Some(new)) => {
                return self.add_row(
                    (plugin, table),
                    (Operation::Insert, Place::last(Phase::Inserts)),
                    (key, new),
                );
            }
            _ => return Ok(()),
        };
        let relation = &table.relation;
        let new = &relation.decode(key, new)?[..];
        let old = old.as_ref().map(|old| relation.decode(key, old)).transpose()?;
        let old = old.as_deref().unwrap_or(new);
        let places = match self.may_collide(relation, change.takes_key, [old, new]) {
            // A consumer that takes no inserts may lack the row, so its update is only put off.
            true => (Place::ordered(Step::LAST, Turn::LAST), Some(Place::last(Phase::Deletes))),
            false => (Place::last(Phase::Updates), None),
        };
        self.add_update((plugin, table), places, [old, new])
    }

    fn entry(tables: &[Arc<Described>], lists: &[Vec<Arc<Described>>], bytes: &mut Bytes) -> Entry {
        let table = bytes.get_u32();
        let length = bytes.get_u64() as usize;
        let mut data = bytes.split_to(length);
        match table {
            MESSAGE => Entry::Message(data),
            TRUNCATION => Entry::Truncation(lists[data.get_u64() as usize].clone()),
            _ => Entry::Change(tables[table as usize].clone(), data),
        }
    }

    /// Takes the next entry of a phase of the last step.
    pub fn pop_of(&mut self, phase: Phase) -> SqlResult<Option<Entry>> {
        let entry = match phase {
            Phase::Ordered => self.pop_sorted(|_| true)?,
            _ => self.phases[phase as usize]
                .pop(|bytes| Self::entry(&self.tables, &self.truncations, bytes))?,
        };
        self.count -= u64::from(entry.is_some());
        Ok(entry)
    }

    /// Takes the next entry of the steps before the last.
    pub fn pop_earlier(&mut self) -> SqlResult<Option<Entry>> {
        let entry = self.pop_sorted(|step| step < Step::LAST)?;
        self.count -= u64::from(entry.is_some());
        Ok(entry)
    }

    fn pop_sorted(&mut self, is_due: fn(Step) -> bool) -> SqlResult<Option<Entry>> {
        if let Some(sorter) = self.unsorted.take() {
            self.sorted = Some(sorter.finish()?.peekable());
        }
        let Some(sorted) = &mut self.sorted else { return Ok(None) };
        let next = sorted.next_if(|next| {
            next.as_ref().ok().is_none_or(|(key, _)| is_due(Step((&key[..]).get_u64())))
        });
        let entry = |(_, mut bytes)| Self::entry(&self.tables, &self.truncations, &mut bytes);
        Ok(next.transpose()?.map(entry))
    }
}
