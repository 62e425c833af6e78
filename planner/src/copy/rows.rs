//! Fields of a file to rows of a table.

use quorate_commands::copy::options::{CopyOptions, FileFormat, Header};
use quorate_rows::RowBuffer;
use quorate_types::cell::parse_value;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::{Format, FormatSettings, PgType, style};

use super::binary::BinaryRecords;
use super::records::Records;
use super::{bad_copy, binary, records};

/// Rows that are written together at most.
const ROWS_MAX: usize = 4_096;
/// Bytes of a batch, about.
const BATCH_BYTES: usize = 2 << 20;
/// Letters of a value that an error shows.
const SHOWN_MAX: usize = 100;

enum Source {
    Text(Box<Records>),
    Binary(BinaryRecords, u64),
}

/// Makes rows of the bytes of a file.
pub struct RowMaker {
    table: String,
    columns: Vec<(String, PgType)>,
    options: CopyOptions,
    style: FormatSettings,
    source: Source,
    rows: RowBuffer,
    bytes: usize,
    /// The range of lines that this batch's rows come from.
    lines: (u64, u64),
    names_checked: bool,
    /// Rows that were left out.
    pub skipped: u64,
}

impl RowMaker {
    /// Makes rows with these columns, their values read as the session does.
    ///
    /// # Errors
    /// A column that cannot be read.
    pub fn new(
        table: &str,
        columns: Vec<(String, PgType)>,
        options: &CopyOptions,
        style: FormatSettings,
    ) -> SqlResult<Self> {
        let source = match options.format {
            FileFormat::Binary => Source::Binary(BinaryRecords::default(), 0),
            _ => Source::Text(Box::new(Records::new(options))),
        };

        Ok(Self {
            table: table.to_owned(),

            columns,
            options: options.clone(),
            style,
            source,
            rows: RowBuffer::default(),
            bytes: 0,
            lines: (0, 0),
            names_checked: options.header != Header::Match,
            skipped: 0,
        })
    }

    /// Takes more bytes; `last`: there are no more.
    ///
    /// # Errors
    /// Bytes that are no text.
    pub fn push(&mut self, bytes: &[u8], last: bool) -> SqlResult<()> {
        match &mut self.source {
            Source::Text(records) => records.push(bytes, last),
            Source::Binary(records, _) => {
                records.push(bytes);
                Ok(())
            }
        }
    }

    /// Rows, as soon as there are enough for a batch. `last`: nothing more will be pushed.
    ///
    /// # Errors
    /// What is wrong with a line, which the context names.
    pub fn next(&mut self, last: bool) -> SqlResult<Option<RowBuffer>> {
        loop {
            let (found, line) = match &mut self.source {
                Source::Text(records) => {
                    let record = records.next(last);
                    (record.map(|record| record.map(Fields::Text)), records.line())
                }
                Source::Binary(records, line) => {
                    *line += 1;
                    (records.next(last).map(|record| record.map(Fields::Binary)), *line)
                }
            };
            let found = found.map_err(|error| error.in_context(self.context(line, None)))?;
            let Some(fields) = found else {
                if let Source::Binary(_, line) = &mut self.source {
                    *line -= 1;
                }
                return Ok((last && !self.rows.is_empty()).then(|| self.finish()));
            };
            if !std::mem::replace(&mut self.names_checked, true) {
                self.check_names(&fields).map_err(|e| e.in_context(self.context(line, None)))?;
                continue;
            }
            self.add(fields, line)?;
            if self.rows.len() >= ROWS_MAX || self.bytes >= BATCH_BYTES {
                return Ok(Some(self.finish()));
            }
        }
    }

    /// Describes the lines that the last batch came from.
    pub fn of_lines(&self) -> String {
        let (first, last) = self.lines;
        format!("COPY {}, lines {first} to {last}", self.table)
    }

    fn context(&self, line: u64, column: Option<(&str, Option<&str>)>) -> String {
        let place = format!("COPY {}, line {line}", self.table);
        match column {
            None => place,
            Some((column, None)) => format!("{place}, column {column}"),
            Some((column, Some(value))) => {
                let shown: String = value.chars().take(SHOWN_MAX).collect();
                let more = if shown.len() < value.len() { "..." } else { "" };
                format!("{place}, column {column}: \"{shown}{more}\"")
            }
        }
    }

    /// `HEADER MATCH`
    fn check_names(&self, fields: &Fields) -> SqlResult<()> {
        let Fields::Text(names) = fields else { return Ok(()) };
        if names.len() != self.columns.len() {
            let got = names.len();
            let expected = self.columns.len();
            return Err(bad_copy(format!(
                "wrong number of fields in header line: got {got}, expected {expected}"
            )));
        }
        for (i, (name, (column, _))) in names.iter().zip(&self.columns).enumerate() {
            if name.as_ref() != Some(column) {
                let got = name.as_ref().map_or("null value".into(), |name| format!("\"{name}\""));
                let place = format!("column name mismatch in header line field {}", i + 1);
                return Err(bad_copy(format!("{place}: got {got}, expected \"{column}\"")));
            }
        }
        Ok(())
    }

    fn add(&mut self, fields: Fields, line: u64) -> SqlResult<()> {
        let given = fields.len();
        let wanted = self.columns.len();
        if matches!(fields, Fields::Binary(_)) && given != wanted {
            let message = format!("row field count is {given}, expected {wanted}");
            return Err(bad_copy(message).in_context(self.context(line, None)));
        }
        let wrong = |message: String| {
            let whole = fields.shown(self.options.delimiter);
            let mut error = bad_copy(message);
            error.hint = other_width(&whole, self.options.delimiter, wanted);
            Err(error.in_context(format!("{}: \"{whole}\"", self.context(line, None))))
        };
        if given > wanted {
            return wrong(String::from("extra data after last expected column"));
        }
        if let Some((column, _)) = self.columns.get(given) {
            return wrong(format!("missing data for column \"{column}\""));
        }
        let values = style::with(self.style, || self.values(&fields, line));
        let values = match values {
            Err(_) if self.options.skips_errors => {
                self.skipped += 1;
                return Ok(());
            }
            values => values?,
        };
        if self.rows.is_empty() {
            self.lines.0 = line;
        }
        self.lines.1 = line;
        self.rows.push(values);
        self.bytes += fields.bytes();
        Ok(())
    }

    fn values(&self, fields: &Fields, line: u64) -> SqlResult<Vec<Datum<'static>>> {
        let value = |(i, (name, ty)): (usize, &(String, PgType))| {
            let (bytes, shown, format) = match fields {
                Fields::Text(fields) => {
                    let text = fields[i].as_deref();
                    let null = self.options.null.as_str();
                    let text = match text {
                        None if self.options.force_not_null.has(name) => Some(null),
                        Some(text) if text == null && self.options.force_null.has(name) => None,
                        text => text,
                    };
                    (text.map(str::as_bytes), text, Format::Text)
                }
                Fields::Binary(fields) => (fields[i].as_deref(), None, Format::Binary),
            };
            let parsed = match bytes {
                Some(bytes) => parse_value(bytes, *ty, format),
                None => Ok(Datum::Null),
            };
            parsed.map_err(|mut error| {
                if ty.is_number() && shown.is_some_and(is_local_number) {
                    error = error
                        .with_hint("Numbers need a decimal point, and no marks between thousands.");
                }
                error.in_context(self.context(line, Some((name, shown))))
            })
        };
        self.columns.iter().enumerate().map(value).collect()
    }

    fn finish(&mut self) -> RowBuffer {
        self.bytes = 0;
        std::mem::take(&mut self.rows)
    }
}

/// A hint at why a line has the wrong number of fields.
fn other_width(line: &str, delimiter: u8, wanted: usize) -> Option<String> {
    if line.trim_matches(' ').is_empty() {
        return Some(String::from("The line is empty: remove it."));
    }
    // Of a long line only the beginning is known.
    let fits = |(mark, _): &(u8, _)| {
        *mark != delimiter && line.split(char::from(*mark)).count() >= wanted.clamp(2, 4)
    };
    let marks = [(b';', "';'"), (b'\t', "E'\\t'"), (b',', "','"), (b'|', "'|'")];
    let (_, sql) = marks.into_iter().find(fits)?;
    Some(format!("The file seems to have another delimiter: say DELIMITER {sql}."))
}

/// `1.234,50`, `1 234` and `1'234`, as spreadsheets write numbers.
fn is_local_number(text: &str) -> bool {
    let marks = [',', ' ', '\'', '\u{a0}', '\u{202f}'];
    text.trim().contains(marks) && text.replace(marks, "").replace('.', "").parse::<i128>().is_ok()
}

enum Fields {
    Text(records::Record),
    Binary(binary::Record),
}

impl Fields {
    fn len(&self) -> usize {
        match self {
            Self::Text(fields) => fields.len(),
            Self::Binary(fields) => fields.len(),
        }
    }

    /// An approximation of the line that the fields came from.
    fn shown(&self, delimiter: u8) -> String {
        let Self::Text(fields) = self else { return String::new() };
        let fields: Vec<&str> = fields.iter().map(|f| f.as_deref().unwrap_or_default()).collect();
        let line = fields.join(&char::from(delimiter).to_string());
        match line.chars().count() > SHOWN_MAX {
            true => line.chars().take(SHOWN_MAX).chain("...".chars()).collect(),
            false => line,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Text(fields) => fields.iter().flatten().map(String::len).sum(),
            Self::Binary(fields) => fields.iter().flatten().map(Vec::len).sum(),
        }
    }
}
