//! More rows for a table than a transaction can have.
//!
//! They are committed in parts to storage that nobody else knows yet. Either a transaction block
//! has made that storage, and its commit makes it known; or the table gets new storage for this,
//! into which its rows are copied first, and a change of the schema makes it known. Until then
//! others do not write to the table, and read what it was.

use std::sync::{Arc, Weak};

use quorate_planner::catalog::after::finished;
use quorate_planner::catalog::{CatalogSnapshot, DdlOp, TableId, Work};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::Span;

use super::builds::BuildGuard;
use super::changer::SchemaChanger;
use super::in_block::Releases;
use crate::config::ANNOUNCE_TIMEOUT;
use crate::kvclient::internal::delete_all;
use crate::runtime;

/// A table that gets rows in new storage. Dropped before its end, the table stays what it was.
pub struct Load {
    changer: Arc<SchemaChanger>,
    table: TableId,
    /// The catalog when it is complete.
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
    /// All rows are there.
    ///
    /// # Errors
    /// `40003` if it is not known whether the change was committed.
    pub async fn finish(mut self) -> Result<Option<SqlError>, SqlError> {
        let done = self.changer.commit_change(&DdlOp::Finish(Work::Table(self.table))).await?;
        self.is_complete = true;
        Ok(self.changer.announce(Some(done.version), done.garbage, ANNOUNCE_TIMEOUT).await)
    }
}

/// Storage that a transaction block has made and filled. Dropped before the commit, it is emptied.
pub struct Filled {
    changer: Weak<SchemaChanger>,
    span: Span,
    is_kept: bool,
}

impl Filled {
    /// The block has committed, or may have.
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
    /// Gives a table new storage with its rows.
    ///
    /// # Errors
    /// `55006` while others alter it.
    pub async fn begin_load(
        self: &Arc<Self>,
        table: TableId,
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

    /// A block goes on to write to a span by itself.
    pub fn filled(self: &Arc<Self>, span: Span) -> Filled {
        Filled { changer: Arc::downgrade(self), span, is_kept: false }
    }
}

/// Whether an error leaves it open if a transaction has committed.
pub fn is_unknown(error: &SqlError) -> bool {
    error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN
}
