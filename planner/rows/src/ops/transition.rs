//! Reads a transition table of the trigger whose function runs the statement.

use std::task::{Context, ready};

use quorate_bind::tree::{Col, InputRows};
use quorate_types::error::SqlError;

use super::{Boxed, Next, Operator, Reset, row, slots};
use crate::{Frame, Slot};

struct Scan {
    columns: Vec<Slot>,
    is_new: bool,
    at: usize,
}

pub(super) fn scan(columns: &[Col], rows: InputRows) -> Boxed {
    Box::new(Scan { columns: slots(columns), is_new: rows == InputRows::New, at: 0 })
}

impl Operator for Scan {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        ready!(frame.tick(cx))?;
        let transition = frame.run()?.transition.clone();
        let transition = transition.ok_or_else(|| SqlError::internal("no trigger is running"))?;
        let rows = &transition.rows.read()[usize::from(self.is_new)];
        let has_row = self.at < rows.len();
        if has_row {
            rows.load(self.at, frame, &self.columns);
            self.at += 1;
        }
        row(has_row)
    }

    fn reset(&mut self, _: Reset) {
        self.at = 0;
    }
}
