//! `COPY`: rows as files have them.
//!
//! * [`options`]: what a statement says of the file.
//! * [`records`]: bytes to records of fields, in text and CSV. * [`binary`]: the same in binary.
//! * [`write`](mod@write): rows to bytes.
//! * [`rows`]: fields to rows of a table.
//! * `plan`: what is done with them.

pub mod binary;
pub mod plan;
pub mod records;
pub mod rows;
pub mod write;

pub use quorate_bind::copy::{Copy, Of, options};

use quorate_types::error::{SqlError, SqlState};

/// `22P04` for a file that is not what the statement says.
pub(crate) fn bad_copy(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

#[cfg(test)]
mod tests;
