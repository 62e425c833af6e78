//! A sample of a node's recent statements with their keys, for `SHOW HOT RANGES`.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

/// One in this many statements is sampled. The number is prime, so that it does not pick the same
/// statement of every transaction.
const SAMPLE_EVERY: u64 = 61;
/// The number of newest samples that are kept.
const SAMPLES_MAX: usize = 1_024;
/// How long a sample counts.
const WINDOW: Duration = Duration::from_secs(60);
/// The most keys of a sample, and the most bytes of each.
const KEYS_MAX: (usize, usize) = (8, 128);

/// One execution of a statement.
#[derive(Debug, Clone)]
pub struct Sample {
    at: Duration,
    /// The statement's id in the statistics.
    pub statement: u64,
    /// Some keys that it has read or written.
    pub keys: Vec<Bytes>,
}

/// The samples of a node.
#[derive(Debug, Default)]
pub struct Samples {
    statements: AtomicU64,
    newest: Mutex<VecDeque<Sample>>,
}

impl Samples {
    /// Counts a statement, and returns whether to sample it.
    pub fn is_due(&self) -> bool {
        self.statements.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLE_EVERY)
    }

    /// Adds a sample.
    pub fn add(&self, at: Duration, statement: u64, keys: &[Bytes]) {
        let keys = keys.iter().step_by(keys.len().div_ceil(KEYS_MAX.0).max(1));
        let keys = keys.map(|key| Bytes::copy_from_slice(&key[..key.len().min(KEYS_MAX.1)]));
        let (sample, mut newest) =
            (Sample { at, statement, keys: keys.collect() }, self.newest.lock());
        if newest.len() == SAMPLES_MAX {
            newest.pop_front();
        }
        newest.push_back(sample);
    }

    /// The samples of the last minute.
    pub fn recent(&self, now: Duration) -> Vec<Sample> {
        self.newest.lock().iter().filter(|sample| sample.at + WINDOW >= now).cloned().collect()
    }
}
