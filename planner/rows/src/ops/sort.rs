//! Sorting in memory. Rows that compare equal keep their order.

use std::ops::Range;
use std::task::{Context, ready};

use quorate_bind::tree::SortKey;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::order::{Direction, append_sort_key};

use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::plan::Plan;
use crate::{Frame, Reservation, RowBuffer, Slot};

#[derive(Default)]
struct Sorted {
    rows: RowBuffer,
    /// The keys of all rows, one after the other.
    bytes: Vec<u8>,
    /// Where each row's key is, and its place in `rows`.
    entries: Vec<(Range<usize>, usize)>,
    memory: Reservation,
}

impl Sorted {
    fn push(&mut self, key: &[u8], frame: &mut Frame, columns: &[Slot]) -> SqlResult<()> {
        self.entries.push((self.bytes.len()..self.bytes.len() + key.len(), self.rows.len()));
        self.bytes.extend_from_slice(key);
        self.memory.grow(frame, key.len() + 32)?;
        self.rows.save(frame, columns)
    }

    fn sort(&mut self) {
        self.entries.sort_by(|a, b| self.bytes[a.0.clone()].cmp(&self.bytes[b.0.clone()]));
    }
}

struct Sort {
    input: Boxed,
    keys: Vec<(Slot, PgType, Direction)>,
    columns: Vec<Slot>,
    /// How many rows are asked for at most, and a key from which on a row cannot be among them.
    limit: Option<usize>,
    cutoff: Option<Vec<u8>>,
    sorted: Sorted,
    at: Option<usize>,
    key: Vec<u8>,
    /// Whether the input comes in groups, which are sorted one by one.
    is_grouped: bool,
}

impl Sort {
    fn add(&mut self, frame: &mut Frame) -> SqlResult<()> {
        self.key.clear();
        self.keys.iter().try_for_each(|(slot, ty, direction)| {
            append_sort_key(&frame[*slot], *ty, *direction, &mut self.key)
        })?;
        if self.cutoff.as_ref().is_some_and(|cutoff| self.key >= *cutoff) {
            return Ok(());
        }
        self.sorted.push(&self.key, frame, &self.columns)?;
        let Some(limit) =
            self.limit.filter(|limit| self.sorted.rows.len() >= limit.saturating_mul(2).max(64))
        else {
            return Ok(());
        };
        // The rows pass through the slots, which then get the current row back.
        let mut all = std::mem::take(&mut self.sorted);
        all.sort();
        for (key, place) in &all.entries[..limit] {
            all.rows.load(*place, frame, &self.columns);
            self.sorted.push(&all.bytes[key.clone()], frame, &self.columns)?;
        }
        self.cutoff = all.entries[..limit].last().map(|(key, _)| all.bytes[key.clone()].to_vec());
        all.rows.load(all.rows.len() - 1, frame, &self.columns);
        Ok(())
    }
}

impl Operator for Sort {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if self.at.is_none() {
            while ready!(self.input.next(frame, cx))? {
                self.add(frame)?;
            }
            self.sorted.sort();
        }
        let at = self.at.get_or_insert(0);
        ready!(frame.tick(cx))?;
        let Some((_, place)) = self.sorted.entries.get(*at) else {
            if !self.is_grouped || *at == 0 {
                return row(false);
            }
            (self.sorted, self.at, self.cutoff) = Default::default();
            self.input.reset(Reset::NextGroup);
            return self.next(frame, cx);
        };
        self.sorted.rows.load(*place, frame, &self.columns);
        *at += 1;
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        (self.sorted, self.at, self.limit, self.cutoff) = (Sorted::default(), None, None, None);
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.limit = usize::try_from(wanted.rows).ok().filter(|_| wanted.is_exact);
        if self.is_grouped {
            self.input.expect(wanted);
        }
    }
}

impl Builder<'_> {
    pub(super) fn sort(&mut self, plan: &Plan, order: &[SortKey]) -> SqlResult<Boxed> {
        let (input, values) = self.typed(&plan.inputs[0], order.iter().map(|key| &key.expr))?;
        let keys = values
            .into_iter()
            .zip(order)
            .map(|((slot, ty), key)| (slot, ty, key.direction))
            .collect();
        let (columns, sorted) = (slots(&plan.live), Sorted::default());
        Ok(Box::new(Sort {
            input,
            keys,
            columns,
            limit: None,
            cutoff: None,
            sorted,
            at: None,
            key: Vec::new(),
            is_grouped: plan.is_grouped(),
        }))
    }
}
