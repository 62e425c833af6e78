//! From the bytes of a file to records of fields, in text and CSV.
//!
//! Bytes come in pieces of any size. They are brought to UTF-8 first (a byte-order mark overrides
//! the statement's encoding), cut into records, and records into fields.

use std::borrow::Cow;

use encoding_rs::{Decoder, DecoderResult};
use quorate_commands::copy::options::{CopyOptions, FileFormat, Header};
use quorate_types::encodings::TextEncoding;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::bad_copy;

/// The largest record. A larger one means that the file is not in the stated format.
const RECORD_BYTES_MAX: usize = 256 << 20;

/// The fields of a record; `None` is NULL.
pub type Record = Vec<Option<String>>;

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
    decoder: Option<Decoder>,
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
        let decoder = self.decoder.get_or_insert_with(|| encoding.decoding().new_decoder());
        let mut rest = bytes;
        loop {
            let needed = decoder.max_utf8_buffer_length_without_replacement(rest.len());
            let start = self.text.len();
            self.text.resize(start + needed.unwrap_or(rest.len() * 3 + 16), 0);
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(rest, &mut self.text[start..], last);
            self.text.truncate(start + written);
            // A byte-order mark may have chosen another encoding.
            if decoder.encoding() == encoding.decoding()
                && encoding.has_controls()
                && let Ok(text) = std::str::from_utf8(&self.text[start..])
                && let Cow::Owned(text) = encoding.with_controls(text.into())
            {
                self.text.splice(start.., text.into_bytes());
            }
            rest = &rest[read..];
            match result {
                DecoderResult::InputEmpty => break,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => {
                    let lines = self.text[self.from..].iter().filter(|b| **b == b'\n').count();
                    self.broken = Some(self.malformed(self.lines + lines as u64 + 1));
                    return Ok(());
                }
            }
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
    pub fn next(&mut self, last: bool) -> SqlResult<Option<Record>> {
        while !self.ended {
            let Some((end, next)) = self.find_end(last && self.broken.is_none())? else {
                return self.broken.clone().map_or(Ok(None), Err);
            };
            let from = self.from;
            let line = self.lines + 1;
            self.lines += self.newlines(from, end) + 1;
            (self.from, self.at, self.line) = (next, next, line);
            let bytes = &self.text[from..end];
            if bytes == b"\\." {
                self.ended = true;
                return Ok(None);
            }
            let record = match self.options.format {
                FileFormat::Csv => self.csv(bytes)?,
                _ => self.escaped(bytes)?,
            };
            if std::mem::take(&mut self.has_header) && self.options.header == Header::Line {
                continue;
            }
            return Ok(Some(record));
        }
        Ok(None)
    }

    fn newlines(&self, from: usize, end: usize) -> u64 {
        let ends = |byte: &&u8| match self.line_end {
            Some(LineEnd::Return) => **byte == b'\r',
            _ => **byte == b'\n',
        };
        self.text[from..end].iter().filter(ends).count() as u64
    }

    /// Where the next record ends, and where the one after it begins.
    fn find_end(&mut self, last: bool) -> SqlResult<Option<(usize, usize)>> {
        let csv = self.options.format == FileFormat::Csv;
        let CopyOptions { quote, escape, .. } = self.options;
        while let Some(byte) = self.text.get(self.at).copied() {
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

    /// The fields of a line of CSV.
    fn csv(&self, line: &[u8]) -> SqlResult<Record> {
        let CopyOptions { delimiter, quote, escape, ref null, .. } = self.options;
        let mut fields = Vec::new();
        let mut field = Vec::new();
        let mut quoted = false;
        let mut inside = false;
        let mut bytes = line.iter().copied().peekable();
        loop {
            let byte = bytes.next();
            match byte {
                Some(byte) if inside => {
                    let next = bytes.peek().copied();
                    if byte == escape && next.is_some_and(|next| next == quote || next == escape) {
                        field.extend(bytes.next());
                    } else if byte == quote {
                        inside = false;
                    } else {
                        field.push(byte);
                    }
                }
                Some(byte) if byte == quote => (inside, quoted) = (true, true),
                Some(byte) if byte != delimiter => field.push(byte),
                ended => {
                    let is_null = !quoted && field == null.as_bytes();
                    let text = utf8(std::mem::take(&mut field))?;
                    fields.push((!is_null).then_some(text));
                    quoted = false;
                    if ended.is_none() {
                        return Ok(fields);
                    }
                }
            }
        }
    }

    /// The fields of a line of text with backslashes.
    fn escaped(&self, line: &[u8]) -> SqlResult<Record> {
        let mut fields = Vec::new();
        let mut rest = line;
        loop {
            let mut at = 0;
            while at < rest.len() && rest[at] != self.options.delimiter {
                if rest[at..].starts_with(b"\\.") {
                    return Err(bad_copy("end-of-copy marker is not alone on its line"));
                }
                at += if rest[at] == b'\\' { 2 } else { 1 };
            }
            let end = at.min(rest.len());
            let raw = &rest[..end];
            fields.push(match raw == self.options.null.as_bytes() {
                true => None,
                false => Some(utf8(unescaped(raw))?),
            });
            match rest.get(end + 1..) {
                Some(after) if end < rest.len() => rest = after,
                _ => return Ok(fields),
            }
        }
    }
}

fn utf8(bytes: Vec<u8>) -> SqlResult<String> {
    // Escapes by number may make bytes that are no text.
    String::from_utf8(bytes).map_err(|_| {
        let message = "invalid byte sequence for encoding \"UTF8\"";
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    })
}

type Bytes<'a> = std::iter::Peekable<std::iter::Copied<std::slice::Iter<'a, u8>>>;

fn is_hex(bytes: &Bytes<'_>) -> bool {
    bytes.clone().next().is_some_and(|byte| byte.is_ascii_hexdigit())
}

/// A byte by its number, of which the first digits are known.
fn digits(bytes: &mut Bytes<'_>, first: u32, base: u32, most: usize) -> u8 {
    let mut value = first;
    for _ in 0..most {
        let Some(digit) = bytes.peek().and_then(|byte| (*byte as char).to_digit(base)) else {
            break;
        };
        value = value * base + digit;
        bytes.next();
    }
    (value & 0xFF) as u8
}

/// A field without its backslashes.
fn unescaped(raw: &[u8]) -> Vec<u8> {
    if !raw.contains(&b'\\') {
        return raw.to_vec();
    }
    let mut out = Vec::with_capacity(raw.len());
    let mut bytes = raw.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        let Some(sign) = bytes.next() else {
            out.push(byte);
            break;
        };
        out.push(match sign {
            b'b' => 0x08,
            b'f' => 0x0C,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0B,
            b'0'..=b'7' => digits(&mut bytes, u32::from(sign - b'0'), 8, 2),
            b'x' if is_hex(&bytes) => digits(&mut bytes, 0, 16, 2),
            other => other,
        });
    }
    out
}
