//! `IN` with a list, and `ANY` with an array.

use std::collections::HashSet;

use quorate_bind::tree::{CompareOp, Expr, Kind};
use quorate_functions::arrays::elements;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::{Comparator, append_key};
use quorate_types::value::exact;

use super::compare;
use super::compile::comparator;
use crate::{Frame, Slot};

/// Items from which on a list that stays the same is looked up by hashing.
const HASHED_FROM: usize = 12;

/// Whether a comparison holds between a value and one of some items.
pub(super) struct Members {
    op: CompareOp,
    value: (Slot, PgType),
    /// The items of a list, or one array, each with the type of its values.
    items: Vec<(Slot, PgType, Comparator)>,
    is_array: bool,
    /// Whether the items stay the same throughout an execution.
    is_fixed: bool,
    /// The elements of the array.
    elements: Option<Vec<Datum<'static>>>,
    set: Option<ValueSet>,
}

/// Values for equality tests.
#[derive(Default)]
pub(super) struct ValueSet {
    keys: HashSet<Vec<u8>>,
    has_null: bool,
    /// Whether numbers of different types meet.
    is_mixed: bool,
    key: Vec<u8>,
}

impl ValueSet {
    pub fn new(is_mixed: bool) -> Self {
        Self { is_mixed, ..Self::default() }
    }

    fn set_key(&mut self, value: &Datum<'_>, ty: PgType) -> SqlResult<()> {
        self.key.clear();
        match self.is_mixed {
            true => exact(value, ty).map(|number| number.write_key(&mut self.key)),
            false => append_key(value, ty, &mut self.key),
        }
    }

    /// The bytes by which the set compares a value; `None` for NULL.
    pub fn key_of(&mut self, value: &Datum<'_>, ty: PgType) -> SqlResult<Option<Vec<u8>>> {
        (!value.is_null()).then(|| self.set_key(value, ty).map(|()| self.key.clone())).transpose()
    }

    pub fn clear(&mut self) {
        *self = Self::new(self.is_mixed);
    }

    /// Adds a value, and returns the bytes that this took.
    pub fn insert(&mut self, value: &Datum<'_>, ty: PgType) -> SqlResult<usize> {
        self.has_null |= value.is_null();
        if value.is_null() {
            return Ok(0);
        }
        self.set_key(value, ty)?;
        Ok(if self.keys.insert(self.key.clone()) { self.key.len() + 48 } else { 0 })
    }

    /// The result of `value IN (set)`.
    pub fn test(&mut self, value: &Datum<'_>, ty: PgType) -> SqlResult<Datum<'static>> {
        if value.is_null() {
            return Ok(if self.keys.is_empty() && !self.has_null {
                Datum::Bool(false)
            } else {
                Datum::Null
            });
        }
        self.set_key(value, ty)?;
        Ok(match self.keys.contains(&self.key) {
            false if self.has_null => Datum::Null,
            found => Datum::Bool(found),
        })
    }
}

impl Members {
    pub fn new(expr: &Expr, slots: Vec<Slot>, params_vary: bool) -> SqlResult<Self> {
        let (op, is_array) =
            if let Kind::AnyElement(op) = expr.kind { (op, true) } else { (CompareOp::Eq, false) };
        let item = |(operand, slot): (&Expr, &Slot)| {
            let ty = element_of(operand.ty).filter(|_| is_array).unwrap_or(operand.ty);
            Ok((*slot, ty, comparator(expr.args[0].ty, ty)?))
        };
        let varies = |expr: &Expr| {
            expr.is_volatile()
                || expr.contains(&|part| match part.kind {
                    Kind::Column(_) | Kind::Operand(..) | Kind::Planned(..) => true,
                    Kind::Param(_) => params_vary,
                    _ => false,
                })
        };
        Ok(Self {
            op,
            value: (slots[0], expr.args[0].ty),
            items: expr.args.iter().zip(&slots).skip(1).map(item).collect::<SqlResult<_>>()?,
            is_array,
            is_fixed: !expr.args[1..].iter().any(varies),
            elements: None,
            set: None,
        })
    }

    pub fn release(&mut self) {
        (self.elements, self.set) = (None, None);
    }

    pub fn test(&mut self, frame: &Frame) -> SqlResult<Datum<'static>> {
        let (value, ty) = (&frame[self.value.0], self.value.1);
        if let Some(set) = &mut self.set {
            return set.test(value, ty);
        }
        let (array, element, by) = self.items[0];
        if self.is_array && frame[array].is_null() {
            return Ok(Datum::Null);
        }
        if self.is_array && (self.elements.is_none() || !self.is_fixed) {
            self.elements = Some(elements(&frame[array], element)?);
        }
        let listed = self
            .items
            .iter()
            .filter(|_| !self.is_array)
            .map(|(slot, ty, by)| (&frame[*slot], *ty, *by));
        let mut items =
            listed.chain(self.elements.iter().flatten().map(|value| (value, element, by)));
        let count = self.elements.as_ref().map_or(self.items.len(), Vec::len);
        if self.is_fixed && self.op == CompareOp::Eq && count >= HASHED_FROM {
            let mut set = ValueSet::new(
                self.items.iter().any(|(.., by)| matches!(by, Comparator::Numbers(..))),
            );
            items.try_for_each(|(item, ty, _)| set.insert(item, ty).map(drop))?;
            return self.set.insert(set).test(value, ty);
        }
        let mut result = Datum::Bool(false);
        for (item, _, by) in items {
            match compare(self.op, by, value, item)? {
                Datum::Bool(true) => return Ok(Datum::Bool(true)),
                Datum::Null => result = Datum::Null,
                _ => {}
            }
        }
        Ok(result)
    }
}
