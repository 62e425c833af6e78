//! The values that a statement over many rows has fetched ahead from counters (rule Q1).
//!
//! # Invariants
//! * A value is used only by the statement that has fetched it, soon afterwards, and only if the
//!   session has got no lock in between.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::KvClient;
use quorate_kvclient::draws::Values;
use quorate_kvclient::grants::Grants;
use quorate_planner::catalog::{ObjectId, SequenceDef};
use quorate_planner::error::SqlError;

use crate::config::{SEQUENCE_AHEAD_AFTER, SEQUENCE_AHEAD_LIFETIME, SEQUENCE_AHEAD_MAX};

/// When values were asked for.
#[derive(Clone, Copy)]
struct Moment {
    time: Duration,
    grants: u64,
}

/// The last values from one sequence.
struct Fetched {
    values: Values,
    asked: Moment,
    /// The values that were used since the last lock or pause.
    used: u32,
}

/// The values of a session's running statement.
#[derive(Default)]
pub(super) struct Ahead {
    grants: Arc<Grants>,
    fetched: Mutex<BTreeMap<ObjectId, Fetched>>,
    /// The calls that the session has made for values.
    pub calls: AtomicU64,
}

impl Ahead {
    pub fn new(grants: &Arc<Grants>) -> Self {
        Self { grants: grants.clone(), ..Self::default() }
    }

    /// Gives all values back.
    pub fn clear(&self) {
        let mut fetched = self.fetched.lock();
        // Unlike `clear`, this keeps the root of the tree.
        while fetched.pop_first().is_some() {}
    }

    fn now(&self, kv: &KvClient) -> Moment {
        Moment { time: kv.clock().monotonic(), grants: self.grants.count() }
    }

    /// A value that was fetched ahead, or else the number of values to fetch.
    fn take(&self, sequence: ObjectId, now: Moment) -> Result<i64, u32> {
        let mut all = self.fetched.lock();
        let Some(Fetched { values, asked, used }) = all.get_mut(&sequence) else { return Err(1) };
        let is_fresh = now.time.saturating_sub(asked.time) <= SEQUENCE_AHEAD_LIFETIME;
        if now.grants != asked.grants || !is_fresh {
            all.remove(&sequence);
            return Err(1);
        }
        *used = used.saturating_add(1);
        let count = if *used < SEQUENCE_AHEAD_AFTER { 1 } else { SEQUENCE_AHEAD_MAX.min(*used) };
        values.next().ok_or(count)
    }

    /// Returns the first of new values, and keeps the others.
    fn keep(&self, sequence: ObjectId, mut values: Values, asked: Moment) -> Option<i64> {
        let (first, mut all) = (values.next(), self.fetched.lock());
        let used = all.get(&sequence).map_or(0, |fetched| fetched.used);
        all.insert(sequence, Fetched { values, asked, used });
        first
    }

    /// The next value, if that needs no call.
    pub fn try_next(&self, kv: &Arc<KvClient>, def: &SequenceDef) -> Option<i64> {
        let now = self.now(kv);
        match self.take(def.id, now) {
            Ok(value) => Some(value),
            Err(count) => self.keep(def.id, kv.try_draw(def, count)?, now),
        }
    }

    /// The next value.
    pub async fn next(&self, kv: &Arc<KvClient>, def: &SequenceDef) -> Result<i64, SqlError> {
        let asked = self.now(kv);
        let count = match self.take(def.id, asked) {
            Ok(value) => return Ok(value),
            Err(count) => count,
        };
        self.calls.fetch_add(1, Ordering::Relaxed);
        let values = kv.draw(def, count).await?;
        // A slow call must not use up the lifetime of its values.
        let asked = Moment { time: kv.clock().monotonic(), ..asked };
        self.keep(def.id, values, asked).ok_or_else(|| def.exhausted())
    }
}
