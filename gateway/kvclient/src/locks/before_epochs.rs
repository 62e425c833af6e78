//! Before epochs, advisory locks are timed at their holder, and claimed from a new leader (rules W8
//! and W9).

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::Timestamp;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_txn::before_epochs::ADVISORY_CLAIM_TIME;
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::SqlResult;

use super::{Locks, Owner, Wanted};
use crate::KvClient;
use crate::sender::Failure;

/// The requests of one confirmation. The first ones may only learn who leads.
const CONFIRM_ATTEMPTS: usize = 3;

/// What a holder knows of its advisory lock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grant {
    /// The number of the request that has acquired the lock. It tells a later lock on the same key
    /// from this one.
    acquired: u64,
    /// A leader that has had the lock since a request with at most this number has had it rightly.
    checked: u64,
    /// The owner's number at which a new leader's grant has passed its check; at first zero.
    regained: u64,
    /// No leader gives the lock to another owner before this reading of the monotonic clock.
    safe_until: Duration,
}

impl Grant {
    fn is_safe(&self, now: Duration) -> bool {
        now < self.safe_until || Bug::StaleLocksClaimed.is_injected()
    }
}

/// A leader's word on some locks.
#[derive(Debug, PartialEq, Eq)]
enum Confirmed {
    All,
    /// The leader has not answered.
    Unknown,
    /// Another owner may have had this lock.
    Lost(Bytes),
}

impl Owner {
    fn claimed_locks(&self, now: Duration) -> Option<pb::ClaimedLocks> {
        let state = self.state.lock();
        let claimed = state.grants.iter().filter(|(_, grant)| grant.is_safe(now));
        let keys = Vec::from_iter(claimed.map(|(key, _)| key.clone()));
        (!keys.is_empty()).then(|| pb::ClaimedLocks { owner_id: self.id.to_bytes(), keys })
    }
}

impl KvClient {
    /// The advisory locks that a new leader has to wait for. A grant that is on its way here does
    /// not count afterwards, unless the present leader confirms it.
    pub fn report_advisory_locks(&self) -> Vec<pb::ClaimedLocks> {
        self.lock_owners.reports.fetch_add(1, Ordering::SeqCst);
        let now = self.clock().monotonic();
        self.lock_owners.all().iter().filter_map(|owner| owner.claimed_locks(now)).collect()
    }
}

impl Locks {
    /// Takes an advisory lock, or a stronger mode of it.
    ///
    /// # Errors
    /// As for [`Self::lock`].
    pub async fn lock_advisory(&self, key: &Bytes, wanted: &Wanted) -> SqlResult<()> {
        let keys = std::slice::from_ref(key);
        let clock = self.kv.clock();
        let reports = || self.kv.lock_owners.reports.load(Ordering::SeqCst);
        loop {
            let reports_before = reports();
            let began = clock.monotonic();
            let held = self.owner.state.lock().held.get(key).copied();
            let weaker = held.filter(|held| *held < wanted.strength);
            let sent_at = self.lock(keys, wanted).await?.sent_at.max(began);
            let grant = {
                let mut state = self.owner.state.lock();
                if state.grants.contains_key(key) {
                    // A new leader may have ended its grace with the weaker mode.
                    let weaker = weaker.filter(|_| reports() != reports_before);
                    let Some((held, weaker)) = state.held.get_mut(key).zip(weaker) else {
                        return Ok(());
                    };
                    *held = weaker;
                    continue;
                }
                let acquired = state.sequence;
                let safe_until = sent_at + ADVISORY_CLAIM_TIME;
                let grant = Grant { acquired, checked: acquired, regained: 0, safe_until };
                state.grants.insert(key.clone(), grant);
                grant
            };
            if reports() == reports_before && grant.is_safe(clock.monotonic()) {
                return Ok(());
            }
            // A new leader may have ended its grace without this lock, so it cannot be claimed.
            let unclaimable = Grant { safe_until: Duration::ZERO, ..grant };
            self.owner.state.lock().grants.insert(key.clone(), unclaimable);
            let asked = [(key.clone(), unclaimable)];
            let confirmed = self.confirm_some(&asked, (wanted.strength, false), &wanted.who).await;
            if confirmed == Confirmed::All && self.has_grant(&asked, key) {
                return Ok(());
            }
            self.release_keys(keys);
        }
    }

    /// Stops timing the advisory locks, which stay as ordinary row locks.
    pub(crate) fn forget_grants(&self) {
        self.owner.state.lock().grants.clear();
    }

    /// Whether a leader has granted an advisory lock that the owner has not released.
    pub fn is_granted(&self, key: &Bytes) -> bool {
        self.owner.state.lock().grants.contains_key(key)
    }

    /// The reading of the monotonic clock before which no other owner gets any of the advisory
    /// locks; `None` if there are none.
    pub fn safe_until(&self) -> Option<Duration> {
        self.owner.state.lock().grants.values().map(|grant| grant.safe_until).min()
    }

    /// Renews the advisory locks at their leader, or claims them from a new one. Returns one that
    /// another owner may have had in the meantime, and gives it up.
    pub async fn confirm(&self, who: &pb::LockOwner) -> Option<Bytes> {
        for _ in 0..CONFIRM_ATTEMPTS {
            match self.confirm_all(who).await {
                Confirmed::All => break,
                Confirmed::Unknown => {}
                Confirmed::Lost(key) => {
                    self.release_keys(std::slice::from_ref(&key));
                    return Some(key);
                }
            }
        }
        None
    }

    async fn confirm_all(&self, who: &pb::LockOwner) -> Confirmed {
        let mut confirmed = Confirmed::All;
        for strength in [LockStrength::Share, LockStrength::Update] {
            for may_claim in [true, false] {
                let now = self.kv.clock().monotonic();
                let grants = {
                    let state = self.owner.state.lock();
                    let is_meant = |(key, grant): &(&Bytes, &Grant)| {
                        state.held.get(*key) == Some(&strength) && grant.is_safe(now) == may_claim
                    };
                    let meant = state.grants.iter().filter(is_meant);
                    Vec::from_iter(meant.map(|(key, grant)| (key.clone(), *grant)))
                };
                if grants.is_empty() {
                    continue;
                }
                match self.confirm_some(&grants, (strength, may_claim), who).await {
                    Confirmed::All => {}
                    Confirmed::Unknown => confirmed = Confirmed::Unknown,
                    lost @ Confirmed::Lost(_) => return lost,
                }
            }
        }
        confirmed
    }

    /// The check that an advisory lock has been held without a break since the owner had this
    /// number, or since it was acquired (rule W7).
    pub fn held_throughout(&self, key: &Bytes, sequence: u64) -> pb::ReadCheck {
        let grant = self.owner.state.lock().grants.get(key).copied();
        let unbroken = grant.filter(|grant| grant.regained <= sequence);
        let since = unbroken.map(|grant| grant.checked.min(sequence.max(grant.acquired)));
        // No request has the number zero.
        self.held_since(key.clone(), since.unwrap_or(0))
    }

    async fn confirm_some(
        &self,
        grants: &[(Bytes, Grant)],
        (strength, may_claim): (LockStrength, bool),
        who: &pb::LockOwner,
    ) -> Confirmed {
        let wanted = Wanted {
            strength,
            wait: LockWait::NoWait,
            timeout: None,
            read_at: Timestamp::MAX,
            who: who.clone(),
            held_before: true,
            purpose: pb::LockPurpose::Rows,
        };
        let keys = Vec::from_iter(grants.iter().map(|(key, _)| key.clone()));
        let sent_at = self.kv.clock().monotonic();
        let Ok((groups, mut requests)) = self.requests(&keys, &wanted, (sent_at, false)).await
        else {
            return Confirmed::Unknown;
        };
        let mut sequence = 0;
        for request in &mut requests {
            if let range_request::Body::Lock(request) = &mut request.body {
                (request.keeps_only, sequence) = (!may_claim, request.sequence);
            }
        }
        let answers = self.kv.sender().round(requests, ATTEMPT_TIMEOUT).await;
        self.give_up_released(&keys);
        let mut confirmed = Confirmed::All;
        for (keys, answer) in groups.into_iter().zip(answers) {
            let lost =
                match answer {
                    Ok(range_response::Body::Lock(answer)) => {
                        self.check_grants(grants, (keys, &answer.held_since), (sequence, sent_at))
                    }
                    Err(Failure::Range(pb::RangeError {
                        kind: Some(Kind::Busy(busy)), ..
                    })) if self.has_grant(grants, &busy.key) => Some(busy.key),
                    _ => {
                        confirmed = Confirmed::Unknown;
                        None
                    }
                };
            if let Some(key) = lost {
                return Confirmed::Lost(key);
            }
        }
        confirmed
    }

    /// Whether the owner still has the lock on a key that it had among these sorted grants.
    fn has_grant(&self, asked: &[(Bytes, Grant)], key: &Bytes) -> bool {
        let place = asked.binary_search_by(|(asked, _)| asked.cmp(key));
        let held = self.owner.state.lock().grants.get(key).map(|grant| grant.acquired);
        place.is_ok_and(|place| held == Some(asked[place].1.acquired))
    }

    /// Checks a leader's answer when it arrives, and returns a lock that it has granted too late.
    fn check_grants(
        &self,
        asked: &[(Bytes, Grant)],
        (keys, held_since): (Vec<Bytes>, &[u64]),
        (sequence, sent_at): (u64, Duration),
    ) -> Option<Bytes> {
        let now = self.kv.clock().monotonic();
        for (place, key) in keys.into_iter().enumerate().filter(|at| self.has_grant(asked, &at.1)) {
            let mut state = self.owner.state.lock();
            let next = state.sequence + 1;
            let Some(grant) = state.grants.get_mut(&key) else { continue };
            let since = held_since.get(place).copied().unwrap_or(sequence);
            let is_regained = since > grant.checked;
            if is_regained && !grant.is_safe(now) {
                return Some(key);
            }
            grant.safe_until = sent_at + ADVISORY_CLAIM_TIME;
            grant.checked = grant.checked.max(since);
            if is_regained {
                grant.regained = next;
                state.sequence = next;
            }
        }
        None
    }
}
