//! `DISTINCT`

use std::collections::HashSet;
use std::task::{Context, ready};

use quorate_bind::tree::Expr;
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row};
use crate::plan::Plan;
use crate::{Frame, Reservation, Slot};

struct Distinct {
    input: Boxed,
    seen: Seen,
}

/// The values that some slots have had.
pub(super) struct Seen {
    slots: Vec<(Slot, PgType)>,
    keys: HashSet<Vec<u8>>,
    key: Vec<u8>,
    memory: Reservation,
}

impl Seen {
    pub fn new(slots: Vec<(Slot, PgType)>) -> Self {
        Self { slots, keys: HashSet::new(), key: Vec::new(), memory: Reservation::default() }
    }

    /// Adds the current values, and returns whether they are new.
    pub fn insert(&mut self, frame: &mut Frame) -> SqlResult<bool> {
        frame.key_of(&self.slots, &mut self.key)?;
        if self.keys.contains(&self.key) {
            return Ok(false);
        }
        self.keys.insert(self.key.clone());
        self.memory.grow(frame, self.key.len() + 48).map(|()| true)
    }

    pub fn clear(&mut self) {
        (self.keys, self.memory) = (HashSet::new(), Reservation::default());
    }
}

impl Operator for Distinct {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        while ready!(self.input.next(frame, cx))? {
            if self.seen.insert(frame)? {
                return row(true);
            }
        }
        row(false)
    }

    fn reset(&mut self, how: Reset) {
        self.seen.clear();
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.input.expect(wanted.roughly());
    }
}

impl Builder<'_> {
    pub(super) fn distinct(&mut self, plan: &Plan, keys: &[Expr]) -> SqlResult<Boxed> {
        let (input, keys) = self.typed(&plan.inputs[0], keys)?;
        Ok(Box::new(Distinct { input, seen: Seen::new(keys) }))
    }
}
