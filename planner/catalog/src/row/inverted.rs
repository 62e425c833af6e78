//! The entries of inverted indexes. A key has the place of the index's column, a term, and the
//! columns of the row's primary key.

use bytes::Bytes;
use quorate_txn::keys::{plain, prefix_end};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::{self, Datum};
use quorate_types::value::corrupt;
use quorate_types::{PgType, watchdog};

use crate::kv::Span;
use crate::{ColumnId, IndexDef, IndexId, TableDef};

/// The value of every entry: no columns.
pub const VALUE: Bytes = Bytes::from_static(&[super::VERSION, 0]);

/// The bytes that end a term in a key.
const TERM_END: usize = 2;

fn term_key(prefix: &[u8], column: usize, term: &[u8]) -> SqlResult<Vec<u8>> {
    let mut key = Vec::with_capacity(prefix.len() + term.len() + 24);
    key.extend_from_slice(prefix);
    key.push(column as u8);
    keyenc::encode(&Datum::Bytes(term.into()), PgType::Bytea, &mut key).map(|()| key)
}

/// The keys of a row's entries, ascending.
pub fn keys<'a>(
    table: &TableDef,
    index: &IndexDef,
    value_of: &dyn Fn(ColumnId) -> SqlResult<Datum<'a>>,
) -> SqlResult<Vec<Bytes>> {
    let (prefix, row) = (table.index_prefix(index.id), super::primary_key(table, value_of)?);
    let mut keys = Vec::new();
    for (place, part) in index.columns.iter().enumerate() {
        let Some((scheme, ty)) = table.scheme(part) else { continue };
        for term in scheme.terms(&value_of(part.column)?, ty)? {
            let mut key = term_key(&prefix, place, &term)?;
            key.extend_from_slice(&plain(&row)[prefix.len()..]);
            watchdog::progress(key.len());
            keys.push(key.into());
        }
    }
    Ok(keys)
}

/// The entries of a term in a column, or of all terms that begin with it.
pub fn span(
    table: &TableDef,
    (index, column): (IndexId, usize),
    term: &[u8],
    is_prefix: bool,
) -> SqlResult<Span> {
    let mut start = term_key(&table.index_prefix(index), column, term)?;
    start.truncate(start.len() - if is_prefix { TERM_END } else { 0 });
    let end = prefix_end(&start);
    Ok(Span::new(start, end))
}

/// The plain key of the row that an entry stands for. `rows` is the prefix of the table's rows.
pub fn primary_key(rows: &[u8], entry: &[u8]) -> SqlResult<Bytes> {
    let term = entry.get(rows.len() + 1..).ok_or_else(|| corrupt("an entry without a term"))?;
    Ok([rows, keyenc::decode(term, PgType::Bytea)?.1].concat().into())
}
