//! The part of a transaction that its commit needs.

use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::{NodeEpoch, Timestamp, TxnId, pb};

use super::buffer::SpilledWrites;
use super::costs::Counters;
use super::large::Parents;
use super::snapshot::ReadRight;
use super::tickets::Receipt;

/// A guard that is kept for as long as a copy of a commit may be admitted.
pub type Hold = Arc<dyn Send + Sync>;

/// The part of a transaction that its commit needs.
pub struct Intent {
    /// The transaction id.
    pub id: TxnId,
    /// The first written key.
    pub anchor: Bytes,
    /// The writes in memory, in key order.
    pub writes: Vec<pb::Write>,
    /// The earlier writes, if the buffer has spilled.
    pub spilled: Option<SpilledWrites>,
    /// The approximate size of all writes and checks.
    pub bytes: usize,
    /// Keys locked but not written (rule P9).
    pub checks: Vec<pb::ReadCheck>,
    /// The referenced rows that were too many for `checks`.
    pub parents: Option<Box<Parents>>,
    /// The start of the commit (rule P6), if it was read earlier. It is not above the node's clock.
    pub start: Option<Timestamp>,
    /// The epoch in which its catalog was read, if it uses one. Otherwise any valid one will do.
    pub epoch: Option<NodeEpoch>,
    /// The owner id of the transaction's row locks, if it has any.
    pub lock_owner: Option<TxnId>,
    /// The writer, as shown in other sessions' errors.
    pub who: Option<pb::LockOwner>,
    /// How often the node's clock had been off when the transaction began. Its reads are only valid
    /// while that count is unchanged.
    pub times_off: u64,
    /// The counters that the commit adds its costs to.
    pub counters: Arc<Counters>,
    /// Dropped when no copy of the commit can be admitted any more.
    pub hold: Option<Hold>,
    /// The right that a commit in parts must still have when it has chosen its timestamp.
    pub right: Option<Arc<dyn ReadRight>>,
    /// For a forwarded statement: the id, anchor and start that replace those above (rule G4).
    pub receipt: Option<Box<Receipt>>,
}

/// Every lock stores the anchor, so the shortest written key takes the place of a long one.
pub(crate) fn short_anchor(first: Bytes, writes: &[pb::Write]) -> Bytes {
    const LONG_BYTES: usize = 256;
    if first.len() < LONG_BYTES {
        return first;
    }
    writes.iter().map(|write| &write.key).min_by_key(|key| key.len()).cloned().unwrap_or(first)
}

/// A written key needs no separate check, because its write is tested for conflicts. The test
/// starts at the key's first read or lock (rule P14), since the lock may have been lost in between.
/// The writes are in key order.
pub fn since_first_read(writes: &mut [pb::Write], checks: &mut Vec<pb::ReadCheck>) {
    checks.retain(|check| {
        let place = writes.binary_search_by(|write| write.key.cmp(&check.start));
        let Some(write) = place.ok().filter(|_| check.end.is_empty()).map(|at| &mut writes[at])
        else {
            return true;
        };
        absorb(write, check);
        // A write holds only one number, and not zero, which stands for a lock that was lost.
        check.held.as_ref().is_some_and(|held| held.sequence != u64::MAX)
    });
}

/// Makes a write fail unless its row has been locked since the request with this number (rule W7).
/// `u64::MAX` accepts any request.
pub(crate) fn require_lock(write: &mut pb::Write, sequence: u64) {
    write.is_held = true;
    if sequence != u64::MAX {
        write.held_since = sequence;
    }
}

/// Makes a write do the work of a check of its key.
pub(crate) fn absorb(write: &mut pb::Write, check: &pb::ReadCheck) {
    if let Some(held) = &check.held {
        require_lock(write, held.sequence);
    }
    write.read_at = match write.read_at {
        // The write itself did not read the key.
        0 => check.read_at,
        // The write decides whether the key exists.
        at if check.present => at,
        at => at.min(check.read_at),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_tested_from_the_first_read_of_its_key() {
        let write = |key: &'static str, read_at| pb::Write {
            key: Bytes::from(key),
            read_at,
            ..pb::Write::default()
        };
        let check = |start: &'static str, end: &'static str, read_at| pb::ReadCheck {
            present: false,
            held: None,
            start: Bytes::from(start),
            end: Bytes::from(end),
            read_at,
        };
        let mut writes = [write("a", 9), write("b", 0), write("c", 3)];
        let mut checks = vec![
            check("a", "", 7),
            check("a", "", 5),
            check("b", "", 4),
            check("a", "z", 1),
            check("q", "", 2),
        ];
        since_first_read(&mut writes, &mut checks);
        assert_eq!(writes.map(|write| write.read_at), [5, 4, 3]);
        assert_eq!(checks, [check("a", "z", 1), check("q", "", 2)]);
    }
}
