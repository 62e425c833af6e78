//! The transactions that clients prepare, and decide later (rules P17 to P20).
//!
//! * This module lists and decides them.
//! * `promise`: prepares one; `names`: their keys; `description`: their records.

pub(crate) mod description;
pub(crate) mod names;
mod promise;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::keys;
use quorate_txn::recovery::Recovery;
use quorate_txn::state::Verdict;
use quorate_types::error::{SqlError, SqlResult};

pub use self::description::Prepared;
use self::names::{all_anchors, anchor_of};
pub use self::names::{check_name, missing};
pub use self::promise::Preparation;
use crate::commit::Driver;
use crate::config::{PREPARED_POLL_MAX, PREPARED_POLL_MIN, PREPARED_RESOLVE_TIMEOUT, READ_TIMEOUT};
use crate::pages::clip;
use crate::sender::Outgoing;
use crate::{KvClient, errors, runtime};

/// The pause before the next look at a prepared transaction that is in the way.
pub(crate) fn poll_interval(waited: Duration) -> Duration {
    (waited / 8).clamp(PREPARED_POLL_MIN, PREPARED_POLL_MAX)
}

impl KvClient {
    /// Asks the ranges that hold some anchors.
    async fn list_anchors(
        &self,
        mut left: Span,
        only_counts: bool,
    ) -> SqlResult<pb::ListPreparedResponse> {
        let started = self.clock().monotonic();
        let mut all = pb::ListPreparedResponse::default();
        while !left.is_empty() {
            let route = self.sender().route(&left.start).await.map_err(|e| self.read_error(e))?;
            let Span { start, end } = clip(&left, &route.range);
            let list = pb::ListPreparedRequest { start, end: end.clone(), only_counts };
            let body = range_request::Body::ListPrepared(list);
            let request = Outgoing { key: left.start.clone(), body };
            match self.sender().round(vec![request], ATTEMPT_TIMEOUT).await.pop() {
                Some(Ok(range_response::Body::ListPrepared(some))) => {
                    all.count += some.count;
                    all.lock_bytes += some.lock_bytes;
                    all.txns.extend(some.txns);
                    left.start = end;
                }
                Some(Err(failure)) => {
                    let waited = self.clock().monotonic() - started;
                    if let Some(silent) = self.sender().health.missing_majority(waited) {
                        return Err(errors::no_majority(&silent, "listing prepared transactions"));
                    }
                    if !failure.curable() || waited > READ_TIMEOUT {
                        return Err(self.read_error(failure));
                    }
                    runtime::pause(poll_interval(waited)).await;
                }
                Some(Ok(_)) | None => {
                    return Err(SqlError::internal("a list was answered wrongly"));
                }
            }
        }
        Ok(all)
    }

    async fn prepared_in(&self, anchors: Span) -> SqlResult<Vec<Prepared>> {
        let listed = self.list_anchors(anchors, false).await?.txns.into_iter();
        let all = listed.map(Prepared::from_pb).collect::<Option<_>>();
        all.ok_or_else(|| SqlError::corrupt("the record of a prepared transaction is damaged"))
    }

    /// All prepared transactions, by name. The cluster must have their format.
    ///
    /// # Errors
    /// As for any read.
    pub async fn list_prepared(&self) -> SqlResult<Vec<Prepared>> {
        self.prepared_in(all_anchors()).await
    }

    /// The number of transactions that are prepared, or about to be.
    ///
    /// # Errors
    /// As for any read.
    pub async fn count_prepared(&self) -> SqlResult<u64> {
        Ok(self.list_anchors(all_anchors(), true).await?.count)
    }

    async fn prepared_at(&self, anchor: Bytes) -> SqlResult<Option<Prepared>> {
        let end = keys::next_key(&anchor);
        Ok(self.prepared_in(Span::new(anchor, end)).await?.pop())
    }

    /// The prepared transaction with a name.
    ///
    /// # Errors
    /// `42704` if there is none, and as for any read.
    pub async fn prepared_named(&self, name: &str) -> SqlResult<Prepared> {
        self.prepared_at(anchor_of(name)).await?.ok_or_else(|| missing(name))
    }

    /// Waits until a client has decided a prepared transaction.
    ///
    /// # Errors
    /// As for any read.
    pub async fn wait_for_prepared(&self, prepared: &Prepared) -> SqlResult<()> {
        let started = self.clock().monotonic();
        let is_same = |found: Prepared| found.txn.id == prepared.txn.id;
        while self.prepared_at(prepared.txn.anchor.clone()).await?.is_some_and(is_same) {
            runtime::pause(poll_interval(self.clock().monotonic() - started)).await;
        }
        Ok(())
    }

    /// Commits a prepared transaction, or rolls it back (rule P19).
    ///
    /// # Errors
    /// `42704` if another session has decided otherwise, `40003` if the outcome is not known.
    pub async fn finish_prepared(
        self: &Arc<Self>,
        prepared: Prepared,
        commits: bool,
    ) -> SqlResult<()> {
        let _waited_for = self.commits_waited_for.token();
        let Prepared { name, txn, .. } = prepared;
        let finish = pb::FinishRequest { txn: Some(txn.to_pb()), commits };
        let request =
            Outgoing { key: txn.anchor.clone(), body: range_request::Body::Finish(finish) };
        let first = self.sender().round(vec![request.clone()], ATTEMPT_TIMEOUT).await.pop();
        let is_repeated = !matches!(first, Some(Ok(_)));
        let answer = match first {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(_)) | None => self.sender().settle(request, READ_TIMEOUT).await,
        };
        let unknown = || {
            errors::unknown("no answer came in time from the range of its record")
                .with_hint("Run the statement again if pg_prepared_xacts lists the transaction.")
        };
        let Ok(range_response::Body::Finish(finished)) = answer else { return Err(unknown()) };
        let verdict = match finished.verdict.as_ref().map(Verdict::from_pb) {
            Some(verdict) if (verdict != Verdict::Aborted) == commits => verdict,
            // The record of the verdict is gone, and that verdict may have been ours.
            None if is_repeated => return Err(unknown()),
            Some(_) | None => return Err(missing(&name)),
        };
        // A lock that is not resolved yet would refuse the client's next `NOWAIT`.
        let resolving = Driver::new(self.clone(), Recovery::of_record(txn, finished.keys, verdict));
        let resolving = runtime::spawn_in_trace(self.left_over.track_future(resolving.finish()));
        runtime::within(PREPARED_RESOLVE_TIMEOUT, resolving).await;
        if let Verdict::Committed(ts) = verdict {
            self.commit_wait(ts).await;
        }
        Ok(())
    }
}
