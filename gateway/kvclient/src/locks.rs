//! The row locks of a transaction: acquired before rows are changed, kept across its attempts, and
//! released after the last one. Locks only make contenders queue; correctness comes from the checks
//! at commit, so a lock that is lost with its leader costs at most another attempt.
//!
//! # Invariants
//! * Every key that may be locked or queued for at a leader is in `held`, `doubted` or `asked`, or
//!   within `spans`, so everything is released wherever the transaction is interrupted.
//! * A release has a sequence number above that of the request that acquired the lock, and below
//!   those of later requests: it cancels the former and never the latter.
//! * An owner is in the registry while it holds or requests rows, so that inquiries find it.

mod attempt;
mod before_epochs;
mod epoch;
mod failures;
mod lending;
mod retake;
mod unbroken;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(crate) use attempt::Beside;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_proto::{NodeEpoch, Timestamp, TxnId};
use quorate_txn::config::{ATTEMPT_TIMEOUT, LOCK_WAIT};
use quorate_txn::keys::{next_key, table_and_index};
use quorate_types::error::SqlError;
use tokio::sync::Notify;

use super::KvClient;
use super::errors::{self, Change};
use super::sender::{Failure, Outgoing};
use super::statement_info::StatementInfo;
use super::unlocking::Unlocked;
use crate::config::LOCK_RELEASE_TIMEOUT;
use crate::runtime;

/// The most rows that a transaction locks one by one. Further locks are escalated (rule W3).
pub const ROWS_LOCKED_MAX: usize = 20_000;
/// The most rows that one request locks.
const ROWS_PER_REQUEST: usize = 512;

/// A statement's lock request.
#[derive(Debug, Clone)]
pub struct Wanted {
    /// The lock strength.
    pub strength: LockStrength,
    /// The policy for rows that others hold.
    pub wait: LockWait,
    /// `lock_timeout`
    pub timeout: Option<Duration>,
    /// The timestamp at which the rows were read.
    pub read_at: Timestamp,
    /// The owner, as shown to other sessions.
    pub who: pb::LockOwner,
    /// The owner held these locks before.
    pub held_before: bool,
    /// Which of the keys need a lock.
    pub purpose: pb::LockPurpose,
}

/// The result of a lock request.
#[derive(Debug, Default)]
pub struct Locked {
    /// Rows that another owner holds (`SKIP LOCKED`).
    pub skipped: BTreeSet<Bytes>,
    /// A row that was changed after it was read.
    pub changed: Option<Change>,
    /// The newest such change.
    pub newest: Timestamp,
    /// The number of request rounds.
    pub rounds: u64,
    /// When the last round was sent, unless this node has answered at once.
    pub sent_at: Duration,
    /// The request has waited for another owner, or one may have committed since the read.
    pub has_queued: bool,
    /// For a request with a purpose: the keys that a leader has looked at.
    pub seen: BTreeMap<Bytes, Seen>,
}

/// The current state of a key at its leader.
#[derive(Debug, Clone, Copy)]
pub struct Seen {
    /// The key has a row.
    pub is_present: bool,
    /// The key was written or deleted after it was read.
    pub is_changed: bool,
}

/// The signal that ends a wait which is part of a deadlock.
#[derive(Debug, Default)]
struct VictimSignal {
    cycle: Mutex<Option<Vec<pb::RowLock>>>,
    notify: Notify,
}

/// The gateway's state of a lock owner.
#[derive(Debug)]
pub struct Owner {
    /// The owner id, which is the same for all attempts of the transaction.
    pub id: TxnId,
    /// The session that these locks are borrowed from. Its gateway keeps them alive (rule G5).
    pub(crate) lender: Option<u64>,
    state: Mutex<State>,
    doom: VictimSignal,
}

#[derive(Debug, Default)]
struct State {
    held: BTreeMap<Bytes, LockStrength>,
    /// For those that may have become stronger, or part of a span: the last request before that.
    strengthened: BTreeMap<Bytes, u64>,
    /// What is known of the advisory locks among them.
    grants: BTreeMap<Bytes, before_epochs::Grant>,
    /// Locks of an earlier attempt, which must be reacquired before they count.
    doubted: BTreeMap<Bytes, LockStrength>,
    /// The first and the last escalated key in each index. They stay locked until the end.
    spans: BTreeMap<(u64, u32), (Bytes, Bytes)>,
    /// The rows among them whose locks the commit validates.
    escalated: crate::unbroken::Escalated,
    /// The storages that the transaction has created. No other one knows them, so their keys need
    /// no locks, and they have no stored rows.
    unshared: BTreeSet<u64>,
    /// The sequence number of the last request.
    sequence: u64,
    /// Newly locked keys in order of acquisition, for rolling back to a savepoint.
    order: Vec<Bytes>,
    asked: Vec<Bytes>,
    /// The start of the pending request, if it may wait.
    waits_since: Option<Duration>,
    /// The lock that the pending request was last seen waiting for.
    waits_for: Option<pb::RowLock>,
    /// The last interrupted wait.
    cut_off: Option<CutOff>,
    /// The last description of the owner, in which its statements replace only the text.
    described: Option<Box<(StatementInfo, pb::LockOwner)>>,
    /// A copy has met something that only its lender may do.
    is_refused: bool,
    /// The epoch of a copy's lender.
    lent_epoch: Option<NodeEpoch>,
    /// A request has named no epoch, so some leader may judge the owner by its keepalives.
    needs_keepalives: bool,
}

impl State {
    fn is_empty(&self) -> bool {
        self.held.is_empty() && self.doubted.is_empty() && self.spans.is_empty()
    }

    fn hold(&mut self, key: Bytes, strength: LockStrength) {
        self.doubted.remove(&key);
        match self.held.entry(key) {
            Entry::Occupied(mut held) => *held.get_mut() = strength.max(*held.get()),
            Entry::Vacant(free) => {
                self.strengthened.remove(free.key());
                self.order.push(free.key().clone());
                free.insert(strength);
            }
        }
    }

    fn widen(&mut self, key: &Bytes) {
        let index = table_and_index(key).unwrap_or_default();
        let (first, last) = self.spans.entry(index).or_insert_with(|| (key.clone(), key.clone()));
        if key < first {
            *first = key.clone();
        } else if key > last {
            *last = key.clone();
        }
    }
}

/// An interrupted wait.
#[derive(Debug, Clone)]
pub struct CutOff {
    /// The row that was waited for, or the first of several.
    pub key: Bytes,
    /// The duration of the wait.
    pub waited: Duration,
    /// The blocking owners, if a deadlock check has listed them.
    pub blockers: Vec<pb::LockOwner>,
}

impl Owner {
    /// The start of the owner's current wait, if any.
    pub fn waits_since(&self) -> Option<Duration> {
        self.state.lock().waits_since
    }

    /// Records the lock that the wait starting at `since` was seen waiting for.
    pub fn seen_waiting(&self, since: Duration, mut lock: pb::RowLock) {
        lock.blockers.truncate(1);
        let mut state = self.state.lock();
        if state.waits_since == Some(since) {
            state.waits_for = Some(lock);
        }
    }

    /// Returns when the owner's wait is chosen as a deadlock victim. A late signal for an earlier
    /// wait is ignored.
    async fn doomed(&self) -> Vec<pb::RowLock> {
        loop {
            self.doom.notify.notified().await;
            if let Some(cycle) = self.doom.cycle.lock().take() {
                return cycle;
            }
        }
    }

    /// Ends the wait that began at `since`, if it is still pending.
    pub fn doom(&self, since: Duration, cycle: Vec<pb::RowLock>) -> bool {
        let waits = self.waits_since() == Some(since);
        if waits {
            *self.doom.cycle.lock() = Some(cycle);
            self.doom.notify.notify_one();
        }
        waits
    }
}

/// Keys of a lock request in flight, which are released if the caller is interrupted.
struct Asking<'a> {
    locks: &'a Locks,
    since: Duration,
    /// The request was answered.
    done: bool,
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        let now = self.locks.kv.clock().monotonic();
        let mut state = self.locks.owner.state.lock();
        let asked = std::mem::take(&mut state.asked);
        let seen = state.waits_for.take();
        if let (Some(since), false, Some(first)) =
            (state.waits_since.take(), self.done, asked.first())
        {
            let waited = now.saturating_sub(since);
            state.cut_off = Some(match seen {
                Some(lock) => CutOff { key: lock.key, waited, blockers: lock.blockers },
                None => CutOff { key: first.clone(), waited, blockers: Vec::new() },
            });
        }
        // A lock that is already held stays: the request was only an upgrade.
        let known = |key: &Bytes| {
            state.held.contains_key(key)
                || state.doubted.contains_key(key)
                || state.escalated.since(key).is_some()
        };
        let left: Vec<Bytes> = asked.into_iter().filter(|key| !known(key)).collect();
        drop(state);
        self.locks.give_up(left);
    }
}

/// The row locks of a transaction.
#[derive(Debug)]
pub struct Locks {
    kv: Arc<KvClient>,
    owner: Arc<Owner>,
}

impl Drop for Locks {
    fn drop(&mut self) {
        self.release();
    }
}

impl Locks {
    /// Creates an empty set of locks.
    pub fn new(kv: &Arc<KvClient>) -> Self {
        let id = TxnId(runtime::random_u128());
        let owner = Owner { id, lender: None, state: Mutex::default(), doom: Default::default() };
        Self { kv: kv.clone(), owner: Arc::new(owner) }
    }

    /// Makes released locks those of a new owner. Returns false if something refers to the old one.
    pub(crate) fn renew(&mut self) -> bool {
        let Some(owner) = Arc::get_mut(&mut self.owner) else { return false };
        (owner.id, *owner.state.get_mut()) = (TxnId(runtime::random_u128()), State::default());
        true
    }

    /// The id that this owner's requests carry.
    pub(crate) fn id(&self) -> TxnId {
        self.owner.id
    }

    /// Describes the owner for other sessions, while it runs a statement.
    pub(crate) fn who(&self, began: Timestamp, info: &StatementInfo) -> pb::LockOwner {
        let described = &mut self.owner.state.lock().described;
        let Some((known, who)) = described.as_deref_mut().filter(|old| old.0.is_same_session(info))
        else {
            let session = self.owner.lender.unwrap_or(info.session);
            let who =
                pb::LockOwner { id: self.id().to_bytes(), session, ..self.kv.who(began, info) };
            return described.insert(Box::new((info.clone(), who))).1.clone();
        };
        if !known.is_same(info) {
            known.statement = info.statement.clone();
            who.statement = self.kv.redacted_texts.of(&info.statement);
        }
        who.clone()
    }

    /// Runs a wait for something other than rows under deadlock detection. Fails with the cycle if
    /// the wait is chosen as the victim.
    pub(crate) async fn watched<T>(
        &self,
        wait: impl Future<Output = T>,
    ) -> Result<T, Vec<pb::RowLock>> {
        struct Watched<'a>(&'a Locks);
        impl Drop for Watched<'_> {
            fn drop(&mut self) {
                self.0.owner.state.lock().waits_since = None;
                self.0.kv.lock_owners.remove(&self.0.owner);
            }
        }
        let _watched = Watched(self);
        *self.owner.doom.cycle.lock() = None;
        self.owner.state.lock().waits_since = Some(self.kv.clock().monotonic());
        self.kv.watch_locks(&self.owner);
        tokio::select! {
            biased;
            done = wait => Ok(done),
            cycle = self.owner.doomed() => Err(cycle),
        }
    }

    /// Takes the last interrupted wait.
    pub fn cut_off(&self) -> Option<CutOff> {
        self.owner.state.lock().cut_off.take()
    }

    /// The owner id, if any locks may be held.
    pub fn owner(&self) -> Option<TxnId> {
        let state = self.owner.state.lock();
        (!state.is_empty()).then_some(self.owner.id)
    }

    /// The check that a key has been held since the request with this number (rule W7).
    pub fn held_since(&self, start: Bytes, sequence: u64) -> pb::ReadCheck {
        let held = Some(pb::HeldLock { owner_id: self.owner.id.to_bytes(), sequence });
        let read_at = self.kv.clock().now().0;
        pb::ReadCheck { start, read_at, held, ..Default::default() }
    }

    /// The number of the last request.
    pub fn sequence(&self) -> u64 {
        self.owner.state.lock().sequence
    }

    /// Takes no more locks in a storage.
    pub fn skip_storage(&self, storage: u64) {
        self.owner.state.lock().unshared.insert(storage);
    }

    /// Whether the transaction has created a storage.
    pub fn has_unshared(&self) -> bool {
        !self.owner.state.lock().unshared.is_empty()
    }

    /// Whether a key belongs to a storage that the transaction has created.
    pub fn is_unshared(&self, key: &[u8]) -> bool {
        table_and_index(key).is_some_and(|(id, _)| self.owner.state.lock().unshared.contains(&id))
    }

    /// Releases all locks at the end of the transaction.
    pub fn release(&self) {
        if self.is_borrowed() {
            return self.back_to(0);
        }
        let mut state = self.owner.state.lock();
        if state.sequence == 0 && Arc::strong_count(&self.owner) == 1 {
            // The owner has made no request, and is not in the registry.
            return;
        }
        let (held, doubted) = (std::mem::take(&mut state.held), std::mem::take(&mut state.doubted));
        let spans: Vec<_> = std::mem::take(&mut state.spans)
            .into_values()
            .map(|(first, last)| (first, next_key(&last)))
            .collect();
        state.order.clear();
        state.grants.clear();
        state.strengthened.clear();
        state.escalated.clear();
        drop(state);
        self.kv.lock_owners.remove(&self.owner);
        if !held.is_empty() || !doubted.is_empty() || !spans.is_empty() {
            let keys = held.into_keys().chain(doubted.into_keys()).collect();
            self.kv.unlock_later(
                self.owner.id,
                &self.owner,
                Unlocked { keys, spans },
                self.next_sequence(),
            );
        }
    }

    /// Prepares a retry of the transaction. The locks are kept so that the retry makes progress,
    /// but each may have been lost and is reacquired.
    pub fn doubt(&self) {
        let mut state = self.owner.state.lock();
        let held = std::mem::take(&mut state.held);
        state.doubted.extend(held);
        state.escalated.clear();
        state.order.clear();
    }

    /// A mark to roll back to.
    pub fn mark(&self) -> usize {
        self.owner.state.lock().order.len()
    }

    /// Releases the locks acquired since a mark.
    pub fn back_to(&self, mark: usize) {
        self.keep_since(mark, &[]);
    }

    /// Releases the locks acquired since a mark, except the sorted keys in `kept`.
    pub fn keep_since(&self, mark: usize, kept: &[Bytes]) {
        let mut state = self.owner.state.lock();
        if mark >= state.order.len() {
            return;
        }
        let is_gone = |key: &mut Bytes| kept.binary_search(key).is_err();
        let gone: Vec<Bytes> = state.order.extract_if(mark.., is_gone).collect();
        for key in &gone {
            state.held.remove(key);
        }
        drop(state);
        self.give_up(gone);
    }

    /// The locked keys.
    pub fn keys(&self) -> Vec<Bytes> {
        self.owner.state.lock().held.keys().cloned().collect()
    }

    /// The locked keys with their modes.
    pub(crate) fn modes(&self) -> Vec<(Bytes, pb::LockMode)> {
        self.owner.state.lock().held.iter().map(|(key, held)| (key.clone(), mode(*held))).collect()
    }

    /// Releases these locks.
    pub fn release_keys(&self, keys: &[Bytes]) {
        let released = BTreeSet::from_iter(keys);
        let mut state = self.owner.state.lock();
        state.held.retain(|key, _| !released.contains(key));
        state.grants.retain(|key, _| !released.contains(key));
        state.order.retain(|key| !released.contains(key));
        let nothing = state.is_empty();
        drop(state);
        if nothing {
            self.kv.lock_owners.remove(&self.owner);
        }
        self.give_up(keys.to_vec());
    }

    /// Records that a one-range commit has released the locks in the range of this key.
    pub async fn ended_at(&self, key: &Bytes) {
        if self.owner().is_none() {
            return;
        }
        let Ok(route) = self.kv.sender().route(key).await else { return };
        let range = route.range;
        let mut state = self.owner.state.lock();
        let stays = |key: &Bytes| !super::ranges::covers(&range, key);
        state.held.retain(|key, _| stays(key));
        state.doubted.retain(|key, _| stays(key));
    }

    fn give_up(&self, keys: Vec<Bytes>) {
        if !keys.is_empty() {
            self.give_up_before(self.next_sequence(), keys);
        }
    }

    /// Releases locks acquired by requests before this sequence number.
    fn give_up_before(&self, sequence: u64, keys: Vec<Bytes>) {
        if !keys.is_empty() {
            self.kv.unlock_later(
                self.owner.id,
                &self.owner,
                Unlocked { keys, spans: Vec::new() },
                sequence,
            );
        }
    }

    fn next_sequence(&self) -> u64 {
        let mut state = self.owner.state.lock();
        state.sequence += 1;
        state.sequence
    }

    /// Locks rows. Rows that are already locked need no request.
    ///
    /// # Errors
    /// `55P03` for rows that others hold, `40P01` for a deadlock, and any error of a read.
    pub async fn lock(&self, keys: &[Bytes], wanted: &Wanted) -> Result<Locked, SqlError> {
        if self.is_borrowed() {
            return Box::pin(self.lock_as_copy(keys, wanted)).await;
        }
        if wanted.wait != LockWait::Block {
            // A transaction that has ended here holds no locks, but its release may not have
            // reached the leader yet.
            Box::pin(runtime::within(LOCK_RELEASE_TIMEOUT, self.kv.releases.done())).await;
        }
        self.lock_in_order(keys, wanted).await
    }

    async fn lock_in_order(&self, keys: &[Bytes], wanted: &Wanted) -> Result<Locked, SqlError> {
        let (mut keys, mut found) = (self.missing(keys, wanted), Locked::default());
        // All transactions lock in key order, so that two with the same rows do not deadlock.
        keys.sort_unstable();
        keys.dedup();
        if !keys.is_empty() {
            self.note_strengthened(&keys);
            self.kv.watch_locks(&self.owner);
        }
        if keys.len() <= ROWS_PER_REQUEST {
            if let Some(keys) = self.lock_locally(keys, wanted, &mut found) {
                Box::pin(self.lock_some(keys, wanted, &mut found)).await?;
            }
            return Ok(found);
        }
        for some in keys.chunks(ROWS_PER_REQUEST) {
            if let Some(keys) = self.lock_locally(some.to_vec(), wanted, &mut found) {
                Box::pin(self.lock_some(keys, wanted, &mut found)).await?;
            }
        }
        Ok(found)
    }

    /// A request for a stronger mode would get a lost lock back unnoticed (rule W7).
    fn note_strengthened(&self, keys: &[Bytes]) {
        let State { held, strengthened, sequence, .. } = &mut *self.owner.state.lock();
        for key in keys.iter().filter(|key| table_and_index(key).is_some()) {
            if held.get(key).is_some_and(|held| *held > LockStrength::KeyShare) {
                strengthened.entry(key.clone()).or_insert(*sequence);
            }
        }
    }

    /// The keys for which a request would be needed.
    pub(crate) fn missing(&self, keys: &[Bytes], wanted: &Wanted) -> Vec<Bytes> {
        let state = self.owner.state.lock();
        // A leader drops the lock on a key that a purpose does not need.
        let is_enough = |held: &LockStrength| {
            *held >= wanted.strength || wanted.purpose != pb::LockPurpose::Rows
        };
        let is_shared = |key: &&Bytes| {
            table_and_index(key).is_none_or(|(storage, _)| !state.unshared.contains(&storage))
        };
        keys.iter()
            .filter(is_shared)
            .filter(|key| !state.held.get(*key).is_some_and(is_enough))
            .cloned()
            .collect()
    }

    /// Locks sorted keys of a range that this node leads, if that needs no waiting. The caller
    /// requests the keys that are returned at once, because some may be locked or queued for.
    fn lock_locally(
        &self,
        keys: Vec<Bytes>,
        wanted: &Wanted,
        found: &mut Locked,
    ) -> Option<Vec<Bytes>> {
        let (first, last) = keys.first().zip(keys.last())?;
        let local = self.kv.sender().local_range(first).filter(|local| local.covers(last));
        let Some(local) = local.filter(|_| self.owner.state.lock().held.len() < ROWS_LOCKED_MAX)
        else {
            return Some(keys);
        };
        let request = range_request::Body::Lock(self.request(keys, wanted, self.next_sequence()));
        let answer = local.answer(&request);
        let range_request::Body::Lock(asked) = request else { return None };
        let Some(range_response::Body::Lock(locked)) = answer else { return Some(asked.keys) };
        found.rounds += 1;
        self.got(asked.keys, (wanted, false), locked, found);
        None
    }

    fn request(&self, keys: Vec<Bytes>, wanted: &Wanted, sequence: u64) -> pb::LockRequest {
        pb::LockRequest {
            owner: Some(self.named(&wanted.who, &keys)),
            keys,
            mode: i32::from(mode(wanted.strength)),
            wait: i32::from(wait_of(wanted.wait)),
            read_at: wanted.read_at.0,
            sequence,
            held_before: wanted.held_before,
            purpose: i32::from(wanted.purpose),
            ..pb::LockRequest::default()
        }
    }

    async fn lock_some(
        &self,
        keys: Vec<Bytes>,
        wanted: &Wanted,
        found: &mut Locked,
    ) -> Result<(), SqlError> {
        let since = self.kv.clock().monotonic();
        let mut asking = Asking { locks: self, since, done: false };
        let escalates = {
            let mut state = self.owner.state.lock();
            let escalates = state.held.len() >= ROWS_LOCKED_MAX
                && keys.iter().all(|key| table_and_index(key).is_some());
            if escalates {
                state.note_escalation();
                keys.iter().for_each(|key| state.widen(key));
            }
            state.asked.clone_from(&keys);
            state.waits_since = (wanted.wait == LockWait::Block).then_some(since);
            (state.waits_for, state.cut_off) = (None, None);
            *self.owner.doom.cycle.lock() = None;
            escalates
        };
        let mut left = keys;
        let mut failing_since = None;
        while !left.is_empty() {
            found.rounds += 1;
            // A request that may wait goes to one range after another, in key order. Otherwise two
            // transactions could each get the rows of one range and queue for the other's.
            let rest = match wanted.wait {
                LockWait::Block => self.beyond_first_range(&mut left).await?,
                LockWait::NoWait | LockWait::SkipLocked => Vec::new(),
            };
            found.sent_at = self.kv.clock().monotonic();
            let answers = self.ask(&left, wanted, (asking.since, escalates)).await?;
            left = Vec::new();
            for (keys, answer) in answers {
                match answer {
                    Ok(range_response::Body::Lock(locked)) => {
                        self.got(keys, (wanted, escalates), locked, found);
                    }
                    Ok(_) => return Err(SqlError::internal("a lock was answered wrongly")),
                    Err(failure) => {
                        found.has_queued |= match &failure {
                            Failure::Range(error) => matches!(
                                error.kind,
                                Some(
                                    Kind::Busy(_)
                                        | Kind::Locked(pb::Locked { is_pushable: true, .. })
                                )
                            ),
                            Failure::Lost { .. } => false,
                        };
                        self.handle_failure(failure, wanted, &asking, &mut failing_since).await?;
                        left.extend(keys);
                    }
                }
            }
            left.extend(rest);
        }
        if escalates {
            // They are released with their span.
            self.owner.state.lock().asked.clear();
        }
        asking.done = true;
        Ok(())
    }

    /// Splits the sorted keys at the end of the range that holds the first.
    async fn beyond_first_range(&self, keys: &mut Vec<Bytes>) -> Result<Vec<Bytes>, SqlError> {
        let Some(first) = keys.first() else { return Ok(Vec::new()) };
        let route = self.kv.sender().route(first).await;
        let range = route.map_err(|e| self.kv.read_error(e))?.range;
        let inside = keys.iter().take_while(|key| super::ranges::covers(&range, key)).count();
        Ok(keys.split_off(inside.max(1)))
    }

    /// Requests the rows from each range; a deadlock ends the wait.
    async fn ask(
        &self,
        keys: &[Bytes],
        wanted: &Wanted,
        (since, escalates): (Duration, bool),
    ) -> Result<Vec<(Vec<Bytes>, Result<range_response::Body, Failure>)>, SqlError> {
        let (rows, requests) = self.requests(keys, wanted, (since, escalates)).await?;
        let answers = tokio::select! {
            answers = self.kv.sender().round(requests, ATTEMPT_TIMEOUT) => answers,
            cycle = self.owner.doomed() => return Err(errors::deadlock(&self.kv, &cycle)),
        };
        Ok(rows.into_iter().zip(answers).collect())
    }

    /// The keys of each range, and the requests for them.
    async fn requests(
        &self,
        keys: &[Bytes],
        wanted: &Wanted,
        (since, escalates): (Duration, bool),
    ) -> Result<(Vec<Vec<Bytes>>, Vec<Outgoing>), SqlError> {
        let places = (0..keys.len()).collect();
        let groups = self.kv.group_keys(keys, places).await?;
        let waited = self.kv.clock().monotonic().saturating_sub(since);
        let wait = wanted.timeout.map_or(LOCK_WAIT, |limit| {
            LOCK_WAIT.min(limit.saturating_sub(waited)).max(Duration::from_millis(1))
        });
        let sequence = self.next_sequence();
        let mut rows = Vec::with_capacity(groups.len());
        let mut requests = Vec::with_capacity(groups.len());
        for (key, members) in groups {
            let some: Vec<Bytes> = members.into_iter().map(|i| keys[i].clone()).collect();
            let body = range_request::Body::Lock(pb::LockRequest {
                wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
                escalates,
                ..self.request(some.clone(), wanted, sequence)
            });
            rows.push(some);
            requests.push(Outgoing { key, body });
        }
        Ok((rows, requests))
    }

    fn got(
        &self,
        keys: Vec<Bytes>,
        (wanted, escalates): (&Wanted, bool),
        locked: pb::LockResponse,
        found: &mut Locked,
    ) {
        let skipped: BTreeSet<Bytes> = locked.skipped.into_iter().collect();
        let mut state = self.owner.state.lock();
        let unneeded: BTreeSet<&Bytes> = locked.unneeded.iter().collect();
        let changed: BTreeSet<&Bytes> = locked.changed.iter().collect();
        let may_guard =
            wanted.purpose == pb::LockPurpose::Rows && wanted.strength > LockStrength::KeyShare;
        if escalates && may_guard {
            let sequence = state.sequence;
            state.escalated.add(keys.iter().filter(|key| !skipped.contains(*key)), sequence);
        }
        for key in keys.into_iter().filter(|key| !skipped.contains(key)) {
            let is_locked = !unneeded.contains(&key);
            if wanted.purpose != pb::LockPurpose::Rows {
                let is_present = is_locked == (wanted.purpose == pb::LockPurpose::Referencing);
                found
                    .seen
                    .insert(key.clone(), Seen { is_present, is_changed: changed.contains(&key) });
            }
            if !is_locked || escalates {
                continue;
            }
            state.hold(key, wanted.strength);
        }
        drop(state);
        found.skipped.extend(skipped);
        found.has_queued |= locked.has_queued;
        found.newest = found.newest.max(Timestamp(locked.newest));
        let writer = locked.writer;
        // A referenced row may change as long as it stays.
        let is_referenced = wanted.purpose == pb::LockPurpose::Referencing;
        let key = locked.changed.iter().find(|key| !is_referenced || unneeded.contains(key));
        let change = key.cloned().map(|key| Change { key, writer });
        found.changed = found.changed.take().or(change);
    }
}

/// Waits for the rest of a timeout, or forever if there is none.
pub(crate) async fn until(limit: Option<Duration>, waited: Duration) {
    match limit {
        Some(limit) => runtime::pause(limit.saturating_sub(waited)).await,
        None => std::future::pending().await,
    }
}

fn mode(strength: LockStrength) -> pb::LockMode {
    match strength {
        LockStrength::KeyShare => pb::LockMode::KeyShare,
        LockStrength::Share => pb::LockMode::Share,
        LockStrength::NoKeyUpdate => pb::LockMode::NoKeyUpdate,
        LockStrength::Update => pb::LockMode::Update,
    }
}

fn wait_of(wait: LockWait) -> pb::LockWait {
    match wait {
        LockWait::Block => pb::LockWait::Block,
        LockWait::NoWait => pb::LockWait::Nowait,
        LockWait::SkipLocked => pb::LockWait::SkipLocked,
    }
}
