//! Copies the tables of a shard group into storage with other buckets, beside their writers (rule
//! G6). Nobody else reads or writes that storage.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::polls::{Poller, Wanted};
use quorate_kvclient::retry::retrying_idempotent;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{CatalogSnapshot, IndexId, TableDef};
use quorate_planner::ddl::tables::buckets::BucketCopy;
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::kv::{KvTxn as _, Unread, WriteOp};
use quorate_planner::rows::ops::reads::GETS_PER_REQUEST;
use quorate_proto::pb;
use quorate_spill::Sorter;
use quorate_txn::keys::split_table_key;

use super::backfill::{Backfiller, Indexing, OfTable};
use crate::bulk::sources::{Reader, page_of};
use crate::bulk::{Page, Transformation};
use crate::jobs;

/// The memory at which the keys of changed rows go to disk.
const KEYS_BYTES_MAX: usize = 16 << 20;

/// Turns the rows and index entries of a table into those of its copy.
struct Rekeying {
    copy: TableDef,
}

impl Rekeying {
    fn write(&self, key: &[u8], value: Option<Bytes>) -> SqlResult<WriteOp> {
        let (_, index, columns) =
            split_table_key(key).ok_or_else(|| SqlError::internal("a key without its table"))?;
        let plain = [&self.copy.index_prefix(IndexId(index))[..], columns].concat();
        let key = self.copy.stored_key(IndexId(index), plain.into())?;
        Ok(WriteOp { key, value, must_be_absent: false })
    }
}

#[async_trait]
impl Transformation for Rekeying {
    async fn writes(&self, page: &Page) -> SqlResult<Vec<WriteOp>> {
        let rows = page.rows.iter().map(|(key, value)| self.write(key, Some(value.clone())));
        rows.chain(page.absent.iter().map(|key| self.write(key, None))).collect()
    }
}

impl OfTable for Rekeying {}

/// One table of the group.
struct Member {
    table: Arc<TableDef>,
    rekeying: Arc<Rekeying>,
    secondary: Vec<Indexing>,
}

/// The copy of a group, which equals the group at one snapshot.
pub(super) struct GroupCopy<'a> {
    kv: &'a Arc<KvClient>,
    members: Vec<Member>,
    snapshot: Arc<Txn>,
}

impl<'a> GroupCopy<'a> {
    /// Copies all rows and entries of the present snapshot.
    pub async fn load(
        (kv, backfiller): (&'a Arc<KvClient>, &Backfiller),
        catalog: &Arc<CatalogSnapshot>,
        copy: &BucketCopy,
    ) -> SqlResult<Self> {
        let mut members = Vec::new();
        for (place, table) in copy.change.members.iter().enumerate() {
            let indexes = table.indexes[1..].iter().filter(|index| index.has_entries());
            let secondary = indexes.map(|index| backfiller.indexing(catalog, table, index.clone()));
            members.push(Member {
                table: table.clone(),
                rekeying: Arc::new(Rekeying { copy: copy.moved(place, table) }),
                secondary: secondary.collect::<SqlResult<_>>()?,
            });
        }
        let snapshot = Arc::new(Txn::begin_fixed(kv.clone()));
        for Member { table, rekeying, .. } in &members {
            let spans = table.indexes.iter().flat_map(|index| table.index_spans(index.id));
            let spans = Unread::new(spans.collect());
            backfiller.write_all(spans, Reader::In(&snapshot), rekeying.clone()).await?;
        }
        Ok(Self { kv, members, snapshot })
    }

    /// Brings the copy to the present snapshot. While writers wait, the job cannot be paused.
    pub async fn catch_up(&mut self, do_writers_wait: bool) -> SqlResult<()> {
        let present = Arc::new(Txn::begin_fixed(self.kv.clone()));
        let mut changed = jobs::unless_canceled(self.changed_rows(&present)).await?.finish()?;
        let mut next = changed.next().transpose()?;
        while let Some(place) = next.as_ref().map(|(key, _)| place_in(key)) {
            let mut keys = Vec::new();
            while let Some((key, _)) =
                next.take_if(|(key, _)| place_in(key) == place && keys.len() < GETS_PER_REQUEST)
            {
                keys.push(key.slice(size_of::<u32>()..));
                next = changed.next().transpose()?;
            }
            jobs::unless_canceled(self.copy_rows(&self.members[place], &keys, &present)).await?;
            if !do_writers_wait {
                jobs::step(keys.len()).await?;
            }
        }
        self.snapshot = present;
        Ok(())
    }

    /// The keys of the rows that were written since the copy's snapshot, each after the place of
    /// its table.
    async fn changed_rows(&self, present: &Txn) -> SqlResult<Sorter> {
        let storage_of = |member: &Member| member.table.storage_id.0;
        let mut places = Vec::from_iter(self.members.iter().map(storage_of).zip(0_u32..));
        places.sort_unstable();
        let storages = Vec::from_iter(places.iter().map(|(storage, _)| *storage));
        let spans = Vec::from_iter(self.members[0].table.group().map(|group| group.span()));
        let wanted = Wanted { spans, keyed: storages.clone(), storages, scans: false };
        let mut keys = Sorter::new(KEYS_BYTES_MAX);
        let mut take = |pb::RowChange { key, .. }| {
            let row = split_table_key(&key).filter(|(_, index, _)| *index == IndexId::PRIMARY.0);
            match row.and_then(|(storage, ..)| wanted.storages.binary_search(&storage).ok()) {
                Some(at) => keys.push(&[&places[at].1.to_be_bytes(), &key[..]].concat(), &[]),
                None => Ok(()),
            }
        };
        let interval = (self.snapshot.read_ts(), present.read_ts());
        Poller::new(self.kv).changes(&wanted, interval, &mut take).await?;
        Ok(keys)
    }

    /// Copies the present state of some rows, and of each entry that they have or had. An entry is
    /// read and not computed, because it may have passed to a row of another call.
    async fn copy_rows(
        &self,
        member: &Member,
        keys: &[Bytes],
        present: &Arc<Txn>,
    ) -> SqlResult<()> {
        let rows = page_of(present, keys).await?;
        let mut writes = member.rekeying.writes(&rows).await?;
        if !member.secondary.is_empty() {
            let earlier = page_of(&self.snapshot, keys).await?;
            let mut entries = BTreeSet::new();
            for indexing in &member.secondary {
                let [old, new] = [indexing.writes(&earlier).await?, indexing.writes(&rows).await?]
                    .map(|all| BTreeSet::from_iter(all.into_iter().map(|op| (op.key, op.value))));
                entries.extend(old.symmetric_difference(&new).map(|(key, _)| key.clone()));
            }
            for keys in Vec::from_iter(entries).chunks(GETS_PER_REQUEST) {
                writes.extend(member.rekeying.writes(&page_of(present, keys).await?).await?);
            }
        }
        self.commit(&writes).await
    }

    /// An attempt with an unknown outcome conflicts with the one that succeeds, so it cannot land
    /// after that.
    async fn commit(&self, writes: &[WriteOp]) -> SqlResult<()> {
        retrying_idempotent(|| write_all(self.kv, writes.to_vec())).await
    }
}

fn place_in(sorted_key: &[u8]) -> usize {
    sorted_key.first_chunk().map_or(0, |place| u32::from_be_bytes(*place) as usize)
}
