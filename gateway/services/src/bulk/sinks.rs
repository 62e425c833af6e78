//! The sinks of a bulk job.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{KvTxn, WriteOp};
use quorate_proto::Feature;
use quorate_txn::injected_bugs::Bug;

use super::{Page, Sink};
use crate::cluster::Cluster;
use crate::jobs;

/// Adds the writes to the transaction that has read their page, which its owner commits.
pub(crate) struct IntoReader;

impl Sink for IntoReader {
    fn add(&mut self, page: &Page, write: WriteOp) -> SqlResult<()> {
        page.txn.write(write)
    }
}

/// Commits the writes of each page in the transaction that has read it.
pub(crate) struct CommitEachPage;

#[async_trait]
impl Sink for CommitEachPage {
    fn add(&mut self, page: &Page, write: WriteOp) -> SqlResult<()> {
        page.txn.write(write)
    }

    async fn end_page(&mut self, page: &Page) -> SqlResult<()> {
        page.txn.commit_writes().await?;
        page.txn.end();
        Ok(())
    }
}

/// Commits all writes at the end, in a transaction of their own.
pub(crate) struct OneCommit<'a> {
    txn: Txn,
    cluster: &'a Cluster,
    pages: usize,
}

impl<'a> OneCommit<'a> {
    pub fn new(kv: &Arc<KvClient>, cluster: &'a Cluster) -> Self {
        // A fixed snapshot holds back the safe point, which the commit must not be below (rule S1).
        Self { txn: Txn::begin_fixed(kv.clone()), cluster, pages: 0 }
    }
}

#[async_trait]
impl Sink for OneCommit<'_> {
    fn add(&mut self, _: &Page, mut write: WriteOp) -> SqlResult<()> {
        write.must_be_absent &= !Bug::LoadUntested.is_injected();
        self.txn.write(write)
    }

    async fn end_page(&mut self, _: &Page) -> SqlResult<()> {
        self.pages += 1;
        if self.pages > 1 { self.cluster.require(Feature::Parts).await } else { Ok(()) }
    }

    async fn finish(&mut self) -> SqlResult<()> {
        jobs::phase("writing");
        self.txn.commit_writes().await
    }
}
