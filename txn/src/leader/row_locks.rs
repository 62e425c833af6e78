//! Row locks: the holders of each row, which keep it for the rest of their transaction, and its
//! queue. The locks are only in the leader's memory and are lost with it, except for those handed
//! to the next leader (W3). Correctness depends only on the checks at commit (P14, W7); the locks
//! make contenders wait for their turn, as in PostgreSQL.
//!
//! # Invariants
//! * *No two holders of a row conflict*, whether they hold it as a row or in a span with hashes.
//! * *A span without hashes grants nothing.* It blocks other owners from all its keys.
//! * *No request overtakes*: a request is granted ahead of the queue only if its owner already
//!   holds the row. Otherwise owners that take turns sharing a row would starve an exclusive
//!   request.
//! * The first in a queue conflicts with a holder or a span; rows without claims are not kept.
//! * An owner's requests are numbered; giving up takes back what was asked for before it, never
//!   what was asked for later: it may have been on its way for long.
//! * An owner is known exactly while it holds a row or a span, or queues for a row.
//! * An owner that names an epoch loses its locks only with that epoch, or if its gateway denies
//!   that it runs (E10). Any other needs keepalives ([`crate::before_epochs`]).

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use foldhash::fast::RandomState;
use prost::Message as _;
use quorate_proto::{NodeEpoch, TxnId, pb};

pub use super::lock_modes::Mode;
use super::span_locks::{SpanLock, SpanLocks};
use crate::injected_bugs::Bug;
use crate::keys::{KeySpan, Pretty, table_and_index};

#[derive(Debug, Clone, Copy)]
struct Claim {
    owner: TxnId,
    mode: Mode,
    since: Duration,
    /// Of the last request that asked for it.
    sequence: u64,
    /// Of the first one.
    first_sequence: u64,
}

impl Claim {
    fn new(owner: TxnId, mode: Mode, since: Duration, sequence: u64) -> Self {
        Self { owner, mode, since, sequence, first_sequence: sequence }
    }
}

#[derive(Debug, Default)]
struct Row {
    holders: Vec<Claim>,
    queue: VecDeque<Claim>,
}

impl Row {
    fn held_by(&self, owner: TxnId) -> Option<Mode> {
        self.holders.iter().find(|claim| claim.owner == owner).map(|claim| claim.mode)
    }

    /// The other owners that hold the row in a conflicting mode, apart from their spans.
    fn against(&self, owner: TxnId, mode: Mode) -> impl Iterator<Item = TxnId> + '_ {
        let others = self.holders.iter().filter(move |claim| claim.owner != owner);
        others.filter(move |claim| claim.mode.conflicts(mode)).map(|claim| claim.owner)
    }

    fn hold(&mut self, claim: Claim) {
        match self.holders.iter_mut().find(|held| held.owner == claim.owner) {
            Some(held) => {
                held.mode = held.mode.max(claim.mode);
                held.sequence = held.sequence.max(claim.sequence);
            }
            None => self.holders.push(claim),
        }
    }

    /// Grants from the front of the queue what can be.
    fn promote(&mut self, key: &[u8], spans: &SpanLocks, now: Duration, woken: &mut Vec<TxnId>) {
        while let Some(first @ Claim { owner, mode, .. }) = self.queue.front().copied() {
            if self.against(owner, mode).chain(spans.against(key, owner, mode)).next().is_some() {
                return;
            }
            self.queue.pop_front();
            self.hold(Claim { since: now, ..first });
            woken.push(first.owner);
        }
    }
}

/// An owner, with the time of its last request and the rows that it holds or queues for.
#[derive(Debug)]
pub(crate) struct Known {
    who: pb::LockOwner,
    pub last_seen: Duration,
    pub keys: BTreeSet<Bytes>,
}

impl Known {
    pub fn epoch(&self) -> NodeEpoch {
        NodeEpoch::from_pb(self.who.epoch)
    }
}

/// The most holders of a shared row that are reported as blockers.
const BLOCKERS_MAX: usize = 16;
/// The table keeps room for so many rows.
const ROOM_KEPT: usize = 512;

/// The result of a request for a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Asked {
    /// The owner holds the row.
    Held,
    /// Owners that hold the row or are right ahead in its queue; only some if there are many.
    Busy(Vec<TxnId>),
}

/// The row locks of a range. See the module for the invariants.
#[derive(Debug, Default)]
pub struct RowLocks {
    rows: HashMap<Bytes, Row, RandomState>,
    /// The rows that have a queue.
    pub(crate) contended: BTreeSet<Bytes>,
    pub(crate) owners: BTreeMap<TxnId, Known>,
    spans: SpanLocks,
}

impl RowLocks {
    /// Asks for a row; `queue`: takes a place in its queue if others are in the way. Asking again
    /// changes no place. Owners that were granted a row because dead owners were dropped are added
    /// to `woken`.
    pub fn ask(
        &mut self,
        key: &Bytes,
        (id, who, sequence): (TxnId, &pb::LockOwner, u64),
        mode: Mode,
        queue: bool,
        now: Duration,
        woken: &mut Vec<TxnId>,
    ) -> Asked {
        if Bug::RowLocksForgotten.is_injected() {
            return Asked::Held;
        }
        if self.spans.against(key, id, mode).next().is_none()
            && let Entry::Vacant(free) = self.rows.entry(key.clone())
        {
            let holders = vec![Claim::new(id, mode, now, sequence)];
            free.insert(Row { holders, queue: VecDeque::new() });
            self.note_claim(key, (id, who), now);
            return Asked::Held;
        }
        self.touch(id, now);
        let mut in_the_way = self.in_the_way(key, id, mode);
        if in_the_way.iter().any(|other| self.is_dead(*other, now)) {
            self.drop_dead_beside(&in_the_way, now, woken);
            in_the_way = self.in_the_way(key, id, mode);
        }
        let held = in_the_way.is_empty();
        if held || queue {
            self.note_claim(key, (id, who), now);
            let row = self.rows.entry(key.clone()).or_default();
            let claim = Claim::new(id, mode, now, sequence);
            if held {
                row.hold(claim);
                // The owner may have queued for a stronger mode before.
                row.queue.retain(|waiting| waiting.owner != id);
                row.promote(key, &self.spans, now, woken);
            } else if let Some(waiting) = row.queue.iter_mut().find(|claim| claim.owner == id) {
                waiting.mode = waiting.mode.max(mode);
                waiting.sequence = waiting.sequence.max(sequence);
            } else if row.held_by(id).is_some() || self.spans.may_hold(key, id) {
                // An upgrade goes to the front: the owner keeps its weaker lock, so the waiters
                // wait for it anyway.
                row.queue.push_front(claim);
            } else {
                row.queue.push_back(claim);
            }
            self.note_queue(key);
        }
        if held { Asked::Held } else { Asked::Busy(in_the_way) }
    }

    /// Records that an owner holds a row or queues for it.
    fn note_claim(&mut self, key: &Bytes, (id, who): (TxnId, &pb::LockOwner), now: Duration) {
        let new = || Known { who: who.clone(), last_seen: now, keys: BTreeSet::new() };
        let known = self.owners.entry(id).or_insert_with(new);
        known.last_seen = known.last_seen.max(now);
        if known.who != *who {
            // Requests may overtake each other.
            let epoch = known.epoch().max(NodeEpoch::from_pb(who.epoch)).to_pb();
            known.who = pb::LockOwner { epoch, ..who.clone() };
        }
        known.keys.insert(key.clone());
    }

    /// Moves an owner's lock on a row into its span. The row lock stays too while others wait, or
    /// if it is older than the span.
    pub fn escalate(&mut self, key: &Bytes, owner: TxnId, now: Duration) {
        let Some(row) = self.rows.get(key) else { return };
        let Some(claim) = row.holders.iter().find(|claim| claim.owner == owner) else { return };
        self.spans.add(key, owner, claim.mode, claim.sequence);
        if row.queue.is_empty() && self.span_holds_since(key, owner, claim.first_sequence) {
            self.drop_claims(owner, vec![key.clone()], now, |_| true);
        }
    }

    /// Drops an owner's row lock on a key, or its place in the queue. Returns the owners that were
    /// granted the row as a result.
    pub fn withdraw(&mut self, key: &Bytes, owner: TxnId, now: Duration) -> Vec<TxnId> {
        self.drop_claims(owner, vec![key.clone()], now, |_| true)
    }

    /// The conflicting holders of a row, and the conflicting waiter right ahead of the owner.
    /// Earlier waiters wait for each other, so following the chain finds them all.
    fn in_the_way(&self, key: &[u8], owner: TxnId, mode: Mode) -> Vec<TxnId> {
        if self.has_lock(key, owner, mode) {
            return Vec::new();
        }
        let mut found: Vec<TxnId> = self.against(key, owner, mode).take(BLOCKERS_MAX).collect();
        let is_newcomer =
            |row: &&Row| row.held_by(owner).is_none() && !self.spans.may_hold(key, owner);
        if let Some(row) = self.rows.get(key).filter(is_newcomer) {
            let before = row.queue.iter().take_while(|claim| claim.owner != owner);
            found.extend(before.filter(|c| c.mode.conflicts(mode)).last().map(|c| c.owner));
        }
        found.dedup();
        found
    }

    /// Whether an owner certainly holds a row in this mode or a stronger one.
    fn has_lock(&self, key: &[u8], owner: TxnId, mode: Mode) -> bool {
        let as_row = self.rows.get(key).and_then(|row| row.held_by(owner));
        as_row.is_some_and(|held| held >= mode) || self.spans.has_lock(key, owner, mode)
    }

    /// The other owners that hold a row, or may hold it, in a conflicting mode.
    fn against(&self, key: &[u8], owner: TxnId, mode: Mode) -> impl Iterator<Item = TxnId> {
        let of_row = self.rows.get(key).into_iter().flat_map(move |row| row.against(owner, mode));
        of_row.chain(self.spans.against(key, owner, mode))
    }

    /// Keeps `contended` up to date.
    fn note_queue(&mut self, key: &Bytes) {
        match self.rows.get(key).is_some_and(|row| !row.queue.is_empty()) {
            true => self.contended.insert(key.clone()),
            false => self.contended.remove(key),
        };
    }

    /// Whether an owner has held a row since a request with at most this number.
    pub fn holds_since(&self, key: &[u8], owner: TxnId, sequence: u64) -> bool {
        let mut holders = self.rows.get(key).into_iter().flat_map(|row| &row.holders);
        holders.any(|claim| claim.owner == owner && claim.first_sequence <= sequence)
            || self.span_holds_since(key, owner, sequence)
            || Bug::RowLocksForgotten.is_injected()
    }

    fn span_holds_since(&self, key: &[u8], owner: TxnId, sequence: u64) -> bool {
        self.spans.covering(key).any(|span| span.owner == owner && span.is_unbroken_since(sequence))
    }

    /// The number of the request since which an owner has held a row.
    pub fn first_request(&self, key: &[u8], owner: TxnId) -> Option<u64> {
        let mut holders = self.rows.get(key)?.holders.iter();
        holders.find(|claim| claim.owner == owner).map(|claim| claim.first_sequence)
    }

    /// Another owner whose lock conflicts with a write.
    pub fn against_write(&self, key: &[u8], owner: Option<TxnId>, mode: Mode) -> Option<TxnId> {
        // No transaction has id 0.
        let owner = owner.unwrap_or_default();
        self.against(key, owner, mode).next().filter(|_| !self.has_lock(key, owner, mode))
    }

    /// Whether another owner may hold or await a key of a span.
    pub fn has_others_in(&self, span: &KeySpan, owner: Option<TxnId>) -> bool {
        let mut others = self.owners.iter().filter(|(id, _)| Some(**id) != owner);
        let overlaps = |lock: &SpanLock| lock.first < span.end && lock.last >= span.start;
        others.any(|(id, known)| {
            let first = known.keys.range(span.start.clone()..).next();
            first.is_some_and(|key| span.contains(key)) || self.spans.of(*id).any(overlaps)
        })
    }

    /// Releases an owner's claims on these keys from requests before `sequence`. Returns the owners
    /// that were granted a row as a result.
    pub fn give_up(
        &mut self,
        owner: TxnId,
        keys: &[Bytes],
        sequence: u64,
        now: Duration,
    ) -> Vec<TxnId> {
        let Some(known) = self.owners.get(&owner) else { return Vec::new() };
        let held = keys.iter().filter(|key| known.keys.contains(*key)).cloned().collect();
        let ended = self.spans.give_up(owner, keys, sequence);
        let mut woken = self.drop_claims(owner, held, now, |claim| claim.sequence < sequence);
        self.promote_behind(&ended, now, &mut woken);
        woken
    }

    /// Like [`Self::give_up`] for all keys.
    pub fn give_up_all(&mut self, owner: TxnId, sequence: u64, now: Duration) -> Vec<TxnId> {
        let Some(known) = self.owners.get(&owner) else { return Vec::new() };
        let keys = known.keys.iter().cloned().collect();
        let ended = self.spans.remove(|span| span.owner == owner && span.sequence < sequence);
        let mut woken = self.drop_claims(owner, keys, now, |claim| claim.sequence < sequence);
        self.promote_behind(&ended, now, &mut woken);
        woken
    }

    /// Releases all claims of an owner. Returns the owners that were granted a row as a result.
    pub fn release(&mut self, owner: TxnId, now: Duration) -> Vec<TxnId> {
        let Some(known) = self.owners.remove(&owner) else { return Vec::new() };
        let ended = self.spans.remove(|span| span.owner == owner);
        let mut woken = Vec::new();
        for key in known.keys {
            self.drop_claim(&key, (owner, &|_| true), now, &mut woken);
        }
        self.promote_behind(&ended, now, &mut woken);
        self.shrink();
        woken
    }

    /// Grants the rows that were awaited behind spans which have ended.
    fn promote_behind(&mut self, ended: &[SpanLock], now: Duration, woken: &mut Vec<TxnId>) {
        for span in ended {
            let awaited = self.contended.range(span.first.clone()..=span.last.clone());
            for key in Vec::from_iter(awaited.cloned()) {
                if let Some(row) = self.rows.get_mut(&key) {
                    row.promote(&key, &self.spans, now, woken);
                }
                self.note_queue(&key);
            }
        }
    }

    fn drop_claims(
        &mut self,
        owner: TxnId,
        keys: Vec<Bytes>,
        now: Duration,
        which: impl Fn(&Claim) -> bool,
    ) -> Vec<TxnId> {
        let mut woken = Vec::new();
        for key in keys {
            if !self.drop_claim(&key, (owner, &which), now, &mut woken)
                && let Some(known) = self.owners.get_mut(&owner)
            {
                known.keys.remove(&key);
            }
        }
        let has_rows = self.owners.get(&owner).is_some_and(|known| !known.keys.is_empty());
        if !has_rows && !self.has_spans(owner) {
            self.owners.remove(&owner);
        }
        self.shrink();
        woken
    }

    pub(crate) fn has_spans(&self, owner: TxnId) -> bool {
        self.spans.of(owner).next().is_some()
    }

    /// Drops some claims of an owner on a row. Returns whether the owner has one left there.
    fn drop_claim(
        &mut self,
        key: &Bytes,
        (owner, which): (TxnId, &impl Fn(&Claim) -> bool),
        now: Duration,
        woken: &mut Vec<TxnId>,
    ) -> bool {
        let Entry::Occupied(mut entry) = self.rows.entry(key.clone()) else { return false };
        let row = entry.get_mut();
        let (had_queue, stays) =
            (!row.queue.is_empty(), |claim: &Claim| claim.owner != owner || !which(claim));
        row.holders.retain(stays);
        row.queue.retain(stays);
        row.promote(key, &self.spans, now, woken);
        let is_left = row.holders.iter().chain(&row.queue).any(|claim| claim.owner == owner);
        let is_free = row.holders.is_empty() && row.queue.is_empty();
        if had_queue && row.queue.is_empty() {
            self.contended.remove(entry.key());
        }
        if is_free {
            entry.remove();
        }
        is_left
    }

    /// Returns the memory that a large transaction has needed.
    fn shrink(&mut self) {
        if self.rows.capacity() > ROOM_KEPT.max(8 * self.rows.len()) {
            self.rows.shrink_to(2 * self.rows.len());
        }
    }

    /// The rows in key order.
    fn sorted_rows(&self) -> Vec<(&Bytes, &Row)> {
        let mut rows = Vec::from_iter(&self.rows);
        rows.sort_unstable_by_key(|(key, _)| *key);
        rows
    }

    /// Records that an owner is alive.
    pub fn touch(&mut self, owner: TxnId, now: Duration) {
        if let Some(known) = self.owners.get_mut(&owner) {
            known.last_seen = known.last_seen.max(now);
        }
    }

    /// The owners that name an epoch, each with it and the time of its last request.
    pub fn owners_with_epochs(&self) -> impl Iterator<Item = (TxnId, NodeEpoch, Duration)> {
        let all = self.owners.iter().map(|(id, known)| (*id, known.epoch(), known.last_seen));
        all.filter(|(_, epoch, _)| !epoch.is_none())
    }

    /// Drops the owners that `is_gone` picks among those. Returns the owners that were granted a
    /// row as a result.
    pub fn drop_gone(
        &mut self,
        is_gone: impl Fn(TxnId, NodeEpoch, Duration) -> bool,
        now: Duration,
    ) -> Vec<TxnId> {
        let gone = self.owners_with_epochs().filter(|(id, epoch, at)| is_gone(*id, *epoch, *at));
        let gone = Vec::from_iter(gone.map(|(id, ..)| id));
        gone.into_iter().flat_map(|id| self.release(id, now)).collect()
    }

    /// Removes the locks at or above `bound`, whose rows have left by a split, and returns them.
    pub fn split_off(&mut self, bound: &[u8]) -> Self {
        let rows = self.rows.extract_if(|key, _| &key[..] >= bound).collect();
        let contended = self.contended.split_off(bound);
        let (spans, mut owners) = (self.spans.split_off(bound), BTreeMap::new());
        self.owners.retain(|id, known| {
            let keys = known.keys.split_off(bound);
            if !keys.is_empty() || spans.of(*id).next().is_some() {
                owners.insert(
                    *id,
                    Known { who: known.who.clone(), last_seen: known.last_seen, keys },
                );
            }
            !known.keys.is_empty() || self.spans.of(*id).next().is_some()
        });
        Self { rows, contended, owners, spans }
    }

    /// The held locks for another leader. If all together would exceed about `bytes_max`, the
    /// owners that hold the most lose their hashes, and then their rows become spans that prove
    /// nothing. Omits the given owners, whose commit ends their locks. Waiters repeat their request
    /// at the other leader.
    pub fn hand_over(
        &self,
        bytes_max: usize,
        ending: &BTreeSet<TxnId>,
        now: Duration,
    ) -> Vec<pb::OwnerRowLocks> {
        let lasts = |id: TxnId, known| !ending.contains(&id) && !self.is_expired(id, known, now);
        let mut owners: Vec<_> =
            self.owners.iter().filter(|(id, known)| lasts(**id, known)).collect();
        owners.sort_by_key(|(id, known)| (self.spans.of(**id).count(), known.keys.len()));
        let (mut left, mut handed) = (bytes_max, Vec::new());
        for (id, known) in owners {
            let held = |key: &Bytes| {
                let claim = self.rows.get(key)?.holders.iter().find(|claim| claim.owner == *id)?;
                let (mode, &Claim { sequence, first_sequence, .. }) = (claim.mode.to_pb(), claim);
                let (key, mode) = (key.clone(), i32::from(mode));
                Some(pb::HeldRowLock { key, mode, sequence, first_sequence })
            };
            let mut locks = pb::OwnerRowLocks {
                owner: Some(known.who.clone()),
                held: known.keys.iter().filter_map(held).collect(),
                spans: self.spans.of(*id).map(|span| span.to_pb(true)).collect(),
            };
            if locks.encoded_len() > left {
                locks.spans.iter_mut().for_each(|span| span.hashes.clear());
            }
            if locks.encoded_len() > left {
                let mut spans = SpanLocks::default();
                // The gateway releases an advisory lock by itself, and needs the others kept.
                for row in locks.held.extract_if(.., |row| table_and_index(&row.key).is_some()) {
                    spans.add(&row.key, *id, Mode::from_pb(row.mode()), row.sequence);
                }
                locks.spans.extend(spans.iter().map(|span| span.to_pb(false)));
                if spans.iter().next().is_some() {
                    // Nor may the owner's other spans validate those rows.
                    locks.spans.iter_mut().for_each(|span| span.is_escalated = false);
                }
            }
            left = left.saturating_sub(locks.encoded_len());
            if !locks.held.is_empty() || !locks.spans.is_empty() {
                handed.push(locks);
            }
        }
        handed
    }

    /// Adopts the locks that the previous leader handed over. A lock may have ended since: its
    /// gateway then releases it, or denies that its owner runs.
    pub fn take_over(&mut self, handed: &[pb::OwnerRowLocks], now: Duration) {
        self.spans.seal();
        let owners = handed.iter().filter_map(|locks| {
            let who = locks.owner.as_ref()?;
            Some((TxnId::from_bytes(&who.id)?, who, locks))
        });
        // Rows come first, because a span without hashes would block those of other owners.
        for (id, who, locks) in owners.clone() {
            for lock in &locks.held {
                let mode = Mode::from_pb(lock.mode());
                for sequence in [lock.first_sequence, lock.sequence] {
                    self.ask(&lock.key, (id, who, sequence), mode, false, now, &mut Vec::new());
                }
            }
        }
        for (id, who, locks) in owners {
            for span in &locks.spans {
                let known = || Known { who: who.clone(), last_seen: now, keys: BTreeSet::new() };
                self.owners.entry(id).or_insert_with(known);
                self.spans.adopt(id, span);
            }
        }
    }

    /// Whether no row is held or waited for.
    pub fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }

    /// The description of an owner that holds or waits for a row here.
    pub fn who(&self, owner: TxnId) -> Option<&pb::LockOwner> {
        self.owners.get(&owner).map(|known| &known.who)
    }

    /// Lists every lock for diagnostics: for each row its holders, then its queue. A span is
    /// listed by its first key.
    pub fn list(&self, limit: usize, now: Duration) -> Vec<pb::RowLock> {
        let of_row = |(key, row): (&Bytes, &Row)| {
            let holders = row.holders.iter().map(|claim| self.describe(key, claim, true, now));
            let queue = row.queue.iter().map(|claim| self.describe(key, claim, false, now));
            holders.chain(queue).collect::<Vec<_>>()
        };
        let of_span = |span: &SpanLock| {
            let claim = Claim::new(span.owner, span.mode, now, 0);
            self.describe(&span.first, &claim, true, now)
        };
        let spans = self.spans.iter().map(of_span);
        self.sorted_rows().into_iter().flat_map(of_row).chain(spans).take(limit).collect()
    }

    /// Lists which owner waits for which, with only the detail that deadlock detection needs.
    pub fn list_waits(&self, limit: usize, now: Duration) -> Vec<pb::RowLock> {
        let rows = self.contended.iter().filter_map(|key| Some((key, self.rows.get(key)?)));
        let waits = rows.flat_map(|(key, row)| row.queue.iter().map(move |claim| (key, claim)));
        waits.take(limit).map(|(key, claim)| self.describe(key, claim, false, now)).collect()
    }

    fn describe(&self, key: &Bytes, claim: &Claim, granted: bool, now: Duration) -> pb::RowLock {
        let blockers = match granted {
            true => Vec::new(),
            false => self.in_the_way(key, claim.owner, claim.mode),
        };
        // The first blocker is described in full, so that a waiter that times out can name it.
        let blocker = |(place, id): (usize, &TxnId)| match (place, self.who(*id)) {
            (0, Some(who)) => who.clone(),
            // Deadlock detection finds a blocker's own waits by its session.
            (_, who) => pb::LockOwner {
                id: id.to_bytes(),
                session: who.map_or(0, |who| who.session),
                ..pb::LockOwner::default()
            },
        };
        let age = now.saturating_sub(claim.since).as_millis();
        pb::RowLock {
            key: key.clone(),
            owner: self.who(claim.owner).cloned(),
            mode: i32::from(claim.mode.to_pb()),
            granted,
            age_ms: u64::try_from(age).unwrap_or(u64::MAX),
            blockers: blockers.iter().enumerate().map(blocker).collect(),
            ..pb::RowLock::default()
        }
    }
}

/// Part of the leader's line.
impl fmt::Display for RowLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, row) in self.sorted_rows() {
            write!(f, " | {} rows:", Pretty(key))?;
            for claim in &row.holders {
                write!(f, " {}={:?}", claim.owner, claim.mode)?;
            }
            for claim in &row.queue {
                write!(f, " < {}={:?}", claim.owner, claim.mode)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "row_locks_tests.rs"]
mod tests;
