//! Frees the storage of dropped tables and indexes (rule I3).
//!
//! A small span is deleted row by row at once. A larger one is recorded in the system keyspace,
//! under its first key, with the end of the drop's barrier and its last bound. A task asks
//! the ranges to clear recorded spans, and deletes a record when all of them have done so. Storage
//! with a placement is always recorded, and loses its placement with its last record (rule I9).
//!
//! A gateway may die before it records a span. So the task also searches the keys between the
//! catalog's tables. It does not while the catalog may lack definitions, and it skips
//! the storage that a recovery has found without one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::internal::{delete_all, write_all};
use quorate_kvclient::large::ahead::ahead_key;
use quorate_kvclient::sender::Outgoing;
use quorate_kvclient::{Txn, runtime};
use quorate_planner::catalog::sequences::VALUE_SUFFIX;
use quorate_planner::catalog::{
    CatalogSnapshot, IndexId, KeptPlacement, Link, ObjectId, TableDef, version_key,
};
use quorate_planner::ddl::Step;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{
    KvTxn as _, LockStrength, LockWait, RowLock, ScanRequest, Span, WriteOp,
};
use quorate_proto::pb::{self, range_request, range_response};
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{self, Bucket, GROUP_TAG, SystemClass, TABLE_TAG, prefix_end};

use super::block_commit::take_turn;
use super::changer::SchemaChanger;
use super::floors::Disturbed;
use crate::config::CLEARS_AT_ONCE;

/// A span with more bytes than this is cleared, however few rows it has.
const DELETED_BYTES_MAX: usize = 1 << 20;

/// How often the ranges are split around a span that is cleared at once. They may merge again.
const SPLIT_ATTEMPTS_MAX: usize = 5;
/// The time for the ranges of a split to get their leaders.
const SPLIT_PAUSE: Duration = Duration::from_millis(50);

/// A span, and the time since which it is unused.
pub type Record = (Span, Timestamp);

/// The storage that waits to be cleared.
#[derive(Debug)]
pub struct Dropped {
    records: Vec<Record>,
    /// The spans that are worth a split.
    pub large: Vec<Record>,
    /// Whether spans without a record could be searched for, and all spans could be read.
    pub is_complete: bool,
}

/// What becomes of those who read a span as of a time before its drop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Readers {
    Spared,
    Failed,
}

/// The restores of the cluster, whose tables are not in the catalog yet.
#[async_trait::async_trait]
pub trait Restores: Sync {
    /// The keys that they write.
    async fn storage(&self) -> Result<Vec<Span>, SqlError>;
}

fn record_key(span: &Span) -> Bytes {
    keys::system_key(SystemClass::Garbage, &span.start)
}

fn record(class: SystemClass, span: &Span, since: Timestamp) -> WriteOp {
    let value = [&since.0.to_be_bytes(), &span.end[..]].concat();
    WriteOp::put(keys::system_key(class, &span.start), value)
}

fn decode_record((key, value): (Bytes, Bytes)) -> Result<Record, SqlError> {
    let (since, _) = value
        .split_first_chunk()
        .ok_or_else(|| SqlError::corrupt("the record of a dropped table is damaged"))?;
    let start = key.slice(keys::system_prefix(SystemClass::Garbage).len()..);
    Ok((Span::new(start, value.slice(since.len()..)), Timestamp(u64::from_be_bytes(*since))))
}

/// A span without the prefix of its bucket.
fn plain_span(span: &Span) -> Span {
    Span::new(
        span.start.slice_ref(keys::plain(&span.start)),
        span.end.slice_ref(keys::plain(&span.end)),
    )
}

/// The storage that a span begins in.
fn storage_of(span: &Span) -> Option<ObjectId> {
    // The start of a span may end before the id of an index.
    let padded = [&span.start[..], &[0; size_of::<IndexId>()]].concat();
    Some(ObjectId(keys::table_and_index(&padded)?.0))
}

/// The placement that is kept for a storage, if a span has all its keys outside of groups.
fn placement_of<'a>(catalog: &'a CatalogSnapshot, span: &Span) -> Option<&'a Arc<KeptPlacement>> {
    let storage = storage_of(span)?;
    catalog.kept_placement(storage).filter(|_| *span == outside_of_groups(storage))
}

fn outside_of_groups(storage: ObjectId) -> Span {
    Span::of_prefix(keys::table_prefix(storage.0))
}

/// The plain keys that the catalog and running restores use, or may use later: the end of each span
/// by its start. They stand for the keys in every bucket too.
#[derive(Debug, Default)]
struct Used(BTreeMap<Bytes, Bytes>);

impl Used {
    fn of(catalog: &CatalogSnapshot) -> Self {
        let mut used = Self::default();
        for table in catalog.tables() {
            std::iter::once(&**table)
                .chain(table.before.as_deref())
                .for_each(|table| used.add_table(table));
        }
        for sequence in catalog.sequences() {
            used.add(Span::of_prefix(keys::table_prefix(sequence.id.0)));
        }
        used
    }

    fn add_table(&mut self, table: &TableDef) {
        for index in &table.indexes {
            self.add(Span::of_prefix(table.index_prefix(index.id)));
        }
        let future = table.index_prefix(IndexId(table.next_index_id));
        self.add(Span::new(future, prefix_end(&table.prefix())));
    }

    fn add(&mut self, span: Span) {
        let mut span = plain_span(&span);
        while let Some((start, end)) = self.last_met_by(&span) {
            self.0.remove(&start);
            span = Span::new(span.start.min(start), span.end.max(end));
        }
        self.0.insert(span.start, span.end);
    }

    /// The last used span that has a key of this one.
    fn last_met_by(&self, span: &Span) -> Option<(Bytes, Bytes)> {
        let mut below = self.0.range::<[u8], _>((Unbounded, Excluded(&span.end[..])));
        let (start, end) = below.next_back().filter(|(_, end)| **end > span.start)?;
        Some((start.clone(), end.clone()))
    }

    fn meets(&self, span: &Span) -> bool {
        self.last_met_by(&plain_span(span)).is_some()
    }

    /// The other keys of tables, and all keys of groups.
    fn gaps(&self) -> Vec<Span> {
        let all = Span::of_prefix(Bytes::from_static(&[TABLE_TAG]));
        let starts = std::iter::once(&all.start).chain(self.0.values());
        let gaps = starts.zip(self.0.keys().chain([&all.end]));
        let gaps = gaps.map(|(start, end)| Span::new(start.clone(), end.clone()));
        gaps.filter(|gap| !gap.is_empty())
            .chain([Span::of_prefix(Bytes::from_static(&[GROUP_TAG]))])
            .collect()
    }

    /// The span around a row in which all keys are used or none is, and whether they are. An unused
    /// one is the row's table or else its index.
    fn around(&self, key: &[u8]) -> Option<(Span, bool)> {
        let (storage, index) = keys::table_and_index(key)?;
        let table = Span::of_prefix(keys::table_prefix(storage));
        let index = Span::of_prefix(keys::index_prefix(storage, index));
        let (span, is_used) = match self.last_met_by(&index) {
            Some((start, end)) => (Span::new(start, end), true),
            None => (if self.meets(&table) { index } else { table }, false),
        };
        let within = |bucket: Bucket| Span::new(bucket.key(&span.start), bucket.key(&span.end));
        Some((Bucket::of(key).map_or_else(|| span.clone(), within), is_used))
    }
}

impl SchemaChanger {
    /// Frees spans in the background, after the barrier of the change that dropped them. What a
    /// failure leaves is found by the next search.
    pub(super) fn collect(self: &Arc<Self>, garbage: Vec<Span>) {
        if garbage.is_empty() {
            return;
        }
        let changer = self.clone();
        runtime::spawn(async move {
            if let Err(error) = changer.discard_all(garbage).await {
                tracing::debug!(%error, "dropped storage is freed later");
            }
        });
    }

    /// Frees spans, and lets the ranges of groups merge that have lost their last table.
    async fn discard_all(&self, spans: Vec<Span>) -> Result<(), SqlError> {
        let buckets = spans.iter().filter_map(|span| Bucket::of(&span.start));
        let mut groups: BTreeSet<u32> = buckets.map(|bucket| bucket.group).collect();
        self.discard_each(spans).await?;
        let catalog = self.catalog.current();
        for group in catalog.linked_tables(Link::Sharded).filter_map(|table| table.group()) {
            groups.remove(&group.id);
        }
        for span in groups.into_iter().map(|group| Span::of_prefix(keys::group_prefix(group))) {
            self.cluster.unsplit_all(&span.start, &span.end).await?;
        }
        Ok(())
    }

    /// Frees spans. All spans of a placed storage are recorded together, because its old versions
    /// need the placement too.
    async fn discard_each(&self, mut spans: Vec<Span>) -> Result<(), SqlError> {
        let catalog = self.catalog.current();
        let placed = spans.iter().filter_map(|span| placement_of(&catalog, span));
        for kept in Vec::from_iter(placed) {
            let now = self.kv.clock().now();
            let keys = kept.keys();
            let records = keys.iter().map(|span| record(SystemClass::Garbage, span, now));
            write_all(&self.kv, records.collect()).await?;
            spans.retain(|span| storage_of(span) != Some(kept.storage));
        }
        for span in spans {
            self.discard(span).await?;
        }
        Ok(())
    }

    async fn discard(&self, span: Span) -> Result<(), SqlError> {
        // An index that the catalog keeps after its build has failed may be built again under the
        // same id, so its span must not be cleared later.
        if self.holds_much(&span).await? && !Used::of(&*self.catalog.refresh().await?).meets(&span)
        {
            let now = self.kv.clock().now();
            write_all(&self.kv, vec![record(SystemClass::Garbage, &span, now)]).await
        } else {
            delete_all(&self.kv, span.clone()).await?;
            if Bucket::of(&span.start).is_some() && !self.cluster.is_split(&span).await {
                return Ok(());
            }
            self.cluster.unsplit_all(&span.start, &span.end).await
        }
    }

    /// Whether a span holds more than one small transaction would delete.
    async fn holds_much(&self, span: &Span) -> Result<bool, SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        let rows_max = self.kv.large.limits().part_keys;
        let mut left = Some(span.clone());
        let mut rows = 0;
        let mut bytes = 0;
        while let Some(span) = left {
            let request =
                ScanRequest { rows_max: Some(rows_max as u64 + 1), ..ScanRequest::all(span) };
            let page = match txn.scan(request).await {
                // The rows of a prepared transaction are too many for the disk.
                Err(error) if error.sqlstate == SqlState::DISK_FULL => return Ok(true),
                page => page?,
            };
            rows += page.rows.len();
            bytes += page.rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            if rows > rows_max || bytes > DELETED_BYTES_MAX {
                return Ok(true);
            }
            left = page.resume;
        }
        Ok(false)
    }

    /// Clears the recorded spans that are due. With `searches` it also searches for other spans,
    /// and returns whether that was possible.
    pub async fn collect_garbage(
        &self,
        restores: &dyn Restores,
        searches: bool,
    ) -> Result<bool, SqlError> {
        self.clear_due(restores).await?;
        if !searches {
            return Ok(false);
        }
        self.free_leaks(restores).await
    }

    /// The recorded spans.
    async fn recorded(&self, class: SystemClass) -> Result<Vec<Record>, SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        let records = txn.scan_all(Span::of_prefix(keys::system_prefix(class))).await?;
        records.into_iter().filter(|(key, _)| *key != ahead_key()).map(decode_record).collect()
    }

    /// What is used now, and the version of its catalog. The markers are read first: a restore's
    /// ids pass from its marker to the catalog.
    async fn used(&self, restores: &dyn Restores) -> Result<(Used, u64), SqlError> {
        let restored = restores.storage().await?;
        let catalog = self.catalog.refresh().await?;
        let mut used = Used::of(&catalog);
        restored.into_iter().filter(|span| !span.is_empty()).for_each(|span| used.add(span));
        Ok((used, catalog.version()))
    }

    /// Asks the ranges to clear the recorded spans whose GC window has passed.
    async fn clear_due(&self, restores: &dyn Restores) -> Result<(), SqlError> {
        let records = self.recorded(SystemClass::Garbage).await?;
        let now = self.kv.clock().now();
        // The ranges decide. This only saves asking them during the GC window.
        let is_due = |(_, since): &Record| {
            since.bound_after(self.catalog.gc_window) <= now
                || Bug::ClearedUnderReaders.is_injected()
        };
        let (due, later) = records.into_iter().partition(is_due);
        self.clear_recorded(restores, (due, later), Readers::Spared).await.map(drop)
    }

    /// The spans that wait to be cleared, after a search for those that are not recorded yet.
    ///
    /// # Errors
    /// The records or their spans cannot be read.
    pub async fn dropped_storage(&self, restores: &dyn Restores) -> Result<Dropped, SqlError> {
        let mut is_complete = self.free_leaks(restores).await.unwrap_or(false);
        let records = self.recorded(SystemClass::Garbage).await?;
        let mut large = Vec::new();
        for record in &records {
            // A span whose range does not answer must not keep the others from being freed.
            match self.holds_much(&record.0).await {
                Ok(is_large) => large.extend(is_large.then(|| record.clone())),
                Err(_) => is_complete = false,
            }
        }
        Ok(Dropped { records, large, is_complete })
    }

    /// Clears the spans that are unused since `upto` or longer, without waiting for older readers
    /// (rule S10). A range obeys only if it has no other keys, so ranges are split around the large
    /// spans. Returns whether all of those are clear.
    ///
    /// # Errors
    /// A range does not answer, or cannot be split.
    pub async fn clear_at_once(
        &self,
        restores: &dyn Restores,
        dropped: &Dropped,
        upto: Timestamp,
    ) -> Result<bool, SqlError> {
        for _ in 0..SPLIT_ATTEMPTS_MAX {
            let records = dropped.records.iter().cloned().partition(|(_, since)| *since <= upto);
            let mut refused = self.clear_recorded(restores, records, Readers::Failed).await?;
            refused.retain(|record| record.1 <= upto && dropped.large.contains(record));
            if refused.is_empty() {
                return Ok(true);
            }
            // From the last key on, because the new range of a split serves only after a while.
            let bounds = refused.into_iter().rev().flat_map(|(span, _)| [span.end, span.start]);
            self.cluster.split_for_now(bounds.collect()).await?;
            runtime::pause(SPLIT_PAUSE).await;
        }
        Ok(false)
    }

    /// Asks the ranges to clear the `due` spans. `left` has all other records. Returns those, and
    /// the due ones that are not clear.
    async fn clear_recorded(
        &self,
        restores: &dyn Restores,
        (due, mut left): (Vec<Record>, Vec<Record>),
        readers: Readers,
    ) -> Result<Vec<Record>, SqlError> {
        if due.is_empty() {
            return self.forget_placements(Vec::new()).await.map(|()| left);
        }
        let (used, _) = self.used(restores).await?;
        let catalog = self.catalog.current();
        let mut placed = Vec::new();
        for (span, since) in due {
            if used.meets(&span) {
                tracing::error!(key = %keys::Pretty(&span.start), "storage in use was to be freed");
            } else if self.clear(span.clone(), since, readers).await? {
                self.cluster.unsplit_all(&span.start, &span.end).await?;
                if let Some(kept) = placement_of(&catalog, &span) {
                    // This record stays until the placement is gone.
                    placed.push(kept.storage);
                    continue;
                }
            } else {
                left.push((span, since));
                continue;
            }
            write_all(&self.kv, vec![WriteOp::delete(record_key(&span))]).await?;
        }
        placed.retain(|storage| left.iter().all(|(span, _)| storage_of(span) != Some(*storage)));
        self.forget_placements(placed.clone()).await?;
        for storage in placed {
            let record = record_key(&outside_of_groups(storage));
            write_all(&self.kv, vec![WriteOp::delete(record)]).await?;
        }
        Ok(left)
    }

    /// Deletes the kept placements of cleared storage, and those that tables have taken over.
    async fn forget_placements(&self, cleared: Vec<ObjectId>) -> Result<(), SqlError> {
        let catalog = self.catalog.current();
        let is_taken = |kept: &Arc<KeptPlacement>| catalog.table_of_storage(kept.storage).is_some();
        if !cleared.is_empty() || catalog.kept_placements().any(is_taken) {
            self.commit_step(Step::ForgetPlacements(cleared)).await?;
        }
        Ok(())
    }

    /// Returns whether every range has cleared its share of the span.
    async fn clear(
        &self,
        span: Span,
        since: Timestamp,
        readers: Readers,
    ) -> Result<bool, SqlError> {
        let sender = self.kv.sender();
        let mut left = Some(span);
        let mut is_clear = true;
        while let Some(span) = left {
            let shares;
            (shares, left) = self.kv.shares_of(span, false, CLEARS_AT_ONCE).await?;
            let request = |Span { start, end }| {
                let key = start.clone();
                let at_once = readers == Readers::Failed;
                let clear = pb::ClearSpanRequest { start, end, unused_since: since.0, at_once };
                Outgoing { key, body: range_request::Body::ClearSpan(clear) }
            };
            let answers = sender.round(shares.into_iter().map(request).collect(), ATTEMPT_TIMEOUT);
            let answers = answers.await;
            let done = range_response::Body::ClearSpan(pb::ClearSpanResponse { is_clear: true });
            let is_done = |answer: &Result<_, _>| answer.as_ref().is_ok_and(|body| *body == done);
            is_clear &= answers.iter().all(is_done);
            // If it is too early for all of these ranges, the others can wait for the next round.
            if answers.iter().all(|answer| answer.is_ok() && !is_done(answer)) {
                break;
            }
        }
        Ok(is_clear)
    }

    /// Asks for a search soon, because a change that has stored rows ahead has failed.
    pub fn suspect_leak(&self) {
        self.suspects_leak.store(true, Ordering::Relaxed);
    }

    /// Whether a search was asked for since the last call.
    pub fn take_suspicion(&self) -> bool {
        self.suspects_leak.swap(false, Ordering::Relaxed)
    }

    /// Makes sure that each change which has ingested rows has committed or never will (rule I5). A
    /// block validates [`ahead_key`] and a template copy the catalog's version, so this writes
    /// both. It fails while a block holds its lock on the former.
    async fn end_commits_ahead(&self) -> Result<(), SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        let lock = RowLock { wait: LockWait::NoWait, ..RowLock::of_write(LockStrength::Update) };
        txn.lock_key(ahead_key(), lock).await?;
        let txn = take_turn(&txn, 0).await?;
        txn.write(WriteOp::put(ahead_key(), Bytes::new()))?;
        let version = txn.get(vec![version_key()]).await?.pop().flatten();
        txn.write(WriteOp { key: version_key(), value: version, must_be_absent: false })?;
        txn.commit_writes().await
    }

    /// Finds storage that has rows or a placement, and that neither the catalog nor a record names.
    async fn find_leaks(&self, restores: &dyn Restores) -> Result<Vec<Span>, SqlError> {
        let (mut known, _) = self.used(restores).await?;
        for class in [SystemClass::Garbage, SystemClass::KeptStorage] {
            self.recorded(class).await?.into_iter().for_each(|(span, _)| known.add(span));
        }
        let mut gaps = known.gaps();
        let catalog = self.catalog.current();
        let placed = catalog.kept_placements().map(|kept| outside_of_groups(kept.storage));
        let mut found = Vec::from_iter(placed.filter(|span| !known.meets(span)));
        while !gaps.is_empty() {
            let some = gaps.split_off(gaps.len().saturating_sub(CLEARS_AT_ONCE));
            let first_row =
                |gap: &Span| ScanRequest { rows_max: Some(1), ..ScanRequest::all(gap.clone()) };
            let txn = Arc::new(Txn::begin(self.kv.clone(), true));
            let pages = txn.clone().scan_each(some.iter().map(first_row).collect()).await;
            for (gap, page) in some.iter().zip(pages) {
                let page = match page {
                    Err(error) if error.sqlstate == SqlState::DISK_FULL => {
                        txn.scan_upto_unwritten(first_row(gap)).await?
                    }
                    page => page?,
                };
                // A block may use a sequence that is not in the catalog yet.
                let row = page.rows.first().filter(|(key, _)| !is_sequence_value(key));
                let Some((span, is_used)) = row.and_then(|(key, _)| known.around(key)) else {
                    gaps.extend(page.resume);
                    continue;
                };
                // The next bucket is searched side by side with the rest of this one.
                let cut =
                    Bucket::of(&span.end).map_or(gap.end.clone(), Bucket::end).min(gap.end.clone());
                let rest =
                    [Span::new(span.end.clone(), cut.clone()), Span::new(cut, gap.end.clone())];
                gaps.extend(rest.into_iter().filter(|span| !span.is_empty()));
                found.extend((!is_used).then_some(span));
            }
        }
        Ok(found)
    }

    /// After a recovery, returns the largest id of a storage that the catalog does not name. If the
    /// catalog may have lost definitions, such storage is never freed (rule U1).
    pub async fn account_for_unknown_storage(
        &self,
        restores: &dyn Restores,
        has_lost_definitions: bool,
    ) -> Result<u64, SqlError> {
        let mut spans = self.find_leaks(restores).await?;
        let now = self.kv.clock().now();
        for span in spans.iter().filter(|_| has_lost_definitions) {
            tracing::warn!(key = %keys::Pretty(&span.start), "keeps rows that no table uses");
            write_all(&self.kv, vec![record(SystemClass::KeptStorage, span, now)]).await?;
        }
        for class in [SystemClass::Garbage, SystemClass::KeptStorage] {
            spans.extend(self.recorded(class).await?.into_iter().map(|(span, _)| span));
        }
        Ok(spans.iter().filter_map(storage_of).map(|id| id.unmarked().0).max().unwrap_or(0))
    }

    /// Frees the storage that [`Self::find_leaks`] finds. Returns `false` if it must wait, because
    /// the catalog has damaged definitions, or a recovery may be under way.
    async fn free_leaks(&self, restores: &dyn Restores) -> Result<bool, SqlError> {
        let report = self.cluster.report().await?;
        let members = self.cluster.adopt_members(&report);
        // A node with a full disk does not lead, but it answers.
        let is_down = |load: &&pb::NodeLoad| !load.up && !load.disk_full;
        if report.loads.iter().filter(is_down).any(|load| members.contains(&NodeId(load.node_id)))
            || self.catalog.refresh().await?.damaged().next().is_some()
        {
            return Ok(false);
        }
        let mut found = self.find_leaks(restores).await?;
        if found.is_empty() {
            return Ok(true);
        }
        self.end_commits_ahead().await?;
        // Storage that had a row and is not in a later catalog is never used again.
        let (used, version) = self.used(restores).await?;
        self.barrier.wait_for_all(version, Disturbed::Everything).await?;
        found.retain(|span| !used.meets(span));
        for span in &found {
            tracing::info!(key = %keys::Pretty(&span.start), "frees storage that no table uses");
        }
        self.discard_each(found).await?;
        Ok(true)
    }
}

fn is_sequence_value(key: &[u8]) -> bool {
    key.get(keys::table_prefix(0).len()..) == Some(VALUE_SUFFIX)
}
