//! Reads the catalog: all of it, or only what has changed since an earlier copy (rule D6).

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::changes::Writes;
use quorate_planner::catalog::{CatalogSnapshot, catalog_span, decode_catalog};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest};
use quorate_proto::Timestamp;

/// The whole catalog at the transaction's read timestamp, with the transaction's own writes.
pub async fn read(txn: &Txn) -> Result<CatalogSnapshot, SqlError> {
    let mut rows = Vec::new();
    let mut span = Some(catalog_span());
    while let Some(next) = span {
        let page = txn.scan(ScanRequest::all(next)).await?;
        rows.extend(page.rows);
        span = page.resume;
    }
    decode_catalog(rows.iter().map(|(key, value)| (key.as_ref(), value.as_ref())))
}

/// The catalog after some writes. It is the same copy if there are none.
fn with_writes(
    catalog: &Arc<CatalogSnapshot>,
    writes: &Writes,
) -> Result<Arc<CatalogSnapshot>, SqlError> {
    if writes.is_empty() {
        return Ok(catalog.clone());
    }
    catalog.with_rows(writes.iter().map(|(key, value)| (&key[..], value.as_deref()))).map(Arc::new)
}

/// A copy of the committed catalog.
#[derive(Debug, Clone, Default)]
pub struct Committed {
    /// The catalog of all databases.
    pub catalog: Arc<CatalogSnapshot>,
    /// The copy has exactly the commits up to this timestamp. Zero if nothing has been read.
    read_at: Timestamp,
}

impl Committed {
    /// Reads the catalog in a transaction that has not written to it.
    pub async fn read(txn: &Txn) -> Result<Self, SqlError> {
        let catalog = Arc::new(read(txn).await?);
        Ok(Self { catalog, read_at: txn.read_ts() })
    }

    /// The copy with the changes up to a transaction's snapshot; `None` if they cannot be read.
    async fn moved_to(&self, txn: &Txn) -> Result<Option<Self>, SqlError> {
        if self.read_at.is_zero() || self.read_at > txn.read_ts() {
            return Ok(None);
        }
        let Some(writes) = txn.committed_since(catalog_span(), self.read_at).await? else {
            return Ok(None);
        };
        Ok(Some(Self { catalog: with_writes(&self.catalog, &writes)?, read_at: txn.read_ts() }))
    }

    /// Like [`Self::read`], but reads only the changes since this copy if it can.
    pub async fn updated(&self, txn: &Txn) -> Result<Self, SqlError> {
        match self.moved_to(txn).await? {
            Some(copy) => Ok(copy),
            None => Self::read(txn).await,
        }
    }
}

/// The catalog as a transaction that changes it saw it last.
#[derive(Debug, Clone, Default)]
pub struct Uncommitted {
    committed: Committed,
    /// The transaction's writes to the catalog, in key order.
    writes: Arc<Writes>,
    /// The committed catalog with those writes.
    catalog: Arc<CatalogSnapshot>,
}

impl Uncommitted {
    /// The catalog that a transaction sees now. The read starts from the newest of the given copies
    /// that is not newer than the snapshot.
    pub async fn read(
        &mut self,
        txn: &Txn,
        copies: [&Committed; 2],
    ) -> Result<Arc<CatalogSnapshot>, SqlError> {
        let usable =
            copies.into_iter().chain([&self.committed]).filter(|it| it.read_at <= txn.read_ts());
        let base = usable.max_by_key(|copy| copy.read_at).cloned().unwrap_or_default();
        let Some(committed) = base.moved_to(txn).await? else {
            return read(txn).await.map(Arc::new);
        };
        let writes = txn.writes_in(&catalog_span());
        let is_same = Arc::ptr_eq(&committed.catalog, &self.committed.catalog);
        let catalog = match added(&self.writes, &writes).filter(|_| is_same) {
            Some(added) => with_writes(&self.catalog, &added)?,
            None => with_writes(&committed.catalog, &writes)?,
        };
        *self = Self { committed, writes: Arc::new(writes), catalog: catalog.clone() };
        Ok(catalog)
    }
}

/// The writes that are new or differ from earlier ones; `None` if an earlier one was rolled back.
fn added(before: &Writes, now: &Writes) -> Option<Writes> {
    let (mut before, mut added) = (before.iter().peekable(), Vec::new());
    let place = |value: &Option<bytes::Bytes>| value.as_ref().map(|it| (it.as_ptr(), it.len()));
    for write in now {
        let earlier = before.next_if(|(key, _)| *key == write.0);
        if earlier.is_none_or(|(_, value)| place(value) != place(&write.1)) {
            added.push(write.clone());
        }
    }
    before.next().is_none().then_some(added)
}
