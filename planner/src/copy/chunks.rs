//! Cuts a file into chunks of whole records, which can be turned into rows independently.

use quorate_commands::copy::options::{CopyOptions, FileFormat, Header};
use quorate_types::error::{SqlError, SqlResult};

use super::binary::{self, BinaryRecords};
use super::records::Records;

/// The most records of a chunk.
const RECORDS_MAX: usize = 4_096;
/// A chunk of this size gets no more records.
const BYTES_MAX: usize = 2 << 20;

/// Consecutive records of a file, each with the number of its line.
#[derive(Default)]
pub struct Chunk {
    /// The lines of text or CSV, one after the other, and the end of each.
    pub(super) text: Vec<u8>,
    pub(super) lines: Vec<(usize, u64)>,
    pub(super) binary: Vec<(binary::Record, u64)>,
    /// The first line has the names of the columns.
    pub(super) has_names: bool,
    /// What is wrong with the file after these records.
    pub(super) error: Option<(SqlError, u64)>,
    bytes: usize,
}

impl Chunk {
    /// The number of records.
    pub fn records(&self) -> usize {
        self.lines.len() + self.binary.len()
    }
}

enum Source {
    Text(Box<Records>),
    /// With the number of records so far.
    Binary(BinaryRecords, u64),
    /// The file has had an error.
    Broken,
}

/// Makes chunks of the bytes of a file.
pub struct Chunks {
    source: Source,
    chunk: Chunk,
}

impl Chunks {
    /// The chunks of a file.
    pub fn new(options: &CopyOptions) -> Self {
        let source = match options.format {
            FileFormat::Binary => Source::Binary(BinaryRecords::default(), 0),
            _ => Source::Text(Box::new(Records::new(options))),
        };
        let has_names = options.header == Header::Match;
        Self { source, chunk: Chunk { has_names, ..Chunk::default() } }
    }

    /// Takes more bytes; `last`: there are no more.
    ///
    /// # Errors
    /// `54000` for a line that is too long.
    pub fn push(&mut self, bytes: &[u8], last: bool) -> SqlResult<()> {
        match &mut self.source {
            Source::Text(records) => records.push(bytes, last)?,
            Source::Binary(records, _) => records.push(bytes),
            Source::Broken => {}
        }
        Ok(())
    }

    /// Whether a chunk has an error. No other follows it.
    pub fn is_broken(&self) -> bool {
        matches!(self.source, Source::Broken)
    }

    /// The next chunk, as soon as it is full. `last`: nothing more will be pushed.
    pub fn next(&mut self, last: bool) -> Option<Chunk> {
        while self.chunk.records() < RECORDS_MAX && self.chunk.bytes < BYTES_MAX {
            match self.add_record(last) {
                Ok(true) => {}
                Ok(false) if last && self.chunk.records() > 0 => break,
                Ok(false) => return None,
                Err(error) => {
                    let line = match std::mem::replace(&mut self.source, Source::Broken) {
                        Source::Text(records) => records.next_line(),
                        Source::Binary(_, count) => count + 1,
                        Source::Broken => 0,
                    };
                    self.chunk.error = Some((error, line));
                    break;
                }
            }
        }
        // The next chunk most likely has the same size.
        let size = if last { 0 } else { self.chunk.text.len().min(BYTES_MAX) / 8 * 9 };
        let next = Chunk { text: Vec::with_capacity(size), ..Chunk::default() };
        Some(std::mem::replace(&mut self.chunk, next))
    }

    /// Returns whether there was a whole record.
    fn add_record(&mut self, last: bool) -> SqlResult<bool> {
        let chunk = &mut self.chunk;
        match &mut self.source {
            Source::Text(records) => {
                let Some(line) = records.next(last)? else { return Ok(false) };
                chunk.text.extend_from_slice(line);
                chunk.bytes = chunk.text.len();
                chunk.lines.push((chunk.text.len(), records.line()));
            }
            Source::Binary(records, count) => {
                let Some(record) = records.next(last)? else { return Ok(false) };
                *count += 1;
                chunk.bytes += record.iter().flatten().map(Vec::len).sum::<usize>();
                chunk.binary.push((record, *count));
            }
            Source::Broken => return Ok(false),
        }
        Ok(true)
    }
}
