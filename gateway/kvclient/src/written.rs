//! Counts the rows that this gateway commits, so that it knows when statistics are stale.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_catalog::IndexId;
use quorate_proto::pb;
use quorate_txn::keys::table_and_index;

/// Numbers of rows, by the id of their storage.
#[derive(Debug, Default)]
pub struct Written(Mutex<BTreeMap<u64, u64>>);

/// The rows among writes that are in key order.
pub(super) fn rows_in(writes: &[pb::Write]) -> Vec<(u64, u64)> {
    let index = |write: &pb::Write| table_and_index(&write.key);
    let rows = |same: &[pb::Write]| {
        let (storage, _) =
            index(&same[0]).filter(|(_, index_id)| *index_id == IndexId::PRIMARY.0)?;
        Some((storage, same.len() as u64))
    };
    writes.chunk_by(|a, b| index(a) == index(b)).filter_map(rows).collect()
}

impl Written {
    pub(super) fn add(&self, rows: Vec<(u64, u64)>) {
        let mut all = self.0.lock();
        rows.into_iter().for_each(|(storage, count)| *all.entry(storage).or_default() += count);
    }

    /// The rows written since the last call.
    pub fn take(&self) -> BTreeMap<u64, u64> {
        std::mem::take(&mut self.0.lock())
    }
}
