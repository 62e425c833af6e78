//! Rule S13: the engine shows the same rows with its span cache as its twin without one.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{Bucket, index_prefix, prefix_end};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;

use super::segment::SortedRows;
use super::span_cache::SpanCache;
use super::{
    Batch, BlockCache, Cf, Engine, EngineError, EngineIter, EngineSnapshot, KeySpan, MemEngine,
    RocksConfig, RocksEngine,
};

fn open(cache_bytes: usize) -> (RocksEngine, TempDir) {
    let dir = tempfile::tempdir().expect("a folder");
    let config = RocksConfig::with_cache(BlockCache::new(cache_bytes));
    (RocksEngine::open(dir.path(), config).expect("opens"), dir)
}

/// The keys of one of three indexes. The first two adjoin.
fn index(number: u8) -> Bytes {
    match number {
        0 | 1 => index_prefix(7, u32::from(number) + 1),
        _ => Bucket { group: 1, number: 3 }.key(&index_prefix(8, 1)),
    }
}

fn key(of_index: u8, parent: u16, child: u8) -> Bytes {
    [&index(of_index)[..], &parent.to_be_bytes(), &[child]].concat().into()
}

fn whole(prefix: &[u8]) -> KeySpan {
    KeySpan::new(Bytes::copy_from_slice(prefix), prefix_end(prefix))
}

fn children(of_index: u8, parent: u16) -> KeySpan {
    whole(&[&index(of_index)[..], &parent.to_be_bytes()].concat())
}

fn batch_of(keys: impl IntoIterator<Item = Bytes>, value: Option<&[u8]>) -> Batch {
    let mut batch = Batch::new();
    for key in keys {
        match value {
            Some(value) => batch.put(Cf::Latest, &key, value),
            None => batch.delete(Cf::Latest, &key),
        }
    }
    batch
}

/// The first keys of a span.
fn scan(engine: &dyn Engine, span: &KeySpan, rows_max: usize) -> Vec<Bytes> {
    let snapshot = engine.snapshot();
    let mut iter = snapshot.iter(Cf::Latest, &span.start, &span.end);
    iter.seek_first();
    let mut keys = Vec::new();
    iter.take_while(false, &mut |key, _| {
        keys.push(Bytes::copy_from_slice(key));
        keys.len() < rows_max
    });
    iter.status().expect("reads");
    keys
}

fn reads_of(engine: &RocksEngine, work: impl FnOnce()) -> u64 {
    let before = engine.metrics().reads;
    work();
    engine.metrics().reads - before
}

/// Looks each key up, as a leader's test does, and writes them.
fn commit(engine: &RocksEngine, keys: &[Bytes], value: Option<&[u8]>) {
    keys.iter().for_each(|key| drop(engine.current().get(Cf::Latest, key).expect("reads")));
    engine.write(&batch_of(keys.iter().cloned(), value)).expect("writes");
}

/// Adds orders with ten lines each to index 0, and to the queue in index 1.
fn place(engine: &RocksEngine, orders: Range<u16>) {
    for order in orders {
        let lines = (0..10).map(|line| key(0, order, line));
        commit(engine, &Vec::from_iter(lines.chain([key(1, order, 0)])), Some(&[1; 60]));
    }
}

fn deliver(engine: &RocksEngine, orders: Range<u16>) {
    for order in orders {
        let oldest = scan(engine, &whole(&index(1)), 1);
        assert_eq!(oldest, [key(1, order, 0)]);
        commit(engine, &oldest, None);
        let lines = scan(engine, &children(0, order), usize::MAX);
        assert_eq!(lines.len(), 10);
        commit(engine, &lines, Some(&[2; 68]));
    }
}

#[test]
fn placing_and_delivering_an_order_makes_no_read_of_rocksdb() {
    let (engine, _dir) = open(64 << 20);
    place(&engine, 0..20);
    deliver(&engine, 0..10);
    assert_eq!(reads_of(&engine, || place(&engine, 20..500)), 0);
    assert_eq!(reads_of(&engine, || deliver(&engine, 10..500)), 0);
    assert_eq!(reads_of(&engine, || assert!(scan(&engine, &whole(&index(1)), 1).is_empty())), 0);
}

#[test]
fn a_short_scan_is_kept_when_it_follows_one_nearby_and_a_long_one_never() {
    let (engine, _dir) = open(64 << 20);
    let rows = (0..100).flat_map(|parent| (0..10).map(move |child| key(0, parent, child)));
    engine.write(&batch_of(rows, Some(&[1; 60]))).expect("writes");
    let reads = |span: KeySpan| reads_of(&engine, || drop(scan(&engine, &span, usize::MAX)));
    assert_eq!([0; 3].map(|_| reads(whole(&index(0)))), [1, 1, 1]);
    assert_eq!([5, 5, 5, 9, 9].map(|parent| reads(children(0, parent))), [1, 1, 0, 1, 0]);
}

#[test]
fn scans_all_over_a_large_table_are_rarely_kept() {
    let cache = cache_of_nothing(64 << 10);
    let mut random = StdRng::seed_from_u64(1);
    let mut kept = 0;
    for _ in 0..10_000 {
        let span = children(1, 2 * random.random_range(0..2_000));
        if cache.admits(&span.start) {
            fill_with_nothing(&cache, 1, &span);
            kept += 1;
        }
    }
    assert!(kept < 1_000, "{kept}");
}

#[test]
fn a_scan_that_misses_the_head_of_a_cached_queue_steps_over_few_tombstones() {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    let (engine, _dir) = open(64 << 20);
    let queue = whole(&index(1));
    for nth in 0..5_200 {
        commit(&engine, &[key(1, nth, 0)], Some(b""));
        commit(&engine, &scan(&engine, &queue, 1), None);
    }
    let older = engine.snapshot();
    commit(&engine, &[key(1, 5_200, 0)], Some(b""));
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    counters.reset();
    let mut iter = older.iter(Cf::Latest, &queue.start, &queue.end);
    iter.seek_first();
    assert_eq!(iter.item(), None);
    let skipped = counters.metric(PerfMetric::InternalDeleteSkippedCount);
    assert!((1..2_500).contains(&skipped), "{skipped}");
}

/// A cache that knows index 0 to be empty.
fn cache_of_nothing(bytes: usize) -> SpanCache {
    let cache = SpanCache::new(bytes);
    fill_with_nothing(&cache, 0, &whole(&index(0)));
    cache
}

fn fill_with_nothing(cache: &SpanCache, of_index: u8, KeySpan { start, end }: &KeySpan) {
    cache.fill(&index(of_index), (&start[..], &end[..]), &SortedRows::default(), cache.visible());
}

fn put(cache: &SpanCache, keys: impl IntoIterator<Item = Bytes>) {
    cache.write(batch_of(keys, Some(&[1; 60])).ops(), || Ok(())).expect("writes");
}

/// Whether a key has a row, if that is known.
fn has_row(cache: &SpanCache, key: &[u8]) -> Option<bool> {
    cache.find(key, cache.visible()).map(|found| found.value().is_some())
}

#[test]
fn a_write_counts_only_when_it_and_all_earlier_ones_are_visible() {
    let cache = cache_of_nothing(1 << 20);
    let known = || [1, 2, 3].map(|parent| has_row(&cache, &key(0, parent, 0)));
    let first = batch_of([key(0, 1, 0), key(1, 1, 0)], Some(b"row"));
    let meanwhile = || {
        put(&cache, [key(0, 2, 0)]);
        assert_eq!(known(), [None, None, Some(false)]);
        fill_with_nothing(&cache, 1, &whole(&index(1)));
        Ok(())
    };
    cache.write(first.ops(), meanwhile).expect("writes");
    assert_eq!(known(), [Some(true), Some(true), Some(false)]);
    assert_eq!(has_row(&cache, &key(1, 1, 0)), None);

    let fails = || {
        assert_eq!(known(), [None; 3]);
        Err(EngineError::Storage("the disk is full".into()))
    };
    assert!(cache.write(batch_of([key(0, 1, 0)], None).ops(), fails).is_err());
    assert_eq!((known(), cache.bytes()), ([None; 3], 0));
}

#[test]
fn loads_and_followers_leave_no_rows_in_the_cache() {
    let cache = cache_of_nothing(1 << 20);
    let empty = cache.bytes();
    put(&cache, (0..5_000).map(|parent| key(0, parent, 0)));
    (0..5_000).for_each(|parent| put(&cache, [key(1, parent, 0)]));
    assert!(cache.bytes() < 2 * empty, "{}", cache.bytes());
    assert_eq!(has_row(&cache, &key(0, 5_000, 0)), Some(false), "the next checks are answered");

    // The leadership has moved away.
    (5_000..9_000).for_each(|parent| put(&cache, [key(0, parent, 0)]));
    let kept = (0..9_000).filter(|parent| has_row(&cache, &key(0, *parent, 0)).is_some());
    assert!(kept.count() <= 1_024);
}

#[test]
fn spans_in_use_stay_and_the_memory_is_bounded() {
    const BYTES: usize = 64 << 10;
    let cache = cache_of_nothing(BYTES);
    fill_with_nothing(&cache, 1, &children(1, 0));
    for parent in 0..20_000 {
        assert_eq!(has_row(&cache, &key(1, 0, 0)), Some(false));
        if has_row(&cache, &key(0, parent, 0)).is_none() {
            fill_with_nothing(&cache, 0, &KeySpan::new(key(0, parent, 0), prefix_end(&index(0))));
        }
        put(&cache, [key(0, parent, 0)]);
        assert!(cache.bytes() <= BYTES);
    }
    assert_eq!([0, 19_990].map(|parent| has_row(&cache, &key(0, parent, 0))), [None, Some(true)]);
}

#[test]
fn scans_beside_writers_see_whole_batches() {
    const ROWS: u16 = 20;
    let (engine, _dir) = open(1 << 20);
    let is_done = AtomicBool::new(false);
    let rotate = |queue: u8| {
        for head in 0..1_500 {
            let mut batch = batch_of([key(0, head, queue)], None);
            batch.put(Cf::Latest, &key(0, head + ROWS, queue), &[1; 30]);
            engine.write(&batch).expect("writes");
            let found = scan(&engine, &whole(&index(0)), usize::MAX);
            assert!(found.contains(&key(0, head + ROWS, queue)), "a write that has returned");
            assert_eq!(found.len(), 2 * usize::from(ROWS));
        }
    };
    let first = (0..ROWS).flat_map(|parent| [0, 1].map(|queue| key(0, parent, queue)));
    engine.write(&batch_of(first, Some(b""))).expect("writes");
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let found = scan(&engine, &whole(&index(0)), usize::MAX);
                assert_eq!(found.len(), 2 * usize::from(ROWS));
            }
        });
        let writers = [0, 1].map(|queue| threads.spawn(move || rotate(queue)));
        let are_right = writers.map(|writer| writer.join().is_ok());
        is_done.store(true, Ordering::Relaxed);
        assert_eq!(are_right, [true; 2]);
    });
}

/// Draws keys, spans and changes, which often meet.
struct Draws(StdRng);

impl Draws {
    fn key(&mut self, of_index: u8) -> Bytes {
        let key = key(of_index, self.0.random_range(0..24), self.0.random_range(0..4));
        // Some keys are prefixes of others, and directly precede them.
        key.slice(..key.len() - usize::from(self.0.random_ratio(1, 8)))
    }

    fn span(&mut self) -> KeySpan {
        let of_index = self.0.random_range(0..3);
        let mut bounds = [self.key(of_index), self.key(of_index)];
        bounds.sort();
        let [start, end] = bounds;
        match self.0.random_range(0..8) {
            0 | 1 => whole(&index(of_index)),
            2 => KeySpan::new(start, prefix_end(&index(of_index.max(1)))),
            3 | 4 => children(of_index, self.0.random_range(0..24)),
            _ => KeySpan::new(start, end),
        }
    }

    fn value(&mut self) -> Vec<u8> {
        let length = if self.0.random_ratio(1, 60) { 5_000 } else { self.0.random_range(0..80) };
        vec![self.0.random(); length]
    }

    fn sorted_rows(&mut self) -> Batch {
        let of_index = self.0.random_range(0..3);
        let keys = std::collections::BTreeSet::from_iter((0..3).map(|_| self.key(of_index)));
        batch_of(keys, Some(&self.value()))
    }

    /// Changes an engine in one of the ways in which rows come and go.
    fn change(&mut self, engine: &dyn Engine) -> Result<(), EngineError> {
        let mut batch = Batch::new();
        let count = match self.0.random_range(0..100) {
            0 => return engine.ingest_sorted(Cf::Latest, &self.sorted_rows()),
            1 => {
                let rows = self.sorted_rows();
                let span = rows.span_of_sorted().expect("it has rows");
                return engine.ingest_file(&span, &engine.build_file(&rows)?);
            }
            2 => {
                // The rows of a span come back from a range snapshot.
                let span = self.span();
                let dir = tempfile::tempdir().expect("a folder");
                let files =
                    engine.export(&*engine.snapshot(), &span, Timestamp::ZERO, dir.path())?;
                engine.write(&batch_of(scan(engine, &span, usize::MAX), None))?;
                assert!(scan(engine, &span, 1).is_empty());
                return engine.ingest(&Vec::from_iter(files.into_iter().map(|f| (f.cf, f.path))));
            }
            3..6 => 600,
            6..20 => return engine.write(&batch_of(scan(engine, &self.span(), 20), None)),
            _ => self.0.random_range(1..8),
        };
        let of_index = self.0.random_range(0..3);
        for _ in 0..count {
            match self.0.random_range(0..100) {
                0 if count < 8 => {
                    let span = self.span();
                    batch.delete_range(Cf::Latest, &span.start, &span.end);
                }
                0..25 => batch.delete(Cf::Latest, &self.key(of_index)),
                _ => batch.put(Cf::Latest, &self.key(of_index), &self.value()),
            }
        }
        engine.write(&batch)
    }

    /// What look-ups of some keys find.
    fn look_up(&mut self, view: &dyn EngineSnapshot) -> Vec<Option<Bytes>> {
        let of_index = self.0.random_range(0..3);
        let keys = Vec::from_iter((0..4).map(|_| self.key(of_index)));
        let mut found = vec![None; 2];
        let mut take = |place: usize, value: &[u8]| {
            found[place] = Some(Bytes::copy_from_slice(value));
        };
        view.read_each(Cf::Latest, &keys[..2], &mut take).expect("reads");
        found.extend(keys[2..].iter().map(|key| view.get(Cf::Latest, key).expect("reads")));
        found
    }

    /// The rows that an iterator comes to. Most walks are scans; some turn and seek.
    fn walk(&mut self, iter: &mut dyn EngineIter, is_new: bool) -> Vec<Option<Bytes>> {
        let mut seen = Vec::new();
        let mut reverse = self.0.random_ratio(1, 3);
        let of_index = self.0.random_range(0..3);
        match (self.0.random_range(0..8), reverse) {
            (0, false) => iter.seek(&self.key(of_index)),
            (0, true) => iter.seek_before(&self.key(of_index)),
            (1..6, _) if !is_new => {}
            (_, false) => iter.seek_first(),
            (_, true) => iter.seek_last(),
        }
        for _ in 0..1 << self.0.random_range(0..8) {
            let Some((key, value)) = iter.item() else { break };
            seen.extend([key, value].map(|bytes| Some(Bytes::copy_from_slice(bytes))));
            reverse ^= self.0.random_ratio(1, 100);
            if reverse { iter.prev() } else { iter.next() }
        }
        iter.status().expect("reads");
        seen
    }
}

/// All that a seed's readers see of an engine. Their snapshots and iterators outlive changes.
fn observe(engine: &dyn Engine, seed: u64) -> Vec<Vec<Option<Bytes>>> {
    let mut draws = Draws(StdRng::seed_from_u64(seed));
    let mut seen = Vec::new();
    for _ in 0..60 {
        let older = engine.snapshot();
        let span = draws.span();
        let mut open = older.iter(Cf::Latest, &span.start, &span.end);
        seen.push(draws.walk(&mut *open, true));
        for _ in 0..draws.0.random_range(0..8) {
            draws.change(engine).expect("writes");
            seen.push(draws.look_up(&*engine.current()));
            for view in [&engine.snapshot(), &older] {
                let span = draws.span();
                seen.push(draws.walk(&mut *view.iter(Cf::Latest, &span.start, &span.end), true));
                seen.push(draws.look_up(&**view));
            }
        }
        seen.push(draws.walk(&mut *open, false));
    }
    seen
}

/// Whether the readers of a seed see the same as without a cache. Every other cache evicts.
fn is_right(seed: u64) -> bool {
    let (engine, _dir) = open(if seed.is_multiple_of(2) { 64 << 20 } else { 96 << 10 });
    observe(&engine, seed) == observe(&MemEngine::new(), seed)
}

#[test]
fn readers_see_the_same_with_and_without_the_cache() {
    let first = std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse().unwrap_or(0u64));
    for seed in (0..8).map(|nth| first.wrapping_mul(8).wrapping_add(nth)) {
        assert!(is_right(seed), "seed {seed}");
    }
}

#[test]
fn planted_bugs_of_the_cache_are_found() {
    for bug in [Bug::SegmentTooNew, Bug::StaleSpanCached, Bug::SegmentOutlivesFile] {
        // A bug is injected for one thread.
        let search = || {
            bug.inject();
            !(0..8).all(is_right)
        };
        let is_found = std::thread::scope(|threads| threads.spawn(search).join());
        assert!(is_found.unwrap_or(true), "{bug:?}");
    }
}
