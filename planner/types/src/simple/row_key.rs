//! `tid`, the type of `ctid`. A value is the stored key of a row, because rows have no pages. Its
//! text is the key's bytes in parentheses: `(\x0a1b)`.

use super::Simple;
use crate::PgType;
use crate::error::{SqlError, SqlResult};
use crate::text::{invalid, parse_bytea};

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    let inner = text.trim().strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    match inner {
        Some(key) if key.starts_with("\\x") => {
            parse_bytea(key).map_err(|_| invalid(PgType::Simple(Simple::Tid), text))
        }
        Some(place) if place.contains(',') => {
            Err(SqlError::unsupported("a tid with a page and an offset")
                .with_hint("Rows are stored by key. Use a value that ctid has returned."))
        }
        _ => Err(invalid(PgType::Simple(Simple::Tid), text)),
    }
}

pub(super) fn write(key: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(b"(\\x");
    key.iter().for_each(|byte| out.extend_from_slice(format!("{byte:02x}").as_bytes()));
    out.push(b')');
    Ok(())
}

/// PostgreSQL's binary format has room only for a page and an offset.
pub(super) fn send(_: &[u8], _: &mut Vec<u8>) -> SqlResult<()> {
    Err(SqlError::unsupported("a tid in binary format").with_hint("Cast it to text."))
}
