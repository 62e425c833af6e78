//! The changes of one interval of time, from all ranges, in the order of their groups and keys.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use quorate_kvclient::polls::{Poller, Wanted};
use quorate_planner::catalog::store::codec::object_in;
use quorate_planner::catalog::stream_records::{RowRecord, StreamRecord, id_in, records_of};
use quorate_planner::catalog::{
    CatalogSnapshot, IndexId, ObjectId, TableDef, catalog_span, decode_catalog,
};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::kv::Span;
use quorate_planner::row::primary_key_of_entry;
use quorate_proto::{Timestamp, pb};
use quorate_services::schema::reading::lifted;
use quorate_spill::{Sorted, Sorter};
use quorate_txn::keys::{SYSTEM_TAG, table_and_index};

use super::relation::{Publishing, other_keys};
use crate::database::catalog_of;
use crate::plugins::Selection;
use crate::position::Group;

/// The memory at which a window's changes go to disk.
const MEMORY_BYTES: usize = 16 << 20;
/// The most versions of the catalog in one window.
const VERSIONS_MAX: usize = 1_024;

// The flags of a record.
const EXISTED: u8 = 1;
const HAS_OLD: u8 = 1 << 1;
const HAS_NEW: u8 = 1 << 2;
const TAKES_KEY: u8 = 1 << 3;
const IS_ROW_RECORD: u8 = 1 << 4;

/// The catalog from a group on.
#[derive(Clone)]
pub(super) struct Version {
    /// The catalog of all databases as it is stored.
    pub stored: Arc<CatalogSnapshot>,
    /// The format of that catalog, if it has no level.
    pub origin: u32,
    /// The lifted catalog of the slot's database.
    pub catalog: Arc<CatalogSnapshot>,
    /// The objects whose definitions the group has changed.
    pub changed: Vec<ObjectId>,
}

/// What a group has done to a key.
#[derive(Debug)]
pub(super) struct RowChange {
    pub key: Bytes,
    pub existed: bool,
    /// The row before. An update of a keyed table comes without it.
    pub old: Option<Bytes>,
    pub new: Option<Bytes>,
    /// The row has taken a unique value from another one.
    pub takes_key: bool,
    /// The records about the key, each with its id.
    pub records: Vec<(u128, RowRecord)>,
    /// The timestamps of its versions; empty if it has none.
    pub written: RangeInclusive<u64>,
    /// The same for its records.
    pub recorded: RangeInclusive<u64>,
}

/// See the module.
pub(super) struct Window {
    /// The last group that the window covers.
    pub upto: Group,
    /// The size of its changes.
    pub bytes: usize,
    /// Before this timestamp, some ranges find changes only by a scan.
    pub indexed_after: Timestamp,
    versions: VecDeque<(Group, Version)>,
    changes: Peekable<Sorted>,
}

impl Version {
    fn of(stored: CatalogSnapshot, (database, origin): (ObjectId, u32)) -> SqlResult<Self> {
        let stored = Arc::new(stored);
        let catalog = catalog_of(&lifted(&stored, origin), database)?;
        Ok(Self { stored, origin, catalog, changed: Vec::new() })
    }

    /// Reads the whole catalog as it was after a group.
    pub async fn read(
        poller: &Poller,
        (database, origin): (ObjectId, u32),
        group: Group,
    ) -> SqlResult<Self> {
        let mut rows = Vec::new();
        let mut take = |row| {
            rows.push(row);
            Ok(())
        };
        poller.rows(vec![catalog_span()], group.last(), &mut take).await?;
        let stored = decode_catalog(rows.iter().map(|row| (&row.key[..], &row.value[..])))?;
        Self::of(stored, (database, origin))
    }

    /// The keys that a poll needs while this version holds.
    pub fn wanted(&self, database: ObjectId, selection: &Selection) -> Wanted {
        let catalog = &self.catalog;
        let stored = catalog.tables().filter(|table| table.partitioning.is_none());
        let mut wanted = Wanted { spans: vec![records_of(database)], ..Wanted::default() };
        for publishing in stored.filter_map(|table| Publishing::of(catalog, table, selection)) {
            let table = &publishing.table;
            for index in other_keys(table).map(|index| index.id).chain([IndexId::PRIMARY]) {
                wanted.spans.push(match table.group_of(index) {
                    Some((group, _)) => group.span(),
                    None => Span::of_prefix(table.index_prefix(index)),
                });
            }
            wanted.storages.push(table.storage_id.0);
            wanted.keyed.extend(publishing.is_keyed().then_some(table.storage_id.0));
        }
        tidy(&mut wanted);
        Wanted { scans: selection.scans, ..wanted }
    }
}

fn tidy(wanted: &mut Wanted) {
    wanted.spans.sort();
    wanted.spans.dedup();
    for ids in [&mut wanted.storages, &mut wanted.keyed] {
        ids.sort_unstable();
        ids.dedup();
    }
}

/// Adds what a poll needs for another version of the catalog.
fn widen(wanted: &mut Wanted, other: Wanted) {
    let needs_old = |of: &Wanted, id: &u64| {
        of.storages.binary_search(id).is_ok() && of.keyed.binary_search(id).is_err()
    };
    let keyed = wanted.keyed.iter().chain(&other.keyed);
    let keyed = keyed.filter(|id| !needs_old(wanted, id) && !needs_old(&other, id));
    wanted.keyed = keyed.copied().collect();
    wanted.spans.extend(other.spans);
    wanted.storages.extend(other.storages);
    tidy(wanted);
}

/// The row that has taken the entry of another in a unique index.
fn taker(table: &TableDef, index: IndexId, change: &pb::RowChange) -> SqlResult<Option<Bytes>> {
    let index = other_keys(table).find(|known| known.id == index);
    let (Some(index), Some(old), Some(new)) = (index, &change.old, &change.new) else {
        return Ok(None);
    };
    let [giver, taker] =
        [old, new].map(|entry| primary_key_of_entry(table, index, &change.key, entry));
    let taker = taker?;
    Ok((giver? != taker).then_some(taker))
}

fn sort_key(ts: u64, key: &[u8]) -> Vec<u8> {
    [&Group::of(Timestamp(ts)).start().0.to_be_bytes(), key].concat()
}

fn push(sorter: &mut Sorter, change: &pb::RowChange) -> SqlResult<usize> {
    let pb::RowChange { key, ts, existed, old, new } = change;
    let flags = [(*existed, EXISTED), (old.is_some(), HAS_OLD), (new.is_some(), HAS_NEW)];
    let flags = flags.iter().filter(|(is_set, _)| *is_set).fold(0, |all, (_, flag)| all | flag);
    let [old, new] = [old, new].map(|row| row.as_deref().unwrap_or_default());
    let lengths = [old, new].map(|row| (row.len() as u32).to_be_bytes());
    let record = [&[flags][..], &ts.to_be_bytes(), lengths.as_flattened(), old, new];
    sorter.push(&sort_key(*ts, key), &record)?;
    Ok(key.len() + record.iter().map(|part| part.len()).sum::<usize>())
}

/// Files the record of a row under each key of the row. Returns its size, or `None` for any other.
fn push_row_record(sorter: &mut Sorter, change: &pb::RowChange) -> SqlResult<Option<usize>> {
    let value = change.new.as_ref().filter(|_| change.key.first() == Some(&SYSTEM_TAG));
    let Some((value, StreamRecord::Row(record))) =
        value.and_then(|value| Some((value, StreamRecord::decode(value.clone())?)))
    else {
        return Ok(None);
    };
    let new_key = record.new.map(|(key, _)| key).filter(|key| Some(key) != record.old_key.as_ref());
    let id = id_in(&change.key).to_be_bytes();
    let length = (value.len() as u32).to_be_bytes();
    for key in record.old_key.iter().chain(&new_key) {
        let filed = [&[IS_ROW_RECORD][..], &change.ts.to_be_bytes(), &id, &length, value];
        sorter.push(&sort_key(change.ts, key), &filed)?;
    }
    Ok(Some(value.len()))
}

fn widened(times: &RangeInclusive<u64>, ts: u64) -> RangeInclusive<u64> {
    ts.min(*times.start())..=ts.max(*times.end())
}

impl RowChange {
    /// Joins what is filed under a key: the row before the first version, and after the last.
    fn of(key: Bytes, mut filed: Bytes) -> Self {
        let never = RangeInclusive::new(u64::MAX, 0);
        let mut change = Self {
            key,
            existed: false,
            old: None,
            new: None,
            takes_key: false,
            records: Vec::new(),
            written: never.clone(),
            recorded: never,
        };
        while filed.has_remaining() {
            let flags = filed.get_u8();
            if flags == TAKES_KEY {
                change.takes_key = true;
                continue;
            }
            let ts = filed.get_u64();
            if flags == IS_ROW_RECORD {
                let id = filed.get_u128();
                let length = filed.get_u32() as usize;
                if let Some(StreamRecord::Row(record)) =
                    StreamRecord::decode(filed.split_to(length))
                {
                    change.records.push((id, record));
                }
                change.recorded = widened(&change.recorded, ts);
                continue;
            }
            let [old, new] = [filed.get_u32(), filed.get_u32()];
            let [old, new] = [old, new].map(|length| filed.split_to(length as usize));
            if ts < *change.written.start() {
                change.existed = flags & EXISTED != 0;
                change.old = (flags & HAS_OLD != 0).then_some(old);
            }
            if ts > *change.written.end() {
                change.new = (flags & HAS_NEW != 0).then_some(new);
            }
            change.written = widened(&change.written, ts);
        }
        change
    }
}

/// The versions of the catalog in an interval, and the last group that they cover.
async fn versions_in(
    poller: &Poller,
    (database, first): (ObjectId, &Version),
    (after, mut upto): (Group, Group),
) -> SqlResult<(VecDeque<(Group, Version)>, Group)> {
    let mut writes: BTreeMap<Group, BTreeMap<_, _>> = BTreeMap::new();
    let mut take = |change: pb::RowChange| {
        let of_group = writes.entry(Group::of(Timestamp(change.ts))).or_default();
        of_group.insert((change.ts, change.key), change.new);
        if writes.len() > VERSIONS_MAX {
            writes.pop_last();
        }
        Ok(())
    };
    let wanted = Wanted { spans: vec![catalog_span()], ..Wanted::default() };
    poller.changes(&wanted, (after.last(), upto.last()), &mut take).await?;
    if let Some(last) = writes.keys().last().filter(|_| writes.len() == VERSIONS_MAX) {
        upto = *last;
    }
    let mut versions: VecDeque<(Group, Version)> = VecDeque::new();
    for (group, writes) in writes {
        let before = &versions.back().map_or(first, |(_, version)| version).stored;
        let rows = writes.iter().map(|((_, key), value)| (&key[..], value.as_deref()));
        // Only a whole read decides which definitions are damaged (rule D8).
        let is_sound = before.damaged().next().is_none();
        let version = match is_sound.then(|| before.with_rows(rows)) {
            Some(Ok(stored)) => Version::of(stored, (database, first.origin))?,
            _ => Version::read(poller, (database, first.origin), group).await?,
        };
        let changed = BTreeSet::from_iter(writes.keys().filter_map(|(_, key)| object_in(key)));
        versions.push_back((group, Version { changed: changed.into_iter().collect(), ..version }));
    }
    Ok((versions, upto))
}

impl Window {
    /// Polls the groups after one, up to another or fewer. `first` is the catalog at the beginning,
    /// with the keys that it needs.
    pub async fn poll(
        poller: &Poller,
        (database, selection): (ObjectId, &Selection),
        (first, wanted): (&Version, &Wanted),
        (after, upto): (Group, Group),
    ) -> SqlResult<Self> {
        let (versions, upto) = versions_in(poller, (database, first), (after, upto)).await?;
        let mut wanted = std::borrow::Cow::Borrowed(wanted);
        for (_, version) in &versions {
            widen(wanted.to_mut(), version.wanted(database, selection));
        }
        let mut sorter = Sorter::new(MEMORY_BYTES);
        let mut bytes = 0;
        let mut take = |change: pb::RowChange| {
            let entry = table_and_index(&change.key).filter(|of| of.1 != IndexId::PRIMARY.0);
            let Some((storage, index)) = entry else {
                bytes += match push_row_record(&mut sorter, &change)? {
                    Some(size) => size,
                    None => push(&mut sorter, &change)?,
                };
                return Ok(());
            };
            let later = versions.partition_point(|(group, _)| group.start().0 <= change.ts);
            let version = later.checked_sub(1).map_or(first, |place| &versions[place].1);
            let table = version.catalog.table_of_storage(ObjectId(storage)).map(TableDef::readable);
            let table = table.filter(|table| table.storage_id.0 == storage);
            match table.map(|table| taker(&table, IndexId(index), &change)).transpose()? {
                Some(Some(row)) => sorter.push(&sort_key(change.ts, &row), &[&[TAKES_KEY]]),
                _ => Ok(()),
            }
        };
        let indexed_after = poller.changes(&wanted, (after.last(), upto.last()), &mut take).await?;
        Ok(Self { upto, bytes, indexed_after, versions, changes: sorter.finish()?.peekable() })
    }

    fn next_change_group(&mut self) -> SqlResult<Option<Group>> {
        let Some(next) = self.changes.peek() else { return Ok(None) };
        let (key, _) = next.as_ref().map_err(SqlError::clone)?;
        Ok(Some(Group::of(Timestamp((&key[..]).get_u64()))))
    }

    /// The next group with changes, and the catalog after it if it changes that.
    pub fn next_group(&mut self) -> SqlResult<Option<(Group, Option<Version>)>> {
        let of_catalog = self.versions.front().map(|(group, _)| *group);
        let Some(group) = self.next_change_group()?.into_iter().chain(of_catalog).min() else {
            return Ok(None);
        };
        let version = self.versions.pop_front_if(|(of, _)| *of == group);
        Ok(Some((group, version.map(|(_, version)| version))))
    }

    /// The next change of a group whose key passes a test. Records come before rows.
    pub fn next_change(
        &mut self,
        group: Group,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> SqlResult<Option<RowChange>> {
        if self.next_change_group()? != Some(group) {
            return Ok(None);
        }
        let start = size_of::<Group>();
        let next =
            self.changes.next_if(|next| next.as_ref().is_ok_and(|of| is_wanted(&of.0[start..])));
        Ok(next.transpose()?.map(|(key, records)| RowChange::of(key.slice(start..), records)))
    }
}
