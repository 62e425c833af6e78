//! The iterators of [`RocksEngine`](super::RocksEngine). Those over `latest` give up after a short
//! run of tombstones, and then jump over the [`Gaps`] that earlier iterators have found.

use bytes::Bytes;
use quorate_txn::keys::next_key;
use rocksdb::{ColumnFamily, DB, DBRawIterator, ErrorKind, ReadOptions, Snapshot};

use super::gaps::{Gaps, Knowledge};
use super::rocks_files::storage;
use super::{EngineError, EngineIter, KeySpan};

/// The tombstones and replaced values that an iterator steps over before it looks for a gap. It is
/// above what one key can take: RocksDB seeks after 8 versions of a key.
const SKIPPED_MAX: u64 = if cfg!(test) { 24 } else { 128 };

pub(super) fn bounded(lower: &[u8], upper: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(lower);
    if !upper.is_empty() {
        options.set_iterate_upper_bound(upper.max(lower));
    }
    options
}

/// An iterator that steps over any number of tombstones.
pub(super) struct PlainIter<'a>(pub DBRawIterator<'a>);

impl EngineIter for PlainIter<'_> {
    fn seek(&mut self, key: &[u8]) {
        self.0.seek(key);
    }

    fn seek_before(&mut self, key: &[u8]) {
        self.0.seek_for_prev(key);
        if self.0.key() == Some(key) {
            self.0.prev();
        }
    }

    fn seek_first(&mut self) {
        self.0.seek_to_first();
    }

    fn seek_last(&mut self) {
        self.0.seek_to_last();
    }

    fn next(&mut self) {
        if self.0.valid() {
            self.0.next();
        }
    }

    fn prev(&mut self) {
        if self.0.valid() {
            self.0.prev();
        }
    }

    fn item(&self) -> Option<(&[u8], &[u8])> {
        self.0.item()
    }

    fn status(&self) -> Result<(), EngineError> {
        self.0.status().map_err(storage)
    }
}

/// The family `latest` in one snapshot.
#[derive(Clone, Copy)]
pub(super) struct Rows<'a> {
    pub db: &'a DB,
    pub family: &'a ColumnFamily,
    pub snapshot: &'a Snapshot<'a>,
    pub gaps: &'a Gaps,
    /// The epoch of the gaps before the snapshot was taken.
    pub epoch: u64,
}

impl<'a> Rows<'a> {
    fn iter(&self, options: ReadOptions) -> PlainIter<'a> {
        PlainIter(self.snapshot.raw_iterator_cf_opt(self.family, options))
    }
}

/// Searches a span in the newest state, and records its empty beginning or end as a gap.
fn learn(Rows { db, family, gaps, .. }: Rows<'_>, span: &KeySpan, reverse: bool) {
    let Some(claim) = gaps.claim(span) else { return };
    let options = bounded(&span.start, &span.end);
    let empty = match edge(PlainIter(db.raw_iterator_cf_opt(family, options)), reverse) {
        Ok(None) => span.clone(),
        Ok(Some(last)) if reverse => KeySpan::new(next_key(&last), span.end.clone()),
        Ok(Some(first)) => KeySpan::new(span.start.clone(), first),
        // The next read there reports the error.
        Err(_) => KeySpan::new(span.start.clone(), span.start.clone()),
    };
    gaps.confirm(claim, &empty);
}

/// The first key of a span in the newest state. The search fails after a short run of tombstones.
pub(super) fn first_key_nearby(
    db: &DB,
    family: &ColumnFamily,
    span: &KeySpan,
) -> Result<Option<Bytes>, EngineError> {
    let mut options = bounded(&span.start, &span.end);
    options.set_max_skippable_internal_keys(SKIPPED_MAX);
    edge(PlainIter(db.raw_iterator_cf_opt(family, options)), false)
}

/// The first key of an iterator, or the last.
fn edge(mut iter: PlainIter<'_>, reverse: bool) -> Result<Option<Bytes>, EngineError> {
    if reverse {
        iter.seek_last()
    } else {
        iter.seek_first()
    }
    iter.status()?;
    Ok(iter.item().map(|(key, _)| Bytes::copy_from_slice(key)))
}

/// An iterator over a span of `latest` that has an end.
pub(super) struct JumpingIter<'a> {
    rows: Rows<'a>,
    bounds: KeySpan,
    iter: PlainIter<'a>,
    /// The key before the last step: RocksDB does not tell where it gave up.
    left: Vec<u8>,
    /// Set if a search has left the bounds, or has failed.
    ended: Option<Result<(), EngineError>>,
}

impl<'a> JumpingIter<'a> {
    pub fn new(rows: Rows<'a>, lower: &[u8], upper: &[u8]) -> Self {
        let mut options = bounded(lower, upper);
        options.set_max_skippable_internal_keys(SKIPPED_MAX);
        let bounds = KeySpan::new(Bytes::copy_from_slice(lower), Bytes::copy_from_slice(upper));
        Self { iter: rows.iter(options), rows, bounds, left: Vec::new(), ended: None }
    }

    fn has_given_up(&self) -> bool {
        !self.iter.0.valid()
            && self.iter.0.status().is_err_and(|error| error.kind() == ErrorKind::Incomplete)
    }

    /// After a move, completes it if RocksDB has given up. The move was to the first row at or
    /// above `from`, or with `reverse` to the last row below it.
    fn complete(&mut self, reverse: bool, from: impl FnOnce(&Self) -> Bytes) {
        self.ended = None;
        if !self.has_given_up() {
            return;
        }
        let KeySpan { start, end } = self.bounds.clone();
        let rest = match reverse {
            true => KeySpan::new(start, end.min(from(self))),
            false => KeySpan::new(start.max(from(self)), end),
        };
        match self.search(rest, reverse) {
            Ok(true) => {}
            Ok(false) => self.ended = Some(Ok(())),
            Err(error) => self.ended = Some(Err(error)),
        }
    }

    /// Moves to the first or last row of a span. Returns false if the span has none.
    fn search(&mut self, mut rest: KeySpan, reverse: bool) -> Result<bool, EngineError> {
        while rest.start < rest.end {
            let (stretch, known) = self.rows.gaps.stretch(&rest, reverse, self.rows.epoch);
            if known == Knowledge::Unknown {
                learn(self.rows, &stretch, reverse);
            }
            if known != Knowledge::Empty
                && let Some(key) =
                    edge(self.rows.iter(bounded(&stretch.start, &stretch.end)), reverse)?
            {
                self.move_to(&key);
                return Ok(true);
            }
            if reverse {
                self.iter.seek_before(&stretch.start);
                rest.end = stretch.start;
            } else {
                self.iter.seek(&stretch.end);
                rest.start = stretch.end;
            }
            if !self.has_given_up() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Moves to a key that has a row.
    fn move_to(&mut self, key: &[u8]) {
        self.iter.seek(key);
        if self.has_given_up() {
            self.iter = self.rows.iter(bounded(&self.bounds.start, &self.bounds.end));
            self.iter.seek(key);
        }
    }

    /// Remembers the current key. Returns false if there is none.
    fn leave(&mut self) -> bool {
        let Some(key) = self.iter.0.key() else { return false };
        self.left.clear();
        self.left.extend_from_slice(key);
        true
    }
}

impl EngineIter for JumpingIter<'_> {
    fn seek(&mut self, key: &[u8]) {
        self.iter.seek(key);
        self.complete(false, |_| Bytes::copy_from_slice(key));
    }

    fn seek_before(&mut self, key: &[u8]) {
        self.iter.seek_before(key);
        self.complete(true, |_| Bytes::copy_from_slice(key));
    }

    fn seek_first(&mut self) {
        self.iter.seek_first();
        self.complete(false, |iter| iter.bounds.start.clone());
    }

    fn seek_last(&mut self) {
        self.iter.seek_last();
        self.complete(true, |iter| iter.bounds.end.clone());
    }

    fn next(&mut self) {
        if self.leave() {
            self.iter.0.next();
            self.complete(false, |iter| next_key(&iter.left));
        }
    }

    fn prev(&mut self) {
        if self.leave() {
            self.iter.0.prev();
            self.complete(true, |iter| Bytes::copy_from_slice(&iter.left));
        }
    }

    fn item(&self) -> Option<(&[u8], &[u8])> {
        self.iter.item()
    }

    fn status(&self) -> Result<(), EngineError> {
        self.ended.clone().unwrap_or_else(|| self.iter.status())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

    use super::SKIPPED_MAX;
    use crate::engine::{Batch, Cf, Engine, EngineSnapshot, MemEngine, RocksConfig, RocksEngine};

    fn change(engine: &dyn Engine, keys: impl Iterator<Item = u16>, is_put: bool) {
        let mut batch = Batch::new();
        for key in keys.map(u16::to_be_bytes) {
            if is_put { batch.put(Cf::Latest, &key, b"") } else { batch.delete(Cf::Latest, &key) }
        }
        engine.write(&batch).expect("writes");
    }

    fn keys(snapshot: &dyn EngineSnapshot, (lower, upper): (u16, u16), read: Read) -> Vec<Vec<u8>> {
        let mut iter = snapshot.iter(Cf::Latest, &lower.to_be_bytes(), &upper.to_be_bytes());
        if read.reverse {
            iter.seek_last()
        } else {
            iter.seek_first()
        }
        let mut found = Vec::new();
        iter.take_while(read.reverse, &mut |key, _| {
            found.push(key.to_vec());
            found.len() < read.rows
        });
        iter.status().expect("reads");
        found
    }

    #[derive(Debug, Clone, Copy)]
    struct Read {
        reverse: bool,
        rows: usize,
    }

    #[test]
    fn the_ends_of_a_queue_cost_the_same_after_many_rows() {
        set_perf_stats(PerfStatsLevel::EnableCount);
        for reverse in [false, true] {
            let dir = tempfile::tempdir().expect("a folder");
            let engine = RocksEngine::open(dir.path(), RocksConfig::default()).expect("opens");
            let key = |nth: u16| if reverse { 50_000 - nth } else { nth };
            change(&engine, (0..10).map(key), true);
            let (mut counters, mut most) = (PerfContext::default(), 0);
            for nth in 0..20_000 {
                counters.reset();
                let head = keys(&*engine.snapshot(), (0, u16::MAX), Read { reverse, rows: 1 });
                most = most.max(counters.metric(PerfMetric::InternalDeleteSkippedCount));
                assert_eq!(head, [key(nth).to_be_bytes()]);
                change(&engine, std::iter::once(key(nth)), false);
                change(&engine, std::iter::once(key(nth + 10)), true);
            }
            assert!(most <= 6 * SKIPPED_MAX, "a read stepped over {most} tombstones");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

        #[test]
        fn gaps_hide_no_row_of_any_snapshot(
            steps in prop::collection::vec((0..8u8, 0..600u16, 1..200u16, any::<bool>()), 20..120),
        ) {
            let dir = tempfile::tempdir().expect("a folder");
            let rocks = RocksEngine::open(dir.path(), RocksConfig::default()).expect("opens");
            let memory = MemEngine::new();
            let engines: [&dyn Engine; 2] = [&rocks, &memory];
            let mut older = engines.map(Engine::snapshot);
            for (kind, first, count, reverse) in steps {
                let (bounds, read) = ((first, first + 3 * count), Read { reverse, rows: 1_000 });
                let both = |keys: std::ops::Range<u16>, is_put| {
                    engines.iter().for_each(|engine| change(*engine, keys.clone(), is_put));
                };
                match kind {
                    0 => both(first..first + count, true),
                    1 => both(first..first + 1, true),
                    2 | 3 => both(first..first + count, false),
                    4 => older = engines.map(Engine::snapshot),
                    _ => {}
                }
                for [found, expected] in [&engines.map(Engine::snapshot), &older] {
                    prop_assert_eq!(keys(&**found, bounds, read), keys(&**expected, bounds, read));
                }
            }
        }
    }
}
