//! Has the ranges ingest sorted rows as files, into storage that nobody can read yet (rule I4).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::IndexId;
use quorate_catalog::kv::KvTxn as _;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{Timestamp, pb};
use quorate_txn::config::{
    ATTEMPT_TIMEOUT, FILES_AT_ONCE, LARGE_COMMIT_DEADLINE, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN,
};
use quorate_txn::keys::{Bucket, before_columns, table_and_index};
use quorate_txn::sorted_rows::{self, Rows};
use quorate_types::error::{SqlError, SqlResult};
use tokio_util::task::AbortOnDropHandle;

use crate::sender::{Failure, Outgoing};
use crate::{KvClient, Txn, runtime};

/// The rows that are not sent yet. A file stays within one index, so no other key lies in its span.
#[derive(Default)]
struct File {
    rows: Vec<u8>,
    count: u64,
    index_prefix: Vec<u8>,
}

/// Cuts ascending rows into files and sends them, a few at a time. Splits a range that has got
/// many.
pub(super) struct Ingestion {
    kv: Arc<KvClient>,
    /// A fixed snapshot holds back the safe point, which the load's start must not be below.
    start: Txn,
    file_bytes: usize,
    file: File,
    in_flight: VecDeque<AbortOnDropHandle<SqlResult<Timestamp>>>,
    /// The start of the range that gets the files now, and the bytes that it has got.
    range: Option<Bytes>,
    range_bytes: usize,
    /// The greatest timestamp of the ingested rows.
    newest: Timestamp,
}

impl Ingestion {
    pub fn new(kv: &Arc<KvClient>) -> Self {
        Self {
            kv: kv.clone(),
            start: Txn::begin_fixed(kv.clone()),
            file_bytes: kv.large.limits().file_bytes,
            file: File::default(),
            in_flight: VecDeque::new(),
            range: None,
            range_bytes: 0,
            newest: Timestamp::ZERO,
        }
    }

    /// Adds a row whose key is above the earlier ones. Returns whether a file was sent.
    pub async fn push(&mut self, key: &[u8], value: &[u8]) -> SqlResult<bool> {
        let is_full = self.file.rows.len() + key.len() + value.len() > self.file_bytes;
        let begins_file = is_full || !key.starts_with(&self.file.index_prefix);
        if begins_file {
            self.send_file().await?;
        }
        if self.file.count == 0 {
            let prefix = before_columns(key);
            let prefix =
                prefix.ok_or_else(|| SqlError::internal("a load has a key of no table"))?;
            self.file.index_prefix = prefix.to_vec();
        }
        sorted_rows::push(&mut self.file.rows, key, value);
        self.file.count += 1;
        Ok(begins_file)
    }

    /// Sends the last file, and returns when a new transaction sees all rows.
    pub async fn finish(mut self) -> SqlResult<()> {
        self.send_file().await?;
        self.leave_in_flight(0).await?;
        while let wait = self.kv.clock().wait_until_passed(self.newest)
            && !wait.is_zero()
        {
            runtime::pause(wait).await;
        }
        Ok(())
    }

    async fn send_file(&mut self) -> SqlResult<()> {
        let File { rows, count, .. } = std::mem::take(&mut self.file);
        if count == 0 {
            return Ok(());
        }
        let key = first_key(&rows);
        let of_rows = table_and_index(&key).filter(|(_, index)| *index == IndexId::PRIMARY.0);
        self.kv.written.add(Vec::from_iter(of_rows.map(|(storage, _)| (storage, count))));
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
        self.range_bytes += rows.len();
        let task = runtime::spawn(ingest(self.kv.clone(), rows.into(), self.start.read_ts()));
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
        if let Ok(pb::range_response::Body::Split(halves)) = send(&self.kv, key, body).await {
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

/// Has the ranges of a file ingest it, and returns the greatest timestamp of its rows. A file is
/// cut at the bounds of ranges, and never joined again: a range could not tell a copy from other
/// rows.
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
            let request = pb::IngestRequest {
                rows: rows.clone(),
                begun_at: begun_at.0,
                ..Default::default()
            };
            send(&kv, key.clone(), pb::range_request::Body::Ingest(request)).await
        };
        match attempt.await {
            Ok(pb::range_response::Body::Ingest(ingested)) => {
                newest = newest.max(Timestamp(ingested.commit_ts));
                since = kv.clock().monotonic();
            }
            Ok(other) => return Err(SqlError::internal(format!("an ingestion got {other:?}"))),
            Err(Failure::Range(pb::RangeError { kind: Some(Kind::Locked(lock)), .. })) => {
                kv.clear_lock(&lock).await?;
                pieces.push(rows);
            }
            Err(failure) => {
                let waited = kv.clock().monotonic().saturating_sub(since);
                if !failure.curable() || waited > LARGE_COMMIT_DEADLINE {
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
