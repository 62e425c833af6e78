//! Advances the read timestamp past an uncertain event, or past a row that changed before it was
//! locked. Earlier reads must be unchanged up to the new timestamp (rule R2 in docs/protocol.md).

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, range_request};
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_types::error::SqlError;

use super::costs::add_micros;
use super::errors::{self, Change, Stuck};
use super::reads::ReadSet;
use super::sender::{Failure, Outgoing};
use super::txn::Txn;
use crate::config::READ_REFRESH_RETRY_PAUSE;
use crate::runtime;

/// How often one statement may advance the read timestamp before it fails with `40001`.
const MOVES_MAX: usize = 64;

impl Txn {
    /// Waits until the clock is past everything that may have been committed so far. The snapshot
    /// of the first statement, taken afterwards, has no uncertainty (rule R2), so other
    /// transactions cannot make a read-only transaction fail.
    pub async fn defer(&self) {
        let clock = self.kv.clock();
        let all_before = clock.now().bound_after(clock.max_offset());
        let began = clock.monotonic();
        runtime::wait_until_passed(clock, all_before).await;
        add_micros(&self.counters.clock_wait_us, clock.monotonic().saturating_sub(began));
        self.state.lock().deferred = Some(all_before);
    }

    /// Keeps the read timestamp from moving, because the client receives it. Before that, the
    /// timestamp moves past its uncertainty window if the reads so far allow it.
    ///
    /// # Errors
    /// As for any read.
    pub(crate) async fn fix_snapshot(&self) -> Result<(), SqlError> {
        if !self.snapshot.times.lock().is_fixed {
            self.close_window().await?;
        }
        self.snapshot.times.lock().is_fixed = true;
        Ok(())
    }

    /// Declares that the client had sent the first statement by this reading of the physical clock.
    /// Only commits up to the maximum offset after it can precede the snapshot.
    pub fn was_asked_at(&self, asked: Timestamp) {
        let mut times = self.snapshot.times.lock();
        let end = asked.bound_after(self.kv.clock().max_offset());
        times.uncertain_upto = times.uncertain_upto.min(end.max(times.read_ts));
    }

    /// Whether a read may still meet an uncertain event.
    pub fn has_uncertainty(&self) -> bool {
        let times = self.snapshot.times.lock();
        times.uncertain_upto > times.read_ts
    }

    /// The handle for another attempt at the transaction's first statement, which has only read.
    /// Its snapshot has no uncertainty once the maximum clock offset has passed (rule R2).
    #[must_use]
    pub fn start_again(&self) -> Self {
        self.state.lock().begun = false;
        let again = self.next_attempt();
        again.was_asked_at(self.begun);
        again
    }

    /// Moves the read timestamp past an uncertain event. If that fails under READ COMMITTED, the
    /// statement may be restarted.
    pub(super) async fn refresh_to(&self, event: Timestamp, what: &Change) -> Result<(), SqlError> {
        // The read may have been sent before the snapshot became certain.
        if !self.has_uncertainty() {
            return Ok(());
        }
        let Some(stuck) = self.move_forward(event).await? else { return Ok(()) };
        {
            let mut times = self.snapshot.times.lock();
            if times.uncertain_upto <= times.read_ts {
                return Ok(());
            }
            times.has_failed_read = true;
        }
        let is_read_committed = self.isolation() == IsolationLevel::ReadCommitted;
        if is_read_committed && !self.current.given.load(Ordering::Relaxed) {
            self.forget_statement();
            self.current.overtaken.store(true, Ordering::Relaxed);
        }
        Err(errors::uncertain(&self.kv, what, &stuck))
    }

    /// Moves the read timestamp to the present, if everything read so far is unchanged. Returns
    /// whether it has moved.
    ///
    /// # Errors
    /// As for any read.
    pub async fn move_to_now(&self) -> Result<bool, SqlError> {
        Ok(self.move_forward(self.kv.clock().now()).await?.is_none())
    }

    /// A handle like [`Self::seeing_now`] whose snapshot has no uncertainty, so that concurrent
    /// writers cannot make a long read fail. It is ready after the maximum clock offset.
    pub async fn seeing_now_for_sure(&self) -> Self {
        let clock = self.kv.clock();
        let all_before = clock.now().bound_after(clock.max_offset());
        runtime::wait_until_passed(clock, all_before).await;
        let handle = self.seeing_now();
        handle.snapshot.has_seen(all_before);
        handle
    }

    /// Forgets the commit checks of the current statement, and returns the isolation level.
    fn forget_statement(&self) -> IsolationLevel {
        let mut state = self.state.lock();
        let before = state.locked_before;
        state.locked.truncate(before);
        state.isolation
    }

    /// Advances the read timestamp past an event if everything read so far is unchanged up to
    /// there, and otherwise returns the reason. The new timestamp is a reading of this node's clock
    /// (rule T1).
    pub(super) async fn move_forward(&self, event: Timestamp) -> Result<Option<Stuck>, SqlError> {
        self.move_to(event, std::convert::identity).await
    }

    /// Like [`Self::move_forward`], to a timestamp between the event and the clock's reading. Later
    /// changes of what was read do not matter.
    pub(super) async fn move_to(
        &self,
        event: Timestamp,
        choose: impl FnOnce(Timestamp) -> Timestamp,
    ) -> Result<Option<Stuck>, SqlError> {
        if self.locks.is_borrowed() && !self.takes_snapshot() {
            return Err(self.locks.refusal());
        }
        if self.snapshot.is_copy {
            return Ok(Some(Stuck::Shared));
        }
        if self.current.moves.fetch_add(1, Ordering::Relaxed) >= MOVES_MAX as u64 {
            return Ok(Some(Stuck::TooOften));
        }
        let clock = self.kv.clock();
        // The event may be ahead of this clock; once it is observed, the next reading is above it.
        // A clock that refuses it reports its own error.
        clock.observe(event).map_err(|e| errors::clock(&e))?;
        let new_ts = choose(clock.now());
        self.snapshot.check_right().await?;
        // Rule T4, also for a read timestamp that moved.
        add_micros(&self.counters.clock_wait_us, self.kv.commit_wait(new_ts).await);
        self.counters.moves.fetch_add(1, Ordering::Relaxed);
        loop {
            let (old_ts, known, checks) = {
                let times = self.snapshot.times.lock();
                if times.is_fixed && times.read_ts < event {
                    return Ok(Some(Stuck::Fixed));
                }
                (times.read_ts, times.count(), times.checks())
            };
            if old_ts >= event {
                // Another read of the same statement was faster.
                return Ok(None);
            }
            if let Some(change) = self.changed(checks, new_ts).await? {
                return Ok(Some(Stuck::Changed(change)));
            }
            let mut times = self.snapshot.times.lock();
            if times.read_ts != old_ts || times.count() != known || times.is_fixed {
                // Reads that finished in the meantime were not among the checks.
                continue;
            }
            times.read_ts = new_ts;
            // Events after the first choice of the timestamp cannot precede the transaction. The
            // window keeps its end, and its part above `new_ts` stays uncertain.
            times.uncertain_upto = times.uncertain_upto.max(new_ts);
            return Ok(None);
        }
    }

    /// A change, up to `upto`, to anything that was read; `None` if there is none.
    pub(super) async fn changed(
        &self,
        checks: Vec<pb::ReadCheck>,
        upto: Timestamp,
    ) -> Result<Option<Change>, SqlError> {
        let mut left = checks;
        let started = self.kv.clock().monotonic();
        while !left.is_empty() {
            let groups = self.kv.group_checks(left).await?;
            let request = |(key, checks): &(Bytes, Vec<pb::ReadCheck>)| Outgoing {
                key: key.clone(),
                body: range_request::Body::Check(pb::CheckRequest {
                    txn_id: self.id.to_bytes(),
                    upto: upto.0,
                    checks: checks.clone(),
                    pushed: self.pushed_beyond(upto),
                    purpose: pb::CheckPurpose::Read.into(),
                }),
            };
            self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
            let requests = groups.iter().map(request).collect();
            let answers = self.kv.sender().round(requests, ATTEMPT_TIMEOUT).await;
            left = Vec::new();
            for ((_, checks), answer) in groups.into_iter().zip(answers) {
                match answer {
                    Ok(_) => {}
                    Err(Failure::Range(pb::RangeError {
                        kind: Some(Kind::Conflict(pb::Conflict { key, writer, .. })),
                        ..
                    })) => return Ok(Some(Change { key, writer })),
                    Err(Failure::Range(pb::RangeError {
                        kind: Some(Kind::Locked(locked)),
                        ..
                    })) => {
                        self.get_past(&locked, upto).await?;
                        left.extend(checks);
                    }
                    Err(e) if e.curable() => left.extend(checks),
                    Err(e) => return Err(self.kv.read_error(e)),
                }
            }
            if !left.is_empty() {
                self.check_timeout(started, "checking earlier reads")?;
                runtime::pause(READ_REFRESH_RETRY_PAUSE).await;
            }
        }
        Ok(None)
    }

    /// Handles a row that changed between the statement's read and its lock, after a wait of
    /// `waited`. The statement has returned nothing yet and must be restarted at a later timestamp.
    /// The reads of earlier statements must be unchanged up to then, except under READ COMMITTED.
    pub(super) async fn overtaken(
        &self,
        newest: Timestamp,
        row: &Change,
        waited: Duration,
    ) -> Result<(), SqlError> {
        let failed = |stuck: Option<&Stuck>| Err(errors::overtaken(&self.kv, row, waited, stuck));
        if self.current.given.load(Ordering::Relaxed) {
            return failed(None);
        }
        let isolation = self.forget_statement();
        // The next attempt must see the change, whatever the writer's clock was.
        self.kv.clock().observe(newest).map_err(|e| errors::clock(&e))?;
        if isolation != IsolationLevel::ReadCommitted {
            {
                let mut times = self.snapshot.times.lock();
                times.reads = ReadSet::default();
                times.changed.clear();
            }
            if let Some(stuck) = self.move_forward(newest).await? {
                return failed(Some(&stuck));
            }
        }
        self.current.overtaken.store(true, Ordering::Relaxed);
        failed(None)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use quorate_catalog::kv::KvTxn as _;
    use quorate_syntax::locking::IsolationLevel;

    use crate::Txn;
    use crate::statement_info::StatementInfo;
    use crate::testing::TestClock;
    use crate::tests::{cluster_of, node_clock, write};

    #[tokio::test]
    async fn a_fixed_snapshot_sees_earlier_commits_and_no_later_one() {
        let physical = TestClock::new();
        let nodes = node_clock(physical.ahead(Duration::from_millis(100)));
        let (_, kv) = cluster_of(node_clock(physical), nodes);
        write(&kv, &["a"], "1").await.unwrap();
        let txn = Txn::begin(kv.clone(), true).statement(StatementInfo::default());
        txn.fix_snapshot().await.unwrap();
        let fixed = txn.read_ts();
        write(&kv, &["a"], "2").await.unwrap();
        assert!(!txn.move_to_now().await.unwrap());
        assert_eq!(txn.get(vec![Bytes::from("a")]).await.unwrap(), [Some(Bytes::from("1"))]);
        assert_eq!(txn.read_ts(), fixed);
    }

    /// Both a deferred and an ordinary transaction see what a node with a fast clock committed
    /// earlier. Later commits make the ordinary one advance or fail, and do not affect the deferred
    /// one.
    #[tokio::test]
    async fn a_deferred_transaction_is_sure_of_its_snapshot() {
        let physical = TestClock::new();
        let nodes = node_clock(physical.ahead(Duration::from_millis(100)));
        let (_, kv) = cluster_of(node_clock(physical), nodes);
        write(&kv, &["a", "b"], "1").await.unwrap();
        let begin = || Txn::begin_at(kv.clone(), true, IsolationLevel::Serializable);
        let (deferred, other) = (begin(), begin());
        deferred.defer().await;
        let (deferred, other) = (
            deferred.statement(StatementInfo::default()),
            other.statement(StatementInfo::default()),
        );
        let began = (deferred.read_ts(), other.read_ts());
        write(&kv, &["a", "b"], "2").await.unwrap();
        let get = async |txn: &Txn, key: &'static str| {
            txn.get(vec![Bytes::from(key)]).await.unwrap().pop().flatten()
        };
        for key in ["a", "b"] {
            assert_eq!(get(&deferred, key).await, Some(Bytes::from("1")), "{key}");
        }
        assert_eq!(deferred.read_ts(), began.0);
        assert_eq!(get(&other, "a").await, Some(Bytes::from("2")));
        assert!(other.read_ts() > began.1);
        assert!(deferred.costs().clock_wait >= kv.clock().max_offset());
    }
}
