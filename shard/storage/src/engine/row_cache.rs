//! [`RowCache`]: the current versions of rows that were read recently. A hit costs one look-up in a
//! hash table, whereas RocksDB asks each memtable, and the filter of each level.
//!
//! # Invariants
//! * Once the write of a key has returned, the cache has the key's new version or none.
//! * An absence counts only in the *era* in which it was looked up. A file begins a new era.
//! * A key's prefix is marked before the key is looked up for the cache, and stays marked.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering, fence};

use foldhash::fast::RandomState;
use parking_lot::Mutex;

const SHARDS: usize = 256;
/// So many bytes of a key tell its table and, in a shard group, its bucket.
const PREFIX_BYTES: usize = 8;
const PREFIX_MARKS: usize = 4 << 10;
/// Longer rows are not cached.
pub(super) const ROW_BYTES_MAX: usize = 4 << 10;
/// The memory of a row besides its key and value.
const ROW_OVERHEAD: usize = 48;

/// The bit of a row's length that marks an absence.
const ABSENT: u16 = 1 << 15;

/// The length of the key in two bytes, the key, and the value. An absence has its era instead.
#[derive(Debug)]
struct Row(Box<[u8]>);

impl Row {
    fn new(key: &[u8], value: &[u8]) -> Option<Self> {
        Self::marked(0, key, value)
    }

    fn absence(key: &[u8], era: u64) -> Option<Self> {
        Self::marked(ABSENT, key, &era.to_le_bytes())
    }

    fn marked(mark: u16, key: &[u8], value: &[u8]) -> Option<Self> {
        let length = (u16::try_from(key.len()).ok()? | mark).to_le_bytes();
        (key.len() + value.len() <= ROW_BYTES_MAX)
            .then(|| Self([&length, key, value].concat().into()))
    }

    fn header(&self) -> u16 {
        u16::from_le_bytes([self.0[0], self.0[1]])
    }

    fn key_and_value(&self) -> (&[u8], &[u8]) {
        self.0[2..].split_at(usize::from(self.header() & !ABSENT))
    }

    /// The value, or `Some(None)` for an absence of this era.
    fn value_in(&self, era: u64) -> Option<Option<&[u8]>> {
        let value = self.key_and_value().1;
        match self.header() & ABSENT {
            0 => Some(Some(value)),
            _ => (value == era.to_le_bytes()).then_some(None),
        }
    }
}

impl Borrow<[u8]> for Row {
    fn borrow(&self) -> &[u8] {
        self.key_and_value().0
    }
}

impl Hash for Row {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key_and_value().0.hash(state);
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.key_and_value().0 == other.key_and_value().0
    }
}

impl Eq for Row {}

/// Rows in two generations. When the young one is full the old one is dropped, and a row that is
/// used moves to the young one.
#[derive(Debug, Default)]
struct Shard {
    young: HashSet<Row, RandomState>,
    old: HashSet<Row, RandomState>,
    /// The bytes that were added to the young generation, and to the old one.
    bytes: [usize; 2],
    /// The number of writes, by which a reader notices that its version may be stale.
    writes: u64,
    era: u64,
}

impl Shard {
    fn add(&mut self, row: Row, generation_bytes: usize) {
        if self.bytes[0] >= generation_bytes {
            self.old = std::mem::take(&mut self.young);
            self.bytes = [0, self.bytes[0]];
        }
        self.bytes[0] += row.0.len() + ROW_OVERHEAD;
        self.young.replace(row);
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        let young = self.young.take(key);
        self.bytes[0] -= young.as_ref().map_or(0, |row| row.0.len() + ROW_OVERHEAD);
        young.is_some() || self.old.remove(key)
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct RowCache {
    shards: Box<[Mutex<Shard>]>,
    /// By their hash, the prefixes of keys that have been read. A follower only writes its keys.
    read_prefixes: Box<[AtomicBool]>,
    hasher: RandomState,
    generation_bytes: usize,
}

/// The right to cache the version that is looked up after a miss.
pub(super) struct Miss {
    writes: u64,
    era: u64,
}

impl RowCache {
    pub fn new(bytes: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        let read_prefixes = (0..PREFIX_MARKS).map(|_| AtomicBool::default()).collect();
        Self {
            shards,
            read_prefixes,
            hasher: RandomState::default(),
            generation_bytes: bytes / SHARDS / 2,
        }
    }

    fn shard(&self, key: &[u8]) -> &Mutex<Shard> {
        &self.shards[self.hasher.hash_one(key) as usize % SHARDS]
    }

    fn is_read(&self, key: &[u8]) -> &AtomicBool {
        let prefix = &key[..key.len().min(PREFIX_BYTES)];
        &self.read_prefixes[self.hasher.hash_one(prefix) as usize % PREFIX_MARKS]
    }

    /// Passes the cached version of a key to `read`. Returns false if the key has none.
    pub fn read(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<bool, Miss> {
        let mut shard = self.shard(key).lock();
        let era = shard.era;
        let mut pass = |row: &Row| Some(row.value_in(era)?.map(&mut *read).is_some());
        if let Some(is_present) = shard.young.get(key).and_then(&mut pass) {
            return Ok(is_present);
        }
        let Some((is_present, row)) = shard.old.take(key).and_then(|row| Some((pass(&row)?, row)))
        else {
            self.is_read(key).store(true, Ordering::Relaxed);
            // A writer either sees the mark, or has written before the caller's look-up.
            fence(Ordering::SeqCst);
            return Err(Miss { writes: shard.writes, era });
        };
        shard.add(row, self.generation_bytes);
        Ok(is_present)
    }

    /// Caches a version or its absence, unless a write may have replaced it since the miss.
    pub fn fill(&self, miss: Miss, key: &[u8], value: Option<&[u8]>) {
        let row = value.map_or_else(|| Row::absence(key, miss.era), |value| Row::new(key, value));
        let Some(row) = row else { return };
        let mut shard = self.shard(key).lock();
        if shard.writes == miss.writes {
            shard.remove(key);
            shard.add(row, self.generation_bytes);
        }
    }

    /// Follows a write that RocksDB already shows. A row that was not cached stays so.
    pub fn written(&self, key: &[u8], value: Option<&[u8]>) {
        fence(Ordering::SeqCst);
        if !self.is_read(key).load(Ordering::Relaxed) {
            return;
        }
        let mut shard = self.shard(key).lock();
        shard.writes += 1;
        if shard.remove(key)
            && let Some(row) = value.and_then(|value| Row::new(key, value))
        {
            shard.add(row, self.generation_bytes);
        }
    }

    /// Follows new rows with unknown keys that RocksDB already shows.
    pub fn forget_absences(&self) {
        self.shards.iter().for_each(|shard| shard.lock().era += 1);
    }

    /// Follows a change of unknown keys that RocksDB already shows.
    pub fn clear(&self) {
        for shard in &self.shards {
            let mut shard = shard.lock();
            *shard = Shard { writes: shard.writes + 1, era: shard.era, ..Shard::default() };
        }
    }

    /// The memory in use, or a little more.
    pub fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().bytes.iter().sum::<usize>()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cached(cache: &RowCache, key: &[u8]) -> Result<Vec<u8>, Miss> {
        let mut found = Vec::new();
        cache.read(key, &mut |value| found = value.to_vec()).map(|_| found)
    }

    #[test]
    fn a_version_that_was_read_before_a_write_is_not_cached_after_it() {
        let cache = RowCache::new(1 << 20);
        let changes: [&dyn Fn(); 2] = [&|| cache.written(b"k", Some(b"new")), &|| cache.clear()];
        for change in changes {
            let miss = cached(&cache, b"k").unwrap_err();
            change();
            cache.fill(miss, b"k", Some(b"old"));
            assert!(cached(&cache, b"k").is_err());
        }
        cache.fill(cached(&cache, b"k").unwrap_err(), b"k", Some(b"new"));
        cache.written(b"k", Some(b"newer"));
        assert_eq!(cached(&cache, b"k").ok().as_deref(), Some(&b"newer"[..]));
        cache.written(b"k", None);
        cache.fill(cached(&cache, b"k").unwrap_err(), b"k", None);
        assert_eq!(cache.read(b"k", &mut |_| {}).ok(), Some(false));
        cache.written(b"k", Some(b"again"));
        assert_eq!(cached(&cache, b"k").ok().as_deref(), Some(&b"again"[..]));
    }

    #[test]
    fn a_file_ends_the_absences_and_no_row() {
        let cache = RowCache::new(1 << 20);
        cache.fill(cached(&cache, b"row").unwrap_err(), b"row", Some(b"value"));
        cache.fill(cached(&cache, b"free").unwrap_err(), b"free", None);
        let overtaken = cached(&cache, b"late").unwrap_err();
        cache.forget_absences();
        cache.fill(overtaken, b"late", None);
        let is_cached = |key: &str| cached(&cache, key.as_bytes()).is_ok();
        assert_eq!(["row", "free", "late"].map(is_cached), [true, false, false]);
        cache.fill(cached(&cache, b"free").unwrap_err(), b"free", None);
        assert!(is_cached("free"));
    }

    #[test]
    fn rows_in_use_stay_and_the_memory_is_bounded() {
        let cache = RowCache::new(1 << 20);
        cache.fill(cached(&cache, b"hot").unwrap_err(), b"hot", Some(b"row"));
        for key in (0..100_000u32).map(u32::to_be_bytes) {
            cache.fill(cached(&cache, &key).unwrap_err(), &key, Some(&[0; 100]));
            assert!(cached(&cache, b"hot").is_ok());
        }
        assert!(cache.bytes() < 1_200_000, "{}", cache.bytes());
    }
}
