//! Messages that no commit waits for, at their sender and at their receiver (rule S12).

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message as _;
use quorate_proto::{RangeId, pb};

/// Messages in their order.
#[derive(Default)]
pub(crate) struct Postponed {
    pub messages: Vec<pb::RaftMessage>,
    pub ranges: BTreeSet<u64>,
    pub bytes: usize,
}

impl Postponed {
    pub fn push(&mut self, message: pb::RaftMessage) {
        self.bytes += message.encoded_len();
        self.ranges.insert(message.range_id);
        self.messages.push(message);
    }
}

/// The spare appends that a worker has received.
#[derive(Default)]
pub(crate) struct SpareAppends {
    pub kept: Postponed,
    /// When the first of them arrived.
    pub since: Duration,
    /// The ranges that have got only spare appends in this pass. Their answers may wait too.
    pub unhurried: BTreeSet<RangeId>,
}
