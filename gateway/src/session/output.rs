//! Where the answers of a session go: the wire of a client, or a plain list.

use std::future::Future;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

use bytes::Bytes;
use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::arrow::datatypes::DataType;
use quorate_planner::error::SqlError;
use quorate_planner::types::{Format, PgType, encode_cell};

use crate::executor::{Notice, OutColumn, Status};
use crate::notifications::Notification;

/// One answer, rows apart.
#[derive(Debug)]
pub enum Answer<'a> {
    /// A statement is kept.
    Parsed,
    /// A portal is made.
    Bound,
    /// A statement or portal is forgotten.
    Closed,
    /// Types of a statement's parameters.
    Parameters(&'a [PgType]),
    /// The columns of the rows to come, and how each travels.
    Columns(&'a [OutColumn], &'a [Format]),
    /// There will be no rows.
    NoRows,
    /// There was no statement.
    Empty,
    /// A portal has more rows than were asked for.
    Suspended,
    /// A statement has ended.
    Complete(String),
    /// A file follows, in binary or as text.
    CopyOut {
        /// Columns of its rows.
        columns: usize,
        /// Its format.
        binary: bool,
    },
    /// It has ended.
    CopyDone,
    /// A file is expected.
    CopyIn {
        /// Columns of its rows.
        columns: usize,
        /// Its format.
        binary: bool,
    },
    /// Something beside the result.
    Notice(&'a Notice),
    /// What another session has said.
    Notification(&'a Notification),
    /// The value of a setting that clients follow.
    Setting(String, String),
    /// A statement has failed.
    Error(&'a SqlError),
    /// The session ends.
    Fatal(&'a SqlError),
    /// The next request may come.
    Ready(Status),
}

/// A place in the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// How often the output was sent before.
    pub flushes: u64,
    /// What was gathered since.
    pub at: usize,
}

/// What a client sends when a file is expected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    /// More of it.
    Bytes(Bytes),
    /// It is complete.
    End,
    /// The client gives up, for this reason.
    Failed(String),
    /// A message of another kind.
    Other(u8),
    /// The client has left.
    Closed,
}

/// Takes the answers of a session, and gives the files that it asks for. Answers are gathered, and
/// can be taken back until they are sent.
pub trait Output: Send + Sync {
    /// Appends an answer.
    ///
    /// # Errors
    /// It cannot be written in the form of this output.
    fn put(&mut self, answer: Answer<'_>) -> io::Result<()>;

    /// Appends a row.
    ///
    /// # Errors
    /// A value cannot be written.
    fn row(
        &mut self,
        batch: &RecordBatch,
        row: usize,
        columns: &[(PgType, Format)],
    ) -> Result<(), SqlError>;

    /// Appends a piece of a file.
    fn copy(&mut self, bytes: &[u8]);

    /// The next piece of a file from the client.
    fn copied(&mut self) -> impl Future<Output = io::Result<Piece>> + Send;

    /// The end of what was gathered.
    fn mark(&self) -> Mark;

    /// Takes back what was put since a mark; `false` if some of it was sent already.
    fn back_to(&mut self, mark: Mark) -> bool;

    /// How long the answers since a mark are; `None` if some of them were sent already.
    fn length_since(&self, mark: Mark) -> Option<usize>;

    /// A number that equal answers have since a mark.
    fn digest_since(&self, mark: Mark) -> Option<u64>;

    /// Whether so much has gathered that it should be sent.
    fn is_full(&self) -> bool;

    /// Sends what was gathered; waits while the client is slow.
    fn flush(&mut self) -> impl Future<Output = io::Result<()>> + Send;

    /// Whether the client is known to have left.
    fn is_gone(&self) -> bool;

    /// Returns when the client has left.
    fn gone(&self) -> impl Future<Output = ()> + Send;
}

/// What a [`Buffer`] holds.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Given {
    /// A row, its values as texts.
    Row(Vec<Option<String>>),
    /// The tag of a statement that has ended.
    Complete(String),
    /// Something beside the result: severity and message.
    Notice(&'static str, String),
}

/// Answers in memory, for callers within the process.
#[derive(Debug)]
pub struct Buffer {
    given: Vec<Given>,
    /// The error of the statement that failed last.
    error: Option<SqlError>,
    flushes: u64,
    sent: usize,
    full_at: usize,
}

impl Buffer {
    /// One that counts as sent what exceeds this number of answers.
    pub fn new(full_at: usize) -> Self {
        Self { given: Vec::new(), error: None, flushes: 0, sent: 0, full_at }
    }

    /// What was given; the error if a statement has failed.
    ///
    /// # Errors
    /// That one.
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
            Answer::Complete(tag) => self.given.push(Given::Complete(tag)),
            Answer::Notice(notice) => {
                self.given.push(Given::Notice(notice.severity, notice.message.clone()));
            }
            Answer::Error(error) | Answer::Fatal(error) => self.error = Some(error.clone()),
            _ => {}
        }
        Ok(())
    }

    fn row(
        &mut self,
        batch: &RecordBatch,
        row: usize,
        columns: &[(PgType, Format)],
    ) -> Result<(), SqlError> {
        let mut values = Vec::with_capacity(columns.len());
        for (array, (ty, _)) in batch.columns().iter().zip(columns) {
            if array.is_null(row) || *array.data_type() == DataType::Null || *ty == PgType::Void {
                values.push(None);
                continue;
            }
            let mut text = Vec::new();
            encode_cell(array.as_ref(), row, *ty, Format::Text, &mut text)?;
            values.push(Some(String::from_utf8_lossy(&text).into_owned()));
        }
        self.given.push(Given::Row(values));
        Ok(())
    }

    fn copy(&mut self, bytes: &[u8]) {
        self.given.push(Given::Row(vec![Some(String::from_utf8_lossy(bytes).into_owned())]));
    }

    async fn copied(&mut self) -> io::Result<Piece> {
        Ok(Piece::Failed(String::from("nobody sends a file here")))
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
