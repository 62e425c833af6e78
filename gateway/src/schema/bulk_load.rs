//! Loads more rows into a table than one transaction can hold.
//!
//! The rows are committed in parts to storage that is not visible yet. Either a transaction block
//! created that storage, and its commit publishes it; or the table gets new storage, its existing
//! rows are copied there first, and a schema change publishes it. Until then other transactions
//! cannot write to the table, and read its old contents.

use std::sync::{Arc, Weak};

use quorate_kvclient::internal::delete_all;
use quorate_kvclient::runtime;
use quorate_planner::catalog::after::finished;
use quorate_planner::catalog::{CatalogSnapshot, DdlOp, ObjectId, Work};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::Span;

use super::builds::BuildGuard;
use super::changer::SchemaChanger;
use super::holds::Releases;
use crate::config::ANNOUNCE_TIMEOUT;

/// A load into new storage. If it is dropped unfinished, the table stays unchanged.
pub struct Load {
    changer: Arc<SchemaChanger>,
    table: ObjectId,
    /// The catalog as it will be after the load.
    pub done: Arc<CatalogSnapshot>,
    releases: Arc<Releases>,
    is_complete: bool,
    _building: BuildGuard,
}

impl Drop for Load {
    fn drop(&mut self) {
        if !self.is_complete {
            self.releases.spawn(&self.changer, Work::Table(self.table));
        }
    }
}

impl Load {
    /// Publishes the new storage. Returns a warning if some nodes do not know it yet.
    ///
    /// # Errors
    /// `40003` if it is not known whether the change was committed.
    pub async fn finish(mut self) -> Result<Option<SqlError>, SqlError> {
        let done = self.changer.commit_change(&DdlOp::Finish(Work::Table(self.table))).await?;
        self.is_complete = true;
        Ok(self.changer.announce(Some(done.version), done.garbage, ANNOUNCE_TIMEOUT).await)
    }
}

/// Storage that a transaction block has created and filled. It is emptied if this is dropped before
/// the commit.
pub struct Filled {
    changer: Weak<SchemaChanger>,
    span: Span,
    is_kept: bool,
}

impl Filled {
    /// Keeps the rows, because the block has committed or may have.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }
}

impl Drop for Filled {
    fn drop(&mut self) {
        let Some(changer) = self.changer.upgrade().filter(|_| !self.is_kept) else { return };
        let span = self.span.clone();
        runtime::spawn(async move {
            if let Err(error) = delete_all(&changer.kv, span).await {
                tracing::debug!(%error, "rows of a block that was rolled back stay");
            }
        });
    }
}

impl SchemaChanger {
    /// Gives a table new storage and copies its rows there.
    ///
    /// # Errors
    /// `55006` while another session alters the table.
    pub async fn begin_load(
        self: &Arc<Self>,
        table: ObjectId,
        releases: &Arc<Releases>,
    ) -> Result<Load, SqlError> {
        let op = DdlOp::Load(table);
        self.cluster.check_format(op.format()).await?;
        let _building = self.builds.begin(table);
        let change = self.commit_change(&op).await?;
        let mut load = Load {
            changer: self.clone(),
            table,
            done: self.catalog.current().around(table),
            releases: releases.clone(),
            is_complete: false,
            _building,
        };
        self.barrier.wait_for_all(change.version).await?;
        let work = Work::Table(table);
        self.backfiller.run(work, None).await?;
        let now = self.kv.clock().now();
        load.done = Arc::new(finished(&self.catalog.current().around(table), work, now)?);
        Ok(load)
    }

    /// Registers a span that a block fills outside its transaction.
    pub fn filled(self: &Arc<Self>, span: Span) -> Filled {
        Filled { changer: Arc::downgrade(self), span, is_kept: false }
    }
}

/// Whether an error leaves the outcome of a commit unknown.
pub fn is_unknown(error: &SqlError) -> bool {
    error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN
}
