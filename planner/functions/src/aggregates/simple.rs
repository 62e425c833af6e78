//! Counts, extremes, and aggregates that put an operator between all values.

use std::cmp::Ordering;
use std::collections::VecDeque;

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::order::Comparator;

use super::Accumulator;
use crate::call::Call;
use crate::registry::{Code, REGISTRY};

#[derive(Debug, Default)]
pub(super) struct Count(i64);

impl Accumulator for Count {
    fn add(&mut self, _: &[Datum<'_>]) -> SqlResult<()> {
        self.0 += 1;
        Ok(())
    }

    fn remove(&mut self, _: &[Datum<'_>]) -> SqlResult<bool> {
        self.0 -= 1;
        Ok(true)
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        Ok(Datum::Int(self.0))
    }
}

/// The first value. The binder uses it for a column that depends on the keys of its group.
#[derive(Debug)]
pub(super) struct First(pub(super) Datum<'static>);

impl Accumulator for First {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        if self.0.is_null() {
            self.0.assign(&args[0]);
        }
        Ok(())
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        Ok(self.0.clone())
    }

    fn bytes(&self) -> usize {
        self.0.length()
    }
}

/// `min` or `max`. Of equal values the last one wins, as in PostgreSQL.
#[derive(Debug)]
pub struct Extreme {
    comparator: Comparator,
    /// How a value compares with the best one if it loses.
    worse: Ordering,
    best: Datum<'static>,
}

impl Extreme {
    /// An empty accumulator for the greatest or the least value.
    pub fn new(ty: PgType, greatest: bool) -> Self {
        let worse = if greatest { Ordering::Less } else { Ordering::Greater };
        Self { comparator: Comparator::within(ty), worse, best: Datum::Null }
    }

    fn beats(&self, value: &Datum<'_>, other: &Datum<'_>) -> SqlResult<bool> {
        let order = self.comparator.compare(value, other)?;
        // `bpchar_larger` alone keeps the first of two equal values.
        Ok(order != self.worse && (order.is_ne() || self.comparator != Comparator::Padded))
    }
}

impl Accumulator for Extreme {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        if self.best.is_null() || self.beats(&args[0], &self.best)? {
            self.best.assign(&args[0]);
        }
        Ok(())
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        Ok(self.best.clone())
    }

    fn bytes(&self) -> usize {
        self.best.length()
    }
}

/// `min` or `max` of a moving frame: the values that no later one beats, with their positions.
#[derive(Debug)]
pub(super) struct MovingExtreme {
    order: Extreme,
    candidates: VecDeque<(u64, Datum<'static>)>,
    added: u64,
    removed: u64,
}

impl MovingExtreme {
    pub(super) fn new(ty: PgType, greatest: bool) -> Self {
        Self {
            order: Extreme::new(ty, greatest),
            candidates: VecDeque::new(),
            added: 0,
            removed: 0,
        }
    }
}

impl Accumulator for MovingExtreme {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        while let Some((_, last)) = self.candidates.back()
            && self.order.beats(&args[0], last)?
        {
            self.candidates.pop_back();
        }
        self.candidates.push_back((self.added, owned(args[0].borrowed())));
        self.added += 1;
        Ok(())
    }

    fn remove(&mut self, _: &[Datum<'_>]) -> SqlResult<bool> {
        self.candidates.pop_front_if(|(position, _)| *position == self.removed);
        self.removed += 1;
        Ok(true)
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        Ok(self.candidates.front().map_or(Datum::Null, |(_, best)| best.clone()))
    }
}

/// Partial results, each with the number of values that it covers. Two of equal size are merged, so
/// that a growing result is not copied for each value.
#[derive(Debug)]
pub(super) struct Folded {
    operator: &'static str,
    ty: PgType,
    ret: PgType,
    parts: Vec<(usize, Datum<'static>)>,
}

impl Folded {
    pub(super) fn new(operator: &'static str, ty: PgType, ret: PgType) -> Self {
        Self { operator, ty, ret, parts: Vec::new() }
    }

    fn combine(&self, a: &Datum<'_>, b: &Datum<'_>) -> SqlResult<Datum<'static>> {
        let call = Call { name: self.operator, types: &[self.ret; 2], ret: self.ret };
        match REGISTRY.find(call.name, call.types).map(|function| &function.code) {
            Some(Code::Row(code)) => code(&call, &[a.borrowed(), b.borrowed()]),
            _ => Err(SqlError::internal(format!("no operator for an aggregate of {}", self.ty))),
        }
    }
}

impl Accumulator for Folded {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        let mut new = (1, owned(args[0].borrowed()));
        while let Some(last) = self.parts.pop_if(|last| last.0 == new.0) {
            new = (new.0 * 2, self.combine(&last.1, &new.1)?);
        }
        self.parts.push(new);
        Ok(())
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        let mut parts = self.parts.iter().map(|(_, part)| part);
        let Some(first) = parts.next() else { return Ok(Datum::Null) };
        parts.try_fold(first.clone(), |all, part| self.combine(&all, part))
    }

    fn bytes(&self) -> usize {
        self.parts.iter().map(|(_, part)| part.length()).sum()
    }
}
