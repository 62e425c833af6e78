//! The snapshot of a transaction, or under READ COMMITTED of one statement: its read timestamp, its
//! uncertainty window, and the reads so far.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_txn::clock::NodeClock;
use quorate_types::error::SqlError;

use super::observed::Observed;
use super::reads::ReadSet;

/// The right to read snapshots with one version of the catalog.
pub trait ReadRight: std::fmt::Debug + Send + Sync {
    /// Whether the gateway knows that no newer catalog has been acknowledged.
    fn is_valid(&self) -> bool;

    /// Tries to make the right valid again.
    ///
    /// # Errors
    /// `40001` if there may be a newer catalog, or the error that prevented the check.
    fn renew(&self) -> BoxFuture<'_, Result<(), SqlError>>;
}

/// A snapshot.
///
/// # Invariants
/// * Everything in `earlier` and `reads` was read at `read_ts`, or shown unchanged up to it. A read
///   that returns after the timestamp has moved is discarded, and a read that returned while
///   earlier reads were being checked is checked too.
/// * `observed` holds clock readings received since the snapshot was taken (rule R3).
#[derive(Debug)]
pub struct Snapshot {
    /// The timestamps and the reads.
    pub times: Mutex<Times>,
    /// The clock readings received from nodes.
    pub observed: Observed,
    /// Set if the snapshot is historical.
    pub past: Option<Past>,
    /// The snapshot is the copy of another node's, and never moves (rule R8).
    pub is_copy: bool,
    /// The right to read the snapshot with a catalog; not needed for keys outside tables.
    right: Option<Arc<dyn ReadRight>>,
    /// That right was valid at the first read.
    stood: AtomicBool,
}

/// A historical timestamp, which never advances.
#[derive(Debug, Clone, Copy)]
pub struct Past {
    /// The timestamp.
    pub timestamp: Timestamp,
    /// The clock when reading began: whatever was readable then stays readable.
    pub begun: Timestamp,
}

/// The timestamps of a snapshot, and its reads.
#[derive(Debug, Default)]
pub struct Times {
    /// Events up to and including this timestamp are visible.
    pub read_ts: Timestamp,
    /// Events after `read_ts`, up to and including this timestamp, may precede the snapshot (rule
    /// R2).
    pub uncertain_upto: Timestamp,
    /// A function has returned the snapshot to the client, so `read_ts` no longer moves.
    pub is_fixed: bool,
    /// Other nodes read for a statement with a copy of the snapshot (rule R8).
    pub is_shared: bool,
    /// A read has failed for an uncertain event. The statement may not have seen the error yet.
    pub has_failed_read: bool,
    /// The reads of earlier statements.
    pub earlier: ReadSet,
    /// The reads of the current statement.
    pub reads: ReadSet,
    /// The number of statements before the current one.
    pub statements: u64,
    /// Keys found to have been changed after `read_ts`: they cannot be written any more.
    pub changed: BTreeSet<Bytes>,
    /// Large transactions by id, each with a timestamp that it will commit after (rule B4).
    pub pushed: BTreeMap<Bytes, Timestamp>,
}

impl Times {
    /// Moves the current statement's reads to the earlier ones.
    pub fn next_statement(&mut self) {
        self.earlier.absorb(&mut self.reads);
        self.statements += 1;
        self.has_failed_read = false;
    }

    /// The number of reads added; a different count means that there are new reads.
    pub fn count(&self) -> u64 {
        self.earlier.count() + self.reads.count()
    }

    /// Whether the key was read, or lies between keys that were.
    pub fn may_hold(&self, key: &Bytes) -> bool {
        self.reads.may_hold(key) || self.earlier.may_hold(key)
    }

    /// The checks that show everything unchanged since it was read.
    pub fn checks(&self) -> Vec<pb::ReadCheck> {
        let mut checks = self.earlier.checks(self.read_ts);
        checks.extend(self.reads.checks(self.read_ts));
        checks
    }
}

impl Snapshot {
    /// A historical snapshot, which has no uncertainty.
    pub fn historical(timestamp: Timestamp, clock: &NodeClock) -> Self {
        Self {
            times: Mutex::new(Times {
                read_ts: timestamp,
                uncertain_upto: timestamp,
                ..Times::default()
            }),
            observed: Observed::default(),
            past: Some(Past { timestamp, begun: clock.last() }),
            is_copy: false,
            right: None,
            stood: AtomicBool::new(false),
        }
    }

    /// Ties the snapshot to the catalog of this right.
    #[must_use]
    pub fn read_by(self, right: Option<Arc<dyn ReadRight>>) -> Self {
        // For historical reads, each table records since when it has had its storage.
        let right = right.filter(|_| self.past.is_none());
        Self { right, ..self }
    }

    /// Checks, before the first read, that the snapshot's catalog has every schema change
    /// acknowledged before the snapshot was taken.
    ///
    /// # Errors
    /// `40001` if a change may be missing, or the error that prevented the check.
    pub async fn may_be_read(&self) -> Result<(), SqlError> {
        if !self.stood.load(Ordering::Relaxed) {
            self.check_right().await?;
            self.stood.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether [`Self::may_be_read`] would succeed without waiting.
    pub fn is_readable(&self) -> bool {
        let is_valid = || self.right.as_ref().is_none_or(|right| right.is_valid());
        let is_readable = self.stood.load(Ordering::Relaxed) || is_valid();
        self.stood.fetch_or(is_readable, Ordering::Relaxed);
        is_readable
    }

    /// Drops the reads and the right of a snapshot that is no longer used.
    pub fn clear(&mut self) {
        let times = self.times.get_mut();
        (times.earlier, times.reads, times.changed) = Default::default();
        self.right = None;
    }

    /// Like [`Self::may_be_read`], for a later timestamp that the snapshot is about to advance to.
    ///
    /// # Errors
    /// As for [`Self::may_be_read`].
    pub async fn check_right(&self) -> Result<(), SqlError> {
        match &self.right {
            Some(right) if !right.is_valid() => right.renew().await,
            _ => Ok(()),
        }
    }

    /// Records that everything committed before the transaction began is below `upto`. If the
    /// snapshot includes `upto`, nothing is uncertain.
    pub fn has_seen(&self, upto: Timestamp) {
        let mut times = self.times.lock();
        if times.read_ts >= upto {
            times.uncertain_upto = times.read_ts;
        }
    }

    /// A snapshot at the current time, from the clock of node `own` if there is one.
    pub fn now(clock: &NodeClock, this_node: Option<NodeId>) -> Self {
        let read_ts = clock.now();
        let uncertain_upto = read_ts.bound_after(clock.max_offset());
        Self {
            times: Mutex::new(Times { read_ts, uncertain_upto, ..Times::default() }),
            observed: Observed::since(this_node, read_ts),
            past: None,
            is_copy: false,
            right: None,
            stood: AtomicBool::new(false),
        }
    }
}
