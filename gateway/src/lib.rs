//! Sessions, the Postgres protocol, routing and distributed execution.
//!
//! # The life of a query
//! 1. [`pg::serve`] accepts a connection; [`pg::startup`] lets the client in.
//! 2. [`pg::connection`] takes its messages one at a time and hands each to a
//!    [`session::Session`], which runs its statements by an [`executor::Executor`].
//! 3. The executor finds the plan in the planner's cache, or has it made against the catalog copy
//!    of [`schema::catalog::CatalogStore`].
//! 4. The plan reads through [`kvclient::Txn`]: keys are grouped by range
//!    ([`kvclient::ranges::RangeCache`]), ranges by leader, and asked in one round
//!    ([`kvclient::sender::Sender::round`]). What is in the way is waited for or recovered
//!    ([`kvclient::commit`]).
//! 5. Batches become rows of the protocol as the client takes them ([`pg::reply`]).
//!
//! # The life of a write
//! 1. to 3. as above; the plan's writes go to [`kvclient::buffer::WriteBuffer`], where the
//!    transaction's own reads see them.
//! 4. At the end of the transaction [`kvclient::commit`] runs the coordinator: one proposal when
//!    one range holds everything, else prepares in parallel and a verdict.
//! 5. The client is told after the commit timestamp has passed on our physical clock (rule T4).

#![allow(
    clippy::result_large_err,
    reason = "errors carry their cure: descriptors, the lock in the way"
)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod backup;
pub mod cluster;
pub mod config;
pub mod executor;
pub mod jobs;
pub mod kvclient;
pub mod monitor;
pub mod notifications;
pub mod pg;
pub mod runtime;
pub mod schema;
pub mod sequences;
pub mod session;
mod shutdown;
mod statistics;
#[cfg(test)]
mod testing;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_planner::error::SqlError;
use quorate_planner::plan::{Planner, PlannerConfig};
use quorate_proto::{Connector, NodeId, Timestamp, tls};
use quorate_txn::clock::NodeClock;

use kvclient::commit::Committed;
use kvclient::sender::Sender;
use kvclient::{KvClient, Txn};
use pg::cancel::CancelRegistry;
use schema::catalog::{CatalogStore, Pin};
use schema::key_names::CatalogNames;
use shutdown::Stop;

pub use monitor::{audit, http};
pub use schema::catalog;

/// The first database.
pub use quorate_planner::catalog::databases::MAIN as DATABASE;

/// A node's gateway: what its sessions share.
pub struct Gateway {
    kv: Arc<KvClient>,
    planner: Planner,
    catalog: Arc<CatalogStore>,
    builds: schema::abandoned::Builds,
    contended: executor::contention::Contention,
    /// Nodes that have left, and whose last commits every range refuses.
    fenced: Mutex<BTreeSet<NodeId>>,
    /// What it works on for long.
    pub jobs: jobs::Jobs,
    /// When it began.
    pub began: Timestamp,
    /// Values that were taken for its sessions.
    pub sequences: sequences::Sequences,
    /// Sessions that can be cancelled.
    pub cancels: Arc<CancelRegistry>,
    hub: notifications::Hub,
    /// Logins that failed.
    pub attempts: pg::login::Attempts,
    /// Tells sessions that the node stops.
    pub stop: Stop,
    /// What sessions have measured.
    pub measured: monitor::metrics::Measured,
}

impl Gateway {
    /// A gateway that reaches the cluster through `connector`. `gc_window`: how long old versions
    /// stay readable in tables that do not say it themselves.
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
        Arc::new(Self {
            began: kv.clock().physical(),
            kv,
            planner: Planner::new(PlannerConfig::default()),
            catalog,
            builds: schema::abandoned::Builds::default(),
            contended: executor::contention::Contention::default(),
            fenced: Mutex::default(),
            jobs: jobs::Jobs::default(),
            sequences: sequences::Sequences::default(),
            cancels: Arc::new(CancelRegistry::default()),
            hub: notifications::Hub::default(),
            attempts: pg::login::Attempts::default(),
            stop: Stop::default(),
            measured: monitor::metrics::Measured::default(),
        })
    }

    /// Whether everybody who can connect is let in, and may do everything.
    pub fn is_open(&self) -> bool {
        tls::own().is_none_or(|certs| certs.is_open())
    }

    /// The name of the database.
    pub fn database(&self) -> &str {
        DATABASE
    }

    /// Plans statements.
    pub fn planner(&self) -> &Planner {
        &self.planner
    }

    /// The way to the data.
    pub fn kv(&self) -> &Arc<KvClient> {
        &self.kv
    }

    /// The oldest moment that a running transaction reads.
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
    /// `57P03` while the node's clock is off; the stored catalog could not be read.
    pub async fn ready(&self) -> Result<(), SqlError> {
        self.check_clock()?;
        self.catalog.loaded().await
    }

    /// Whether the node's clock lets it run statements (rule T3).
    ///
    /// # Errors
    /// `57P03` while it is off.
    pub fn check_clock(&self) -> Result<(), SqlError> {
        kvclient::errors::check_own_clock(self.kv.clock())
    }

    /// Commits a transaction that goes by the pinned catalog.
    ///
    /// # Errors
    /// `40001`, `23505`, `40003`, `53100`, …; after `40003` it may or may not be committed.
    pub async fn commit(&self, txn: &Txn, pin: &Pin) -> Result<Committed, SqlError> {
        let Some(mut intent) = txn.intent() else {
            return Ok(Committed::Nothing);
        };
        // Nothing has been sent yet: the client can be told that nothing will be.
        self.check_clock()?;
        txn.check_clock()?;
        if !self.catalog.is_fresh() {
            // The copy was not compared for a while, perhaps only because this node is busy.
            self.catalog.refresh().await?;
        }
        intent.start = Some(pin.begin_commit()?);
        intent.hold = Some(pin.hold());
        let anchor = intent.anchor.clone();
        let done = self.kv.clone().commit(intent).await?;
        if done == Committed::InOneRange {
            txn.committed_in_one_range(&anchor).await;
        }
        Ok(done)
    }
}
