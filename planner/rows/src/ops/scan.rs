//! The scan of a table through one of its indexes.
//!
//! A scan reads its keys by point reads or page by page, fetches the rows behind index entries in
//! batches, decodes the columns that are needed, and filters. Once it has seen that there are many
//! rows, it has them filtered beside the data.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_bind::tree::Col;
use quorate_catalog::kv::{ScanPage, ScanRequest};
use quorate_catalog::row::{self, Decoding, RowLayout};
use quorate_catalog::{ColumnId, IndexId};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::keys::{KeyMaker, KeySet};
use super::pages::Pages;
use super::{Builder, Next, Operator, Reset, Wanted, finish, row};
use crate::eval::{Program, Test};
use crate::{Engine, Frame, Pushed, RowBuffer, Slot, plan};

/// A request for the next page.
type Paging = BoxFuture<'static, SqlResult<(Pages, Option<ScanPage>)>>;

/// Point reads that one request may carry.
pub const GETS_PER_REQUEST: usize = 1024;

/// Rows of the first page of a scan that a program could shorten. Most tables end there.
const FIRST_ROWS: u64 = 1_000;

/// By how much pages grow when their reader wants more than the first.
const PAGE_GROWTH: u64 = 8;

/// A key with its value.
pub type Pair = (Bytes, Bytes);

/// The keys of a scan, computed from the current values of a frame.
pub struct ScanKeys {
    scan: Arc<plan::Scan>,
    program: Program,
    maker: KeyMaker,
    pruner: Option<KeyMaker>,
}

impl ScanKeys {
    /// Compiles the expressions of a scan's keys.
    pub fn new(builder: &mut Builder<'_>, scan: &Arc<plan::Scan>) -> SqlResult<Self> {
        let def = &scan.table.def;
        let (program, mut slots) = builder.program(
            scan.access.exprs().chain(scan.pruning.iter().flat_map(plan::Access::exprs)),
        )?;
        let of_pruning = slots.split_off(scan.access.exprs().count());
        // The keys need a prefix for their spans to have an end.
        let pruner = scan.pruning.as_ref().zip(def.partition_of.as_ref());
        let pruner = pruner.map(|(access, of)| {
            KeyMaker::new(access, def, (Bytes::from_static(&[0]), &of.columns), of_pruning)
        });
        Ok(Self {
            scan: Arc::clone(scan),
            program,
            maker: KeyMaker::of_index(&scan.access, def, slots)?,
            pruner,
        })
    }

    /// Adds the keys, in the order in which the scan reads them.
    pub fn poll(
        &mut self,
        keys: &mut KeySet,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<()>> {
        ready!(self.program.poll(frame, cx))?;
        if !self.pruner.as_mut().map_or(Ok(false), |own| own.spares(&self.scan.table.def, frame))? {
            self.maker.make(frame, keys)?;
        }
        if self.scan.reverse {
            keys.points.reverse();
            keys.spans.reverse();
        }
        Poll::Ready(Ok(()))
    }
}

impl plan::Scan {
    /// The keys of the rows that some entries of the scan's index stand for.
    pub fn keys_behind<'e>(
        &self,
        entries: impl IntoIterator<Item = &'e Pair>,
    ) -> SqlResult<Vec<Bytes>> {
        let def = &self.table.def;
        let index = def
            .index(self.access.index)
            .ok_or_else(|| SqlError::internal("the index of a plan is gone"))?;
        entries
            .into_iter()
            .map(|(key, value)| row::primary_key_of_entry(def, index, key, value))
            .collect()
    }

    /// Whether the scan reads spans of rows, which a program can work on.
    pub fn reads_rows(&self) -> bool {
        self.access.index == IndexId::PRIMARY && !self.access.is_points
    }
}

pub(super) struct Scan {
    plan: Arc<plan::Scan>,
    pub keys: ScanKeys,
    decoding: Decoding,
    /// The id and the slot of each decoded column.
    columns: Vec<(ColumnId, Slot)>,
    /// The columns that a program has to return.
    pushed_columns: Vec<(usize, Col)>,
    filter: Test,
    engine: Option<Arc<dyn Engine>>,
    is_started: bool,
    is_filtering: bool,
    wanted: Option<Wanted>,
    /// What is left to read: keys of the index, keys of rows behind its entries, and spans.
    unread: KeySet,
    behind: VecDeque<Bytes>,
    pages: Option<Pages>,
    page_rows: Option<u64>,
    /// The keys of the read under way, and whether they are those of rows.
    asked: (Vec<Bytes>, bool),
    getting: Option<BoxFuture<'static, SqlResult<Vec<Option<Bytes>>>>>,
    paging: Option<Paging>,
    /// Rows, or entries of a covering index, that are yet to be decoded.
    ready: VecDeque<Pair>,
    pushed: Option<Box<dyn Pushed>>,
    /// The output of the program, and the next of its rows.
    output: (RowBuffer, usize),
}

impl Scan {
    pub fn new(builder: &mut Builder<'_>, plan: &Arc<plan::Scan>, live: &[Col]) -> SqlResult<Self> {
        let (table, def) = (&plan.table, &plan.table.def);
        let columns: Vec<(ColumnId, Slot)> = table
            .columns
            .iter()
            .map(|(place, col)| (def.columns[*place].id, Slot::from(*col)))
            .collect();
        let ids: Vec<ColumnId> = columns.iter().map(|(id, _)| *id).collect();
        let is_in_key = |place: usize| {
            table.key.is_some()
                && def.primary().columns.iter().any(|part| part.column == def.columns[place].id)
        };
        let pushed_columns: Vec<_> = table
            .columns
            .iter()
            .copied()
            .filter(|(place, col)| live.contains(col) || is_in_key(*place))
            .collect();
        let has_key = table.key.is_none()
            || pushed_columns.iter().filter(|(place, _)| is_in_key(*place)).count()
                == def.primary().columns.len();
        Ok(Self {
            plan: Arc::clone(plan),
            keys: ScanKeys::new(builder, plan)?,
            decoding: Decoding::new(RowLayout::new(def, &ids)?),
            columns,
            pushed_columns,
            filter: builder.test(&plan.filter)?,
            engine: builder.planned.engine.clone().filter(|_| plan.reads_rows() && has_key),
            is_started: false,
            is_filtering: false,
            wanted: None,
            unread: KeySet::default(),
            behind: VecDeque::new(),
            pages: None,
            page_rows: None,
            asked: (Vec::new(), false),
            getting: None,
            paging: None,
            ready: VecDeque::new(),
            pushed: None,
            output: Default::default(),
        })
    }

    /// Starts with rows that were read ahead, and the spans that are left.
    pub fn preload(&mut self, rows: Vec<Pair>, spans: Vec<quorate_catalog::kv::Span>) {
        self.ready.extend(rows);
        self.unread.spans = spans;
        self.start();
    }

    fn start(&mut self) {
        self.is_started = true;
        // Keys are taken from the end.
        self.unread.points.reverse();
        self.pages = (!self.unread.spans.is_empty())
            .then(|| Pages::new(std::mem::take(&mut self.unread.spans)));
        let may_push = self.engine.is_some()
            && (!self.plan.filter.is_empty() || !self.plan.access.is_selective());
        self.page_rows = match self.wanted {
            Some(Wanted { rows, .. }) if self.plan.filter.is_empty() || !self.plan.reads_rows() => {
                Some(rows.max(1))
            }
            Some(Wanted { rows, .. }) => {
                Some(rows.saturating_mul(PAGE_GROWTH).max(FIRST_ROWS / 10))
            }
            None => may_push.then_some(FIRST_ROWS),
        };
    }

    fn decode(&self, (key, value): &Pair, frame: &mut Frame) -> SqlResult<()> {
        let plan::Scan { table, access, is_covering, .. } = &*self.plan;
        let index = table
            .def
            .index(access.index)
            .filter(|_| *is_covering && access.index != IndexId::PRIMARY);
        let Some(index) = index else {
            table
                .key
                .into_iter()
                .for_each(|col| frame[Slot::from(col)].assign(&Datum::Bytes(key[..].into())));
            return self.decoding.decode(key, value, |at, own| {
                frame[self.columns[at].1].assign(own);
                Ok(())
            });
        };
        for (id, own) in row::index_columns(&table.def, index, key, value)? {
            self.columns
                .iter()
                .filter(|(wanted, _)| *wanted == id)
                .for_each(|(_, slot)| frame[*slot].assign(&own));
        }
        if let Some(col) = table.key {
            frame[Slot::from(col)] =
                row::primary_key_of_entry(&table.def, index, key, value)?.to_vec().into();
        }
        Ok(())
    }

    fn load_output(&mut self, frame: &mut Frame) -> SqlResult<()> {
        let Some(pushed) = &self.pushed else { return Ok(()) };
        let (table, values) = (&self.plan.table, self.output.0.row(self.output.1));
        self.is_filtering = !pushed.is_exact();
        pushed
            .columns()
            .iter()
            .zip(values)
            .for_each(|((_, col), value)| frame[Slot::from(*col)].assign(value));
        if let Some(col) = table.key {
            let place = |id| {
                pushed.columns().iter().position(|(place, _)| table.def.columns[*place].id == id)
            };
            let key = row::primary_key(&table.def, &|id| {
                Ok(place(id).map_or(Datum::Null, |at| values[at].borrowed()))
            })?;
            frame[Slot::from(col)].assign(&Datum::Bytes(key[..].into()));
        }
        self.output.1 += 1;
        Ok(())
    }

    /// Takes entries of the index, or rows.
    fn receive(&mut self, pairs: impl Iterator<Item = Pair>, are_rows: bool) -> SqlResult<()> {
        match are_rows || self.plan.is_covering {
            true => self.ready.extend(pairs),
            false => self.behind.extend(self.plan.keys_behind(&pairs.collect::<Vec<_>>())?),
        }
        Ok(())
    }

    /// Starts the next read. Returns false if there is nothing left.
    fn request(&mut self, frame: &Frame) -> SqlResult<bool> {
        let is_unfiltered = |own: &Wanted| own.is_exact && self.plan.filter.is_empty();
        let most = self
            .wanted
            .filter(is_unfiltered)
            .map_or(GETS_PER_REQUEST, |own| own.rows.clamp(1, GETS_PER_REQUEST as u64) as usize);
        self.asked.1 = !self.behind.is_empty();
        match self.asked.1 {
            true => {
                self.asked.0.extend(self.behind.drain(..GETS_PER_REQUEST.min(self.behind.len())))
            }
            false => {
                self.asked.0.extend(std::iter::from_fn(|| self.unread.points.pop()).take(most))
            }
        }
        if !self.asked.0.is_empty() {
            let (txn, keys) = (Arc::clone(&frame.run()?.txn), self.asked.0.clone());
            self.getting = Some(Box::pin(async move { txn.get(keys).await }));
            return Ok(true);
        }
        let Some(mut pages) = self.pages.take().filter(Pages::has_more) else { return Ok(false) };
        let (txn, reverse, rows_max) =
            (Arc::clone(&frame.run()?.txn), self.plan.reverse, self.page_rows);
        let (program, ahead) =
            (self.pushed.as_ref().map(|own| own.program()), !reverse && self.wanted.is_none());
        self.paging = Some(Box::pin(async move {
            let request = |span| ScanRequest { span, reverse, rows_max, program: program.clone() };
            let page = pages.next(&txn, request, ahead).await?;
            Ok((pages, page))
        }));
        Ok(true)
    }

    fn receive_page(&mut self, pages: Pages, page: ScanPage, frame: &mut Frame) -> SqlResult<()> {
        frame.rows_read += page.rows_read;
        let is_full = self.page_rows.is_some_and(|most| page.rows_read >= most);
        self.page_rows = self
            .page_rows
            .map(|rows| if is_full { rows.saturating_mul(PAGE_GROWTH) } else { rows });
        match (&page.output, &self.pushed, &self.engine) {
            (Some(output), Some(pushed), _) => {
                self.output = Default::default();
                pushed.decode(output, &mut self.output.0)?;
            }
            (_, None, Some(engine))
                if is_full && page.rows_read >= FIRST_ROWS / 10 && pages.has_more() =>
            {
                self.pushed = engine.push_down(&self.plan, &self.pushed_columns, frame)?;
            }
            _ => {}
        }
        self.pages = Some(pages);
        self.receive(page.rows.into_iter(), false)
    }
}

impl Operator for Scan {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if !self.is_started {
            ready!(self.keys.poll(&mut self.unread, frame, cx))?;
            self.start();
        }
        loop {
            if self.is_filtering {
                let holds = ready!(self.filter.poll(frame, cx))?;
                self.is_filtering = false;
                if holds {
                    return row(true);
                }
            }
            ready!(frame.tick(cx))?;
            if let Some(pair) = self.ready.pop_front() {
                self.decode(&pair, frame)?;
                self.is_filtering = true;
            } else if self.output.1 < self.output.0.len() {
                self.load_output(frame)?;
                if !self.is_filtering {
                    return row(true);
                }
            } else if self.getting.is_some() {
                let values = ready!(finish(&mut self.getting, cx))?;
                let mut keys = std::mem::take(&mut self.asked.0);
                self.receive(
                    keys.drain(..).zip(values).filter_map(|(key, value)| Some((key, value?))),
                    self.asked.1,
                )?;
                self.asked.0 = keys;
            } else if self.paging.is_some() {
                if let (pages, Some(page)) = ready!(finish(&mut self.paging, cx))? {
                    self.receive_page(pages, page, frame)?;
                }
            } else if !self.request(frame)? {
                return row(false);
            }
        }
    }

    fn reset(&mut self, how: Reset) {
        (self.is_started, self.is_filtering, self.wanted) = (false, false, None);
        (self.pages, self.getting, self.paging, self.pushed) = (None, None, None, None);
        self.unread.points.clear();
        self.unread.spans.clear();
        self.asked.0.clear();
        self.behind.clear();
        self.ready.clear();
        self.output = Default::default();
        if how == Reset::Release {
            self.ready.shrink_to(128);
            self.behind.shrink_to(128);
            self.unread.points.shrink_to(128);
        }
        self.keys.program.reset(how);
        self.filter.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.wanted = Some(wanted);
    }
}
