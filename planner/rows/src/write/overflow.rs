//! The writes and key sets of a statement that have outgrown memory (rule B3). They go to disk as
//! marks on keys, and mean the same there.
//!
//! The record of a key is a byte of marks, the length of its new value in 4 bytes, and the value.

use std::future::poll_fn;
use std::task::Poll;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_catalog::kv::{LockStrength, RowLock, WriteOp};
use quorate_types::error::SqlResult;

use super::entries::KEY_BYTES;
use super::{Pending, check_absent};
use crate::Run;

/// The memory at which a statement's writes go to disk.
const MEMORY_BYTES: usize = 16 << 20;
/// The step in which that memory is charged to the transaction.
const CHARGE_BYTES: usize = 64 << 10;
/// The keys that are read back before other tasks get a turn.
const KEYS_AT_ONCE: usize = 4_096;
/// The bytes of rows at which fewer are read back.
const BYTES_AT_ONCE: usize = 1 << 20;

// Each mark stands for the set of that name in `Pending` or `Writes`.
const CHANGED: u8 = 1;
const CLAIMED: u8 = 1 << 1;
const FREE: u8 = 1 << 2;
const UNCHECKED: u8 = 1 << 3;
const DELETED: u8 = 1 << 4;
const PUT: u8 = 1 << 5;
const WANTED: u8 = 1 << 6;
const REMOVED: u8 = 1 << 7;

/// All marks of a key, and the last value that was put.
fn decode(mut records: Bytes) -> (u8, Option<Bytes>) {
    let (mut all, mut last) = (0, None);
    while records.has_remaining() {
        let (marks, length) = (records.get_u8(), records.get_u32());
        let value = records.split_to(length as usize);
        all |= marks;
        last = (marks & PUT != 0).then_some(value).or(last);
    }
    (all, last)
}

async fn let_others_run() {
    let mut has_waited = false;
    poll_fn(|cx| match std::mem::replace(&mut has_waited, true) {
        true => Poll::Ready(()),
        false => {
            cx.waker().wake_by_ref();
            Poll::Pending
        }
    })
    .await;
}

impl Pending {
    fn has_mark(&self, key: &[u8], mark: u8) -> SqlResult<bool> {
        Ok(!self.spilled.is_empty() && decode(self.spilled.get(key)?.into()).0 & mark != 0)
    }

    /// Whether the statement has changed a stored row.
    pub(super) fn has_changed(&self, key: &Bytes) -> SqlResult<bool> {
        Ok(self.changed.contains(key) || self.has_mark(key, CHANGED)?)
    }

    /// Notes that a stored row is changed. Returns false if it has been before.
    pub(super) fn change(&mut self, key: &Bytes) -> SqlResult<bool> {
        Ok(self.changed.insert(key.clone()) && !self.has_mark(key, CHANGED)?)
    }

    /// Whether a row of the statement has a unique key.
    pub(super) fn has_claimed(&self, key: &Bytes) -> SqlResult<bool> {
        Ok(self.claimed.contains(key) || self.has_mark(key, CLAIMED)?)
    }

    /// Notes that a row has a unique key. Returns false if another one has it.
    pub(super) fn claim_key(&mut self, key: &Bytes) -> SqlResult<bool> {
        Ok(self.claimed.insert(key.clone()) && !self.has_mark(key, CLAIMED)?)
    }

    /// Whether the statement removes a key.
    pub(super) fn deletes(&self, key: &Bytes) -> SqlResult<bool> {
        Ok(self.writes.deletes.contains(key) || self.has_mark(key, DELETED)?)
    }

    /// Charges the memory of the statement, and spills if that is too much.
    pub(super) fn bound_memory(&mut self, run: &Run) -> SqlResult<()> {
        let keys =
            self.changed.count() + self.claimed.count() + self.free.count() + self.unchecked.len();
        let bytes = self.writes.bytes() + keys * KEY_BYTES;
        if bytes > MEMORY_BYTES {
            self.charged = 0;
            return self.spill();
        }
        if bytes >= self.charged + CHARGE_BYTES {
            self.charged = bytes;
            run.txn.will_write(bytes)?;
        }
        Ok(())
    }

    fn spill(&mut self) -> SqlResult<()> {
        let mut writes = std::mem::take(&mut self.writes);
        writes.sort()?;
        let mut marked: Vec<(Bytes, u8)> = Vec::new();
        let mut add = |mark, keys: &mut dyn Iterator<Item = Bytes>| {
            marked.extend(keys.map(|key| (key, mark)))
        };
        add(PUT, &mut writes.puts.iter().map(|(key, _)| key.clone()));
        add(WANTED, &mut writes.wanted.into_iter());
        add(REMOVED, &mut writes.removed.into_iter());
        add(DELETED, &mut writes.deletes.drain());
        add(CHANGED, &mut self.changed.drain());
        add(CLAIMED, &mut self.claimed.drain());
        add(FREE, &mut self.free.drain());
        add(UNCHECKED, &mut self.unchecked.drain(..));
        marked.sort_by(|a, b| a.0.cmp(&b.0));
        let keys = || marked.chunk_by(|a, b| a.0 == b.0);
        let first_key = marked.first().map_or(&[][..], |(key, _)| key);
        let mut run = self.spilled.writer(keys().count(), first_key)?;
        let mut values = writes.puts.into_iter().map(|(_, value)| value);
        let mut record = Vec::new();
        for same in keys() {
            let marks = same.iter().fold(0, |all, (_, mark)| all | mark);
            let value = if marks & PUT == 0 { None } else { values.next() }.unwrap_or_default();
            record.clear();
            record.put_u8(marks);
            record.put_u32(u32::try_from(value.len()).expect("a value is smaller than 4 GiB"));
            record.put_slice(&value);
            run.push(&same[0].0, &record)?;
        }
        self.spilled.add(run)
    }

    /// Does the work of [`Pending::apply`] for a statement that has spilled.
    pub(super) async fn apply_spilled(&mut self, run: &Run, checks: bool) -> SqlResult<()> {
        self.spill()?;
        let locks = run.txn.locks_before_writing();
        // All locks come before the first write (rule K4).
        let mut entries = self.spilled.entries(&[], None, false).peekable();
        while (locks || checks || self.is_eager) && entries.peek().is_some() {
            let (mut removed, mut new) = (Vec::new(), Vec::new());
            for entry in entries.by_ref().take(KEYS_AT_ONCE) {
                let (key, marks) = entry.map(|(key, records)| (key, decode(records).0))?;
                let is_new =
                    marks & UNCHECKED != 0 || checks && marks & (WANTED | DELETED | FREE) == WANTED;
                new.extend(is_new.then(|| Bytes::copy_from_slice(&key)));
                removed
                    .extend((locks && marks & REMOVED != 0).then(|| Bytes::copy_from_slice(&key)));
            }
            if !removed.is_empty() {
                run.txn.lock(removed, RowLock::of_write(LockStrength::Update)).await?;
            }
            check_absent(new, &*run.txn, &run.catalog, &self.writes).await?;
            let_others_run().await;
        }
        let mut entries = self.spilled.entries(&[], None, false).peekable();
        while entries.peek().is_some() {
            let mut ops = Vec::new();
            let mut bytes = 0;
            for entry in entries.by_ref().take(KEYS_AT_ONCE) {
                let (key, (marks, value)) = entry.map(|(key, records)| (key, decode(records)))?;
                bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                let must_be_absent = marks & (WANTED | DELETED) == WANTED;
                let is_written = marks & (PUT | DELETED) != 0;
                ops.extend(is_written.then_some(WriteOp { key, value, must_be_absent }));
                if bytes >= BYTES_AT_ONCE {
                    break;
                }
            }
            run.txn.write_all(&mut ops.into_iter())?;
            let_others_run().await;
        }
        Ok(())
    }
}
