//! The commit of a session's transaction, under its catalog and its locks.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_kvclient::Txn;
use quorate_kvclient::commit::Committed;
use quorate_kvclient::snapshot::ReadRight;
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::version_key;
use quorate_planner::error::SqlError;
use quorate_planner::kv::Span;
use quorate_proto::pb;
use quorate_services::schema::pins::{Pin, PinRight};
use quorate_services::schema::reading;
use quorate_txn::keys::next_key;

use crate::Gateway;

/// The locks of a session that its commit relies on (rules W5 and W7).
pub(crate) struct HeldLocks<'a> {
    pub tables: &'a Arc<TableLocks>,
    pub advisory_checks: Vec<pb::ReadCheck>,
    /// The catalog that the commit's schema changes follow, if it has any.
    pub base: Option<&'a reading::Committed>,
}

/// What a commit in parts needs until its verdict, which may outlast a fence.
#[derive(Debug)]
struct LargeCommitRight {
    pin: PinRight,
    tables: Option<Arc<TableLocks>>,
}

impl LargeCommitRight {
    fn check_locks(&self) -> Result<(), SqlError> {
        self.tables.as_ref().map_or(Ok(()), |tables| tables.check())
    }
}

impl ReadRight for LargeCommitRight {
    fn is_valid(&self) -> bool {
        self.pin.is_valid() && self.check_locks().is_ok()
    }

    fn renew(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async { self.pin.renew().await.and_then(|()| self.check_locks()) })
    }
}

impl Gateway {
    /// Commits a transaction that uses the pinned catalog.
    ///
    /// # Errors
    /// `40001`, `23505`, `40003`, `53100`, …; after `40003` the transaction may or may not be
    /// committed.
    pub(crate) async fn commit(
        &self,
        txn: &Txn,
        pin: &Pin,
        locks: Option<HeldLocks<'_>>,
    ) -> Result<Committed, SqlError> {
        let Some(mut intent) = txn.intent() else {
            if let Some(locks) = locks.filter(|locks| locks.tables.has_lease()) {
                Box::pin(locks.tables.check_lease()).await?;
            }
            if txn.row_lock_count() > 0 {
                Box::pin(txn.check_row_locks()).await?;
            }
            return Ok(Committed::Nothing);
        };
        // Nothing has been sent yet, so a failure here is a definite abort.
        self.check_clock()?;
        txn.check_clock()?;
        let has_references = self.catalog.has_references();
        if has_references {
            let has_turn = txn.has_written(&Span::new(version_key(), next_key(&version_key())))?;
            Box::pin(self.schema.thaw_written((txn, pin), has_turn)).await?;
        }
        if self.kv.large.is_large(&intent) {
            let tables = locks.as_ref().map(|locks| locks.tables.clone());
            intent.right = Some(Arc::new(LargeCommitRight { pin: pin.right(), tables }));
        } else if has_references && !intent.checks.is_empty() {
            self.schema.drop_proven_checks(&mut intent, pin);
        }
        if !self.catalog.is_fresh() {
            // The copy has not been refreshed for a while, perhaps only because this node is busy.
            self.catalog.refresh().await?;
        }
        let (start, epoch) = pin.begin_commit()?;
        intent.start = Some(start);
        intent.epoch = Some(epoch);
        intent.hold = Some(pin.hold());
        let base = locks.as_ref().and_then(|locks| locks.base);
        if let Some(HeldLocks { tables, advisory_checks, .. }) = locks {
            // After the start is chosen: a later fence refuses the commit (rule P6).
            tables.check()?;
            tables.guard(&mut intent, base.map(|committed| committed.catalog.version() + 1));
            intent.checks.extend(advisory_checks);
        }
        let anchor = intent.anchor.clone();
        let done = match base {
            Some(base) => Box::pin(self.catalog.commit(base, intent)).await?,
            None => self.kv.clone().commit(intent).await?,
        };
        if done == Committed::InOneRange {
            txn.committed_in_one_range(&anchor).await;
        }
        Ok(done)
    }
}
