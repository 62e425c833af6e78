//! A queue of events, of which the later ones go to disk when there are many (rule B3).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_bind::tree::Trigger;
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::{IndexId, TableDef};
use quorate_spill::Fifo;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::events::{Cause, Event, Referenced, Removed, UniqueValues};
use super::foreign::{ForeignKey, Key, Values};
use crate::spilled_values::{MEMORY_BYTES, put_bytes, put_values, take_bytes, take_values};
use crate::{Firing, Transition};

const REFERENCED: u8 = 0;
const REMOVED: u8 = 1;
const UNIQUE: u8 = 2;
const FIRE: u8 = 3;

/// Events in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct EventList {
    first: VecDeque<Event>,
    first_bytes: usize,
    later: Option<Box<Later>>,
}

/// The events on disk.
#[derive(Debug, Default)]
struct Later {
    records: Fifo,
    subjects: Subjects,
}

/// What the records refer to by number.
#[derive(Debug, Default)]
struct Subjects {
    foreign_keys: Numbered<Arc<ForeignKey>>,
    tables: Numbered<Arc<TableDef>>,
    calls: Numbered<(Arc<Trigger>, TriggerEvent, Option<Arc<Transition>>)>,
}

#[derive(Debug)]
struct Numbered<T>(Vec<T>);

impl<T> Default for Numbered<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Clone> Numbered<T> {
    fn put(&mut self, subject: T, is_same: impl Fn(&T, &T) -> bool, out: &mut Vec<u8>) {
        let known = self.0.iter().rposition(|known| is_same(known, &subject));
        out.put_u64(known.unwrap_or(self.0.len()) as u64);
        self.0.extend(known.is_none().then_some(subject));
    }

    fn take(&self, record: &mut Bytes) -> T {
        self.0[record.get_u64() as usize].clone()
    }
}

fn put_optional(values: Option<&Values>, out: &mut Vec<u8>) {
    out.put_u8(values.is_some().into());
    values.into_iter().for_each(|values| put_values(values.iter(), out));
}

fn take_optional(record: &mut Bytes) -> Option<Values> {
    (record.get_u8() != 0).then(|| take_values(record))
}

impl Subjects {
    fn encode(&mut self, event: Event, out: &mut Vec<u8>) {
        match event {
            Event::Referenced(Referenced { foreign_key, key, entry, cause }) => {
                out.put_u8(REFERENCED);
                self.foreign_keys.put(foreign_key, Arc::ptr_eq, out);
                put_values(key.0.iter(), out);
                // No entry has an empty key.
                put_bytes(&entry.unwrap_or_default(), out);
                out.put_u8(matches!(cause, Cause::Child).into());
            }
            Event::Removed(Removed { foreign_key, key, new }) => {
                out.put_u8(REMOVED);
                self.foreign_keys.put(foreign_key, Arc::ptr_eq, out);
                put_values(key.0.iter(), out);
                put_optional(new.as_ref(), out);
            }
            Event::Unique(UniqueValues { table, index, values }) => {
                out.put_u8(UNIQUE);
                self.tables.put(table, Arc::ptr_eq, out);
                out.put_u32(index.0);
                put_values(values.iter(), out);
            }
            Event::Fire(Firing { trigger, event, rows, transition }) => {
                out.put_u8(FIRE);
                let identity = |(trigger, event, rows): &(Arc<_>, TriggerEvent, Option<Arc<_>>)| {
                    (Arc::as_ptr(trigger), *event, rows.as_ref().map(Arc::as_ptr))
                };
                self.calls.put(
                    (trigger, event, transition),
                    |a, b| identity(a) == identity(b),
                    out,
                );
                rows.iter().for_each(|row| put_optional(row.as_ref(), out));
            }
        }
    }

    /// The fields of a struct are evaluated in the order in which they are written.
    fn decode(&self, record: &mut Bytes) -> Event {
        match record.get_u8() {
            REFERENCED => Event::Referenced(Referenced {
                foreign_key: self.foreign_keys.take(record),
                key: Key(take_values(record)),
                entry: Some(Bytes::from(take_bytes(record))).filter(|entry| !entry.is_empty()),
                cause: if record.get_u8() != 0 { Cause::Child } else { Cause::Parent },
            }),
            REMOVED => Event::Removed(Removed {
                foreign_key: self.foreign_keys.take(record),
                key: Key(take_values(record)),
                new: take_optional(record),
            }),
            UNIQUE => Event::Unique(UniqueValues {
                table: self.tables.take(record),
                index: IndexId(record.get_u32()),
                values: take_values(record),
            }),
            _ => {
                let (trigger, event, transition) = self.calls.take(record);
                let rows = [take_optional(record), take_optional(record)];
                Event::Fire(Firing { trigger, event, rows, transition })
            }
        }
    }
}

/// The approximate memory of an event.
fn bytes_of(event: &Event) -> usize {
    let lists = match event {
        Event::Referenced(Referenced { key, .. }) => [Some(&key.0), None],
        Event::Removed(Removed { key, new, .. }) => [Some(&key.0), new.as_ref()],
        Event::Unique(unique) => [Some(&unique.values), None],
        Event::Fire(firing) => firing.rows.each_ref().map(Option::as_ref),
    };
    let values = lists.into_iter().flatten().flatten();
    size_of::<Event>() + values.map(|value| size_of::<Datum<'_>>() + value.length()).sum::<usize>()
}

impl EventList {
    /// Whether no event was added. It may be false after all were removed.
    pub fn is_empty(&self) -> bool {
        self.first.is_empty() && self.later.is_none()
    }

    /// The first events, which are in memory.
    pub fn first(&self) -> impl Iterator<Item = &Event> {
        self.first.iter()
    }

    pub fn push(&mut self, event: Event) -> SqlResult<()> {
        if self.later.is_none() && self.first_bytes < MEMORY_BYTES {
            self.first_bytes += bytes_of(&event);
            self.first.push_back(event);
            return Ok(());
        }
        let Later { records, subjects } = &mut **self.later.get_or_insert_default();
        records.push(|out| subjects.encode(event, out))
    }

    pub fn pop(&mut self) -> SqlResult<Option<Event>> {
        if let Some(event) = self.first.pop_front() {
            self.first_bytes -= bytes_of(&event);
            return Ok(Some(event));
        }
        let Some(Later { records, subjects }) = self.later.as_deref_mut() else { return Ok(None) };
        let event = records.pop(|record| subjects.decode(record))?;
        self.later.take_if(|_| event.is_none());
        Ok(event)
    }
}
