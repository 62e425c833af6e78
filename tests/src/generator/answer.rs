//! What a server answered, and in what two answers differ.

use crate::binary::{self, oid};
use crate::wire::Reply;

use super::more_types::FIRST_OWN_OID;
use super::types::Type;

/// SQLSTATE that stands for a connection that broke.
pub const LOST: &str = "LOST";

/// SQLSTATE that stands for a statement that ended neither by itself nor by its timeout.
pub const HANG: &str = "HANG";

/// Most rows of an answer that are shown.
const ROWS_SHOWN_MAX: usize = 6;

/// Most characters of a message or a row that are shown.
const CHARS_SHOWN_MAX: usize = 160;

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The column's name.
    pub name: String,
    /// The number of its type.
    pub oid: u32,
}

/// What a server answered to one statement, whatever way it travelled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// Columns, if it gives rows.
    pub columns: Vec<Column>,
    /// Rows as text.
    pub rows: Vec<Vec<Option<String>>>,
    /// The command tag.
    pub tag: String,
    /// SQLSTATE and message, if it failed.
    pub error: Option<(String, String)>,
}

impl Answer {
    /// An answer from what came; values of known types are brought to text.
    pub fn new(reply: Reply, is_binary: bool) -> Answer {
        let columns: Vec<Column> = reply
            .columns
            .into_iter()
            .flatten()
            .map(|column| Column {
                name: column.name,
                oid: if column.oid < FIRST_OWN_OID { column.oid } else { 0 },
            })
            .collect();
        let text = |index: usize, bytes: &[u8]| {
            let oid = columns.get(index).map_or(0, |column| column.oid);
            if !is_binary {
                return String::from_utf8_lossy(bytes).into_owned();
            }
            match oid {
                oid::NAME | 0 => String::from_utf8_lossy(bytes).into_owned(),
                _ => binary::to_text(oid, bytes).unwrap_or_else(|_| format!("{bytes:02x?}")),
            }
        };
        let row = |row: Vec<Option<bytes::Bytes>>| {
            let values = row.iter().enumerate();
            values.map(|(at, value)| value.as_ref().map(|bytes| text(at, bytes))).collect()
        };
        let rows = reply.rows.into_iter().map(row).collect();
        let error = reply.error.map(|e| (e.sqlstate().to_owned(), e.message().to_owned()));
        Answer { rows, columns, tag: reply.tag.unwrap_or_default(), error }
    }

    /// No answer: the connection broke, or nothing came.
    pub fn broken(error: &std::io::Error) -> Answer {
        let is_hang = error.kind() == std::io::ErrorKind::TimedOut;
        let code = if is_hang { HANG } else { LOST };
        Answer { error: Some((code.into(), error.to_string())), ..Answer::default() }
    }

    /// Strips the workers' suffixes from the table names that messages quote.
    pub fn without(mut self, suffixes: &[&str]) -> Answer {
        if let Some((_, message)) = &mut self.error {
            for suffix in suffixes {
                *message = message.replace(suffix, "");
            }
        }
        self
    }

    /// The SQLSTATE, empty if all went well.
    pub fn code(&self) -> &str {
        self.error.as_ref().map_or("", |(code, _)| code)
    }

    /// Whether the statement succeeded without finding a row.
    pub fn is_empty(&self) -> bool {
        self.error.is_none() && self.rows.is_empty() && self.tag.ends_with(" 0")
    }

    /// Types of the columns.
    pub fn types(&self) -> String {
        let names: Vec<String> = self.columns.iter().map(|column| type_name(column.oid)).collect();
        names.join(", ")
    }

    /// Names of the columns.
    pub fn names(&self) -> Vec<&str> {
        self.columns.iter().map(|column| column.name.as_str()).collect()
    }

    /// One line for a reader.
    pub fn summary(&self) -> String {
        if let Some((code, message)) = &self.error {
            return format!("{code} {}", shortened(message));
        }
        if self.columns.is_empty() && self.rows.is_empty() {
            return self.tag.clone();
        }
        let mut rows: Vec<String> = self.rows.iter().take(ROWS_SHOWN_MAX).map(|r| row(r)).collect();
        if self.rows.len() > ROWS_SHOWN_MAX {
            rows.push("…".into());
        }
        let columns: Vec<String> = self
            .columns
            .iter()
            .map(|column| format!("{} {}", column.name, type_name(column.oid)))
            .collect();
        let plural = if self.rows.len() == 1 { "" } else { "s" };
        let (count, rows) = (self.rows.len(), rows.join(" / "));
        let select = self.tag.split(' ').next() == Some("SELECT");
        let tag = if select { String::new() } else { format!("{}, ", self.tag) };
        format!("{tag}{count} row{plural} {rows}  [{}]", columns.join(", "))
    }

    /// The rows, with fifteen digits of floats.
    pub fn rounded_rows(&self) -> Vec<Vec<Option<String>>> {
        let is_float = |at: usize| {
            self.columns.get(at).is_some_and(|c| matches!(c.oid, oid::FLOAT4 | oid::FLOAT8))
        };
        let rounded = |at: usize, text: &String| match text.parse::<f64>() {
            Ok(value) if is_float(at) => {
                format!("{value:.14e}")
            }
            _ => text.clone(),
        };
        let row = |row: &Vec<Option<String>>| {
            let values = row.iter().enumerate();
            values.map(|(at, value)| value.as_ref().map(|text| rounded(at, text))).collect()
        };
        self.rows.iter().map(row).collect()
    }

    /// The rows, with one text for each group of values that are equal in PostgreSQL.
    pub fn plain_rows(&self) -> Vec<Vec<Option<String>>> {
        let oid = |at: usize| self.columns.get(at).map_or(0, |column| column.oid);
        let plain = |row: &Vec<Option<String>>| {
            let values = row.iter().enumerate();
            values
                .map(|(at, value)| value.as_ref().map(|text| plain_value(oid(at), text)))
                .collect()
        };
        self.rows.iter().map(plain).collect()
    }
}

/// One text for all values that `=` holds equal and that look different.
fn plain_value(oid: u32, text: &str) -> String {
    match oid {
        oid::NUMERIC if text.contains('.') => {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        oid::FLOAT4 | oid::FLOAT8 if text == "-0" => "0".into(),
        // `citext`
        0 => text.to_lowercase(),
        oid::BPCHAR => text.trim_end_matches(' ').to_owned(),
        oid::INTERVAL => interval_micros(text).map_or(text.to_owned(), |micros| micros.to_string()),
        _ => text.to_owned(),
    }
}

/// The length of an interval, months having thirty days, from PostgreSQL's output.
fn interval_micros(text: &str) -> Option<i128> {
    const DAY: i128 = 86_400_000_000;
    let mut total = 0;
    let mut words = text.split(' ');
    while let Some(word) = words.next() {
        if let [hours, minutes, seconds] = word.split(':').collect::<Vec<_>>().as_slice() {
            let sign = if word.starts_with('-') { -1 } else { 1 };
            let hours: i128 = hours.trim_start_matches(['-', '+']).parse().ok()?;
            let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
            let micros: i128 = format!("{fraction:0<6}").parse().ok()?;
            let minutes = hours * 60 + minutes.parse::<i128>().ok()?;
            let seconds = minutes * 60 + whole.parse::<i128>().ok()?;
            total += sign * (seconds * 1_000_000 + micros);
            continue;
        }
        let count: i128 = word.trim_start_matches('+').parse().ok()?;
        total += count
            * match words.next()?.trim_end_matches('s') {
                "year" => 360 * DAY,
                "mon" => 30 * DAY,
                "day" => DAY,
                _ => return None,
            };
    }
    Some(total)
}

fn row(values: &[Option<String>]) -> String {
    let texts: Vec<String> =
        values.iter().map(|value| value.as_deref().unwrap_or("NULL").replace('\n', "⏎")).collect();
    shortened(&format!("({})", texts.join(", ")))
}

/// The beginning of a text.
pub fn shortened(text: &str) -> String {
    let line = text.replace('\n', "⏎");
    match line.char_indices().nth(CHARS_SHOWN_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// The name of a type, or its number.
pub fn type_name(oid: u32) -> String {
    let known = Type::all().find(|ty| ty.oid() == oid);
    known.map_or_else(|| oid.to_string(), |ty| ty.sql().replace("(5)", ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_have_one_plain_text() {
        assert_eq!(plain_value(oid::NUMERIC, "1.500"), plain_value(oid::NUMERIC, "1.5"));
        assert_eq!(plain_value(oid::NUMERIC, "100"), "100");
        assert_eq!(plain_value(oid::FLOAT8, "-0"), "0");
        assert_eq!(plain_value(oid::INTERVAL, "1 day"), plain_value(oid::INTERVAL, "24:00:00"));
        assert_eq!(
            plain_value(oid::INTERVAL, "-1 days +02:00:00.5"),
            plain_value(oid::INTERVAL, "-21:59:59.5")
        );
    }

    #[test]
    fn summaries_are_those_of_the_scripts() {
        let answer = Answer {
            columns: vec![Column { name: "a".into(), oid: oid::INT4 }],
            rows: vec![vec![Some("1".into())], vec![None]],
            tag: "SELECT 2".into(),
            error: None,
        };
        assert_eq!(answer.summary(), "2 rows (1) / (NULL)  [a int4]");
    }
}
