//! [`ColumnCache`]: blocks of decoded rows of `latest`, for scans that come again (rule S9). Only
//! the SQL engine knows what the columns of a block mean. `mvcc::scan_cached` fills and reads them.
//!
//! A span is first claimed while no write is under way, then read from a later snapshot, and then
//! confirmed. Each write notes its keys in the entries, claimed or confirmed, before it is visible.
//!
//! # Invariants
//! * In a snapshot that was taken after a block was found, a key of the block that is not
//!   [masked](ColumnCache::masked) has the block's row or absence at the read timestamp, and no
//!   later event.
//! * A full cache admits a span only if its previous scan came after the last use of what it
//!   evicts. So a single scan evicts nothing, and a repeated one does not evict its own beginning.

mod block;
mod scanned;
mod table;

use std::fmt;
use std::sync::Arc;

pub use block::{Block, KeyList};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use quorate_proto::Timestamp;
use quorate_txn::injected_bugs::Bug;
use table::{Entry, Table};

use super::{Batch, BatchOp, Cf, KeySpan};

/// The rows of a block on a real node.
pub const BLOCK_ROWS: usize = 8192;
/// The cache counts as full when less than one in so many bytes is free.
const FREE_SHARE_MIN: usize = 16;
/// The lender learns of changes in size of one in so many bytes of the limit.
const BORROWING_STEPS: usize = 64;

/// The sizes of a column cache.
#[derive(Debug, Clone, Copy)]
pub struct ColumnConfig {
    /// The limit of its memory.
    pub bytes: usize,
    /// The rows with which a block is filled.
    pub block_rows: usize,
    /// For tests: whether each read of a block is compared with the rows.
    pub is_verified: bool,
}

impl ColumnConfig {
    /// A shorter scan fills no block. A block with more changed keys is filled anew.
    pub fn few_rows(&self) -> usize {
        (self.block_rows / 8).max(3)
    }
}

/// A time at which no write was under way.
#[derive(Debug, Clone, Copy)]
pub struct Quiet(u64);

/// What the cache has at the start of a span.
pub enum Found {
    /// A block, which may reach beyond the span.
    Block {
        /// The block.
        block: Arc<Block>,
        /// Whether it has changed keys.
        is_changed: bool,
        /// For [`ColumnCache::replace`].
        quiet: Option<Quiet>,
    },
    /// Another scan is filling a block, which may reach to this key.
    Claimed(Bytes),
    /// Nothing, up to a key.
    Free {
        /// That key.
        end: Bytes,
        /// Whether an entry ends at the start, or starts at that key.
        has_neighbor: bool,
    },
}

/// The column cache of one engine. All spans here have an end.
pub struct ColumnCache {
    config: ColumnConfig,
    table: Mutex<Table>,
    /// Writes hold this lock shared, from before they note their keys until they are visible.
    writing: RwLock<()>,
    lender: Box<dyn Fn(usize, usize) + Send + Sync>,
}

impl ColumnCache {
    /// An empty cache.
    pub fn new(config: ColumnConfig) -> Self {
        Self::borrowing(config, |_, _| ())
    }

    /// An empty cache that reports its earlier and its present size to a lender of memory.
    pub fn borrowing(
        config: ColumnConfig,
        lender: impl Fn(usize, usize) + Send + Sync + 'static,
    ) -> Self {
        Self {
            config,
            table: Mutex::default(),
            writing: RwLock::default(),
            lender: Box::new(lender),
        }
    }

    /// The cache's sizes.
    pub fn config(&self) -> ColumnConfig {
        self.config
    }

    /// The memory in use.
    pub fn bytes(&self) -> usize {
        self.table.lock().bytes
    }

    /// Changes the table, and keeps it within the limit.
    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock();
        let result = change(&mut table);
        table.shrink_to(self.config.bytes);
        if table.bytes.abs_diff(table.borrowed_bytes) > self.config.bytes / BORROWING_STEPS {
            (self.lender)(table.borrowed_bytes, table.bytes);
            table.borrowed_bytes = table.bytes;
        }
        result
    }

    /// Notes the changes of a write. The caller holds the guard until they are visible.
    pub fn before_write<'a>(
        &self,
        ops: impl Iterator<Item = BatchOp<'a>>,
    ) -> RwLockReadGuard<'_, ()> {
        self.before(ops, Table::is_empty)
    }

    /// Like [`Self::before_write`], for the sorted rows of a file. Most files meet no block.
    pub fn before_file(&self, rows: &Batch) -> RwLockReadGuard<'_, ()> {
        self.before(rows.ops(), |table| {
            rows.span_of_sorted().is_none_or(|span| !table.meets(&span))
        })
    }

    /// Like [`Self::before_write`], for keys of a span that are not known.
    pub fn before_span(&self, KeySpan { start, end }: &KeySpan) -> RwLockReadGuard<'_, ()> {
        self.before_write([BatchOp::DeleteRange { cf: Cf::Latest, start, end }].into_iter())
    }

    fn before<'a>(
        &self,
        ops: impl Iterator<Item = BatchOp<'a>>,
        is_unconcerned: impl FnOnce(&Table) -> bool,
    ) -> RwLockReadGuard<'_, ()> {
        let guard = self.writing.read();
        self.change(|table| {
            if is_unconcerned(table) {
                return;
            }
            ops.for_each(|op| match op {
                BatchOp::Put { cf: Cf::Latest, key, .. }
                | BatchOp::Delete { cf: Cf::Latest, key } => {
                    table.note_write(key, self.config.few_rows());
                }
                BatchOp::DeleteRange { cf: Cf::Latest, start, end } => {
                    table.remove_span(start, end)
                }
                BatchOp::Put { .. } | BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => {}
            });
        });
        guard
    }

    /// Like [`Self::before_write`], for keys that are not known.
    pub fn before_any_write(&self) -> RwLockReadGuard<'_, ()> {
        self.before_span(&KeySpan::default())
    }

    /// Readers and writers do not wait for each other here.
    fn quiet(&self, table: &mut Table) -> Option<Quiet> {
        self.writing.try_write().map(|_no_write| Quiet(table.tick()))
    }

    /// Looks up the start of a span.
    pub fn find(&self, span: &KeySpan) -> Found {
        let mut table = self.table.lock();
        let nearest = table.at_or_before(&span.start).map(|(_, entry)| entry);
        if let Some(entry) = nearest.filter(|entry| span.start < entry.end) {
            let Some(block) = entry.block.clone() else { return Found::Claimed(entry.end.clone()) };
            let is_changed = !entry.changed.is_empty();
            let quiet = is_changed.then(|| self.quiet(&mut table)).flatten();
            return Found::Block { block, is_changed, quiet };
        }
        let next = table.next_start(&span.start).filter(|next| **next <= span.end);
        let has_neighbor = next.is_some() || nearest.is_some_and(|entry| entry.end == span.start);
        Found::Free { end: next.unwrap_or(&span.end).clone(), has_neighbor }
    }

    /// The keys for which a read must not use a block, in no order. `None` if it cannot use the
    /// block at all. The answer covers snapshots that were taken since the block was found.
    pub fn masked(&self, block: &Arc<Block>, read_ts: Timestamp) -> Option<Vec<Bytes>> {
        let mut table = self.table.lock();
        let entry = table.get(&block.span.start).filter(|entry| entry.holds(block))?;
        if read_ts < entry.floor && !Bug::CachedBlockTooNew.is_injected() {
            return None;
        }
        let merged = if read_ts < entry.merged_at { &entry.merged[..] } else { &[] };
        let keys = entry.changed.keys().chain(merged).cloned().collect();
        table.touch(&block.span.start);
        Some(keys)
    }

    /// Remembers that a span was scanned without the cache.
    pub fn note_scan(&self, span: &KeySpan) {
        let mut table = self.table.lock();
        let now = table.tick();
        table.scanned.note(span, now);
    }

    /// Claims a free span, or that of a block which is to be replaced. It is refused while a write
    /// is under way, and if the cache does not admit the span.
    pub fn claim(&self, span: &KeySpan, replaced: Option<&Arc<Block>>) -> Option<Claim<'_>> {
        self.change(|table| {
            let nearest =
                table.at_or_before(&span.start).filter(|(_, entry)| span.start < entry.end);
            let previous_use = match (nearest, replaced) {
                (None, None)
                    if table.next_start(&span.start).is_none_or(|next| *next >= span.end) =>
                {
                    table.scanned.time_of(&span.start)
                }
                (Some((_, entry)), Some(block)) if entry.holds(block) => entry.used_at,
                _ => return None,
            };
            let is_full = table.bytes > self.config.bytes - self.config.bytes / FREE_SHARE_MIN;
            if is_full && table.oldest_use().is_none_or(|oldest| oldest >= previous_use) {
                return None;
            }
            self.quiet(table)?;
            table.remove(&span.start);
            let [start, end] = [&span.start, &span.end].map(|key| Bytes::copy_from_slice(key));
            let number = table.insert(start.clone(), Entry { end, ..Entry::default() });
            Some(Claim { cache: self, start, number })
        })
    }

    /// Replaces a block by a merge of it with the rows that a read has found for its masked keys,
    /// in a snapshot from after a quiet time. Each key comes with whether its row is current.
    pub fn replace(
        &self,
        old: &Arc<Block>,
        new: &Arc<Block>,
        Quiet(quiet_at): Quiet,
        read_ts: Timestamp,
        keys: Vec<(Bytes, bool)>,
    ) {
        self.change(|table| {
            let start = &old.span.start;
            let is_newest = |entry: &Entry| entry.holds(old) && read_ts >= entry.merged_at;
            table.get(start).filter(|entry| is_newest(entry))?;
            let mut entry = table.remove(start)?;
            if new.keys.count() > 2 * self.config.block_rows {
                return None;
            }
            if entry.merged.len() + keys.len() > self.config.few_rows() {
                entry.merged.clear();
                entry.floor = entry.floor.max(entry.merged_at);
            }
            for (key, is_current) in keys {
                let written_at = *entry.changed.entry(Bytes::copy_from_slice(&key)).or_default();
                if is_current && written_at < quiet_at {
                    entry.merged.extend(entry.changed.remove_entry(&key).map(|(key, _)| key));
                }
            }
            let block = Some(Arc::clone(new));
            Some(table.insert(start.clone(), Entry { block, merged_at: read_ts, ..entry }))
        });
    }

    /// Removes a block.
    pub fn remove(&self, block: &Arc<Block>) {
        self.change(|table| {
            table.get(&block.span.start).filter(|entry| entry.holds(block))?;
            table.remove(&block.span.start)
        });
    }
}

impl fmt::Debug for ColumnCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ColumnCache({} bytes used)", self.bytes())
    }
}

impl Drop for ColumnCache {
    fn drop(&mut self) {
        (self.lender)(self.table.get_mut().borrowed_bytes, 0);
    }
}

/// A span whose first rows are being decoded. Dropping the claim frees the span.
pub struct Claim<'a> {
    cache: &'a ColumnCache,
    /// The start of the span, in memory of its own.
    pub start: Bytes,
    number: u64,
}

impl Claim<'_> {
    /// Takes the claim's entry out of the table, unless a write has done that.
    fn take(&self, table: &mut Table) -> Option<Entry> {
        table.get(&self.start).filter(|entry| entry.used_at == self.number)?;
        table.remove(&self.start)
    }

    /// Stores a block from a snapshot that was taken after the claim. Its keys have no event after
    /// `floor` in that snapshot, except the `later` ones.
    pub fn confirm(self, block: &Arc<Block>, floor: Timestamp, later: &[Bytes]) {
        self.cache.change(|table| {
            let mut changed = self.take(table)?.changed;
            changed.retain(|key, _| block.span.contains(key));
            for key in later {
                changed.entry(key.clone()).or_default();
            }
            let end = block.span.end.clone();
            let entry =
                Entry { end, block: Some(Arc::clone(block)), floor, changed, ..Entry::default() };
            Some(table.insert(self.start.clone(), entry))
        });
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.cache.change(|table| self.take(table));
    }
}
