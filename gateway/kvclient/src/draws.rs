//! Takes values from the counters of sequences (rule Q1).
//!
//! # Invariants
//! * A gateway has at most one call in flight for a sequence. A session shares only a call that is
//!   sent after it has asked.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::{SequenceDef, SequenceState};
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_types::error::{SqlError, SqlResult};
use tokio::sync::oneshot;

use super::sender::{Failure, Outgoing};
use super::{KvClient, errors};
use crate::config::{READ_RETRY_PAUSE, READ_TIMEOUT};
use crate::runtime;

/// A request that waits for the next call.
struct Waiter {
    rules: pb::SequenceRules,
    count: u32,
    answer: oneshot::Sender<SqlResult<pb::DrawResponse>>,
}

/// The requests for a sequence whose calls a task is making.
#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiter>,
    /// The ticket of a draw, and how many of its last values were not used.
    unused: (u64, u32),
}

/// The queues by the keys of their sequences.
#[derive(Default)]
pub(crate) struct Draws(Mutex<BTreeMap<Bytes, Queue>>);

/// Values that a statement has drawn. Those that it does not use are offered back.
pub struct Values {
    kv: Arc<KvClient>,
    key: Bytes,
    rules: pb::SequenceRules,
    drawn: pb::DrawResponse,
}

impl Iterator for Values {
    type Item = i64;

    fn next(&mut self) -> Option<i64> {
        self.drawn.count = self.drawn.count.checked_sub(1)?;
        let next = self.drawn.first.wrapping_add(self.rules.increment);
        Some(std::mem::replace(&mut self.drawn.first, next))
    }
}

impl Drop for Values {
    fn drop(&mut self) {
        let unused @ (ticket, count) = (self.drawn.ticket, self.drawn.count);
        if ticket != 0 && count > 0 {
            self.kv.enqueue(&self.key, |queue| queue.unused = unused);
        }
    }
}

impl KvClient {
    /// Up to `count` values, if this node leads the sequence's range and has some reserved.
    pub fn try_draw(self: &Arc<Self>, def: &SequenceDef, count: u32) -> Option<Values> {
        let (key, rules) = (def.key(), def.rules());
        let local = self.sender().local_range(&key)?;
        if self.draws.0.lock().contains_key(&key) {
            return None;
        }
        let request =
            pb::DrawRequest { key: key.clone(), rules: Some(rules), count, ..Default::default() };
        match local.answer(&range_request::Body::Draw(request))? {
            range_response::Body::Draw(drawn) if drawn.count > 0 => {
                Some(Values { kv: self.clone(), key, rules, drawn })
            }
            _ => None,
        }
    }

    /// At least one value, and up to `count`.
    ///
    /// # Errors
    /// `2200H` past the last value; `57P03` if the range does not answer.
    pub async fn draw(self: &Arc<Self>, def: &SequenceDef, count: u32) -> SqlResult<Values> {
        match self.ask_counter(def, count).await? {
            drawn if drawn.count == 0 => Err(def.exhausted()),
            drawn => Ok(Values { kv: self.clone(), key: def.key(), rules: def.rules(), drawn }),
        }
    }

    /// The position of a sequence's counter.
    ///
    /// # Errors
    /// `57P03` if the range does not answer.
    pub async fn counter_position(self: &Arc<Self>, def: &SequenceDef) -> SqlResult<SequenceState> {
        let pb::DrawResponse { last, called, .. } = self.ask_counter(def, 0).await?;
        Ok(SequenceState { last, called })
    }

    async fn ask_counter(
        self: &Arc<Self>,
        def: &SequenceDef,
        count: u32,
    ) -> SqlResult<pb::DrawResponse> {
        let (answer, answered) = oneshot::channel();
        let waiter = Waiter { rules: def.rules(), count, answer };
        self.enqueue(&def.key(), |queue| queue.waiting.push_back(waiter));
        answered.await.unwrap_or_else(|_| Err(SqlError::internal("a sequence's task has ended")))
    }

    fn enqueue(self: &Arc<Self>, key: &Bytes, add: impl FnOnce(&mut Queue)) {
        let mut queues = self.draws.0.lock();
        let is_served = queues.contains_key(key);
        add(queues.entry(key.clone()).or_default());
        drop(queues);
        if !is_served {
            let (kv, key) = (self.clone(), key.clone());
            runtime::spawn_if_running(async move { kv.serve_queue(&key).await });
        }
    }

    /// The next call for a sequence with its waiters; `None` ends its queue.
    fn next_call(&self, key: &Bytes) -> Option<(pb::DrawRequest, Vec<Waiter>)> {
        let mut queues = self.draws.0.lock();
        let queue = queues.get_mut(key)?;
        let (unused_ticket, unused_count) = std::mem::take(&mut queue.unused);
        let rules = queue.waiting.front().map(|waiter| waiter.rules);
        if rules.is_none() && unused_count == 0 {
            return queues.remove(key).and(None);
        }
        let sharing = queue.waiting.iter().take_while(|waiter| Some(waiter.rules) == rules).count();
        let waiters = Vec::from_iter(queue.waiting.drain(..sharing));
        let count = waiters.iter().fold(0, |count, waiter| waiter.count.saturating_add(count));
        let key = key.clone();
        Some((pb::DrawRequest { key, rules, count, unused_ticket, unused_count }, waiters))
    }

    async fn serve_queue(self: &Arc<Self>, key: &Bytes) {
        while let Some((request, waiters)) = self.next_call(key) {
            let mut rest = match self.call_counter(request).await {
                Ok(drawn) => drawn,
                Err(error) => {
                    waiters
                        .into_iter()
                        .for_each(|waiter| drop(waiter.answer.send(Err(error.clone()))));
                    continue;
                }
            };
            let is_exhausted = rest.count == 0;
            for waiter in waiters {
                let count = waiter.count.min(rest.count);
                if count == 0 && waiter.count > 0 && !is_exhausted {
                    self.enqueue(key, |queue| queue.waiting.push_front(waiter));
                    continue;
                }
                // Only the last values of a draw can be given back.
                let ticket = if count == rest.count { rest.ticket } else { 0 };
                drop(waiter.answer.send(Ok(pb::DrawResponse { count, ticket, ..rest })));
                let steps = i64::from(count).wrapping_mul(waiter.rules.increment);
                (rest.first, rest.count) = (rest.first.wrapping_add(steps), rest.count - count);
            }
        }
    }

    /// A repeated request only leaves a gap.
    async fn call_counter(
        self: &Arc<Self>,
        request: pb::DrawRequest,
    ) -> SqlResult<pb::DrawResponse> {
        let started = self.clock().monotonic();
        let request =
            Outgoing { key: request.key.clone(), body: range_request::Body::Draw(request) };
        loop {
            let answer = self.sender().round(vec![request.clone()], ATTEMPT_TIMEOUT).await.pop();
            let waited = self.clock().monotonic().saturating_sub(started);
            match answer {
                Some(Ok(range_response::Body::Draw(drawn))) => return Ok(drawn),
                Some(Ok(_)) | None => {
                    return Err(SqlError::internal("a draw was answered wrongly"));
                }
                Some(Err(Failure::Range(pb::RangeError {
                    kind: Some(Kind::Locked(lock)),
                    ..
                }))) => {
                    self.clear_lock(&lock).await?;
                }
                Some(Err(failure)) if failure.curable() && waited < READ_TIMEOUT => {
                    if let Some(silent) = self.sender().health.missing_majority(waited) {
                        return Err(errors::no_majority(&silent, "drawing from a sequence"));
                    }
                    runtime::pause(READ_RETRY_PAUSE).await;
                }
                Some(Err(failure)) => return Err(self.read_error(failure)),
            }
        }
    }
}
