//! `COPY`: conversion between files and rows.
//!
//! * [`records`]: bytes to records, in text and CSV, and [`fields`]: records to fields.
//! * [`binary`]: bytes to records in the binary format.
//! * [`write`](mod@write): rows to bytes.
//! * [`chunks`]: records to chunks, and [`rows`]: chunks to rows of a table.
//! * `plan`: the query that `COPY TO` reads, and the writes of `COPY FROM`.

pub mod binary;
pub mod chunks;
pub mod fields;
mod object_names;
pub mod plan;
pub mod records;
pub mod rows;
pub mod write;
pub use quorate_commands::copy::{Copy, Of};
use quorate_types::error::{SqlError, SqlState};

/// `22P04` for a file that does not match the statement's format.
pub(crate) fn bad_copy(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

#[cfg(test)]
mod tests;
