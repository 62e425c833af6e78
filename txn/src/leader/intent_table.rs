//! The lock table: by key, the write in flight and the replicated lock.

use std::collections::{BTreeMap, HashMap, btree_map};
use std::fmt;
use std::ops::Bound;

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::commit_hints::{DecidedLock, SEEN_THROUGH_MAX};
use super::{Ticket, WaitOn, Waiting, Window};
use crate::config::PART_KEYS_MAX;
use crate::injected_bugs::Bug;
use crate::keys::{KeySpan, Pretty};
use crate::state::{Lock, TxnMeta};

/// The most entries among which the further locks of a transaction are searched.
const LOCKS_SEARCHED_MAX: usize = 16 * PART_KEYS_MAX;

#[derive(Debug)]
struct Flight {
    ticket: Ticket,
    txn: TxnId,
    deletes: bool,
}

#[derive(Debug)]
struct Held {
    deletes: bool,
    txn: TxnMeta,
    min_commit_ts: Timestamp,
    local_ts: Timestamp,
    /// By a hint (rule P10): when its transaction committed.
    committed: Option<Timestamp>,
    is_pushable: bool,
}

impl Held {
    /// What a request waits for at the lock.
    fn waiting_at(&self, key: &Bytes) -> Waiting {
        let on = match self.committed {
            Some(_) => WaitOn::Resolve,
            None if self.is_pushable => WaitOn::Pushable,
            None => WaitOn::Lock,
        };
        Waiting { key: key.clone(), on: on(Box::new(self.txn.clone()), self.min_commit_ts) }
    }
}

/// A reading transaction, and those that it has pushed.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a> {
    /// No transaction has id 0.
    pub id: TxnId,
    /// They commit after the read, if at all (rules B4 and P19).
    pub pushed: &'a [Bytes],
}

#[derive(Debug, Default)]
struct Entry {
    flight: Option<Flight>,
    held: Option<Held>,
}

impl Entry {
    fn deletes(&self) -> bool {
        self.flight.as_ref().is_some_and(|flight| flight.deletes)
            || self.held.as_ref().is_some_and(|held| held.deletes)
    }

    fn is_empty(&self) -> bool {
        self.flight.is_none() && self.held.is_none()
    }
}

/// The keys of a ticket and, once chosen, its timestamp.
#[derive(Debug)]
struct Ride {
    keys: Vec<Bytes>,
    ts: Option<Timestamp>,
    /// The owner whose row locks end when the command is applied.
    row_locks_end: Option<TxnId>,
    /// The commit is answered, and its batch is being written (rule P16).
    is_answered: bool,
}

/// Writes in flight and replicated locks, by key.
///
/// # Invariants
/// * An entry holds a flight or a lock or both; empty ones are removed.
/// * Each key of a ride has an entry whose flight carries the ride's ticket.
#[derive(Debug, Default)]
pub struct LockTable {
    entries: BTreeMap<Bytes, Entry>,
    rides: HashMap<Ticket, Ride>,
}

/// What stands in a reader's way.
#[derive(Debug, PartialEq, Eq)]
pub enum InTheWay {
    /// A write in flight that the reader may have to see, or without a timestamp yet.
    Flight(Waiting),
    /// A lock whose transaction may commit within the reader's window.
    Lock(Waiting),
    /// A commit that may have been before the reader (R2), though its lock still stands.
    Uncertain(Bytes, Timestamp),
}

impl LockTable {
    /// Mirrors a replicated lock.
    pub fn hold(&mut self, key: Bytes, lock: &Lock) {
        let mut txn = lock.txn.clone();
        if lock.is_pushable {
            // It may stay for days. Slices would keep the whole request and its log entry alive.
            txn.anchor = Bytes::copy_from_slice(&txn.anchor);
            let entry = self.entries.remove(&key).unwrap_or_default();
            self.entries.insert(Bytes::copy_from_slice(&key), entry);
        }
        self.entries.entry(key).or_default().held = Some(Held {
            deletes: lock.value.is_none(),
            txn,
            min_commit_ts: lock.min_commit_ts,
            local_ts: lock.local_ts,
            committed: None,
            is_pushable: lock.is_pushable,
        });
    }

    /// A replicated lock is gone. Returns whether it was pushable.
    pub fn let_go(&mut self, key: &[u8]) -> bool {
        let Some(entry) = self.entries.get_mut(key) else { return false };
        let held = entry.held.take();
        if entry.is_empty() {
            self.entries.remove(key);
        }
        held.is_some_and(|held| held.is_pushable)
    }

    /// Whether a write of the key is in flight.
    pub fn has_flight(&self, key: &[u8]) -> bool {
        self.entries.get(key).is_some_and(|entry| entry.flight.is_some())
    }

    /// Whether a flight or a lock deletes the key.
    pub fn deletes(&self, key: &[u8]) -> bool {
        self.entries.get(key).is_some_and(Entry::deletes)
    }

    /// The lock of a transaction is committed since `ts`, unless it is another copy of it.
    pub fn decide(&mut self, key: &[u8], id: TxnId, ts: Timestamp) {
        let held = self.entries.get_mut(key).and_then(|entry| entry.held.as_mut());
        if let Some(held) = held
            && held.txn.id == id
            && held.min_commit_ts <= ts
        {
            held.committed = Some(ts);
        }
    }

    /// The replicated lock at a key.
    pub fn held(&self, key: &[u8]) -> Option<(&TxnMeta, Timestamp)> {
        let held = self.entries.get(key)?.held.as_ref()?;
        Some((&held.txn, held.min_commit_ts))
    }

    /// What a writer meets at a key: any flight, or a lock of another transaction.
    pub fn in_writers_way(&self, key: &Bytes, writer: TxnId) -> Option<Waiting> {
        let entry = self.entries.get(key)?;
        entry.in_writers_way(key, writer)
    }

    /// What a checker meets in a span: a flight or a lock of another transaction. If the key only
    /// has to be there, one that deletes it (K1). `ignored` has the checker, and then the
    /// transactions that it has pushed.
    pub fn in_checkers_way(&self, check: &pb::ReadCheck, ignored: &[TxnId]) -> Option<Waiting> {
        let checker = ignored[0];
        let is_pushed = |waiting: &Waiting| match &waiting.on {
            WaitOn::Pushable(txn, _) => ignored.contains(&txn.id),
            _ => false,
        };
        self.span(&KeySpan::of_check(check))
            .filter(|(_, entry)| !check.present || entry.deletes())
            .filter(|(_, e)| e.flight.as_ref().is_none_or(|flight| flight.txn != checker))
            .filter_map(|(key, entry)| entry.in_writers_way(key, checker))
            .find(|waiting| !is_pushed(waiting))
    }

    /// What stands in the way of a reader of one key. Locks it sees through are added to `through`.
    pub fn in_readers_way(
        &self,
        key: &Bytes,
        window: &Window,
        reader: Reader<'_>,
        through: &mut Vec<DecidedLock>,
    ) -> Option<InTheWay> {
        let (key, entry) = self.entries.get_key_value(key)?;
        self.against_reader(key, entry, window, reader, through)
    }

    /// What stands in the way of a reader of a span: the first by key.
    pub fn in_scans_way(
        &self,
        span: &KeySpan,
        window: &Window,
        reader: Reader<'_>,
        through: &mut Vec<DecidedLock>,
    ) -> Option<InTheWay> {
        self.span(span)
            .find_map(|(key, entry)| self.against_reader(key, entry, window, reader, through))
    }

    fn against_reader(
        &self,
        key: &Bytes,
        entry: &Entry,
        window: &Window,
        reader: Reader<'_>,
        through: &mut Vec<DecidedLock>,
    ) -> Option<InTheWay> {
        if let Some(flight) = &entry.flight
            && !Bug::FlightsOverlooked.is_injected()
        {
            let ts = self.rides.get(&flight.ticket).and_then(|ride| ride.ts);
            // This leader's clock chose the timestamp, so it is the local time too.
            if ts.is_none_or(|ts| window.concerns(ts, ts)) {
                return Some(InTheWay::Flight(Waiting {
                    key: key.clone(),
                    on: WaitOn::InFlight(flight.txn),
                }));
            }
        }
        let held = entry.held.as_ref().filter(|_| !Bug::LocksOverlooked.is_injected())?;
        let is_holder = |id: &Bytes| TxnId::from_bytes(id) == Some(held.txn.id);
        if held.txn.id == reader.id || held.is_pushable && reader.pushed.iter().any(is_holder) {
            return None;
        }
        let (local, key) = (held.local_ts, || key.clone());
        match held.committed {
            Some(commit_ts) if commit_ts > window.read_ts => {
                window.is_uncertain(commit_ts, local).then(|| InTheWay::Uncertain(key(), commit_ts))
            }
            Some(commit_ts) if through.len() < SEEN_THROUGH_MAX => {
                through.push(DecidedLock { key: key(), txn: held.txn.id, commit_ts });
                None
            }
            Some(_) | None => window
                .concerns(held.min_commit_ts, local)
                .then(|| InTheWay::Lock(held.waiting_at(&key()))),
        }
    }

    /// The replicated locks that are meant to end soon, each with its transaction.
    pub fn locks(&self) -> impl Iterator<Item = (&Bytes, &TxnMeta)> {
        self.entries.iter().filter_map(|(key, entry)| {
            Some((key, &entry.held.as_ref().filter(|held| !held.is_pushable)?.txn))
        })
    }

    /// Whether a transaction that a client has prepared has a lock at a key.
    pub fn is_pushable_at(&self, key: &[u8]) -> bool {
        self.entries
            .get(key)
            .and_then(|entry| entry.held.as_ref())
            .is_some_and(|held| held.is_pushable)
    }

    /// The nearest pushable locks of a transaction behind one at a key, as many as fit into a
    /// request with that one.
    pub fn pushable_behind(&self, key: &Bytes, id: TxnId) -> Vec<Bytes> {
        let is_its = |entry: &Entry| {
            entry.held.as_ref().is_some_and(|held| held.is_pushable && held.txn.id == id)
        };
        if !self.entries.get(key).is_some_and(is_its) {
            return Vec::new();
        }
        let near = self.entries.range(key.clone()..).skip(1).take(LOCKS_SEARCHED_MAX);
        let keys = near.filter(|(_, entry)| is_its(entry)).map(|(key, _)| key.clone());
        keys.take(PART_KEYS_MAX - 1).collect()
    }

    /// The keys of a span that have a flight or a lock.
    pub fn keys_in<'a>(&'a self, span: &KeySpan) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        self.span(span).map(|(key, _)| key)
    }

    fn span<'a>(
        &'a self,
        span: &KeySpan,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Entry)> + use<'a> {
        let end = if span.end.is_empty() {
            Bound::Unbounded
        } else if span.start < span.end {
            Bound::Excluded(span.end.clone())
        } else {
            // An empty span: the map would panic at bounds that cross.
            Bound::Excluded(span.start.clone())
        };
        let start = Bound::Included(span.start.clone());
        let empty = !span.end.is_empty() && span.start >= span.end;
        (!empty).then(|| self.entries.range((start, end))).into_iter().flatten()
    }

    /// Takes the keys for a request before its timestamp is chosen (P1). Returns whether one of
    /// them has a lock.
    pub fn take(
        &mut self,
        ticket: Ticket,
        txn: TxnId,
        writes: &[pb::Write],
        row_locks_end: Option<TxnId>,
    ) -> bool {
        let mut has_lock = false;
        for write in writes {
            let entry = self.entries.entry(write.key.clone()).or_default();
            assert!(entry.flight.is_none(), "one write in flight a key");
            entry.flight = Some(Flight { ticket, txn, deletes: write.delete });
            has_lock |= entry.held.is_some();
        }
        let keys = writes.iter().map(|write| write.key.clone()).collect();
        self.rides.insert(ticket, Ride { keys, ts: None, row_locks_end, is_answered: false });
        has_lock
    }

    /// Notes the timestamp chosen for a ticket.
    pub fn choose(&mut self, ticket: Ticket, ts: Timestamp) {
        if let Some(ride) = self.rides.get_mut(&ticket) {
            assert!(ride.ts.is_none(), "a timestamp is chosen once");
            ride.ts = Some(ts);
        }
    }

    /// The owner whose row locks end when the command of a ticket is applied.
    pub fn row_locks_end(&self, ticket: Ticket) -> Option<TxnId> {
        self.rides.get(&ticket)?.row_locks_end
    }

    /// Notes that the commit of a ticket is answered. Returns the owner whose row locks end now.
    pub fn answered(&mut self, ticket: Ticket) -> Option<TxnId> {
        let ride = self.rides.get_mut(&ticket)?;
        ride.is_answered = true;
        ride.row_locks_end.take()
    }

    /// Whether a commit of the key is answered, but not visible yet.
    pub fn is_answered(&self, key: &[u8]) -> bool {
        let flight = self.entries.get(key).and_then(|entry| entry.flight.as_ref());
        flight
            .and_then(|flight| self.rides.get(&flight.ticket))
            .is_some_and(|ride| ride.is_answered)
    }

    /// Frees the keys of a ticket. Returns whether there were any.
    pub fn release(&mut self, ticket: Ticket) -> bool {
        let Some(ride) = self.rides.remove(&ticket) else {
            return false;
        };
        for key in ride.keys {
            if let btree_map::Entry::Occupied(mut entry) = self.entries.entry(key) {
                entry.get_mut().flight = None;
                if entry.get().is_empty() {
                    entry.remove();
                }
            }
        }
        true
    }

    /// The least timestamp chosen and not released.
    pub fn least_in_flight(&self) -> Option<Timestamp> {
        self.rides.values().filter_map(|ride| ride.ts).min()
    }

    /// Forgets the keys at or above `bound`. Rides stay until they are released.
    pub fn truncate(&mut self, bound: &[u8]) {
        let gone = self.entries.split_off(bound);
        for entry in gone.into_values() {
            if let Some(flight) = entry.flight
                && let Some(ride) = self.rides.get_mut(&flight.ticket)
            {
                ride.keys.retain(|key| key.as_ref() < bound);
            }
        }
    }
}

impl Entry {
    fn in_writers_way(&self, key: &Bytes, writer: TxnId) -> Option<Waiting> {
        if let Some(flight) = &self.flight {
            return Some(Waiting { key: key.clone(), on: WaitOn::InFlight(flight.txn) });
        }
        Some(self.held.as_ref().filter(|held| held.txn.id != writer)?.waiting_at(key))
    }
}

/// Part of the leader's line.
impl fmt::Display for LockTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, entry) in &self.entries {
            write!(f, " | {}:", Pretty(key))?;
            if let Some(flight) = &entry.flight {
                write!(f, " flight {} {}", flight.ticket, flight.txn)?;
                if let Some(ts) = self.rides.get(&flight.ticket).and_then(|ride| ride.ts) {
                    write!(f, " {ts}")?;
                }
            }
            if let Some(held) = &entry.held {
                write!(f, " lock {} min={}", held.txn.id, held.min_commit_ts)?;
                if let Some(ts) = held.committed {
                    write!(f, " committed={ts}")?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pushable_lock_leads_to_the_next_ones_of_its_transaction() {
        let mut table = LockTable::default();
        for (key, id) in [("a", 1), ("b", 1), ("c", 2), ("d", 1), ("e", 3), ("f", 3)] {
            let ts = Timestamp(1);
            let lock = Lock {
                txn: TxnMeta {
                    id: TxnId(id),
                    anchor: Bytes::from("x"),
                    commit_start: ts,
                    epoch: Default::default(),
                },
                min_commit_ts: ts,
                local_ts: ts,
                value: None,
                known_absent: false,
                part: None,
                is_pushable: id < 3,
            };
            table.hold(Bytes::from(key), &lock);
        }
        let behind = |key: &'static str, id| table.pushable_behind(&Bytes::from(key), TxnId(id));
        assert_eq!(behind("a", 1), [Bytes::from("b"), Bytes::from("d")]);
        assert!(behind("c", 1).is_empty());
        assert!(behind("e", 3).is_empty());
    }
}
