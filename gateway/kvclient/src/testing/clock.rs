//! A physical clock that tests can shift and advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use quorate_proto::Timestamp;
use quorate_txn::clock::PhysicalClock;

/// The system's clocks for tests, which can make them jump.
#[derive(Debug)]
pub struct TestClock {
    started: tokio::time::Instant,
    base: Timestamp,
    shift_ms: AtomicI64,
    slept_ms: AtomicU64,
}

impl TestClock {
    /// A clock that starts at a fixed date.
    pub fn new() -> Arc<Self> {
        let base = Timestamp::from_duration(Duration::from_secs(1_800_000_000));
        Arc::new(Self {
            started: tokio::time::Instant::now(),
            base,
            shift_ms: AtomicI64::new(0),
            slept_ms: AtomicU64::new(0),
        })
    }

    /// Another node's clock, ahead of this one.
    pub fn ahead(&self, by: Duration) -> Arc<Self> {
        Arc::new(Self {
            started: self.started,
            base: self.base.bound_after(by),
            shift_ms: AtomicI64::new(0),
            slept_ms: AtomicU64::new(0),
        })
    }

    /// Shifts the wall clock, but not the monotonic one.
    pub fn shift_wall(&self, ms: i64) {
        self.shift_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Advances both clocks.
    pub fn advance(&self, by: Duration) {
        let ms = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.slept_ms.fetch_add(ms, Ordering::SeqCst);
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed() + Duration::from_millis(self.slept_ms.load(Ordering::SeqCst))
    }
}

impl PhysicalClock for TestClock {
    fn now(&self) -> Timestamp {
        let now = self.base.bound_after(self.elapsed());
        let shift = self.shift_ms.load(Ordering::SeqCst);
        let by = Duration::from_millis(shift.unsigned_abs());
        if shift < 0 { now.bound_before(by) } else { now.bound_after(by) }
    }

    fn monotonic(&self) -> Duration {
        self.elapsed() + Duration::from_secs(1)
    }
}
