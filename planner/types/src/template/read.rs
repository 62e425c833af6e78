//! Walks a text along a template, and collects its fields.

use super::fields::{Calendar, Fields, Reading};
use super::{DAYS, Field, Piece, ROMAN, pieces, take};
use crate::datetime::month_name;
use crate::error::{SqlError, SqlResult, SqlState};

/// How closely a text must follow its template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strictness {
    /// As for `to_timestamp`: blanks are skipped, and any separator matches any other.
    Lenient,
    /// As in a JSON path: every character must match.
    Standard,
}

/// The patterns that do not begin with a digit.
const WORDS: [&str; 16] = [
    "MONTH", "MON", "DAY", "DY", "AM", "PM", "A.M.", "P.M.", "AD", "BC", "A.D.", "B.C.", "RM",
    "TZH", "TZ", "OF",
];

pub(super) fn bad_format(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

fn is_separator(next: char) -> bool {
    next.is_ascii_punctuation() || next.is_ascii_whitespace()
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    /// The blanks that were skipped and that the template has not asked for.
    spare_blanks: isize,
    fields: Fields,
}

/// Reads a text by a template.
///
/// # Errors
/// `22007` if they do not match, and `22008` if a field is out of range.
pub fn read(text: &str, template: &str, strictness: Strictness) -> SqlResult<Reading> {
    let is_standard = strictness == Strictness::Standard;
    let all = pieces(template);
    let mut reader = Reader { text, rest: text, spare_blanks: 0, fields: Fields::default() };
    let mut is_exact = is_standard;
    for (at, piece) in all.iter().enumerate() {
        if reader.rest.is_empty() && is_standard {
            return Err(bad_format("input string is too short for datetime format"));
        } else if reader.rest.is_empty() {
            break;
        }
        if !is_exact && *piece != Piece::Exact && (at == 0 || matches!(piece, Piece::Field(_))) {
            reader.skip_blanks();
        }
        match *piece {
            Piece::Exact => is_exact = true,
            Piece::Field(field) => {
                let digits_follow = match all.get(at + 1) {
                    Some(Piece::Field(next)) => !WORDS.contains(&next.name),
                    Some(Piece::Plain(next) | Piece::Quoted(next)) => next.is_ascii_digit(),
                    _ => false,
                };
                reader.field(field, digits_follow && field.is_padded && field.ordinal.is_none())?;
                if !is_exact {
                    reader.spare_blanks = 0;
                    reader.skip_blanks();
                }
            }
            Piece::Plain(wanted) if is_standard && !"-./,':; ".contains(wanted) => {
                let message = format!("invalid datetime format separator: \"{wanted}\"");
                return Err(bad_format(message));
            }
            Piece::Plain(wanted) | Piece::Quoted(wanted) if is_standard => {
                let unmatched = || bad_format(format!("unmatched format character \"{wanted}\""));
                reader.rest = reader.rest.strip_prefix(wanted).ok_or_else(unmatched)?;
            }
            _ if is_exact => reader.skip_char(),
            Piece::Plain(wanted) if is_separator(wanted) => {
                match reader.rest.starts_with(is_separator) {
                    true => reader.skip_char(),
                    false => reader.spare_blanks -= 1,
                }
            }
            _ if reader.spare_blanks > 0 => reader.spare_blanks -= 1,
            _ => reader.skip_char(),
        }
    }
    if is_standard && !reader.rest.trim_ascii_start().is_empty() {
        return Err(bad_format("trailing characters remain in input string after datetime format"));
    }
    reader.fields.reading(text)
}

impl Reader<'_> {
    fn skip_char(&mut self) {
        let mut chars = self.rest.chars();
        chars.next();
        self.rest = chars.as_str();
    }

    fn skip_blanks(&mut self) {
        let rest = self.rest.trim_ascii_start();
        self.spare_blanks += (self.rest.len() - rest.len()).cast_signed();
        self.rest = rest;
    }

    fn invalid(&self, field: Field<'_>, length: usize) -> SqlError {
        let shown = String::from_iter(self.rest.chars().take(length));
        bad_format(format!("invalid value \"{shown}\" for \"{}\"", field.typed))
    }

    /// Reads an integer, and returns it with the length of its text. One of a fixed width ends
    /// there at the latest.
    fn integer(
        &mut self,
        field: Field<'_>,
        width: usize,
        is_fixed: bool,
    ) -> SqlResult<(i64, usize)> {
        let before = self.rest.len();
        self.rest = self.rest.trim_ascii_start();
        let sign = usize::from(self.rest.starts_with(['+', '-']));
        let digits = self.rest[sign..].bytes().take_while(u8::is_ascii_digit).count();
        let length = if is_fixed { width.min(sign + digits) } else { sign + digits };
        if length == sign || is_fixed && length < width {
            return Err(self.invalid(field, width));
        }
        let (number, rest) = self.rest.split_at(length);
        let value = number.parse::<i32>().map_err(|_| {
            let message = format!("value for \"{}\" in source string is out of range", field.typed);
            SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
        })?;
        self.rest = rest;
        Ok((value.into(), before - rest.len()))
    }

    /// Reads the first of some words that comes next, and returns its number.
    fn word<'w>(
        &mut self,
        field: Field<'_>,
        words: impl IntoIterator<Item = (i64, &'w str)>,
    ) -> SqlResult<i64> {
        let found = words.into_iter().find(|(_, word)| take(&mut self.rest, word).is_some());
        let length =
            self.rest.split_ascii_whitespace().next().map_or(0, |word| word.chars().count());
        found.map(|(number, _)| number).ok_or_else(|| self.invalid(field, length))
    }

    fn field(&mut self, field: Field<'_>, is_fixed: bool) -> SqlResult<()> {
        self.fields.use_calendar(Calendar::of(field.name))?;
        let months = (1..=12).map(|month| (month, month_name(month)));
        let short = |(number, name): (i64, &'static str)| (number, &name[..3]);
        let value = match field.name {
            "TZ" | "OF" => {
                let what = format_args!("the pattern {} outside to_char", field.name);
                return Err(SqlError::unsupported(what));
            }
            "AM" | "PM" => self.word(field, (0..).zip(["am", "pm"]))?,
            "A.M." | "P.M." => self.word(field, (0..).zip(["a.m.", "p.m."]))?,
            "AD" | "BC" => self.word(field, (0..).zip(["ad", "bc"]))?,
            "A.D." | "B.C." => self.word(field, (0..).zip(["a.d.", "b.c."]))?,
            "MONTH" => self.word(field, months)?,
            "MON" => self.word(field, months.map(short))?,
            "DAY" => self.word(field, (1..).zip(DAYS))?,
            "DY" => self.word(field, (1..).zip(DAYS).map(short))?,
            "RM" => self.word(field, (1..=12).rev().zip(ROMAN.into_iter().rev()))?,
            _ => {
                let value = self.number(field, is_fixed)?;
                (0..2).filter(|_| field.ordinal.is_some()).for_each(|_| self.skip_char());
                value
            }
        };
        self.fields.set(field, value)
    }

    /// Reads a field that is a number. Fractions of seconds become microseconds.
    fn number(&mut self, field: Field<'_>, is_fixed: bool) -> SqlResult<i64> {
        let width = match field.name {
            "HH24" | "HH12" | "TZH" | "TZM" => 2,
            "MS" | "IDDD" => 3,
            "US" => 6,
            "ID" => 1,
            name => name.strip_prefix("FF").and_then(|n| n.parse().ok()).unwrap_or(name.len()),
        };
        if field.name == "TZH" {
            // A separator of the template may have taken the minus.
            let read = &self.text[..self.text.len() - self.rest.len()];
            self.fields.is_west = self.rest.starts_with('-')
                || !self.rest.starts_with(['+', ' '])
                    && self.spare_blanks > 0
                    && read.ends_with('-');
            self.rest = self.rest.strip_prefix(['+', '-', ' ']).unwrap_or(self.rest);
        }
        let (value, length) = self.integer(field, width, is_fixed && field.name != "Y,YYY")?;
        let scaled = |digits: usize| value * 10_i64.pow(digits.saturating_sub(length) as u32);
        Ok(match field.name {
            "Y,YYY" => {
                self.rest = self.rest.strip_prefix(',').ok_or_else(|| self.invalid(field, 1))?;
                let is_long = self.rest.bytes().take_while(u8::is_ascii_digit).count() > 3;
                value * 1000 + self.integer(field, 3, is_long)?.0
            }
            "YYY" | "YY" | "Y" | "IYY" | "IY" | "I" if length < 4 => match value {
                ..70 | 100..520 => value + 2000,
                70..100 => value + 1900,
                _ => value + 1000,
            },
            "MS" => scaled(3) * 1000,
            "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => scaled(6),
            "ID" if value >= 7 => 1,
            "ID" => value + 1,
            _ => value,
        })
    }
}
