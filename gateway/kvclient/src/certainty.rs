//! Gives a transaction a *certain* snapshot: one with an empty uncertainty window, which no writer
//! can make fail (rule R10 in docs/protocol.md).

use quorate_proto::Timestamp;
use quorate_syntax::locking::IsolationLevel;
use quorate_types::error::{SqlResult, SqlState};

use crate::clock_rounds::EarlierCommits;
use crate::costs::add_micros;
use crate::errors::check_own_clock;
use crate::txn::Txn;

impl Txn {
    /// Makes the snapshot of the statement that begins next certain, if it takes one.
    ///
    /// # Errors
    /// `57P03` if this node's clock is off.
    pub async fn prepare_certain_snapshot(&self) -> SqlResult<()> {
        let clock = self.kv.clock();
        let earlier = self.earlier_commits(clock.now().bound_after(clock.max_offset())).await;
        check_own_clock(clock)?;
        self.state.lock().deferred = Some(earlier.end);
        Ok(())
    }

    /// Whether the snapshot is uncertain, and the running statement could start again with another.
    pub fn may_become_certain(&self) -> bool {
        let state = self.state.lock();
        let times = self.snapshot.times.lock();
        let is_only_reader = state.isolation == IsolationLevel::ReadCommitted
            || times.statements == 0 && state.buffer.is_empty();
        is_only_reader && times.uncertain_upto > times.read_ts && !self.locks.is_borrowed()
    }

    /// Makes the snapshot of the running statement certain. Returns `false` if the statement has to
    /// start again for that, with [`Self::start_again_certain`].
    ///
    /// # Errors
    /// As for any read.
    pub async fn make_certain(&self) -> SqlResult<bool> {
        let end = match self.close_window().await {
            Ok(Some(end)) => end,
            Ok(None) => return Ok(true),
            // A schema change keeps the snapshot where it is, and the query may still finish there.
            Err(error) if error.sqlstate == SqlState::SERIALIZATION_FAILURE => return Ok(true),
            Err(error) => return Err(error),
        };
        check_own_clock(self.kv.clock())?;
        self.state.lock().deferred = Some(end);
        Ok(false)
    }

    /// The handle for another attempt at a query, after [`Self::prepare_certain_snapshot`] or a
    /// failed [`Self::make_certain`].
    #[must_use]
    pub fn start_again_certain(&self) -> Self {
        {
            let mut state = self.state.lock();
            state.begun &= state.isolation == IsolationLevel::ReadCommitted;
        }
        self.next_attempt()
    }

    /// Moves the snapshot above all earlier commits, and empties its window. If what was read does
    /// not allow that, returns a timestamp above those commits.
    pub(crate) async fn close_window(&self) -> SqlResult<Option<Timestamp>> {
        let (read_ts, window_end) = self.timestamps();
        if window_end <= read_ts {
            return Ok(None);
        }
        let EarlierCommits { end, are_local } = self.earlier_commits(window_end).await;
        // The snapshot was taken from the clock that has acknowledged them. A lock may have raised
        // the window since (rule R7).
        let has_them = are_local && self.snapshot.observed.floor() <= read_ts;
        // The copies on other nodes keep their window (rule R8).
        let has_open_copies = self.snapshot.times.lock().is_shared && end < window_end;
        if has_open_copies || !has_them && self.move_to(end, |_| end).await?.is_some() {
            return Ok(Some(end));
        }
        let mut times = self.snapshot.times.lock();
        if times.has_failed_read {
            return Ok(Some(end));
        }
        times.uncertain_upto = times.read_ts;
        Ok(None)
    }

    async fn earlier_commits(&self, window_end: Timestamp) -> EarlierCommits {
        let clock = self.kv.clock();
        let began = self.kv.clock().monotonic();
        let earlier = self.kv.earlier_commits(window_end).await;
        add_micros(&self.counters.clock_wait_us, clock.monotonic().saturating_sub(began));
        earlier
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use quorate_catalog::kv::KvTxn as _;

    use super::*;
    use crate::statement_info::StatementInfo;
    use crate::testing::TestClock;
    use crate::tests::{cluster_of, node_clock, write};

    async fn get(txn: &Txn, key: &'static str) -> Option<Bytes> {
        txn.get(vec![Bytes::from(key)]).await.unwrap().pop().flatten()
    }

    #[tokio::test]
    async fn a_query_keeps_its_reads_if_they_are_unchanged_and_otherwise_starts_again() {
        let physical = TestClock::new();
        let nodes = node_clock(physical.ahead(Duration::from_millis(100)));
        let (_, kv) = cluster_of(node_clock(physical), nodes);
        write(&kv, &["a", "b"], "1").await.unwrap();
        let begin = || Txn::begin(kv.clone(), true).statement(StatementInfo::default());
        let (unchanged, changed) = (begin(), begin());
        get(&unchanged, "a").await;
        get(&changed, "b").await;
        write(&kv, &["b"], "2").await.unwrap();

        assert!(unchanged.may_become_certain() && unchanged.make_certain().await.unwrap());
        assert!(changed.may_become_certain() && !changed.make_certain().await.unwrap());
        let again = changed.start_again_certain();
        write(&kv, &["a", "b"], "3").await.unwrap();
        for txn in [&unchanged, &again] {
            assert!(!txn.has_uncertainty());
            assert_eq!(get(txn, "b").await, Some(Bytes::from("2")));
        }
    }

    #[tokio::test]
    async fn a_later_statement_of_a_block_keeps_its_snapshot() {
        let (_, kv) = cluster_of(node_clock(TestClock::new()), node_clock(TestClock::new()));
        for (level, may) in
            [(IsolationLevel::RepeatableRead, false), (IsolationLevel::ReadCommitted, true)]
        {
            let first = Txn::begin_at(kv.clone(), true, level).statement(StatementInfo::default());
            assert_eq!(first.statement(StatementInfo::default()).may_become_certain(), may);
        }
    }
}
