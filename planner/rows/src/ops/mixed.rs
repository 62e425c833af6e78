//! Reads an index in an order whose columns have different directions, as `a, b DESC`.
//!
//! A page is read in the direction of the first column, and its complete groups of equal values are
//! sorted by the others. A group that fills a whole page is read by itself, in the direction of the
//! next column.
//!
//! # Invariants
//! * The tasks cover the entries that are left once, and the last task has the first of them.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn, ScanPage, ScanRequest, Span};
use quorate_txn::keys::plain;
use quorate_types::error::SqlResult;
use quorate_types::order::Direction;
use quorate_types::{PgType, keyenc};

use super::keys::KeyMaker;
use crate::plan::Mixed;
use crate::spans::{common, whole_prefix};

/// Spans whose keys are equal before one column.
struct Task {
    /// Ascending.
    spans: Vec<Span>,
    prefix: Bytes,
    /// The place of that column among those of the order.
    level: usize,
}

/// What is left of a scan in a mixed order.
pub(super) struct MixedPages {
    columns: Vec<(PgType, Direction)>,
    tasks: Vec<Task>,
}

/// The bytes of the first column of a key, and the rest. A key of a unique index may end early.
fn split_column(key: &[u8], ty: PgType) -> SqlResult<(&[u8], &[u8])> {
    let rest = if key.is_empty() { 0 } else { keyenc::decode(key, ty)?.1.len() };
    Ok(key.split_at(key.len() - rest))
}

/// Compares two encoded values of a column.
fn compare(a: &[u8], b: &[u8], direction: Direction) -> Ordering {
    let has_null = [a, b].contains(&&[keyenc::NULL][..]);
    let is_reversed = if has_null { direction.nulls_first } else { direction.descending };
    if is_reversed { b.cmp(a) } else { a.cmp(b) }
}

impl Task {
    /// The parts before a key, and from it on.
    fn cut(&self, key: &Bytes) -> [Self; 2] {
        let whole = whole_prefix(&self.prefix);
        [Span::new(whole.start, key.clone()), Span::new(key.clone(), whole.end)]
            .map(|side| self.within(&side))
    }

    fn within(&self, span: &Span) -> Self {
        let spans = self.spans.iter().filter_map(|whole| common(whole, span)).collect();
        Self { spans, prefix: self.prefix.clone(), level: self.level }
    }
}

impl MixedPages {
    /// For some spans, ascending, whose keys a maker has made.
    pub fn new(spans: Vec<Span>, order: &Mixed, maker: &KeyMaker) -> SqlResult<Self> {
        let (fixed, others) = maker.types.split_at(order.fixed);
        let mut pages = Self {
            columns: others.iter().copied().zip(order.directions.clone()).collect(),
            tasks: Vec::new(),
        };
        if let Some(Span { start, .. }) = spans.first() {
            let skip = |rest, ty: &PgType| split_column(rest, *ty).map(|split| split.1);
            let rest = fixed.iter().try_fold(&plain(start)[maker.prefix.len()..], skip)?;
            pages.begin(Task { prefix: start.slice(..start.len() - rest.len()), spans, level: 0 });
        }
        Ok(pages)
    }

    pub fn has_more(&self) -> bool {
        !self.tasks.is_empty()
    }

    fn push(&mut self, task: Task) {
        self.tasks.extend((!task.spans.is_empty()).then_some(task));
    }

    /// Adds a task for a new column. NULLs are stored last, whatever the order wants.
    fn begin(&mut self, task: Task) {
        let direction = self.columns[task.level].1;
        if direction == Direction::of_index(direction.descending) {
            return self.push(task);
        }
        let [values, nulls] = task.cut(&[&task.prefix[..], &[keyenc::NULL]].concat().into());
        let tasks = if direction.nulls_first { [values, nulls] } else { [nulls, values] };
        tasks.into_iter().for_each(|task| self.push(task));
    }

    /// The next entries, which may be none.
    pub async fn next(
        &mut self,
        txn: &dyn KvTxn,
        rows_max: Option<u64>,
    ) -> SqlResult<Option<ScanPage>> {
        let Some(task) = self.tasks.pop() else { return Ok(None) };
        let (ty, Direction { descending: reverse, .. }) = self.columns[task.level];
        let mut rest = Task { spans: task.spans.clone(), prefix: task.prefix.clone(), ..task };
        let place = if reverse { rest.spans.len() - 1 } else { 0 };
        let span = rest.spans[place].clone();
        let mut page = txn.scan(ScanRequest { span, reverse, rows_max, program: None }).await?;
        rest.spans.splice(place..=place, page.resume.take().filter(|span| !span.is_empty()));
        let is_natural = self.columns[task.level + 1..]
            .iter()
            .all(|column| column.1 == Direction::of_index(reverse));
        let Some((last, _)) = page.rows.last().filter(|_| !is_natural) else {
            self.push(rest);
            return Ok(Some(page));
        };
        let value = split_column(&last[task.prefix.len()..], ty)?.0;
        let group = whole_prefix(&last[..task.prefix.len() + value.len()]);
        if rest.within(&group).spans.is_empty() {
            self.push(rest);
        } else {
            page.rows.truncate(page.rows.partition_point(|row| !group.contains(&row.0)));
            let is_alone = page.rows.is_empty();
            let [before, after] =
                task.cut(if is_alone == reverse { &group.start } else { &group.end });
            self.push(if reverse { before } else { after });
            if is_alone {
                self.begin(Task {
                    prefix: group.start.clone(),
                    level: task.level + 1,
                    ..task.within(&group)
                });
            }
        }
        page.rows = self.sorted(&page.rows, &task)?;
        Ok(Some(page))
    }

    fn sorted(&self, entries: &[(Bytes, Bytes)], task: &Task) -> SqlResult<Vec<(Bytes, Bytes)>> {
        let (columns, mut split) = (&self.columns[task.level..], Vec::with_capacity(entries.len()));
        for entry in entries {
            let (mut rest, mut values) = (&entry.0[task.prefix.len()..], Vec::new());
            for (ty, _) in columns {
                let (value, after) = split_column(rest, *ty)?;
                values.push(value);
                rest = after;
            }
            split.push((values, entry));
        }
        split.sort_by(|a, b| {
            let pairs = a.0.iter().zip(&b.0).zip(columns);
            pairs
                .map(|((a, b), column)| compare(a, b, column.1))
                .find(|ordering| ordering.is_ne())
                .unwrap_or(Ordering::Equal)
        });
        Ok(split.into_iter().map(|(_, entry)| entry.clone()).collect())
    }
}
