//! Turns the records of a file into rows of a table.

use quorate_commands::copy::options::CopyOptions;
use quorate_rows::RowBuffer;
use quorate_rows::eval::cast;
use quorate_types::cell::parse_value;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::relations::Named;
use quorate_types::{Format, FormatSettings, PgType, style};

use super::chunks::Chunk;
use super::object_names::ObjectNames;
use super::{bad_copy, binary, fields};

/// Letters of a value that an error shows.
const SHOWN_MAX: usize = 100;

/// Makes rows of the chunks of a file, on any thread.
pub struct RowMaker {
    pub(super) table: String,
    pub(super) columns: Vec<(String, PgType)>,
    /// The types of those columns with their modifiers.
    pub(super) declared: Vec<PgType>,
    pub(super) options: CopyOptions,
    /// The values are read as the session reads them.
    pub(super) style: FormatSettings,
    /// Set if a column names objects.
    pub(super) names: Option<ObjectNames>,
}

/// What has become of the lines of a chunk.
#[derive(Debug, Default)]
pub struct Lines {
    /// The line of each row.
    numbers: Vec<u64>,
    /// The number of rows.
    pub rows: usize,
    /// The number of rows that were left out because of an error.
    pub skipped: usize,
}

impl RowMaker {
    /// The rows of a chunk.
    ///
    /// # Errors
    /// What is wrong with a line, which the context names.
    pub fn rows(&self, chunk: Chunk) -> SqlResult<(RowBuffer, Lines)> {
        let mut rows = RowBuffer::default();
        let mut lines = Lines::default();
        let mut values = Vec::with_capacity(self.columns.len());
        let mut add = |fields: &Fields<'_>, line| {
            self.check_width(fields, line)?;
            match self.values(fields, line, &mut values) {
                Err(_) if self.options.skips_errors => lines.skipped += 1,
                Err(error) => return Err(error),
                Ok(()) => {
                    lines.numbers.push(line);
                    lines.rows += 1;
                    rows.push(values.drain(..));
                }
            }
            Ok(())
        };
        style::with(self.style, || self.each_record(&chunk, &mut add))?;
        match chunk.error {
            Some((error, line)) => Err(error.in_context(self.context(line, None))),
            None => Ok((rows, lines)),
        }
    }

    fn each_record(
        &self,
        chunk: &Chunk,
        add: &mut dyn FnMut(&Fields<'_>, u64) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let text = std::str::from_utf8(&chunk.text);
        let text = text.map_err(|_| SqlError::internal("the decoded file is no text"))?;
        let mut record = Vec::new();
        let mut start = 0;
        for (place, &(end, line)) in chunk.lines.iter().enumerate() {
            let in_line = |error: SqlError| error.in_context(self.context(line, None));
            fields::split(&text[start..end], &self.options, &mut record).map_err(in_line)?;
            start = end;
            match chunk.has_names && place == 0 {
                true => self.check_names(&record).map_err(in_line)?,
                false => add(&Fields::Text(&record), line)?,
            }
        }
        chunk.binary.iter().try_for_each(|(record, line)| add(&Fields::Binary(record), *line))
    }

    /// Names the line of the row at fault in an error, or else the lines of all rows.
    pub fn located(&self, error: SqlError, lines: &Lines) -> SqlError {
        let at_fault = error.input_row.and_then(|row| lines.numbers.get(row..=row));
        match at_fault.unwrap_or(&lines.numbers) {
            [] => error,
            [line] => error.in_context(self.context(*line, None)),
            [first, .., last] => {
                error.in_context(format!("COPY {}, lines {first} to {last}", self.table))
            }
        }
    }

    /// Refuses a value that does not fit the modifier of its column. The insert would do the same,
    /// but could neither name the column nor skip the row.
    fn check_fits(&self, place: usize, value: &Datum<'_>, text: Option<&str>) -> SqlResult<()> {
        let from = self.columns[place].1;
        let to = self.declared[place];
        let surely_fits = match (to, text) {
            (PgType::Varchar(Some(most)) | PgType::Char(Some(most)), _) => {
                value.length() <= most as usize
            }
            (PgType::Numeric(Some((precision, scale))), Some(text)) => {
                let whole = text.split('.').next().unwrap_or(text);
                (whole.len() as i64) < i64::from(precision) - i64::from(scale)
                    && !text.contains(char::is_alphabetic)
            }
            _ => from == to,
        };
        if surely_fits || value.is_null() { Ok(()) } else { cast(value, from, to, false).map(drop) }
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
    fn check_names(&self, names: &fields::Record<'_>) -> SqlResult<()> {
        if names.len() != self.columns.len() {
            let got = names.len();
            let expected = self.columns.len();
            return Err(bad_copy(format!(
                "wrong number of fields in header line: got {got}, expected {expected}"
            )));
        }
        for (i, (name, (column, _))) in names.iter().zip(&self.columns).enumerate() {
            if name.as_deref() != Some(column) {
                let got = name.as_ref().map_or("null value".into(), |name| format!("\"{name}\""));
                let place = format!("column name mismatch in header line field {}", i + 1);
                return Err(bad_copy(format!("{place}: got {got}, expected \"{column}\"")));
            }
        }
        Ok(())
    }

    fn check_width(&self, fields: &Fields<'_>, line: u64) -> SqlResult<()> {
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
        Ok(())
    }

    /// Replaces `values` by those of a record.
    fn values(
        &self,
        fields: &Fields<'_>,
        line: u64,
        values: &mut Vec<Datum<'static>>,
    ) -> SqlResult<()> {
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
            let names = self.names.as_ref().filter(|_| Named::is_within(*ty));
            let parsed = match (bytes, shown.zip(names)) {
                (_, Some((text, names))) => names.value(text, *ty),
                (Some(bytes), None) => parse_value(bytes, *ty, format),
                (None, None) => Ok(Datum::Null),
            };
            let parsed = parsed.and_then(|value| self.check_fits(i, &value, shown).map(|()| value));
            parsed.map_err(|mut error| {
                if ty.is_number() && shown.is_some_and(is_local_number) {
                    error = error
                        .with_hint("Numbers need a decimal point, and no marks between thousands.");
                }
                error.in_context(self.context(line, Some((name, shown))))
            })
        };
        values.clear();
        for column in self.columns.iter().enumerate() {
            values.push(value(column)?);
        }
        Ok(())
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

enum Fields<'a> {
    Text(&'a fields::Record<'a>),
    Binary(&'a binary::Record),
}

impl Fields<'_> {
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
}
