//! The parts of large transactions in a range (rule B2). The leader keeps only the span of each
//! part in memory. It reads a part's keys from its lock when another writer enters that span.
//!
//! # Invariants
//! * The spans of one transaction do not overlap. Those of different transactions may, but then
//!   they have no key in common.
//! * No span crosses a bound of the range: the leader refuses such a split.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::waiting::{Ticket, WaitOn, Waiting};
use super::window::Window;
use crate::apply::{StateView, ViewError};
use crate::injected_bugs::Bug;
use crate::keys::{KeySpan, next_key};
use crate::part;
use crate::state::{Lock, TxnMeta};

/// The most parts of a transaction that one sweep of a range hands to recovery.
const SWEPT_PARTS_MAX: usize = 16;

/// A replicated part, without its writes.
#[derive(Debug)]
pub(super) struct HeldPart {
    pub last_key: Bytes,
    pub min_commit_ts: Timestamp,
    local_ts: Timestamp,
    /// The lock holds every key of its span, which may have rows that are not committed (rule I6).
    pub is_reservation: bool,
}

impl HeldPart {
    /// Whether the part with this first key holds a whole span.
    pub fn covers(&self, first_key: &Bytes, span: &KeySpan) -> bool {
        *first_key <= span.start && next_key(&self.last_key) >= span.end
    }
}

/// The parts of one transaction, by their first keys.
#[derive(Debug)]
struct Holder {
    txn: TxnMeta,
    parts: BTreeMap<Bytes, HeldPart>,
}

/// A part that is proposed and not applied yet.
#[derive(Debug)]
struct Flight {
    ticket: Ticket,
    txn: TxnId,
    span: KeySpan,
}

/// The writes of the part that was read last: a request usually has many keys in one part.
#[derive(Debug, Default)]
struct Unpacked {
    lock: Option<(Bytes, Timestamp)>,
    writes: Vec<pb::LoggedWrite>,
}

/// What a reader meets.
pub(super) enum Met {
    Flight(Waiting),
    Part(pb::RangeError),
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct PartLocks {
    holders: BTreeMap<TxnId, Holder>,
    flights: Vec<Flight>,
    unpacked: RefCell<Unpacked>,
}

fn overlap(a: &KeySpan, b: &KeySpan) -> bool {
    (b.end.is_empty() || a.start < b.end) && (a.end.is_empty() || b.start < a.end)
}

impl Holder {
    /// What a request waits for at a part.
    fn waiting_at(&self, first_key: &Bytes, part: &HeldPart) -> Waiting {
        let on = if part.is_reservation { WaitOn::Reservation } else { WaitOn::Part };
        Waiting { key: first_key.clone(), on: on(Box::new(self.txn.clone()), part.min_commit_ts) }
    }

    /// The parts whose spans overlap a span.
    fn within<'a>(&'a self, span: &'a KeySpan) -> impl Iterator<Item = (&'a Bytes, &'a HeldPart)> {
        let start = &span.start[..];
        let before = self.parts.range::<[u8], _>((Unbounded, Excluded(start))).next_back();
        let before = before.filter(|(_, part)| part.last_key >= span.start);
        let rest = self.parts.range::<[u8], _>((Included(start), Unbounded));
        before.into_iter().chain(rest.take_while(|(first, _)| span.contains(first)))
    }
}

impl PartLocks {
    pub fn is_empty(&self) -> bool {
        self.holders.is_empty() && self.flights.is_empty()
    }

    /// Mirrors the replicated lock of a part.
    pub fn hold(&mut self, first_key: &[u8], lock: &Lock, part: &pb::Part) {
        // The keys are copied, or they would keep the whole log entry in memory.
        let holder = self.holders.entry(lock.txn.id).or_insert_with(|| Holder {
            txn: TxnMeta { anchor: Bytes::copy_from_slice(&lock.txn.anchor), ..lock.txn },
            parts: BTreeMap::new(),
        });
        let Lock { min_commit_ts, local_ts, .. } = *lock;
        let last_key = Bytes::copy_from_slice(&part.last_key);
        let held =
            HeldPart { last_key, min_commit_ts, local_ts, is_reservation: lock.is_reservation() };
        holder.parts.insert(Bytes::copy_from_slice(first_key), held);
    }

    /// Forgets the part whose lock stood at a key, if there was one.
    pub fn let_go(&mut self, key: &[u8]) {
        if self.holders.values_mut().any(|holder| holder.parts.remove(key).is_some()) {
            self.holders.retain(|_, holder| !holder.parts.is_empty());
            self.unpacked.take();
        }
    }

    /// Keeps all others out of a span until the ticket is released.
    pub fn take(&mut self, ticket: Ticket, txn: TxnId, span: KeySpan) {
        self.flights.push(Flight { ticket, txn, span });
    }

    pub fn release(&mut self, ticket: Ticket) {
        self.flights.retain(|flight| flight.ticket != ticket);
    }

    /// Forgets the parts at or above `bound`.
    pub fn truncate(&mut self, bound: &[u8]) {
        self.holders.retain(|_, holder| {
            holder.parts.split_off(bound);
            !holder.parts.is_empty()
        });
    }

    /// The first few locks of each transaction: it takes long to resolve one.
    pub fn first_locks(&self) -> impl Iterator<Item = (&Bytes, &TxnMeta)> {
        let holders = self.holders.values();
        holders.flat_map(|holder| {
            holder.parts.keys().take(SWEPT_PARTS_MAX).map(|key| (key, &holder.txn))
        })
    }

    /// Whether the lock of a part stands at a key.
    pub fn starts_at(&self, key: &[u8]) -> bool {
        self.holders.values().any(|holder| holder.parts.contains_key(key))
    }

    /// Whether a split before this key would cut a part in two.
    pub fn is_inside(&self, key: &Bytes) -> bool {
        let span = KeySpan::key(key);
        self.flights.iter().any(|flight| flight.span.start < key && flight.span.contains(key))
            || self.holders.values().any(|holder| holder.within(&span).any(|part| part.0 < key))
    }

    /// Whether a key lies in a reserved span.
    pub fn is_reserved(&self, key: &Bytes) -> bool {
        let has_key =
            |holder: &Holder| holder.within(&KeySpan::key(key)).any(|part| part.1.is_reservation);
        self.holders.values().any(has_key)
    }

    /// The least timestamp at which a replicated part may be committed.
    pub fn least_commit_ts(&self) -> Option<Timestamp> {
        let parts = self.holders.values().flat_map(|holder| holder.parts.values());
        parts.map(|part| part.min_commit_ts).min()
    }

    /// A transaction's first part that overlaps a span.
    pub fn of_txn<'a>(&'a self, id: TxnId, span: &'a KeySpan) -> Option<(&'a Bytes, &'a HeldPart)> {
        self.holders.get(&id)?.within(span).next()
    }

    /// A part in flight that overlaps a span.
    pub fn in_flight(&self, span: &KeySpan) -> Option<Waiting> {
        let flight = self.flights.iter().find(|flight| overlap(&flight.span, span))?;
        Some(Waiting { key: flight.span.start.clone(), on: WaitOn::InFlight(flight.txn) })
    }

    /// What a reader of a span meets. It need not heed the transactions that it has pushed.
    pub fn in_readers_way(&self, span: &KeySpan, window: &Window, pushed: &[Bytes]) -> Option<Met> {
        let is_pushed = |id: TxnId| pushed.iter().any(|bytes| TxnId::from_bytes(bytes) == Some(id));
        let mut heeded = self.holders.values().filter(|holder| !is_pushed(holder.txn.id));
        let part = heeded.find_map(|holder| {
            let concerns = |part: &HeldPart| window.concerns(part.min_commit_ts, part.local_ts);
            let (first, part) = holder.within(span).find(|(_, part)| concerns(part))?;
            Some(holder.waiting_at(first, part).give_up())
        });
        let flight = || {
            let mut flights = self.flights.iter().filter(|flight| !is_pushed(flight.txn));
            let flight = flights.find(|flight| overlap(&flight.span, span))?;
            Some(Waiting { key: flight.span.start.clone(), on: WaitOn::InFlight(flight.txn) })
        };
        part.map(Met::Part).or_else(|| flight().map(Met::Flight))
    }

    /// What a writer of a key meets.
    pub fn in_writers_way(
        &self,
        key: &Bytes,
        writer: TxnId,
        view: &dyn StateView,
    ) -> Result<Option<Waiting>, ViewError> {
        if self.is_empty() {
            return Ok(None);
        }
        let span = KeySpan::new(key.clone(), next_key(key));
        self.with_write_in(&span, &[writer], view, &|_| true)
    }

    /// The first part in flight in a span, or the first replicated one with a write there that
    /// `counts`. A reservation always counts. The replicated parts of the `ignored` transactions
    /// are left out.
    pub fn with_write_in(
        &self,
        span: &KeySpan,
        ignored: &[TxnId],
        view: &dyn StateView,
        counts: &dyn Fn(&pb::LoggedWrite) -> bool,
    ) -> Result<Option<Waiting>, ViewError> {
        if let Some(waiting) = self.in_flight(span) {
            return Ok(Some(waiting));
        }
        for holder in self.holders.values().filter(|holder| !ignored.contains(&holder.txn.id)) {
            for (first, part) in holder.within(span) {
                if part.is_reservation {
                    match Bug::ReservationOverlooked.is_injected() {
                        true => continue,
                        false => return Ok(Some(holder.waiting_at(first, part))),
                    }
                }
                if !self.unpack(first, part, view)? {
                    // Its resolve is applied, and this table is about to follow.
                    return Ok(Some(Waiting {
                        key: first.clone(),
                        on: WaitOn::InFlight(holder.txn.id),
                    }));
                }
                let writes = &self.unpacked.borrow().writes;
                let seen = if Bug::PartsOverlooked.is_injected() { &writes[..1] } else { writes };
                let from = seen.partition_point(|write| write.key < span.start);
                if seen[from..].iter().take_while(|write| span.contains(&write.key)).any(counts) {
                    return Ok(Some(holder.waiting_at(first, part)));
                }
            }
        }
        Ok(None)
    }

    /// Reads the writes of a part into `unpacked`. Returns whether its lock is still stored.
    fn unpack(
        &self,
        first: &Bytes,
        held: &HeldPart,
        view: &dyn StateView,
    ) -> Result<bool, ViewError> {
        let lock = Some((first.clone(), held.min_commit_ts));
        if self.unpacked.borrow().lock != lock {
            let Some(part) = view.lock(first)?.and_then(|lock| lock.part) else { return Ok(false) };
            self.unpacked.replace(Unpacked { lock, writes: part::unpack(&part)? });
        }
        Ok(true)
    }
}
