//! Checks the writes of statements, and adds them to the buffer.

use bytes::Bytes;
use quorate_catalog::kv::WriteOp;
use quorate_proto::Timestamp;
use quorate_types::error::SqlResult;

use super::{Own, Txn};
use crate::{errors, large};

/// A buffer that is filled to this share belongs to a load.
const LOAD_SHARE: usize = 4;
/// Writes that would fill less than this share of the buffer are not worth a run.
const RUN_SHARE_MIN: usize = 256;

fn bytes_of(op: &WriteOp) -> usize {
    op.key.len() + op.value.as_ref().map_or(0, Bytes::len)
}

impl Own {
    pub(super) fn is_loading(&self) -> bool {
        self.buffer.spilled_bytes() > 0 || self.buffer.bytes() > self.buffer_bytes_max / LOAD_SHARE
    }
}

impl Txn {
    /// Checks a write, and returns the timestamp from which the commit tests its key (rule P14).
    fn tested_from(&self, state: &Own, op: &WriteOp) -> SqlResult<Timestamp> {
        large::check_row(bytes_of(op))?;
        let read_at = {
            let times = self.snapshot.times.lock();
            if times.changed.contains(&op.key) {
                // The commit would report the same conflict later.
                return Err(errors::conflict(&self.kv, &op.key));
            }
            // A key that was not read cannot conflict by changing; only its absence is required.
            let unread = op.must_be_absent && !times.may_hold(&op.key);
            if unread { Timestamp::ZERO } else { times.read_ts }
        };
        if op.must_be_absent && state.buffer.written().get(&op.key)?.flatten().is_some() {
            return Err(errors::already_exists(&self.kv, &op.key));
        }
        Ok(state.assumed.as_ref().map_or(read_at, |assumed| assumed.read_at(&op.key, read_at)))
    }

    pub(super) fn write_each(
        &self,
        state: &mut Own,
        ops: impl Iterator<Item = WriteOp>,
    ) -> SqlResult<()> {
        for op in ops {
            let read_at = self.tested_from(state, &op)?;
            self.buffer_write(state, op, read_at)?;
            state.charge(0)?;
        }
        Ok(())
    }

    /// Writes ascending keys above all earlier ones straight to disk, and others one by one.
    pub(super) fn write_run(&self, state: &mut Own, ops: Vec<WriteOp>) -> SqlResult<()> {
        let is_run = ops.first().is_some_and(|first| state.buffer.is_below(&first.key))
            && ops.iter().map(bytes_of).sum::<usize>() >= state.buffer_bytes_max / RUN_SHARE_MIN
            && ops.is_sorted_by(|a, b| a.key < b.key);
        if !is_run {
            return self.write_each(state, ops.into_iter());
        }
        let mut run = Vec::with_capacity(ops.len());
        for op in ops {
            self.counters.sample.note(&op.key);
            let read_at = self.tested_from(state, &op)?;
            run.push((op, read_at));
        }
        self.note_writer(state);
        state.buffer.adopt(run)?;
        large::check_spilled(state.buffer.spilled_bytes())
    }

    fn note_writer(&self, state: &mut Own) {
        if state.writer.as_ref().is_none_or(|before| !before.is_same(&self.current.info)) {
            state.writer = Some(self.current.info.clone());
        }
    }

    /// Adds a write that has been checked to the buffer, which spills if it has grown large.
    pub(super) fn buffer_write(
        &self,
        state: &mut Own,
        op: WriteOp,
        read_at: Timestamp,
    ) -> SqlResult<()> {
        self.counters.sample.note(&op.key);
        state.buffer.add(op, read_at);
        self.note_writer(state);
        if state.buffer.bytes() > state.buffer_bytes_max {
            state.buffer.spill()?;
            large::check_spilled(state.buffer.spilled_bytes())?;
        }
        Ok(())
    }
}
