//! PostgreSQL's binary format of `COPY`.

use bytes::{Buf as _, BytesMut};
use quorate_types::error::SqlResult;

use super::bad_copy;

/// What a file begins with.
pub const SIGNATURE: &[u8] = b"PGCOPY\n\xFF\r\n\0";

/// The count of fields that ends a file.
const TRAILER: i16 = -1;

/// The fields of a record; `None` is NULL.
pub type Record = Vec<Option<Vec<u8>>>;

/// Cuts a binary file into records.
#[derive(Debug, Default)]
pub struct BinaryRecords {
    bytes: BytesMut,
    has_begun: bool,
    ended: bool,
}

impl BinaryRecords {
    /// Takes more bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Reads the file header; `false` if it is not complete yet.
    fn begin(&mut self) -> SqlResult<bool> {
        let known = self.bytes.len().min(SIGNATURE.len());
        if self.bytes[..known] != SIGNATURE[..known] {
            return Err(bad_copy("COPY file signature not recognized"));
        }
        let Some(mut fixed) = self.bytes.get(SIGNATURE.len()..SIGNATURE.len() + 8) else {
            return Ok(false);
        };
        let (flags, more) = (fixed.get_u32(), fixed.get_u32() as usize);
        if flags >> 16 != 0 {
            return Err(bad_copy("unrecognized critical flags in COPY file header"));
        }
        let length = SIGNATURE.len() + 8 + more;
        if self.bytes.len() < length {
            return Ok(false);
        }
        self.bytes.advance(length);
        self.has_begun = true;
        Ok(true)
    }

    /// The next record, if there is a whole one. `last`: nothing more will be pushed.
    ///
    /// # Errors
    /// `22P04` for bytes that are no record.
    pub fn next(&mut self, last: bool) -> SqlResult<Option<Record>> {
        let has_begun = self.has_begun || self.begin()?;
        let found = if has_begun && !self.ended { self.whole_record()? } else { None };
        match found {
            None if self.ended && !self.bytes.is_empty() => {
                Err(bad_copy("received copy data after EOF marker"))
            }
            None if last && (!has_begun || !self.bytes.is_empty()) => {
                Err(bad_copy("unexpected EOF in COPY data"))
            }
            found => Ok(found),
        }
    }

    fn whole_record(&mut self) -> SqlResult<Option<Record>> {
        let mut rest = &self.bytes[..];
        if rest.len() < 2 {
            return Ok(None);
        }
        let count = rest.get_i16();
        if count == TRAILER {
            self.bytes.advance(size_of_val(&TRAILER));
            self.ended = true;
            return Ok(None);
        }
        let count = usize::try_from(count)
            .map_err(|_| bad_copy(format!("row field count is {count}, which no row can have")))?;
        let mut fields = Vec::with_capacity(count);
        for _ in 0..count {
            if rest.len() < 4 {
                return Ok(None);
            }
            let length = rest.get_i32();
            if length == -1 {
                fields.push(None);
                continue;
            }
            let length = usize::try_from(length).map_err(|_| bad_copy("invalid field size"))?;
            let Some((field, after)) = rest.split_at_checked(length) else { return Ok(None) };
            fields.push(Some(field.to_vec()));
            rest = after;
        }
        let taken = self.bytes.len() - rest.len();
        self.bytes.advance(taken);
        Ok(Some(fields))
    }
}
