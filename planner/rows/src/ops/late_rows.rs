//! Sorts the rows of a vector search above the joins that drop some of them.
//!
//! Such a search goes on after it has returned rows, and may then find nearer ones. This operator
//! takes as many rows as its reader wants before it returns any, so those still get their places.

use std::collections::BTreeSet;
use std::task::{Context, ready};

use quorate_bind::tree::SortKey;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::order::{Direction, append_sort_key};

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::plan::Plan;
use crate::{Frame, Reservation, RowBuffer, Slot};

/// The memory of a row's place in the order.
const PLACE_BYTES: usize = 64;

/// The state of one execution.
#[derive(Default)]
struct Progress {
    /// The rows that are sorted together; all of them if the reader names no number.
    batch: Option<u64>,
    rows: RowBuffer,
    /// The sort key and the place of each row that has not been returned.
    waiting: BTreeSet<(Vec<u8>, usize)>,
    /// The sort key of the last row that was returned.
    floor: Vec<u8>,
    is_returning: bool,
    is_input_done: bool,
    memory: Reservation,
}

struct LateRows {
    input: Boxed,
    distance: Slot,
    columns: Vec<Slot>,
    progress: Progress,
}

impl Operator for LateRows {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        let progress = &mut self.progress;
        loop {
            if progress.is_returning {
                ready!(frame.tick(cx))?;
                if let Some((key, place)) = progress.waiting.pop_first() {
                    progress.rows.load(place, frame, &self.columns);
                    progress.floor = key;
                    return row(true);
                } else if progress.is_input_done {
                    return row(false);
                }
                // The input goes on from its last row.
                progress.rows.load(progress.rows.len() - 1, frame, &self.columns);
            }
            progress.is_returning = false;
            progress.is_input_done = !ready!(self.input.next(frame, cx))?;
            let mut key = Vec::new();
            if !progress.is_input_done {
                let distance = &frame[self.distance];
                append_sort_key(distance, PgType::Float8, Direction::default(), &mut key)?;
            }
            if !progress.is_input_done && key >= progress.floor {
                progress.memory.grow(frame, PLACE_BYTES)?;
                progress.waiting.insert((key, progress.rows.len()));
                progress.rows.save(frame, &self.columns)?;
            }
            progress.is_returning = progress.is_input_done
                || progress.batch.is_some_and(|rows| progress.waiting.len() as u64 >= rows.max(1));
        }
    }

    fn reset(&mut self, how: Reset) {
        self.progress = Progress::default();
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.progress.batch = Some(wanted.rows);
        // A reader that drops rows may ask for more, when it is too late to sort them in.
        self.input.expect(Wanted { takes_late_rows: !wanted.is_thinned, ..wanted });
    }
}

impl Builder<'_> {
    pub(super) fn late_rows(&mut self, plan: &Plan, order: &[SortKey]) -> SqlResult<Boxed> {
        let (input, values) = self.typed(&plan.inputs[0], [&order[0].expr])?;
        let columns = slots(&plan.live);
        Ok(Box::new(LateRows {
            input,
            distance: values[0].0,
            columns,
            progress: Progress::default(),
        }))
    }
}
