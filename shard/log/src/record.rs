//! What raft-engine's log files look like, for reading only: enough to distinguish a whole record
//! from a broken one without opening the engine, which truncates a file at the first record that it
//! cannot read.
//!
//! A file is a header and records back to back. A record is its length and the place of its items
//! (16 bytes), then entries with a checksum, then items with another one. Files are used again, so
//! behind the newest record there may lie old ones: the checksum of the items is mixed with the
//! file's number, which distinguishes them.

use super::synced::{Position, Queue};

const MAGIC: &[u8] = b"RAFT-LOG-FILE-HEADER-9986AB3E47F320B394C8E84916EB0ED5";
/// Digits of a file's number in its name.
const NUMBER_DIGITS: usize = 16;
/// A record's length and the place of its items.
const HEAD_BYTES: usize = 16;
/// A record's length has 56 bits, most of them zero: this many of its first bytes may be zero.
const ZEROS_AHEAD: usize = 6;

const ENTRIES: u8 = 1;
const COMMAND: u8 = 2;
const KEY_VALUE: u8 = 3;
const COMPACT: u8 = 2;
const PUT: u8 = 1;

/// The group and key under which a record says how far the log was synced when it was written.
pub(super) const SYNCED: (u64, &[u8]) = (u64::MAX, b"log/synced");

/// The number of a log file, if its name is that of one in this queue.
pub(super) fn file_number(name: &str, queue: Queue) -> Option<u64> {
    let number = name.strip_suffix(queue.suffix())?;
    (number.len() == NUMBER_DIGITS).then(|| number.parse().ok())?
}

/// The name of a log file.
pub(super) fn file_name(queue: Queue, number: u64) -> String {
    format!("{number:0NUMBER_DIGITS$}{}", queue.suffix())
}

/// What a file's header says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    /// The header's length.
    pub bytes: usize,
    /// What the checksums of items are mixed with.
    pub signature: u32,
}

/// Reads the header of file `number`; `None` if it is broken.
pub(super) fn header(file: &[u8], number: u64) -> Option<Header> {
    let (version, rest) = file.strip_prefix(MAGIC)?.split_first_chunk::<8>()?;
    let bytes = MAGIC.len() + 8;
    match u64::from_be_bytes(*version) {
        1 => Some(Header { bytes, signature: 0 }),
        // Records that begin at multiples of a number are not ours.
        2 => (rest.first_chunk::<8>()? == &[0; 8])
            .then_some(Header { bytes: bytes + 8, signature: signature(number) }),
        _ => None,
    }
}

/// What the checksums of file `number` are mixed with: the low half of it.
pub(super) fn signature(number: u64) -> u32 {
    number as u32
}

/// A record in which nothing is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Record {
    /// The record's length.
    pub bytes: usize,
    /// The record belongs to an earlier use of this recycled file.
    pub old: bool,
    /// How far the log was synced when this was written; `None` if the record does not say.
    pub synced: Option<Position>,
}

/// The record that `file` begins with; `None` if there is none, or it is broken.
pub(super) fn read(file: &[u8], signature: u32) -> Option<Record> {
    let head = file.first_chunk::<HEAD_BYTES>()?;
    let (length, items_at) = head.split_at(8);
    let (length, compressed) = length.split_at(7);
    // No checksum has this byte, but we do not compress.
    if compressed != [0] {
        return None;
    }
    let number = |bytes: &[u8]| bytes.iter().fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
    let bytes = usize::try_from(number(length)).ok()?;
    let items_at = usize::try_from(number(items_at)).ok()?;
    let (entries, items) =
        file.get(HEAD_BYTES..bytes)?.split_at_checked(items_at.checked_sub(HEAD_BYTES)?)?;
    let (items, items_sum) = items.split_last_chunk::<4>()?;
    // Before the checksum: bytes that are no record are mostly found out by their first item.
    let synced = Items(items).read()?;
    let signed = crc32fast::hash(items) ^ u32::from_le_bytes(*items_sum);
    if signed > signature {
        return None;
    }
    if !entries.is_empty() {
        let (entries, sum) = entries.split_last_chunk::<4>()?;
        if crc32fast::hash(entries) != u32::from_le_bytes(*sum) {
            return None;
        }
    }
    Some(Record { bytes, old: signed != signature, synced })
}

/// The whole records from `at` on, wherever they begin, without those of earlier files.
pub(super) fn search(file: &[u8], mut at: usize, signature: u32) -> impl Iterator<Item = Record> {
    std::iter::from_fn(move || {
        loop {
            let rest = file.get(at..)?;
            let zeros = leading_zeros(rest);
            if zeros == rest.len() {
                return None;
            }
            at += zeros.saturating_sub(ZEROS_AHEAD);
            match read(&file[at..], signature) {
                Some(record) => {
                    at += record.bytes;
                    if !record.old {
                        return Some(record);
                    }
                }
                None => at += 1,
            }
        }
    })
}

fn leading_zeros(bytes: &[u8]) -> usize {
    const BLOCK: [u8; 4096] = [0; 4096];
    let blocks = bytes.chunks_exact(BLOCK.len()).take_while(|block| **block == BLOCK).count();
    let at = blocks * BLOCK.len();
    at + bytes[at..].iter().take_while(|byte| **byte == 0).count()
}

/// A record's items: which entries it has, commands, metadata.
struct Items<'a>(&'a [u8]);

impl<'a> Items<'a> {
    /// Reads the synced position that the items record; `None` if they do not decode.
    fn read(mut self) -> Option<Option<Position>> {
        let mut synced = None;
        for _ in 0..self.number()? {
            let group = self.number()?;
            match self.byte()? {
                ENTRIES => self.entries()?,
                COMMAND => self.command()?,
                KEY_VALUE => {
                    let (key, value) = self.key_value()?;
                    if (group, key) == SYNCED {
                        synced = Some(Position::decode(value)?);
                    }
                }
                _ => return None,
            }
        }
        self.0.is_empty().then_some(synced)
    }

    fn entries(&mut self) -> Option<()> {
        let count = self.number()?;
        if count > 0 {
            let _first_index = self.number()?;
        }
        for _ in 0..count {
            let _ends_at = self.number()?;
        }
        Some(())
    }

    fn command(&mut self) -> Option<()> {
        if self.byte()? == COMPACT {
            let _index = self.number()?;
        }
        Some(())
    }

    fn key_value(&mut self) -> Option<(&'a [u8], &'a [u8])> {
        let put = self.byte()? == PUT;
        let key = self.bytes()?;
        let value = if put { self.bytes()? } else { &[] };
        Some((key, value))
    }

    fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    /// Seven bits a byte, the lowest first; the highest bit says that more follow.
    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
}
