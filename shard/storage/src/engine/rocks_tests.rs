//! Tests of the engine on RocksDB: conformance, equivalence with the in-memory engine, formats and
//! folders.

use proptest::prelude::*;
use tempfile::TempDir;

use super::super::{MemEngine, conformance};
use super::*;

fn config() -> RocksConfig {
    RocksConfig { cache: BlockCache::new(1 << 20), write_buffer_bytes: 1 << 20 }
}

fn open(dir: &Path) -> RocksEngine {
    RocksEngine::open(dir, config()).expect("opens")
}

/// Folders that live as long as the test.
struct Folders {
    root: TempDir,
    count: std::cell::Cell<u32>,
}

impl Folders {
    fn new() -> Self {
        let root = tempfile::tempdir().expect("a temporary folder");
        Self { root, count: 0.into() }
    }

    fn next(&self) -> PathBuf {
        self.count.set(self.count.get() + 1);
        let dir = self.root.path().join(self.count.get().to_string());
        fs::create_dir(&dir).expect("makes a folder");
        dir
    }
}

#[test]
fn rocks_engine_conforms() {
    let folders = Folders::new();
    let mut engine = || Box::new(open(&folders.next())) as Box<dyn Engine>;
    conformance::check(&mut engine, &mut || folders.next());
}

#[test]
fn newer_format_is_refused_by_name_and_own_format_is_opened() {
    let folders = Folders::new();
    let dir = folders.next();
    let engine = open(&dir);
    let mut batch = Batch::new();
    batch.put(Cf::Latest, b"a", b"1");
    engine.write(&batch).expect("writes");
    engine.flush().expect("flushes");
    drop(engine);
    let engine = open(&dir);
    assert!(engine.snapshot().get(Cf::Latest, b"a").expect("reads").is_some());
    batch.put(Cf::Local, local::FORMAT_KEY, &(NEWEST_FORMAT + 1).to_be_bytes());
    engine.write(&batch).expect("writes");
    engine.flush().expect("flushes");
    drop(engine);
    let error = RocksEngine::open(&dir, config()).expect_err("too new");
    let want = EngineError::NewerFormat { found: NEWEST_FORMAT + 1, known: NEWEST_FORMAT };
    assert_eq!(error, want);
}

#[test]
fn folders_of_others_are_refused_and_left_alone() {
    let folders = Folders::new();
    let dir = folders.next();
    fs::write(dir.join("letters.txt"), "dear").expect("writes");
    let error = RocksEngine::open(&dir, config()).expect_err("not ours");
    assert!(matches!(&error, EngineError::WrongFolder(why) if why.contains("letters.txt")));
    assert_eq!(fs::read_dir(&dir).expect("there").count(), 1);

    let dir = folders.next();
    let mut options = Options::default();
    options.create_if_missing(true);
    let other = DB::open(&options, &dir).expect("opens");
    other.put(b"a", b"b").expect("writes");
    drop(other);
    let error = RocksEngine::open(&dir, config()).expect_err("not ours");
    assert!(matches!(&error, EngineError::WrongFolder(why) if why.contains("not Quorate's")));
    options.create_missing_column_families(true);
    let other = DB::open_cf(&options, &dir, ["theirs"]).expect("opens");
    drop(other);
    let error = RocksEngine::open(&dir, config()).expect_err("not ours");
    assert!(matches!(&error, EngineError::WrongFolder(why) if why.contains("theirs")));
}

#[test]
fn second_open_of_the_same_folder_is_refused() {
    let folders = Folders::new();
    let dir = folders.next();
    let _engine = open(&dir);
    assert!(matches!(RocksEngine::open(&dir, config()), Err(EngineError::Storage(_))));
}

/// S2: a memtable that fills up flushes all families with it, or the applied index on the disk
/// would not be that of the rows.
#[test]
fn automatic_flush_keeps_the_applied_index_with_its_rows() {
    let folders = Folders::new();
    let small = RocksConfig { write_buffer_bytes: 64 << 10, ..config() };
    let engine = RocksEngine::open(&folders.next(), small).expect("opens");
    let persisted = |cf: Cf, key: &[u8]| {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let found = engine.db.get_cf_opt(engine.family(cf), key, &options);
        found.expect("reads").is_some()
    };
    let mut written = 0u32;
    let mut write_some = || {
        for _ in 0..50 {
            written += 1;
            let mut batch = Batch::new();
            batch.put(Cf::Latest, &written.to_be_bytes(), &[7; 1000]);
            batch.put(Cf::Local, b"applied", &written.to_be_bytes());
            engine.write(&batch).expect("writes");
        }
        written
    };
    let mut durable = None;
    for _ in 0..1000 {
        write_some();
        durable = engine.durable(b"applied").expect("reads");
        if durable.is_some() {
            break;
        }
    }
    durable.expect("a full memtable of `latest` made the applied index durable");
    // Flushes may be under way: wait until none is, with no writes meanwhile.
    let immutable = || engine.int_property(Cf::Latest, properties::NUM_IMMUTABLE_MEM_TABLE);
    let pending = || engine.int_property(Cf::Latest, properties::MEM_TABLE_FLUSH_PENDING);
    let mut looks = 0;
    while immutable() + pending() > 0 {
        looks += 1;
        assert!(looks < 10_000_000, "the flush ends");
        std::thread::yield_now();
    }
    let applied = engine.durable(b"applied").expect("reads").expect("still there");
    let applied = u32::from_be_bytes(applied[..].try_into().expect("four bytes"));
    let rows = (1..=written).filter(|row| persisted(Cf::Latest, &row.to_be_bytes()));
    assert_eq!(rows.count(), applied as usize);
    assert!(persisted(Cf::Latest, &applied.to_be_bytes()));
}

/// The filter of this many keys is larger than [`SMALL_CACHE_BYTES`].
const MANY_KEYS: u64 = 250_000;
const SMALL_CACHE_BYTES: usize = 256 << 10;

/// Rows with even keys and values that do not compress.
fn many_rows() -> impl Iterator<Item = ([u8; 8], [u8; 24])> {
    use rand::{Rng as _, SeedableRng as _};
    let mut rng = rand::rngs::StdRng::seed_from_u64(1);
    (0..MANY_KEYS).map(move |row| ((2 * row).to_be_bytes(), rng.random()))
}

fn open_with_small_cache(dir: &Path) -> RocksEngine {
    let config = RocksConfig { cache: BlockCache::new(SMALL_CACHE_BYTES), ..Default::default() };
    RocksEngine::open(dir, config).expect("opens")
}

/// Reads scattered keys after a restart, and checks the bytes that RocksDB loads for each.
fn check_bytes_per_lookup(dir: &Path) {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    const LOOKUPS: u64 = 500;
    let engine = open_with_small_cache(dir);
    let stored: u64 = engine.metrics().file_bytes.iter().sum();
    assert!(stored >= 20 * SMALL_CACHE_BYTES as u64, "{stored} bytes of files");
    let snapshot = engine.snapshot();
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    // A hit loads a filter partition, an index partition and a data block; a miss only the first.
    for (present, bytes_max) in [(true, 32 << 10), (false, 8 << 10)] {
        counters.reset();
        for lookup in 0..LOOKUPS {
            let key = 2 * (lookup * 104_729 % MANY_KEYS) + u64::from(!present);
            let found = snapshot.get(Cf::Latest, &key.to_be_bytes()).expect("reads");
            assert_eq!(found.is_some(), present);
        }
        let bytes = counters.metric(PerfMetric::BlockReadByte) / LOOKUPS;
        assert!(bytes <= bytes_max, "{bytes} bytes for each look-up (present: {present})");
        assert!(bytes > 0 || !present, "the counter works");
    }
    let cached = engine.metrics().cache_bytes;
    assert!(cached <= 2 * SMALL_CACHE_BYTES as u64, "{cached} bytes in the cache");
}

#[test]
fn a_lookup_reads_a_few_blocks_when_the_data_is_twenty_times_the_cache() {
    let folders = Folders::new();
    let dir = folders.next();
    let engine = open_with_small_cache(&dir);
    let mut batch = Batch::new();
    many_rows().for_each(|(key, value)| batch.put(Cf::Latest, &key, &value));
    engine.write(&batch).expect("writes");
    engine.compact(&KeySpan::default()).expect("compacts");
    drop(engine);
    check_bytes_per_lookup(&dir);
    let outside = open_with_small_cache(&dir).metrics().reader_bytes;
    assert!(outside < MANY_KEYS / 5, "the filter is partitioned: {outside} bytes stay in memory");
}

/// Old folders have such files, and they arrive in snapshots.
#[test]
fn a_lookup_does_not_reload_the_whole_filter_of_an_older_file() {
    let folders = Folders::new();
    let (dir, file) = (folders.next(), folders.next().join("old.sst"));
    let mut table = BlockBasedOptions::default();
    table.set_block_size(BLOCK_BYTES);
    table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
    table.set_format_version(5);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    let mut writer = SstFileWriter::create(&options);
    writer.open(&file).expect("opens");
    many_rows().for_each(|(key, value)| writer.put(key, value).expect("writes"));
    writer.finish().expect("finishes");
    open_with_small_cache(&dir).ingest(&[(Cf::Latest, file)]).expect("ingests");
    check_bytes_per_lookup(&dir);
}

#[derive(Debug, Clone)]
enum Op {
    Put(Cf, Vec<u8>, Vec<u8>),
    Delete(Cf, Vec<u8>),
    DeleteRange(Cf, Vec<u8>, Vec<u8>),
    Write,
    Flush,
    Compact,
    Check(Cf, Vec<u8>, Vec<u8>, Vec<u8>),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let cf = || prop::sample::select(&Cf::ALL[..]);
    // Few letters, so that keys collide; the empty key is never used.
    let key = || prop::collection::vec(prop::sample::select(&[0u8, 1, 97, 255][..]), 1..4);
    let bound = || prop_oneof![1 => Just(Vec::new()), 4 => key()];
    let value = || prop::collection::vec(any::<u8>(), 0..8);
    let op = prop_oneof![
        8 => (cf(), key(), value()).prop_map(|(c, k, v)| Op::Put(c, k, v)),
        3 => (cf(), key()).prop_map(|(c, k)| Op::Delete(c, k)),
        2 => (cf(), bound(), bound()).prop_map(|(c, a, b)| Op::DeleteRange(c, a, b)),
        4 => Just(Op::Write),
        1 => Just(Op::Flush),
        1 => Just(Op::Compact),
        3 => (cf(), bound(), bound(), key()).prop_map(|(c, a, b, k)| Op::Check(c, a, b, k)),
    ];
    prop::collection::vec(op, 1..80)
}

/// What an iterator shows of a span, in both directions and around a key.
fn observe(engine: &dyn Engine, cf: Cf, lower: &[u8], upper: &[u8], key: &[u8]) -> Vec<String> {
    let view = engine.snapshot();
    let mut seen = vec![format!("{:?}", view.get(cf, key).expect("reads"))];
    let mut iter = view.iter(cf, lower, upper);
    iter.seek_first();
    while iter.item().is_some() {
        seen.push(format!("up {:?}", iter.item()));
        iter.next();
    }
    iter.seek_last();
    while iter.item().is_some() {
        seen.push(format!("down {:?}", iter.item()));
        iter.prev();
    }
    iter.seek(key);
    seen.push(format!("at {:?}", iter.item()));
    iter.seek_before(key);
    seen.push(format!("below {:?}", iter.item()));
    seen
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn rocks_engine_and_its_twin_show_the_same(ops in ops()) {
        let folders = Folders::new();
        let engines: [Box<dyn Engine>; 2] =
            [Box::new(open(&folders.next())), Box::new(MemEngine::new())];
        // Only one of the engines stores the format version.
        let mut batch = Batch::new();
        batch.delete(Cf::Local, local::FORMAT_KEY);
        engines[0].write(&batch).expect("writes");
        batch.clear();
        for op in ops.into_iter().chain([Op::Write]) {
            match op {
                Op::Put(cf, key, value) => batch.put(cf, &key, &value),
                Op::Delete(cf, key) => batch.delete(cf, &key),
                Op::DeleteRange(cf, start, end) => batch.delete_range(cf, &start, &end),
                Op::Write => {
                    for engine in &engines {
                        engine.write(&batch).expect("writes");
                    }
                    batch.clear();
                }
                Op::Flush => engines.iter().for_each(|e| e.flush().expect("flushes")),
                Op::Compact => {
                    let all = KeySpan::default();
                    engines.iter().for_each(|e| e.compact(&all).expect("compacts"));
                }
                Op::Check(cf, lower, upper, key) => {
                    let [a, b] = [0, 1].map(|i| observe(&*engines[i], cf, &lower, &upper, &key));
                    prop_assert_eq!(a, b);
                    let [a, b] = [0, 1].map(|i| engines[i].durable(&key).expect("reads"));
                    prop_assert_eq!(a, b);
                }
            }
        }
        for cf in Cf::ALL {
            let [a, b] = [0, 1].map(|i| observe(&*engines[i], cf, b"", b"", b"a"));
            prop_assert_eq!(a, b);
        }
    }
}

fn row_key(prefix: u8, number: u16) -> Vec<u8> {
    [&quorate_txn::keys::index_prefix(1, 1)[..], &[prefix], &number.to_be_bytes()].concat()
}

/// Checks that each key is absent and inserts it. Returns the reads of RocksDB.
fn reads_to_insert(engine: &RocksEngine, keys: impl Iterator<Item = Vec<u8>>) -> u64 {
    let before = engine.metrics().reads;
    for key in keys {
        assert_eq!(engine.current().get(Cf::Latest, &key), Ok(None));
        let mut batch = Batch::new();
        batch.put(Cf::Latest, &key, b"row");
        engine.write(&batch).expect("writes");
    }
    engine.metrics().reads - before
}

#[test]
fn rows_that_are_read_together_come_from_the_cache_until_they_change() {
    let dir = tempfile::tempdir().expect("a folder");
    let engine = RocksEngine::open(dir.path(), RocksConfig::default()).expect("opens");
    let keys = Vec::from_iter((0..300).map(|number| Bytes::from(row_key(0, number))));
    let write = |keys: &[Bytes], value: &[u8]| {
        let mut batch = Batch::new();
        keys.iter().for_each(|key| batch.put(Cf::Latest, key, value));
        engine.write(&batch).expect("writes");
    };
    let reads_and_new_rows = || {
        let before = engine.metrics().reads;
        let mut new = Vec::new();
        let mut take = |place, value: &[u8]| new.extend((value == b"new").then_some(place));
        engine.current().read_each(Cf::Latest, &keys, &mut take).expect("reads");
        new.sort_unstable();
        (engine.metrics().reads - before, new)
    };
    write(&keys[1..], b"old");
    assert_eq!([reads_and_new_rows(), reads_and_new_rows()], [(300, vec![]), (1, vec![])]);
    write(&keys[..2], b"new");
    assert_eq!([reads_and_new_rows(), reads_and_new_rows()], [(1, vec![0, 1]), (0, vec![0, 1])]);
}

#[test]
fn keys_that_are_appended_to_prefixes_are_known_to_be_absent() {
    let dir = tempfile::tempdir().expect("a folder");
    let engine = RocksEngine::open(dir.path(), RocksConfig::default()).expect("opens");
    let lines = |numbers: std::ops::Range<u16>| {
        numbers.flat_map(|number| (0..10).map(move |prefix| row_key(prefix, number)))
    };
    reads_to_insert(&engine, lines(0..100));
    assert_eq!(reads_to_insert(&engine, lines(100..200)), 0);
}

#[test]
fn scattered_keys_cause_few_searches_for_gaps() {
    let dir = tempfile::tempdir().expect("a folder");
    let keys = (0..5_000u16).map(|number| row_key(0, number.wrapping_mul(40_503)));
    assert!(reads_to_insert(&open(dir.path()), keys) <= 5_200);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn gaps_and_sorted_batches_hide_no_row_from_a_look_up(
        batches in prop::collection::vec(
            prop::collection::vec((0..3u8, 0..400u16, any::<Option<u8>>()), 1..2 * SORTED_OPS_MIN),
            1..12,
        ),
    ) {
        let dir = tempfile::tempdir().expect("a folder");
        let (rocks, memory) = (open(dir.path()), MemEngine::new());
        for changes in batches {
            let mut batch = Batch::new();
            for (prefix, number, value) in changes {
                let key = row_key(prefix, number);
                match value {
                    Some(value) => batch.put(Cf::Latest, &key, &[value]),
                    None => batch.delete(Cf::Latest, &key),
                }
            }
            rocks.write(&batch).and(memory.write(&batch)).expect("writes");
            rocks.rows.clear();
            for key in (0..3).flat_map(|prefix| (0..400).map(move |row| row_key(prefix, row))) {
                let expected = memory.current().get(Cf::Latest, &key);
                prop_assert_eq!(rocks.current().get(Cf::Latest, &key), expected);
            }
        }
    }
}

#[test]
fn a_scan_does_not_read_the_large_rows_beside_it() {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    let folders = Folders::new();
    let engine = open_with_small_cache(&folders.next());
    let large = vec![7; 4 * rocks_files::LARGE_VALUE_BYTES];
    let mut rows = Batch::new();
    rows.put(Cf::Latest, b"b", b"small");
    rows.put(Cf::Latest, b"d", &large);
    engine.ingest_sorted(Cf::Latest, &rows).expect("ingests");
    let snapshot = engine.snapshot();
    let keys = |lower: &[u8], upper: &[u8]| {
        let mut iter = snapshot.iter(Cf::Latest, lower, upper);
        iter.seek_first();
        let mut keys = Vec::new();
        while let Some((key, _)) = iter.item() {
            keys.extend_from_slice(key);
            iter.next();
        }
        keys
    };
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    counters.reset();
    assert_eq!([keys(b"a", b"b"), keys(b"a", b"c"), keys(b"c", b"d")], [&b""[..], b"b", b""]);
    assert!(counters.metric(PerfMetric::BlockReadByte) < BLOCK_BYTES as u64);
    assert_eq!(keys(b"a", b"z"), b"bd");
    assert_eq!(snapshot.get(Cf::Latest, b"d").expect("reads").as_deref(), Some(&large[..]));
}

#[test]
fn the_files_of_a_new_table_go_to_the_last_level_beside_shard_groups() {
    use quorate_txn::keys::{Bucket, index_prefix};
    let folders = Folders::new();
    let engine = open(&folders.next());
    let row = |table, number| [&index_prefix(table, 1)[..], &[number]].concat();
    let mut older = Batch::new();
    older.put(Cf::Latest, &row(7, 0), b"plain");
    older.put(Cf::Latest, &Bucket { group: 1, number: 0 }.key(&row(8, 0)), b"grouped");
    engine.write(&older).expect("writes");
    engine.compact(&KeySpan::default()).expect("compacts");
    for number in 0..3 {
        let mut file = Batch::new();
        file.put(Cf::Latest, &row(9, number), b"loaded");
        engine.ingest_sorted(Cf::Latest, &file).expect("ingests");
    }
    let mut files = engine.db.live_files().expect("they can be listed");
    files.retain(|file| file.column_family_name == Cf::Latest.name());
    assert_eq!(Vec::from_iter(files.iter().map(|file| file.level)), [6; 5]);
}
