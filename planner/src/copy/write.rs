//! Rows to the bytes of a file.

use std::borrow::Cow;

use quorate_commands::copy::options::{CopyOptions, FileFormat, Header};
use quorate_types::encodings::TextEncoding;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::{Format, PgType, encode_cell};

use super::binary::SIGNATURE;

/// Writes rows as a file has them.
pub struct RowWriter {
    options: CopyOptions,
    columns: Vec<(String, PgType)>,
    cell: Vec<u8>,
}

impl RowWriter {
    /// A writer of rows with these columns.
    pub fn new(options: &CopyOptions, columns: Vec<(String, PgType)>) -> Self {
        Self { options: options.clone(), columns, cell: Vec::new() }
    }

    /// Writes the file header.
    pub fn begin(&self, out: &mut Vec<u8>) {
        if self.options.format == FileFormat::Binary {
            out.extend_from_slice(SIGNATURE);
            out.extend_from_slice(&[0; 8]);
        } else if self.options.header != Header::None {
            for (i, (name, _)) in self.columns.iter().enumerate() {
                self.separate(i, out);
                self.field(name.as_bytes(), false, out);
            }
            out.push(b'\n');
        }
    }

    /// Writes the file trailer.
    pub fn end(&self, out: &mut Vec<u8>) {
        if self.options.format == FileFormat::Binary {
            out.extend_from_slice(&(-1i16).to_be_bytes());
        }
    }

    /// What was written, in the encoding of the file.
    ///
    /// # Errors
    /// `22P05` for a character that it does not have.
    pub fn encoded<'a>(&self, written: &'a [u8]) -> SqlResult<Cow<'a, [u8]>> {
        let encoding = self.options.encoding.unwrap_or(TextEncoding::UTF8);
        if encoding.is_utf8() || self.options.format == FileFormat::Binary {
            return Ok(Cow::Borrowed(written));
        }
        let text = std::str::from_utf8(written);
        let text = text.map_err(|_| SqlError::internal("a row that is no text"))?;
        encoding.encode(text)
    }

    fn separate(&self, i: usize, out: &mut Vec<u8>) {
        if i > 0 {
            out.push(self.options.delimiter);
        }
    }

    /// Appends a row.
    ///
    /// # Errors
    /// A value that cannot be written.
    pub fn row<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Datum<'static>>,
        out: &mut Vec<u8>,
    ) -> SqlResult<()> {
        let binary = self.options.format == FileFormat::Binary;
        let format = if binary { Format::Binary } else { Format::Text };
        if binary {
            let count = i16::try_from(self.columns.len()).unwrap_or(i16::MAX);
            out.extend_from_slice(&count.to_be_bytes());
        }
        // A row can show one large value many times.
        let mut memory = quorate_types::memory::Ledger::shared().working_memory();
        let start = out.len();
        let mut cell = std::mem::take(&mut self.cell);
        for (i, (value, (name, ty))) in values.zip(&self.columns).enumerate() {
            memory.set(out.len() - start)?;
            let is_null = value.is_null();
            cell.clear();
            if !is_null {
                encode_cell(value, *ty, format, &mut cell)?;
            }
            if binary {
                let length = i32::try_from(cell.len()).unwrap_or(i32::MAX);
                let length = if is_null { -1 } else { length };
                out.extend_from_slice(&length.to_be_bytes());
                out.extend_from_slice(&cell);
                continue;
            }
            self.separate(i, out);
            match is_null {
                true => out.extend_from_slice(self.options.null.as_bytes()),
                false => self.field(&cell, self.options.force_quote.has(name), out),
            }
        }
        if !binary {
            out.push(b'\n');
        }
        self.cell = cell;
        Ok(())
    }

    fn field(&self, field: &[u8], forced: bool, out: &mut Vec<u8>) {
        let CopyOptions { delimiter, quote, escape, ref null, .. } = self.options;
        if self.options.format == FileFormat::Csv {
            let special =
                |byte: &u8| *byte == delimiter || *byte == quote || b"\n\r".contains(byte);
            let alone = self.columns.len() == 1 && field == b"\\.";
            if !forced && !alone && field != null.as_bytes() && !field.iter().any(special) {
                out.extend_from_slice(field);
                return;
            }
            out.push(quote);
            for byte in field {
                if *byte == quote || *byte == escape {
                    out.push(escape);
                }
                out.push(*byte);
            }
            out.push(quote);
            return;
        }
        for byte in field {
            let sign = match byte {
                0x08 => b'b',
                0x0C => b'f',
                b'\n' => b'n',
                b'\r' => b'r',
                b'\t' => b't',
                0x0B => b'v',
                b'\\' => b'\\',
                byte if *byte == delimiter => delimiter,
                byte => {
                    out.push(*byte);
                    continue;
                }
            };
            out.extend_from_slice(&[b'\\', sign]);
        }
    }
}
