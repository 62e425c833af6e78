//! Requests to ranges that this node leads, as function calls. Whatever has to wait, or fails, is
//! left to an ordinary request.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_proto::{KeyRead, NodeService, Timestamp, TxnId};
use quorate_txn::clock::Standing;

use crate::KvClient;
use crate::config::READ_ROUND_BYTES;
use crate::ranges::covers;
use crate::sender::Sender;
use crate::table_locks::TableLock;
use crate::txn::Txn;

/// More keys than these are read faster by one request.
const KEYS_MAX: usize = 256;

/// A range whose leader is this node, as far as the gateway knows.
pub(crate) struct LocalRange {
    node: Arc<dyn NodeService>,
    range: Arc<pb::RangeDescriptor>,
}

impl LocalRange {
    pub fn name(&self) -> pb::RangeRef {
        pb::RangeRef { range_id: self.range.range_id, epoch: self.range.epoch }
    }

    pub fn descriptor(&self) -> &pb::RangeDescriptor {
        &self.range
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        covers(&self.range, key)
    }

    pub fn answer(&self, request: &range_request::Body) -> Option<range_response::Body> {
        self.node.answer_now(self.name(), request)
    }

    pub fn read_and_lock(
        &self,
        read: &KeyRead<'_>,
        lock: &pb::LockRequest,
    ) -> Option<(Option<Bytes>, Option<pb::LockResponse>)> {
        self.node.read_and_lock_now(read, lock)
    }
}

impl Sender {
    /// The range of a key, if this node leads it and its clock is not off (rule T3).
    pub(crate) fn local_range(&self, key: &[u8]) -> Option<LocalRange> {
        let (route, this_node) = (self.cached_route(key)?, self.connector().this_node()?);
        let is_off = matches!(self.clock().standing(), Standing::Off { .. });
        if route.leader_node_id != this_node.0 || is_off {
            return None;
        }
        Some(LocalRange { node: self.connector().node(this_node)?, range: route.range })
    }
}

impl KvClient {
    /// Reads the current value of a key as a transaction of its own, as if under these weak table
    /// locks (rule R11). `None` if that needs a real transaction.
    pub fn read_alone(&self, key: &Bytes, tables: &[TableLock]) -> Option<Option<Bytes>> {
        self.alone(key, tables, |local, (read_ts, uncertain_upto)| {
            let range = local.name();
            let txn = TxnId::default();
            let read = KeyRead { range, key, txn, read_ts, uncertain_upto, observed: read_ts };
            local.node.read_now(&read)
        })
    }

    /// Makes such a read at the range of a key. `read` gets the read timestamp, which is a reading
    /// of this node's clock, and the end of its uncertainty window.
    pub(crate) fn alone<T>(
        &self,
        key: &[u8],
        tables: &[TableLock],
        read: impl FnOnce(&LocalRange, (Timestamp, Timestamp)) -> Option<T>,
    ) -> Option<T> {
        let clock = self.clock();
        // Read before the clock, so that a fault detected in between also covers this reading.
        let times_off = clock.times_off();
        let local = self.sender().local_range(key)?;
        let exclusions = self.table_locks.exclusions_if_free(tables)?;
        let read_ts = clock.now();
        let found = read(&local, (read_ts, read_ts.bound_after(clock.max_offset())))?;
        (clock.times_off() == times_off && self.table_locks.exclusions() == exclusions)
            .then_some(found)
    }
}

impl Txn {
    /// Appends the values of some keys. After `None`, the values that were appended do not count.
    pub(crate) fn get_locally(
        &self,
        keys: &[Bytes],
        values: &mut Vec<Option<Bytes>>,
    ) -> Option<()> {
        if keys.len() > KEYS_MAX || self.snapshot.past.is_some() || !self.snapshot.is_readable() {
            return None;
        }
        let local = self.kv.sender().local_range(keys.first()?)?;
        let (read_ts, uncertain_upto) = self.timestamps();
        let observed = self.snapshot.observed.of_this_node();
        let mut stored = 0;
        let mut bytes_left = READ_ROUND_BYTES;
        for key in keys {
            let value = match self.written(|written| written.get(key)).ok()? {
                Some(value) => value,
                None if self.locks.is_unshared(key) => None,
                None => {
                    let (range, txn) = (local.name(), self.id);
                    let read = KeyRead { range, key, txn, read_ts, uncertain_upto, observed };
                    let value = local.covers(key).then(|| local.node.read_now(&read))??;
                    stored += 1;
                    self.counters.sample.note(key);
                    self.remember(read_ts, |reads| reads.add_keys([key.clone()]))
                        .then_some(value)?
                }
            };
            bytes_left = bytes_left.checked_sub(value.as_ref().map_or(0, Bytes::len))?;
            values.push(value);
        }
        self.check_clock().ok()?;
        if stored > 0 {
            self.counters.ranges.fetch_add(1, Ordering::Relaxed);
            self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
            self.counters.rows_read.fetch_add(stored, Ordering::Relaxed);
        }
        Some(())
    }
}
