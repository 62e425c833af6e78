//! The keys and spans of one execution of a scan.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_catalog::partitions::KeySpan;
use quorate_catalog::{ColumnId, IndexId, TableDef};
use quorate_functions::arrays::elements;
use quorate_txn::keys::{plain, prefix_end};
use quorate_types::array::element_of;
use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};
use quorate_types::{PgType, watchdog};

use super::{Builder, Reset};
use crate::arena::Arena;
use crate::eval::Program;
use crate::plan::{Access, Equal, Holds, Keys, Pruning, Scan};
use crate::spans::{Edge, append_exact};
use crate::{Frame, Slot, spans};

/// What a scan reads.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct KeySet {
    /// Single keys.
    pub points: Vec<Bytes>,
    /// Disjoint spans.
    pub spans: Vec<Span>,
}

impl KeySet {
    /// Replaces the plain keys of an index by the stored ones.
    pub(super) fn place(&mut self, def: &TableDef, index: IndexId) -> SqlResult<()> {
        if def.group_of(index).is_some() {
            for key in &mut self.points {
                *key = def.stored_key(index, std::mem::take(key))?;
            }
            let spans = std::mem::take(&mut self.spans).into_iter();
            for span in spans.flat_map(|span| def.stored_spans(index, span)) {
                watchdog::progress(span.start.len() + span.end.len());
                self.spans.push(span);
            }
        }
        Ok(())
    }

    /// A key that is read first.
    pub(super) fn first(&self) -> Option<&Bytes> {
        self.points.first().or_else(|| Some(&self.spans.first()?.start))
    }
}

/// The slots of a scan's expressions, in their order.
pub(super) type Slots = std::vec::IntoIter<Slot>;

/// Turns the values of some [`Keys`] into stored keys.
pub(super) struct KeyMaker {
    /// Each alternative with the slots of its expressions.
    alternatives: Vec<(Keys, Vec<Slot>)>,
    is_points: bool,
    /// Whether the index lies in a group, where spans that touch may have different buckets.
    is_grouped: bool,
    pub prefix: Bytes,
    /// The types of the columns after the prefix.
    pub types: Vec<PgType>,
    /// The prefix that is being built, and the memory of the finished keys.
    buffers: (Vec<u8>, Arena),
}

/// The values of the expressions of some [`Keys`], in their order.
trait Values<'f>: Iterator<Item = &'f Datum<'static>> + Clone {}

impl<'f, I: Iterator<Item = &'f Datum<'static>> + Clone> Values<'f> for I {}

impl KeyMaker {
    fn new(
        (keys, is_points): (&[Keys], bool),
        (prefix, columns): (Bytes, &[(ColumnId, PgType)]),
        slots: &mut Slots,
    ) -> Self {
        let with_slots = |keys: &Keys| {
            let mut exprs = Vec::new();
            keys.exprs(&mut exprs);
            (keys.clone(), slots.by_ref().take(exprs.len()).collect())
        };
        let types = columns.iter().map(|(_, ty)| *ty).collect();
        let alternatives = keys.iter().map(with_slots).collect();
        let buffers = Default::default();
        Self { alternatives, is_points, is_grouped: false, prefix, types, buffers }
    }

    /// For the index of an access path.
    pub fn of_index(access: &Access, def: &TableDef, slots: &mut Slots) -> SqlResult<Self> {
        let index = def.index(access.index);
        let index = index.ok_or_else(|| SqlError::internal("the index of a plan is gone"))?;
        let keys = (&access.keys[..], access.is_points);
        let maker = Self::new(keys, (def.index_prefix(index.id), &def.key_columns(index)), slots);
        Ok(Self { is_grouped: def.group_of(index.id).is_some(), ..maker })
    }

    /// Fills an empty set with the plain keys for the frame's present values, ascending.
    pub fn make(&mut self, frame: &Frame, set: &mut KeySet) -> SqlResult<()> {
        let mut buffers = std::mem::take(&mut self.buffers);
        for (keys, slots) in &self.alternatives {
            let mut values = slots.iter().map(|slot| &frame[*slot]);
            match keys.has_one_prefix() {
                true => self.add_one(keys, values, set, &mut buffers)?,
                false => self.add(keys, &mut values, set, &mut buffers.1)?,
            }
        }
        self.buffers = buffers;
        if self.alternatives.len() > 1 {
            set.points.sort_unstable();
            set.points.dedup();
            spans::coalesce(&mut set.spans, self.is_grouped);
        }
        Ok(())
    }

    /// Like [`Self::add`] for columns that have one value each, without lists.
    fn add_one<'f>(
        &self,
        keys: &Keys,
        mut values: impl Values<'f>,
        set: &mut KeySet,
        (prefix, arena): &mut (Vec<u8>, Arena),
    ) -> SqlResult<()> {
        prefix.clear();
        prefix.extend_from_slice(&self.prefix);
        for ((equal, ty), value) in keys.equal.iter().zip(&self.types).zip(&mut values) {
            let Equal::Values(exprs) = equal else { unreachable!("the caller has checked") };
            if !append_exact(value, exprs[0].ty, *ty, prefix)? {
                return Ok(());
            }
        }
        match self.is_points {
            true => set.points.push(arena.copy(prefix)),
            false => set.spans.extend(self.limited(keys, prefix, values, arena)?),
        }
        Ok(())
    }

    fn add<'f>(
        &self,
        keys: &Keys,
        values: &mut impl Values<'f>,
        set: &mut KeySet,
        arena: &mut Arena,
    ) -> SqlResult<()> {
        let mut prefixes = vec![self.prefix.to_vec()];
        for (equal, ty) in keys.equal.iter().zip(&self.types) {
            if let Equal::Key(given) = equal {
                let all = match (values.next(), element_of(given.ty)) {
                    (Some(array), Some(element)) if !array.is_null() => elements(array, element)?,
                    (value, _) => Vec::from_iter(value.cloned()),
                };
                let all = all.iter().filter_map(|value| value.bytes().ok()).map(plain);
                let all = all.filter(|key| key.starts_with(&self.prefix));
                set.points.extend(all.map(Bytes::copy_from_slice));
                set.points.sort_unstable();
                set.points.dedup();
                return Ok(());
            }
            let tails = tails(equal, *ty, values)?;
            prefixes = prefixes
                .iter()
                .flat_map(|prefix| tails.iter().map(move |tail| [&prefix[..], tail].concat()))
                .inspect(|key| watchdog::progress(key.len()))
                .collect();
        }
        if self.is_points {
            set.points.extend(prefixes.into_iter().map(Bytes::from));
            return Ok(());
        }
        let limit_bytes = values.clone().map(Datum::length).sum();
        for prefix in prefixes {
            watchdog::progress(limit_bytes);
            set.spans.extend(self.limited(keys, &prefix, values.clone(), arena)?);
        }
        Ok(())
    }

    /// The span of a prefix within the limits of the next column; `None` if nothing can match.
    fn limited<'f>(
        &self,
        keys: &Keys,
        prefix: &[u8],
        values: impl Values<'f>,
        arena: &mut Arena,
    ) -> SqlResult<Option<Span>> {
        let mut span = Span::new(arena.copy(prefix), arena.copy(&prefix_end(prefix)));
        let sides = keys.bounds.iter().zip([true, false]);
        let bounds =
            sides.flat_map(|(side, is_lower)| side.iter().map(move |limit| (limit, is_lower)));
        for (((bound, is_inclusive), is_lower), value) in bounds.zip(values.clone()) {
            let edge = Edge { value, ty: bound.ty, is_lower, is_inclusive: *is_inclusive };
            spans::narrow(&mut span, (prefix, self.types[keys.equal.len()]), &edge, arena)?;
        }
        if keys.not_null {
            span.end = span.end.min(Bytes::from([prefix, &[keyenc::NULL]].concat()));
        }
        Ok(match keys.prefix.as_ref().zip(values.last()) {
            None => Some(span).filter(|span| !span.is_empty()),
            Some((_, Datum::Null)) => None,
            Some(((syntax, _), pattern)) => {
                let mut start = syntax.prefix(pattern.bytes()?);
                if let Some(order) = Collated::in_type(self.types[keys.equal.len()]) {
                    start = order.start_of_keys(&start);
                }
                spans::common(&span, &spans::starting_with(prefix, &start)?)
            }
        })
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
                (values.next().filter(|value| !value.is_null()), element_of(array.ty))
            {
                elements(value, element)?.iter().try_for_each(|value| add(value, element))?;
            }
        }
    }
    tails.sort_unstable();
    tails.dedup();
    Ok(tails)
}

/// The test of one level of partitioning.
struct Pruner(KeyMaker, Holds);

impl Pruner {
    /// The keys need a prefix for their spans to have an end.
    const PREFIX: Bytes = Bytes::from_static(&[0]);

    fn new(Pruning { columns, keys, holds }: &Pruning, slots: &mut Slots) -> Self {
        let is_points = matches!(holds, Holds::Hash(..))
            && keys.iter().all(|keys| keys.equal.len() == columns.len());
        Self(KeyMaker::new((keys, is_points), (Self::PREFIX, columns), slots), holds.clone())
    }

    /// Whether the partition has no wanted row.
    fn spares(&mut self, frame: &Frame) -> SqlResult<bool> {
        let mut wanted = KeySet::default();
        self.0.make(frame, &mut wanted)?;
        let prefixed = |(from, to): &KeySpan| {
            let end = if to.is_empty() { vec![1] } else { [&Self::PREFIX[..], to].concat() };
            Span::new([&Self::PREFIX[..], from].concat(), end)
        };
        let mut spans = wanted.spans.iter();
        Ok(match &self.1 {
            Holds::Hash(modulus, rest) => {
                let is_elsewhere =
                    |key: &Bytes| self.hash_of(&key[1..]).is_ok_and(|hash| hash % modulus != *rest);
                wanted.spans.is_empty() && wanted.points.iter().all(is_elsewhere)
            }
            Holds::Spans(held) => {
                let held_spans: Vec<Span> = held.iter().map(prefixed).collect();
                spans.all(|span| {
                    held_spans.iter().all(|held_span| spans::common(held_span, span).is_none())
                })
            }
            Holds::AllBut(others) => {
                let others: Vec<Span> = others.iter().map(prefixed).collect();
                spans.all(|span| {
                    others.iter().any(|other| other.start <= span.start && span.end <= other.end)
                })
            }
        })
    }

    /// The hash of the values in a partition key.
    fn hash_of(&self, mut key: &[u8]) -> SqlResult<u64> {
        let mut values = Vec::with_capacity(self.0.types.len());
        for ty in &self.0.types {
            let (value, rest) = keyenc::decode(key, *ty)?;
            values.push(value);
            key = rest;
        }
        quorate_types::hash::of_keys(values.iter().zip(self.0.types.iter().copied()))
    }
}

/// The keys of a scan, computed from the current values of a frame.
pub struct ScanKeys {
    scan: Arc<Scan>,
    program: Program,
    pub(super) maker: KeyMaker,
    pruners: Vec<Pruner>,
    /// The slots that are left for the scan's search.
    pub(super) rest: Slots,
}

/// Whether constants show that a scan's partition has no wanted row.
pub(crate) fn is_always_pruned(scan: &Scan) -> bool {
    scan.pruning.iter().any(|pruning| {
        let mut frame = Frame::default();
        let mut exprs = Vec::new();
        pruning.keys.iter().for_each(|keys| keys.exprs(&mut exprs));
        let slots: Option<Vec<Slot>> =
            exprs.into_iter().map(|expr| Some(frame.add(Some(expr.as_const()?.clone())))).collect();
        slots.is_some_and(|slots| {
            let mut pruner = Pruner::new(pruning, &mut slots.into_iter());
            pruner.spares(&frame).unwrap_or(false)
        })
    })
}

impl ScanKeys {
    /// Compiles the expressions of a scan's keys.
    pub fn new(builder: &mut Builder<'_>, scan: &Arc<Scan>) -> SqlResult<Self> {
        let [exprs, _] = scan.exprs();
        let def = &scan.table.def;
        let (program, slots) = builder.program(exprs)?;
        let mut rest = slots.into_iter();
        let maker = KeyMaker::of_index(&scan.access, def, &mut rest)?;
        let pruners = scan.pruning.iter().map(|pruning| Pruner::new(pruning, &mut rest)).collect();
        Ok(Self { scan: Arc::clone(scan), program, maker, pruners, rest })
    }

    /// Fills an empty set with the keys, in the order in which the scan reads them. Those of a
    /// merged scan stay plain.
    pub fn poll(
        &mut self,
        keys: &mut KeySet,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<()>> {
        ready!(self.program.poll(frame, cx))?;
        for pruner in &mut self.pruners {
            if pruner.spares(frame)? {
                return Poll::Ready(Ok(()));
            }
        }
        self.maker.make(frame, keys)?;
        if !self.scan.is_merged {
            keys.place(&self.scan.table.def, self.scan.access.index)?;
        }
        if self.scan.reverse {
            keys.points.reverse();
            keys.spans.reverse();
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn reset(&mut self, how: Reset) {
        self.program.reset(how);
    }
}
