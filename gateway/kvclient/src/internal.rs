//! Writes that the gateway makes on its own behalf, outside of any session's transaction.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_proto::Timestamp;
use quorate_types::error::SqlError;

use super::statement_info::StatementInfo;
use super::{KvClient, Txn, errors};

/// The most keys that one clean-up transaction deletes.
const GARBAGE_KEYS: u64 = 2_000;

impl Txn {
    /// All rows of a span.
    ///
    /// # Errors
    /// Any error of a read.
    pub async fn scan_all(&self, span: Span) -> Result<Vec<(Bytes, Bytes)>, SqlError> {
        let mut rows = Vec::new();
        let mut left = Some(span);
        while let Some(span) = left {
            let page = self.scan(ScanRequest::all(span)).await?;
            rows.extend(page.rows);
            left = page.resume;
        }
        Ok(rows)
    }

    /// Commits the buffered writes, if there are any, without a pin on the catalog.
    ///
    /// # Errors
    /// Any error of a commit.
    pub async fn commit_writes(&self) -> Result<(), SqlError> {
        match self.intent() {
            Some(intent) => self.kv().clone().commit(intent).await.map(drop),
            None => Ok(()),
        }
    }
}

/// Commits writes to keys that no other transaction writes.
///
/// # Errors
/// Any error of a commit.
pub async fn write_all(kv: &Arc<KvClient>, writes: Vec<WriteOp>) -> Result<(), SqlError> {
    let txn = Txn::begin(kv.clone(), true);
    writes.into_iter().try_for_each(|write| txn.write(write))?;
    txn.commit_writes().await
}

/// Deletes the keys of a span, in small transactions.
///
/// # Errors
/// Any error of a read or commit; some keys may have been deleted.
pub async fn delete_all(kv: &Arc<KvClient>, span: Span) -> Result<(), SqlError> {
    delete_existing(kv, span, None).await
}

/// The keys that had a row at a past timestamp; all of them if that is no longer known.
async fn existing_at(
    kv: &Arc<KvClient>,
    keys: Vec<Bytes>,
    past: Timestamp,
) -> Result<Vec<Bytes>, SqlError> {
    let reader = Txn::begin(kv.clone(), false);
    reader.set_as_of(past)?;
    let reader = reader.statement(StatementInfo::default());
    match reader.get(keys.clone()).await {
        Ok(rows) => {
            let found = keys.into_iter().zip(rows).filter(|(_, row)| row.is_some());
            Ok(found.map(|(key, _)| key).collect())
        }
        Err(error) if error.sqlstate == errors::too_old().sqlstate => Ok(keys),
        Err(error) => Err(error),
    }
}

/// Like [`delete_all`], but keeps the rows that were created after a timestamp.
///
/// # Errors
/// As for [`delete_all`].
pub async fn delete_existing(
    kv: &Arc<KvClient>,
    span: Span,
    past: Option<Timestamp>,
) -> Result<(), SqlError> {
    let mut left = Some(span);
    while let Some(span) = left {
        let txn = Txn::begin(kv.clone(), true);
        let request = ScanRequest { rows_max: Some(GARBAGE_KEYS), ..ScanRequest::all(span) };
        let page = txn.scan(request).await?;
        left = page.resume;
        let mut keys = Vec::from_iter(page.rows.into_iter().map(|(key, _)| key));
        if let Some(past) = past.filter(|_| !keys.is_empty()) {
            keys = Box::pin(existing_at(kv, keys, past)).await?;
        }
        for key in keys {
            txn.write(WriteOp::delete(key))?;
        }
        txn.commit_writes().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rows_that_were_committed_later_are_kept() {
        let (_node, kv) = crate::tests::cluster();
        write_all(&kv, vec![WriteOp::put("b", "early")]).await.unwrap();
        let past = kv.clock().now();
        write_all(&kv, vec![WriteOp::put("a", "late")]).await.unwrap();
        delete_existing(&kv, Span::new("a", "z"), Some(past)).await.unwrap();
        let left = Txn::begin(kv, true).scan_all(Span::new("a", "z")).await.unwrap();
        assert_eq!(left, [(Bytes::from("a"), Bytes::from("late"))]);
    }
}
