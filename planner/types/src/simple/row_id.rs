//! `tid`, the type of `ctid`. Rows have no pages, so a value is the stored key of a row with the
//! row's version: `(\x0a1b,77)`.
//!
//! PostgreSQL's form `(page,offset)` is a value too. All rows sort between `(0,1)` and `(0,2)`, so
//! a client that reads a table by ranges of pages gets each row once.

use super::Simple;
use crate::PgType;
use crate::error::{SqlError, SqlResult};
use crate::text::{invalid, parse_bytea};

/// The type.
pub const TID: PgType = PgType::Simple(Simple::Tid);

/// The first bytes of the forms other than a key. No key begins with one of them.
const VERSION_TAG: u8 = 0xFE;
const PLACE_TAG: u8 = 0xFF;

/// A value of `tid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowId<'a> {
    /// Any version of the row with a key.
    Key(&'a [u8]),
    /// One version of the row with a key.
    Version(&'a [u8], u32),
    /// A page and an offset.
    Place(u32, u16),
}

impl<'a> RowId<'a> {
    /// The value that has these bytes.
    pub fn of(bytes: &'a [u8]) -> Self {
        match bytes {
            [] => Self::Place(0, 0),
            [0] => Self::Place(0, 1),
            [PLACE_TAG, rest @ ..] if let Some(place) = Self::of_binary(rest) => place,
            [VERSION_TAG, rest @ ..] if let Some((key, version)) = rest.split_last_chunk() => {
                Self::Version(key, u32::from_be_bytes(*version))
            }
            key => Self::Key(key),
        }
    }

    fn of_binary(bytes: &[u8]) -> Option<Self> {
        let (page, offset) = bytes.split_first_chunk()?;
        Some(Self::Place(u32::from_be_bytes(*page), u16::from_be_bytes(offset.try_into().ok()?)))
    }

    /// The bytes of the value.
    pub fn bytes(self) -> Vec<u8> {
        match self {
            Self::Key(key) => key.to_vec(),
            Self::Version(key, version) => [&[VERSION_TAG], key, &version.to_be_bytes()].concat(),
            Self::Place(0, 0) => Vec::new(),
            Self::Place(0, 1) => vec![0],
            Self::Place(page, offset) => {
                [&[PLACE_TAG][..], &page.to_be_bytes(), &offset.to_be_bytes()].concat()
            }
        }
    }

    /// The same value for any version.
    #[must_use]
    pub fn without_version(self) -> Self {
        if let Self::Version(key, _) = self { Self::Key(key) } else { self }
    }
}

impl std::fmt::Display for RowId<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Key(key) => write!(f, "(\\x{})", hex::encode(key)),
            Self::Version(key, version) => write!(f, "(\\x{},{version})", hex::encode(key)),
            Self::Place(page, offset) => write!(f, "({page},{offset})"),
        }
    }
}

fn read(text: &str) -> Option<Vec<u8>> {
    // PostgreSQL ignores what is around the brackets, and DuckDB sends quotes there.
    let inner = text.split_once('(')?.1.split_once(')')?.0;
    let (first, second) = inner.split_once(',').map_or((inner, None), |(a, b)| (a, Some(b)));
    if !first.starts_with("\\x") {
        // PostgreSQL also reads a page as a signed number.
        let page = first.trim_start();
        let page = page.parse().or_else(|_| page.parse().map(i32::cast_unsigned)).ok()?;
        return Some(RowId::Place(page, second?.trim_start().parse().ok()?).bytes());
    }
    let key = parse_bytea(first).ok().filter(|key| RowId::of(key) == RowId::Key(key))?;
    match second {
        Some(version) => Some(RowId::Version(&key, version.parse().ok()?).bytes()),
        None => Some(key),
    }
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    read(text).ok_or_else(|| invalid(TID, text))
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(RowId::of(bytes).to_string().as_bytes());
    Ok(())
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    RowId::of_binary(bytes).map(RowId::bytes)
}

/// PostgreSQL's binary format has room only for a page and an offset. The session turns the values
/// of a column into that form.
pub(super) fn send(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let RowId::Place(page, offset) = RowId::of(bytes) else {
        return Err(SqlError::unsupported("a ctid inside another value in binary format")
            .with_hint("Cast it to text."));
    };
    out.extend(page.to_be_bytes().into_iter().chain(offset.to_be_bytes()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_written_as_it_was_read() {
        for text in ["(0,0)", "(0,1)", "(0,2)", "(4294967295,65535)", r"(\x0a1b)", r"(\x0a1b,77)"] {
            assert_eq!(RowId::of(&parse(text).unwrap()).to_string(), text);
        }
        assert_eq!(parse("'(0,2)'"), parse("(0,2)"));
        for text in ["(1)", "(1,65536)", "(4294967296,1)", r"(\x)", r"(\x0a,)", r"(\xfe00000000)"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn rows_sort_into_the_first_page() {
        let sorted = ["(0,0)", "(0,1)", r"(\x0a1b)", r"(\x0a1b,77)", "(0,2)", "(1,0)"];
        assert!(sorted.map(|text| parse(text).unwrap()).is_sorted());
    }
}
