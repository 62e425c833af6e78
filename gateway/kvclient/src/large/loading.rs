//! Fills storage that nobody can read yet: sorts its rows, and has the ranges ingest them (rule I4).
//!
//! A load is not atomic. Its owner publishes the storage after the load, or drops it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::IndexId;
use quorate_catalog::kv::{KvTxn as _, WriteOp};
use quorate_proto::{Timestamp, pb};
use quorate_spill::{Sorted, Sorter};
use quorate_txn::config::{
    ATTEMPT_TIMEOUT, LARGE_COMMIT_DEADLINE, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN,
};
use quorate_txn::keys::{Bucket, table_and_index};
use quorate_txn::sorted_rows::{self, Rows};
use quorate_types::error::{SqlError, SqlResult};
use tokio_util::task::AbortOnDropHandle;

use super::parts::home;
use crate::sender::{Failure, Outgoing};
use crate::{KvClient, Txn, errors, runtime};

/// The most files that are on their way at a time.
const FILES_AT_ONCE: usize = 3;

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
    /// A fixed snapshot holds back the safe point, which the load's start must not be below.
    start: Txn,
    sorter: Sorter,
    bytes: usize,
}

impl Loader {
    /// Begins a load.
    pub fn new(kv: &Arc<KvClient>) -> Self {
        let sorter = Sorter::new(kv.large.limits().buffer_bytes);
        Self { kv: kv.clone(), start: Txn::begin_fixed(kv.clone()), sorter, bytes: 0 }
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
    /// before each file.
    ///
    /// # Errors
    /// `23505` for a duplicate key; `40001` if the storage has other rows; those of `progress`.
    pub async fn finish<P: Future<Output = SqlResult<()>>>(
        self,
        progress: impl Fn() -> P,
    ) -> Result<(), LoadError> {
        let Self { kv, start, sorter, .. } = self;
        let mut files = Files { kv: &kv, sorted: sorter.finish()?, next_row: None };
        let mut sending = Sending::new(&kv, start.read_ts());
        while let Some(file) = files.next()? {
            progress().await?;
            sending.send(file).await?;
        }
        sending.leave_in_flight(0).await?;
        while let wait = kv.clock().wait_until_passed(sending.newest)
            && !wait.is_zero()
        {
            runtime::pause(wait).await;
        }
        Ok(())
    }
}

/// Cuts sorted rows into files. A file stays within one index, so no other key lies in its span.
struct Files<'a> {
    kv: &'a KvClient,
    sorted: Sorted,
    next_row: Option<(Bytes, Bytes)>,
}

impl Files<'_> {
    fn next(&mut self) -> Result<Option<Bytes>, LoadError> {
        let first = self.next_row.take().map(Ok).or_else(|| self.sorted.next());
        let Some((first_key, records)) = first.transpose()? else { return Ok(None) };
        let bytes_max = self.kv.large.limits().file_bytes;
        let first_home = home(&first_key);
        let mut file = Vec::new();
        sorted_rows::push(&mut file, &first_key, self.value_of(&first_key, &records)?);
        let mut count = 1;
        while let Some((key, records)) = self.sorted.next().transpose()? {
            if file.len() + records.len() > bytes_max || home(&key) != first_home {
                self.next_row = Some((key, records));
                break;
            }
            sorted_rows::push(&mut file, &key, self.value_of(&key, &records)?);
            count += 1;
        }
        let of_rows = table_and_index(&first_key).filter(|(_, index)| *index == IndexId::PRIMARY.0);
        self.kv.written.add(Vec::from_iter(of_rows.map(|(storage, _)| (storage, count))));
        Ok(Some(file.into()))
    }

    /// The value of the last record of a key.
    fn value_of<'r>(&self, key: &Bytes, mut records: &'r [u8]) -> Result<&'r [u8], LoadError> {
        let mut last = None;
        while let Some((&[length @ .., must_be_absent], rest)) =
            records.split_first_chunk::<HEADER_BYTES>()
        {
            if last.is_some() && must_be_absent != 0 {
                let error = errors::already_exists(self.kv, key);
                return Err(LoadError { error, duplicate: Some(key.clone()) });
            }
            let (value, later) = rest.split_at(u32::from_le_bytes(length) as usize);
            last = Some(value);
            records = later;
        }
        Ok(last.unwrap_or_default())
    }
}

/// Sends files, a few at a time, and splits a range that has got many of them.
struct Sending<'a> {
    kv: &'a Arc<KvClient>,
    begun_at: Timestamp,
    in_flight: VecDeque<AbortOnDropHandle<SqlResult<Timestamp>>>,
    /// The start of the range that gets the files now, and the bytes that it has got.
    range: Option<Bytes>,
    range_bytes: usize,
    /// The greatest timestamp of the ingested rows.
    newest: Timestamp,
}

impl<'a> Sending<'a> {
    fn new(kv: &'a Arc<KvClient>, begun_at: Timestamp) -> Self {
        Self {
            kv,
            begun_at,
            in_flight: VecDeque::new(),
            range: None,
            range_bytes: 0,
            newest: Timestamp::ZERO,
        }
    }

    async fn send(&mut self, file: Bytes) -> SqlResult<()> {
        let key = first_key(&file);
        let range = self.kv.sender().route(&key).await.ok().map(|route| route.range.start.clone());
        if std::mem::replace(&mut self.range, range) != self.range {
            self.range_bytes = 0;
        }
        if self.range_bytes >= self.kv.large.limits().split_bytes {
            // A split would refuse the files in flight, so they finish first.
            self.leave_in_flight(0).await?;
            self.split(Bucket::of(&key).map_or(key, Bucket::start)).await;
            self.range_bytes = 0;
        }
        self.leave_in_flight(FILES_AT_ONCE - 1).await?;
        self.range_bytes += file.len();
        let task = runtime::spawn(ingest(self.kv.clone(), file, self.begun_at));
        self.in_flight.push_back(AbortOnDropHandle::new(task));
        Ok(())
    }

    async fn leave_in_flight(&mut self, most: usize) -> SqlResult<()> {
        while self.in_flight.len() > most
            && let Some(task) = self.in_flight.pop_front()
        {
            let commit_ts = task.await.map_err(|error| SqlError::internal(error.to_string()))??;
            self.newest = self.newest.max(commit_ts);
        }
        Ok(())
    }

    /// Starts a new range at a key. If that fails, the range splits later by its size.
    async fn split(&self, key: Bytes) {
        let split = pb::SplitRequest { key: key.clone(), by_itself: true };
        let body = pb::range_request::Body::Split(split);
        if let Ok(pb::range_response::Body::Split(halves)) = send(self.kv, key, body).await {
            for half in halves.left.into_iter().chain(halves.right) {
                self.kv.sender().adopt(half, 0);
            }
        }
    }
}

fn first_key(rows: &[u8]) -> Bytes {
    Rows(rows).next().map(|(key, _)| Bytes::copy_from_slice(key)).unwrap_or_default()
}

async fn send(
    kv: &KvClient,
    key: Bytes,
    body: pb::range_request::Body,
) -> Result<pb::range_response::Body, Failure> {
    let answer = kv.sender().round(vec![Outgoing { key, body }], ATTEMPT_TIMEOUT).await.pop();
    answer.unwrap_or_else(|| Err(Failure::Lost { sent: true, why: String::from("no answer") }))
}

/// Has the ranges of a file ingest it, and returns the greatest timestamp of its rows. A file is cut
/// at the bounds of ranges, and never joined again: a range could not tell a copy from other rows.
async fn ingest(kv: Arc<KvClient>, file: Bytes, begun_at: Timestamp) -> SqlResult<Timestamp> {
    let mut pieces = vec![file];
    let mut newest = Timestamp::ZERO;
    let mut since = kv.clock().monotonic();
    let mut pause = RETRY_PAUSE_MIN;
    while let Some(mut rows) = pieces.pop() {
        let key = first_key(&rows);
        let attempt = async {
            let end = kv.sender().route(&key).await?.range.end.clone();
            let inside = sorted_rows::length_below(&rows, &end);
            if inside > 0 && inside < rows.len() {
                pieces.push(rows.split_off(inside));
            }
            let request = pb::IngestRequest { rows: rows.clone(), begun_at: begun_at.0 };
            send(&kv, key.clone(), pb::range_request::Body::Ingest(request)).await
        };
        match attempt.await {
            Ok(pb::range_response::Body::Ingest(ingested)) => {
                newest = newest.max(Timestamp(ingested.commit_ts));
                since = kv.clock().monotonic();
            }
            Ok(other) => return Err(SqlError::internal(format!("an ingestion got {other:?}"))),
            Err(failure) => {
                let waited = kv.clock().monotonic().saturating_sub(since);
                let is_hopeless = kv.sender().health.missing_majority(waited).is_some();
                if !failure.curable() || waited > LARGE_COMMIT_DEADLINE || is_hopeless {
                    return Err(kv.read_error(failure));
                }
                runtime::pause(pause).await;
                pause = (pause * 2).min(RETRY_PAUSE_MAX);
                pieces.push(rows);
            }
        }
    }
    Ok(newest)
}
