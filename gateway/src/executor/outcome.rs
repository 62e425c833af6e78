//! The result of running a statement.

use super::copy::Copying;
use super::rows::RowSource;

/// What a statement gave.
pub enum Outcome {
    /// There was no statement.
    Empty,
    /// A query's rows.
    Rows(RowSource),
    /// A command's tag, and rows where it returns some.
    Command {
        /// For instance `INSERT 0 1`.
        tag: String,
        /// `RETURNING`, `SHOW`, `EXPLAIN`
        rows: Option<RowSource>,
    },
    /// A file that goes to the client or comes from it.
    Copy(Copying),
}

/// A command that is done.
pub(super) fn tag(tag: impl Into<String>) -> Outcome {
    Outcome::Command { tag: tag.into(), rows: None }
}
