//! Sessions, the Postgres protocol, routing and distributed execution.
//!
//! # The life of a query
//! 1. [`pg::serve`] accepts a connection; [`pg::startup`] and [`pg::login`] admit the client.
//! 2. [`pg::connection`] takes its messages one at a time and hands each to a [`session::Session`],
//!    which runs statements with an [`executor::Executor`].
//! 3. The executor finds the plan in the planner's cache, or builds it against the catalog copy in
//!    [`CatalogStore`].
//! 4. The plan reads through a [`quorate_kvclient::Txn`]: keys are grouped by range
//!    ([`quorate_kvclient::ranges::RangeCache`]) and ranges by leader, and all are requested in one
//!    round ([`Sender::round`]). A blocking transaction is waited for or recovered
//!    ([`quorate_kvclient::commit`]).
//! 5. Rows are encoded for the protocol as the client takes them ([`pg::reply`]).
//!
//! # The life of a write
//! 1. to 3. as above; the plan's writes go to [`quorate_kvclient::buffer::WriteBuffer`], where the
//!    transaction's own reads see them.
//! 4. At the end of the transaction [`quorate_kvclient::commit`] runs the coordinator: one proposal
//!    when one range holds everything, else prepares in parallel and a verdict.
//! 5. The commit is acknowledged after its timestamp has passed on this node's physical clock (rule
//!    T4).

#![allow(
    clippy::result_large_err,
    reason = "errors carry their cure: descriptors, the lock in the way"
)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

mod commit;
pub mod config;
mod cron;
pub mod duties;
pub mod executor;
mod expiry;
mod health;
pub mod monitor;
pub mod notifications;
pub mod pg;
mod recovery;
pub mod session;
mod shutdown;
mod subscriber;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use executor::contention::Contention;
use futures::future::BoxFuture;
use monitor::cancel::CancelRegistry;
use monitor::sessions::ClusterSessions;
pub use monitor::{audit, http};
use notifications::Notifications;
pub use quorate_kvclient::large;
use quorate_kvclient::sender::Sender;
use quorate_kvclient::{KvClient, Txn};
use quorate_maintenance::backup::{Backups, RestoreMarkers, Restores, Schedules};
pub use quorate_maintenance::backup::{answer_probe, guard_backups};
use quorate_maintenance::consistency::Checker;
/// The first database.
pub use quorate_planner::catalog::databases::MAIN as DATABASE;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::plan::{Planner, PlannerConfig};
use quorate_planner::stages;
use quorate_proto::{Connector, Timestamp, tls};
pub use quorate_replication as replication;
use quorate_replication::slots::Slots;
use quorate_services::cluster::Cluster;
use quorate_services::config::{FORMAT_POLL_INTERVAL, FORMAT_TIMEOUT};
use quorate_services::jobs::Jobs;
use quorate_services::schema::builds::Builds;
pub use quorate_services::schema::catalog;
use quorate_services::schema::catalog::CatalogStore;
use quorate_services::schema::changer::SchemaChanger;
use quorate_services::schema::key_names::CatalogNames;
use quorate_services::sequences::Sequences;
use quorate_services::statistics::Analyzer;
use quorate_services::subscriptions::Subscriptions;
use quorate_services::tasks::Tasks;
pub use quorate_services::{subscriptions, timetable};
use quorate_txn::clock::NodeClock;
use shutdown::Stop;

/// A node's gateway: the services that its sessions share.
pub struct Gateway {
    kv: Arc<KvClient>,
    planner: Arc<Planner>,
    catalog: Arc<CatalogStore>,
    cluster: Arc<Cluster>,
    /// Runs schema changes.
    pub schema: Arc<SchemaChanger>,
    /// The work in progress that other gateways must not treat as abandoned.
    pub builds: Arc<Builds>,
    /// Long-running work that operators can pause and cancel.
    pub jobs: Arc<Jobs>,
    tasks: Tasks,
    /// Reserved sequence values.
    pub sequences: Arc<Sequences>,
    /// `LISTEN` and `NOTIFY`.
    pub notifications: Arc<Notifications>,
    /// Gathers, stores and loads table statistics.
    pub analyzer: Arc<Analyzer>,
    /// The replication slots.
    pub slots: Arc<Slots>,
    /// The stored subscriptions.
    pub subscriptions: Arc<Subscriptions>,
    checker: Arc<Checker>,
    backups: Arc<Backups>,
    restores: Arc<Restores>,
    markers: Arc<RestoreMarkers>,
    schedules: Arc<Schedules>,
    contended: Arc<Contention>,
    calls: quorate_planner::plan::home::Calls,
    /// The time at which the gateway started.
    pub began: Timestamp,
    /// The open sessions, for cancel requests and `pg_stat_activity`.
    pub cancels: Arc<CancelRegistry>,
    /// The sessions of all nodes.
    pub sessions: Arc<ClusterSessions>,
    /// The requests that wait while the node is overloaded.
    queue: Arc<session::queue::Queue>,
    /// Failed logins.
    pub attempts: pg::login::Attempts,
    /// Signals the shutdown to sessions.
    pub stop: Stop,
    health: health::Health,
    /// Latencies and errors of statements.
    pub metrics: monitor::metrics::SessionMetrics,
}

impl Gateway {
    /// Creates a gateway that reaches the cluster through `connector`. `gc_window` is how long old
    /// versions stay readable in tables that set no window of their own.
    pub fn new(
        connector: Arc<dyn Connector>,
        clock: Arc<NodeClock>,
        cluster_id: Bytes,
        gc_window: Duration,
    ) -> Arc<Self> {
        let names = Arc::new(CatalogNames::new(gc_window));
        let sender = Sender::new(connector, clock, cluster_id);
        let kv = Arc::new(KvClient::new(sender, names.clone()));
        let catalog = CatalogStore::new(kv.clone(), gc_window);
        names.follow(&catalog);
        let planner = Arc::new(Planner::new(PlannerConfig::default()));
        let cluster = Cluster::new(&kv);
        let builds = Builds::new(&kv, &cluster);
        let jobs = Jobs::new(&kv, &cluster);
        let store = catalog.clone();
        let sequences = Sequences::new(&kv, &cluster, move || store.current());
        let schema =
            SchemaChanger::new(&kv, &catalog, &planner, &cluster, &builds, &jobs, &sequences);
        let schedules = Schedules::new(&kv, &cluster);
        let cancels = CancelRegistry::new(kv.sender().connector().this_node());
        let markers = RestoreMarkers::new(&kv, &builds);
        Arc::new(Self {
            tasks: Tasks::new(&kv, &cluster, &jobs),
            notifications: Notifications::new(&kv),
            analyzer: Analyzer::new(&kv, &catalog, &planner),
            slots: Slots::new(&kv, &catalog, &cluster),
            subscriptions: Subscriptions::new(&kv, &cluster),
            checker: Checker::new(&kv, &catalog, &planner, &cluster),
            backups: Backups::new(&kv, &catalog, &cluster, &jobs, &schedules),
            restores: Restores::new(
                &kv, &catalog, &planner, &cluster, &schema, &schedules, &markers,
            ),
            contended: Arc::default(),
            calls: Default::default(),
            began: kv.clock().physical(),
            sessions: ClusterSessions::new(
                &kv,
                &catalog,
                &cancels,
                &jobs,
                planner.statistics().usage(),
                &cluster,
            ),
            cancels,
            queue: session::queue::Queue::new(session::queueing::GatewayHost::new(&kv, &catalog)),
            attempts: pg::login::Attempts::default(),
            stop: Stop::default(),
            health: health::Health::default(),
            metrics: monitor::metrics::SessionMetrics::default(),
            kv,
            planner,
            catalog,
            cluster,
            schema,
            builds,
            jobs,
            sequences,
            markers,
            schedules,
        })
    }

    /// Clears the storage of dropped tables that no reader needs any more (rule I3). With
    /// `searches` it also searches for leaked storage, and returns whether that was possible.
    ///
    /// # Errors
    /// A range or a gateway does not answer; the next call continues.
    pub fn collect_garbage(&self, searches: bool) -> BoxFuture<'_, Result<bool, SqlError>> {
        Box::pin(self.schema.collect_garbage(&*self.markers, searches))
    }

    /// Whether the node takes connections without TLS, and admits roles that have no password.
    pub fn is_open(&self) -> bool {
        tls::node_certs().is_none_or(|certs| certs.is_open())
    }

    /// The name of the first database.
    pub fn database(&self) -> &str {
        DATABASE
    }

    /// The query planner.
    pub fn planner(&self) -> &Planner {
        &self.planner
    }

    /// Lets backups leave out damaged tables. The export of a stopped node cannot drop them.
    pub fn skip_damaged_in_backups(&self) {
        self.backups.skips_damaged.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// The key-value client.
    pub fn kv(&self) -> &Arc<KvClient> {
        &self.kv
    }

    /// The gRPC service that runs stages of large queries, for gateways of the same release.
    pub fn stage_service(&self, release: &str) -> stages::Routes {
        let kv = self.kv.clone();
        stages::service(
            release,
            Box::new(move |copy| Ok(Arc::new(Txn::of_copy(kv.clone(), copy)?))),
        )
    }

    /// The oldest read timestamp of a running transaction.
    pub fn oldest_read(&self) -> Option<Timestamp> {
        self.kv.running.oldest()
    }

    /// The catalog copy.
    pub fn catalog(&self) -> &Arc<CatalogStore> {
        &self.catalog
    }

    /// Returns once statements can run here.
    ///
    /// # Errors
    /// `57P03` while the node's clock is off, or an error from reading the stored catalog.
    pub async fn ready(&self) -> Result<(), SqlError> {
        self.check_clock()?;
        self.catalog.loaded().await?;
        self.analyzer.start().await;
        Ok(())
    }

    /// Like [`Self::ready`], but also waits for a cluster that is starting or being upgraded.
    ///
    /// # Errors
    /// What is still in the way after [`FORMAT_TIMEOUT`].
    pub async fn until_ready(&self) -> Result<(), SqlError> {
        let clock = self.kv.clock();
        let deadline = clock.monotonic() + FORMAT_TIMEOUT;
        let is_passing = |error: &SqlError| error.sqlstate == SqlState::CANNOT_CONNECT_NOW;
        loop {
            let ready = Box::pin(async {
                self.cluster.await_jump().await?;
                self.ready().await
            });
            let ready = ready.await;
            if !ready.as_ref().is_err_and(is_passing) || clock.monotonic() >= deadline {
                return ready;
            }
            quorate_kvclient::runtime::pause(FORMAT_POLL_INTERVAL).await;
        }
    }

    /// Checks that the node's clock allows it to run statements (rule T3).
    ///
    /// # Errors
    /// `57P03` while the clock is off.
    pub fn check_clock(&self) -> Result<(), SqlError> {
        quorate_kvclient::errors::check_own_clock(self.kv.clock())
    }
}
