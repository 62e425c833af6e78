//! Records the changes of a published table that the versions of a commit cannot show (rule O5).
//!
//! A commit has the last value of each key. That suffices for a row that keeps its unique keys. A
//! change of one, a key that is deleted and inserted again, and a row that is inserted and deleted
//! again each get a record, which has the order of the statements.

use bytes::Bytes;
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::stream_records::{Order, RowRecord, Step, StreamRecord, id_in, records_of};
use quorate_types::error::{SqlError, SqlResult};

use super::entries::{Entries, Entry};
use super::published::{Dependence, unordered};
use super::row_ids::{micros_after, row_id};
use super::{Pending, Target};
use crate::Run;

fn stored_pair(entries: &Entries) -> SqlResult<&(Bytes, Bytes)> {
    entries[0].pair.as_ref().ok_or_else(|| SqlError::internal("a row without its key"))
}

/// The unique keys that only the first of two forms of a row has.
fn keys_only_in<'e>(these: &'e [Entry], those: &'e [Entry]) -> impl Iterator<Item = &'e Bytes> {
    these.iter().enumerate().filter_map(|(place, entry)| {
        entry.unique_key().filter(|key| those.get(place).and_then(Entry::unique_key) != Some(key))
    })
}

impl Pending {
    /// Adds a record. `make` gets the id of the statement's first one.
    fn record(&mut self, run: &Run, make: impl FnOnce(u128) -> StreamRecord) -> SqlResult<()> {
        let database = id_of(run.catalog.database());
        let mut now_us = run.session.clock_us();
        // A node with another clock may have run an earlier statement of the transaction.
        if self.recorded.first.is_none()
            && let Some(last) = run.txn.last_written_key(&records_of(database))?
        {
            now_us = now_us.max(micros_after(id_in(&last)));
        }
        let id = row_id(now_us);
        let id = id.bytes()?;
        let write = make(*self.recorded.first.get_or_insert(id_in(id))).put(database, id);
        self.writes.put(write.key, write.value.unwrap_or_default(), false);
        Ok(())
    }

    fn record_row(
        &mut self,
        (old_key, new): (Option<&Bytes>, Option<&(Bytes, Bytes)>),
        order: fn(u128) -> Order,
        run: &Run,
    ) -> SqlResult<()> {
        let old = old_key.map(|key| run.txn.written_value(key)).transpose()?.flatten();
        self.record(run, |first| {
            let old_key = old_key.cloned();
            let new = new.cloned();
            StreamRecord::Row(RowRecord {
                step: Step::LAST,
                order: order(first),
                old_key,
                old,
                new,
            })
        })
    }

    /// Whether an earlier row of the statement has taken a key that this one gives up only now.
    fn is_overtaken(&self, before: &[Entry], after: &[Entry]) -> SqlResult<bool> {
        let mut released = keys_only_in(before, after).filter(|_| !self.is_eager);
        released.try_fold(false, |is_taken, key| Ok(is_taken || self.has_claimed(key)?))
    }

    /// Precedes the insert of a row.
    pub(super) fn stream_insert(
        &mut self,
        target: &Target,
        row: &Entries,
        run: &Run,
    ) -> SqlResult<()> {
        if target.streamed.is_none() {
            return Ok(());
        }
        let new @ (key, _) = stored_pair(row)?;
        match self.has_changed(key)? || run.txn.has_deleted(key)? {
            true => self.record_row((None, Some(new)), |_| Order::InTurn, run),
            false => Ok(()),
        }
    }

    /// Precedes the delete of a row.
    pub(super) fn stream_delete(
        &mut self,
        target: &Target,
        row: &Entries,
        run: &Run,
    ) -> SqlResult<()> {
        let Some(streamed) = &target.streamed else { return Ok(()) };
        let (key, _) = stored_pair(row)?;
        let is_hidden = run.txn.inserted_value(key)?.is_some()
            || streamed.is_selective && run.txn.written_value(key)?.is_some()
            || self.is_overtaken(&row[..1], &[])?;
        if !is_hidden {
            return Ok(());
        }
        let order: fn(u128) -> Order =
            if self.is_overtaken(row, &[])? { Order::Early } else { |_| Order::InTurn };
        self.record_row((Some(key), None), order, run)
    }

    /// Precedes the update of a row, and the claim of its new keys.
    pub(super) fn stream_update(
        &mut self,
        target: &Target,
        [before, after]: [&Entries; 2],
        run: &Run,
    ) -> SqlResult<()> {
        let Some(streamed) = &target.streamed else { return Ok(()) };
        let (key, _) = stored_pair(before)?;
        let new = stored_pair(after)?;
        let excludes = |entry: &Entry| {
            let index = target.def.indexes.iter().find(|index| index.id == entry.index);
            index.is_some_and(|of| of.exclusion.is_some() && !of.unique && of.deferred.is_none())
        };
        let pairs = before.iter().zip(after);
        let mut moves = pairs.filter(|(old, new)| excludes(old) && old.pair != new.pair).peekable();
        let has_other_keys =
            keys_only_in(before, after).chain(keys_only_in(after, before)).next().is_some();
        let is_repeated = streamed.is_selective && run.txn.written_value(key)?.is_some();
        if !(moves.peek().is_some() || has_other_keys || is_repeated) {
            return Ok(());
        }
        let mut taken = keys_only_in(after, before);
        let mut found = Dependence {
            is_overtaken: self.is_overtaken(before, after)?,
            follows: taken.try_fold(false, |any, key| self.deletes(key).map(|is| any || is))?,
        };
        for (old, new) in moves.filter(|_| !self.is_eager) {
            let keys = [old, new].map(|entry| entry.pair.as_ref().map(|(key, _)| &key[..]));
            self.recorded.note_move((&target.def, old.index), keys, &mut found)?;
        }
        let order: fn(u128) -> Order = match found {
            Dependence { is_overtaken: false, .. } => |_| Order::InTurn,
            Dependence { follows: false, .. } => Order::Early,
            _ => {
                return Err(unordered(
                    "passes unique values back and forth between rows",
                    &target.def,
                ));
            }
        };
        self.record_row((Some(key), Some(new)), order, run)
    }
}
