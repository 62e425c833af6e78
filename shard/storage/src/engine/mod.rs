//! A node's ordered storage: one key-value engine with five column families, behind the narrow
//! trait [`Engine`], with two implementations: [`RocksEngine`] and the in-memory [`MemEngine`].
//! Both pass one conformance suite.
//!
//! The engine has no log of its own: the Raft log is the write-ahead log. What
//! [`write`](Engine::write) put there is visible at once and durable after the next
//! [`flush`](Engine::flush); a crash drops back to some flush, whole (rule S2).

mod appends;
pub mod background;
mod batch;
mod block_cache;
pub mod columns;
pub mod conformance;
mod gaps;
pub mod install;
pub mod local;
pub mod maintain;
pub mod mem;
pub mod rocks;
mod rocks_files;
mod rocks_filter;
mod rocks_folder;
mod rocks_iter;
mod row_cache;
mod segment;
mod span_cache;
mod span_iter;
#[cfg(test)]
mod span_tests;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use batch::{Batch, BatchOp};
pub use block_cache::BlockCache;
use bytes::Bytes;
pub use mem::MemEngine;
use quorate_log::PendingWrites;
use quorate_proto::Timestamp;
pub use quorate_txn::keys::KeySpan;
pub use rocks::{RocksConfig, RocksEngine};

/// A column family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cf {
    /// User key → current version.
    Latest,
    /// User key and end timestamp → a version that was replaced or deleted.
    History,
    /// User key → lock of a committing transaction.
    Locks,
    /// User key and transaction id → record or refusal.
    Txns,
    /// Node-local: range states, the format version. Belongs to no range's keys.
    Local,
}

impl Cf {
    /// All column families, in the order of their numbers.
    pub const ALL: [Self; 5] = [Self::Latest, Self::History, Self::Locks, Self::Txns, Self::Local];
    /// The families that hold a range's rows and move with it.
    pub const DATA: [Self; 4] = [Self::Latest, Self::History, Self::Locks, Self::Txns];

    /// The name on disk; never changed.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Latest => "latest",
            Self::History => "history",
            Self::Locks => "locks",
            Self::Txns => "txns",
            Self::Local => "local",
        }
    }

    /// The family's index in [`Cf::ALL`].
    pub const fn number(self) -> usize {
        self as usize
    }

    /// The bound in this family for rows of user keys at or above `bound`; an empty bound stays
    /// empty.
    pub fn bound(self, bound: &[u8]) -> Bytes {
        match self {
            Self::Latest | Self::Locks | Self::Local => Bytes::copy_from_slice(bound),
            Self::History | Self::Txns => quorate_txn::state::cf_bound(bound),
        }
    }
}

impl fmt::Display for Cf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An engine error. The caller must stop the node (or, after [`Engine::ingest`] of files that were
/// received, fetch them again).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The storage below failed: an I/O error, a checksum that is wrong.
    #[error("the storage engine failed: {0}")]
    Storage(String),
    /// Bytes that were read do not decode.
    #[error("damaged data: {0}")]
    Damaged(String),
    /// The folder was written by a newer release.
    #[error(
        "the data folder has format {found}, this release reads up to format {known}: \
         start it with the newer release"
    )]
    NewerFormat {
        /// In the folder.
        found: u32,
        /// The newest this release knows.
        known: u32,
    },
    /// The folder does not belong to an engine.
    #[error("{0}")]
    WrongFolder(String),
    /// Garbage collection has passed the start of an export; the caller takes a new snapshot. This
    /// is the only error that does not stop the node.
    #[error("garbage collection may have dropped what was to be exported")]
    Collected,
}

/// A file that [`Engine::export`] wrote: rows of one column family in key order, with checksums.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportedFile {
    /// The column family of the rows.
    pub cf: Cf,
    /// The file's path.
    pub path: PathBuf,
    /// The file's length.
    pub bytes: u64,
    /// Rows in it, at least one.
    pub rows: u64,
    /// The checksum of the whole file, as [`checksum_file`] computes it. The receiver compares it.
    pub crc32: u32,
}

/// The checksum of a file, read in pieces.
///
/// # Errors
/// [`EngineError::Storage`] if it cannot be read.
pub fn checksum_file(path: &Path) -> Result<u32, EngineError> {
    let failed = |e: std::io::Error| EngineError::Storage(format!("{}: {e}", path.display()));
    let mut file = std::fs::File::open(path).map_err(failed)?;
    let mut hasher = crc32fast::Hasher::new();
    let mut piece = vec![0; 64 << 10];
    loop {
        match std::io::Read::read(&mut file, &mut piece).map_err(failed)? {
            0 => return Ok(hasher.finalize()),
            n => hasher.update(&piece[..n]),
        }
    }
}

/// Figures for status and metrics; bytes unless said otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineMetrics {
    /// In files, by [`Cf::number`].
    pub file_bytes: [u64; 5],
    /// In memory and not flushed, all column families.
    pub unflushed_bytes: u64,
    /// The block cache's content.
    pub cache_bytes: u64,
    /// The column cache's content.
    pub column_bytes: u64,
    /// Indexes and filters of open files outside the cache.
    pub reader_bytes: u64,
    /// Batches written since the start (a count).
    pub writes: u64,
    /// Keys looked up and iterators made since the start (a count).
    pub reads: u64,
    /// Keys put or deleted since the start (a count).
    pub changes: u64,
    /// Flushes asked for since the start (a count).
    pub flushes: u64,
    /// Compactions that run now (a count).
    pub compactions: u64,
    /// What compactions must rewrite to bring all levels to their sizes.
    pub compaction_debt: u64,
    /// Whether writes are slowed or stopped until compactions catch up.
    pub is_stalled: bool,
}

/// A consistent view of all column families at one point in time, hence at one applied index (rule
/// R1).
pub trait EngineSnapshot: Send + Sync {
    /// Passes the value of `key` to `read` without copying it. Returns whether the key exists.
    ///
    /// # Errors
    /// [`EngineError`].
    fn read(&self, cf: Cf, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<bool, EngineError>;

    /// Passes the values of those keys that exist to `read`, each with the place of its key.
    ///
    /// # Errors
    /// [`EngineError`].
    fn read_each(
        &self,
        cf: Cf,
        keys: &[Bytes],
        read: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<(), EngineError> {
        for (place, key) in keys.iter().enumerate() {
            self.read(cf, key, &mut |value| read(place, value))?;
        }
        Ok(())
    }

    /// The value of `key`, copied.
    ///
    /// # Errors
    /// [`EngineError`].
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut value = None;
        self.read(cf, key, &mut |bytes| value = Some(Bytes::copy_from_slice(bytes)))?;
        Ok(value)
    }

    /// An iterator over the rows of `[lower, upper)`; an empty `upper` is unbounded. The iterator
    /// has no position until the first seek.
    fn iter(&self, cf: Cf, lower: &[u8], upper: &[u8]) -> Box<dyn EngineIter + '_>;
}

/// What [`Engine::current`] returns.
pub enum View<'a> {
    /// The newest state at the time of each look-up.
    Live(&'a dyn EngineSnapshot),
    /// The state at one time.
    Snapshot(Box<dyn EngineSnapshot + 'a>),
}

impl<'a> std::ops::Deref for View<'a> {
    type Target = dyn EngineSnapshot + 'a;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Live(live) => *live,
            Self::Snapshot(snapshot) => &**snapshot,
        }
    }
}

/// Walks over rows of one column family, in both directions, within the bounds it was made with.
pub trait EngineIter: Send {
    /// Moves to the first row at or above `key`.
    fn seek(&mut self, key: &[u8]);
    /// Moves to the last row *below* `key`.
    fn seek_before(&mut self, key: &[u8]);
    /// Moves to the first row.
    fn seek_first(&mut self);
    /// Moves to the last row.
    fn seek_last(&mut self);
    /// Moves one row up. The iterator must be on a row.
    fn next(&mut self);
    /// Moves one row down. The iterator must be on a row.
    fn prev(&mut self);
    /// The current row; `None` beyond either bound, or after an error: check
    /// [`status`](Self::status) then.
    fn item(&self) -> Option<(&[u8], &[u8])>;
    /// Advances in one direction while `take` accepts the current row.
    fn take_while(&mut self, reverse: bool, take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        while self.item().is_some_and(|(key, value)| take(key, value)) {
            if reverse { self.prev() } else { self.next() }
        }
    }
    /// Whether everything was read correctly.
    ///
    /// # Errors
    /// [`EngineError`].
    fn status(&self) -> Result<(), EngineError>;
}

/// Ordered storage of a node.
pub trait Engine: Send + Sync + fmt::Debug {
    /// Writes the whole batch at once: visible to every later snapshot, durable after the next
    /// flush. Operations take effect in the order they were added.
    ///
    /// # Errors
    /// [`EngineError`]: nothing more may be read or written, stop the node.
    fn write(&self, batch: &Batch) -> Result<(), EngineError>;

    /// One view of all column families (rule R1).
    fn snapshot(&self) -> Box<dyn EngineSnapshot + '_>;

    /// A view that may lack a snapshot: each look-up sees at least the writes that have returned
    /// before it. It suits a single look-up, and a few keys that nobody changes meanwhile.
    fn current(&self) -> View<'_> {
        View::Snapshot(self.snapshot())
    }

    /// Makes everything written so far durable, all column families as one (rule S2). Waits.
    ///
    /// # Errors
    /// [`EngineError`].
    fn flush(&self) -> Result<(), EngineError>;

    /// The value of a [`Cf::Local`] key as of the last completed flush: what a crash now would
    /// leave (rule S3).
    ///
    /// # Errors
    /// [`EngineError`].
    fn durable(&self, local_key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Writes the rows of all data families for user keys in `span`, as the snapshot (of this
    /// engine) shows them, into files of `dir`, at most one per family; none for a family
    /// without rows (rule S4). The files are complete and synced when this returns.
    ///
    /// A snapshot does not keep ended versions from garbage collection. All that ended above
    /// `safe_point` are exported, or none.
    ///
    /// # Errors
    /// [`EngineError::Collected`] if some may be gone already; else [`EngineError`], and the folder
    /// may then hold partial files.
    fn export(
        &self,
        snapshot: &dyn EngineSnapshot,
        span: &KeySpan,
        safe_point: Timestamp,
        dir: &Path,
    ) -> Result<Vec<ExportedFile>, EngineError>;

    /// Adds the rows of files that `export` of the same kind of engine wrote; they replace rows of
    /// the same keys. Visible when this returns; across families not atomic, so only used under a
    /// mark (rule S4). Leaves the files as they are, so that the call can be repeated. The caller
    /// has verified them with [`checksum_file`].
    ///
    /// # Errors
    /// [`EngineError`].
    fn ingest(&self, files: &[(Cf, PathBuf)]) -> Result<(), EngineError>;

    /// Whether rows are so many that [`Self::ingest_sorted`] costs less than [`Self::write`].
    fn is_worth_a_file(&self, rows: &Batch) -> bool;

    /// Like [`Self::write`], for one or more puts into one family whose keys ascend. They bypass
    /// the memtable as a file, which is durable at once, unlike the writes before it (rule I4).
    ///
    /// # Errors
    /// [`EngineError`]: stop the node.
    fn ingest_sorted(&self, cf: Cf, rows: &Batch) -> Result<(), EngineError>;

    /// The content of a file for [`Self::ingest_file`] of the same kind of engine. The rows are one
    /// or more puts into [`Cf::Latest`] whose keys ascend. Nothing is stored.
    ///
    /// # Errors
    /// [`EngineError`], which does not stop the node.
    fn build_file(&self, rows: &Batch) -> Result<Bytes, EngineError>;

    /// Like [`Self::ingest_sorted`], for a built file whose keys lie in `span`.
    ///
    /// # Errors
    /// [`EngineError`]: stop the node.
    fn ingest_file(&self, span: &KeySpan, content: &[u8]) -> Result<(), EngineError>;

    /// About how many bytes the rows of a span take on disk, all data families; what is not
    /// flushed may be missing.
    ///
    /// # Errors
    /// [`EngineError`].
    fn approximate_bytes(&self, span: &KeySpan) -> Result<u64, EngineError>;

    /// The part of [`Self::approximate_bytes`] that is ended versions and locks, which a compaction
    /// may free. An engine without files has none.
    ///
    /// # Errors
    /// [`EngineError`].
    fn ended_bytes(&self, _span: &KeySpan) -> Result<u64, EngineError> {
        Ok(0)
    }

    /// The column cache. The engine notes every change there before it is visible (rule S9).
    fn columns(&self) -> &columns::ColumnCache;

    /// Where garbage collection reads the flushed safe points of ranges (rule S1).
    fn safe_points(&self) -> &SafePoints;

    /// Flushes, then drops what the safe points allow and what was deleted in the span, now.
    ///
    /// # Errors
    /// [`EngineError`].
    fn compact(&self, span: &KeySpan) -> Result<(), EngineError>;

    /// The engine's metrics.
    fn metrics(&self) -> EngineMetrics;

    /// The writes that wait for the disk (rule S11). An engine in memory has none.
    fn pending_writes(&self) -> Arc<PendingWrites> {
        Arc::default()
    }
}

pub mod safe_points;
pub mod split;
pub use safe_points::SafePoints;
pub use split::{beside_bucket, find_split_key, is_one_bucket};
