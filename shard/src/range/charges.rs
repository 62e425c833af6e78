//! The space that admitted writes are still going to need (rule S10). A resolve is never refused,
//! so the effect of a lock stays *charged* until the lock is gone.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_proto::RangeId;

use crate::disk::WRITTEN_TIMES;

/// A range, and the first key of a write there. An empty key stands for all parts of the range.
pub(super) type Place = (RangeId, Bytes);

#[derive(Debug, Default)]
struct Charge {
    bytes: u64,
    /// For the parts of an earlier leader. No request replaces it.
    inherited: u64,
    /// The requests for it that have not been answered.
    requests: usize,
}

/// The charges of this node's leaders.
#[derive(Debug, Default)]
pub(crate) struct Charges(Mutex<BTreeMap<Place, Charge>>);

impl Charges {
    pub fn total(&self) -> u64 {
        self.0.lock().values().map(|charge| charge.bytes + charge.inherited).sum()
    }

    pub(super) fn places(&self) -> Vec<Place> {
        self.0.lock().keys().cloned().collect()
    }

    /// Charges the parts that a new leader finds: their own bytes, and the range's, which they can
    /// replace at most.
    pub(super) fn inherit(&self, range: RangeId, part_bytes: u64, range_bytes: u64) {
        let mut charges = self.0.lock();
        let charge = charges.entry((range, Bytes::new())).or_default();
        charge.bytes = WRITTEN_TIMES * range_bytes;
        charge.inherited = WRITTEN_TIMES * part_bytes;
    }

    /// Charges a request. A retry replaces the charge of its first copy.
    pub(super) fn begin_request(&self, place: Place, bytes: u64) {
        let mut charges = self.0.lock();
        let charge = charges.entry(place).or_default();
        charge.bytes = bytes;
        charge.requests += 1;
    }

    pub(super) fn end_request(&self, place: Place) {
        self.0.lock().entry(place).and_modify(|charge| charge.requests -= 1);
    }

    /// Drops a charge, unless a request for it is under way.
    pub(super) fn release(&self, place: &Place) {
        let mut charges = self.0.lock();
        if charges.get(place).is_some_and(|charge| charge.requests == 0) {
            charges.remove(place);
        }
    }
}
