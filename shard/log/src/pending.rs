//! [`PendingWrites`]: the writes that have not returned from a disk (rule S11).

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::threads::blocking;

/// The writes of a log or an engine that are under way. It reads no clock: a write ages only when
/// its watcher looks, so a process that is paused does not age.
#[derive(Debug, Default)]
pub struct PendingWrites(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    bytes: u64,
    /// For each write, how long it has been watched without any progress of the disk.
    ages: BTreeMap<u64, Duration>,
}

/// A write is pending until this is dropped.
#[derive(Debug)]
pub struct PendingWrite<'a> {
    writes: &'a PendingWrites,
    id: u64,
    bytes: u64,
}

impl PendingWrites {
    /// Begins a write of about so many bytes.
    pub fn begin(&self, bytes: u64) -> PendingWrite<'_> {
        let mut state = self.0.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.bytes += bytes;
        state.ages.insert(id, Duration::ZERO);
        PendingWrite { writes: self, id, bytes }
    }

    /// Runs a write. If the caller is a task, the other tasks of its thread do not wait for it.
    pub fn during<T>(&self, bytes: u64, write: impl FnOnce() -> T) -> T {
        let _pending = self.begin(bytes);
        blocking(write)
    }

    /// Records that the disk has done something: the pending writes are only slow.
    pub fn note_progress(&self) {
        self.0.lock().ages.values_mut().for_each(|age| *age = Duration::ZERO);
    }

    /// Whether no write is pending.
    pub fn is_empty(&self) -> bool {
        self.0.lock().ages.is_empty()
    }

    /// Returns the age of the oldest write and the bytes of all. Then they age by the `period`
    /// until the next look.
    pub fn look(&self, period: Duration) -> (Duration, u64) {
        let mut state = self.0.lock();
        let oldest = state.ages.values().max().copied().unwrap_or_default();
        state.ages.values_mut().for_each(|age| *age += period);
        (oldest, state.bytes)
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        let mut state = self.writes.0.lock();
        state.ages.remove(&self.id);
        state.bytes -= self.bytes;
    }
}
