//! Reading rows at a timestamp out of `latest`, `history` and `locks`, over one snapshot of the
//! engine (rule R1), and the range's replicated state as the transaction commands see it.
//!
//! A version lives in `[start, end)`. The current one is in `latest` and has no end; ended ones are
//! in `history` under their end. Absence is the tombstone: a key that is not in `latest` was
//! deleted or never there, and only below the range's last-delete watermark can `history` have a
//! version of it (rule R5).

mod cached_scan;
pub mod change_index;
mod changes;
mod deletes;
mod difference;
mod history;
mod read;
mod scan;
mod version;
mod view;

use bytes::Bytes;
pub use cached_scan::{CachedCounts, CachedScanError, RangeRead, scan_cached};
pub use changes::{Source as ChangeSource, changes};
pub use deletes::RecentDeletes;
pub use history::{Event, History, history};
use quorate_proto::{Timestamp, TxnId};
use quorate_txn::apply::ViewError;
use quorate_txn::leader::{DecidedLock, Window};
use quorate_txn::state::{DecodeError, Lock};
pub use read::{get, get_each, visible_version, visible_versions};
pub use scan::{ScanEnd, ScanLimits, ScanRequest, ended, scan};
pub use version::{commit_ts_of, encode_version, row_bytes};
pub use view::{EngineView, Prepared, apply_mutations};

use crate::engine::EngineError;

/// The timestamp of a read, and how it treats locks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadAt {
    /// The read timestamp and its uncertainty window (rules R2, R3).
    pub window: Window,
    /// Where locks are checked.
    pub locks: Locks,
    /// The range's replicated last-delete watermark, of the same snapshot or newer: at or above
    /// it an absent key needs no look into `history` (rule R5).
    pub delete_watermark: Timestamp,
}

/// Where a reader meets the locks of others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Locks {
    /// In the snapshot. The reader's own do not block it; its writes are overlaid at the gateway.
    InSnapshot(Option<TxnId>),
    /// The reader has checked them already: the leader's table, which mirrors every lock, was
    /// consulted after `max_read_ts` was raised and before the snapshot was taken (rule P1). A lock
    /// that came between is above `read_ts`, and its transaction was not committed when the read
    /// had begun: it was not before the reader, so R2 asks for nothing. The reader sees through the
    /// listed locks (rule P10), which are sorted by key when a span is read.
    Asked(Vec<DecidedLock>),
}

impl ReadAt {
    fn read_ts(&self) -> Timestamp {
        self.window.read_ts
    }

    /// Whether this lock blocks the reader.
    fn blocked_by(&self, lock: &Lock) -> bool {
        match &self.locks {
            Locks::InSnapshot(reader) => {
                self.window.concerns(lock.min_commit_ts, lock.local_ts)
                    && Some(lock.txn.id) != *reader
            }
            Locks::Asked(_) => false,
        }
    }
}

/// The result of reading a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Read {
    /// The value at the read timestamp; `None` if the key did not exist.
    Value(Option<Bytes>),
    /// Like `Value`, but the key has changed since.
    Older(Option<Bytes>),
    /// The value cannot be determined yet.
    Blocked(Blocked),
}

/// Why the value of a key cannot be determined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocked {
    /// A lock whose transaction may commit within the window: its verdict is needed.
    Locked(Box<Lock>),
    /// The first event in the window.
    Uncertain {
        /// The event's timestamp.
        event_ts: Timestamp,
        /// The leader's clock at the event (rule R3).
        local_ts: Timestamp,
    },
}

/// Whether a read at this timestamp must be refused because versions it would need may be gone
/// (rule R4). Check before *and after* the read, with the then applied safe point.
pub fn below_safe_point(read_ts: Timestamp, safe_point: Timestamp) -> bool {
    read_ts < safe_point
}

fn engine_failed(error: EngineError) -> ViewError {
    ViewError::Engine(error.to_string())
}

fn damaged(family: &'static str) -> impl FnOnce(DecodeError) -> ViewError {
    move |source| ViewError::Damaged { family, source }
}
