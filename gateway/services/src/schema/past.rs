//! The catalog as it was at the timestamp of a historical read.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_kvclient::Txn;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_planner::catalog::{CatalogSnapshot, decode_version, version_key};
use quorate_planner::error::SqlError;
use quorate_planner::kv::KvTxn as _;
use quorate_proto::Timestamp;

use super::catalog::CatalogStore;
use super::reading::Committed;

/// The most earlier versions that a gateway keeps.
const COPIES_MAX: usize = 4;

/// The earlier versions that were read last, the newest read first.
#[derive(Default)]
pub(super) struct PastCopies(Mutex<VecDeque<Committed>>);

impl CatalogStore {
    /// The catalog of all databases at a timestamp. This takes no read if the catalog has not
    /// changed since, and the read of one key if that version is cached.
    ///
    /// # Errors
    /// `72000` if that version is no longer kept, and any error of a read.
    pub async fn as_of(&self, timestamp: Timestamp) -> Result<Arc<CatalogSnapshot>, SqlError> {
        let current = self.committed();
        if timestamp >= current.changed_at {
            return Ok(current.catalog);
        }
        let txn = Txn::begin(self.kv.clone(), true);
        txn.set_as_of(timestamp)?;
        let txn = txn.statement(StatementInfo::default());
        let stored = txn.get(vec![version_key()]).await?.pop().flatten();
        let version = decode_version(stored.as_deref())?;
        let earlier = {
            let copies = self.past.0.lock();
            let mut known = copies.iter().chain([&current]);
            if let Some(copy) = known.find(|copy| copy.catalog.version() == version) {
                return Ok(copy.catalog.clone());
            }
            let earlier = copies.iter().filter(|copy| copy.read_at <= timestamp);
            earlier.max_by_key(|copy| copy.read_at).cloned().unwrap_or_default()
        };
        let copy = earlier.updated(&txn).await?;
        let mut copies = self.past.0.lock();
        copies.truncate(COPIES_MAX - 1);
        copies.push_front(copy.clone());
        Ok(copy.catalog)
    }
}
