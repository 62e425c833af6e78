//! Keeps the order between a block's writes and its changes of the schema, for the stream of
//! changes (rule O5).
//!
//! The stream reads a commit's rows with the catalog that the commit leaves. If that would describe
//! some writes to a published table otherwise than the catalog of their time, the table is
//! *stepped*: the commit records what each interval has done to its rows, with the catalog of that
//! interval.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::buffer::KeyHistory;
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::roles::defaults::id_of;
use quorate_planner::catalog::stream_records::{Order, RowRecord, Step, StreamRecord, records_of};
use quorate_planner::catalog::{CatalogSnapshot, IndexId, ObjectId, TableDef};
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{KvTxn as _, TableMode, WriteOp};
use quorate_planner::rows::write::row_ids::row_id;
use quorate_txn::keys::{SYSTEM_TAG, table_and_index};

use super::block_commit::{conflict, record_rewrites};
use super::changer::SchemaChanger;
use super::holds::Holds;
use super::in_block::PendingSchema;
use super::view::{Rows, with_rows};

/// The keys whose stored values are read together.
const KEYS_AT_ONCE: usize = 1_024;

/// What the commit of a block has recorded.
pub struct Steps {
    /// The committed catalog by which that was decided.
    base: Arc<CatalogSnapshot>,
    /// The stepped tables.
    tables: BTreeSet<ObjectId>,
}

/// A block with the catalog of each of its intervals.
struct Block<'a> {
    txn: &'a Txn,
    pending: &'a PendingSchema,
    catalogs: Vec<Arc<CatalogSnapshot>>,
}

/// The storages that a block has written to.
#[derive(Default)]
struct Written {
    /// With the intervals of their writes.
    intervals: BTreeSet<(usize, ObjectId)>,
    /// The tables whose rows have records.
    recorded: BTreeSet<ObjectId>,
}

fn storage_of_row(key: &[u8]) -> Option<ObjectId> {
    let row = table_and_index(key).filter(|(_, index)| *index == IndexId::PRIMARY.0);
    row.map(|(storage, _)| ObjectId(storage))
}

/// The rows of the catalog that some of a block's changes write.
fn rows_between(pending: &PendingSchema, from: usize, to: usize) -> Rows {
    pending.changes[from..to].iter().flat_map(|change| change.rows.clone()).collect()
}

fn is_published(catalog: &CatalogSnapshot, table: ObjectId) -> bool {
    catalog.table_by_id(table).is_some_and(|table| catalog.publications_of(table).next().is_some())
}

impl<'a> Block<'a> {
    /// `whole` is the catalog before the block's changes.
    fn new(
        txn: &'a Txn,
        pending: &'a PendingSchema,
        mut whole: Arc<CatalogSnapshot>,
    ) -> SqlResult<Self> {
        let mut catalogs = Vec::new();
        let mut applied = 0;
        for interval in &pending.timeline.intervals {
            whole = with_rows(&whole, &rows_between(pending, applied, interval.changes))
                .map_err(|error| conflict(error.message.clone()))?;
            applied = interval.changes;
            catalogs.push(whole.of(pending.view.catalog.home()));
        }
        Ok(Self { txn, pending, catalogs })
    }

    fn database(&self) -> ObjectId {
        id_of(self.catalogs[0].database())
    }

    fn last(&self) -> &CatalogSnapshot {
        &self.catalogs[self.catalogs.len() - 1]
    }

    /// The table that has a storage in an interval. None has that into which it is being copied.
    fn table(&self, interval: usize, storage: ObjectId) -> Option<&Arc<TableDef>> {
        self.catalogs[interval].table_of_storage(storage).filter(|of| of.storage_id == storage)
    }

    /// The record of a row that a written key holds, with the interval of its statement.
    fn row_record(&self, written: &KeyHistory) -> Option<(usize, RowRecord)> {
        let is_record = written.key.first() == Some(&SYSTEM_TAG)
            && records_of(self.database()).contains(&written.key);
        let mut values = written.by_interval(&self.pending.timeline.moments).filter(|_| is_record);
        let (interval, value) = values.next()?;
        match StreamRecord::decode(value.clone()?)? {
            StreamRecord::Row(record) => Some((interval, record)),
            _ => None,
        }
    }

    async fn written(&self) -> SqlResult<Written> {
        let mut all = Written::default();
        for written in self.txn.history() {
            let written = written?;
            if let Some(storage) = storage_of_row(&written.key) {
                let intervals = written.by_interval(&self.pending.timeline.moments);
                all.intervals.extend(intervals.map(|(interval, _)| (interval, storage)));
            } else if let Some((_, record)) = self.row_record(&written) {
                all.recorded.extend(storage_of_row(record.key()));
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(all)
    }

    /// The stepped tables.
    fn stepped(&self, written: &Written) -> BTreeSet<ObjectId> {
        let copies = written.intervals.iter().filter(|(at, of)| self.table(*at, *of).is_none());
        let copies = BTreeSet::from_iter(copies.map(|(_, storage)| *storage));
        let mut stepped = BTreeSet::new();
        for &(interval, storage) in &written.intervals {
            let Some(table) = self.table(interval, storage) else { continue };
            let catalogs = [&*self.catalogs[0], &*self.catalogs[interval], self.last()];
            if !catalogs.iter().any(|catalog| is_published(catalog, table.id)) {
                continue;
            }
            let [first, _, last] = catalogs.map(|catalog| catalog.table_by_id(table.id));
            let is_rewritten = first.zip(last).is_some_and(|(first, last)| {
                first.storage_id != last.storage_id
                    && first.recorded.truncations == last.recorded.truncations
            });
            let is_new = first.is_none_or(|first| first.storage_id != storage);
            if is_rewritten
                || is_new && (copies.contains(&storage) || written.recorded.contains(&storage))
                || last.is_none_or(|last| last.storage_id != storage)
                || !self.catalogs[interval].sends_alike(self.last(), table.id)
            {
                stepped.insert(table.id);
            }
        }
        stepped
    }

    /// The intervals before the last that become steps. A truncation waits for a later one if it
    /// can, so that the parts of one statement are sent together.
    fn steps(&self, written: &Written, tables: &BTreeSet<ObjectId>) -> Vec<usize> {
        let is_stepped = |(at, storage): &&(usize, ObjectId)| {
            self.table(*at, *storage).is_some_and(|table| tables.contains(&table.id))
        };
        let needed = written.intervals.iter().filter(is_stepped).map(|(interval, _)| *interval);
        let needed = BTreeSet::from_iter(needed);
        let mut truncated = Vec::new();
        let mut steps = Vec::new();
        for (interval, [now, next]) in self.catalogs.array_windows().enumerate() {
            truncated.extend(&self.pending.timeline.intervals[interval].truncated);
            let differs = |table: &ObjectId| {
                (is_published(now, *table) || is_published(next, *table))
                    && !now.sends_alike(next, *table)
            };
            if needed.contains(&interval) || truncated.iter().any(differs) {
                truncated.clear();
                steps.push(interval);
            }
        }
        steps
    }
}

/// Writes the records of a block.
struct Recorder<'a> {
    block: &'a Block<'a>,
    tables: &'a BTreeSet<ObjectId>,
    now_us: i64,
    /// The number of the first interval's step.
    first: u64,
}

impl Recorder<'_> {
    fn step(&self, interval: usize) -> Step {
        let is_last = interval + 1 == self.block.catalogs.len();
        if is_last { Step::LAST } else { Step(self.first + interval as u64) }
    }

    fn put(&self, record: &StreamRecord) -> SqlResult<()> {
        self.block.txn.write(record.put(self.block.database(), row_id(self.now_us).bytes()?))
    }

    fn is_stepped(&self, interval: usize, key: &[u8]) -> bool {
        let table = storage_of_row(key).and_then(|storage| self.block.table(interval, storage));
        table.is_some_and(|table| self.tables.contains(&table.id))
    }

    fn put_definitions(&self, steps: &[usize]) -> SqlResult<()> {
        let pending = self.block.pending;
        let mut applied = 0;
        for &interval in steps {
            let upto = pending.timeline.intervals[interval].changes;
            for (key, value) in rows_between(pending, applied, upto) {
                self.put(&StreamRecord::Definition { step: self.step(interval), key, value })?;
            }
            applied = upto;
        }
        Ok(())
    }

    /// Records the net effect of each interval on some keys.
    async fn put_effects(&self, keys: &[KeyHistory]) -> SqlResult<()> {
        for (written, mut old) in keys.iter().zip(self.block.txn.replaced_values(keys).await?) {
            for (interval, value) in written.by_interval(&self.block.pending.timeline.moments) {
                let old = std::mem::replace(&mut old, value.clone());
                if self.is_stepped(interval, &written.key) {
                    self.put(&StreamRecord::Row(RowRecord {
                        step: self.step(interval),
                        order: Order::Net,
                        old_key: Some(written.key.clone()),
                        old,
                        new: value.clone().map(|value| (written.key.clone(), value)),
                    }))?;
                }
            }
        }
        Ok(())
    }

    async fn put_rows(&self) -> SqlResult<()> {
        let Block { txn, pending, .. } = self.block;
        let mut keys = Vec::new();
        for written in txn.history() {
            let written = written?;
            let is_stepped = |(interval, _)| self.is_stepped(interval, &written.key);
            if written.by_interval(&pending.timeline.moments).any(is_stepped) {
                keys.push(written);
            } else if let Some((interval, record)) = self.block.row_record(&written)
                && self.is_stepped(interval, record.key())
            {
                let record = StreamRecord::Row(RowRecord { step: self.step(interval), ..record });
                txn.write(WriteOp::put(written.key, record.encode()))?;
            }
            if keys.len() == KEYS_AT_ONCE {
                self.put_effects(&std::mem::take(&mut keys)).await?;
            }
            tokio::task::coop::consume_budget().await;
        }
        self.put_effects(&keys).await
    }
}

impl SchemaChanger {
    /// Adds the records of a block's stepped tables to its writes. That precedes its turn to change
    /// the catalog, because it may take long.
    pub async fn record_steps(
        &self,
        txn: &Txn,
        pending: &PendingSchema,
        holds: &Holds,
    ) -> SqlResult<Steps> {
        let home = pending.view.catalog.home();
        let base = self.catalog.current();
        let mut steps = Steps { base: base.of(home), tables: BTreeSet::new() };
        if steps.base.publications().chain(pending.view.catalog.publications()).next().is_none() {
            return Ok(steps);
        }
        let block = Block::new(txn, pending, with_rows(&base, &holds.unheld)?)?;
        let written = block.written().await?;
        steps.tables = block.stepped(&written);
        let now = self.kv.clock().now();
        let recorder = Recorder {
            block: &block,
            tables: &steps.tables,
            now_us: now.to_micros(),
            first: now.0,
        };
        recorder.put_definitions(&block.steps(&written, &steps.tables))?;
        if !steps.tables.is_empty() {
            recorder.put_rows().await?;
        }
        if !written.intervals.is_empty() {
            recorder.put(&StreamRecord::Described)?;
        }
        Ok(steps)
    }
}

impl Steps {
    /// Adds the records about new storage. `newest` is the catalog that the commit follows.
    ///
    /// # Errors
    /// `40001` if the publications have changed since the steps were recorded.
    pub fn finish(
        &self,
        txn: &Txn,
        (pending, newest): (&PendingSchema, &Arc<CatalogSnapshot>),
        locks: &TableLocks,
    ) -> SqlResult<()> {
        let newest_here = newest.of(pending.view.catalog.home());
        let bodies = |catalog| CatalogSnapshot::publications(catalog).map(|(_, body)| body);
        let has_written = locks.held().iter().any(|(_, mode)| *mode == TableMode::RowExclusive);
        if has_written && !bodies(&self.base).eq(bodies(&newest_here)) {
            return Err(conflict(String::from(
                "A publication was changed by another transaction.",
            )));
        }
        let last = pending.view.of_home();
        let stepped = self.tables.iter().filter_map(|id| last.table_by_id(*id));
        for table in stepped {
            let record = StreamRecord::Rewritten(table.id);
            txn.write(record.put(id_of(last.database()), &table.storage_id.0.to_be_bytes()))?;
        }
        record_rewrites(txn, (pending, newest), locks, |table| is_published(&last, table))
    }
}
