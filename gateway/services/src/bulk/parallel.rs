//! Reads all ranges of a large table at once, on several threads.

use std::sync::Arc;

use futures::future::try_join_all;
use quorate_kvclient::changes::Past;
use quorate_kvclient::large::loading::Loader;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{KvTxn as _, ScanProgram, ScanRequest, Span, Unread};
use quorate_planner::program::narrowing;
use quorate_proto::Timestamp;
use tokio::sync::Mutex;

use super::{Page, Transformation};
use crate::jobs;

/// The most rows of a page.
const PAGE_ROWS: u64 = 8_192;

/// What is left of each range's share of some spans. One thread at a time reads a page of it.
struct Shares(Vec<Mutex<Option<Span>>>);

impl Shares {
    async fn of(kv: &KvClient, mut spans: Unread) -> SqlResult<Arc<Self>> {
        let mut shares = Vec::new();
        while let Some(span) = spans.pop() {
            shares.extend(kv.shares_of(span, false, usize::MAX).await?.0);
        }
        Ok(Arc::new(Self(shares.into_iter().map(|share| Mutex::new(Some(share))).collect())))
    }

    /// All shares, beginning with those of one of several threads.
    fn starting_at(
        &self,
        thread: usize,
        threads: usize,
    ) -> impl Iterator<Item = &Mutex<Option<Span>>> {
        let (earlier, later) = self.0.split_at(self.0.len() * thread / threads);
        later.iter().chain(earlier)
    }
}

/// The rows of a table, on their way into new storage.
#[derive(Clone)]
pub(crate) struct Fill {
    pub kv: Arc<KvClient>,
    /// The reader of all pages. Without one, the rows have no writers and each page has its own.
    pub snapshot: Option<Arc<Txn>>,
    /// Drops the columns that are not needed, beside the data.
    pub narrowing: Option<Arc<ScanProgram>>,
    pub transformation: Arc<dyn Transformation + Send>,
    pub threads: usize,
}

impl Fill {
    /// Adds the writes for the rows of some spans to a load.
    pub async fn add_to(&self, loader: &mut Loader, spans: Unread) -> SqlResult<()> {
        let shares = Shares::of(&self.kv, spans).await?;
        let start = |thread| {
            runtime::in_background(jobs::carried(self.clone().sort(shares.clone(), thread)))
        };
        let sorted = jobs::unless_canceled(try_join_all((0..self.threads).map(start))).await?;
        sorted.into_iter().try_for_each(|share| loader.absorb(share))
    }

    /// The work of one thread.
    async fn sort(self, shares: Arc<Shares>, thread: usize) -> SqlResult<Loader> {
        let mut loader = Loader::one_of(&self.kv, self.threads);
        for share in shares.starting_at(thread, self.threads) {
            while let Some(page) = self.next_page(share).await? {
                for write in self.transformation.writes(&page).await? {
                    loader.add(&write)?;
                }
                jobs::step(page.rows.len()).await?;
                // A local range answers without a wait, and the work may have been dropped.
                tokio::task::yield_now().await;
            }
        }
        loader.spill()?;
        Ok(loader)
    }

    async fn next_page(&self, share: &Mutex<Option<Span>>) -> SqlResult<Option<Page>> {
        let mut left = share.lock().await;
        let Some(span) = left.take() else { return Ok(None) };
        let newest = || Arc::new(Txn::begin(self.kv.clone(), true));
        let txn = self.snapshot.clone().unwrap_or_else(newest);
        let rows_max = Some(PAGE_ROWS);
        let program = self.narrowing.clone();
        let page = txn.scan(ScanRequest { span, reverse: false, rows_max, program }).await?;
        *left = page.resume;
        drop(left);
        let rows = page.output.as_ref().map_or(page.rows, narrowing::rows_in);
        Ok(Some(Page { rows, absent: Vec::new(), txn }))
    }
}

/// What remains of some spans without the beginning of each range that has not changed after a
/// timestamp.
pub(crate) async fn without_unchanged(
    kv: &Arc<KvClient>,
    spans: Unread,
    after: Timestamp,
) -> SqlResult<Unread> {
    let shares = Shares::of(kv, spans).await?;
    let threads = runtime::bulk_threads().min(shares.0.len());
    let past = Past { changes_after: after, history_after: Timestamp::ZERO };
    let start = |thread| {
        let kv = kv.clone();
        let shares = shares.clone();
        runtime::in_background(jobs::carried(async move {
            for share in shares.0.iter().skip(thread).step_by(threads) {
                let mut left = share.lock().await;
                while let Some(span) = left.clone() {
                    let page = Txn::begin(kv.clone(), true).changes(span, past).await?;
                    if page.whole || !page.rows.is_empty() || !page.deleted.is_empty() {
                        break;
                    }
                    *left = page.resume.filter(|rest| !rest.is_empty());
                    jobs::step(0).await?;
                    tokio::task::yield_now().await;
                }
            }
            Ok(())
        }))
    };
    jobs::unless_canceled(try_join_all((0..threads).map(start))).await?;
    let mut left = Vec::new();
    for share in &shares.0 {
        left.extend(share.lock().await.take());
    }
    Ok(Unread::new(left))
}
