//! Writes that the gateway makes on its own behalf, outside of any session's transaction.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_types::error::SqlError;

use super::{KvClient, Txn};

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
    let mut left = Some(span);
    while let Some(span) = left {
        let txn = Txn::begin(kv.clone(), true);
        let request = ScanRequest { rows_max: Some(GARBAGE_KEYS), ..ScanRequest::all(span) };
        let page = txn.scan(request).await?;
        left = page.resume;
        for (key, _) in page.rows {
            txn.write(WriteOp::delete(key))?;
        }
        txn.commit_writes().await?;
    }
    Ok(())
}
