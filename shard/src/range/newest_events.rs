//! [`NewestEvents`]: tells that an index has not changed, without a scan (rule Z2).

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_proto::Timestamp;
use quorate_txn::clock::NodeClock;
use quorate_txn::keys::{KeySpan, before_columns, prefix_end, table_and_index};

use super::index_coverage::Unindexed;

const SLOTS: u64 = 64;
/// So many indexes of a table share no slot with those of the next table.
const SLOTS_OF_TABLE: u64 = 9;

/// For each index, a timestamp that none of its rows' events in a replica exceeds. Indexes may
/// share a slot. A bound is raised before the batch with the event is written.
#[derive(Debug)]
pub(super) struct NewestEvents {
    slots: [AtomicU64; SLOTS as usize],
    /// The events that the replica has not applied itself since the node started.
    foreign: Unindexed,
}

impl NewestEvents {
    /// For a replica whose rows are there already.
    pub fn of_stored_rows(clock: &NodeClock) -> Self {
        let slots = std::array::from_fn(|_| AtomicU64::new(0));
        Self { slots, foreign: Unindexed::of_stored_rows(clock) }
    }

    fn slot(&self, key: &[u8]) -> Option<&AtomicU64> {
        let (table, index) = table_and_index(key)?;
        let slot = (table % SLOTS * SLOTS_OF_TABLE + u64::from(index)) % SLOTS;
        Some(&self.slots[slot as usize])
    }

    /// The slot of a span that lies within one index.
    fn slot_of(&self, span: &KeySpan) -> Option<&AtomicU64> {
        let end = prefix_end(before_columns(&span.start)?);
        self.slot(&span.start).filter(|_| !span.end.is_empty() && span.end <= end)
    }

    pub fn note(&self, key: &[u8], event: Timestamp) {
        if let Some(slot) = self.slot(key) {
            slot.fetch_max(event.0, Ordering::SeqCst);
        }
    }

    /// Notes the rows of a file. Without a span they may be anywhere.
    pub fn note_file(&self, span: Option<&KeySpan>, event: Timestamp) {
        match span.filter(|span| self.slot_of(span).is_some()) {
            Some(span) => self.note(&span.start, event),
            None => self.foreign.note(event),
        }
    }

    /// Notes rows that come from another range or node.
    pub fn note_foreign_rows(&self, clock: &NodeClock) {
        self.foreign.note_foreign_rows(clock);
    }

    /// Whether a span is known to have had no event after a timestamp.
    pub fn is_unchanged(&self, span: &KeySpan, after: Timestamp, clock: &NodeClock) -> bool {
        self.slot_of(span).is_some_and(|slot| slot.load(Ordering::SeqCst) <= after.0)
            && self.foreign.newest(clock) <= after
    }
}
