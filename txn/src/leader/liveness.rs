//! The heartbeats of coordinators (rule P11), on the monotonic clock. One that has an epoch sends
//! only the notice that it ingests, and is not judged here.

use std::collections::HashMap;
use std::time::Duration;

use quorate_proto::TxnId;

use crate::before_epochs::TXN_TTL;
use crate::long_leases::lease;

/// Entries above which old ones are thrown away. A lost entry only restarts its time.
const ENTRIES_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy, Default)]
struct LastSign {
    last_seen: Duration,
    first_asked: Option<Duration>,
    is_ingesting: bool,
}

impl LastSign {
    fn latest(&self) -> Duration {
        self.last_seen.max(self.first_asked.unwrap_or_default())
    }
}

/// When each coordinator last sent a message, and when it was first looked up.
#[derive(Debug)]
pub struct CoordinatorLiveness {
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

    /// Records that a coordinator, which was just heard, sends the files of its reservations.
    pub fn note_ingesting(&mut self, id: TxnId) {
        self.signs.entry(id).and_modify(|sign| sign.is_ingesting = true);
    }

    /// Whether a coordinator has said so.
    pub fn is_ingesting(&self, id: TxnId) -> bool {
        self.signs.get(&id).is_some_and(|sign| sign.is_ingesting)
    }

    /// Records a look-up, and returns whether the coordinator is considered dead.
    pub fn expired(&mut self, id: TxnId, now: Duration) -> bool {
        self.make_room(now);
        let began = self.began;
        let sign =
            self.signs.entry(id).or_insert(LastSign { last_seen: began, ..LastSign::default() });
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
