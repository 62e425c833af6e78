//! The keys and spans of one execution of a scan.

use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use quorate_catalog::bounds::{Bound, overlap};
use quorate_catalog::kv::Span;
use quorate_catalog::{ColumnId, TableDef};
use quorate_functions::arrays::elements;
use quorate_txn::keys::prefix_end;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};
use quorate_types::numeric::Numeric;
use quorate_types::value::exact;

use crate::plan::{Access, Equal};
use crate::{Frame, Slot};

/// What a scan reads, in ascending order.
#[derive(Debug, Default)]
pub struct KeySet {
    /// Single keys.
    pub points: Vec<Bytes>,
    /// Disjoint spans.
    pub spans: Vec<Span>,
}

/// All keys that start with `prefix`.
pub fn whole_prefix(prefix: &[u8]) -> Span {
    Span::new(prefix.to_vec(), prefix_end(prefix))
}

/// The nearest value that a column can hold, and how the wanted value compares with it. `None` if
/// the wanted one is beyond all of them, on the side that the ordering tells.
fn nearest<'v>(
    value: &'v Datum<'_>,
    from: PgType,
    to: PgType,
) -> SqlResult<(Option<Datum<'v>>, Ordering)> {
    let range = quorate_types::order::range_of(to);
    let is_number = |ty: PgType| matches!(ty, PgType::Numeric(_));
    if !is_number(from) && !is_number(to) || from == to {
        return Ok(match value {
            Datum::Int(own) if !range.contains(own) => (None, own.cmp(&0)),
            _ => (Some(value.borrowed()), Ordering::Equal),
        });
    }
    let wanted = exact(value, from)?;
    Ok(match quorate_types::order::nearest(wanted, to) {
        Some(own) => {
            let order = wanted.compare(&exact(&own, to)?);
            (Some(own), order)
        }
        None => (None, wanted.compare(&Numeric::ZERO)),
    })
}

/// Appends a value as a key column. Returns false if no value of the column equals it.
pub(crate) fn append_exact(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    key: &mut Vec<u8>,
) -> SqlResult<bool> {
    if value.is_null() {
        return Ok(false);
    }
    match nearest(value, from, to)? {
        (Some(own), Ordering::Equal) => keyenc::encode(&own, to, key).map(|()| true),
        _ => Ok(false),
    }
}

/// Turns the values of an [`Access`] into keys.
pub struct KeyMaker {
    access: Access,
    prefix: Bytes,
    types: Vec<PgType>,
    /// The slots of [`Access::exprs`].
    values: Vec<Slot>,
    scratch: Vec<u8>,
    /// Keys are cut from one buffer, which is reused once they have been dropped.
    arena: BytesMut,
}

impl KeyMaker {
    /// For keys that have these columns after a prefix.
    pub fn new(
        access: &Access,
        def: &TableDef,
        (prefix, columns): (Bytes, &[ColumnId]),
        values: Vec<Slot>,
    ) -> Self {
        let types = columns.iter().filter_map(|id| def.part(*id)).map(|part| part.ty).collect();
        Self {
            access: access.clone(),
            prefix,
            types,
            values,
            scratch: Vec::new(),
            arena: BytesMut::new(),
        }
    }

    /// For the index of an access path.
    pub fn of_index(access: &Access, def: &TableDef, values: Vec<Slot>) -> SqlResult<Self> {
        let index = def
            .index(access.index)
            .ok_or_else(|| SqlError::internal("the index of a plan is gone"))?;
        let columns: Vec<ColumnId> = index.columns.iter().map(|part| part.column).collect();
        Ok(Self::new(access, def, (def.index_prefix(index.id), &columns), values))
    }

    /// Adds the keys for the values that the frame has now.
    pub fn make(&mut self, frame: &Frame, keys: &mut KeySet) -> SqlResult<()> {
        let is_single = |own: &Equal| matches!(own, Equal::Values(values) if values.len() == 1);
        if self.access.is_points && self.access.equal.iter().all(is_single) {
            self.scratch.clear();
            self.scratch.extend_from_slice(&self.prefix);
            for ((value, slot), ty) in self.access.exprs().zip(&self.values).zip(&self.types) {
                if !append_exact(&frame[*slot], value.ty, *ty, &mut self.scratch)? {
                    return Ok(());
                }
            }
            self.arena.reserve(
                self.scratch.len().max(if self.arena.capacity() < self.scratch.len() {
                    256
                } else {
                    0
                }),
            );
            self.arena.extend_from_slice(&self.scratch);
            keys.points.push(self.arena.split().freeze());
            return Ok(());
        }
        let mut values = self.values.iter().map(|slot| &frame[*slot]);
        let mut prefixes = vec![self.prefix.to_vec()];
        for (equal, ty) in self.access.equal.iter().zip(&self.types) {
            if let Equal::Key(_) = equal {
                let key = values
                    .next()
                    .and_then(|own| own.bytes().ok())
                    .filter(|own| own.starts_with(&self.prefix));
                keys.points.extend(key.map(Bytes::copy_from_slice));
                return Ok(());
            }
            let tails = tails(equal, *ty, &mut values)?;
            prefixes = prefixes
                .iter()
                .flat_map(|prefix| tails.iter().map(move |tail| [&prefix[..], tail].concat()))
                .collect();
        }
        if self.access.is_points {
            keys.points.extend(prefixes.into_iter().map(Bytes::from));
            return Ok(());
        }
        let bounds: Vec<&Datum<'_>> = values.collect();
        for prefix in prefixes {
            keys.spans.extend(self.bounded(&prefix, &bounds)?.filter(|span| !span.is_empty()));
        }
        Ok(())
    }

    /// The span of a prefix within the bounds on the next column; `None` if nothing can match.
    fn bounded(&self, prefix: &[u8], values: &[&Datum<'_>]) -> SqlResult<Option<Span>> {
        let Span { mut start, mut end } = whole_prefix(prefix);
        let bounds = self
            .access
            .bounds
            .iter()
            .zip([true, false])
            .flat_map(|(side, is_lower)| side.iter().map(move |own| (own, is_lower)));
        for (((bound, is_inclusive), is_lower), value) in bounds.zip(values) {
            if value.is_null() {
                return Ok(None);
            }
            let ty = self.types[self.access.equal.len()];
            let (own, order) = match nearest(value, bound.ty, ty)? {
                (Some(own), order) => (own, order),
                (None, side) if side.is_lt() == is_lower => continue,
                (None, _) => return Ok(None),
            };
            let mut key = prefix.to_vec();
            keyenc::encode(&own, ty, &mut key)?;
            let includes_own =
                if order.is_eq() { *is_inclusive } else { order.is_lt() == is_lower };
            let edge = if includes_own == is_lower { Bytes::from(key) } else { prefix_end(&key) };
            if is_lower { start = start.max(edge) } else { end = end.min(edge) }
        }
        if self.access.not_null {
            end = end.min(Bytes::from([prefix, &[keyenc::NULL]].concat()));
        }
        Ok(Some(Span { start, end }))
    }

    /// For the partition key: whether no row of a partition can be wanted.
    pub fn spares(&mut self, def: &TableDef, frame: &Frame) -> SqlResult<bool> {
        let (Some(of), mut wanted) = (&def.partition_of, KeySet::default()) else {
            return Ok(false);
        };
        self.make(frame, &mut wanted)?;
        if let Bound::Hash(modulus, rest) = of.bound {
            let is_elsewhere = |span: &Span| {
                self.hash_of(&span.start[1..]).is_ok_and(|hash| hash % modulus != rest)
            };
            return Ok(self.access.equal.len() == self.types.len()
                && wanted.spans.iter().all(is_elsewhere));
        }
        let behind = |key: &Vec<u8>| [&self.prefix[..], key].concat();
        let own: Vec<_> = of
            .spans
            .iter()
            .map(|(from, to)| (behind(from), if to.is_empty() { Vec::new() } else { behind(to) }))
            .collect();
        let meets = |span: &Span| {
            own.iter().any(|own| overlap(own, &(span.start.to_vec(), span.end.to_vec())))
        };
        Ok(!wanted.spans.iter().any(meets))
    }

    /// The hash of the values in a partition key.
    fn hash_of(&self, mut key: &[u8]) -> SqlResult<u64> {
        let mut values = Vec::with_capacity(self.types.len());
        for ty in &self.types {
            let (value, rest) = keyenc::decode(key, *ty)?;
            values.push(value);
            key = rest;
        }
        quorate_types::hash::of_keys(values.iter().zip(self.types.iter().copied()))
    }
}

/// The key columns for the values of one equality, ascending and without repeats.
fn tails<'f>(
    equal: &Equal,
    ty: PgType,
    values: &mut impl Iterator<Item = &'f Datum<'static>>,
) -> SqlResult<Vec<Vec<u8>>> {
    let mut tails = Vec::new();
    let mut add = |value: &Datum<'_>, from: PgType| {
        let mut tail = Vec::new();
        append_exact(value, from, ty, &mut tail).map(|exists| tails.extend(exists.then_some(tail)))
    };
    match equal {
        Equal::Null => return Ok(vec![vec![keyenc::NULL]]),
        Equal::Values(exprs) => {
            exprs.iter().zip(values).try_for_each(|(expr, value)| add(value, expr.ty))?
        }
        Equal::Elements(array) | Equal::Key(array) => {
            if let (Some(value), Some(element)) =
                (values.next().filter(|own| !own.is_null()), element_of(array.ty))
            {
                elements(value, element)?.iter().try_for_each(|own| add(own, element))?;
            }
        }
    }
    tails.sort_unstable();
    tails.dedup();
    Ok(tails)
}
