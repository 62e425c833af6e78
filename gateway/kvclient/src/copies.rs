//! The gateway's copies of reference tables, and the reads that they answer (rule G2). The gateway
//! decides which copies are valid.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_catalog::kv::{ScanPage, ScanRequest, Span};
use quorate_catalog::{ObjectId, TableDef};
use quorate_proto::{NodeEpoch, Timestamp, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::next_key;
use quorate_types::error::SqlResult;

use crate::{KvClient, Txn};

/// The most rows in a page of a scan.
const PAGE_ROWS: usize = 1_024;

/// The rows and index entries of a table.
#[derive(Debug)]
pub struct TableCopy {
    /// The definition that the table had.
    pub table: Arc<TableDef>,
    /// The spans that were read.
    pub spans: Vec<Span>,
    /// The contents of those spans, ascending.
    pub rows: Vec<(Bytes, Bytes)>,
    /// The table has not been written since this timestamp.
    pub read_at: Timestamp,
    /// The approximate memory of the rows.
    pub bytes: usize,
}

impl TableCopy {
    fn place_of(&self, key: &[u8]) -> usize {
        self.rows.partition_point(|(stored, _)| &stored[..] < key)
    }

    fn get(&self, key: &Bytes) -> Option<&Bytes> {
        self.rows.get(self.place_of(key)).filter(|row| row.0 == key).map(|row| &row.1)
    }
}

/// For how long a gateway may use a catalog that it has read (rule E7).
#[derive(Debug, Clone, Copy, Default)]
pub struct Lease {
    /// The epoch that was valid before the read.
    pub epoch: NodeEpoch,
    /// The end by the monotonic clock. Only a lease from before epochs has one.
    pub until: Duration,
}

impl Lease {
    /// Whether the lease is valid now.
    pub fn is_valid(&self, kv: &KvClient) -> bool {
        (self.until == Duration::MAX || kv.clock().monotonic() < self.until)
            && (kv.epochs().is_valid(self.epoch) || Bug::CopiesOutliveEpoch.is_injected())
    }
}

#[derive(Debug, Default)]
struct State {
    /// Each span of a copy by its end, with its start.
    spans: BTreeMap<Bytes, (Bytes, Arc<TableCopy>)>,
    /// The lease of the catalog in which all these tables are frozen.
    lease: Lease,
}

/// The valid copies.
#[derive(Debug, Default)]
pub struct Copies {
    state: RwLock<State>,
    is_any: AtomicBool,
    /// The reads that copies have answered.
    pub reads: AtomicU64,
}

impl Copies {
    /// Starts to serve a copy.
    pub fn insert(&self, copy: TableCopy) {
        let (copy, mut state) = (Arc::new(copy), self.state.write());
        for Span { start, end } in copy.spans.iter().cloned() {
            state.spans.insert(end, (start, copy.clone()));
        }
        self.is_any.store(true, Ordering::Relaxed);
    }

    /// Drops the copies that a catalog no longer allows, and gives its lease to the others.
    pub fn renew(&self, is_valid: impl Fn(&TableCopy) -> bool, lease: Lease) {
        let mut state = self.state.write();
        state.spans.retain(|_, (_, copy)| is_valid(copy));
        state.lease = lease;
        self.is_any.store(!state.spans.is_empty(), Ordering::Relaxed);
    }

    /// The memory of each copy.
    pub fn sizes(&self) -> BTreeMap<ObjectId, usize> {
        self.state.read().spans.values().map(|(_, copy)| (copy.table.id, copy.bytes)).collect()
    }

    /// The copy that has a span at a timestamp. An empty end stands for the single key.
    fn find(
        &self,
        (start, end): (&Bytes, &[u8]),
        read_at: Timestamp,
        kv: &KvClient,
    ) -> Option<Arc<TableCopy>> {
        use std::ops::Bound::{Excluded, Unbounded};
        let state = self.is_any.load(Ordering::Relaxed).then(|| self.state.read())?;
        let (upto, (from, copy)) =
            state.spans.range::<Bytes, _>((Excluded(start), Unbounded)).next()?;
        let is_covered = from <= start && end <= &upto[..] && copy.read_at <= read_at;
        (is_covered && state.lease.is_valid(kv)).then(|| copy.clone())
    }

    /// The table whose copy shows that a check holds up to now.
    pub fn proving(&self, check: &pb::ReadCheck, kv: &KvClient) -> Option<ObjectId> {
        let copy = self.find((&check.start, &check.end), Timestamp(check.read_at), kv)?;
        (!check.present || copy.get(&check.start).is_some()).then_some(copy.table.id)
    }
}

impl Txn {
    /// The copy that answers a read, and the timestamp of that read. The timestamp is taken first,
    /// so it is below this node's clock when the copy is dropped.
    fn copy_of(&self, start: &Bytes, end: &[u8]) -> Option<(Arc<TableCopy>, Timestamp)> {
        let copies = &self.kv.copies;
        let (read_ts, _) = copies.is_any.load(Ordering::Relaxed).then(|| self.timestamps())?;
        let copy = copies.find((start, end), read_ts, &self.kv)?;
        let may_read = self.snapshot.past.is_none() && self.snapshot.is_readable();
        (may_read && self.check_clock().is_ok()).then_some((copy, read_ts))
    }

    /// Whether a copy answers reads of this key.
    pub(crate) fn is_copied(&self, key: &Bytes) -> bool {
        self.copy_of(key, &[]).is_some()
    }

    /// Appends the values of some keys. After `None`, the values that were appended do not count.
    pub(crate) fn get_copied(&self, keys: &[Bytes], values: &mut Vec<Option<Bytes>>) -> Option<()> {
        for key in keys {
            let (copy, read_ts) = self.copy_of(key, &[])?;
            let written = self.written(|written| written.get(key)).ok()?;
            values.push(written.unwrap_or_else(|| copy.get(key).cloned()));
            self.remember(read_ts, |reads| reads.add_keys([key.clone()])).then_some(())?;
        }
        self.counters.rows_read.fetch_add(keys.len() as u64, Ordering::Relaxed);
        self.kv.copies.reads.fetch_add(keys.len() as u64, Ordering::Relaxed);
        Some(())
    }

    /// The next page of a scan, if a copy has it and the transaction has not written there.
    pub(crate) fn scan_copy(&self, scan: &ScanRequest) -> SqlResult<Option<ScanPage>> {
        let Span { start, end } = scan.span.clone();
        let Some((copy, read_ts)) = self.copy_of(&start, &end) else { return Ok(None) };
        if self.written(|written| written.touches(&scan.span))? {
            return Ok(None);
        }
        let all = &copy.rows[copy.place_of(&start)..copy.place_of(&end)];
        let wanted = scan.rows_max.and_then(|rows| usize::try_from(rows).ok());
        let count = wanted.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS);
        let rows: Vec<_> = match scan.reverse {
            true => all.iter().rev().take(count).cloned().collect(),
            false => all.iter().take(count).cloned().collect(),
        };
        let (covered, resume) = match rows.last().filter(|_| count < all.len()) {
            None => (Span::new(start, end), None),
            Some((last, _)) if scan.reverse => {
                (Span::new(last.clone(), end), Some(Span::new(start, last.clone())))
            }
            Some((last, _)) => {
                (Span::new(start, next_key(last)), Some(Span::new(next_key(last), end)))
            }
        };
        if !self.remember(read_ts, |reads| reads.add_span(covered)) {
            return Ok(None);
        }
        let rows_read = rows.len() as u64;
        self.counters.rows_read.fetch_add(rows_read, Ordering::Relaxed);
        self.kv.copies.reads.fetch_add(1, Ordering::Relaxed);
        self.with_program(scan, ScanPage { rows, resume, rows_read, ..Default::default() })
            .map(Some)
    }
}
