//! Distributed execution: from a transaction's keys to the ranges that hold them, and its commit.
//!
//! * [`sender`]: sends rounds of requests to leaders, and repairs routes from errors; `health`:
//!   tracks unresponsive nodes.
//! * [`ranges`]: the cache of descriptors.
//! * [`txn`]: an open transaction, as the planner sees it; `read_refresh`: advances its read
//!   timestamp.
//! * `certainty`: snapshots without uncertainty; `clock_rounds`: the clocks of all gateways.
//! * [`buffer`], [`reads`]: its writes and its reads.
//! * [`intent`]: the input of its commit; `deadlines`: ties that to the node's epoch;
//!   `valid_epoch`: waits for one.
//! * [`commit`]: drives commits and recoveries; `record_gc`: deletes their records.
//! * [`large`]: the commit in parts of a large transaction, and how readers get past it.
//! * [`prepared`]: the transactions that clients prepare.
//! * [`locks`], [`deadlocks`]: row locks and deadlock detection; `releases`: releases in flight.
//! * [`advisory`]: advisory locks, which are stored.
//! * [`table_locks`]: the locks by which statements and schema changes wait for each other.
//! * [`grants`]: a session's last lock, which its reads must not be older than.
//! * [`draws`]: values from the counters of sequences.
//! * [`observed`]: the clock readings that a transaction has received from nodes.
//! * [`snapshot`]: its read timestamp; `pages`: scans over several ranges.
//! * [`copies`]: reference tables in memory.
//! * [`followers`]: historical reads from replicas other than the leader.
//! * [`active_readers`]: the read timestamps in use.
//! * [`statement_info`]: the session's description of a statement; [`costs`]: its costs.
//! * [`tokens`]: commit tokens, by which clients look up outcomes.
//! * [`claims`]: the owners of background tasks; [`retry`]: repeats internal transactions.
//! * [`errors`]: the errors that clients receive.
//! * [`runtime`]: tasks, timers and randomness; [`config`]: timeouts; [`testing`]: a cluster in
//!   memory.

#![allow(
    clippy::result_large_err,
    reason = "errors carry their cure: descriptors, the lock in the way"
)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod active_readers;
pub mod advisory;
pub mod advisory_keys;
mod before_epochs;
pub mod buffer;
mod certainty;
pub mod changes;
mod claim_rows;
pub mod claims;
mod clock_rounds;
pub mod commit;
pub mod config;
pub mod copies;
pub mod costs;
mod deadlines;
pub mod deadlocks;
pub mod draws;
pub mod errors;
pub mod followers;
pub mod grants;
mod health;
pub mod intent;
pub mod internal;
pub mod large;
pub mod listing;
mod local;
mod local_scans;
pub mod locks;
mod meter;
pub mod observed;
mod pages;
mod past;
pub mod polls;
pub mod prepared;
pub mod ranges;
mod read_refresh;
pub mod reads;
mod reads_after_locks;
mod record_gc;
mod releases;
pub mod retry;
pub mod runtime;
pub mod sender;
pub mod snapshot;
pub mod statement_info;
pub mod table_locks;
pub mod testing;
pub mod tickets;
pub mod tokens;
mod transaction_ids;
pub mod txn;
mod unbroken;
mod unlocking;
mod unseen;
mod valid_epoch;
mod write_snapshot;
mod written;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::ScanProgram;
use quorate_catalog::{KeyDescription, ObjectId};
use quorate_proto::{Epochs, Timestamp, pb};
use quorate_txn::clock::NodeClock;
use quorate_txn::keys;
use quorate_types::error::SqlError;
use quorate_types::names::QualifiedName;
use sender::{Failure, Sender};
use tokio_util::task::TaskTracker;
pub use txn::Txn;

/// The services that this layer needs from SQL: naming keys and running scan programs.
pub trait SqlSide: Send + Sync + 'static {
    /// Describes a key in terms of the catalog; `None` if it is not a row's key.
    fn describe(&self, key: &[u8]) -> Option<KeyDescription>;

    /// The name of an object, if the catalog has it.
    fn object_name(&self, id: ObjectId) -> Option<String> {
        let _ = id;
        None
    }

    /// The history retention of a key's table; `None` if it is not a row's key.
    fn history(&self, key: &[u8]) -> Option<History>;

    /// Whether a row's table had its current storage when `definition` was its definition.
    ///
    /// # Errors
    /// `40001` if this gateway's catalog is older than the definition, or an error for a corrupt
    /// definition.
    fn had_storage(&self, key: &[u8], definition: Option<&[u8]>) -> Result<bool, SqlError>;

    /// Runs a program over rows in scan order. Also returns whether it needs more rows.
    fn run_program(
        &self,
        program: &ScanProgram,
        rows: &[(Bytes, Bytes)],
    ) -> Result<(Bytes, bool), SqlError>;
}

/// The history that a table retains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// The name of the table.
    pub table: QualifiedName,
    /// How long old versions stay readable.
    pub window: Duration,
    /// The storage id, with which the table's keys begin.
    pub storage: ObjectId,
    /// The table has had this storage since this timestamp, or since the commit shortly after it.
    pub since: Timestamp,
    /// The catalog key of the table's definition.
    pub definition: Bytes,
}

/// A gateway's client for the key-value layer.
pub struct KvClient {
    sender: Sender,
    sql: Arc<dyn SqlSide>,
    /// Counters of commits.
    pub commits: commit::CommitMetrics,
    /// The limits of large transactions.
    pub large: large::Large,
    /// The owners of row locks.
    pub lock_owners: deadlocks::LockOwners,
    /// The table locks at this gateway.
    pub table_locks: table_locks::LockService,
    /// The key at which the next sweep of old tokens starts.
    tokens_swept: parking_lot::Mutex<Option<Bytes>>,
    drops: record_gc::Drops,
    draws: draws::Draws,
    clock_rounds: clock_rounds::ClockRounds,
    /// The copies of reference tables.
    pub copies: copies::Copies,
    /// Reads at followers.
    pub followers: followers::Followers,
    storages: past::Storages,
    redacted_texts: statement_info::RedactedTexts,
    /// The releases of row locks that are in flight.
    pub releases: Arc<releases::Releases>,
    /// Commits that a client waits for.
    commits_waited_for: TaskTracker,
    /// The background clean-up of ended transactions.
    left_over: TaskTracker,
    /// The advisory locks that only the way from before epochs protects.
    unswitched_locks: TaskTracker,
    /// The read timestamps of running transactions.
    pub running: Arc<active_readers::Running>,
    /// The rows that commits have written.
    pub written: written::Written,
}

impl fmt::Debug for KvClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KvClient")
    }
}

impl KvClient {
    /// Creates a client that sends through `sender`.
    pub fn new(sender: Sender, sql: Arc<dyn SqlSide>) -> Self {
        Self {
            table_locks: table_locks::LockService::new(
                sender.clock().clone(),
                sender.epochs().clone(),
            ),
            sender,
            sql,
            commits: commit::CommitMetrics::default(),
            large: large::Large::default(),
            lock_owners: deadlocks::LockOwners::default(),
            tokens_swept: parking_lot::Mutex::default(),
            drops: record_gc::Drops::default(),
            draws: draws::Draws::default(),
            clock_rounds: clock_rounds::ClockRounds::default(),
            copies: copies::Copies::default(),
            followers: followers::Followers::default(),
            storages: past::Storages::default(),
            redacted_texts: statement_info::RedactedTexts::default(),
            releases: Arc::default(),
            commits_waited_for: TaskTracker::new(),
            left_over: TaskTracker::new(),
            unswitched_locks: TaskTracker::new(),
            running: Arc::default(),
            written: written::Written::default(),
        }
    }

    /// Waits until no client waits for a commit.
    pub async fn committed(&self) {
        self.commits_waited_for.close();
        self.commits_waited_for.wait().await;
    }

    /// Waits for the clean-up of ended transactions: verdicts written, locks resolved and released.
    pub async fn settled(&self) {
        self.left_over.close();
        self.left_over.wait().await;
    }

    /// The sender.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }

    /// The liveness epochs of this process and of all nodes.
    pub fn epochs(&self) -> &Arc<Epochs> {
        self.sender.epochs()
    }

    /// The node's clock.
    pub fn clock(&self) -> &Arc<NodeClock> {
        self.sender.clock()
    }

    /// Describes a key in terms of the catalog.
    pub fn describe(&self, key: &[u8]) -> Option<KeyDescription> {
        self.sql.describe(key)
    }

    /// Formats a key with its values, for a reader that may see them.
    pub fn name(&self, key: &[u8]) -> String {
        if let Some(token) = tokens::token_of(key) {
            return format!("Commit token \"{token}\"");
        }
        if let Some(lock) = keys::advisory_lock(key) {
            return match advisory_keys::subject_of(lock) {
                Some(advisory_keys::Subject::Table(tag)) => match self.sql.object_name(tag) {
                    Some(name) => format!("Relation \"{name}\""),
                    None => String::from("A name or a row of the catalog"),
                },
                Some(advisory_keys::Subject::Advisory(key)) => format!("Advisory lock {key}"),
                None => format!("Advisory lock {}", hex::encode(lock)),
            };
        }
        match self.sql.describe(key) {
            Some(names) => {
                format!("Key {} of table \"{}\"", names.key(), names.table)
            }
            None => format!("Key \\x{}", hex::encode(key)),
        }
    }

    fn read_error(&self, failure: Failure) -> SqlError {
        errors::of_read(self, &failure)
    }

    /// Groups the keys at these indexes by their current range, each group with one of its keys.
    /// Ranges are distinguished by start key: after a split the cache may hold the old descriptor
    /// next to a new one with the same id, and only a request to the range resolves that.
    async fn group_keys(
        &self,
        keys: &[Bytes],
        places: Vec<usize>,
    ) -> Result<Vec<(Bytes, Vec<usize>)>, SqlError> {
        if let [only] = places[..] {
            self.sender.route(&keys[only]).await.map_err(|e| self.read_error(e))?;
            return Ok(vec![(keys[only].clone(), places)]);
        }
        let mut groups: BTreeMap<Bytes, (Bytes, Vec<usize>)> = BTreeMap::new();
        for place in places {
            let route = self.sender.route(&keys[place]).await.map_err(|e| self.read_error(e))?;
            let start = route.range.start.clone();
            let group = groups.entry(start).or_insert_with(|| (keys[place].clone(), Vec::new()));
            group.1.push(place);
        }
        Ok(groups.into_values().collect())
    }

    /// Groups checks by range; a span over several ranges is cut at their bounds.
    async fn group_checks(
        &self,
        checks: Vec<pb::ReadCheck>,
    ) -> Result<Vec<(Bytes, Vec<pb::ReadCheck>)>, SqlError> {
        let mut groups: BTreeMap<Bytes, (Bytes, Vec<pb::ReadCheck>)> = BTreeMap::new();
        for check in checks {
            let mut rest = Some(check);
            while let Some(mut check) = rest.take() {
                let route =
                    self.sender.route(&check.start).await.map_err(|e| self.read_error(e))?;
                let range = route.range;
                let crosses =
                    !check.end.is_empty() && !range.end.is_empty() && range.end < check.end;
                if crosses {
                    rest = Some(pb::ReadCheck { start: range.end.clone(), ..check.clone() });
                    check.end = range.end.clone();
                }
                let group = groups
                    .entry(range.start.clone())
                    .or_insert_with(|| (check.start.clone(), Vec::new()));
                group.1.push(check);
            }
        }
        Ok(groups.into_values().collect())
    }
}

#[cfg(test)]
mod hint_tests;
#[cfg(test)]
mod lock_tests;
#[cfg(test)]
mod split_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod token_tests;
