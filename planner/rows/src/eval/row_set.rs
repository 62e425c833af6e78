//! The rows of a subquery, hashed for `IN`, with SQL's rules for NULL.

use std::collections::HashSet;

use quorate_bind::tree::Expr;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;
use quorate_types::{PgType, watchdog};

use super::compile::comparator;
use super::members::ValueSet;
use crate::{Frame, Slot};

/// What a key costs beyond its bytes.
const KEY_OVERHEAD_BYTES: usize = 48;

/// The key of each field; `None` for NULL.
type Row = Vec<Option<Vec<u8>>>;

struct Field {
    /// The value of the left side of `IN`, and that of the subquery.
    sides: [(Slot, PgType); 2],
    /// Makes the field's keys. If rows have a single field, it holds them too.
    values: ValueSet,
}

pub(super) struct RowSet {
    fields: Vec<Field>,
    complete: HashSet<Row>,
    with_nulls: HashSet<Row>,
}

impl RowSet {
    /// An empty set for the expressions of both sides, whose values are in these slots.
    pub fn new(left: (&[Expr], &[Slot]), right: (&[Expr], &[Slot])) -> SqlResult<Self> {
        let field = |place: usize| {
            let sides = [left, right].map(|(exprs, slots)| (slots[place], exprs[place].ty));
            let is_mixed = matches!(comparator(sides[0].1, sides[1].1)?, Comparator::Numbers(..));
            Ok(Field { sides, values: ValueSet::new(is_mixed) })
        };
        let fields = (0..left.0.len()).map(field).collect::<SqlResult<_>>()?;
        Ok(Self { fields, complete: HashSet::new(), with_nulls: HashSet::new() })
    }

    pub fn clear(&mut self) {
        self.fields.iter_mut().for_each(|field| field.values.clear());
        (self.complete, self.with_nulls) = Default::default();
    }

    fn row(&mut self, side: usize, frame: &Frame) -> SqlResult<Row> {
        let key = |Field { sides, values }: &mut Field| {
            values.key_of(&frame[sides[side].0], sides[side].1)
        };
        self.fields.iter_mut().map(key).collect()
    }

    /// Adds the subquery's current row, and returns the bytes that this took.
    pub fn insert(&mut self, frame: &Frame) -> SqlResult<usize> {
        if let [Field { sides: [_, (slot, ty)], values }] = self.fields.as_mut_slice() {
            return values.insert(&frame[*slot], *ty);
        }
        let row = self.row(1, frame)?;
        let bytes = row.iter().flatten().map(Vec::len).sum::<usize>();
        let bytes = bytes + KEY_OVERHEAD_BYTES * (row.len() + 1);
        let rows = if row.contains(&None) { &mut self.with_nulls } else { &mut self.complete };
        Ok(if rows.insert(row) { bytes } else { 0 })
    }

    /// The result of `IN` for the current left side. As in PostgreSQL, rows with a NULL are
    /// compared one by one.
    pub fn test(&mut self, frame: &Frame) -> SqlResult<Datum<'static>> {
        if let [Field { sides: [(slot, ty), _], values }] = self.fields.as_mut_slice() {
            return values.test(&frame[*slot], *ty);
        }
        let row = self.row(0, frame)?;
        if self.complete.contains(&row) {
            return Ok(Datum::Bool(true));
        }
        let may_equal = |other: &Row| {
            watchdog::step();
            row.iter().zip(other).all(|(a, b)| a.is_none() || b.is_none() || a == b)
        };
        let is_unknown = self.with_nulls.iter().any(may_equal)
            || row.contains(&None) && self.complete.iter().any(may_equal);
        Ok(if is_unknown { Datum::Null } else { Datum::Bool(false) })
    }
}
