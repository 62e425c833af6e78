//! From the bytes of a file to records, in text and CSV.
//!
//! Bytes come in pieces of any size. They are brought to UTF-8 first (a byte-order mark overrides
//! the statement's encoding), and then cut into records.

use memchr::{memchr_iter, memchr2, memchr3};
use quorate_commands::copy::options::{CopyOptions, FileFormat, Header};
use quorate_types::encodings::{TextDecoder, TextEncoding};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::bad_copy;

/// The largest record. A larger one means that the file is not in the stated format.
const RECORD_BYTES_MAX: usize = 256 << 20;

/// What ends a line of the file: the first line shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LineEnd {
    Newline,
    Return,
    Both,
}

/// Cuts a file into records.
pub struct Records {
    options: CopyOptions,
    decoder: Option<TextDecoder>,
    /// The error for undecodable bytes after the text. It is held back: they may follow the end
    /// marker.
    broken: Option<SqlError>,
    text: Vec<u8>,
    /// Where the next record begins.
    from: usize,
    /// How far the text has been scanned.
    at: usize,
    in_quotes: bool,
    line_end: Option<LineEnd>,
    /// Lines that have ended.
    lines: u64,
    /// The line that the last record began in.
    line: u64,
    has_header: bool,
    ended: bool,
}

impl Records {
    /// The records of a file.
    pub fn new(options: &CopyOptions) -> Self {
        Self {
            has_header: options.header != Header::None,
            options: options.clone(),
            decoder: None,
            broken: None,
            text: Vec::new(),
            from: 0,
            at: 0,
            in_quotes: false,
            line_end: None,
            lines: 0,
            line: 0,
            ended: false,
        }
    }

    /// The line that the last record began in, counted from 1.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// The line that the next record begins in.
    pub fn next_line(&self) -> u64 {
        self.lines + 1
    }

    /// Takes more bytes; `last`: there are no more.
    ///
    /// # Errors
    /// `54000` for a line that is too long.
    pub fn push(&mut self, bytes: &[u8], last: bool) -> SqlResult<()> {
        if self.ended || self.broken.is_some() {
            return Ok(());
        }
        if self.from > 0 {
            self.text.drain(..self.from);
            self.at -= self.from;
            self.from = 0;
        }
        let encoding = self.options.encoding.unwrap_or(TextEncoding::UTF8);
        let decoder = self.decoder.get_or_insert_with(|| TextDecoder::of_file(encoding));
        if decoder.push(bytes, last, &mut self.text).is_err() {
            let lines = self.text[self.from..].iter().filter(|b| **b == b'\n').count();
            self.broken = Some(self.malformed(self.lines + lines as u64 + 1));
            return Ok(());
        }
        if self.text.len() > RECORD_BYTES_MAX {
            let message = "a line of the data is longer than 256 MiB";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("A quote that is opened and never closed makes one line of the rest."));
        }
        Ok(())
    }

    fn malformed(&self, line: u64) -> SqlError {
        let name = self.options.encoding.unwrap_or(TextEncoding::UTF8).name;
        let message = format!("invalid byte sequence for encoding \"{name}\"");
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
            .with_detail(format!("It is in line {line}."))
            .with_hint(
                "Say which encoding the file has, for instance ENCODING 'WIN1252', or save it as \
                 UTF-8.",
            )
    }

    /// The next record, if there is a whole one. `last`: nothing more will be pushed.
    ///
    /// # Errors
    /// `22P04` for a malformed record, `22021` for bytes that are no text.
    pub fn next(&mut self, last: bool) -> SqlResult<Option<&[u8]>> {
        while !self.ended {
            let Some((end, next)) = self.find_end(last && self.broken.is_none())? else {
                return self.broken.clone().map_or(Ok(None), Err);
            };
            let from = self.from;
            let line = self.lines + 1;
            self.lines += self.newlines(from, end) + 1;
            (self.from, self.at, self.line) = (next, next, line);
            if &self.text[from..end] == b"\\." {
                self.ended = true;
                return Ok(None);
            }
            if std::mem::take(&mut self.has_header) && self.options.header == Header::Line {
                continue;
            }
            return Ok(Some(&self.text[from..end]));
        }
        Ok(None)
    }

    fn newlines(&self, from: usize, end: usize) -> u64 {
        let ends_line = if self.line_end == Some(LineEnd::Return) { b'\r' } else { b'\n' };
        memchr_iter(ends_line, &self.text[from..end]).count() as u64
    }

    /// Moves to the next byte that may end the record or change the meaning of another one.
    fn skip_plain_bytes(&mut self, csv: bool) -> Option<u8> {
        let CopyOptions { quote, escape, .. } = self.options;
        let rest = self.text.get(self.at..)?;
        let found = match csv {
            true if self.in_quotes => memchr2(quote, escape, rest),
            true => memchr3(quote, b'\n', b'\r', rest),
            false => memchr3(b'\\', b'\n', b'\r', rest),
        };
        self.at += found.unwrap_or(rest.len());
        self.text.get(self.at).copied()
    }

    /// Where the next record ends, and where the one after it begins.
    fn find_end(&mut self, last: bool) -> SqlResult<Option<(usize, usize)>> {
        let csv = self.options.format == FileFormat::Csv;
        let CopyOptions { quote, escape, .. } = self.options;
        while let Some(byte) = self.skip_plain_bytes(csv) {
            let following = self.text.get(self.at + 1).copied();
            if csv {
                if self.in_quotes && byte == escape && escape != quote {
                    if following.is_none() && !last {
                        return Ok(None);
                    }
                    // An escaped character does not end the record.
                    let escapes = following.is_some_and(|next| next == quote || next == escape);
                    self.at += 1 + usize::from(escapes);
                    continue;
                }
                self.in_quotes ^= byte == quote;
            } else if byte == b'\\' {
                if following.is_none() && !last {
                    return Ok(None);
                }
                // Do not skip the dot: `\.` at the end of a line still ends that line.
                let skipped = following.is_some_and(|next| next != b'.');
                self.at += 1 + usize::from(skipped);
                continue;
            }
            if self.in_quotes || !matches!(byte, b'\n' | b'\r') {
                self.at += 1;
                continue;
            }
            let end = match (byte, following) {
                (b'\n', _) => LineEnd::Newline,
                (_, Some(b'\n')) => LineEnd::Both,
                (_, None) if !last => return Ok(None),
                _ => LineEnd::Return,
            };
            if *self.line_end.get_or_insert(end) != end {
                return Err(self.unlike(end, csv));
            }
            let next = self.at + 1 + usize::from(end == LineEnd::Both);
            return Ok(Some((self.at, next)));
        }
        if last && self.in_quotes {
            return Err(bad_copy("unterminated CSV quoted field"));
        }
        let end = self.text.len();
        Ok((last && self.from < end).then_some((end, end)))
    }

    fn unlike(&self, end: LineEnd, csv: bool) -> SqlError {
        let what = if end == LineEnd::Newline { "newline" } else { "carriage return" };
        let (which, hint) = match csv {
            true => ("unquoted", format!("Use quoted CSV field to represent {what}.")),
            false => {
                let sign = if end == LineEnd::Newline { "\\n" } else { "\\r" };
                ("literal", format!("Use \"{sign}\" to represent {what}."))
            }
        };
        bad_copy(format!("{which} {what} found in data")).with_hint(hint)
    }
}
