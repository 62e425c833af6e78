//! Lets a session keep the memory of its transactions and statements. A part that something else
//! still refers to, such as a cursor, is left to it.

use std::sync::Arc;

use quorate_proto::TxnId;
use quorate_syntax::locking::IsolationLevel;

use super::{Counters, Own, Txn};
use crate::locks::Locks;
use crate::runtime;
use crate::snapshot::Snapshot;

/// A transaction that has ended. It holds no writes, locks, versions or catalog.
#[derive(Debug)]
pub struct Ended(Arc<Txn>);

/// Replaces a shared value, in place if nothing else refers to it.
pub(crate) fn renew<T>(shared: &mut Arc<T>, value: T) {
    match Arc::get_mut(shared) {
        Some(place) => *place = value,
        None => *shared = Arc::new(value),
    }
}

impl Txn {
    /// Ends a transaction, and returns its memory if nothing else refers to it.
    pub fn retire(mut self: Arc<Self>) -> Option<Ended> {
        self.end();
        let txn = Arc::get_mut(&mut self)?;
        let state = Arc::get_mut(&mut txn.state)?.get_mut();
        *state = Own::new(&txn.kv, false, state.isolation);
        Arc::get_mut(&mut txn.snapshot)?.clear();
        Some(Ended(self))
    }
}

impl Ended {
    /// Like [`Txn::begin_at`].
    pub fn begin_at(mut self, explicit: bool, isolation: IsolationLevel) -> Arc<Txn> {
        let txn = Arc::get_mut(&mut self.0).expect("nothing refers to an ended transaction");
        let clock = txn.kv.clock();
        // Read before the clock, so that a fault detected in between also covers this reading.
        txn.times_off = clock.times_off();
        renew(&mut txn.snapshot, Snapshot::now(clock, txn.kv.sender().connector().this_node()));
        (txn.id, txn.begun) = (TxnId(runtime::random_u128()), clock.physical());
        (txn.frozen, txn.sees_now) = (None, false);
        {
            let mut state = txn.state.lock();
            (state.locking, state.in_block, state.isolation) = (explicit, explicit, isolation);
        }
        if !Arc::get_mut(&mut txn.locks).is_some_and(Locks::renew) {
            txn.locks = Arc::new(Locks::new(&txn.kv));
        }
        txn.current.overtaken.store(false, std::sync::atomic::Ordering::Relaxed);
        renew(&mut txn.counters, Counters::default());
        self.0
    }
}
