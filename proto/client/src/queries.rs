//! Whole statements on a [`Wire`], and the quoting of their parts.

use bytes::Bytes;

use crate::{Answer, ClientError, Wire};

/// Makes a session write values in a form that every server reads back, and lifts its time limits.
pub const TRANSFER_SETTINGS: &str = "SET search_path = ''; SET datestyle = 'ISO, MDY'; \
    SET intervalstyle = postgres; SET timezone = 'UTC'; SET extra_float_digits = 3; \
    SET bytea_output = hex; SET lc_monetary = 'C'; SET standard_conforming_strings = on; \
    SET row_security = off; SET statement_timeout = 0; SET lock_timeout = 0; \
    SET idle_in_transaction_session_timeout = 0; SET default_transaction_read_only = off; \
    SELECT pg_catalog.set_config(name, '0', false) FROM pg_catalog.pg_settings \
    WHERE name IN ('idle_session_timeout', 'transaction_timeout')";

/// A name in double quotes.
pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A text in single quotes, for a session with `standard_conforming_strings`.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// A row of a result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Row(pub Vec<Option<String>>);

impl Row {
    /// The value of a column; `None` for NULL.
    pub fn get(&self, column: usize) -> Option<&str> {
        self.0.get(column)?.as_deref()
    }

    /// The value of a column, with NULL as the empty text.
    pub fn text(&self, column: usize) -> &str {
        self.get(column).unwrap_or_default()
    }

    /// Whether a Boolean column is true.
    pub fn is_true(&self, column: usize) -> bool {
        self.text(column) == "t"
    }

    /// The value of an integer column, with NULL and negative numbers as 0.
    pub fn count(&self, column: usize) -> u64 {
        self.text(column).parse().unwrap_or(0)
    }
}

impl Wire {
    /// The rows that come until the server is ready.
    async fn remaining_rows(&mut self) -> Result<Vec<Row>, ClientError> {
        let mut rows = Vec::new();
        loop {
            match self.answer().await? {
                Answer::Row(row) => rows.push(Row(row)),
                Answer::Error(error) => return Err(self.failed(error).await),
                Answer::Ready => return Ok(rows),
                _ => {}
            }
        }
    }

    /// Waits until the server is ready after an error, or has ended the session.
    async fn failed(&mut self, error: crate::ServerMessage) -> ClientError {
        while !matches!(self.answer().await, Ok(Answer::Ready) | Err(_)) {}
        ClientError::Server(Box::new(error))
    }

    /// Runs statements, and returns the rows of all.
    pub async fn rows(&mut self, sql: &str) -> Result<Vec<Row>, ClientError> {
        self.query(sql).await?;
        self.remaining_rows().await
    }

    /// Runs statements, and returns the first row. Without one, all columns are NULL.
    pub async fn row(&mut self, sql: &str) -> Result<Row, ClientError> {
        Ok(self.rows(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Runs statements for their effect.
    pub async fn run(&mut self, sql: &str) -> Result<(), ClientError> {
        self.rows(sql).await.map(drop)
    }

    /// Sends a `COPY FROM STDIN` or a `START_REPLICATION`, and waits until the server takes data.
    pub async fn begin_copy(&mut self, sql: &str) -> Result<(), ClientError> {
        self.query(sql).await?;
        loop {
            match self.answer().await? {
                Answer::CopyIn { .. } => return Ok(()),
                Answer::Error(error) => return Err(self.failed(error).await),
                Answer::Ready => return Err(self.lost(&std::io::Error::other("no COPY began"))),
                _ => {}
            }
        }
    }

    /// Ends a `COPY FROM STDIN`, and waits for its result.
    pub async fn finish_copy(&mut self) -> Result<(), ClientError> {
        self.end_copy().await?;
        self.remaining_rows().await.map(drop)
    }

    /// The next row of a `COPY TO STDOUT`, or the next message of a stream; `None` at the end.
    pub async fn copied(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            match self.answer().await? {
                Answer::CopyOut(data) => return Ok(Some(data)),
                Answer::Error(error) => return Err(ClientError::Server(Box::new(error))),
                Answer::Ready => return Ok(None),
                _ => {}
            }
        }
    }
}
