//! [`Liveness`]: the state of a node that its rounds read and renew. `rounds` sends them.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::Epochs;
use quorate_txn::config::ROUND_INTERVAL;
use quorate_txn::liveness::Grantor;

use super::config::{BUSY_MAX, TICK};

/// What the rounds carry besides the short promises, and what they depend on.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    pub epochs: OnceLock<Arc<Epochs>>,
    /// Set while this node leads the meta range.
    pub grantor: Mutex<Option<Grantor>>,
    pub disk_hangs: AtomicBool,
    /// When the runtime that reads the control lane has last run its timer.
    ticked: Mutex<Option<Duration>>,
}

impl Liveness {
    pub fn note_tick(&self, now: Duration) {
        *self.ticked.lock() = Some(now);
    }

    /// Whether long tasks hold the runtime up. Beyond `BUSY_MAX` that is a failure.
    pub fn is_deaf(&self, now: Duration) -> bool {
        let is_late = |at: Duration| (at + TICK + ROUND_INTERVAL..at + BUSY_MAX).contains(&now);
        self.ticked.lock().is_some_and(is_late)
    }
}
