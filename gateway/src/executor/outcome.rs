//! The result of running a statement.

use super::copy::Copying;
use super::rows::RowSource;

/// The result of a statement.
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
    /// A `COPY` to or from the client.
    Copy(Copying),
}

/// The outcome of a command without rows.
pub(super) fn tag(tag: impl Into<String>) -> Outcome {
    Outcome::Command { tag: tag.into(), rows: None }
}
