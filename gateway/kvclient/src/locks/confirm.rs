//! Takes an owner's locks again after their leader may have lost them.

use bytes::Bytes;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::Timestamp;
use quorate_proto::pb::{self, range_error::Kind};

use super::{Locks, Wanted};
use crate::sender::Failure;

impl Locks {
    /// Reacquires the held locks, which a leader may have forgotten. Returns a key that another
    /// owner has taken in the meantime, if any.
    pub async fn confirm(&self, who: &pb::LockOwner) -> Option<Bytes> {
        let held = self.owner.state.lock().held.clone();
        for strength in [LockStrength::Share, LockStrength::Update] {
            let of_it = held.iter().filter(|(_, held)| **held == strength);
            let keys: Vec<Bytes> = of_it.map(|(key, _)| key.clone()).collect();
            let (who, read_at) = (who.clone(), Timestamp::MAX);
            let (wait, timeout) = (LockWait::NoWait, None);
            let wanted = Wanted {
                strength,
                wait,
                timeout,
                read_at,
                who,
                held_before: true,
                purpose: pb::LockPurpose::Rows,
            };
            // A leader that does not answer now is asked again soon.
            let now = self.kv.clock().monotonic();
            let answers = self.ask(&keys, &wanted, (now, false)).await.unwrap_or_default();
            // A lock released in the meantime may have been reacquired by this request.
            let (gone, sequence) = {
                let mut state = self.owner.state.lock();
                state.sequence += 1;
                let known = |key: &Bytes| state.held.contains_key(key) || state.asked.contains(key);
                let gone: Vec<Bytes> = keys.into_iter().filter(|key| !known(key)).collect();
                (gone, state.sequence)
            };
            self.give_up_before(sequence, gone.clone());
            for (_, answer) in answers {
                if let Err(Failure::Range(pb::RangeError { kind: Some(Kind::Busy(busy)), .. })) =
                    answer
                    && !gone.contains(&busy.key)
                {
                    return Some(busy.key);
                }
            }
        }
        None
    }
}
