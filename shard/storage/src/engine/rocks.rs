//! [`RocksEngine`]: the engine on RocksDB.
//!
//! # How the rules are kept
//! * No write-ahead log: every write disables it; the Raft log redoes what a crash loses.
//! * S2: `atomic_flush`, one flush function that names all families, no pipelined writes,
//!   `min_write_buffer_number_to_merge = 1`.
//! * S3: [`durable`](Engine::durable) reads with `ReadTier::Persisted`, which skips memtables.
//! * S1: `history` has a compaction filter that reads the published, flushed safe points.
//!
//! # Filters and indexes
//! A file's Bloom filter and index are partitioned into blocks of about 4 KiB, so a point read
//! loads a few small blocks however large the file is. The partitions share the block cache with
//! rows, at a higher priority. The small top-level blocks stay with the open file, outside the
//! cache. So do the whole filters and indexes of files without partitions, until a
//! compaction rewrites those files: in the cache, a block larger than a shard would be evicted at
//! once and loaded again by every read.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fmt, fs};

use bytes::Bytes;
use quorate_log::PendingWrites;
use quorate_proto::{NEWEST_FORMAT, OLDEST_FORMAT, Timestamp, open_files};
use quorate_txn::keys::before_columns;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, ColumnFamily, ColumnFamilyDescriptor, DB,
    DBCompressionType, DataBlockIndexType, FlushOptions, IngestExternalFileOptions, Options, Range,
    ReadOptions, ReadTier, Snapshot, SstFileWriter, WriteBatch, WriteOptions, properties,
};

use super::appends::Appends;
use super::background::{BACKGROUND_JOBS, start_compaction_threads};
use super::block_cache::BlockCache;
use super::columns::ColumnCache;
use super::gaps::Gaps;
use super::rocks_files::storage;
use super::rocks_filter::HistoryFilters;
use super::rocks_folder::check_folder;
use super::rocks_iter::{PlainIter, Rows, bounded, first_key_nearby};
use super::row_cache::RowCache;
use super::segment::SortedRows;
use super::span_cache::{SpanCache, Visible};
use super::span_iter::Sources;
use super::{
    Batch, BatchOp, Cf, Engine, EngineError, EngineIter, EngineMetrics, EngineSnapshot,
    ExportedFile, KeySpan, SafePoints, View, checksum_file, local, rocks_files,
};

/// Default size of the block cache of a process.
pub const CACHE_BYTES: usize = 64 << 20;
/// A memtable of rows or locks is flushed (with all others) at this size: small, so that
/// three nodes in one process stay small and the Raft log can be cut often.
pub const WRITE_BUFFER_BYTES: usize = 32 << 20;
/// The memtable size of the families with little content.
pub const SMALL_WRITE_BUFFER_BYTES: usize = 8 << 20;
/// With a large cache a memtable grows up to this size, so that fewer files are compacted.
const WRITE_BUFFER_BYTES_MAX: usize = 128 << 20;
/// All memtables of a node together take as much as so many full ones.
const WRITE_BUFFERS: usize = 3;
/// The greatest number of open files: 1 TiB in files of [`FILE_BYTES`].
const OPEN_FILES_MAX: u64 = 65_536;
/// The size at which a compaction begins a new file. A small ingested file is compacted by itself,
/// and the files that it overlaps are written anew.
const FILE_BYTES: u64 = 16 << 20;
/// Level-0 files at which writes slow down; at twice as many they stop. Each replica that comes or
/// goes flushes a few small ones, and at RocksDB's own 20 its Raft worker would wait for seconds.
const LEVEL_ZERO_FILES_SLOW: i32 = 96;
/// Level-0 files that are compacted together: each time, all of the next level is written anew.
const LEVEL_ZERO_FILES: i32 = 8;
/// A file is compacted at once if half of so many consecutive entries are tombstones. With a small
/// window every flush of a busy table would rewrite the next level.
const TOMBSTONE_WINDOW: usize = 32_768;
/// The share of a memtable for its Bloom filter.
const MEMTABLE_BLOOM_SHARE: f64 = 0.02;

/// An export pauses after this many bytes of rows.
const EXPORT_STEP_BYTES: usize = 256 << 10;
/// The length of that pause.
const EXPORT_REST: Duration = Duration::from_millis(5);

/// A batch of so many changes is sorted: the memtable finds the place of a key faster next to that
/// of the previous one.
const SORTED_OPS_MIN: usize = 128;

/// Fewer sorted bytes are not worth a file of their own.
const INGESTED_BYTES_MIN: usize = 256 << 10;
/// A compaction of current rows begins a new file where the first byte of the keys changes. A new
/// table has the last keys of its tag, and its files could lie beside no file that reaches from
/// older tables into the shard groups: they would all go to level 0. A longer prefix would give
/// each commit token a file.
const FILES_BY_TAG: &str = "sst_partitioner_factory={id=SstPartitionerFixedPrefixFactory;length=1}";
/// The folder in which a file is written before RocksDB takes it.
const INGESTED_FOLDER: &str = "ingest";

/// The keys of one batched read, whose blocks stay pinned until it ends.
const KEYS_AT_ONCE: usize = 256;

const BLOCK_BYTES: usize = 16 << 10;
/// The keys of a block that a point read steps through at most. A block has its hash index only
/// with up to 253 such groups.
const BLOCK_RESTART_KEYS: i32 = 8;
const BLOOM_BITS_PER_KEY: f64 = 10.0;
const INFO_LOG_BYTES_MAX: usize = 4 << 20;
const INFO_LOG_FILES_MAX: usize = 4;

/// The settings.
#[derive(Debug, Clone)]
pub struct RocksConfig {
    /// The block cache to use.
    pub cache: BlockCache,
    /// See [`WRITE_BUFFER_BYTES`].
    pub write_buffer_bytes: usize,
}

impl RocksConfig {
    /// The settings for a cache, whose size stands for the memory of the machine.
    pub fn with_cache(cache: BlockCache) -> Self {
        let write_buffer_bytes =
            (cache.row_bytes / 4).clamp(WRITE_BUFFER_BYTES, WRITE_BUFFER_BYTES_MAX);
        Self { cache, write_buffer_bytes }
    }
}

impl Default for RocksConfig {
    fn default() -> Self {
        Self { cache: BlockCache::new(CACHE_BYTES), write_buffer_bytes: WRITE_BUFFER_BYTES }
    }
}

/// An engine in a folder.
///
/// # Invariants
/// * Every write leaves the write-ahead log out, and every flush names all column families.
pub struct RocksEngine {
    db: DB,
    safe_points: Arc<SafePoints>,
    config: RocksConfig,
    gaps: Gaps,
    appends: Appends,
    rows: RowCache,
    spans: SpanCache,
    columns: ColumnCache,
    /// For look-ups without a snapshot.
    reading: ReadOptions,
    writes: AtomicU64,
    reads: AtomicU64,
    changes: AtomicU64,
    flushes: AtomicU64,
    pending: Arc<PendingWrites>,
}

impl fmt::Debug for RocksEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RocksEngine({})", self.db.path().display())
    }
}

impl RocksEngine {
    /// Opens the engine of a folder, or makes one in an empty or missing folder.
    ///
    /// # Errors
    /// [`EngineError::NewerFormat`], [`EngineError::WrongFolder`], or [`EngineError::Storage`]
    /// (also if another process has it open).
    pub fn open(dir: &Path, config: RocksConfig) -> Result<Self, EngineError> {
        start_compaction_threads();
        let fresh = check_folder(dir)?;
        let safe_points = Arc::new(SafePoints::default());
        let mut families = Vec::new();
        for cf in Cf::ALL {
            let mut options = family_options(cf, &config, Some(&safe_points));
            if cf == Cf::Latest {
                options = options.get_options_from_string(FILES_BY_TAG).map_err(storage)?;
            }
            families.push(ColumnFamilyDescriptor::new(cf.name(), options));
        }
        families.push(ColumnFamilyDescriptor::new(
            rocksdb::DEFAULT_COLUMN_FAMILY_NAME,
            family_options(Cf::Local, &config, None),
        ));
        let db = DB::open_cf_descriptors(&db_options(&config), dir, families).map_err(storage)?;
        // A crash may have left a file there, which the Raft log can make again.
        let unfinished = dir.join(INGESTED_FOLDER);
        let emptied = if unfinished.exists() { fs::remove_dir_all(&unfinished) } else { Ok(()) };
        emptied
            .and_then(|()| fs::create_dir(&unfinished))
            .map_err(|e| EngineError::Storage(format!("{}: {e}", unfinished.display())))?;
        let engine = Self {
            db,
            safe_points,
            rows: RowCache::new(config.cache.row_bytes - config.cache.span_bytes()),
            spans: SpanCache::new(config.cache.span_bytes()),
            columns: config.cache.column_cache(),
            config,
            gaps: Gaps::default(),
            appends: Appends::default(),
            reading: ReadOptions::default(),
            writes: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            changes: AtomicU64::new(0),
            flushes: AtomicU64::new(0),
            pending: Arc::default(),
        };
        engine.check_format(fresh)?;
        Ok(engine)
    }

    fn check_format(&self, fresh: bool) -> Result<(), EngineError> {
        let stored = self.snapshot().get(Cf::Local, local::FORMAT_KEY)?;
        let Some(stored) = stored else {
            // A crash between making the folder and this flush leaves an empty database.
            let empty = fresh || self.is_empty()?;
            if !empty {
                return Err(EngineError::WrongFolder(format!(
                    "{} holds a RocksDB database that is not Quorate's",
                    self.db.path().display()
                )));
            }
            let mut batch = Batch::new();
            // A newer format is recorded in the node's identity.
            batch.put(Cf::Local, local::FORMAT_KEY, &OLDEST_FORMAT.to_be_bytes());
            self.write(&batch)?;
            return self.flush();
        };
        let found: [u8; 4] = stored[..]
            .try_into()
            .map_err(|_| EngineError::Damaged("the folder's format version".to_owned()))?;
        let found = u32::from_be_bytes(found);
        if found > NEWEST_FORMAT {
            return Err(EngineError::NewerFormat { found, known: NEWEST_FORMAT });
        }
        Ok(())
    }

    fn is_empty(&self) -> Result<bool, EngineError> {
        let snapshot = self.snapshot();
        for cf in Cf::ALL {
            let mut iter = snapshot.iter(cf, &[], &[]);
            iter.seek_first();
            if iter.item().is_some() {
                return Ok(false);
            }
            iter.status()?;
        }
        Ok(true)
    }

    fn family(&self, cf: Cf) -> &ColumnFamily {
        self.db.cf_handle(cf.name()).expect("open names every column family")
    }

    /// A key above every key of the family, now and earlier in the batch.
    fn above_all(&self, cf: Cf, batch: &Batch) -> Result<Vec<u8>, EngineError> {
        let snapshot = self.snapshot();
        let mut iter = snapshot.iter(cf, &[], &[]);
        iter.seek_last();
        let stored = iter.item().map(|(key, _)| key.to_vec());
        iter.status()?;
        let in_batch = batch.ops().filter_map(|op| match op {
            BatchOp::Put { cf: put_cf, key, .. } if put_cf == cf => Some(key),
            BatchOp::Put { .. } | BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => None,
        });
        let mut above = in_batch.max().map(<[u8]>::to_vec).max(stored).unwrap_or_default();
        above.push(0);
        Ok(above)
    }

    /// Runs a write of so many bytes of files, which may have to wait for a flush first.
    fn after_flushes<T>(&self, bytes: u64, write: impl FnOnce() -> T) -> T {
        self.pending.during(bytes + self.config.write_buffer_bytes as u64, write)
    }

    /// Writes the changes of a batch in some order.
    fn write_ops<'b, I: Iterator<Item = BatchOp<'b>>>(
        &self,
        ops: impl Fn() -> I,
        batch: &Batch,
    ) -> Result<(), EngineError> {
        let mut out = WriteBatch::with_capacity_bytes(batch.bytes() + 16 * batch.len());
        let families = Cf::ALL.map(|cf| self.family(cf));
        for op in ops() {
            let family = families[op.place().0.number()];
            match op {
                BatchOp::Put { key, value, .. } => out.put_cf(family, key, value),
                BatchOp::Delete { key, .. } => out.delete_cf(family, key),
                BatchOp::DeleteRange { cf, start, end } => {
                    let above_all =
                        end.is_empty().then(|| self.above_all(cf, batch)).transpose()?;
                    let end = above_all.as_deref().unwrap_or(end);
                    if start < end {
                        out.delete_range_cf(family, start, end);
                    }
                }
            }
        }
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.changes.fetch_add(out.len() as u64, Ordering::Relaxed);
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        let _writing = self.gaps.fill(ops().filter_map(|op| match op {
            BatchOp::Put { cf: Cf::Latest, key, .. } => Some(key),
            BatchOp::Put { .. } | BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => None,
        }));
        let _changing = self.columns.before_write(ops());
        let write = || self.after_flushes(0, || self.db.write_opt(out, &options)).map_err(storage);
        self.spans.write(ops(), write)?;
        for op in ops() {
            match op {
                BatchOp::Put { cf: Cf::Latest, key, value } => self.rows.written(key, Some(value)),
                BatchOp::Delete { cf: Cf::Latest, key } => self.rows.written(key, None),
                BatchOp::DeleteRange { cf: Cf::Latest, .. } => self.rows.clear(),
                BatchOp::Put { .. } | BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => {}
            }
        }
        Ok(())
    }

    /// Passes the values of those keys that exist to `read`, each with the place of its key.
    fn get_each(
        &self,
        cf: Cf,
        keys: &[impl AsRef<[u8]>],
        (options, visible): (&ReadOptions, Visible),
        read: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<(), EngineError> {
        let mut unknown = Vec::new();
        for (place, key) in keys.iter().enumerate() {
            match (cf == Cf::Latest).then(|| self.spans.find(key.as_ref(), visible)).flatten() {
                Some(found) => found.value().into_iter().for_each(|value| read(place, value)),
                None => unknown.push(place),
            }
        }
        self.reads.fetch_add(unknown.len() as u64, Ordering::Relaxed);
        let family = self.family(cf);
        for places in unknown.chunks(KEYS_AT_ONCE) {
            let some = places.iter().map(|place| &keys[*place]);
            let values = self.db.batched_multi_get_cf_opt(family, some, false, options);
            for (place, value) in places.iter().zip(values) {
                value.map_err(storage)?.into_iter().for_each(|value| read(*place, &value));
            }
        }
        Ok(())
    }

    /// Passes RocksDB's value of a key to `read`, and returns whether there is one.
    fn get_one(
        &self,
        (cf, key): (Cf, &[u8]),
        options: &ReadOptions,
        read: impl FnOnce(&[u8]),
    ) -> Result<bool, EngineError> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let value = self.db.get_pinned_cf_opt(self.family(cf), key, options).map_err(storage)?;
        Ok(value.as_deref().map(read).is_some())
    }

    /// Caches the empty span from an absent key to the next row of its index.
    fn cache_span_behind(&self, key: &[u8]) -> Option<()> {
        let index = before_columns(key)?;
        let visible = self.spans.visible();
        let span = self.spans.unknown_from(index, key, visible)?;
        self.reads.fetch_add(1, Ordering::Relaxed);
        let next = first_key_nearby(&self.db, self.family(Cf::Latest), &span).ok()?;
        let end = next.unwrap_or(span.end);
        self.spans.fill(index, (key, &end[..]), &SortedRows::default(), visible);
        Some(())
    }

    /// The path of a new file for an ingestion.
    fn next_file(&self) -> PathBuf {
        let number = self.writes.fetch_add(1, Ordering::Relaxed);
        self.db.path().join(INGESTED_FOLDER).join(format!("{number}.sst"))
    }

    /// Moves a sorted file into a family.
    fn take_file(&self, cf: Cf, path: &Path) -> Result<(), EngineError> {
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        self.db.ingest_external_file_cf_opts(self.family(cf), &options, vec![path]).map_err(storage)
    }

    fn file_bytes(&self, cf: Cf, span: &KeySpan) -> Result<u64, EngineError> {
        let (start, mut end) = (cf.bound(&span.start), cf.bound(&span.end));
        if end.is_empty() {
            // Above every key, deleted or not: the first byte of a key is a small tag.
            end = vec![u8::MAX; 16].into();
        }
        let range = Range::new(&start, &end);
        Ok(self.db.get_approximate_sizes_cf(self.family(cf), &[range]).iter().sum())
    }

    fn int_property(&self, cf: Cf, name: &properties::PropName) -> u64 {
        let value = self.db.property_int_value_cf(self.family(cf), name);
        value.ok().flatten().unwrap_or(0)
    }
}

/// A read that has to open its file again loads its filter and index, so files should stay open.
fn open_files_max() -> i32 {
    i32::try_from(open_files::engine_share().min(OPEN_FILES_MAX)).unwrap_or(i32::MAX)
}

fn db_options(config: &RocksConfig) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Rule S2.
    options.set_atomic_flush(true);
    options.set_enable_pipelined_write(false);
    options.set_paranoid_checks(true);
    options.set_db_write_buffer_size(
        WRITE_BUFFERS * config.write_buffer_bytes.max(WRITE_BUFFER_BYTES),
    );
    options.set_max_open_files(open_files_max());
    options.set_max_background_jobs(BACKGROUND_JOBS);
    options.set_bytes_per_sync(1 << 20);
    options.set_skip_stats_update_on_db_open(true);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    options.set_keep_log_file_num(INFO_LOG_FILES_MAX);
    options
}

fn family_options(cf: Cf, config: &RocksConfig, safe_points: Option<&Arc<SafePoints>>) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&config.cache.blocks);
    table.set_block_size(BLOCK_BYTES);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    // This applies to top-level and unpartitioned blocks; partitions always go through the cache.
    table.set_cache_index_and_filter_blocks(false);
    // A point read checks every level-0 file, so their partitions are never evicted.
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(5);
    let mut options = Options::default();
    let write_buffer = match cf {
        // Locks hold whole rows, and a full memtable flushes all families.
        Cf::Latest | Cf::History | Cf::Locks => config.write_buffer_bytes,
        Cf::Txns | Cf::Local => config.write_buffer_bytes.min(SMALL_WRITE_BUFFER_BYTES),
    };
    options.set_write_buffer_size(write_buffer);
    options.set_max_write_buffer_number(3);
    options.set_level_zero_file_num_compaction_trigger(LEVEL_ZERO_FILES);
    options.set_level_zero_slowdown_writes_trigger(LEVEL_ZERO_FILES_SLOW);
    options.set_level_zero_stop_writes_trigger(2 * LEVEL_ZERO_FILES_SLOW);
    // Rule S2: merging memtables would let families fall behind one another.
    options.set_min_write_buffer_number_to_merge(1);
    match cf {
        // Point reads, most of which find nothing in `locks` and for inserts nothing in `latest`.
        Cf::Latest | Cf::Locks | Cf::Txns => {
            table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
            // A binary search in a block misses the processor's cache at each step.
            table.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
            table.set_block_restart_interval(BLOCK_RESTART_KEYS);
            options.set_memtable_whole_key_filtering(true);
            options.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_SHARE);
            options.add_compact_on_deletion_collector_factory(
                TOMBSTONE_WINDOW,
                TOMBSTONE_WINDOW / 2,
                0.0,
            );
        }
        Cf::History | Cf::Local => {}
    }
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    // Files of level 0 are soon compacted.
    options.set_compression_per_level(&[DBCompressionType::None, DBCompressionType::Lz4]);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_target_file_size_base(FILE_BYTES);
    if let (Cf::History, Some(points)) = (cf, safe_points) {
        options.set_compaction_filter_factory(HistoryFilters(points.clone()));
    }
    options
}

impl Engine for RocksEngine {
    fn write(&self, batch: &Batch) -> Result<(), EngineError> {
        let is_worth_sorting = batch.len() >= SORTED_OPS_MIN || batch.may_undo_inserts();
        match is_worth_sorting.then(|| batch.net_ops()).flatten() {
            Some(ops) => self.write_ops(|| ops.iter().copied(), batch),
            None => self.write_ops(|| batch.ops(), batch),
        }
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot + '_> {
        let epoch = self.gaps.epoch();
        let visible = self.spans.visible();
        let snapshot = self.db.snapshot();
        let mut reading = ReadOptions::default();
        reading.set_snapshot(&snapshot);
        Box::new(RocksSnapshot { engine: self, reading, snapshot, epoch, visible })
    }

    fn current(&self) -> View<'_> {
        View::Live(self)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.flushes.fetch_add(1, Ordering::Relaxed);
        let families = Cf::ALL.map(|cf| self.family(cf));
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.after_flushes(0, || self.db.flush_cfs_opt(&families, &options)).map_err(storage)
    }

    fn durable(&self, local_key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let value = self
            .db
            .get_pinned_cf_opt(self.family(Cf::Local), local_key, &options)
            .map_err(storage)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn export(
        &self,
        snapshot: &dyn EngineSnapshot,
        span: &KeySpan,
        safe_point: Timestamp,
        dir: &Path,
    ) -> Result<Vec<ExportedFile>, EngineError> {
        let rows = |cf: Cf| (cf, snapshot.iter(cf, &cf.bound(&span.start), &cf.bound(&span.end)));
        // From here on the iterators keep the files they read, whatever compactions do.
        let families = Cf::DATA.map(rows);
        if self.safe_points.table().highest(span) > safe_point {
            return Err(EngineError::Collected);
        }
        let mut files = Vec::new();
        for (cf, rows) in families {
            files.extend(self.export_family(cf, rows, dir)?);
        }
        Ok(files)
    }

    fn ingest(&self, files: &[(Cf, PathBuf)]) -> Result<(), EngineError> {
        let _writing = self.gaps.fill_all();
        let _changing = self.columns.before_any_write();
        for (cf, path) in files {
            let mut options = IngestExternalFileOptions::default();
            // A mark found at startup repeats the ingestion, so the files must stay.
            options.set_move_files(false);
            let bytes = fs::metadata(path).map_or(0, |file| file.len());
            let family = self.family(*cf);
            let ingest = || self.db.ingest_external_file_cf_opts(family, &options, vec![path]);
            let write = || self.after_flushes(bytes, ingest).map_err(storage);
            self.spans.write_within(Some(&KeySpan::default()), write)?;
        }
        self.rows.clear();
        Ok(())
    }

    fn is_worth_a_file(&self, rows: &Batch) -> bool {
        rows.bytes() >= INGESTED_BYTES_MIN
    }

    fn ingest_sorted(&self, cf: Cf, rows: &Batch) -> Result<(), EngineError> {
        let path = self.next_file();
        let options = family_options(cf, &self.config, None);
        self.pending.during(rows.bytes() as u64, || rocks_files::write(options, rows, &path))?;
        let span = rows.span_of_sorted().filter(|_| cf == Cf::Latest);
        let _writing = span.as_ref().map(|span| self.gaps.fill_span(span));
        let _changing = self.columns.before_file(rows);
        let write = || self.after_flushes(0, || self.take_file(cf, &path));
        self.spans.write_within(span.as_ref(), write)?;
        let current = rows.puts().filter(|_| cf == Cf::Latest);
        current.for_each(|(key, value)| self.rows.written(key, Some(value)));
        Ok(())
    }

    fn build_file(&self, rows: &Batch) -> Result<Bytes, EngineError> {
        rocks_files::build(family_options(Cf::Latest, &self.config, None), rows)
    }

    fn ingest_file(&self, span: &KeySpan, content: &[u8]) -> Result<(), EngineError> {
        let path = self.next_file();
        self.pending.during(content.len() as u64, || rocks_files::store(content, &path))?;
        let snapshot = self.snapshot();
        let mut stored = snapshot.iter(Cf::Latest, &span.start, &span.end);
        stored.seek_first();
        let replaces_rows = stored.status().map(|()| stored.item().is_some())?;
        drop(stored);
        drop(snapshot);
        let _writing = self.gaps.fill_span(span);
        let _changing = self.columns.before_span(span);
        let write = || self.after_flushes(0, || self.take_file(Cf::Latest, &path));
        self.spans.write_within(Some(span), write)?;
        match replaces_rows {
            true => self.rows.clear(),
            false => self.rows.forget_absences(),
        }
        Ok(())
    }

    fn approximate_bytes(&self, span: &KeySpan) -> Result<u64, EngineError> {
        Cf::DATA.into_iter().map(|cf| self.file_bytes(cf, span)).sum()
    }

    fn ended_bytes(&self, span: &KeySpan) -> Result<u64, EngineError> {
        Ok(self.file_bytes(Cf::History, span)? + self.file_bytes(Cf::Locks, span)?)
    }

    fn columns(&self) -> &ColumnCache {
        &self.columns
    }

    fn safe_points(&self) -> &SafePoints {
        &self.safe_points
    }

    fn compact(&self, span: &KeySpan) -> Result<(), EngineError> {
        // RocksDB would flush where memtables overlap the span; this way it always does.
        self.flush()?;
        for cf in Cf::DATA {
            let (start, end) = (cf.bound(&span.start), cf.bound(&span.end));
            let mut options = rocksdb::CompactOptions::default();
            // Files already at the bottom hold what the filter is to drop.
            options.set_bottommost_level_compaction(
                rocksdb::BottommostLevelCompaction::ForceOptimized,
            );
            let (start, end) = (Some(&start[..]), (!end.is_empty()).then_some(&end[..]));
            self.db.compact_range_cf_opt(self.family(cf), start, end, &options);
        }
        Ok(())
    }

    fn pending_writes(&self) -> Arc<PendingWrites> {
        self.pending.clone()
    }

    fn metrics(&self) -> EngineMetrics {
        let sum = |name: &properties::PropName| {
            Cf::ALL.iter().map(|cf| self.int_property(*cf, name)).sum::<u64>()
        };
        let row_bytes = self.rows.bytes() + self.spans.bytes();
        EngineMetrics {
            file_bytes: Cf::ALL.map(|cf| self.int_property(cf, properties::TOTAL_SST_FILES_SIZE)),
            unflushed_bytes: sum(properties::CUR_SIZE_ALL_MEM_TABLES),
            cache_bytes: (self.config.cache.blocks.get_usage() + row_bytes) as u64,
            column_bytes: self.columns.bytes() as u64,
            reader_bytes: sum(properties::ESTIMATE_TABLE_READERS_MEM),
            writes: self.writes.load(Ordering::Relaxed),
            reads: self.reads.load(Ordering::Relaxed),
            changes: self.changes.load(Ordering::Relaxed),
            flushes: self.flushes.load(Ordering::Relaxed),
            compactions: self.int_property(Cf::Latest, properties::NUM_RUNNING_COMPACTIONS),
            compaction_debt: sum(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
            is_stalled: sum(properties::ACTUAL_DELAYED_WRITE_RATE)
                + sum(properties::IS_WRITE_STOPPED)
                > 0,
        }
    }
}

impl RocksEngine {
    fn export_family(
        &self,
        cf: Cf,
        mut iter: Box<dyn EngineIter + '_>,
        dir: &Path,
    ) -> Result<Option<ExportedFile>, EngineError> {
        iter.seek_first();
        if iter.item().is_none() {
            iter.status()?;
            return Ok(None);
        }
        let path = dir.join(format!("{cf}.sst"));
        let options = family_options(cf, &self.config, None);
        let mut writer = SstFileWriter::create(&options);
        writer.open(&path).map_err(storage)?;
        let (mut rows, mut bytes) = (0, 0);
        while let Some((key, value)) = iter.item() {
            writer.put(key, value).map_err(storage)?;
            rows += 1;
            bytes += key.len() + value.len();
            if bytes >= EXPORT_STEP_BYTES {
                rest();
                bytes = 0;
            }
            iter.next();
        }
        iter.status()?;
        // Finishing syncs the file.
        writer.finish().map_err(storage)?;
        let bytes = writer.file_size();
        let crc32 = checksum_file(&path)?;
        Ok(Some(ExportedFile { cf, path, bytes, rows, crc32 }))
    }
}

/// An export runs on a thread of its own and leaves most of a small machine to clients.
#[expect(clippy::disallowed_methods, reason = "it waits for nothing: it paces itself")]
fn rest() {
    std::thread::sleep(EXPORT_REST);
}

impl EngineSnapshot for RocksEngine {
    fn read(&self, cf: Cf, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<bool, EngineError> {
        let mut miss = match (cf == Cf::Latest).then(|| self.rows.read(key, read)) {
            None => return self.get_one((cf, key), &self.reading, read),
            Some(Ok(is_present)) => return Ok(is_present),
            Some(Err(miss)) => Some(miss),
        };
        let take = |value: &[u8]| {
            miss.take().into_iter().for_each(|miss| self.rows.fill(miss, key, Some(value)));
            read(value);
        };
        if let Some(found) = self.spans.find(key, self.spans.visible()) {
            if found.is_append() {
                self.appends.note_answer(key);
            }
            return Ok(found.value().map(take).is_some());
        }
        let is_present = self.get_one((cf, key), &self.reading, take)?;
        miss.into_iter().for_each(|miss| self.rows.fill(miss, key, None));
        if !is_present && self.appends.note_miss(key) {
            self.cache_span_behind(key);
        }
        Ok(is_present)
    }

    fn read_each(
        &self,
        cf: Cf,
        keys: &[Bytes],
        read: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<(), EngineError> {
        let mut misses = Vec::new();
        let mut missed = Vec::new();
        for (place, key) in keys.iter().enumerate() {
            match (cf == Cf::Latest).then(|| self.rows.read(key, &mut |value| read(place, value))) {
                Some(Ok(_)) => {}
                cached => {
                    misses.push((place, cached.and_then(Result::err)));
                    missed.push(key);
                }
            }
        }
        // The absent keys of a load would push rows out of the cache.
        self.get_each(cf, &missed, (&self.reading, self.spans.visible()), &mut |number, value| {
            let (place, miss) = &mut misses[number];
            miss.take()
                .into_iter()
                .for_each(|miss| self.rows.fill(miss, missed[number], Some(value)));
            read(*place, value);
        })
    }

    fn iter(&self, cf: Cf, lower: &[u8], upper: &[u8]) -> Box<dyn EngineIter + '_> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        Box::new(PlainIter(self.db.raw_iterator_cf_opt(self.family(cf), bounded(lower, upper))))
    }
}

struct RocksSnapshot<'a> {
    engine: &'a RocksEngine,
    /// For all reads of single keys; it points to `snapshot`.
    reading: ReadOptions,
    snapshot: Snapshot<'a>,
    /// The epoch of the gaps before the snapshot was taken.
    epoch: u64,
    visible: Visible,
}

impl EngineSnapshot for RocksSnapshot<'_> {
    fn read(&self, cf: Cf, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<bool, EngineError> {
        match (cf == Cf::Latest).then(|| self.engine.spans.find(key, self.visible)).flatten() {
            Some(found) => Ok(found.value().map(read).is_some()),
            None => self.engine.get_one((cf, key), &self.reading, read),
        }
    }

    fn read_each(
        &self,
        cf: Cf,
        keys: &[Bytes],
        read: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<(), EngineError> {
        self.engine.get_each(cf, keys, (&self.reading, self.visible), read)
    }

    fn iter(&self, cf: Cf, lower: &[u8], upper: &[u8]) -> Box<dyn EngineIter + '_> {
        let RocksEngine { db, gaps, spans, reads, .. } = self.engine;
        let family = self.engine.family(cf);
        if cf == Cf::Latest && lower < upper {
            let rows = Rows { db, family, snapshot: &self.snapshot, gaps, epoch: self.epoch };
            return Sources { rows, cache: spans, visible: self.visible, reads }.iter(lower, upper);
        }
        reads.fetch_add(1, Ordering::Relaxed);
        Box::new(PlainIter(self.snapshot.raw_iterator_cf_opt(family, bounded(lower, upper))))
    }
}

#[cfg(test)]
#[path = "rocks_tests.rs"]
mod tests;
