//! The timestamp of a read, and its window of uncertainty (rules R2 and R3).

use quorate_proto::Timestamp;

/// When a reader reads, and which events after that may have been before it in real time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// Events up to and including it are seen.
    pub read_ts: Timestamp,
    /// Events above `read_ts` up to and including it are uncertain (rule R2). Not below `read_ts`.
    pub upto: Timestamp,
    /// A reading of the leader's clock from after the reader began: what happened here at a later
    /// reading was not before it (rule R3).
    pub observed: Timestamp,
}

impl Window {
    /// The window of a reader for which nothing is uncertain.
    pub fn exactly(read_ts: Timestamp) -> Self {
        Self { read_ts, upto: read_ts, observed: Timestamp::MAX }
    }

    /// The window that a request specifies; an `observed` of 0 means no observation.
    pub fn asked(read_ts: u64, upto: u64, observed: u64) -> Self {
        let (read_ts, upto) = (Timestamp(read_ts), Timestamp(upto));
        Self { read_ts, upto, observed: Timestamp(observed) }
    }

    /// Whether an event may have been before the reader; `local` is what its leader's clock was.
    pub fn is_uncertain(&self, event: Timestamp, local: Timestamp) -> bool {
        self.read_ts < event && event <= self.upto && local <= self.observed
    }

    /// Whether a commit at `ts` or later may have to be seen.
    pub fn concerns(&self, ts: Timestamp, local: Timestamp) -> bool {
        ts <= self.read_ts || self.is_uncertain(ts, local)
    }
}
