//! The checks and referential actions that a statement's rows cause, in PostgreSQL's order: row by
//! row, and for each row by the names of its triggers. Constraints count as triggers, and
//! come before those with names in lower case.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::tree::{Effect, Modify};
use quorate_catalog::tables::Action;
use quorate_catalog::tables::foreign_keys::{referring_to_rows, same_columns};
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::{CatalogSnapshot, ColumnId, IndexDef, IndexId, ObjectId, TableDef};
use quorate_txn::keys::table_and_index;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{Datum, owned};

use super::entries::{Row, value_in};
use super::event_list::EventList;
use super::foreign::{ForeignKey, Key, Values};
use crate::RowBuffer;

/// The most parents that a statement remembers, so that it checks each only once.
const REFERENCED_MAX: usize = 100_000;

/// The values of a row in an exclusion constraint; `None` if it can conflict with no other row.
pub(super) fn excluded_values(
    table: &TableDef,
    index: &IndexDef,
    row: &Row,
) -> SqlResult<Option<Values>> {
    let is_left_out = |id| value_in(table, row, id).map(|value| value != Datum::Bool(true));
    if index.predicate.map(is_left_out).transpose()? == Some(true) {
        return Ok(None);
    }
    let values = index.columns.iter().map(|part| value_in(table, row, part.column).map(owned));
    Ok(Some(values.collect::<SqlResult<Values>>()?).filter(|all| !all.contains(&Datum::Null)))
}

/// The foreign keys that a command must enforce for one table.
#[derive(Debug, Default)]
pub(super) struct References {
    /// The table's foreign keys.
    outgoing: Vec<Arc<ForeignKey>>,
    /// The foreign keys that reference the table, in the order of their creation.
    incoming: Vec<Arc<ForeignKey>>,
}

impl References {
    pub const NONE: Self = Self { outgoing: Vec::new(), incoming: Vec::new() };

    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty() && self.incoming.is_empty()
    }

    /// The foreign keys of one of a command's tables that the command may violate.
    pub fn of(
        catalog: &CatalogSnapshot,
        modify: &Modify,
        table: &Arc<TableDef>,
    ) -> SqlResult<Self> {
        let on_conflict = modify.conflict.iter().map(|conflict| &conflict.action);
        let actions: Vec<_> = modify.actions.iter().chain(on_conflict).collect();
        let has = |effect: Effect| actions.iter().any(|action| action.effect == effect);
        // A trigger may change any column.
        let has_triggers = modify
            .leaves
            .iter()
            .any(|leaf| leaf.def.id == table.id && leaf.triggers.may_change_updates());
        let changes = |columns: &[ColumnId]| {
            let updates = actions.iter().filter(|action| action.effect == Effect::Update);
            let assigned = updates.flat_map(|action| &action.values);
            let mut names = assigned.map(|(place, _)| &modify.table.columns[*place].name);
            let columns: Vec<_> = columns.iter().filter_map(|id| table.column(*id)).collect();
            // A row may also move to another partition, and a generated column may follow others.
            let may_follow = table.id != modify.table.id
                || columns.iter().any(|column| column.generated.is_some());
            names.any(|name| {
                may_follow || has_triggers || columns.iter().any(|column| column.name == *name)
            })
        };
        let mut references = Self::default();
        if table.rules.skips_foreign_keys {
            return Ok(references);
        }
        for key in &table.foreign_keys {
            if let Some(parent) = catalog.table_by_id(key.parent)
                && (has(Effect::Insert) || changes(&key.columns))
            {
                references.outgoing.push(ForeignKey::new(catalog, key, table, parent)?);
            }
        }
        for (child, key) in referring_to_rows(catalog, table.id) {
            let parent = catalog.table_by_id(key.parent).filter(|known| known.id != table.id);
            let parent = parent.unwrap_or(table);
            let columns = same_columns(parent, &key.parent_columns, table);
            if child.partitioning.is_none() && (has(Effect::Delete) || changes(&columns)) {
                references.incoming.push(ForeignKey::new(catalog, key, child, parent)?);
            }
        }
        references.incoming.sort_by_key(|key| (key.def.position, key.child.id));
        Ok(references)
    }

    /// Whether removing a key may change the rows that reference it.
    pub fn has_actions(&self) -> bool {
        let writes = |action| !matches!(action, Action::NoAction | Action::Restrict);
        self.incoming.iter().any(|key| writes(key.def.on_delete) || writes(key.def.on_update))
    }
}

/// Work that must be done after a statement has buffered its writes.
#[derive(Debug)]
pub(super) enum Event {
    Referenced(Referenced),
    Removed(Removed),
    Unique(UniqueValues),
    Fire(crate::Firing),
}

impl Event {
    /// The name of the trigger that does this work in PostgreSQL, without its number.
    fn trigger_name(&self) -> &str {
        match self {
            Self::Removed(_) => "RI_ConstraintTrigger_a_",
            Self::Referenced(_) => "RI_ConstraintTrigger_c_",
            Self::Unique(_) => "Unique_ConstraintTrigger_",
            Self::Fire(firing) => &firing.trigger.def.name,
        }
    }
}

/// A key that rows reference, and that must have a parent.
#[derive(Debug, Clone)]
pub(super) struct Referenced {
    pub foreign_key: Arc<ForeignKey>,
    pub key: Key,
    /// The parent's index entry; `None` if no parent can have the key.
    pub entry: Option<Bytes>,
    pub cause: Cause,
}

/// The side of a foreign key whose change made a check necessary.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    Child,
    Parent,
}

impl Referenced {
    pub fn new(foreign_key: Arc<ForeignKey>, key: Key, cause: Cause) -> SqlResult<Self> {
        Ok(Self { entry: foreign_key.parent_entry(&key)?, foreign_key, key, cause })
    }

    /// The error if the parent is missing.
    pub fn violation(&self) -> SqlError {
        match self.cause {
            Cause::Child => self.foreign_key.missing_parent(&self.key),
            Cause::Parent => self.foreign_key.still_referenced(&self.key),
        }
    }
}

/// A key that rows may reference was deleted or changed.
#[derive(Debug)]
pub(super) struct Removed {
    pub foreign_key: Arc<ForeignKey>,
    pub key: Key,
    /// For an update: the parent's new values.
    pub new: Option<Values>,
}

/// A row has these values in a deferrable unique key or in an exclusion constraint.
#[derive(Debug, Clone)]
pub(super) struct UniqueValues {
    pub table: Arc<TableDef>,
    pub index: IndexId,
    pub values: Values,
}

/// The events of a statement.
#[derive(Debug, Default)]
pub struct Events {
    list: EventList,
    /// The events of the row that is being written.
    pub(super) of_row: Vec<Event>,
    /// Whether a cascading update moves children to another key.
    has_movers: bool,
    /// Some parents that `list` already checks, each with the address of its foreign key.
    referenced: HashSet<(usize, Bytes)>,
    /// The old and the new rows for transition tables, by table and event.
    pub(super) changed: Vec<(Changed, [RowBuffer; 2])>,
    /// The number of rows that `ON_ERROR ignore` has left out because of a domain.
    pub skipped_rows: usize,
}

/// A table, and the way in which rows of it have changed.
pub(super) type Changed = (ObjectId, TriggerEvent);

fn values(table: &TableDef, row: &Row, columns: &[ColumnId]) -> SqlResult<Values> {
    columns.iter().map(|id| value_in(table, row, *id).map(owned)).collect()
}

fn is_unchanged(pair: (&Datum<'static>, &Datum<'static>)) -> bool {
    match pair {
        (Datum::Float4(a), Datum::Float4(b)) if a.is_nan() => b.is_nan(),
        (Datum::Float8(a), Datum::Float8(b)) if a.is_nan() => b.is_nan(),
        (Datum::Float4(a), Datum::Float4(b)) => a.to_bits() == b.to_bits(),
        (Datum::Float8(a), Datum::Float8(b)) => a.to_bits() == b.to_bits(),
        (a, b) => a == b,
    }
}

fn identity(foreign_key: &Arc<ForeignKey>) -> usize {
    Arc::as_ptr(foreign_key).addr()
}

impl Events {
    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Some rows that the statement is certain to lock as parents.
    pub(super) fn parent_rows(&self) -> impl Iterator<Item = &Bytes> {
        self.list.first().filter_map(|event| match event {
            Event::Referenced(Referenced { foreign_key, entry: Some(entry), .. }) => {
                let is_row = table_and_index(entry).is_some_and(|ids| ids.1 == IndexId::PRIMARY.0);
                (is_row && !foreign_key.def.deferrable).then_some(entry)
            }
            _ => None,
        })
    }

    /// Appends the events of more rows.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails.
    pub fn append(&mut self, mut more: Self) -> SqlResult<()> {
        while let Some(event) = more.list.pop()? {
            self.push(event)?;
        }
        self.changed.extend(more.changed);
        self.skipped_rows += more.skipped_rows;
        Ok(())
    }

    /// Keeps an old and a new row for the transition tables of their table.
    pub(super) fn capture(&mut self, changed: Changed, rows: [Option<Row>; 2]) -> SqlResult<()> {
        let known = self.changed.iter().rposition(|(other, _)| *other == changed);
        let place = known.unwrap_or(self.changed.len());
        self.changed.extend(known.is_none().then(|| (changed, Default::default())));
        let mut sides = self.changed[place].1.iter_mut().zip(rows);
        sides.try_for_each(|(buffer, row)| row.map_or(Ok(()), |row| buffer.keep(&row)))
    }

    pub(super) fn push(&mut self, event: Event) -> SqlResult<()> {
        match &event {
            Event::Referenced(Referenced { foreign_key, entry: Some(entry), .. }) => {
                if self.referenced.len() == REFERENCED_MAX {
                    self.referenced.clear();
                }
                if !self.referenced.insert((identity(foreign_key), entry.clone())) {
                    return Ok(());
                }
            }
            Event::Removed(Removed { foreign_key, new: Some(_), .. }) => {
                self.has_movers |= foreign_key.def.on_update == Action::Cascade;
            }
            _ => {}
        }
        self.list.push(event)
    }

    /// Queues the events of a row. One that has moved to another partition was first deleted and
    /// then inserted, so the triggers of these two events keep their order.
    pub(super) fn end_row(&mut self) -> SqlResult<()> {
        let mut events = std::mem::take(&mut self.of_row);
        let is_fire = |event: &Event| matches!(event, Event::Fire(_));
        let first_trigger = events.iter().position(is_fire).unwrap_or(events.len());
        for place in first_trigger..events.len() {
            let name = events[place].trigger_name();
            let follows = |other: &Event| !is_fire(other) && other.trigger_name() > name;
            let overtaken = events[..place].iter().rev().take_while(|other| follows(other)).count();
            events[place - overtaken..=place].rotate_right(1);
        }
        events.drain(..).try_for_each(|event| self.push(event))?;
        self.of_row = events;
        Ok(())
    }

    /// Records the checks for an inserted or updated row.
    pub(super) fn written(
        &mut self,
        table: &Arc<TableDef>,
        references: &References,
        row: &Row,
        old: Option<&Row>,
    ) -> SqlResult<()> {
        for foreign_key in &references.outgoing {
            let before = old.map(|old| values(table, old, &foreign_key.def.columns)).transpose()?;
            let after = values(table, row, &foreign_key.def.columns)?;
            let nulls = after.iter().filter(|value| value.is_null()).count();
            if foreign_key.def.full && nulls > 0 && nulls < after.len() {
                let detail = "MATCH FULL does not allow mixing of null and nonnull key values.";
                return Err(foreign_key.violated_by_child(detail));
            }
            if nulls == 0 && before.as_ref() != Some(&after) {
                let key = foreign_key.key_of_child(&after)?;
                let referenced = Referenced::new(Arc::clone(foreign_key), key, Cause::Child)?;
                self.of_row.push(Event::Referenced(referenced));
            }
        }
        for index in table.indexes.iter().filter(|index| index.searched_exclusion().is_some()) {
            let before = old.map(|old| excluded_values(table, index, old)).transpose()?.flatten();
            if let Some(values) =
                excluded_values(table, index, row)?.filter(|values| before.as_ref() != Some(values))
            {
                let table = Arc::clone(table);
                self.of_row.push(Event::Unique(UniqueValues { table, index: index.id, values }));
            }
        }
        for index in table
            .indexes
            .iter()
            .filter(|index| index.deferred.is_some() && index.exclusion.is_none())
        {
            let columns: Vec<_> = index.columns.iter().map(|part| part.column).collect();
            let values = values(table, row, &columns)?;
            if index.nulls_equal || !values.contains(&Datum::Null) {
                let table = Arc::clone(table);
                self.of_row.push(Event::Unique(UniqueValues { table, index: index.id, values }));
            }
        }
        Ok(())
    }

    /// Records the keys that a deleted or updated row no longer has.
    pub(super) fn replaced(
        &mut self,
        references: &References,
        old: (&TableDef, &Row),
        new: Option<(&TableDef, &Row)>,
    ) -> SqlResult<()> {
        for foreign_key in &references.incoming {
            // A row that has moved out of the referenced table counts as deleted.
            let of = |(table, row)| {
                let leaf = foreign_key.route.find(table)?;
                Some(values(&leaf.table, row, &leaf.columns))
            };
            let (Some(before), new) = (of(old).transpose()?, new.and_then(of).transpose()?) else {
                return Err(SqlError::internal("a row outside the referenced table"));
            };
            let stays = new.as_ref().is_some_and(|new| new.iter().zip(&before).all(is_unchanged));
            if !before.contains(&Datum::Null) && !stays {
                let key = foreign_key.key_of_parent(&before)?;
                let foreign_key = Arc::clone(foreign_key);
                self.of_row.push(Event::Removed(Removed { foreign_key, key, new }));
            }
        }
        Ok(())
    }

    /// The events in the order in which they run. A statement may give a row the key that another
    /// row had. No child may follow both changes, so 2 to 3 is moved before 1 to 2.
    pub(super) fn into_ordered(mut self) -> SqlResult<EventList> {
        if !self.has_movers {
            return Ok(self.list);
        }
        let list = std::iter::from_fn(|| self.list.pop().transpose());
        let list: Vec<Event> = list.collect::<SqlResult<_>>()?;
        let successors = Self::successors(&list)?;
        let mut left: Vec<Option<Event>> = list.into_iter().map(Some).collect();
        let mut ordered = Vec::with_capacity(left.len());
        for first in 0..left.len() {
            let chain_start = ordered.len();
            let mut next = Some(first);
            while let Some(place) = next
                && let Some(event) = left[place].take()
            {
                ordered.push(event);
                next = successors.get(&place).copied();
            }
            if ordered.len() - chain_start > 1 && next == Some(first) {
                return Err(SqlError::unsupported("swapping keys under ON UPDATE CASCADE"));
            }
            ordered[chain_start..].reverse();
        }
        ordered.into_iter().try_for_each(|event| self.list.push(event))?;
        Ok(self.list)
    }

    /// For each cascading update, the place of the event that removes the key it moves to.
    fn successors(list: &[Event]) -> SqlResult<HashMap<usize, usize>> {
        let mut removers = HashMap::new();
        let mut movers = Vec::new();
        for (place, event) in list.iter().enumerate() {
            let Event::Removed(Removed { foreign_key, key, new }) = event else { continue };
            if foreign_key.def.on_update != Action::Cascade {
                continue;
            }
            // Two parts of a statement may each have a copy of the same foreign key.
            let constraint = (foreign_key.child.id, &foreign_key.def.name);
            removers.insert((constraint, foreign_key.parent_entry(key)?), place);
            if let Some(new) = new.as_ref().filter(|new| !new.contains(&Datum::Null)) {
                let entry = foreign_key.parent_entry(&foreign_key.key_of_parent(new)?)?;
                movers.push((place, (constraint, entry)));
            }
        }
        Ok(movers.iter().filter_map(|(place, to)| Some((*place, *removers.get(to)?))).collect())
    }
}
