//! Records what a session's statements cost: for `SHOW LAST TRANSACTION`, the metrics,
//! `pg_stat_statements` and the log of slow statements.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::commit::Committed;
use quorate_kvclient::costs::Costs;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::sharding::advice::advise;
use quorate_planner::error::SqlError;
use quorate_planner::parse::Statement;
use quorate_planner::rows::statistics::usage::{Figure, TableUsage};
use quorate_planner::syntax::fingerprint::without_values;
use quorate_proto::{NodeId, pb};

use super::client::Client;
use super::settings::SessionSettings;
use super::timeline::Timeline;
use crate::Gateway;

/// The most statements of a transaction that its commit is counted for.
const WRITERS_MAX: usize = 16;
/// The largest transaction that is examined for advice.
const ADVISED_BYTES_MAX: usize = 64 << 10;

/// The measurements of one session.
pub(crate) struct Recorder {
    gateway: Arc<Gateway>,
    /// The open transaction, or the one that ended last.
    current: Timeline,
    /// The transaction before the current one.
    previous: Timeline,
    /// The text and fingerprint of the statement being measured.
    running: Option<(Arc<str>, Arc<str>)>,
    /// When that statement began.
    began: Duration,
    /// The transaction's costs at that time; after its end, its own.
    costs: Costs,
    /// The retries that the next execution of this fingerprint, or else any, stands for.
    retried: (Option<Arc<str>>, u64),
    /// The statement that has written last in the transaction, and its duration.
    last_writer: Option<(u64, Duration)>,
    /// The last writer of a transaction whose commit has just failed.
    uncommitted: Option<u64>,
    /// The keys of that statement are wanted for `SHOW HOT RANGES`.
    is_sampled: bool,
    /// The ids of the first statements that have written in the transaction.
    writers: Vec<u64>,
    /// The size of its writes after the last statement.
    written_bytes: usize,
    /// The figures of the database, unless the session stands in for one of another node.
    pub(super) database: Option<Arc<TableUsage>>,
    /// Whether a transaction has begun whose end has not been counted.
    is_open: bool,
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.count_end(Figure::Rollbacks);
    }
}

impl Recorder {
    pub(super) fn new(gateway: Arc<Gateway>) -> Self {
        let (current, previous, writers) = Default::default();
        Self {
            gateway,
            current,
            previous,
            running: None,
            began: Duration::ZERO,
            costs: Costs::default(),
            retried: (None, 0),
            last_writer: None,
            uncommitted: None,
            is_sampled: false,
            writers,
            written_bytes: 0,
            database: None,
            is_open: false,
        }
    }

    /// Counts the end of the open transaction for `pg_stat_database`.
    fn count_end(&mut self, figure: Figure) {
        if let (true, Some(database)) = (std::mem::take(&mut self.is_open), &self.database) {
            database.add(figure, 1);
        }
    }

    /// Monotonic time.
    pub(crate) fn now(&self) -> Duration {
        self.gateway.kv().clock().monotonic()
    }

    /// Starts a new timeline, unless the transaction is a retry of the current one.
    pub(super) fn begin_transaction(&mut self, is_retry: bool) {
        self.begin_transaction_at((!is_retry).then(|| self.now()));
    }

    fn begin_transaction_at(&mut self, began: Option<Duration>) {
        self.writers.clear();
        self.last_writer = None;
        self.written_bytes = 0;
        if let Some(began) = began {
            // A transaction that has failed is counted now.
            self.count_end(Figure::Rollbacks);
            std::mem::swap(&mut self.previous, &mut self.current);
            self.current.restart(began);
        }
        self.is_open = true;
    }

    /// Forgets the timelines, whose statements have the client's values.
    pub(super) fn forget_transactions(&mut self) {
        self.current = Timeline::default();
        self.previous = Timeline::default();
    }

    /// The timeline of the last transaction that has ended.
    pub(super) fn last_transaction(&self, is_idle: bool) -> &Timeline {
        if is_idle { &self.current } else { &self.previous }
    }

    /// Records the start of a plan's execution.
    pub(super) fn begin_statement(&mut self, statement: &Statement, txn: &Txn, wants_keys: bool) {
        self.begin_statement_at(self.now(), statement, txn.costs());
        if self.is_sampled || wants_keys {
            txn.sample().begin();
        }
    }

    fn begin_statement_at(&mut self, began: Duration, statement: &Statement, costs: Costs) {
        (self.began, self.uncommitted) = (began, None);
        self.costs = costs;
        self.current.statement(began, &statement.text, costs);
        self.running = Some((statement.text.clone(), statement.fingerprint.clone()));
        self.is_sampled = self.gateway.cancels.statements.samples.is_due();
    }

    /// Records a query by key that had no transaction, with its number of rows and its key.
    pub(super) fn key_query(
        &mut self,
        (client, settings): (&Client, &SessionSettings),
        (began, statement): (Duration, &Statement),
        (rows, (keys, rows_read)): (usize, (&[Bytes], usize)),
    ) {
        self.begin_transaction_at(Some(began));
        self.begin_statement_at(began, statement, Costs::default());
        let now = self.now();
        let costs =
            Costs { ranges: 1, rpc_rounds: 1, rows_read: rows_read as u64, ..Costs::default() };
        self.current.ended(now, costs);
        self.measure(client, settings, (now.saturating_sub(began), rows), (0, keys));
        self.current.commit((now, costs), (now, costs), Ok(Committed::Nothing));
        self.running = None;
        self.count_end(Figure::Commits);
    }

    /// Records the start of a `COPY FROM`, which `pg_stat_statements` does not count.
    pub(super) fn begin_copy(&mut self, statement: &Statement, txn: &Txn) {
        self.current.statement(self.now(), &statement.text, txn.costs());
    }

    /// Records that the client fetches more rows of a suspended statement.
    pub(crate) fn resume_statement(&mut self) {
        self.current.resumed();
    }

    /// Closes the last statement in the timeline. Returns its duration if it was still running.
    pub(super) fn end_statement(&mut self, txn: &Txn) -> Option<Duration> {
        let costs = txn.costs();
        let took = self.current.ended(self.now(), costs)?;
        self.costs = costs.since(&self.costs);
        Some(took)
    }

    /// Counts the locks and the retries of an execution that has ended.
    fn note_waits(&mut self, id: u64, fingerprint: &str) {
        let is_retried =
            self.retried.1 > 0 && self.retried.0.as_deref().is_none_or(|of| of == fingerprint);
        let retries = if is_retried { std::mem::take(&mut self.retried).1 } else { 0 };
        let Costs { locking, begun_again, .. } = std::mem::take(&mut self.costs);
        self.gateway.cancels.statements.note_waits(id, locking, retries + begun_again);
    }

    /// Counts a retry for the statement or the commit that has failed.
    fn note_retry(&mut self) {
        match self.uncommitted {
            Some(id) => self.gateway.cancels.statements.note_waits(id, Duration::ZERO, 1),
            None => self.retried = (self.running.clone().map(|(_, of)| of), self.retried.1 + 1),
        }
    }

    /// Reports the duration of the last statement, the rows it returned or changed, the size of the
    /// transaction's writes, and the statement's keys.
    pub(super) fn measure(
        &mut self,
        client: &Client,
        settings: &SessionSettings,
        (took, rows): (Duration, usize),
        (written_bytes, keys): (usize, &[Bytes]),
    ) {
        if client.is_internal {
            return;
        }
        self.gateway.metrics.statements.observe(took.as_secs_f64());
        let Some((text, fingerprint)) = self.running.take() else { return };
        let (user, database) = (client.user.as_str(), client.database.as_str());
        let statements = &self.gateway.cancels.statements;
        let search_path = || settings.builtin("search_path").into_owned();
        let id = statements.note((user, database), (&text, &fingerprint), search_path, took, rows);
        if self.is_sampled && !keys.is_empty() {
            statements.samples.add(self.now(), id, keys);
        }
        self.note_waits(id, &fingerprint);
        let before = std::mem::replace(&mut self.written_bytes, written_bytes);
        let is_new = self.writers.len() < WRITERS_MAX && !self.writers.contains(&id);
        if self.written_bytes != before {
            self.last_writer = Some((id, took));
        }
        if self.written_bytes != before && is_new {
            self.writers.push(id);
        }
        if settings.cached().log_after.is_some_and(|limit| took >= limit) {
            let took_ms = took.as_millis();
            tracing::warn!(took_ms, rows, user, database, text = without_values(&text), "slow");
        }
    }

    /// Counts an error, and adds it to the timeline if a transaction is open.
    pub(super) fn fail_statement(
        &mut self,
        (client, settings): (&Client, &SessionSettings),
        error: &SqlError,
        txn: Option<&Txn>,
    ) {
        self.gateway.metrics.failed(error.sqlstate);
        let statements = &self.gateway.cancels.statements;
        if let Some((text, fingerprint)) = self.running.take() {
            let session = (&*client.user, &*client.database);
            let took = self.now().saturating_sub(self.began);
            let search_path = || settings.builtin("search_path").into_owned();
            let texts = (&text, &*fingerprint);
            let id = statements.note_failure(session, texts, search_path, took, error.sqlstate);
            self.costs = txn.map(|txn| txn.costs().since(&self.costs)).unwrap_or_default();
            self.note_waits(id, &fingerprint);
        } else if let Some(id) = self.uncommitted.take() {
            statements.note_failed_commit(id, error.sqlstate);
        }
        if let Some(txn) = txn {
            self.current.failed(self.now(), error.to_string(), txn.costs());
        }
    }

    /// Records the outcome of a commit. `before` holds the time and the costs at its start.
    pub(super) fn commit(
        &mut self,
        before: (Duration, Costs),
        txn: &Txn,
        done: &Result<Committed, SqlError>,
    ) {
        let after = (self.now(), txn.costs());
        self.current.commit(before, after, done.clone().map_err(|error| error.to_string()));
        self.uncommitted = self.last_writer.map(|(id, _)| id).filter(|_| done.is_err());
        if let Some((id, took)) = self.last_writer.take() {
            let statements = &self.gateway.cancels.statements;
            statements.note_commit(id, took, after.0.saturating_sub(before.0));
            statements.note_waits(id, after.1.since(&before.1).locking, 0);
        }
        if done.is_ok() {
            self.running = None;
            self.count_end(Figure::Commits);
        }
        if done.as_ref().is_ok_and(|done| *done != Committed::Nothing) {
            self.gateway.metrics.commits.observe(after.0.saturating_sub(before.0).as_secs_f64());
        }
    }

    /// Records a commit in several ranges for `pg_shard_advice`.
    pub(super) fn committed_in_ranges(&self, txn: &Txn, catalog: &CatalogSnapshot) {
        self.gateway.cancels.statements.note_commit_in_ranges(&self.writers, || {
            let is_small = txn.written_bytes() <= ADVISED_BYTES_MAX;
            let writes = is_small.then(|| txn.intent())??.writes;
            let writes = writes
                .iter()
                .map(|write| (&write.key[..], (!write.delete).then_some(&write.value[..])));
            Some(advise(catalog, &Vec::from_iter(writes)))
        });
    }

    /// Records a statement that another node has run, which has counted it for the whole cluster.
    pub(super) fn forwarded(
        &mut self,
        (client, settings): (&Client, &SessionSettings),
        (began, statement): (Duration, &Statement),
        node: NodeId,
        response: &pb::StatementResponse,
    ) {
        std::mem::swap(&mut self.previous, &mut self.current);
        self.count_end(Figure::Rollbacks);
        self.is_open = true;
        self.count_end(if response.error.is_some() { Figure::Rollbacks } else { Figure::Commits });
        self.current.restart(began);
        self.current.statement(began, &statement.text, Costs::default());
        let (now, rows_read) = (self.now(), response.costs.map_or(0, |costs| costs.rows_read));
        let costs = Costs { rpc_rounds: 1, rows_read, ..Costs::default() };
        if let Some(error) = &response.error {
            self.running = Some((statement.text.clone(), statement.fingerprint.clone()));
            self.began = began;
            return self.current.failed(
                now,
                format!("{} (at node {})", error.message, node.0),
                costs,
            );
        }
        self.current.forwarded(now, node, costs);
        if !client.is_internal {
            let (statements, took) = (&self.gateway.cancels.statements, now.saturating_sub(began));
            let (session, rows) =
                ((client.user.as_str(), client.database.as_str()), response.row_count());
            let search_path = || settings.builtin("search_path").into_owned();
            let texts = (&statement.text, &*statement.fingerprint);
            statements.was_forwarded(
                statements.note(session, texts, search_path, took, rows),
                took,
                rows,
            );
        }
    }

    /// Records that another node has run the current statement of a block.
    pub(super) fn runs_on(&mut self, node: NodeId) {
        self.current.runs_on(node);
    }

    /// Records a `ROLLBACK`.
    pub(super) fn rollback(&mut self) {
        self.running = None;
        self.count_end(Figure::Rollbacks);
        self.current.rolled_back(self.now());
    }

    /// Records the retry of a transaction block.
    pub(crate) fn count_replay(&mut self) {
        self.current.run_again(self.now(), "the block");
        self.note_retry();
        self.gateway.kv().commits.replayed.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the retry of a statement.
    pub(crate) fn count_repeated(&mut self) {
        self.current.run_again(self.now(), "the statement");
        self.note_retry();
        self.gateway.kv().commits.repeated.fetch_add(1, Ordering::Relaxed);
    }
}
