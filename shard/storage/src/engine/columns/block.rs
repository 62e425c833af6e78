//! [`Block`]: the keys and the decoded columns of the rows of a span.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::programs::{Columns, Piece};

use crate::engine::KeySpan;

/// Ascending keys, stored without the prefix that all of them have.
#[derive(Debug, Default)]
pub struct KeyList {
    prefix: Vec<u8>,
    suffixes: Vec<u8>,
    ends: Vec<u32>,
}

impl KeyList {
    /// Adds a key above all others, to a list that is not [packed](Self::packed) yet.
    pub fn push(&mut self, key: &[u8]) {
        self.push_parts([key, &[]]);
    }

    fn push_parts(&mut self, parts: [&[u8]; 2]) {
        parts.iter().for_each(|part| self.suffixes.extend_from_slice(part));
        self.ends.push(u32::try_from(self.suffixes.len()).expect("a block is smaller than 4 GiB"));
    }

    /// The same keys in less memory.
    pub fn packed(self) -> Self {
        let Some(last) = self.ends.len().checked_sub(1) else { return self };
        let shared = self.suffix(0).iter().zip(self.suffix(last)).take_while(|(a, b)| a == b);
        let prefix = Vec::from_iter(shared.map(|(byte, _)| *byte));
        let suffixes = Vec::with_capacity(self.suffixes.len() - self.ends.len() * prefix.len());
        let mut packed = Self { prefix, suffixes, ends: Vec::with_capacity(self.ends.len()) };
        (0..=last).for_each(|place| packed.push(&self.suffix(place)[packed.prefix.len()..]));
        packed
    }

    /// The number of keys.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    fn suffix(&self, place: usize) -> &[u8] {
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.suffixes[start as usize..self.ends[place] as usize]
    }

    /// The key at a place.
    pub fn key(&self, place: usize) -> Bytes {
        [&self.prefix, self.suffix(place)].concat().into()
    }

    /// The place of a key, or else of the first one above it.
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(suffix) = key.strip_prefix(&self.prefix[..]) else {
            return Err(if key < &self.prefix[..] { 0 } else { self.count() });
        };
        let mut left = 0..self.count();
        while !left.is_empty() {
            let middle = left.start.midpoint(left.end);
            match self.suffix(middle).cmp(suffix) {
                Ordering::Less => left.start = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => left.end = middle,
            }
        }
        Err(left.start)
    }

    /// The places of the keys in a span that has an end.
    pub fn within(&self, span: &KeySpan) -> Range<usize> {
        let place = |key| self.find(key).unwrap_or_else(|above| above);
        place(&span.start)..place(&span.end)
    }
}

/// The rows of a span. A block never changes.
#[derive(Debug)]
pub struct Block {
    /// The span, which has an end.
    pub span: KeySpan,
    /// The key of each row.
    pub keys: Arc<KeyList>,
    /// What programs read of each row.
    pub columns: Arc<dyn Columns>,
}

impl Block {
    /// The block's memory.
    pub fn bytes(&self) -> usize {
        self.keys.suffixes.capacity() + 4 * self.keys.ends.capacity() + self.columns.bytes()
    }

    /// The block with other rows, or none, under some ascending keys. `None` if such a row cannot
    /// be decoded.
    pub fn merged(&self, changes: &[(&Bytes, Option<Bytes>)]) -> Option<Self> {
        let mut decoder = self.columns.decoder()?;
        let mut pieces = Vec::new();
        let mut new_keys = Vec::new();
        let mut unchanged_from = 0;
        let mut has_same_keys = true;
        for (key, value) in changes {
            let found = self.keys.find(key);
            let place = found.unwrap_or_else(|above| above);
            pieces.push(Piece { is_new: false, rows: unchanged_from..place });
            unchanged_from = place + usize::from(found.is_ok());
            has_same_keys &= found.is_ok() == value.is_some();
            if let Some(value) = value {
                decoder.row(key, value)?;
                pieces.push(Piece { is_new: true, rows: new_keys.len()..new_keys.len() + 1 });
                new_keys.push(*key);
            }
        }
        pieces.push(Piece { is_new: false, rows: unchanged_from..self.keys.count() });
        pieces.retain(|piece| !piece.rows.is_empty());
        let columns = self.columns.merged(&*decoder.finish()?, &pieces)?;
        let keys = match has_same_keys {
            true => Arc::clone(&self.keys),
            false => Arc::new(self.merged_keys(&new_keys, &pieces)),
        };
        Some(Self { span: self.span.clone(), keys, columns })
    }

    fn merged_keys(&self, new_keys: &[&Bytes], pieces: &[Piece]) -> KeyList {
        let mut keys = KeyList::default();
        for Piece { is_new, rows } in pieces {
            rows.clone().for_each(|place| match is_new {
                true => keys.push(new_keys[place]),
                false => keys.push_parts([&self.keys.prefix, self.keys.suffix(place)]),
            });
        }
        keys.packed()
    }
}
