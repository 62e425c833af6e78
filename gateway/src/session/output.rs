//! The destination of a session's answers: a client's connection, or a list in memory.

use std::future::Future;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

use bytes::Bytes;
use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::types::Format;

use crate::executor::{Notice, OutColumn, Status};
use crate::notifications::Notification;

/// An answer other than a row.
#[derive(Debug)]
pub enum Answer<'a> {
    /// A statement was prepared.
    Parsed,
    /// A portal was created.
    Bound,
    /// A statement or portal was closed.
    Closed,
    /// Types of a statement's parameters.
    Parameters(&'a [u32]),
    /// The columns of the following rows, and the format of each.
    Columns(&'a [OutColumn], &'a [Format]),
    /// There will be no rows.
    NoRows,
    /// There was no statement.
    Empty,
    /// A portal has more rows than were asked for.
    Suspended,
    /// A statement has ended.
    Complete(Tag<'a>),
    /// `COPY` data follows, in binary or as text.
    CopyOut {
        /// The number of columns.
        columns: usize,
        /// Whether the format is binary.
        binary: bool,
    },
    /// The `COPY` data has ended.
    CopyDone,
    /// The server expects `COPY` data.
    CopyIn {
        /// The number of columns.
        columns: usize,
        /// Whether the format is binary.
        binary: bool,
    },
    /// A notice or warning.
    Notice(&'a Notice),
    /// A notification from `NOTIFY`.
    Notification(&'a Notification),
    /// The new value of a reported setting.
    Setting(String, String),
    /// A statement has failed.
    Error(&'a SqlError),
    /// The session ends.
    Fatal(&'a SqlError),
    /// The session is ready for the next request.
    Ready(Status),
}

/// The tag of a statement that has ended.
#[derive(Debug)]
pub struct Tag<'a> {
    /// The tag of a command; `None` for a query.
    pub command: Option<&'a str>,
    /// The rows that a query has returned.
    pub rows: usize,
}

impl std::fmt::Display for Tag<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.command {
            Some(tag) => f.write_str(tag),
            None => write!(f, "SELECT {}", self.rows),
        }
    }
}

/// A position in the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The number of earlier flushes.
    pub flushes: u64,
    /// The offset in the output since the last flush.
    pub at: usize,
}

/// A message from the client during `COPY FROM`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    /// More data.
    Bytes(Bytes),
    /// The end of the data.
    End,
    /// The client aborts, for this reason.
    Failed(String),
    /// A message of another kind.
    Other(u8),
    /// The client has left.
    Closed,
}

/// Receives the answers of a session, and supplies its `COPY` input. Answers are buffered, and can
/// be retracted until they are sent.
pub trait Output: Send + Sync {
    /// Appends an answer.
    ///
    /// # Errors
    /// The answer cannot be encoded for this output.
    fn put(&mut self, answer: Answer<'_>) -> io::Result<()>;

    /// Appends a row.
    ///
    /// # Errors
    /// A value cannot be written.
    fn row<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Datum<'static>>,
        columns: (&[OutColumn], &[Format]),
    ) -> Result<(), SqlError>;

    /// Appends `COPY` data.
    fn copy(&mut self, bytes: &[u8]);

    /// The next `COPY` message from the client.
    fn copied(&mut self) -> impl Future<Output = io::Result<Piece>> + Send;

    /// The current end of the output.
    fn mark(&self) -> Mark;

    /// Retracts the output since a mark; `false` if some of it was already sent.
    fn back_to(&mut self, mark: Mark) -> bool;

    /// The length of the output since a mark; `None` if some of it was already sent.
    fn length_since(&self, mark: Mark) -> Option<usize>;

    /// A digest of the output since a mark, which is equal for equal answers.
    fn digest_since(&self, mark: Mark) -> Option<u64>;

    /// Whether enough output is buffered that it should be sent.
    fn is_full(&self) -> bool;

    /// Sends the buffered output, waiting for a slow client.
    fn flush(&mut self) -> impl Future<Output = io::Result<()>> + Send;

    /// Whether the client is known to have left.
    fn is_gone(&self) -> bool;

    /// Returns when the client has left.
    fn gone(&self) -> impl Future<Output = ()> + Send;
}

/// An entry of a [`Buffer`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Given {
    /// A row, its values as texts.
    Row(Vec<Option<String>>),
    /// The tag of a statement that has ended.
    Complete(String),
    /// A notice: its severity and message.
    Notice(&'static str, String),
}

/// Answers in memory, for callers within the process.
#[derive(Debug, Default)]
pub struct Buffer {
    given: Vec<Given>,
    /// The names of the last columns that were described.
    pub(super) columns: Vec<String>,
    /// The input of a `COPY FROM`.
    pub(super) input: Option<tokio::sync::mpsc::Receiver<Piece>>,
    /// The error of the statement that failed last.
    error: Option<SqlError>,
    /// Only the last tag and an error are kept.
    pub(super) discards: bool,
    flushes: u64,
    sent: usize,
    full_at: usize,
}

impl Buffer {
    /// Creates a buffer that treats its content as sent once it exceeds this number of answers.
    pub fn new(full_at: usize) -> Self {
        Self { full_at, ..Self::default() }
    }

    /// Returns the answers.
    ///
    /// # Errors
    /// The error of the last statement that failed.
    pub fn into_given(self) -> Result<Vec<Given>, SqlError> {
        match self.error {
            Some(error) => Err(error),
            None => Ok(self.given),
        }
    }
}

impl Output for Buffer {
    fn put(&mut self, answer: Answer<'_>) -> io::Result<()> {
        match answer {
            Answer::Complete(tag) if self.discards => {
                self.given = vec![Given::Complete(tag.to_string())];
            }
            Answer::Notice(_) if self.discards => {}
            Answer::Complete(tag) => self.given.push(Given::Complete(tag.to_string())),
            Answer::Columns(columns, _) => {
                self.columns = columns.iter().map(|column| column.name.to_string()).collect();
            }
            Answer::Notice(notice) => {
                self.given.push(Given::Notice(notice.severity, notice.fields.message.clone()));
            }
            Answer::Error(error) | Answer::Fatal(error) => self.error = Some(error.clone()),
            _ => {}
        }
        Ok(())
    }

    fn row<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Datum<'static>>,
        (columns, _): (&[OutColumn], &[Format]),
    ) -> Result<(), SqlError> {
        if self.discards {
            return Ok(());
        }
        let texts = values
            .zip(columns)
            .map(|(value, column)| quorate_planner::types::text::to_text(value, column.ty));
        self.given.push(Given::Row(texts.collect::<Result<_, _>>()?));
        Ok(())
    }

    fn copy(&mut self, bytes: &[u8]) {
        let row = || Given::Row(vec![Some(String::from_utf8_lossy(bytes).into_owned())]);
        self.given.extend((!self.discards).then(row));
    }

    async fn copied(&mut self) -> io::Result<Piece> {
        let piece = match &mut self.input {
            Some(input) => input.recv().await,
            None => None,
        };
        Ok(piece.unwrap_or_else(|| Piece::Failed(String::from("nobody sends a file here"))))
    }

    fn mark(&self) -> Mark {
        Mark { flushes: self.flushes, at: self.given.len() }
    }

    fn back_to(&mut self, mark: Mark) -> bool {
        let whole = mark.flushes == self.flushes && mark.at <= self.given.len();
        if whole {
            self.given.truncate(mark.at);
        }
        whole
    }

    fn length_since(&self, mark: Mark) -> Option<usize> {
        (mark.flushes == self.flushes).then(|| self.given.len().saturating_sub(mark.at))
    }

    fn digest_since(&self, mark: Mark) -> Option<u64> {
        let since = (mark.flushes == self.flushes).then(|| self.given.get(mark.at..)).flatten()?;
        let mut hasher = DefaultHasher::new();
        since.hash(&mut hasher);
        Some(hasher.finish())
    }

    fn is_full(&self) -> bool {
        self.given.len() - self.sent >= self.full_at
    }

    async fn flush(&mut self) -> io::Result<()> {
        if self.sent < self.given.len() {
            self.flushes += 1;
            self.sent = self.given.len();
        }
        Ok(())
    }

    fn is_gone(&self) -> bool {
        false
    }

    async fn gone(&self) {
        std::future::pending().await
    }
}
