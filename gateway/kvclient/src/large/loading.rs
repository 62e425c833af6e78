//! Fills storage that nobody can read yet: sorts its rows, and has the ranges ingest them (rule
//! I4).
//!
//! A load is not atomic. Its owner publishes the storage after the load, or drops it.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::WriteOp;
use quorate_spill::Sorter;
use quorate_types::error::{SqlError, SqlResult};

use super::ingestion::Ingestion;
use crate::{KvClient, errors};

/// A record of the sorter begins with the length of its value, and whether its key must be absent.
const HEADER_BYTES: usize = 5;

/// Why a load has failed.
#[derive(Debug)]
pub struct LoadError {
    /// The error.
    pub error: SqlError,
    /// The key that was written twice, if that is the cause.
    pub duplicate: Option<Bytes>,
}

impl From<SqlError> for LoadError {
    fn from(error: SqlError) -> Self {
        Self { error, duplicate: None }
    }
}

/// The rows for new storage, in any order.
pub struct Loader {
    kv: Arc<KvClient>,
    sorter: Sorter,
    bytes: usize,
}

impl Loader {
    /// Begins a load.
    pub fn new(kv: &Arc<KvClient>) -> Self {
        Self::one_of(kv, 1)
    }

    /// Begins the share that one of several threads has of a load. They share its memory.
    pub fn one_of(kv: &Arc<KvClient>, threads: usize) -> Self {
        let sorter = Sorter::new(kv.large.limits().buffer_bytes / threads);
        Self { kv: kv.clone(), sorter, bytes: 0 }
    }

    /// Sorts the rows so far, and moves them to disk.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn spill(&mut self) -> SqlResult<()> {
        self.sorter.write_run()
    }

    /// Takes the rows of another thread.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn absorb(&mut self, other: Self) -> SqlResult<()> {
        self.bytes += other.bytes;
        self.sorter.absorb(other.sorter)
    }

    /// The size of the rows so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a row. It replaces an earlier one of its key, unless that must be absent.
    ///
    /// # Errors
    /// `54000` for a row that is too large; those of the disk.
    pub fn add(&mut self, write: &WriteOp) -> SqlResult<()> {
        let value =
            write.value.as_ref().ok_or_else(|| SqlError::internal("a load deletes a row"))?;
        super::check_row(write.key.len() + value.len())?;
        self.bytes += write.key.len() + value.len();
        let length = (value.len() as u32).to_le_bytes();
        self.sorter.push(&write.key, &[&length, &[u8::from(write.must_be_absent)], value])
    }

    /// Stores the rows, and returns when a new transaction sees them all. `progress` is awaited
    /// after each file.
    ///
    /// # Errors
    /// `23505` for a duplicate key; `40001` if the storage has other rows; those of `progress`.
    pub async fn finish<P: Future<Output = SqlResult<()>>>(
        self,
        progress: impl Fn() -> P,
    ) -> Result<(), LoadError> {
        let mut ingestion = Ingestion::new(&self.kv);
        for row in self.sorter.finish()? {
            let (key, records) = row?;
            let Some(value) = last_value(&records) else {
                let error = errors::already_exists(&self.kv, &key);
                return Err(LoadError { error, duplicate: Some(key) });
            };
            if ingestion.push(&key, value).await? {
                progress().await?;
            }
        }
        Ok(ingestion.finish().await?)
    }
}

/// The value of the last record of a key; `None` if a later record needs the key to be absent.
fn last_value(mut records: &[u8]) -> Option<&[u8]> {
    let mut last = None;
    while let Some((&[length @ .., must_be_absent], rest)) =
        records.split_first_chunk::<HEADER_BYTES>()
    {
        if last.is_some() && must_be_absent != 0 {
            return None;
        }
        let (value, later) = rest.split_at(u32::from_le_bytes(length) as usize);
        last = Some(value);
        records = later;
    }
    last
}
