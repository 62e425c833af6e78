//! The heartbeats of coordinators that have no epoch (rule P11), on the monotonic clock.

use std::collections::HashMap;
use std::time::Duration;

use quorate_proto::{TxnId, pb};

use super::{HEARTBEAT_INTERVAL, HINT_TIME, TXN_TTL};
use crate::long_leases::lease;
use crate::state::TxnMeta;
use crate::step::{Action, CallId, TimerId};

/// Entries above which old ones are thrown away. A lost entry only restarts its time.
const ENTRIES_MAX: usize = 10_000;

/// The timer of a coordinator's next heartbeat, if it sends any.
pub(crate) fn timer(txn: &TxnMeta, now: Duration) -> Option<Action> {
    let at = now + HEARTBEAT_INTERVAL;
    txn.epoch.is_none().then_some(Action::SetTimer { timer: TimerId::Heartbeat, at })
}

/// Sends a heartbeat, and plans the next one.
pub(crate) fn send(txn: &TxnMeta, call: CallId, now: Duration, out: &mut Vec<Action>) {
    let key = txn.anchor.clone();
    let body = pb::range_request::Body::Heartbeat(pb::HeartbeatRequest {
        txn_id: txn.id.to_bytes(),
        anchor: key.clone(),
        is_ingesting: false,
    });
    out.push(Action::Send { call, key, body });
    out.extend(timer(txn, now));
}

/// Whether a coordinator may look dead, so long after its first prepare (rule P10).
pub(crate) fn may_look_dead(txn: &TxnMeta, prepared_for: Duration) -> bool {
    txn.epoch.is_none() && prepared_for >= HINT_TIME
}

#[derive(Debug, Clone, Copy, Default)]
struct LastSign {
    last_seen: Duration,
    first_asked: Option<Duration>,
}

impl LastSign {
    fn latest(&self) -> Duration {
        self.last_seen.max(self.first_asked.unwrap_or_default())
    }
}

/// When each coordinator last sent a message, and when it was first looked up.
#[derive(Debug)]
pub(crate) struct CoordinatorLiveness {
    began: Duration,
    signs: HashMap<TxnId, LastSign>,
}

impl CoordinatorLiveness {
    /// Creates the tracker of a leader that began to lead at `began`.
    pub fn new(began: Duration) -> Self {
        Self { began, signs: HashMap::new() }
    }

    /// Records a message from the coordinator.
    pub fn touch(&mut self, id: TxnId, now: Duration) {
        self.make_room(now);
        let sign = self.signs.entry(id).or_default();
        sign.last_seen = sign.last_seen.max(now);
    }

    /// Records a look-up, and returns whether the coordinator is considered dead.
    pub fn expired(&mut self, id: TxnId, now: Duration) -> bool {
        self.make_room(now);
        let began = self.began;
        let sign = self.signs.entry(id).or_insert(LastSign { last_seen: began, first_asked: None });
        sign.first_asked.get_or_insert(now);
        now >= self.expires_at(id)
    }

    /// When the coordinator will be considered dead, as known now.
    pub fn expires_at(&self, id: TxnId) -> Duration {
        let latest = self.signs.get(&id).map(LastSign::latest).unwrap_or_default();
        latest.max(self.began) + lease(TXN_TTL)
    }

    /// Forgets a decided transaction.
    pub fn forget(&mut self, id: TxnId) {
        self.signs.remove(&id);
    }

    fn make_room(&mut self, now: Duration) {
        if self.signs.len() >= ENTRIES_MAX {
            self.signs.retain(|_, sign| sign.latest() + 5 * lease(TXN_TTL) > now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// P11: each of the three starts the time anew.
    #[test]
    fn expiry_counts_from_the_latest_of_three() {
        let id = TxnId(1);
        let mut liveness = CoordinatorLiveness::new(10 * SECOND);
        assert!(!liveness.expired(id, 11 * SECOND), "first asked at 11");
        assert!(!liveness.expired(id, 13 * SECOND - Duration::from_nanos(1)));
        assert!(liveness.expired(id, 13 * SECOND));
        liveness.touch(id, 13 * SECOND);
        assert!(!liveness.expired(id, 14 * SECOND), "heard at 13");
        assert!(liveness.expired(id, 15 * SECOND));
        let mut next = CoordinatorLiveness::new(15 * SECOND);
        assert!(!next.expired(id, 15 * SECOND), "began to lead at 15");
    }

    #[test]
    fn memory_stays_bounded_without_forgetting_the_living() {
        let mut liveness = CoordinatorLiveness::new(Duration::ZERO);
        for n in 0..ENTRIES_MAX {
            liveness.touch(TxnId(n as u128), Duration::ZERO);
        }
        liveness.touch(TxnId(u128::MAX), 60 * SECOND);
        assert_eq!(liveness.signs.len(), 1);
    }
}
