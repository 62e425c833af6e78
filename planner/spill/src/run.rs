//! A run: one file of ascending keys with their records, in blocks with checksums.
//!
//! An entry is the length of its key and that of its records, 4 bytes each, and then both.

use std::fs::File;
use std::hash::BuildHasher as _;
use std::sync::Arc;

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

#[derive(Debug)]
pub(crate) struct Run {
    file: File,
    /// The first key of each block, and where the block is.
    first_keys: Vec<Box<[u8]>>,
    extents: Vec<Extent>,
    last_key: Vec<u8>,
    filter: Vec<u64>,
    keys: usize,
    bytes: u64,
    /// The block that was read last, with its number.
    recent: Mutex<Option<(usize, Arc<Block>)>>,
}

impl Run {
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
        let block = Arc::new(Block::parse(extent.read(&self.file)?).ok_or_else(file::damaged)?);
        // A block with one huge row is not worth keeping.
        *recent = (extent.len <= 4 * BLOCK_BYTES).then(|| (number, Arc::clone(&block)));
        Ok(block)
    }

    /// Appends the records of a key that the run [spans](Self::spans).
    pub fn read(&self, key: &[u8], hash: u64, records: &mut Vec<u8>) -> SqlResult<()> {
        let (word, bits) = filter_bits(hash, self.filter.len());
        if self.filter[word] & bits == bits {
            let block = self.block(self.blocks_upto(key) - 1)?;
            let place = block.below(key);
            if place < block.len() && block.key(place) == key {
                records.extend_from_slice(&block.entry(place).1);
            }
        }
        Ok(())
    }

    #[cfg(test)]
    pub fn file(&self) -> &File {
        &self.file
    }
}

/// Writes a run.
#[derive(Debug)]
pub struct RunWriter {
    run: Run,
    block: Vec<u8>,
}

impl RunWriter {
    /// Begins a run of about so many keys.
    ///
    /// # Errors
    /// `53100` or `58030` if no file can be created.
    pub fn new(keys: usize) -> SqlResult<Self> {
        let run = Run {
            file: file::create()?,
            first_keys: Vec::new(),
            extents: Vec::new(),
            last_key: Vec::new(),
            filter: vec![0; keys / KEYS_PER_WORD + 1],
            keys: 0,
            bytes: 0,
            recent: Mutex::default(),
        };
        Ok(Self { run, block: Vec::new() })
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
        let (word, bits) = filter_bits(hash(key), run.filter.len());
        run.filter[word] |= bits;
        key.clone_into(&mut run.last_key);
        run.keys += 1;
        if self.block.len() >= BLOCK_BYTES { self.end_block() } else { Ok(()) }
    }

    fn end_block(&mut self) -> SqlResult<()> {
        let Self { run, block } = self;
        if block.is_empty() {
            return Ok(());
        }
        run.extents.push(Extent::write(&run.file, run.bytes, block)?);
        run.bytes += block.len() as u64;
        block.clear();
        Ok(())
    }

    pub(crate) fn finish(mut self) -> SqlResult<Run> {
        self.end_block().map(|()| self.run)
    }
}
