//! Values of `ctid` in PostgreSQL's form `(page,offset)`, for binary results and for clients that
//! parse them.
//!
//! A row's key does not fit into the 48 bits of that form. So the session numbers the values that
//! it sends, and finds a value again when its number comes back. A number holds at least until
//! the transaction ends, and never stands for another row afterwards.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::memory::{Charge, Ledger};
use quorate_types::simple::row_id::RowId;

use super::SessionValues;

/// The offsets of one page. PostgreSQL counts them from 1, and reserves the highest.
const OFFSETS: u64 = 2048;
/// The memory for one number, without its value.
const ENTRY_BYTES: usize = 96;
/// Numbers outlast their transaction while they take no more memory than this.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// The values that a session has sent as numbers.
#[derive(Default)]
pub struct RowNumbers(Mutex<Sent>);

#[derive(Default)]
struct Sent {
    /// The number of the first value.
    first: u64,
    values: Vec<Arc<[u8]>>,
    numbers: HashMap<Arc<[u8]>, u64>,
    /// Whether the client has looked for a row at `(0,0)`, as psqlODBC does before it parses one.
    are_expected: bool,
    bytes: usize,
    charge: Option<Charge>,
}

impl std::fmt::Debug for RowNumbers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RowNumbers")
    }
}

impl Sent {
    fn number(&mut self, value: &[u8]) -> SqlResult<u64> {
        if let Some(number) = self.numbers.get(value) {
            return Ok(*number);
        }
        self.bytes += value.len() + ENTRY_BYTES;
        self.charge.get_or_insert_with(|| Ledger::shared().working_memory()).set(self.bytes)?;
        let number = self.first + self.values.len() as u64;
        let value = Arc::<[u8]>::from(value);
        self.numbers.insert(value.clone(), number);
        self.values.push(value);
        Ok(number)
    }

    fn at(&self, page: u32, offset: u16) -> Option<&[u8]> {
        let offset = u64::from(offset).checked_sub(1).filter(|at| *at < OFFSETS)?;
        let place = (u64::from(page) * OFFSETS + offset).checked_sub(self.first)?;
        self.values.get(usize::try_from(place).ok()?).map(AsRef::as_ref)
    }
}

impl RowNumbers {
    /// A value of `tid` as a page and an offset.
    ///
    /// # Errors
    /// `53200` if the node has no memory for another number.
    pub fn place_of(&self, value: &[u8]) -> SqlResult<RowId<'static>> {
        if let RowId::Place(page, offset) = RowId::of(value) {
            return Ok(RowId::Place(page, offset));
        }
        let number = self.0.lock().number(value)?;
        Ok(RowId::Place((number / OFFSETS) as u32, (number % OFFSETS + 1) as u16))
    }

    /// The value that a page and an offset stand for. Any other value stands for itself.
    ///
    /// # Errors
    /// `22023` for a page and an offset that the session has not sent, or has forgotten.
    pub fn value_of(&self, value: &[u8]) -> SqlResult<Datum<'static>> {
        let id @ RowId::Place(page, offset) = RowId::of(value) else {
            return Ok(value.to_vec().into());
        };
        let mut sent = self.0.lock();
        if (page, offset) == (0, 0) {
            // PostgreSQL has no row there either.
            sent.are_expected = true;
            return Ok(value.to_vec().into());
        }
        sent.at(page, offset).map(|found| found.to_vec().into()).ok_or_else(|| {
            let message = format!("the ctid {id} was not returned by this transaction");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("Rows are stored by key. Use a value that ctid has returned.")
        })
    }

    /// Whether the client has shown that it expects pages and offsets.
    pub fn are_expected(&self) -> bool {
        self.0.lock().are_expected
    }

    /// Forgets the values after a transaction, if they are many.
    pub fn end_transaction(&self) {
        let mut sent = self.0.lock();
        if sent.bytes > KEPT_BYTES_MAX {
            let first = sent.first + sent.values.len() as u64;
            *sent = Sent { first, are_expected: sent.are_expected, ..Sent::default() };
        }
    }
}

/// `pg_numbered_tid`
pub(super) fn call(session: &SessionValues, value: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let bytes = value.bytes()?;
    if let (Some(guest), RowId::Place(..)) = (&session.guest, RowId::of(bytes)) {
        return Err(guest.refusal());
    }
    session.row_numbers.as_deref().unwrap_or(&RowNumbers::default()).value_of(bytes)
}
