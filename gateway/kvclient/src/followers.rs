//! Follower reads (rule R6). A timestamp that the leader has closed needs no lease, so this node's
//! replica can serve sufficiently old reads. On any failure the read goes to the leader as usual.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_request::Body as Ask;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{ATTEMPT_TIMEOUT, FOLLOWER_READ_AGE};
use quorate_types::error::SqlError;

use super::KvClient;
use super::ranges::Route;
use super::sender::{Failure, Outgoing, addressed};
use super::txn::Txn;
use crate::config::{FOLLOWER_TIMEOUT, SLOW_FOLLOWER_TTL};

/// The most ranges for which state is kept.
const REMEMBERED_MAX: usize = 10_000;

/// This gateway's state for follower reads.
#[derive(Debug)]
pub struct Followers {
    /// The closed timestamp of each range, as reported by a leader. It stays valid across leader
    /// changes.
    closed: Mutex<BTreeMap<u64, pb::Closed>>,
    /// Until when a node is avoided for a range, because it lags as a follower or cannot close a
    /// timestamp as the leader.
    slow_until: Mutex<BTreeMap<(u64, NodeId), Duration>>,
    /// The minimum age of a timestamp for a follower read, in milliseconds.
    age_ms: AtomicU64,
}

impl Default for Followers {
    fn default() -> Self {
        let followers = Self {
            closed: Mutex::default(),
            slow_until: Mutex::default(),
            age_ms: AtomicU64::new(0),
        };
        followers.ask_for(FOLLOWER_READ_AGE);
        followers
    }
}

impl Followers {
    /// Sets the minimum age for follower reads. Correctness does not depend on it, because the
    /// closed timestamp is always obtained from the leader first.
    pub fn ask_for(&self, age: Duration) {
        let ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        self.age_ms.store(ms, Ordering::Relaxed);
    }

    fn may_know(&self, timestamp: Timestamp, clock: &NodeClock) -> bool {
        let age = Duration::from_millis(self.age_ms.load(Ordering::Relaxed));
        timestamp <= clock.last().bound_before(age)
    }

    /// Whether a node may be asked about a range again.
    fn may_answer(&self, range: u64, node: NodeId, now: Duration) -> bool {
        let mut slow = self.slow_until.lock();
        match slow.get(&(range, node)) {
            Some(until) if now < *until => false,
            Some(_) => {
                slow.remove(&(range, node));
                true
            }
            None => true,
        }
    }

    /// Avoids a node that did not answer in time.
    fn avoid(&self, range: u64, node: NodeId, until: Duration) {
        let mut slow = self.slow_until.lock();
        if slow.len() >= REMEMBERED_MAX {
            slow.clear();
        }
        slow.insert((range, node), until);
    }

    fn closed(&self, range: u64, ts: Timestamp) -> Option<pb::Closed> {
        self.closed.lock().get(&range).copied().filter(|closed| ts.0 <= closed.ts)
    }

    /// Records a closed timestamp, keeping the later of two.
    fn note(&self, range: u64, closed: pb::Closed) {
        let mut known = self.closed.lock();
        if known.len() >= REMEMBERED_MAX {
            known.clear();
        }
        let newest = known.entry(range).or_insert(closed);
        if newest.ts < closed.ts {
            *newest = closed;
        }
    }
}

impl KvClient {
    /// Picks the node for a follower read: this one if it has a replica, or else a responsive one
    /// while the leader is unresponsive.
    fn follower(&self, route: &Route) -> Option<NodeId> {
        let range = &route.range;
        let (leader, this_node) =
            (NodeId(route.leader_node_id), self.sender.connector().this_node());
        if this_node == Some(leader) {
            return None;
        }
        let now = self.clock().monotonic();
        let may = |node: &NodeId| {
            *node != leader && self.followers.may_answer(range.range_id, *node, now)
        };
        let mut others = range.replicas.iter().map(|r| NodeId(r.node_id)).filter(may);
        match others.clone().find(|node| this_node == Some(*node)) {
            Some(local) => Some(local),
            None if self.sender.health.is_suspect(leader) => {
                others.find(|node| !self.sender.health.is_suspect(*node))
            }
            None => None,
        }
    }

    /// Returns a closed timestamp of the range at or after `ts`, and whether the leader had to be
    /// asked.
    async fn closed(&self, route: &Route, ts: Timestamp) -> (Option<pb::Closed>, bool) {
        let range = route.range.range_id;
        let known = self.followers.closed(range, ts);
        let (leader, now) = (NodeId(route.leader_node_id), self.clock().monotonic());
        if known.is_some()
            || leader.0 == 0
            || self.sender.health.is_suspect(leader)
            || !self.followers.may_answer(range, leader, now)
        {
            return (known, false);
        }
        // Address exactly this range: another one may hold the key by now.
        let ask = Ask::CloseTimestamp(pb::CloseTimestampRequest { ts: ts.0 });
        let asked = vec![addressed(route, ask)];
        let reply = self.sender.try_call(leader, asked, None, FOLLOWER_TIMEOUT).await;
        if let Ok(pb::Reply { responses, .. }) = reply
            && let Some(Answer::CloseTimestamp(answer)) = responses.into_iter().find_map(|r| r.body)
            && let Some(closed) = answer.closed
        {
            self.followers.note(range, closed);
        }
        let closed = self.followers.closed(range, ts);
        if closed.is_none() {
            self.followers.avoid(range, leader, self.clock().monotonic() + SLOW_FOLLOWER_TTL);
        }
        (closed, true)
    }

    /// Tries a follower read. Returns the answer, if any, and whether the leader had to be asked
    /// for its closed timestamp.
    async fn by_follower(&self, request: &Outgoing, ts: Timestamp) -> (Option<Answer>, bool) {
        let Ok(route) = self.sender.route(&request.key).await else { return (None, false) };
        let Some(node) = self.follower(&route) else { return (None, false) };
        match self.closed(&route, ts).await {
            (Some(closed), asked) => {
                (self.ask_follower(node, &route, request, closed).await, asked)
            }
            (None, asked) => (None, asked),
        }
    }

    async fn ask_follower(
        &self,
        node: NodeId,
        route: &Route,
        request: &Outgoing,
        closed: pb::Closed,
    ) -> Option<Answer> {
        let mut body = request.body.clone();
        match &mut body {
            Ask::Read(read) => read.closed = Some(closed),
            Ask::Scan(scan) => scan.closed = Some(closed),
            _ => return None,
        }
        let asked = vec![addressed(route, body)];
        // If the leader is unresponsive, no other node would answer sooner.
        let timeout = match self.sender.health.is_suspect(NodeId(route.leader_node_id)) {
            true => ATTEMPT_TIMEOUT,
            false => FOLLOWER_TIMEOUT,
        };
        let reply = self.sender.try_call(node, asked, None, timeout).await;
        let answer = reply.ok().and_then(|reply| reply.responses.into_iter().next()?.body);
        match answer {
            Some(answer @ (Answer::Read(_) | Answer::Scan(_))) => return Some(answer),
            Some(Answer::Error(error)) if !matches!(error.kind, Some(Kind::Unavailable(_))) => {
                tracing::debug!(%node, why = error.message, "a follower did not answer a read");
            }
            _ => {
                let range = route.range.range_id;
                let until = self.clock().monotonic() + SLOW_FOLLOWER_TTL;
                self.followers.avoid(range, node, until);
                tracing::debug!(%node, range, "a follower lags behind");
            }
        }
        None
    }
}

impl Txn {
    /// Reads at followers where they can answer, and in one round at leaders.
    ///
    /// # Errors
    /// `72000` for a timestamp outside a table's window, `40001` if the clock was off since the
    /// transaction began. Errors of ranges are returned in the answers.
    pub(super) async fn read_round(
        &self,
        requests: Vec<Outgoing>,
    ) -> Result<Vec<Result<Answer, Failure>>, SqlError> {
        self.check_clock()?;
        let answers = self.answers(requests).await?;
        // A request may have been in flight for a long time.
        self.check_clock()?;
        Ok(answers)
    }

    async fn answers(
        &self,
        requests: Vec<Outgoing>,
    ) -> Result<Vec<Result<Answer, Failure>>, SqlError> {
        let Self { kv, snapshot, counters, .. } = self;
        counters.ranges.fetch_add(requests.len() as u64, Ordering::Relaxed);
        let observed = Some(&snapshot.observed);
        let by_leaders = |requests| {
            counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
            kv.sender().round_of(observed, requests, ATTEMPT_TIMEOUT)
        };
        let Some(past) = snapshot.past else { return Ok(by_leaders(requests).await) };
        self.check_past(requests.iter().map(key_read), past).await?;
        if !kv.followers.may_know(past.timestamp, kv.clock()) {
            return Ok(by_leaders(requests).await);
        }
        let asked = requests.iter().map(|request| kv.by_follower(request, past.timestamp));
        let (answers, asked): (Vec<_>, Vec<_>) =
            futures::future::join_all(asked).await.into_iter().unzip();
        let found = answers.iter().flatten().count() as u64;
        counters.follower_reads.fetch_add(found, Ordering::Relaxed);
        let rounds = u64::from(found > 0) + u64::from(asked.contains(&true));
        counters.rpc_rounds.fetch_add(rounds, Ordering::Relaxed);
        let mut answers: Vec<Option<Result<Answer, Failure>>> =
            answers.into_iter().map(|answer| answer.map(Ok)).collect();
        let left = requests.into_iter().zip(&answers).filter(|(_, answer)| answer.is_none());
        let left: Vec<Outgoing> = left.map(|(request, _)| request).collect();
        if !left.is_empty() {
            let round = by_leaders(left).await;
            let open = answers.iter_mut().filter(|answer| answer.is_none());
            open.zip(round).for_each(|(open, answer)| *open = Some(answer));
        }
        let lost = || Err(Failure::Lost { sent: true, why: String::from("no answer") });
        Ok(answers.into_iter().map(|answer| answer.unwrap_or_else(lost)).collect())
    }
}

/// A key that the request reads. The routing key may belong to another table, because it is the
/// start of a range.
fn key_read(request: &Outgoing) -> &[u8] {
    match &request.body {
        Ask::Read(read) => read.keys.first().unwrap_or(&request.key),
        Ask::Scan(scan) => &scan.start,
        _ => &request.key,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_window_of_the_table_that_is_read_counts() {
        let scan =
            pb::ScanRequest { start: Bytes::from("b1"), reverse: true, ..Default::default() };
        let request = Outgoing { key: Bytes::from("a7"), body: Ask::Scan(scan) };
        assert_eq!(key_read(&request), b"b1");
        let read = pb::ReadRequest { keys: vec![Bytes::from("b2")], ..Default::default() };
        let request = Outgoing { key: Bytes::from("a7"), body: Ask::Read(read) };
        assert_eq!(key_read(&request), b"b2");
    }

    #[test]
    fn followers_that_lag_are_left_alone_for_a_while() {
        let (followers, secs) = (Followers::default(), Duration::from_secs);
        let (one, other) = (NodeId(1), NodeId(2));
        assert!(followers.may_answer(1, one, secs(0)));
        followers.avoid(1, one, secs(5));
        assert!(!followers.may_answer(1, one, secs(4)));
        assert!(followers.may_answer(2, one, secs(4)) && followers.may_answer(1, other, secs(4)));
        assert!(followers.may_answer(1, one, secs(5)) && followers.may_answer(1, one, secs(4)));
    }

    #[test]
    fn a_closed_moment_serves_what_is_not_later() {
        let followers = Followers::default();
        followers.note(1, pb::Closed { ts: 10, index: 3 });
        followers.note(1, pb::Closed { ts: 8, index: 2 });
        let closed = |ts| followers.closed(1, Timestamp(ts)).map(|closed| closed.index);
        assert_eq!((closed(9), closed(10), closed(11)), (Some(3), Some(3), None));
        assert_eq!(followers.closed(2, Timestamp(1)), None);
    }
}
