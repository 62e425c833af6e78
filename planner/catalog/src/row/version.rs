//! The version of a row, which SQL reads as `xmin`.
//!
//! An update stores its transaction's stamp as the column with the id 0, which no table has. A row
//! without a stamp has a hash of its stored value as its version. So the version changes with each
//! update, and when the row is deleted and inserted with other values.

use quorate_types::error::SqlResult;
use quorate_types::{PgType, Simple};

use super::read_columns;
use crate::{ColumnDef, ColumnId, TableDef};

/// The column that holds the stamp.
pub const COLUMN: ColumnId = ColumnId(0);

/// The type of `xmin`.
pub const TYPE: PgType = PgType::Simple(Simple::Xid);

/// In PostgreSQL, lower numbers have special meanings.
const FIRST: u32 = 3;

/// The version that stands for some bytes: their FNV-1a hash, which never changes.
pub fn hash<'b>(bytes: impl IntoIterator<Item = &'b u8>) -> u32 {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    bytes.into_iter().fold(0x811c_9dc5, step).max(FIRST)
}

/// The version of a stored row, as the bytes of an `xid`.
pub(super) fn of_value(value: &[u8]) -> SqlResult<[u8; 4]> {
    let mut stamp = None;
    read_columns(value, |id, bytes| {
        stamp = stamp.or(bytes.filter(|_| id == COLUMN));
        Ok(())
    })?;
    Ok(stamp.and_then(|bytes| bytes.try_into().ok()).unwrap_or_else(|| hash(value).to_be_bytes()))
}

impl TableDef {
    /// Adds the version as the last column. Only a scan may use such a definition.
    pub fn add_version_column(&mut self) {
        self.columns.push(ColumnDef::of(COLUMN, String::from("xmin"), TYPE));
    }
}
