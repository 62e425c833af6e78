//! A window whose functions only number the rows. It returns each row at once, so a `LIMIT` above
//! it reaches the index that provides its order.

use std::task::{Context, ready};

use quorate_bind::tree::{Col, Window, WindowCall, WindowFunction};
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row};
use crate::plan::Plan;
use crate::{Frame, Slot};

/// Whether the value of each call follows from the rows before its own.
pub fn only_numbers(calls: &[(Col, WindowCall)]) -> bool {
    use WindowFunction::{DenseRank, Rank, RowNumber};
    calls.iter().all(|(_, call)| matches!(call.function, RowNumber | Rank | DenseRank))
}

/// Some keys, with their encoding in the last row.
struct Keys {
    slots: Vec<(Slot, PgType)>,
    last: Vec<u8>,
}

/// The numbers of the last row; 0 before the first one of a partition.
#[derive(Default)]
struct Numbers {
    row: i64,
    rank: i64,
    dense_rank: i64,
}

struct Numbering {
    input: Boxed,
    partition: Keys,
    order: Keys,
    calls: Vec<(Slot, WindowFunction)>,
    numbers: Numbers,
    key: Vec<u8>,
}

impl Keys {
    /// Whether the current row has other keys than the last one.
    fn have_changed(&mut self, frame: &Frame, key: &mut Vec<u8>) -> SqlResult<bool> {
        frame.key_of(&self.slots, key)?;
        std::mem::swap(key, &mut self.last);
        Ok(*key != self.last)
    }
}

impl Operator for Numbering {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if !ready!(self.input.next(frame, cx))? {
            return row(false);
        }
        let numbers = &mut self.numbers;
        if self.partition.have_changed(frame, &mut self.key)? {
            *numbers = Numbers::default();
        }
        numbers.row += 1;
        if self.order.have_changed(frame, &mut self.key)? || numbers.row == 1 {
            numbers.rank = numbers.row;
            numbers.dense_rank += 1;
        }
        for (slot, function) in &self.calls {
            frame[*slot] = Datum::Int(match function {
                WindowFunction::Rank => numbers.rank,
                WindowFunction::DenseRank => numbers.dense_rank,
                _ => numbers.row,
            });
        }
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        self.numbers = Numbers::default();
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        // A row that comes late would get a wrong number.
        self.input.expect(Wanted { takes_late_rows: false, ..wanted });
    }
}

impl Builder<'_> {
    pub(super) fn numbering(
        &mut self,
        plan: &Plan,
        window: &Window,
        calls: &[(Col, WindowCall)],
    ) -> SqlResult<Boxed> {
        let keys = window.partition.iter().chain(window.order.iter().map(|key| &key.expr));
        let (input, mut partition) = self.typed(&plan.inputs[0], keys)?;
        let order = partition.split_off(window.partition.len());
        let [partition, order] = [partition, order].map(|slots| Keys { slots, last: Vec::new() });
        let calls = calls.iter().map(|(col, call)| (Slot::from(*col), call.function)).collect();
        let (numbers, key) = Default::default();
        Ok(Box::new(Numbering { input, partition, order, calls, numbers, key }))
    }
}
