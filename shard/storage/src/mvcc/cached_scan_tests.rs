//! A scan gives the same rows with and without the column cache.

use std::any::Any;

use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::test_runner::RngAlgorithm::ChaCha;
use proptest::test_runner::{Config, TestRng, TestRunner};
use quorate_proto::TxnId;
use quorate_proto::programs::{Columns, Piece, ScanRun};
use quorate_txn::apply::{Mutation, StateView as _};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::leader::{DecidedLock, Window};
use quorate_txn::state::{Interval, Lock, TxnMeta, Version};

use super::*;
use crate::engine::{Batch, MemEngine};
use crate::mvcc::{EngineView, RecentDeletes, apply_mutations};

const KEYS: u8 = 40;
/// A value that no decoder takes.
const UNDECODABLE: u8 = 0;
const WRITER: TxnId = TxnId(7);

type Row = (Vec<u8>, Vec<u8>);

/// Whole rows, which count as having the columns of a set of bits.
#[derive(Debug, Clone, Default)]
struct Rows {
    columns: u8,
    rows: Vec<Row>,
}

fn rows_of(columns: &dyn Columns) -> &Rows {
    (columns as &dyn Any).downcast_ref().expect("there are no others")
}

impl Columns for Rows {
    fn bytes(&self) -> usize {
        100 * self.rows.len()
    }

    fn decoder(&self) -> Option<Box<dyn ColumnDecoder>> {
        Some(Box::new(Self { columns: self.columns, rows: Vec::new() }))
    }

    fn merged(&self, new: &dyn Columns, pieces: &[Piece]) -> Option<Arc<dyn Columns>> {
        let source = |piece: &Piece| if piece.is_new { rows_of(new) } else { self };
        let rows = pieces.iter().flat_map(|piece| source(piece).rows[piece.rows.clone()].to_vec());
        Some(Arc::new(Self { columns: self.columns, rows: rows.collect() }))
    }

    fn equals(&self, rows: Range<usize>, other: &dyn Columns) -> bool {
        self.rows[rows] == rows_of(other).rows
    }
}

impl ColumnDecoder for Rows {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        (value != [UNDECODABLE]).then(|| self.rows.push((key.into(), value.into())))
    }

    fn finish(self: Box<Self>) -> Option<Arc<dyn Columns>> {
        Some(Arc::new(*self))
    }
}

impl ScanRun for Rows {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<bool, String> {
        self.rows.push((key.into(), value.into()));
        Ok(true)
    }

    fn output(&mut self) -> Result<Bytes, String> {
        unreachable!("the test takes the rows")
    }
}

impl ColumnReader for Rows {
    fn can_read(&self, columns: &dyn Columns) -> bool {
        self.columns & !rows_of(columns).columns == 0
    }

    fn decoder(&self, besides: Option<&dyn Columns>) -> Option<Box<dyn ColumnDecoder>> {
        let columns = self.columns | besides.map_or(0, |known| rows_of(known).columns);
        Some(Box::new(Self { columns, rows: Vec::new() }))
    }

    fn read(&mut self, columns: &dyn Columns, rows: Range<usize>) -> Result<bool, String> {
        assert!(self.can_read(columns));
        self.rows.extend_from_slice(&rows_of(columns).rows[rows]);
        Ok(false)
    }
}

fn key_of(number: u8) -> Bytes {
    // Some keys are prefixes of others.
    Bytes::from([b'k', number / 2, 0][..2 + usize::from(number % 2)].to_vec())
}

fn span_of(from: u8, upto: u8) -> KeySpan {
    KeySpan::new(key_of(from.min(upto)), key_of(from.max(upto) + 1))
}

/// An engine with what a range knows of it.
struct Store {
    engine: MemEngine,
    /// The time of the last write and of the last delete.
    times: Mutex<(u64, u64)>,
    deletes: Mutex<RecentDeletes>,
}

impl Store {
    fn with_rows(keys: u8) -> Self {
        let deletes = Mutex::new(RecentDeletes::new(Timestamp::ZERO));
        let store = Self { engine: MemEngine::new(), times: Mutex::default(), deletes };
        (0..keys).for_each(|key| store.write(key, Some(1), false));
        store
    }

    fn apply(&self, mutations: &[Mutation], is_ingested: bool) {
        let mut batch = Batch::new();
        apply_mutations(mutations, quorate_proto::NEWEST_FORMAT, &mut batch);
        match is_ingested {
            true => self.engine.ingest_sorted(Cf::Latest, &batch).expect("in memory"),
            false => self.engine.write(&batch).expect("in memory"),
        }
    }

    fn write(&self, key: u8, value: Option<u8>, is_ingested: bool) {
        let key = key_of(key);
        let mut times = self.times.lock();
        times.0 += 1;
        let now = Timestamp(times.0);
        let current = EngineView::new(&*self.engine.snapshot(), KeySpan::default()).latest(&key);
        let ended = current.expect("it reads").map(|version| Interval::ended(&version, now, now));
        let mut mutations = vec![Mutation::RemoveLock { key: key.clone() }];
        mutations
            .extend(ended.map(|interval| Mutation::PutInterval { key: key.clone(), interval }));
        self.apply(&mutations, false);
        let Some(value) = value else {
            times.1 = now.0;
            self.deletes.lock().add(&key, now);
            return self.apply(&[Mutation::RemoveLatest { key }], false);
        };
        let version = Version { commit_ts: now, local_ts: now, value: vec![value].into() };
        self.apply(&[Mutation::PutLatest { key, version }], is_ingested);
    }

    fn lock(&self, key: u8, value: Option<u8>) {
        let now = Timestamp(self.times.lock().0);
        let lock = Lock {
            is_pushable: false,
            part: None,
            txn: TxnMeta {
                id: WRITER,
                anchor: "anchor".into(),
                commit_start: now,
                epoch: Default::default(),
            },
            min_commit_ts: now,
            local_ts: now,
            value: value.map(|value| vec![value].into()),
            known_absent: false,
        };
        self.apply(&[Mutation::PutLock { key: key_of(key), lock }], false);
    }
}

#[derive(Debug, Clone, Default)]
struct Look {
    span: (u8, u8),
    /// How far the read timestamp is behind, and how far its uncertainty reaches.
    window: (u64, u64),
    limits: ScanLimits,
    columns: u8,
    /// The keys whose locks it sees through; without a list it meets locks in the snapshot.
    decided: Option<Vec<u8>>,
    /// Whether the range ends with the span, as after a split.
    is_cut: bool,
    /// Writes that come after a snapshot, the last one first.
    meanwhile: Vec<(u8, Option<u8>)>,
}

struct Reading<'a> {
    store: &'a Store,
    window: Window,
    locks: Locks,
    bounds: KeySpan,
    meanwhile: Mutex<Vec<(u8, Option<u8>)>>,
}

impl RangeRead for Reading<'_> {
    fn at(&self) -> ReadAt {
        if let Some((key, value)) = self.meanwhile.lock().pop() {
            self.store.write(key, value, false);
        }
        let delete_watermark = Timestamp(self.store.times.lock().1);
        ReadAt { window: self.window, locks: self.locks.clone(), delete_watermark }
    }

    fn deleted(&self, after: Timestamp, span: &KeySpan) -> Option<Vec<Bytes>> {
        self.store.deletes.lock().after(after, span)
    }

    fn has(&self, span: &KeySpan) -> bool {
        self.bounds.start <= span.start && span.end <= self.bounds.end
    }
}

/// Scans in pages with the cache and at once without it, and compares.
fn compare(store: &Store, look: &Look) -> CachedCounts {
    let mut span = span_of(look.span.0, look.span.1);
    let now = store.times.lock().0;
    let read_ts = Timestamp(now.saturating_sub(look.window.0).max(1));
    let upto = Timestamp(now.min(read_ts.0 + look.window.1));
    let mut decided = Vec::from_iter(look.decided.iter().flatten().map(|key| key_of(*key)));
    decided.retain(|key| span.contains(key));
    decided.sort();
    decided.dedup();
    let decided =
        decided.into_iter().map(|key| DecidedLock { key, txn: WRITER, commit_ts: read_ts });
    let reading = Reading {
        store,
        window: Window { read_ts, upto, observed: Timestamp::MAX },
        locks: if look.decided.is_some() {
            Locks::Asked(decided.collect())
        } else {
            Locks::InSnapshot(None)
        },
        bounds: if look.is_cut { span.clone() } else { span_of(0, 250) },
        meanwhile: Mutex::default(),
    };
    let request = ScanRequest {
        span: span.clone(),
        reverse: false,
        at: reading.at(),
        after: Timestamp::ZERO,
        limits: ScanLimits::default(),
        deleted: None,
    };
    let snapshot = store.engine.snapshot();
    let mut expected = Vec::new();
    let expected_end = scan(&*snapshot, &request, &mut |key, value| {
        expected.push((key.to_vec(), value.to_vec()));
        true
    });
    // A write removes its key's lock, which would change the answer.
    let is_unlocked = |key: u8| snapshot.get(Cf::Locks, &key_of(key)) == Ok(None);
    reading.meanwhile.lock().extend(look.meanwhile.iter().filter(|(key, _)| is_unlocked(*key)));
    let mut reader = Rows { columns: look.columns, rows: Vec::new() };
    loop {
        let before = reader.rows.len() as u64;
        let (end, counts) = scan_cached(&store.engine, &reading, &span, look.limits, &mut reader)
            .expect("it reads");
        assert_eq!(counts.rows, reader.rows.len() as u64 - before);
        assert!(look.limits.rows == 0 || counts.rows <= look.limits.rows);
        let ScanEnd::More(rest) = end else {
            assert_eq!((Ok(end), reader.rows), (expected_end, expected));
            assert!(store.engine.columns().bytes() <= store.engine.columns().config().bytes);
            return counts;
        };
        assert!(rest.start > span.start, "the scan advances");
        span = rest;
    }
}

#[derive(Debug, Clone)]
enum Op {
    Write { key: u8, value: Option<u8>, is_ingested: bool },
    Lock(u8, Option<u8>),
    Clear(u8, u8),
    ForgetDeletes,
    Look(Look),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    use proptest::collection::vec;
    use proptest::option::weighted;
    let write = || (0..KEYS, weighted(0.7, 0..60u8));
    let behind = prop_oneof![Just((0, 0)), (0..12u64, prop_oneof![3 => Just(0), 1 => 0..4u64])];
    let span = prop_oneof![Just((0, KEYS)), (0..KEYS, 0..KEYS)];
    let limits = (0..30u64, 0..900u64).prop_map(|(rows, bytes)| ScanLimits { rows, bytes });
    let decided = weighted(0.8, vec(0..KEYS, 0..5));
    let look = (span, behind, limits, 0..4u8, decided, any::<bool>(), vec(write(), 0..3)).prop_map(
        |(span, window, limits, columns, decided, is_cut, meanwhile)| {
            Op::Look(Look { span, window, limits, columns, decided, is_cut, meanwhile })
        },
    );
    let op = prop_oneof![
        30 => (write(), any::<bool>())
            .prop_map(|((key, value), is_ingested)| Op::Write { key, value, is_ingested }),
        6 => write().prop_map(|(key, value)| Op::Lock(key, value)),
        1 => (0..KEYS, 0..KEYS).prop_map(|(from, upto)| Op::Clear(from, upto)),
        2 => Just(Op::ForgetDeletes),
        30 => look,
    ];
    vec(op, 1..80)
}

fn run(ops: &[Op]) {
    let store = Store::with_rows(KEYS - 8);
    for op in ops {
        match op {
            Op::Write { key, value, is_ingested } => store.write(*key, *value, *is_ingested),
            Op::Lock(key, value) => store.lock(*key, *value),
            Op::Clear(from, upto) => {
                let KeySpan { start, end } = span_of(*from, *upto);
                let mut batch = Batch::new();
                for cf in Cf::DATA {
                    batch.delete_range(cf, &cf.bound(&start), &cf.bound(&end));
                }
                store.engine.write(&batch).expect("in memory");
            }
            Op::ForgetDeletes => store.deletes.lock().forget_upto(Timestamp::MAX),
            Op::Look(look) => drop(compare(&store, look)),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_scan_gives_the_same_rows_with_and_without_the_cache(ops in ops()) {
        run(&ops);
    }
}

#[test]
fn planted_mistakes_of_the_cache_are_found() {
    for bug in [Bug::CachedBlockTooNew, Bug::CachedIngestionUnnoticed] {
        quorate_txn::injected_bugs::assert_found("S9", bug, || {
            let config = Config {
                failure_persistence: None,
                max_shrink_iters: 0,
                ..Config::with_cases(400)
            };
            let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(ChaCha));
            let outcome = runner.run(&ops(), |ops| {
                run(&ops);
                Ok(())
            });
            outcome.expect("the rows are the same");
        });
    }
}

fn whole(keys: Range<u8>) -> Look {
    Look { span: (keys.start, keys.end - 1), decided: Some(Vec::new()), ..Look::default() }
}

#[test]
fn changed_rows_are_merged_once_and_older_reads_keep_the_cache() {
    let store = Store::with_rows(KEYS);
    let all = whole(0..KEYS);
    let counts = |look: &Look| {
        let CachedCounts { rows_cached, blocks_filled, blocks_merged, .. } = compare(&store, look);
        [rows_cached, blocks_filled, blocks_merged]
    };
    assert_eq!([counts(&all), counts(&all), counts(&all)], [[0, 5, 0], [37, 1, 0], [40, 0, 0]]);
    store.write(5, Some(2), false);
    store.write(30, None, false);
    let writing = store.engine.columns().before_write(std::iter::empty());
    assert_eq!([counts(&all), counts(&all)], [[39, 0, 2]; 2], "a write is under way");
    drop(writing);
    assert_eq!([counts(&all), counts(&all)], [[39, 0, 2], [39, 0, 0]]);
    assert_eq!(counts(&Look { window: (2, 0), ..all.clone() }), [40, 0, 2]);
    (12..16).for_each(|key| store.write(key, Some(3), false));
    assert_eq!(counts(&all), [31, 1, 0], "a block with many changes is filled anew");
}

#[test]
fn a_large_scan_evicts_nothing_until_it_comes_again_and_never_itself() {
    let store = Store::with_rows(250);
    let cached = |keys: Range<u8>| compare(&store, &whole(keys)).rows_cached;
    assert_eq!([cached(0..20), cached(0..20), cached(0..20)], [0, 17, 20]);
    assert_eq!([cached(20..250), cached(0..20)], [0, 20]);
    let passes = [(); 4].map(|()| cached(20..250));
    assert!(passes.is_sorted() && passes[0] > 100 && passes[3] < 230, "{passes:?}");
    assert_eq!(cached(0..20), 0, "what was not used between two passes has gone");
}

#[test]
fn rows_that_have_grown_large_are_not_merged_into_one_block() {
    let store = Store::with_rows(KEYS);
    let all = whole(0..KEYS);
    compare(&store, &all);
    for key in [4, 5, 6] {
        let value = vec![1; BLOCK_BYTES_MAX / 2].into();
        let version = Version { commit_ts: Timestamp(1), local_ts: Timestamp(1), value };
        store.apply(&[Mutation::PutLatest { key: key_of(key), version }], false);
    }
    assert_eq!(compare(&store, &all).blocks_merged, 0);
}
