//! Every key prefix of the one ordered keyspace, and the order-preserving encoding by which user
//! keys sort inside longer keys.
//!
//! `meta 0x01 | system 0x02 | table 0x03 / table id (8) / index id (4) / columns`; ids are
//! big-endian and of fixed width, so keys sort by id and one prefix never contains another's.
//! Columns are encoded by the planner. A table id with [`SHORT_KEYS`] is written as its length and
//! its significant bytes, and sorts after all others. The key of a table in a shard group follows
//! the prefix of its [`Bucket`]: `group 0x04 / group id (4) / bucket (2) / table 0x03 / …`.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_proto::pb;

/// The first byte of descriptors and allocators.
pub const META_TAG: u8 = 0x01;
/// The first byte of the catalog and other data of the system.
pub const SYSTEM_TAG: u8 = 0x02;
/// The first byte of rows and index entries.
pub const TABLE_TAG: u8 = 0x03;
/// The first byte of rows and index entries in shard groups.
pub const GROUP_TAG: u8 = 0x04;

/// Where the meta keyspace begins and the database's own keyspace ends downwards.
pub const META_START: &[u8] = &[META_TAG];
/// The first key of the database: system data and all tables lie at or above it.
pub const DB_START: &[u8] = &[SYSTEM_TAG];

const META_RANGE: u8 = 0x01;
const META_ALLOCATOR: u8 = 0x02;
const META_NODE: u8 = 0x03;
const META_SETTINGS: u8 = 0x04;
const META_EPOCH: u8 = 0x05;

/// The descriptor of the range that ends at `end` (exclusive; empty is beyond every key): the
/// first descriptor at or after `meta_range(key)` with a larger end holds `key`.
pub fn meta_range(end: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(end.len() + 3);
    key.put_slice(&[META_TAG, META_RANGE]);
    // Bounds sort by their bytes; the empty end sorts behind them all.
    key.put_u8(if end.is_empty() { 0x02 } else { 0x01 });
    key.put_slice(end);
    key.freeze()
}

/// The next id that was not given out.
pub fn meta_allocator() -> Bytes {
    Bytes::from_static(&[META_TAG, META_ALLOCATOR])
}

/// What is known of a node.
pub fn meta_node(node_id: u64) -> Bytes {
    let mut key = BytesMut::with_capacity(10);
    key.put_slice(&[META_TAG, META_NODE]);
    key.put_u64(node_id);
    key.freeze()
}

/// The state of a node's liveness epochs.
pub fn meta_epoch(node_id: u64) -> Bytes {
    [&[META_TAG, META_EPOCH][..], &node_id.to_be_bytes()].concat().into()
}

/// What holds for the whole cluster.
pub fn meta_settings() -> Bytes {
    Bytes::from_static(&[META_TAG, META_SETTINGS])
}

/// The parts of the system keyspace: the second byte of a key. The values are stored, so they never
/// change, and the compiler rejects two classes with the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum SystemClass {
    /// Definitions, roles and settings.
    Catalog = 0x10,
    /// Commit tokens.
    CommitTokens = 0x20,
    /// The register of the ids that transactions have asked for (rule R9).
    TransactionIds = 0x24,
    /// Keys that advisory locks and table locks take. Nothing is written under them, but stored
    /// data may have markers of restores here.
    AdvisoryLocks = 0x30,
    /// The holders of advisory locks (rule W9).
    AdvisoryGrants = 0x32,
    /// Markers of restores that are in progress.
    RestoreMarkers = 0x34,
    /// Backup schedules.
    Schedules = 0x38,
    /// Messages of `NOTIFY`.
    Notifications = 0x40,
    /// Marks of gateways that did not answer a schema change (rule N5), and the spans that their
    /// fences have missed (rule N9).
    AbsentGateways = 0x48,
    /// The leases under which gateways hold table locks (rule W5).
    LockLeases = 0x4c,
    /// Statistics of tables.
    Statistics = 0x50,
    /// Spans of dropped tables and indexes that are not cleared yet (rule I3).
    Garbage = 0x58,
    /// The time of the last recovery from a lost majority (rule U1).
    Recoveries = 0x60,
    /// Spans whose rows have outlived their definitions in such a recovery.
    KeptStorage = 0x64,
    /// Replication slots.
    Slots = 0x68,
    /// What a transaction tells the stream of changes besides its rows (rule O5).
    StreamRecords = 0x6c,
    /// Subscriptions and their progress (rule O6).
    Subscriptions = 0x70,
    /// The anchors of prepared transactions, by their names (rule P18). They never have a row.
    PreparedTransactions = 0x74,
    /// The owners of background tasks (rule J1).
    Claims = 0x78,
    /// The times up to which tasks have started their scheduled runs (rule J2).
    Timetables = 0x7c,
}

/// A key of the system keyspace; `rest` sorts inside the class.
pub fn system_key(class: SystemClass, rest: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(rest.len() + 2);
    key.put_slice(&[SYSTEM_TAG, class as u8]);
    key.put_slice(rest);
    key.freeze()
}

/// What stands for an advisory lock.
pub fn advisory_key(lock: &[u8]) -> Bytes {
    system_key(SystemClass::AdvisoryLocks, lock)
}

/// Whether a span has keys of advisory locks. An empty end is beyond every key.
pub fn has_advisory_keys(start: &[u8], end: &[u8]) -> bool {
    const CLASS: u8 = SystemClass::AdvisoryLocks as u8;
    start < &[SYSTEM_TAG, CLASS + 1][..] && (end.is_empty() || end > &[SYSTEM_TAG, CLASS][..])
}

/// The advisory lock of a key.
pub fn advisory_lock(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(&[SYSTEM_TAG, SystemClass::AdvisoryLocks as u8])
}

/// The prefix of a class of the system keyspace.
pub fn system_prefix(class: SystemClass) -> Bytes {
    system_key(class, &[])
}

/// Whether a key is one of the system keyspace whose changes the stream reads.
pub fn is_streamed_system_key(key: &[u8]) -> bool {
    const CLASSES: [u8; 2] = [SystemClass::Catalog as u8, SystemClass::StreamRecords as u8];
    matches!(key, [SYSTEM_TAG, class, ..] if CLASSES.contains(class))
}

/// The id of the index that holds a table's rows.
pub const PRIMARY_INDEX: u32 = 1;

/// Marks the id of a storage whose keys are short. No id has a higher bit.
pub const SHORT_KEYS: u64 = 1 << 56;

fn put_table(key: &mut BytesMut, table_id: u64) {
    key.put_u8(TABLE_TAG);
    if table_id >> 56 != 1 {
        return key.put_u64(table_id);
    }
    let number = table_id - SHORT_KEYS;
    let length = (number | 1).ilog2() as u8 / 8 + 1;
    key.put_u8(length);
    key.put_uint(number, length.into());
}

/// The prefix of everything a table has: its rows and its indexes.
pub fn table_prefix(table_id: u64) -> Bytes {
    let mut key = BytesMut::with_capacity(9);
    put_table(&mut key, table_id);
    key.freeze()
}

/// The prefix of one index of a table.
pub fn index_prefix(table_id: u64, index_id: u32) -> Bytes {
    let mut key = BytesMut::with_capacity(13);
    put_table(&mut key, table_id);
    key.put_u32(index_id);
    key.freeze()
}

/// The prefix of all buckets of a shard group.
pub fn group_prefix(group: u32) -> Bytes {
    [&[GROUP_TAG][..], &group.to_be_bytes()].concat().into()
}

/// A bucket of a shard group (rule G1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket {
    /// The id of the group.
    pub group: u32,
    /// The bucket's place in the group, from 0.
    pub number: u16,
}

impl Bucket {
    const PREFIX_BYTES: usize = 7;

    /// The bucket that a key lies in.
    pub fn of(key: &[u8]) -> Option<Self> {
        let (group, rest) = key.strip_prefix(&[GROUP_TAG])?.split_first_chunk()?;
        let number = u16::from_be_bytes(*rest.first_chunk()?);
        Some(Self { group: u32::from_be_bytes(*group), number })
    }

    /// The key in this bucket for a key that has none.
    pub fn key(self, plain: &[u8]) -> Bytes {
        let (group, number) = (self.group.to_be_bytes(), self.number.to_be_bytes());
        [&[GROUP_TAG][..], &group, &number, plain].concat().into()
    }

    /// The least key of the bucket.
    pub fn start(self) -> Bytes {
        self.key(&[])
    }

    /// The least key of the next bucket.
    pub fn end(self) -> Bytes {
        Self { number: self.number.saturating_add(1), ..self }.start()
    }
}

/// A key without the prefix of its bucket, if it has one.
#[inline]
pub fn plain(key: &[u8]) -> &[u8] {
    match key.first() {
        Some(&GROUP_TAG) => key.get(Bucket::PREFIX_BYTES..).unwrap_or_default(),
        _ => key,
    }
}

/// What precedes the columns of a key. All keys between two with the same prefix have it too.
pub fn before_columns(key: &[u8]) -> Option<&[u8]> {
    split_table_key(key).map(|(.., columns)| &key[..key.len() - columns.len()])
}

/// The table and index a key belongs to; `None` for keys that are no rows or entries.
pub fn table_and_index(key: &[u8]) -> Option<(u64, u32)> {
    split_table_key(key).map(|(table, index, _)| (table, index))
}

/// The table, the index and the columns of a key.
pub fn split_table_key(key: &[u8]) -> Option<(u64, u32, &[u8])> {
    let (table, rest) = match plain(key).strip_prefix(&[TABLE_TAG])? {
        [length @ 1..=7, rest @ ..] => {
            let (digits, rest) = rest.split_at_checked(usize::from(*length))?;
            (SHORT_KEYS | digits.iter().fold(0, |id, byte| id << 8 | u64::from(*byte)), rest)
        }
        long => long.split_first_chunk().map(|(id, rest)| (u64::from_be_bytes(*id), rest))?,
    };
    let (index, columns) = rest.split_first_chunk()?;
    Some((table, u32::from_be_bytes(*index), columns))
}

/// The least key above every key with this prefix; empty (beyond every key) if there is none.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let keep = prefix.iter().rposition(|b| *b != 0xff);
    match keep {
        None => Bytes::new(),
        Some(last) => {
            let mut end = BytesMut::from(&prefix[..=last]);
            end[last] += 1;
            end.freeze()
        }
    }
}

/// The least key above `key`.
pub fn next_key(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}

/// Whether `key` lies in `[start, end)`; an empty end is beyond every key.
pub fn in_span(key: &[u8], start: &[u8], end: &[u8]) -> bool {
    key >= start && (end.is_empty() || key < end)
}

/// A half-open interval `[start, end)` of keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySpan {
    /// Inclusive.
    pub start: Bytes,
    /// Exclusive; empty means unbounded.
    pub end: Bytes,
}

impl KeySpan {
    /// `[start, end)`.
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: end.into() }
    }

    /// The span of exactly one key.
    pub fn key(key: &Bytes) -> Self {
        Self { start: key.clone(), end: next_key(key) }
    }

    /// The keys that a check covers. In a check, an empty end means the single key `start`.
    pub fn of_check(check: &pb::ReadCheck) -> Self {
        if check.end.is_empty() {
            Self::key(&check.start)
        } else {
            Self { start: check.start.clone(), end: check.end.clone() }
        }
    }

    /// Whether `key` lies in the span.
    pub fn contains(&self, key: &[u8]) -> bool {
        in_span(key, &self.start, &self.end)
    }
}

/// Bytes that are no key of the kind they were taken for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{what} does not decode")]
pub struct KeyError {
    /// The kind of key.
    pub what: &'static str,
}

const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xff;
const TERMINATOR: u8 = 0x01;

/// Appends `key` so that longer keys made of it sort by `key` first: `0x00` becomes `0x00 0xff`,
/// the end is `0x00 0x01`.
pub fn put_escaped(out: &mut BytesMut, key: &[u8]) {
    let mut place = out.len();
    out.resize(place + escaped_len(key), ESCAPED_ZERO);
    for byte in key {
        out[place] = *byte;
        place += 1 + usize::from(*byte == ESCAPE);
    }
    out[place..].copy_from_slice(&[ESCAPE, TERMINATOR]);
}

/// The number of bytes that [`put_escaped`] appends.
pub fn escaped_len(key: &[u8]) -> usize {
    key.iter().map(|byte| 1 + usize::from(*byte == ESCAPE)).sum::<usize>() + 2
}

/// Takes a key written by [`put_escaped`] off the front: the key, and what follows it.
///
/// # Errors
/// [`KeyError`] if the bytes were not written so.
pub fn take_escaped(bytes: &[u8]) -> Result<(Bytes, &[u8]), KeyError> {
    let broken = KeyError { what: "an escaped key" };
    let mut key = BytesMut::with_capacity(bytes.len());
    let mut rest = bytes;
    loop {
        let zero = rest.iter().position(|b| *b == ESCAPE).ok_or(broken)?;
        key.put_slice(&rest[..zero]);
        match rest.get(zero + 1) {
            Some(&ESCAPED_ZERO) => key.put_u8(ESCAPE),
            Some(&TERMINATOR) => return Ok((key.freeze(), &rest[zero + 2..])),
            Some(_) | None => return Err(broken),
        }
        rest = &rest[zero + 2..];
    }
}

/// Displays a key: its place in the keyspace, then printable bytes as they are.
pub struct Pretty<'a>(pub &'a [u8]);

impl fmt::Display for Pretty<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Bucket { group, number }) = Bucket::of(self.0) {
            return write!(f, "/group/{group}/{number}{}", Pretty(plain(self.0)));
        }
        let rest = match (split_table_key(self.0), self.0.first()) {
            (Some((table, index, columns)), _) => {
                let slash = if columns.is_empty() { "" } else { "/" };
                write!(f, "/table/{}/{index}{slash}", table & !SHORT_KEYS)?;
                columns
            }
            (None, Some(&META_TAG)) => {
                f.write_str("/meta/")?;
                &self.0[1..]
            }
            (None, Some(&SYSTEM_TAG)) => {
                f.write_str("/system/")?;
                &self.0[1..]
            }
            (None, _) => self.0,
        };
        write!(f, "{}", rest.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(0xff), any::<u8>()], 0..12)
    }

    fn table_id() -> impl Strategy<Value = u64> {
        let id = |(bits, shift, is_short): (u64, u32, bool)| {
            (bits >> shift) + u64::from(is_short) * SHORT_KEYS
        };
        (any::<u64>(), 8..64u32, any::<bool>()).prop_map(id)
    }

    fn escaped(key: &[u8]) -> Vec<u8> {
        let mut out = BytesMut::new();
        put_escaped(&mut out, key);
        out.to_vec()
    }

    proptest! {
        #[test]
        fn escaped_keys_keep_their_order_whatever_follows(
            a in key(), b in key(), x in key(), y in key()
        ) {
            let (mut ea, mut eb) = (escaped(&a), escaped(&b));
            ea.extend(&x);
            eb.extend(&y);
            if a != b {
                prop_assert_eq!(ea.cmp(&eb), a.cmp(&b));
            }
        }

        #[test]
        fn escaped_key_comes_back(a in key(), x in key()) {
            let mut bytes = escaped(&a);
            bytes.extend(&x);
            let (back, rest) = take_escaped(&bytes).expect("written by put_escaped");
            prop_assert_eq!(back.as_ref(), a.as_slice());
            prop_assert_eq!(rest, x.as_slice());
        }

        #[test]
        fn any_bytes_decode_or_fail_without_a_panic(bytes in key()) {
            if let Ok((key, rest)) = take_escaped(&bytes) {
                let mut again = escaped(&key);
                again.extend(rest);
                prop_assert_eq!(again, bytes);
            }
        }

        #[test]
        fn prefix_end_is_the_least_key_above_the_prefix(p in key(), k in key()) {
            let end = prefix_end(&p);
            prop_assert_eq!(k.starts_with(&p), in_span(&k, &p, &end));
        }

        #[test]
        fn table_ids_keep_their_order_and_come_back(a in table_id(), b in table_id(), x in key()) {
            let key = [&index_prefix(a, 7)[..], &x].concat();
            prop_assert_eq!(split_table_key(&key), Some((a, 7, &x[..])));
            prop_assert_eq!(key.starts_with(&table_prefix(b)), a == b);
            prop_assert_eq!(table_prefix(a).cmp(&table_prefix(b)), a.cmp(&b));
        }

        #[test]
        fn meta_ranges_sort_by_end_and_the_last_range_is_last(a in key(), b in key()) {
            let order = match (a.is_empty(), b.is_empty()) {
                (false, false) => a.cmp(&b),
                (x, y) => x.cmp(&y),
            };
            prop_assert_eq!(meta_range(&a).cmp(&meta_range(&b)), order);
        }
    }

    /// What is on disk: a change of these bytes needs a new format version.
    #[test]
    fn golden_bytes() {
        assert_eq!(meta_range(b"k").as_ref(), b"\x01\x01\x01k");
        assert_eq!(meta_range(b"").as_ref(), b"\x01\x01\x02");
        assert_eq!(meta_allocator().as_ref(), b"\x01\x02");
        assert_eq!(meta_node(7).as_ref(), b"\x01\x03\0\0\0\0\0\0\0\x07");
        for (class, byte) in [
            (SystemClass::Catalog, 0x10),
            (SystemClass::CommitTokens, 0x20),
            (SystemClass::TransactionIds, 0x24),
            (SystemClass::Slots, 0x68),
            (SystemClass::StreamRecords, 0x6c),
            (SystemClass::Subscriptions, 0x70),
            (SystemClass::AdvisoryLocks, 0x30),
            (SystemClass::AdvisoryGrants, 0x32),
            (SystemClass::RestoreMarkers, 0x34),
            (SystemClass::Schedules, 0x38),
            (SystemClass::Notifications, 0x40),
            (SystemClass::AbsentGateways, 0x48),
            (SystemClass::Garbage, 0x58),
            (SystemClass::Recoveries, 0x60),
        ] {
            assert_eq!(system_key(class, b"x").as_ref(), [0x02, byte, b'x']);
        }
        assert_eq!(table_prefix(258).as_ref(), b"\x03\0\0\0\0\0\0\x01\x02");
        assert_eq!(index_prefix(1, 2).as_ref(), b"\x03\0\0\0\0\0\0\0\x01\0\0\0\x02");
        assert_eq!(index_prefix(SHORT_KEYS + 258, 2).as_ref(), b"\x03\x02\x01\x02\0\0\0\x02");
        let bucket = Bucket { group: 9, number: 258 };
        assert_eq!(bucket.key(b"\x03k").as_ref(), b"\x04\0\0\0\x09\x01\x02\x03k");
        assert_eq!(escaped(b"a\0b"), b"a\0\xffb\0\x01");
    }

    #[test]
    fn keys_are_shown_by_their_place() {
        let mut row = index_prefix(7, 1).to_vec();
        row.extend(b"\x80k");
        assert_eq!(Pretty(&row).to_string(), "/table/7/1/\\x80k");
        assert_eq!(Pretty(&index_prefix(7, 1)).to_string(), "/table/7/1");
        assert_eq!(Pretty(b"\x02\x01a").to_string(), "/system/\\x01a");
        assert_eq!(Pretty(&index_prefix(SHORT_KEYS + 7, 1)).to_string(), "/table/7/1");
        assert_eq!(Pretty(b"zz").to_string(), "zz");
        assert_eq!(table_and_index(&row), Some((7, 1)));
        assert_eq!(table_and_index(b"\x03short"), None);
    }
}
