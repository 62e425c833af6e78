//! A run: ascending keys with their records, in blocks with checksums. Runs that follow each other
//! share a file, and are joined without a copy.
//!
//! An entry is the length of its key and that of its records, 4 bytes each, and then both.

use std::fs::File;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use foldhash::quality::FixedState;
use parking_lot::Mutex;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::file::{self, Extent};

/// A block of this size gets no more entries. It is small in tests, so that they cross many.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 16 << 10 };
/// The keys that share a word of the Bloom filter.
const KEYS_PER_WORD: usize = 5;
const HEADER_BYTES: usize = 8;

pub(crate) fn hash(key: &[u8]) -> u64 {
    FixedState::default().hash_one(key)
}

/// The word of a filter that a hash belongs to, and its five bits there.
fn filter_bits(hash: u64, words: usize) -> (usize, u64) {
    let bits = (0..5).fold(0, |bits, step| bits | 1 << (hash >> (6 * step) & 63));
    (usize::try_from(hash >> 32).unwrap_or_default() % words, bits)
}

/// A block in memory.
#[derive(Debug, Default)]
pub(crate) struct Block {
    data: Bytes,
    /// For each entry: where its key starts, where that ends, and where its records end.
    entries: Vec<[usize; 3]>,
}

impl Block {
    fn parse(data: Vec<u8>) -> Option<Self> {
        let (mut entries, mut at) = (Vec::new(), 0);
        let length =
            |at: usize| usize::try_from(u32::from_le_bytes(*data.get(at..)?.first_chunk()?)).ok();
        while at < data.len() {
            let key_end = at + HEADER_BYTES + length(at)?;
            entries.push([at + HEADER_BYTES, key_end, key_end + length(at + 4)?]);
            at = key_end + length(at + 4)?;
        }
        (at == data.len()).then(|| Self { data: data.into(), entries })
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn key(&self, place: usize) -> &[u8] {
        &self.data[self.entries[place][0]..self.entries[place][1]]
    }

    /// The key and the records of an entry.
    pub fn entry(&self, place: usize) -> (Bytes, Bytes) {
        let [start, middle, end] = self.entries[place];
        (self.data.slice(start..middle), self.data.slice(middle..end))
    }

    /// The number of entries below a key.
    pub fn below(&self, key: &[u8]) -> usize {
        self.entries.partition_point(|[start, end, _]| &self.data[*start..*end] < key)
    }
}

/// A file that gets the blocks of one or more runs.
#[derive(Debug)]
struct Shared {
    file: File,
    length: AtomicU64,
}

/// The blocks that one writer has added.
#[derive(Debug, Clone)]
struct Segment {
    first_block: usize,
    shared: Arc<Shared>,
    filter: Arc<[u64]>,
}

#[derive(Debug, Default)]
pub(crate) struct Run {
    segments: Vec<Segment>,
    /// The first key of each block, and where the block is.
    first_keys: Vec<Box<[u8]>>,
    extents: Vec<Extent>,
    last_key: Vec<u8>,
    keys: usize,
    bytes: u64,
    /// The block that was read last, with its number.
    recent: Mutex<Option<(usize, Arc<Block>)>>,
}

impl Run {
    /// One run of several that follow each other, unless they lie in more than so many files.
    pub fn joined(runs: &[&Self], files_max: usize) -> Option<Self> {
        let segments = || runs.iter().flat_map(|run| &run.segments);
        let pairs = segments().zip(segments().skip(1));
        let other_files = pairs.filter(|(a, b)| !Arc::ptr_eq(&a.shared, &b.shared)).count();
        let follow = |a: &&Self, b: &&Self| b.first_keys.first().is_some_and(|key| a.is_below(key));
        (other_files < files_max && runs.is_sorted_by(follow)).then_some(())?;
        let mut all = Self::default();
        for run in runs {
            let moved = |segment: &Segment| Segment {
                first_block: all.extents.len() + segment.first_block,
                ..segment.clone()
            };
            all.segments.extend(run.segments.iter().map(moved));
            all.first_keys.extend_from_slice(&run.first_keys);
            all.extents.extend_from_slice(&run.extents);
            all.last_key.clone_from(&run.last_key);
            all.keys += run.keys;
            all.bytes += run.bytes;
        }
        Some(all)
    }

    /// Whether the run has keys, and all are below one.
    pub fn is_below(&self, key: &[u8]) -> bool {
        self.keys > 0 && &self.last_key[..] < key
    }

    fn segment_of(&self, block: usize) -> &Segment {
        &self.segments[self.segments.partition_point(|segment| segment.first_block <= block) - 1]
    }

    pub fn keys(&self) -> usize {
        self.keys
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn blocks(&self) -> usize {
        self.extents.len()
    }

    /// Whether a key lies between the first and the last one.
    pub fn spans(&self, key: &[u8]) -> bool {
        key <= &self.last_key[..] && self.first_keys.first().is_some_and(|first| &**first <= key)
    }

    /// The number of blocks that begin at or below a key.
    pub fn blocks_upto(&self, key: &[u8]) -> usize {
        self.first_keys.partition_point(|first| &**first <= key)
    }

    pub fn block(&self, number: usize) -> SqlResult<Arc<Block>> {
        let mut recent = self.recent.lock();
        if let Some((_, block)) = recent.as_ref().filter(|(known, _)| *known == number) {
            return Ok(Arc::clone(block));
        }
        let extent = &self.extents[number];
        let data = extent.read(&self.segment_of(number).shared.file)?;
        let block = Arc::new(Block::parse(data).ok_or_else(file::damaged)?);
        // A block with one huge row is not worth keeping.
        *recent = (extent.len <= 4 * BLOCK_BYTES).then(|| (number, Arc::clone(&block)));
        Ok(block)
    }

    /// Appends the records of a key that the run [spans](Self::spans).
    pub fn read(&self, key: &[u8], hash: u64, records: &mut Vec<u8>) -> SqlResult<()> {
        let number = || self.blocks_upto(key) - 1;
        let Segment { filter, .. } = match &self.segments[..] {
            [only] => only,
            _ => self.segment_of(number()),
        };
        let (word, bits) = filter_bits(hash, filter.len());
        if filter[word] & bits == bits {
            let block = self.block(number())?;
            let place = block.below(key);
            if place < block.len() && block.key(place) == key {
                records.extend_from_slice(&block.entry(place).1);
            }
        }
        Ok(())
    }

    #[cfg(test)]
    pub fn file(&self) -> &File {
        &self.segments[0].shared.file
    }
}

/// Writes a run.
#[derive(Debug)]
pub struct RunWriter {
    run: Run,
    shared: Arc<Shared>,
    filter: Vec<u64>,
    block: Vec<u8>,
}

impl RunWriter {
    /// Begins a run of about so many keys, in the file of an earlier run or in a new one.
    pub(crate) fn new(keys: usize, earlier: Option<&Run>) -> SqlResult<Self> {
        let shared = match earlier.and_then(|run| run.segments.last()) {
            Some(segment) => Arc::clone(&segment.shared),
            None => Arc::new(Shared { file: file::create()?, length: AtomicU64::new(0) }),
        };
        let filter = vec![0; keys / KEYS_PER_WORD + 1];
        Ok(Self { run: Run::default(), shared, filter, block: Vec::new() })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.run.bytes + self.block.len() as u64
    }

    /// Appends a key, which is above all earlier ones.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails; `54000` for records of 4 GiB.
    pub fn push(&mut self, key: &[u8], records: &[u8]) -> SqlResult<()> {
        let run = &mut self.run;
        assert!(run.keys == 0 || &run.last_key[..] < key, "the keys of a run ascend");
        if self.block.is_empty() {
            run.first_keys.push(key.into());
        }
        for length in [key.len(), records.len()] {
            let length = u32::try_from(length).map_err(|_| {
                SqlError::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "the versions of a row exceed 4 GiB",
                )
            })?;
            self.block.extend(length.to_le_bytes());
        }
        self.block.extend_from_slice(key);
        self.block.extend_from_slice(records);
        let (word, bits) = filter_bits(hash(key), self.filter.len());
        self.filter[word] |= bits;
        key.clone_into(&mut run.last_key);
        run.keys += 1;
        if self.block.len() >= BLOCK_BYTES { self.end_block() } else { Ok(()) }
    }

    fn end_block(&mut self) -> SqlResult<()> {
        let Self { run, shared, block, .. } = self;
        if block.is_empty() {
            return Ok(());
        }
        let offset = shared.length.fetch_add(block.len() as u64, Ordering::Relaxed);
        run.extents.push(Extent::write(&shared.file, offset, block)?);
        run.bytes += block.len() as u64;
        block.clear();
        Ok(())
    }

    pub(crate) fn finish(mut self) -> SqlResult<Run> {
        self.end_block()?;
        let segment = Segment { first_block: 0, shared: self.shared, filter: self.filter.into() };
        Ok(Run { segments: vec![segment], ..self.run })
    }
}
