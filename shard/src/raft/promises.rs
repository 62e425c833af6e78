//! The promises of other nodes that leases rest on (rule E5). The rounds renew them, so no lease
//! needs a message or a worker of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::NodeId;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::liveness::Rounds;

use super::config::{LEASE, lease_length};

/// Until when one node's promise under one support number is trusted. Requests read it without a
/// lock, and the rounds renew it without a worker.
#[derive(Debug, Default)]
pub(crate) struct Promise(AtomicU64);

impl Promise {
    pub fn until(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::SeqCst))
    }

    fn renew(&self, rounds: &Rounds, voter: NodeId, support: u64) {
        let is_unnumbered = Bug::SupportUnnumbered.is_injected();
        let support = rounds.support_from(voter).filter(|_| is_unnumbered).unwrap_or(support);
        let until = rounds.trusted_until(voter, support);
        let until = if until.is_zero() { until } else { until + lease_length() - LEASE };
        self.0.store(u64::try_from(until.as_nanos()).unwrap_or(0), Ordering::SeqCst);
    }
}

/// The promises that the leases of a node rest on, by node and support number.
#[derive(Debug, Default)]
pub(crate) struct Promises(Mutex<BTreeMap<(NodeId, u64), Arc<Promise>>>);

impl Promises {
    /// Brings the promises up to date, and forgets those that no lease uses.
    pub fn renew(&self, rounds: &Mutex<Rounds>) {
        let mut promises = self.0.lock();
        promises.retain(|_, promise| Arc::strong_count(promise) > 1);
        let rounds = rounds.lock();
        for ((voter, support), promise) in promises.iter() {
            promise.renew(&rounds, *voter, *support);
        }
    }

    /// A voter's promise under a support number.
    pub fn get(&self, rounds: &Mutex<Rounds>, voter: NodeId, support: u64) -> Arc<Promise> {
        let mut promises = self.0.lock();
        let promise = promises.entry((voter, support)).or_default();
        promise.renew(&rounds.lock(), voter, support);
        promise.clone()
    }
}

/// The promises of one set of voters, and how many of them make a majority with the leader.
#[derive(Debug)]
pub(crate) struct Quorum {
    pub promises: Vec<Arc<Promise>>,
    pub needed: usize,
}

impl Quorum {
    fn end(&self) -> Duration {
        let ends = || self.promises.iter().map(|promise| promise.until());
        let is_shared = |end: &Duration| ends().filter(|other| other >= end).count() >= self.needed;
        match self.needed {
            0 => Duration::MAX,
            _ => ends().filter(is_shared).max().unwrap_or_default(),
        }
    }
}

/// What a lease rests on: one quorum, or two in a joint state.
#[derive(Debug)]
pub(crate) struct Supporters(pub Vec<Quorum>);

impl Supporters {
    /// When the lease ends: exclusive.
    pub fn end(&self) -> Duration {
        self.0.iter().map(Quorum::end).min().unwrap_or_default()
    }
}
