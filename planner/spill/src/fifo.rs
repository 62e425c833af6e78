//! A queue of records, of which only the oldest and the newest block are in memory.

use std::collections::VecDeque;
use std::fs::File;

use bytes::Bytes;
use quorate_types::error::SqlResult;

use crate::file::{self, Extent};

/// A block of this size gets no more records. It is small in tests, so that they cross many.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 256 << 10 };

/// Records in the order of their arrival. Their user knows where each ends.
#[derive(Debug, Default)]
pub struct Fifo {
    oldest: Bytes,
    stored: VecDeque<Extent>,
    newest: Vec<u8>,
    /// The file, and its length.
    file: Option<(File, u64)>,
}

impl Fifo {
    /// Adds the record that `encode` appends.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails.
    pub fn push(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> SqlResult<()> {
        encode(&mut self.newest);
        if self.newest.len() >= BLOCK_BYTES {
            let (file, length) = match &mut self.file {
                Some(open) => open,
                None => self.file.insert((file::create()?, 0)),
            };
            self.stored.push_back(Extent::write(file, *length, &self.newest)?);
            *length += self.newest.len() as u64;
            self.newest.clear();
        }
        Ok(())
    }

    /// Removes the oldest record. `decode` takes exactly its bytes from the front of a buffer.
    ///
    /// # Errors
    /// `58030` or `XX001` if the file cannot be read.
    pub fn pop<T>(&mut self, decode: impl FnOnce(&mut Bytes) -> T) -> SqlResult<Option<T>> {
        if self.oldest.is_empty() {
            self.oldest = match self.stored.pop_front().zip(self.file.as_ref()) {
                Some((extent, (file, _))) => extent.read(file)?.into(),
                None => std::mem::take(&mut self.newest).into(),
            };
        }
        Ok((!self.oldest.is_empty()).then(|| decode(&mut self.oldest)))
    }
}
