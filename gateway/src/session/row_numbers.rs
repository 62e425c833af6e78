//! Values of `ctid` in PostgreSQL's form `(page,offset)`, for clients that parse them.
//!
//! A `ctid` is a row's key, which does not fit into the 48 bits of that form. So the session
//! numbers the keys that it sends, and finds the key again when a number comes back as a parameter.
//! A number holds until the transaction ends, and never stands for another row afterwards.

use std::collections::HashMap;
use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::plan::OutColumn;
use quorate_planner::types::memory::{Charge, Ledger};
use quorate_planner::types::{Format, PgType, Simple};

/// The type of `ctid`.
pub(super) const TID: PgType = PgType::Simple(Simple::Tid);
/// The offsets of one page. PostgreSQL counts them from 1, and reserves the highest.
const OFFSETS: u64 = 2048;
/// The memory for one number, without its key.
const ENTRY_BYTES: usize = 96;

/// The keys that the open transaction has sent as numbers.
#[derive(Default)]
pub(super) struct RowNumbers {
    /// The number of the first key.
    first: u64,
    keys: Vec<Arc<[u8]>>,
    numbers: HashMap<Arc<[u8]>, u64>,
    bytes: usize,
    charge: Option<Charge>,
}

/// The columns as they are sent: a `ctid` in text format is written as a text. `None` if there is
/// no such column.
pub(super) fn sent_columns(columns: &[OutColumn], formats: &[Format]) -> Option<Vec<OutColumn>> {
    let sent = columns.iter().enumerate().map(|(place, column)| {
        match column.ty == TID && formats.get(place) != Some(&Format::Binary) {
            true => OutColumn::new(&column.name, PgType::Text),
            false => column.clone(),
        }
    });
    columns.iter().any(|column| column.ty == TID).then(|| sent.collect())
}

impl RowNumbers {
    fn number(&mut self, key: &[u8]) -> SqlResult<u64> {
        if let Some(number) = self.numbers.get(key) {
            return Ok(*number);
        }
        self.bytes += key.len() + ENTRY_BYTES;
        self.charge.get_or_insert_with(|| Ledger::shared().working_memory()).set(self.bytes)?;
        let number = self.first + self.keys.len() as u64;
        let key = Arc::<[u8]>::from(key);
        self.numbers.insert(key.clone(), number);
        self.keys.push(key);
        Ok(number)
    }

    /// A row with numbers in the columns whose type [`sent_columns`] has changed.
    pub(super) fn numbered<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Datum<'static>>,
        columns: &[OutColumn],
        sent: &[OutColumn],
    ) -> SqlResult<Vec<Datum<'static>>> {
        let mut row = Vec::with_capacity(columns.len());
        for ((value, column), sent) in values.zip(columns).zip(sent) {
            row.push(if column.ty == sent.ty || value.is_null() {
                value.clone()
            } else {
                let number = self.number(value.bytes()?)?;
                format!("({},{})", number / OFFSETS, number % OFFSETS + 1).into()
            });
        }
        Ok(row)
    }

    /// The key that a parameter stands for, if the parameter has the form of a number.
    pub(super) fn key(&self, text: &[u8]) -> Option<SqlResult<Datum<'static>>> {
        let text = std::str::from_utf8(text).ok()?;
        let (page, offset) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
        let page = u64::from(page.parse::<u32>().ok()?);
        let offset = offset.parse::<u64>().ok()?.checked_sub(1).filter(|at| *at < OFFSETS);
        let place = offset.and_then(|offset| (page * OFFSETS + offset).checked_sub(self.first));
        let key = place.and_then(|place| self.keys.get(usize::try_from(place).ok()?));
        Some(key.map(|key| key.to_vec().into()).ok_or_else(|| {
            let message = format!("the ctid {text} was not returned by this transaction");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        }))
    }

    /// Forgets the keys of a transaction that has ended.
    pub(super) fn end_transaction(&mut self) {
        if !self.keys.is_empty() {
            *self = Self { first: self.first + self.keys.len() as u64, ..Self::default() };
        }
    }
}
