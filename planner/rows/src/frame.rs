//! The values of one execution, and buffers of rows.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use quorate_bind::tree::Col;
use quorate_functions::session::SessionValue;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::memory::{Account, Exhausted, Ledger};
use quorate_types::{PgType, order, watchdog};

use crate::ops::keys::KeySet;
use crate::ops::reads::Found;
use crate::ops::with::Shared;
use crate::write::row_ids::RowIds;
use crate::{Arena, Run};

/// Rows after which an execution lets other tasks run.
const ROWS_PER_TURN: u64 = 2048;

/// The unit in which memory is reserved. An operator that needs less reserves nothing.
const RESERVE_BYTES: usize = 64 << 10;

/// The place of a value in a [`Frame`]. The first ones are the statement's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slot(pub(crate) u32);

impl From<Col> for Slot {
    fn from(col: Col) -> Self {
        Self(col.0)
    }
}

/// The state that all operators of an instance share.
///
/// # Invariants
///
/// * When an operator is asked for its next row, its columns hold the row that it returned last.
#[derive(Default)]
pub struct Frame {
    values: Vec<Datum<'static>>,
    is_constant: Vec<bool>,
    /// The slots of the parameters, and of the session's values.
    pub(crate) params: Vec<Slot>,
    pub(crate) session_values: Vec<(SessionValue, Slot)>,
    /// The rows of the `WITH` queries, by id.
    pub(crate) shared: Vec<Shared>,
    /// The rows that the caller has supplied.
    pub(crate) input: RowBuffer,
    /// The place among them of the row that is being processed.
    pub(crate) input_row: Option<usize>,
    /// The ids for those rows, if the caller has reserved some.
    pub(crate) row_ids: Option<RowIds>,
    /// What was read ahead for the next execution of some scans, and for which keys.
    pub(crate) ahead: BTreeMap<usize, (KeySet, Found)>,
    /// The scans among them that have needed more.
    pub(crate) missed: BTreeSet<usize>,
    /// How often each outer column has been [renewed](Self::renew).
    renewals: BTreeMap<u32, u64>,
    pub(crate) run: Option<Run>,
    /// Holds the keys and values that are locked and written.
    pub arena: Arena,
    /// A scan has locked its row for a write, in the visit that read it.
    pub(crate) is_row_locked: bool,
    /// Rows that tables and functions have produced in this execution.
    pub(crate) rows_read: u64,
    ticks: u64,
    account: Option<Arc<Account>>,
    /// Set once the instance has grown during an execution, and is not worth keeping.
    pub(crate) is_spent: bool,
}

impl std::ops::Index<Slot> for Frame {
    type Output = Datum<'static>;

    #[inline]
    fn index(&self, slot: Slot) -> &Datum<'static> {
        &self.values[slot.0 as usize]
    }
}

impl std::ops::IndexMut<Slot> for Frame {
    #[inline]
    fn index_mut(&mut self, slot: Slot) -> &mut Datum<'static> {
        &mut self.values[slot.0 as usize]
    }
}

/// Frees the buffer of a value, unless it is small enough to be kept for the next execution.
pub(crate) fn release_if_large(value: &mut Datum<'static>) {
    if matches!(value, Datum::Bytes(Cow::Owned(buffer)) if buffer.capacity() > 1024) {
        *value = Datum::Null;
    }
}

impl Frame {
    /// A frame with a slot for each column and each parameter.
    pub(crate) fn new(columns: usize, params: usize) -> Self {
        let mut frame = Self {
            values: vec![Datum::Null; columns],
            is_constant: vec![false; columns],
            ..Self::default()
        };
        frame.params = (0..params).map(|_| frame.add(None)).collect();
        frame
    }

    /// A new slot, for a constant or for results.
    pub(crate) fn add(&mut self, constant: Option<Datum<'static>>) -> Slot {
        self.is_constant.push(constant.is_some());
        self.values.push(constant.unwrap_or(Datum::Null));
        Slot(u32::try_from(self.values.len() - 1).expect("a statement has fewer values"))
    }

    /// The surroundings of the execution.
    pub fn run(&self) -> SqlResult<&Run> {
        self.run.as_ref().ok_or_else(|| SqlError::internal("the plan is not being executed"))
    }

    /// The value of a parameter.
    pub fn param(&self, place: usize) -> &Datum<'static> {
        &self[self.params[place]]
    }

    pub(crate) fn start(&mut self, run: Run, params: impl IntoIterator<Item = Datum<'static>>) {
        for (slot, value) in self.params.iter().zip(params) {
            self.values[slot.0 as usize] = value;
        }
        for (which, slot) in &self.session_values {
            self.values[slot.0 as usize] = run.session.value(*which);
        }
        (self.run, self.rows_read, self.ticks) = (Some(run), 0, 0);
    }

    /// Copies the parameters of an execution that has no [`Run`].
    pub(crate) fn set_params(&mut self, params: &[Datum<'static>]) {
        for (slot, value) in self.params.iter().zip(params) {
            self.values[slot.0 as usize].assign(value);
        }
    }

    /// Drops what an instance must not hold while it waits for its next execution.
    pub(crate) fn release(&mut self) {
        (self.run, self.account, self.row_ids) = (None, None, None);
        self.input.clear();
        // Clearing an empty tree is not free.
        if !(self.ahead.is_empty() && self.missed.is_empty() && self.renewals.is_empty()) {
            (self.ahead, self.missed, self.renewals) = Default::default();
        }
        self.shared.iter_mut().for_each(Shared::release);
        for (value, is_constant) in self.values.iter_mut().zip(&self.is_constant) {
            if !is_constant {
                release_if_large(value);
            }
        }
    }

    /// Copies a value, into the buffer that the target has.
    #[inline]
    pub(crate) fn copy(&mut self, from: Slot, to: Slot) {
        if let Ok([from, to]) = self.values.get_disjoint_mut([from.0 as usize, to.0 as usize]) {
            to.assign(from);
        }
    }

    /// A copy of the key in a slot.
    pub(crate) fn key_in(&mut self, slot: Slot) -> SqlResult<Bytes> {
        Ok(self.arena.copy(self.values[slot.0 as usize].bytes()?))
    }

    /// The value in a slot, beside the arena.
    pub(crate) fn with_arena(&mut self, slot: Slot) -> (&Datum<'static>, &mut Arena) {
        (&self.values[slot.0 as usize], &mut self.arena)
    }

    /// Treats some columns as changed, even if their values are those of the row before. A volatile
    /// subquery runs anew for each outer row, and so must all that it has kept for the last one.
    pub(crate) fn renew(&mut self, slots: &[Slot]) {
        slots.iter().for_each(|slot| *self.renewals.entry(slot.0).or_default() += 1);
    }

    pub(crate) fn set_null(&mut self, slots: &[Slot]) {
        slots.iter().for_each(|slot| self[*slot] = Datum::Null);
    }

    pub(crate) fn is_true(&self, slot: Slot) -> bool {
        matches!(self[slot], Datum::Bool(true))
    }

    /// Replaces `key` by the bytes of some values, which are equal if the values are.
    pub(crate) fn key_of(&self, slots: &[(Slot, PgType)], key: &mut Vec<u8>) -> SqlResult<()> {
        key.clear();
        slots.iter().try_for_each(|(slot, ty)| order::append_key(&self[*slot], *ty, key))
    }

    /// Counts a row of work. Every so often it returns `Pending`, so that other tasks and timeouts
    /// get their turn; the caller is then polled again.
    #[inline]
    pub fn tick(&mut self, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        watchdog::step();
        self.ticks += 1;
        if !self.ticks.is_multiple_of(ROWS_PER_TURN) {
            return Poll::Ready(Ok(()));
        }
        self.account.as_ref().map_or(Ok(()), |account| account.check()).map_err(out_of_memory)?;
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// The account of the statement's working memory.
    pub fn account(&mut self) -> &Arc<Account> {
        self.account.get_or_insert_with(|| Arc::new(Ledger::shared().account()))
    }
}

fn out_of_memory(Exhausted(message): Exhausted) -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, message)
        .with_hint("Raise --query-memory-bytes, or ask for fewer rows.")
}

/// Memory that an operator holds. Dropping the reservation gives it back.
#[derive(Debug, Default)]
pub struct Reservation {
    account: Option<Arc<Account>>,
    used: usize,
    reserved: usize,
}

impl Reservation {
    /// Counts more bytes.
    ///
    /// # Errors
    /// `53200` if the statement may not have them.
    pub fn grow(&mut self, frame: &mut Frame, bytes: usize) -> SqlResult<()> {
        self.grow_in(|| Arc::clone(frame.account()), bytes)
    }

    fn grow_in(&mut self, account: impl FnOnce() -> Arc<Account>, bytes: usize) -> SqlResult<()> {
        self.used += bytes;
        if self.used > self.reserved + RESERVE_BYTES {
            let account = self.account.get_or_insert_with(account);
            account.try_grow(self.used - self.reserved, 0).map_err(out_of_memory)?;
            self.reserved = self.used;
        }
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(account) = self.account.as_ref().filter(|_| self.reserved > 0) {
            account.shrink(self.reserved);
        }
    }
}

/// Rows of equal width, one after the other.
#[derive(Debug, Default)]
pub struct RowBuffer {
    values: Vec<Datum<'static>>,
    rows: usize,
    memory: Reservation,
}

impl RowBuffer {
    /// The number of rows.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// The values of a row.
    pub fn row(&self, row: usize) -> &[Datum<'static>] {
        let width = self.values.len() / self.rows;
        &self.values[row * width..][..width]
    }

    /// Appends a row without counting its memory.
    pub fn push(&mut self, row: impl IntoIterator<Item = Datum<'static>>) {
        self.values.extend(row);
        self.rows += 1;
    }

    /// The bytes of the rows whose memory is counted.
    pub fn bytes(&self) -> usize {
        self.memory.used
    }

    /// Appends a copy of a row outside any plan. Its memory counts as that of a query.
    ///
    /// # Errors
    /// `53200` if it does not fit.
    pub fn keep<'v>(&mut self, row: impl IntoIterator<Item = &'v Datum<'static>>) -> SqlResult<()> {
        let start = self.values.len();
        self.push(row.into_iter().map(|value| owned(value.borrowed())));
        let bytes = self.values[start..]
            .iter()
            .map(|value| size_of::<Datum<'_>>() + value.length())
            .sum::<usize>();
        self.memory.grow_in(|| Arc::new(Ledger::shared().account()), bytes.max(1))
    }

    /// Appends the values of some slots as a row.
    pub(crate) fn save(&mut self, frame: &mut Frame, slots: &[Slot]) -> SqlResult<()> {
        let bytes = slots.iter().map(|slot| size_of::<Datum<'_>>() + frame[*slot].length()).sum();
        self.memory.grow(frame, bytes)?;
        self.push(slots.iter().map(|slot| owned(frame[*slot].borrowed())));
        Ok(())
    }

    /// Copies a row into some slots.
    pub(crate) fn load(&self, row: usize, frame: &mut Frame, slots: &[Slot]) {
        self.row(row).iter().zip(slots).for_each(|(value, slot)| frame[*slot].assign(value));
    }

    /// Removes all rows. A small buffer keeps its capacity.
    pub fn clear(&mut self) {
        self.values.clear();
        self.values.shrink_to(64);
        (self.rows, self.memory) = (0, Reservation::default());
    }
}

/// The values that some outer columns had when a result was computed.
#[derive(Debug, Default)]
pub(crate) struct Dependencies {
    slots: Vec<Slot>,
    seen: Option<Vec<Datum<'static>>>,
    renewals: u64,
}

impl Dependencies {
    pub fn on(columns: impl IntoIterator<Item = Col>) -> Self {
        Self { slots: columns.into_iter().map(Slot::from).collect(), ..Self::default() }
    }

    /// Whether the result must be computed again. The current values are remembered.
    pub fn changed(&mut self, frame: &Frame) -> bool {
        let is_same = |(seen, slot): (&Datum<'_>, &Slot)| match (seen, &frame[*slot]) {
            // The zeros of floats are equal, but not the same.
            (Datum::Float4(a), Datum::Float4(b)) => a.to_bits() == b.to_bits(),
            (Datum::Float8(a), Datum::Float8(b)) => a.to_bits() == b.to_bits(),
            (a, b) => a == b,
        };
        let renewals = self.slots.iter().filter_map(|slot| frame.renewals.get(&slot.0)).sum();
        if std::mem::replace(&mut self.renewals, renewals) == renewals
            && self.seen.as_ref().is_some_and(|seen| seen.iter().zip(&self.slots).all(is_same))
        {
            return false;
        }
        let seen = self.seen.get_or_insert_with(|| vec![Datum::Null; self.slots.len()]);
        seen.iter_mut().zip(&self.slots).for_each(|(value, slot)| value.assign(&frame[*slot]));
        true
    }

    /// Whether a result has been computed for some values.
    pub fn are_seen(&self) -> bool {
        self.seen.is_some()
    }

    pub fn forget(&mut self) {
        self.seen = None;
    }
}
