//! [`scan_cached`]: an upward scan that takes what it can from the column cache, and fills it.
//!
//! The scan goes from block to block, each with a snapshot of its own. Masked keys are read as
//! single keys, and merged into the block. Whatever else is unusual, such as a lock that blocks the
//! reader, leaves that block's span to [`scan()`].

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_proto::programs::{ColumnDecoder, ColumnReader};
use quorate_txn::apply::ViewError;

use super::scan::first_blocking_lock;
use super::version::VersionRef;
use super::{Locks, Read, ReadAt, ScanEnd, ScanLimits, ScanRequest, get_each, scan};
use crate::engine::columns::{Block, ColumnCache, Found, KeyList, Quiet};
use crate::engine::{Cf, Engine, EngineSnapshot, KeySpan};

/// The stored bytes at which a block gets no further row.
const BLOCK_BYTES_MAX: usize = 4 << 20;
/// The memory beyond which merges do not let a block grow: a page has all of it.
const MERGED_BYTES_MAX: usize = 2 * BLOCK_BYTES_MAX;
/// The masked keys that are read before their size is checked.
const KEYS_AT_ONCE: usize = 32;
/// A scan of less than one in so many rows of a block does not renew it.
const RENEWING_SHARE_MIN: usize = 16;

/// A read that has begun at a range.
pub trait RangeRead {
    /// The read's timestamps and locks, for the snapshots that were taken before the call.
    fn at(&self) -> ReadAt;

    /// [`super::RecentDeletes::after`].
    fn deleted(&self, after: Timestamp, span: &KeySpan) -> Option<Vec<Bytes>>;

    /// Whether the range has had a span since the read began, and may still serve the read.
    fn has(&self, span: &KeySpan) -> bool;
}

/// What a scan has done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CachedCounts {
    /// The rows that the program has got.
    pub rows: u64,
    /// The rows among them that were in the cache.
    pub rows_cached: u64,
    /// The blocks that were decoded from rows.
    pub blocks_filled: u64,
    /// The blocks that were merged with changed rows.
    pub blocks_merged: u64,
    /// The blocks that the program has skipped.
    pub blocks_skipped: u64,
}

/// Why a scan has failed.
#[derive(Debug, thiserror::Error)]
pub enum CachedScanError {
    /// Stop the node.
    #[error(transparent)]
    Storage(#[from] ViewError),
    /// The program has refused a row.
    #[error("{0}")]
    Program(String),
}

type Scanned<T> = Result<T, CachedScanError>;

/// Passes the rows of a span, which has an end, to a program that wants all of them.
///
/// # Errors
/// [`CachedScanError`].
pub fn scan_cached(
    engine: &dyn Engine,
    range: &dyn RangeRead,
    span: &KeySpan,
    limits: ScanLimits,
    reader: &mut dyn ColumnReader,
) -> Scanned<(ScanEnd, CachedCounts)> {
    let [rows, bytes] =
        [limits.rows, limits.bytes].map(|most| if most == 0 { u64::MAX } else { most });
    let mut scanner = Scanner {
        engine,
        cache: engine.columns(),
        range,
        reader,
        rest: span.clone(),
        left: ScanLimits { rows, bytes },
        counts: CachedCounts::default(),
    };
    while scanner.rest.start < scanner.rest.end {
        if scanner.left.rows == 0 || scanner.left.bytes == 0 {
            return Ok((ScanEnd::More(scanner.rest), scanner.counts));
        }
        if let Some(blocked) = scanner.step()? {
            return Ok((blocked, scanner.counts));
        }
    }
    Ok((ScanEnd::Done, scanner.counts))
}

struct Scanner<'a> {
    engine: &'a dyn Engine,
    cache: &'a ColumnCache,
    range: &'a dyn RangeRead,
    reader: &'a mut dyn ColumnReader,
    rest: KeySpan,
    left: ScanLimits,
    counts: CachedCounts,
}

/// A snapshot, and how the scan reads it.
struct Moment<'a> {
    snapshot: Box<dyn EngineSnapshot + 'a>,
    at: ReadAt,
}

/// The first rows of a span in `latest`, without those that are newer than a read.
struct Decoded {
    block: Block,
    newest: Timestamp,
    later: Vec<Bytes>,
}

impl<'a> Scanner<'a> {
    fn moment(&self) -> Moment<'a> {
        let snapshot = self.engine.snapshot();
        Moment { snapshot, at: self.range.at() }
    }

    /// What is left of the scan below a key.
    fn rest_below(&self, end: &Bytes) -> KeySpan {
        KeySpan::new(self.rest.start.clone(), end.min(&self.rest.end).clone())
    }

    /// Advances by a block or a stretch of rows. Returns the end of a scan that is blocked.
    fn step(&mut self) -> Scanned<Option<ScanEnd>> {
        let few_rows = self.cache.config().few_rows() as u64;
        match self.cache.find(&self.rest) {
            Found::Claimed(end) => self.read_rows(&end, u64::MAX),
            Found::Free { end, has_neighbor: false } if self.counts.rows < few_rows => {
                self.read_rows(&end, few_rows)
            }
            Found::Free { end, .. } => {
                let span = self.rest_below(&end);
                if self.fill(&span, None)? {
                    return Ok(None);
                }
                let blocked = self.read_rows(&end, u64::MAX)?;
                if span.start < self.rest.start {
                    self.cache.note_scan(&KeySpan::new(span.start, self.rest.start.clone()));
                }
                Ok(blocked)
            }
            Found::Block { block, is_changed, quiet } => {
                let wanted = self.wanted_of(&block).len();
                let may_renew = wanted * RENEWING_SHARE_MIN >= block.keys.count();
                let is_served = match self.reader.can_read(&*block.columns) {
                    true => (may_renew || !is_changed) && self.read_block(&block, quiet)?,
                    false => may_renew && self.refill(&block)?,
                };
                if is_served { Ok(None) } else { self.read_rows(&block.span.end, u64::MAX) }
            }
        }
    }

    fn count(&mut self, rows: u64, bytes: u64) {
        self.counts.rows += rows;
        self.left.rows = self.left.rows.saturating_sub(rows);
        self.left.bytes = self.left.bytes.saturating_sub(bytes);
    }

    /// The keys of a span that may have been deleted after the read timestamp, if they are known.
    fn deleted(&self, span: &KeySpan, at: &ReadAt) -> Option<Vec<Bytes>> {
        match at.read_ts() < at.delete_watermark {
            true => self.range.deleted(at.read_ts(), span),
            false => Some(Vec::new()),
        }
    }

    fn request(&self, span: KeySpan, at: &ReadAt, limits: ScanLimits) -> ScanRequest {
        let deleted = self.deleted(&span, at);
        ScanRequest {
            span,
            reverse: false,
            at: at.clone(),
            after: Timestamp::ZERO,
            limits,
            deleted,
        }
    }

    /// Reads up to so many rows below a key without the cache.
    fn read_rows(&mut self, end: &Bytes, rows_max: u64) -> Scanned<Option<ScanEnd>> {
        let Moment { snapshot, at } = self.moment();
        let limits = ScanLimits { rows: self.left.rows.min(rows_max), ..self.left };
        let request = self.request(self.rest_below(end), &at, limits);
        let mut failed = None;
        let ended = scan(&*snapshot, &request, &mut |key, value| {
            self.count(1, (key.len() + value.len()) as u64);
            failed = self.reader.row(key, value).err();
            failed.is_none()
        })?;
        if let Some(why) = failed {
            return Err(CachedScanError::Program(why));
        }
        self.rest.start = match ended {
            ScanEnd::Done => request.span.end,
            ScanEnd::More(rest) => rest.start,
            ScanEnd::Blocked { key, why, .. } => {
                self.rest.start = key.clone();
                return Ok(Some(ScanEnd::Blocked { key, why, rest: self.rest.clone() }));
            }
        };
        Ok(None)
    }

    /// The rows of a block that the page takes.
    fn wanted_of(&self, block: &Block) -> Range<usize> {
        let Range { start, end } = block.keys.within(&self.rest);
        let most = usize::try_from(self.left.rows).unwrap_or(usize::MAX);
        start..end.min(start.saturating_add(most))
    }

    /// Fills a block anew, with the columns that it lacks. Returns whether the scan has advanced.
    fn refill(&mut self, block: &Arc<Block>) -> Scanned<bool> {
        if self.range.has(&block.span) {
            return self.fill(&block.span, Some(block));
        }
        // A split has cut the block.
        self.cache.remove(block);
        Ok(false)
    }

    /// Fills a block at the start of a span, and reads it. Returns whether the scan has advanced.
    fn fill(&mut self, span: &KeySpan, replaced: Option<&Arc<Block>>) -> Scanned<bool> {
        let claim =
            self.deleted(span, &self.range.at()).and_then(|_| self.cache.claim(span, replaced));
        let Some(claim) = claim else { return Ok(false) };
        let moment = self.moment();
        let span = KeySpan::new(claim.start.clone(), Bytes::copy_from_slice(&span.end));
        let decoder = self.reader.decoder(replaced.map(|block| &*block.columns));
        let decoded = decoder.and_then(|decoder| self.decode(span, &moment, decoder));
        let Some(Decoded { block, newest, later }) = decoded else { return Ok(false) };
        // Only then does the watermark cover all deletes that the snapshot has in the span.
        if !self.range.has(&block.span) {
            return Ok(false);
        }
        let block = Arc::new(block);
        let floor = newest.max(moment.at.delete_watermark.min(moment.at.read_ts()));
        claim.confirm(&block, floor, &later);
        self.counts.blocks_filled += 1;
        Ok(self.rest.start < block.span.end && self.serve(&block, later, &moment, None)?)
    }

    /// `None` if a row cannot be read or decoded, or too many are newer than the read.
    fn decode(
        &self,
        mut span: KeySpan,
        Moment { snapshot, at }: &Moment<'_>,
        mut decoder: Box<dyn ColumnDecoder>,
    ) -> Option<Decoded> {
        let config = self.cache.config();
        let mut keys = KeyList::default();
        let mut later = Vec::new();
        let mut newest = Timestamp::ZERO;
        let mut bytes = 0;
        let mut is_usable = true;
        let mut iter = snapshot.iter(Cf::Latest, &span.start, &span.end);
        iter.seek_first();
        iter.take_while(false, &mut |key, stored| {
            if keys.count() == config.block_rows || bytes >= BLOCK_BYTES_MAX {
                return false;
            }
            is_usable = VersionRef::parse(stored).is_some_and(|version| {
                if version.commit_ts > at.read_ts() {
                    later.push(Bytes::copy_from_slice(key));
                    return later.len() <= config.few_rows();
                }
                newest = newest.max(version.commit_ts);
                bytes += key.len() + version.value.len();
                keys.push(key);
                decoder.row(key, version.value).is_some()
            });
            is_usable
        });
        (is_usable && iter.status().is_ok()).then_some(())?;
        span.end = iter.item().map_or(span.end, |(next, _)| Bytes::copy_from_slice(next));
        later.extend(self.deleted(&span, at)?);
        (later.len() <= config.few_rows()).then_some(())?;
        let block = Block { span, keys: Arc::new(keys.packed()), columns: decoder.finish()? };
        Some(Decoded { block, newest, later })
    }

    /// Reads a block of the cache. Returns whether the scan has advanced.
    fn read_block(&mut self, block: &Arc<Block>, quiet: Option<Quiet>) -> Scanned<bool> {
        let moment = self.moment();
        let Some(masked) = self.cache.masked(block, moment.at.read_ts()) else { return Ok(false) };
        let before = self.counts.rows;
        let is_served = self.serve(block, masked, &moment, quiet)?;
        self.counts.rows_cached += self.counts.rows - before;
        Ok(is_served)
    }

    /// Passes the rows of a block to the program, except that masked keys are read from the
    /// snapshot. Returns whether the scan has advanced.
    fn serve(
        &mut self,
        block: &Arc<Block>,
        masked: Vec<Bytes>,
        moment: &Moment<'_>,
        quiet: Option<Quiet>,
    ) -> Scanned<bool> {
        let mut span = self.rest_below(&block.span.end);
        if first_blocking_lock(&*moment.snapshot, &span, &moment.at, false)?.is_some() {
            return Ok(false);
        }
        let Some(block) = self.merge(block, masked, moment, quiet)? else { return Ok(false) };
        let rows = self.wanted_of(&block);
        if rows.end < block.keys.within(&span).end {
            span.end = block.keys.key(rows.end);
        }
        if self.cache.config().is_verified {
            self.verify(&block, rows.clone(), &span, moment)?;
        }
        if !rows.is_empty() {
            let is_skipped = self
                .reader
                .read(&*block.columns, rows.clone())
                .map_err(CachedScanError::Program)?;
            self.counts.blocks_skipped += u64::from(is_skipped);
            let bytes = block.columns.bytes() * rows.len() / block.keys.count();
            self.count(rows.len() as u64, bytes as u64);
        }
        self.rest.start = span.end;
        Ok(true)
    }

    /// A block with the rows of its masked keys and decided locks. After a quiet time it replaces
    /// the cache's. `None` if the scan is blocked there, or the block is not worth merging.
    fn merge(
        &mut self,
        block: &Arc<Block>,
        mut masked: Vec<Bytes>,
        Moment { snapshot, at }: &Moment<'_>,
        quiet: Option<Quiet>,
    ) -> Scanned<Option<Arc<Block>>> {
        let decided = if let Locks::Asked(decided) = &at.locks { &decided[..] } else { &[] };
        masked.extend(
            decided.iter().map(|lock| &lock.key).filter(|key| block.span.contains(key)).cloned(),
        );
        if masked.is_empty() {
            return Ok(Some(Arc::clone(block)));
        }
        if decided.len() > self.cache.config().few_rows() {
            return Ok(None);
        }
        masked.sort_unstable();
        masked.dedup();
        let mut changes = Vec::new();
        let mut outcomes = Vec::new();
        let mut is_blocked = false;
        let mut bytes = 0;
        for keys in masked.chunks(KEYS_AT_ONCE) {
            get_each(&**snapshot, keys, at, |key, read| {
                let is_locked = decided.iter().any(|lock| lock.key == key);
                outcomes.push((key.clone(), matches!(read, Read::Value(_)) && !is_locked));
                match read {
                    Read::Value(value) | Read::Older(value) => {
                        bytes += value.as_ref().map_or(0, Bytes::len);
                        changes.push((key, value));
                    }
                    Read::Blocked(_) => is_blocked = self.rest.contains(key),
                }
                !is_blocked
            })?;
            if is_blocked {
                return Ok(None);
            }
            if bytes > BLOCK_BYTES_MAX {
                break;
            }
        }
        // The rows may have grown, a column's type may have been widened, or a split may have cut
        // the block.
        let merged = (bytes <= BLOCK_BYTES_MAX).then(|| block.merged(&changes)).flatten();
        let merged =
            merged.filter(|new| new.bytes() <= MERGED_BYTES_MAX && self.range.has(&new.span));
        let Some(merged) = merged.map(Arc::new) else {
            self.cache.remove(block);
            return Ok(None);
        };
        if let Some(quiet) = quiet.filter(|_| outcomes.iter().any(|(_, is_current)| *is_current)) {
            self.cache.replace(block, &merged, quiet, at.read_ts(), outcomes);
        }
        self.counts.blocks_merged += 1;
        Ok(Some(merged))
    }

    /// Compares some rows of a block with what a scan of their span finds.
    fn verify(
        &self,
        block: &Block,
        rows: Range<usize>,
        span: &KeySpan,
        Moment { snapshot, at }: &Moment<'_>,
    ) -> Result<(), ViewError> {
        let request = self.request(span.clone(), at, ScanLimits::default());
        let mut keys = Vec::new();
        let mut decoder = block.columns.decoder();
        let ended = scan(&**snapshot, &request, &mut |key, value| {
            keys.push(Bytes::copy_from_slice(key));
            decoder.as_mut().and_then(|decoder| decoder.row(key, value)).is_some()
        })?;
        let columns = decoder.and_then(ColumnDecoder::finish);
        let is_equal = ended == ScanEnd::Done
            && keys.into_iter().eq(rows.clone().map(|place| block.keys.key(place)))
            && columns.is_some_and(|columns| block.columns.equals(rows, &*columns));
        match is_equal || !self.range.has(span) {
            true => Ok(()),
            false => {
                Err(ViewError::Engine(format!("the column cache differs in {span:?} at {at:?}")))
            }
        }
    }
}

#[cfg(test)]
#[path = "cached_scan_tests.rs"]
mod tests;
