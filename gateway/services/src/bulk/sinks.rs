//! The sinks of a bulk job.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_kvclient::large::loading::{LoadError, Loader};
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::kv::{KvTxn, WriteOp};
use quorate_txn::injected_bugs::Bug;

use super::{Page, Sink};
use crate::jobs;

/// The most bytes of the writes that are too few for a load.
const FEW_BYTES_MAX: usize = 1 << 20;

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
pub(crate) struct OneCommit(Txn);

impl OneCommit {
    pub fn new(kv: &Arc<KvClient>) -> Self {
        // A fixed snapshot holds back the safe point, which the commit must not be below (rule S1).
        Self(Txn::begin_fixed(kv.clone()))
    }
}

#[async_trait]
impl Sink for OneCommit {
    fn add(&mut self, _: &Page, write: WriteOp) -> SqlResult<()> {
        self.0.write(write)
    }

    async fn finish(&mut self) -> SqlResult<()> {
        jobs::phase("writing");
        self.0.commit_writes().await
    }
}

/// Ingests the writes as sorted files, into storage that nobody can read yet (rule I4). A few
/// writes go to an ordinary sink instead.
pub(crate) struct Load<S> {
    ordinary: S,
    /// `None` after the end.
    loader: Option<Loader>,
    /// The writes while there are few, and the transaction that has read them.
    few: Option<Vec<WriteOp>>,
    few_max: usize,
    reader: Option<Arc<Txn>>,
    refused_key: Option<Bytes>,
}

impl<S> Load<S> {
    pub fn new(kv: &Arc<KvClient>, ordinary: S) -> Self {
        Self {
            ordinary,
            loader: Some(Loader::new(kv)),
            few: Some(Vec::new()),
            few_max: kv.large.limits().whole_keys,
            reader: None,
            refused_key: None,
        }
    }

    /// The loader, once the writes are too many for the ordinary sink.
    pub fn loader_of_many(&mut self) -> Option<&mut Loader> {
        self.loader.as_mut().filter(|_| self.few.is_none())
    }
}

#[async_trait]
impl<S: Sink> Sink for Load<S> {
    fn add(&mut self, _: &Page, mut write: WriteOp) -> SqlResult<()> {
        write.must_be_absent &= !Bug::LoadUntested.is_injected();
        let loader =
            self.loader.as_mut().ok_or_else(|| SqlError::internal("the load has ended"))?;
        loader.add(&write)?;
        self.few.take_if(|few| few.len() == self.few_max || loader.bytes() > FEW_BYTES_MAX);
        self.few.iter_mut().for_each(|few| few.push(write.clone()));
        Ok(())
    }

    async fn end_page(&mut self, page: &Page) -> SqlResult<()> {
        self.reader = self.few.is_some().then(|| page.txn.clone());
        Ok(())
    }

    async fn finish(&mut self) -> SqlResult<()> {
        if let Some(loader) = self.loader.take().filter(|_| self.few.is_none()) {
            jobs::phase("writing");
            let merge = async { Ok(loader.finish(|| jobs::step(0)).await) };
            return runtime::in_background(jobs::carried(merge)).await?.map_err(
                |LoadError { error, duplicate }| {
                    self.refused_key = duplicate;
                    error
                },
            );
        }
        if let Some((few, txn)) = self.few.take().zip(self.reader.take()) {
            let page = Page { rows: Vec::new(), absent: Vec::new(), txn };
            for write in few {
                let key = write.key.clone();
                self.ordinary.add(&page, write).inspect_err(|_| self.refused_key = Some(key))?;
            }
        }
        self.ordinary.finish().await
    }

    fn refused_key(&self) -> Option<&Bytes> {
        self.refused_key.as_ref()
    }
}
