//! The options of a `COPY`, in brackets or as they were written before PostgreSQL 9.

use quorate_types::encodings::TextEncoding;
use quorate_types::error::{SqlError, SqlResult, SqlState};

/// How the rows lie in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FileFormat {
    /// Lines of fields between tabs, with backslashes.
    #[default]
    Text,
    /// Comma-separated values.
    Csv,
    /// PostgreSQL's binary format.
    Binary,
}

/// Whether the first line names the columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Header {
    /// There is no header line.
    #[default]
    None,
    /// The header line is skipped on input and written on output.
    Line,
    /// The header line must match the column names.
    Match,
}

/// Columns that an option is about.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Columns {
    /// No columns.
    #[default]
    None,
    /// `*`
    All,
    /// The named columns.
    Named(Vec<String>),
}

impl Columns {
    /// Whether a column is among them.
    pub fn has(&self, name: &str) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Named(names) => names.iter().any(|known| known == name),
        }
    }
}

/// The format of the file.
#[derive(Debug, Clone, PartialEq)]
pub struct CopyOptions {
    /// `FORMAT`
    pub format: FileFormat,
    /// `DELIMITER`
    pub delimiter: u8,
    /// `NULL`
    pub null: String,
    /// `HEADER`
    pub header: Header,
    /// `QUOTE`
    pub quote: u8,
    /// `ESCAPE`
    pub escape: u8,
    /// `FORCE_QUOTE`
    pub force_quote: Columns,
    /// `FORCE_NOT_NULL`
    pub force_not_null: Columns,
    /// `FORCE_NULL`
    pub force_null: Columns,
    /// `ENCODING`; the client's if it is not specified.
    pub encoding: Option<TextEncoding>,
    /// `ON_ERROR ignore`: rows with values that are invalid for their types are skipped.
    pub skips_errors: bool,
    /// `FREEZE`, which only demands that the table is new or was just truncated.
    pub freezes: bool,
}

impl Default for CopyOptions {
    fn default() -> Self {
        Self {
            format: FileFormat::Text,
            delimiter: b'\t',
            null: String::from("\\N"),
            header: Header::None,
            quote: b'"',
            escape: b'"',
            force_quote: Columns::None,
            force_not_null: Columns::None,
            force_null: Columns::None,
            encoding: None,
            skips_errors: false,
            freezes: false,
        }
    }
}

/// A value of an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Given {
    /// No value, which switches the option on.
    Nothing,
    /// A text, word or number.
    Text(String),
    /// `*`
    Star,
    /// Names in brackets.
    Names(Vec<String>),
}

/// The options so far, as they were given.
#[derive(Debug, Clone, Default)]
pub struct Unsettled {
    format: FileFormat,
    delimiter: Option<String>,
    null: Option<String>,
    header: Header,
    quote: Option<String>,
    escape: Option<String>,
    force_quote: Columns,
    force_not_null: Columns,
    force_null: Columns,
    encoding: Option<TextEncoding>,
    skips_errors: bool,
    freezes: bool,
    seen: Vec<String>,
}

fn refused(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn is_on(name: &str, given: &Given) -> SqlResult<bool> {
    match given {
        Given::Nothing => Ok(true),
        Given::Text(text) => match text.to_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(SqlError::syntax(format!("{name} requires a Boolean value"))),
        },
        _ => Err(SqlError::syntax(format!("{name} requires a Boolean value"))),
    }
}

fn text(name: &str, given: Given) -> SqlResult<String> {
    match given {
        Given::Text(text) => Ok(text),
        _ => Err(SqlError::syntax(format!("{name} requires a parameter"))),
    }
}

fn columns(name: &str, given: Given) -> SqlResult<Columns> {
    match given {
        Given::Star => Ok(Columns::All),
        Given::Names(names) => Ok(Columns::Named(names)),
        _ => {
            let message = format!("argument to option \"{name}\" must be a list of column names");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

fn encoding(name: &str) -> SqlResult<TextEncoding> {
    TextEncoding::of_file(name).ok_or_else(|| {
        let message = "argument to option \"encoding\" must be a valid encoding name";
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

impl Unsettled {
    /// Takes an option.
    ///
    /// # Errors
    /// One that is unknown, given twice, or with a value that it does not have.
    pub fn take(&mut self, name: &str, given: Given) -> SqlResult<()> {
        if self.seen.iter().any(|seen| seen == name) {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
        self.seen.push(name.to_owned());
        match name {
            "format" => {
                self.format = match text(name, given)?.to_lowercase().as_str() {
                    "text" => FileFormat::Text,
                    "csv" => FileFormat::Csv,
                    "binary" => FileFormat::Binary,
                    other => {
                        let message = format!("COPY format \"{other}\" not recognized");
                        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                    }
                }
            }
            "freeze" => self.freezes = is_on(name, &given)?,
            "delimiter" => self.delimiter = Some(text(name, given)?),
            "null" => self.null = Some(text(name, given)?),
            "header" => {
                self.header = match &given {
                    Given::Text(word) if word.eq_ignore_ascii_case("match") => Header::Match,
                    given if is_on(name, given)? => Header::Line,
                    _ => Header::None,
                }
            }
            "quote" => self.quote = Some(text(name, given)?),
            "escape" => self.escape = Some(text(name, given)?),
            "force_quote" => self.force_quote = columns(name, given)?,
            "force_not_null" => self.force_not_null = columns(name, given)?,
            "force_null" => self.force_null = columns(name, given)?,
            "encoding" => self.encoding = Some(encoding(&text(name, given)?)?),
            "on_error" => {
                self.skips_errors = match text(name, given)?.to_lowercase().as_str() {
                    "stop" => false,
                    "ignore" => true,
                    other => {
                        let message = format!("COPY ON_ERROR \"{other}\" not recognized");
                        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                    }
                }
            }
            "log_verbosity" => drop(text(name, given)?),
            "default" | "reject_limit" => {
                return Err(SqlError::unsupported(format_args!("the option {name} of COPY")));
            }
            _ => {
                return Err(SqlError::syntax(format!("option \"{name}\" not recognized")));
            }
        }
        Ok(())
    }

    /// Refuses options that do not apply to the format.
    fn check(&self, from: bool) -> SqlResult<()> {
        let csv = self.format == FileFormat::Csv;
        if self.format == FileFormat::Binary {
            for (given, what) in [
                (self.delimiter.is_some(), "DELIMITER"),
                (self.null.is_some(), "NULL"),
                (self.header != Header::None, "HEADER"),
            ] {
                if given {
                    let message = format!("cannot specify {what} in BINARY mode");
                    return Err(SqlError::syntax(message));
                }
            }
        }
        let only_csv = [
            (self.quote.is_some(), "quote"),
            (self.escape.is_some(), "escape"),
            (self.force_quote != Columns::None, "force quote"),
            (self.force_not_null != Columns::None, "force not null"),
            (self.force_null != Columns::None, "force null"),
        ];
        if let Some((_, what)) = only_csv.iter().find(|(given, _)| *given && !csv) {
            return Err(refused(format!("COPY {what} available only in CSV mode")));
        }
        if self.force_quote != Columns::None && from {
            return Err(refused("COPY force quote only available using COPY TO"));
        }
        if self.header == Header::Match && !from {
            return Err(refused("cannot use \"match\" with HEADER in COPY TO"));
        }
        Ok(())
    }

    /// All options together, for a `COPY FROM` or `TO`.
    ///
    /// # Errors
    /// The options conflict.
    pub fn settle(self, from: bool) -> SqlResult<CopyOptions> {
        let csv = self.format == FileFormat::Csv;
        self.check(from)?;
        let one = |given: &Option<String>, default: u8, what: &str| match given.as_deref() {
            None => Ok(default),
            Some(text) if text.len() == 1 => Ok(text.as_bytes()[0]),
            Some(_) => Err(refused(format!("COPY {what} must be a single one-byte character"))),
        };
        let delimiter = one(&self.delimiter, if csv { b',' } else { b'\t' }, "delimiter")?;
        let quote = one(&self.quote, b'"', "quote")?;
        let escape = one(&self.escape, quote, "escape")?;
        let null = self.null.unwrap_or_else(|| if csv { String::new() } else { "\\N".into() });
        let invalid = |message: &str| {
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message.to_owned()))
        };
        if matches!(delimiter, b'\n' | b'\r') {
            return invalid("COPY delimiter cannot be newline or carriage return");
        }
        if null.contains(['\n', '\r']) {
            return invalid("COPY null representation cannot use newline or carriage return");
        }
        if !csv && (delimiter == b'\\' || delimiter == b'.' || delimiter.is_ascii_alphanumeric()) {
            let message = format!("COPY delimiter cannot be \"{}\"", delimiter as char);
            return invalid(&message);
        }
        if csv && delimiter == quote {
            return invalid("COPY delimiter and quote must be different");
        }
        if null.as_bytes().contains(&delimiter) && self.format != FileFormat::Binary {
            return invalid("COPY delimiter must not appear in the NULL specification");
        }
        if csv && null.as_bytes().contains(&quote) {
            return invalid("CSV quote character must not appear in the NULL specification");
        }
        Ok(CopyOptions {
            format: self.format,
            delimiter,
            null,
            header: self.header,
            quote,
            escape,
            force_quote: self.force_quote,
            force_not_null: self.force_not_null,
            force_null: self.force_null,
            encoding: self.encoding,
            skips_errors: self.skips_errors,
            freezes: self.freezes,
        })
    }
}
