//! Finds the keys of rows in several indexes, or by the terms of an inverted one.
//!
//! All lists of entries are read together, in rounds of growing pages. A list that has not been
//! read to its end stands for all rows. The search ends as soon as reading the rows that remain
//! possible is cheaper than another round, so a rare term spares the reading of frequent ones.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_catalog::kv::{KvTxn, ScanRequest, Span};
use quorate_catalog::row::{self, inverted};
use quorate_catalog::{IndexId, TableDef};
use quorate_functions::terms::Query;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::watchdog;

use super::keys::{KeyMaker, KeySet, Slots};
use super::reads::{SPANS_PER_ROUND, get_all};
use crate::actual::{Actual, Meter};
use crate::plan::{By, Search, Terms};
use crate::{Frame, Slot};

/// The entries of each list in the first round, and the factor for each further round.
const FIRST_PAGE: u64 = 64;
const PAGE_GROWTH: u64 = 4;
/// The entries that cost as much as reading one row by its key.
const ENTRIES_PER_ROW: u64 = 4;
/// The lists that are read in a round beyond those that must be complete.
const SPARE_LISTS: usize = 2;
/// The entries at which a search stops. Without a result by then, the table is scanned.
const ENTRIES_MAX: u64 = if cfg!(test) { 2_000 } else { 500_000 };

/// The keys of rows, ascending; `None` stands for all rows.
pub(super) type Candidates = Option<Vec<Bytes>>;

/// A [`Search`] with the slots of its values.
pub(super) struct Searcher {
    part: Part,
    actual: Option<Arc<Actual>>,
}

enum Part {
    Index(IndexId, KeyMaker),
    Terms(Box<Terms>, Slot),
    AtLeast(usize, Vec<Searcher>),
}

/// The entries of an index that some keys name.
struct List {
    index: IndexId,
    is_inverted: bool,
    points: Vec<Bytes>,
    spans: VecDeque<Span>,
    /// Whether the entries are in the order of their rows' keys.
    is_sorted: bool,
    /// The keys of the rows behind the entries so far.
    rows: Vec<Bytes>,
}

/// A condition on the lists that have a row.
enum Need {
    List(usize),
    AtLeast(usize, Vec<Need>),
    /// A part that `EXPLAIN ANALYZE` shows.
    Counted(Meter, Box<Need>),
}

/// One execution of a search.
struct Finding {
    txn: Arc<dyn KvTxn>,
    def: Arc<TableDef>,
    lists: Vec<List>,
}

impl Searcher {
    #[recursive::recursive]
    pub fn new(
        search: &Search,
        def: &TableDef,
        slots: &mut Slots,
        counts: bool,
    ) -> SqlResult<Self> {
        let mut each = |parts: &[Search]| {
            parts
                .iter()
                .map(|search| Self::new(search, def, slots, counts))
                .collect::<SqlResult<_>>()
        };
        let part = match &search.by {
            By::All(parts) => Part::AtLeast(parts.len(), each(parts)?),
            By::Any(parts) => Part::AtLeast(1, each(parts)?),
            By::Index(access) => Part::Index(access.index, KeyMaker::of_index(access, def, slots)?),
            By::Terms(terms) => {
                Part::Terms(terms.clone(), slots.next().expect("each expression has a slot"))
            }
        };
        Ok(Self { part, actual: counts.then(|| Arc::clone(&search.actual)) })
    }

    /// Starts the search for the values that the frame has now.
    pub fn start(
        &mut self,
        def: &Arc<TableDef>,
        frame: &Frame,
    ) -> SqlResult<BoxFuture<'static, SqlResult<Candidates>>> {
        let mut finding =
            Finding { txn: Arc::clone(&frame.run()?.txn), def: Arc::clone(def), lists: Vec::new() };
        let need = self.need(frame, &mut finding)?;
        Ok(Box::pin(finding.run(need)))
    }

    #[recursive::recursive]
    fn need(&mut self, frame: &Frame, finding: &mut Finding) -> SqlResult<Need> {
        let need = match &mut self.part {
            Part::Index(index, maker) => {
                let mut keys = KeySet::default();
                maker.make(frame, &mut keys)?;
                keys.place(&finding.def, *index)?;
                finding.add(*index, keys, false)
            }
            Part::Terms(terms, slot) => {
                let query = terms.scheme.query(terms.relation, &frame[*slot], terms.value.ty)?;
                finding.add_terms(&query, (terms.index, terms.column))?
            }
            Part::AtLeast(count, parts) => Need::AtLeast(
                *count,
                parts
                    .iter_mut()
                    .map(|searcher| searcher.need(frame, finding))
                    .collect::<SqlResult<_>>()?,
            ),
        };
        Ok(match &self.actual {
            Some(actual) => {
                Need::Counted(Meter::start(actual, &frame.run()?.session), Box::new(need))
            }
            None => need,
        })
    }
}

impl List {
    fn is_complete(&self) -> bool {
        self.points.is_empty() && self.spans.is_empty()
    }

    fn receive(
        &mut self,
        def: &TableDef,
        entries: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> SqlResult<()> {
        let index = def
            .index(self.index)
            .ok_or_else(|| SqlError::internal("the index of a plan is gone"))?;
        let prefix = def.index_prefix(IndexId::PRIMARY);
        for (key, value) in entries {
            self.rows.push(match self.index {
                IndexId::PRIMARY => Bytes::copy_from_slice(&key),
                _ if self.is_inverted => {
                    def.stored_key(IndexId::PRIMARY, inverted::primary_key(&prefix, &key)?)?
                }
                _ => row::primary_key_of_entry(def, index, &key, &value)?,
            });
        }
        if self.is_complete() && !self.is_sorted {
            self.rows.sort_unstable();
            self.rows.dedup();
        }
        Ok(())
    }
}

/// How far a part of a search has come. The further, the fewer rows it has.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Reach<'a> {
    /// The part has all rows, however much is read.
    Nowhere,
    Upto(&'a Bytes),
    Unknown,
    End,
}

impl Finding {
    fn add(&mut self, index: IndexId, KeySet { points, spans }: KeySet, is_sorted: bool) -> Need {
        let is_inverted = self.def.index(index).is_some_and(|index| index.inverted.is_some());
        // Keys of rows need not be read to be known.
        let (mut rows, points) =
            if index == IndexId::PRIMARY { (points, Vec::new()) } else { (Vec::new(), points) };
        rows.sort_unstable();
        let is_sorted = is_sorted && self.def.sharding.is_none();
        self.lists.push(List { index, is_inverted, points, spans: spans.into(), is_sorted, rows });
        Need::List(self.lists.len() - 1)
    }

    #[recursive::recursive]
    fn add_terms(&mut self, query: &Query, column: (IndexId, usize)) -> SqlResult<Need> {
        Ok(match query {
            Query::AtLeast(count, parts) => Need::AtLeast(
                *count,
                parts
                    .iter()
                    .map(|query| self.add_terms(query, column))
                    .collect::<SqlResult<_>>()?,
            ),
            Query::Between(first, last) => {
                let span = |term| inverted::span(&self.def, column, term, false);
                let spans = vec![Span::new(span(first)?.start, span(last)?.end)];
                self.add(column.0, KeySet { points: Vec::new(), spans }, false)
            }
            Query::Term(term) | Query::Prefix(term) => {
                let is_prefix = matches!(query, Query::Prefix(_));
                let spans = vec![inverted::span(&self.def, column, term, is_prefix)?];
                self.add(column.0, KeySet { points: Vec::new(), spans }, !is_prefix)
            }
        })
    }

    async fn run(mut self, need: Need) -> SqlResult<Candidates> {
        for list in self.lists.iter_mut().filter(|list| !list.points.is_empty()) {
            let keys = std::mem::take(&mut list.points);
            let values = get_all(&*self.txn, &keys).await?;
            list.receive(
                &self.def,
                keys.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))),
            )?;
        }
        let (mut page, mut read) = (FIRST_PAGE, 0);
        loop {
            let (found, mut open) = (self.candidates(&need, false), Vec::new());
            self.choose(&need, &mut open);
            let next = page * open.len() as u64;
            let is_enough =
                found.as_ref().is_some_and(|keys| keys.len() as u64 * ENTRIES_PER_ROW <= next);
            if open.is_empty() || is_enough || read >= ENTRIES_MAX {
                return Ok(if let Need::Counted(..) = need {
                    self.candidates(&need, true)
                } else {
                    found
                });
            }
            read += self.round(&open, page).await?;
            page = (page * PAGE_GROWTH).min(ENTRIES_MAX / PAGE_GROWTH);
        }
    }

    /// Reads a page of the spans of some lists, and returns the number of entries.
    async fn round(&mut self, open: &[usize], page: u64) -> SqlResult<u64> {
        let mut asked: Vec<(usize, Span)> = Vec::new();
        for place in open {
            let spans = &mut self.lists[*place].spans;
            asked
                .extend(spans.drain(..spans.len().min(SPANS_PER_ROUND)).map(|span| (*place, span)));
        }
        let (mut entries, mut read) = (Vec::new(), 0);
        for some in asked.chunks(SPANS_PER_ROUND) {
            let request = |(_, span): &(usize, Span)| ScanRequest {
                rows_max: Some(page),
                ..ScanRequest::all(span.clone())
            };
            let pages = Arc::clone(&self.txn).scan_each(some.iter().map(request).collect()).await;
            for ((place, _), page) in some.iter().zip(pages) {
                let page = page?;
                self.lists[*place].spans.extend(page.resume.filter(|rest| !rest.is_empty()));
                read += page.rows.len() as u64;
                entries.push((*place, page.rows));
            }
        }
        for pages in entries.chunk_by_mut(|a, b| a.0 == b.0) {
            let list = &mut self.lists[pages[0].0];
            list.receive(&self.def, pages.iter_mut().flat_map(|page| page.1.drain(..)))?;
        }
        Ok(read)
    }

    /// The rows that can meet a need, by the lists that are complete.
    #[recursive::recursive]
    fn candidates(&self, need: &Need, counts: bool) -> Candidates {
        match need {
            Need::List(place) => Some(&self.lists[*place])
                .filter(|list| list.is_complete())
                .map(|list| list.rows.clone()),
            Need::Counted(meter, counted) => {
                let found = self.candidates(counted, counts);
                found.iter().filter(|_| counts).for_each(|rows| meter.returned(rows.len() as u64));
                found
            }
            Need::AtLeast(count, parts) => {
                let known: Vec<Vec<Bytes>> =
                    parts.iter().filter_map(|need| self.candidates(need, counts)).collect();
                let least =
                    count.checked_sub(parts.len() - known.len()).filter(|left| *left > 0)?;
                let mut all: Vec<Bytes> = known.into_iter().flatten().collect();
                watchdog::progress(all.len());
                // The stable sort merges the runs that are sorted already.
                all.sort();
                Some(
                    all.chunk_by(Bytes::eq)
                        .filter(|equal| equal.len() >= least)
                        .map(|equal| equal[0].clone())
                        .collect(),
                )
            }
        }
    }

    /// The parts of a need with how far each has come, the furthest first.
    fn ranked<'a>(&'a self, parts: &'a [Need]) -> Vec<(Reach<'a>, &'a Need)> {
        let mut ranked: Vec<_> = parts.iter().map(|need| (self.reach(need), need)).collect();
        ranked.sort_by(|a, b| b.0.cmp(&a.0));
        ranked
    }

    #[recursive::recursive]
    fn reach<'a>(&'a self, need: &'a Need) -> Reach<'a> {
        match need {
            Need::List(place) => match &self.lists[*place] {
                list if list.is_complete() => Reach::End,
                list => {
                    list.rows.last().filter(|_| list.is_sorted).map_or(Reach::Unknown, Reach::Upto)
                }
            },
            Need::Counted(_, counted) => self.reach(counted),
            Need::AtLeast(count, parts) => match parts.len().checked_sub(*count) {
                None => Reach::End,
                Some(place) => self
                    .ranked(parts)
                    .into_iter()
                    .nth(place)
                    .map_or(Reach::Nowhere, |ranked| ranked.0),
            },
        }
    }

    /// Adds the lists that the next round reads: all new ones, and of the others the rarest.
    #[recursive::recursive]
    fn choose(&self, need: &Need, open: &mut Vec<usize>) {
        match need {
            Need::List(place) => open.extend((!self.lists[*place].is_complete()).then_some(place)),
            Need::Counted(_, counted) => self.choose(counted, open),
            Need::AtLeast(count, parts)
                if *count <= parts.len() && self.reach(need) != Reach::Nowhere =>
            {
                let ranked = self.ranked(parts);
                let ended = ranked.iter().take_while(|part| part.0 == Reach::End).count();
                let most = (parts.len() - count + 1).max(ended) + SPARE_LISTS;
                let chosen = ranked
                    .iter()
                    .enumerate()
                    .filter(|(place, part)| *place < most || part.0 == Reach::Unknown);
                chosen.for_each(|(_, part)| self.choose(part.1, open));
            }
            Need::AtLeast(..) => {}
        }
    }
}
