//! Distinguishes a worker that is busy from one that hangs (rule L9). The node of the latter asks
//! for no promises, so others take its leaderships.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::config::{BUSY_MAX, HUNG_AFTER, time_for};

/// A reading of the monotonic clock that threads share.
#[derive(Debug, Default)]
pub(crate) struct Moment(AtomicU64);

impl Moment {
    pub fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Acquire))
    }

    pub fn set(&self, moment: Duration) {
        self.0.store(u64::try_from(moment.as_nanos()).unwrap_or(u64::MAX), Ordering::Release);
    }
}

/// What other threads know of a worker.
#[derive(Debug, Default)]
pub(crate) struct WatchedWorker {
    pass_began: Moment,
    /// Until then, the work under way explains the worker's silence.
    explained_until: Moment,
    /// Until then, the disk may be occupied with what the worker has written.
    writes_until: Moment,
    /// Until then, a sync that has ended shows that the disk is slow.
    slow_until: Moment,
    /// Whether the log has said that the worker hangs.
    is_reported: AtomicBool,
}

impl WatchedWorker {
    pub fn begin_pass(&self, now: Duration) {
        self.pass_began.set(now);
        self.explained_until.set(now + BUSY_MAX);
    }

    /// A sync that takes longer than it and the syncs before it explain is a failing disk, whose
    /// node should not lead. The engine writes the rows of an earlier sync once more.
    pub fn begin_sync(&self, now: Duration, bytes: u64) {
        self.writes_until.set(self.writes_until.get().max(now + time_for(bytes)));
        self.explained_until.set(self.explained_until.get().min(self.writes_until.get()));
    }

    pub fn end_sync(&self, now: Duration) {
        if self.is_stuck(now.saturating_sub(HUNG_AFTER / 2)) {
            // A peer's sync may wait behind others, and its watchdog notices the end late.
            let late = now - self.explained_until.get();
            self.slow_until.set(now + (4 * late).min(BUSY_MAX));
        }
        self.explained_until.set(self.pass_began.get() + BUSY_MAX);
    }

    pub fn end_pass(&self) {
        self.explained_until.set(Duration::ZERO);
    }

    /// Whether the worker is in a pass that its work no longer explains.
    pub fn is_stuck(&self, now: Duration) -> bool {
        let until = self.explained_until.get();
        !until.is_zero() && now >= until
    }

    /// Whether the worker has been stuck for so long that others lead its ranges.
    pub fn is_hung(&self, now: Duration) -> bool {
        self.is_stuck(now.saturating_sub(HUNG_AFTER))
    }

    /// Whether the worker is halfway to hanging, or has just been.
    pub fn is_slow(&self, now: Duration) -> bool {
        self.is_stuck(now.saturating_sub(HUNG_AFTER / 2)) || now < self.slow_until.get()
    }

    /// Logs the beginning and the end of a hang.
    pub fn report(&self, now: Duration) {
        let is_hung = self.is_hung(now);
        match (self.is_reported.swap(is_hung, Ordering::Relaxed), is_hung) {
            (false, true) => tracing::warn!(
                "replication hangs, probably on the disk: clients are sent to other replicas"
            ),
            (true, false) => tracing::info!("replication goes on"),
            _ => {}
        }
    }

    /// Whether the worker is in a pass that has taken this long, and that its work explains.
    pub fn has_worked_for(&self, time: Duration, now: Duration) -> bool {
        (self.pass_began.get() + time..self.explained_until.get()).contains(&now)
    }
}
