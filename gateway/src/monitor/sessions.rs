//! The sessions of all nodes and their locks, for `pg_stat_activity`, `pg_locks` and the functions
//! that take a process id. The leaders know the locks, and the gateways the sessions; an owner's
//! `session` joins the two.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use quorate_kvclient::advisory_keys::{Subject, database_of, subject_of};
use quorate_kvclient::prepared::Prepared;
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::catalog::databases::MAIN;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::TableMode;
use quorate_planner::row::table_spans::table_spans;
use quorate_planner::rows::statistics::usage::Usage;
use quorate_planner::session::activity::{
    ActivityAccess, ActivityRow, IndexProgress, StatementRow,
};
use quorate_planner::session::coverage::{Coverage, Listing};
use quorate_planner::session::locks::{Holder, LockRow, Locked};
use quorate_planner::session::prepared::PreparedRow;
use quorate_proto::NodeId;
use quorate_proto::pb::sessions_request::Signal;
use quorate_proto::pb::{self, LockMode, node_request, node_response};
use quorate_services::cluster::Cluster;
use quorate_services::cluster::roll_call::{Excuse, RollCall};
use quorate_services::jobs::Jobs;
use quorate_services::schema::catalog::CatalogStore;
use quorate_txn::keys::{advisory_lock, table_and_index};

use super::cancel::{CancelRegistry, is_pid_of};
use super::locks::{Detail, list_locks};
use super::neighbours::{Neighbours, second_of};
use super::rates::Rates;
use crate::config::{SESSION_LIST_PATIENCE, SESSION_LIST_TIMEOUT};

/// The most bytes of a statement that are sent to another node.
const TEXT_BYTES_MAX: usize = 1_024;
/// Scrapes of the metrics list the prepared transactions at most once in this time.
const PREPARED_LIST_INTERVAL: Duration = Duration::from_secs(5);
const STATES: [&str; 4] =
    ["active", "idle", "idle in transaction", "idle in transaction (aborted)"];

fn to_pb(row: ActivityRow) -> pb::ClientSession {
    pb::ClientSession {
        pid: row.pid,
        database: row.database,
        user: row.user,
        application: row.application,
        address: row.address.map(|address| address.to_string()).unwrap_or_default(),
        begun: row.begun,
        transaction: row.transaction,
        statement: row.statement,
        changed: row.changed,
        state: row.state.to_owned(),
        text: row.text[..row.text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned(),
        lock_session: row.lock_session,
    }
}

fn from_pb(session: pb::ClientSession) -> ActivityRow {
    ActivityRow {
        pid: session.pid,
        database: session.database,
        user: session.user,
        role: None,
        application: session.application,
        address: session.address.parse().ok(),
        begun: session.begun,
        transaction: session.transaction,
        statement: session.statement,
        changed: session.changed,
        state: STATES.into_iter().find(|state| *state == session.state).unwrap_or_default(),
        text: session.text.into(),
        copy: None,
        lock_session: session.lock_session,
        awaited_lock: None,
    }
}

/// A lock in PostgreSQL's terms. Held rows count as the lock that their statement would hold on the
/// table there.
fn shown(catalog: &CatalogSnapshot, lock: &pb::RowLock) -> Option<(Locked, &'static str)> {
    if let Some(key) = advisory_lock(&lock.key) {
        return Some(match (subject_of(key)?, lock.mode()) {
            (Subject::Table(id), _) => {
                let mode = TableMode::of_number(lock.table_mode)
                    .unwrap_or(TableMode::ShareUpdateExclusive);
                let is_relation =
                    catalog.table_by_id(id).is_some() || catalog.view_by_id(id).is_some();
                (if is_relation { Locked::Relation(id) } else { Locked::Object(id) }, mode.name())
            }
            (Subject::Advisory(key), LockMode::Update) => (Locked::Advisory(key), "ExclusiveLock"),
            (Subject::Advisory(key), _) => (Locked::Advisory(key), "ShareLock"),
        });
    }
    let table = catalog.table_of_storage(ObjectId(table_and_index(&lock.key)?.0))?.id;
    Some(match (lock.granted, lock.mode()) {
        (true, LockMode::KeyShare | LockMode::Share) => (Locked::Relation(table), "RowShareLock"),
        (true, _) => (Locked::Relation(table), "RowExclusiveLock"),
        (false, LockMode::KeyShare) => (Locked::Tuple(table), "AccessShareLock"),
        (false, LockMode::Share) => (Locked::Tuple(table), "RowShareLock"),
        (false, LockMode::NoKeyUpdate) => (Locked::Tuple(table), "ExclusiveLock"),
        (false, LockMode::Update) => (Locked::Tuple(table), "AccessExclusiveLock"),
    })
}

fn session_of(lock: &pb::RowLock) -> u64 {
    lock.owner.as_ref().map_or(0, |owner| owner.session)
}

fn patience(coverage: Coverage) -> Duration {
    match coverage {
        Coverage::Whole => SESSION_LIST_PATIENCE,
        Coverage::Answering => SESSION_LIST_TIMEOUT,
    }
}

/// The sessions of the cluster.
pub struct ClusterSessions {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    registry: Arc<CancelRegistry>,
    jobs: Arc<Jobs>,
    usage: Arc<Usage>,
    cluster: Arc<Cluster>,
    pub(super) rates: Rates,
    neighbours: Neighbours,
    /// The prepared transactions of the last scrape that has listed them, and its time.
    scraped: Mutex<Option<(Duration, Vec<Prepared>)>>,
}

impl fmt::Debug for ClusterSessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSessions")
    }
}

impl ClusterSessions {
    pub(crate) fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        registry: &Arc<CancelRegistry>,
        jobs: &Arc<Jobs>,
        usage: &Arc<Usage>,
        cluster: &Arc<Cluster>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            registry: registry.clone(),
            jobs: jobs.clone(),
            usage: usage.clone(),
            cluster: cluster.clone(),
            rates: Rates::default(),
            neighbours: Neighbours::default(),
            scraped: Mutex::default(),
        })
    }

    /// Answers another node's request.
    pub fn answer(&self, request: &pb::SessionsRequest) -> pb::SessionsResponse {
        let tables = if request.table_usage { self.usage.all() } else { Vec::new() };
        let table = |(id, figures): (ObjectId, _)| pb::TableUsage { table_id: id.0, figures };
        let mut answer = pb::SessionsResponse {
            node_id: self.cluster.connector().this_node().map_or(0, |node| node.0),
            tables: tables.into_iter().map(table).collect(),
            samples: if request.samples { self.samples_here() } else { Vec::new() },
            ..Default::default()
        };
        match *request {
            pb::SessionsRequest { pid: Some(pid), cancel_secret: Some(secret), .. } => {
                self.registry.cancel(pid, secret);
            }
            pb::SessionsRequest { statements: true, .. } => {
                answer.statements = self.registry.statements.costliest()
            }
            pb::SessionsRequest { example_of: id @ 1.., .. } => {
                answer.statements = self.registry.statements.examples(id)
            }
            pb::SessionsRequest { history_after: Some(second), .. } => {
                (answer.rates, answer.events) = (self.rates.all(), self.cluster.events.all());
                answer.rates.retain(|rates| rates.second > second);
                answer.events.retain(|event| second_of(event) >= second);
            }
            pb::SessionsRequest { rates: true, .. } => {
                (answer.rates, answer.of_neighbours) =
                    (self.rates.all(), self.neighbours.answers(request));
            }
            pb::SessionsRequest { events: true, .. } => {
                (answer.events, answer.of_neighbours) =
                    (self.cluster.events.all(), self.neighbours.answers(request));
            }
            pb::SessionsRequest { table_spans: true, .. } => {
                answer.table_spans = table_spans(&self.catalog.current());
            }
            _ => answer.sessions = self.ask_here(request).into_iter().map(to_pb).collect(),
        }
        answer
    }

    /// Passes a client's cancel request to the node of its session, which checks the secret.
    pub(crate) async fn cancel(&self, pid: i32, secret: i32) {
        let request = pb::SessionsRequest {
            pid: Some(pid),
            cancel_secret: Some(secret),
            ..Default::default()
        };
        self.answer(&request);
        self.ask_others(request).await;
    }

    /// The answers of all nodes that answer in time.
    pub(crate) async fn ask_all(&self, request: pb::SessionsRequest) -> Vec<pb::SessionsResponse> {
        let mut answers = self.ask_others(request).await;
        answers.push(self.answer(&request));
        answers
    }

    /// Like `ask_all` for rates or events, with the copies that nodes keep for each other.
    pub(crate) async fn histories(
        &self,
        request: pb::SessionsRequest,
    ) -> Vec<pb::SessionsResponse> {
        let mut answers = self.ask_all(request).await;
        let copies =
            answers.iter_mut().flat_map(|answer| std::mem::take(&mut answer.of_neighbours));
        let copies = Vec::from_iter(copies);
        answers.into_iter().chain(copies).collect()
    }

    /// Fetches the new rates and events of the nodes whose history this one keeps.
    pub(super) async fn copy_neighbours(&self, second: u64) {
        let connector = self.cluster.connector();
        let Some(here) = connector.this_node() else { return };
        let copy = async |(node, after)| {
            let request = pb::SessionsRequest { history_after: Some(after), ..Default::default() };
            self.neighbours.add(Vec::from_iter(self.ask_node(node, request).await), second);
        };
        join_all(self.neighbours.wanted(connector.nodes(), here).into_iter().map(copy)).await;
    }

    async fn ask_node(
        &self,
        node: NodeId,
        request: pb::SessionsRequest,
    ) -> Option<pb::SessionsResponse> {
        let body = node_request::Body::Sessions(request);
        let call = self.kv.sender().ask_unless_down(node, body, SESSION_LIST_TIMEOUT);
        match runtime::within(SESSION_LIST_TIMEOUT, call).await?? {
            node_response::Body::Sessions(answer) => Some(answer),
            _ => None,
        }
    }

    fn samples_here(&self) -> Vec<pb::StatementSample> {
        let statements = &self.registry.statements;
        let samples = statements.samples.recent(self.kv.clock().monotonic()).into_iter();
        let with_text = samples.filter_map(|sample| {
            let text = statements.text_of(sample.statement)?;
            let text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
            Some(pb::StatementSample { text, keys: sample.keys })
        });
        with_text.collect()
    }

    /// The sampled statements of all nodes.
    pub async fn samples(&self) -> Vec<pb::StatementSample> {
        let request = pb::SessionsRequest { samples: true, ..Default::default() };
        let others = self.ask_others(request).await.into_iter().flat_map(|answer| answer.samples);
        others.chain(self.samples_here()).collect()
    }

    fn ask_here(&self, request: &pb::SessionsRequest) -> Vec<ActivityRow> {
        let mut all = self.registry.activities();
        all.retain(|(pid, _)| request.pid.is_none_or(|wanted| wanted == *pid));
        if let Some(pid) = request.pid.filter(|_| request.signal() != Signal::None) {
            self.registry.interrupt(pid, request.signal() == Signal::Terminate);
        }
        // The name decides who may see and signal a session, and may have passed to another role.
        let catalog = self.catalog.current();
        let renamed = |mut row: ActivityRow| {
            if let Some(id) = row.role {
                let role = catalog.access().role(id);
                row.user = role.map(|role| role.name.clone()).unwrap_or_default();
            }
            row
        };
        all.into_iter().map(|(pid, activity)| renamed(activity.row(pid))).collect()
    }

    /// The sessions that a request names on all nodes, by process id.
    async fn ask(&self, request: pb::SessionsRequest, patience: Duration) -> Listing<ActivityRow> {
        let to = |node| (node, node_request::Body::Sessions(request));
        let requests = self.others_for(&request).into_iter().map(to).collect();
        // Only a signal names a session, and one that has missed it may still commit.
        let excuse = if request.pid.is_some() { Excuse::Fenced } else { Excuse::Down };
        let call = RollCall::take(&self.kv, requests, excuse, patience).await;
        let mut all = Listing { rows: self.ask_here(&request), gap: call.gap() };
        for answer in call.answers {
            if let node_response::Body::Sessions(answer) = answer {
                all.rows.extend(answer.sessions.into_iter().map(from_pb));
            }
        }
        all.rows.sort_by_key(|row| row.pid);
        all
    }

    /// Sends a session a signal, and returns it if it exists.
    async fn signal(&self, pid: i32, signal: Signal) -> SqlResult<Option<ActivityRow>> {
        let request =
            pb::SessionsRequest { pid: Some(pid), signal: signal.into(), ..Default::default() };
        let Listing { mut rows, gap } = self.ask(request, SESSION_LIST_PATIENCE).await;
        match gap {
            Some(gap) => Err(gap.with_hint("Try again, or stop the node.")),
            None => Ok(rows.pop()),
        }
    }

    /// The other nodes that a request concerns.
    fn others_for(&self, request: &pb::SessionsRequest) -> Vec<NodeId> {
        let connector = self.cluster.connector();
        let may_have_it = |node: &NodeId| {
            Some(*node) != connector.this_node()
                && request.pid.is_none_or(|pid| is_pid_of(pid, *node))
        };
        connector.nodes().into_iter().filter(may_have_it).collect()
    }

    /// The answers of those among them that answer in time.
    async fn ask_others(&self, request: pb::SessionsRequest) -> Vec<pb::SessionsResponse> {
        let asked = self.others_for(&request).into_iter().map(|node| self.ask_node(node, request));
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The sessions and their locks or waits.
    async fn with_locks(
        &self,
        detail: Detail,
        coverage: Coverage,
    ) -> (Listing<ActivityRow>, Vec<pb::RowLock>) {
        let patience = patience(coverage);
        let (mut sessions, locks) = futures::join!(
            self.ask(pb::SessionsRequest::default(), patience),
            list_locks(&self.kv, detail, patience)
        );
        sessions.gap = sessions.gap.or(locks.gap);
        (sessions, locks.rows)
    }

    async fn with_waits(&self, coverage: Coverage) -> Listing<ActivityRow> {
        let (mut all, waits) = self.with_locks(Detail::Waits, coverage).await;
        let catalog = self.catalog.current();
        let event = |lock: &pb::RowLock| match shown(&catalog, lock) {
            Some((Locked::Advisory(_), _)) => "advisory",
            Some((Locked::Relation(_), _)) => "relation",
            Some((Locked::Object(_), _)) => "object",
            Some((Locked::Tuple(_), _)) | None => "transactionid",
        };
        let events: BTreeMap<_, _> =
            waits.iter().map(|lock| (session_of(lock), event(lock))).collect();
        for row in &mut all.rows {
            row.awaited_lock = events.get(&row.lock_session).copied();
        }
        all
    }

    async fn all_locks(&self, coverage: Coverage) -> Listing<LockRow> {
        // A session must not see the locks that it has given up.
        self.kv.releases.done().await;
        let ((Listing { rows: sessions, gap }, mut locks), prepared) = futures::join!(
            self.with_locks(Detail::Tables, coverage),
            self.prepared_within(patience(coverage))
        );
        // A table lock is shown once, and as awaited until all gateways have granted it.
        locks.sort_by_key(|lock| lock.granted);
        let sessions: BTreeMap<_, _> = sessions.iter().map(|row| (row.lock_session, row)).collect();
        let (catalog, now) = (self.catalog.current(), self.kv.clock().physical().to_micros());
        let mut listed = BTreeSet::new();
        let first = catalog.of(&None);
        let databases = first.all_databases(MAIN);
        let name_of = |database| {
            let found = databases.iter().find(|(id, _)| *id == database);
            found.map_or("", |(_, name)| name).to_owned()
        };
        let row = |lock: &pb::RowLock| {
            let (on, mode) = shown(&catalog, lock)?;
            let Some(session) = sessions.get(&session_of(lock)) else {
                // The advisory locks of a node outlast its answers (rule W9).
                let node = NodeId(lock.owner.as_ref()?.epoch?.node_id);
                let database = name_of(database_of(advisory_lock(&lock.key)?));
                let is_kept = matches!(on, Locked::Advisory(_)) && self.kv.epochs().is_silent(node);
                let holder = Holder::Unreachable;
                return is_kept.then_some(LockRow {
                    holder,
                    database,
                    on,
                    mode,
                    waits_since: None,
                });
            };
            if let Locked::Relation(table) | Locked::Object(table) = on
                && !listed.insert((session.pid, table, mode))
            {
                return None;
            }
            let age = i64::try_from(lock.age_ms).unwrap_or_default().saturating_mul(1_000);
            let waits_since = (!lock.granted).then(|| now.saturating_sub(age));
            Some(LockRow {
                holder: Holder::Session(session.pid),
                database: session.database.clone(),
                on,
                mode,
                waits_since,
            })
        };
        let mut rows = Vec::from_iter(locks.iter().filter_map(row));
        for prepared in prepared.rows {
            rows.extend(prepared.tables.iter().map(|(table, mode)| LockRow {
                holder: Holder::Prepared(prepared.xid()),
                database: name_of(prepared.database),
                on: Locked::Relation(*table),
                mode: mode.name(),
                waits_since: None,
            }));
        }
        Listing { rows, gap: gap.or(prepared.gap) }
    }

    /// The prepared transactions for the metrics; `None` if they cannot be listed.
    pub(super) async fn prepared_for_scrape(&self) -> Option<Vec<Prepared>> {
        let now = self.kv.clock().monotonic();
        let known = self.scraped.lock().clone();
        if let Some((_, list)) = known.filter(|(at, _)| now < *at + PREPARED_LIST_INTERVAL) {
            return Some(list);
        }
        let Listing { rows: list, gap: None } = self.prepared_within(SESSION_LIST_TIMEOUT).await
        else {
            return None;
        };
        *self.scraped.lock() = Some((now, list.clone()));
        Some(list)
    }

    async fn prepared_within(&self, limit: Duration) -> Listing<Prepared> {
        let late = "the range of the prepared transactions does not answer";
        let listed = runtime::within(limit, self.kv.list_prepared()).await;
        match listed.unwrap_or_else(|| Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, late))) {
            Ok(rows) => Listing { rows, gap: None },
            Err(error) => Listing { rows: Vec::new(), gap: Some(error) },
        }
    }

    /// The prepared transactions for a report, which does not wait for a range that is down.
    pub(crate) async fn prepared_if_available(&self) -> Vec<Prepared> {
        self.prepared_within(SESSION_LIST_TIMEOUT).await.rows
    }

    async fn blockers(&self, pid: i32, coverage: Coverage) -> Listing<i32> {
        let Listing { rows: waits, gap } =
            list_locks(&self.kv, Detail::Waits, patience(coverage)).await;
        if waits.is_empty() {
            return Listing { rows: Vec::new(), gap };
        }
        let sessions = self.ask(pb::SessionsRequest::default(), patience(coverage)).await;
        let gap = sessions.gap.or(gap);
        let sessions = sessions.rows;
        let waiter = sessions.iter().find(|row| row.pid == pid).map(|row| row.lock_session);
        let waits = waits.iter().filter(|lock| Some(session_of(lock)) == waiter);
        let blockers: BTreeSet<u64> =
            waits.flat_map(|lock| &lock.blockers).map(|owner| owner.session).collect();
        let blocking = sessions.iter().filter(|row| blockers.contains(&row.lock_session));
        Listing { rows: blocking.map(|row| row.pid).collect(), gap }
    }
}

impl ActivityAccess for ClusterSessions {
    fn local(&self) -> Vec<ActivityRow> {
        let mut rows = self.ask_here(&pb::SessionsRequest::default());
        rows.sort_by_key(|row| row.pid);
        rows
    }

    fn table_usage(&self) -> BoxFuture<'_, Usage> {
        Box::pin(async move {
            let request = pb::SessionsRequest { table_usage: true, ..Default::default() };
            let (answers, sums) = (self.ask_all(request).await, Usage::default());
            for table in answers.into_iter().flat_map(|answer| answer.tables) {
                sums.absorb(ObjectId(table.table_id), &table.figures);
            }
            sums
        })
    }

    fn whole_catalog(&self) -> Arc<CatalogSnapshot> {
        self.catalog.current()
    }

    fn index_builds(&self) -> Vec<IndexProgress> {
        self.jobs.index_builds()
    }

    fn all(&self, coverage: Coverage) -> BoxFuture<'_, Listing<ActivityRow>> {
        Box::pin(self.with_waits(coverage))
    }

    fn user_of(&self, pid: i32) -> BoxFuture<'_, SqlResult<Option<String>>> {
        Box::pin(async move { Ok(self.signal(pid, Signal::None).await?.map(|row| row.user)) })
    }

    fn interrupt(&self, pid: i32, terminates: bool) -> BoxFuture<'_, SqlResult<bool>> {
        let signal = if terminates { Signal::Terminate } else { Signal::Cancel };
        Box::pin(async move { Ok(self.signal(pid, signal).await?.is_some()) })
    }

    fn locks(&self, coverage: Coverage) -> BoxFuture<'_, Listing<LockRow>> {
        Box::pin(self.all_locks(coverage))
    }

    fn prepared(&self) -> BoxFuture<'_, SqlResult<Vec<PreparedRow>>> {
        let row = |prepared: Prepared| PreparedRow {
            xid: prepared.xid(),
            prepared: prepared.prepared_at.to_micros(),
            owner: prepared.owner,
            database: prepared.database,
            name: prepared.name,
        };
        Box::pin(async move { Ok(self.kv.list_prepared().await?.into_iter().map(row).collect()) })
    }

    fn blockers_of(&self, pid: i32, coverage: Coverage) -> BoxFuture<'_, Listing<i32>> {
        Box::pin(self.blockers(pid, coverage))
    }

    fn statements(&self) -> Vec<StatementRow> {
        self.registry.statements.rows()
    }

    fn forget_statements(&self) {
        self.registry.statements.clear();
    }
}
