//! The scan of a table through one of its indexes.
//!
//! A scan reads its keys by point reads or page by page, fetches the rows behind index entries in
//! batches, decodes the columns that are needed, and filters. Once it has seen that there are many
//! rows, it has them filtered beside the data.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_bind::settings::read_by;
use quorate_bind::tree::{Col, Cols, Expr, Kind};
use quorate_catalog::kv::{RowLock, ScanPage, ScanRequest};
use quorate_catalog::row::{self, Decoding, RowLayout};
use quorate_catalog::{ColumnId, IndexId};
use quorate_txn::keys::plain;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::keys::{KeySet, ScanKeys};
use super::merged::MergedPages;
use super::mixed::MixedPages;
use super::pages::{LONG, Pages};
use super::reads::{Found, GETS_PER_REQUEST, Pair};
use super::search::{Candidates, Searcher};
use super::{Builder, Next, Operator, Reset, Wanted, finish, row};
use crate::actual::Actual;
use crate::eval::Test;
use crate::{Engine, Frame, Pushed, RowBuffer, Slot, plan};

/// A request for the next page.
type Paging = BoxFuture<'static, SqlResult<(Unpaged, Option<ScanPage>)>>;

/// Rows of the first page of a scan that a program could shorten. Most tables end there.
pub(super) const FIRST_ROWS: u64 = 1_000;

/// By how much pages grow when their reader wants more than the first.
const PAGE_GROWTH: u64 = 8;

/// The entries that the first request of a scan reads at most, if so many rows are `wanted`.
pub(super) fn first_page_rows(
    plan: &plan::Scan,
    wanted: Option<u64>,
    may_push: bool,
) -> Option<u64> {
    match wanted.map(|rows| rows.max(1)) {
        None => (may_push && (!plan.filter.is_empty() || !plan.access.is_selective()))
            .then_some(FIRST_ROWS),
        Some(rows) if plan.filter.is_empty() && plan.mixed.is_none() => Some(rows),
        Some(rows) if may_push => Some(rows.saturating_mul(PAGE_GROWTH).max(FIRST_ROWS / 10)),
        Some(rows) => {
            Some(plan.first_rows.clamp(rows.saturating_mul(2), rows.saturating_mul(PAGE_GROWTH)))
        }
    }
}

/// The entries of a scan that are yet to be read.
enum Unpaged {
    Plain(Pages),
    Mixed(MixedPages),
    Merged(MergedPages),
}

impl Unpaged {
    fn has_more(&self) -> bool {
        match self {
            Self::Plain(pages) => pages.has_more(),
            Self::Mixed(pages) => pages.has_more(),
            Self::Merged(pages) => pages.has_more(),
        }
    }
}

pub(super) struct Scan {
    plan: Arc<plan::Scan>,
    pub keys: ScanKeys,
    searcher: Option<Searcher>,
    /// The prefix of the table's rows.
    rows_prefix: Bytes,
    actual: Option<Arc<Actual>>,
    usage: crate::statistics::usage::ScanUsage,
    decoding: Decoding,
    /// The id and the slot of each decoded column.
    columns: Vec<(ColumnId, Slot)>,
    /// The slot that gets the row's stored value, for the columns that are not decoded.
    stored: Option<Slot>,
    /// The columns that a program has to return.
    pushed_columns: Vec<(usize, Col)>,
    filter: Test,
    /// Some conditions depend on settings that the statement may change, so no program gets them.
    follows_settings: bool,
    /// The lock that each of its rows gets next.
    lock: Option<RowLock>,
    engine: Option<Arc<dyn Engine>>,
    is_started: bool,
    is_filtering: bool,
    wanted: Option<Wanted>,
    returned: u64,
    /// Whether it has asked for a page.
    pub has_paged: bool,
    /// What is left to read: keys of the index, keys of rows behind its entries, and spans.
    unread: KeySet,
    behind: VecDeque<Bytes>,
    pages: Option<Unpaged>,
    /// The entries or keys that the next request reads at most.
    page_rows: Option<u64>,
    /// Whether the last request was cut short by that limit.
    is_short: bool,
    /// Whether the last page was cut short after enough rows to be worth a program.
    is_long: bool,
    /// The keys that the next read asks for at most: fewer after large rows.
    keys_max: usize,
    /// The keys of the read under way.
    asked: Vec<Bytes>,
    /// Their values, once they are read.
    values: Vec<Option<Bytes>>,
    searching: Option<BoxFuture<'static, SqlResult<Candidates>>>,
    getting: Option<BoxFuture<'static, SqlResult<Vec<Option<Bytes>>>>>,
    paging: Option<Paging>,
    /// Rows, or entries of a covering index, that are yet to be decoded.
    ready: VecDeque<Pair>,
    /// The key of the last of them that was decoded.
    pub last_key: Bytes,
    pushed: Option<Box<dyn Pushed>>,
    /// The output of the program, and the next of its rows.
    output: (RowBuffer, usize),
}

impl Scan {
    pub fn new(
        builder: &mut Builder<'_>,
        plan: &Arc<plan::Scan>,
        whole: &plan::Plan,
    ) -> SqlResult<Self> {
        let (table, def, live) = (&plan.table, &plan.table.def, &whole.live);
        let mut keys = ScanKeys::new(builder, plan)?;
        let searcher = plan
            .search
            .as_ref()
            .map(|search| Searcher::new(search, def, &mut keys.rest, builder.counts));
        let undecoded = builder
            .undecoded
            .take_if(|offered| Arc::ptr_eq(&offered.0, plan))
            .map(|offered| offered.1);
        let columns: Vec<(ColumnId, Slot)> = table
            .columns
            .iter()
            .filter(|(place, _)| {
                undecoded.as_ref().is_none_or(|undecoded| !undecoded.by_place[*place])
            })
            .map(|(place, col)| (def.columns[*place].id, Slot::from(*col)))
            .collect();
        let ids: Vec<ColumnId> = columns.iter().map(|(id, _)| *id).collect();
        let is_in_key = |place: usize| {
            table.key.is_some()
                && def.primary().columns.iter().any(|part| part.column == def.columns[place].id)
        };
        let follows_settings = builder.planned.calls.may_configure()
            && plan.filter.iter().any(|condition| !read_by(condition).is_empty());
        let tested: Cols =
            plan.filter.iter().filter(|_| follows_settings).flat_map(Expr::columns).collect();
        let pushed_columns: Vec<_> = table
            .columns
            .iter()
            .copied()
            .filter(|(place, col)| live.contains(col) || tested.contains(col) || is_in_key(*place))
            .collect();
        let has_key = table.key.is_none()
            || pushed_columns.iter().filter(|(place, _)| is_in_key(*place)).count()
                == def.primary().columns.len();
        let is_pushable = undecoded.is_none() && (plan.reads_rows() || plan.search.is_some());
        Ok(Self {
            plan: Arc::clone(plan),
            keys,
            searcher: searcher.transpose()?,
            rows_prefix: def.index_prefix(IndexId::PRIMARY),
            actual: builder.actual(whole),
            usage: builder.usage(plan),
            decoding: Decoding::new(RowLayout::new(def, &ids)?),
            columns,
            stored: undecoded.map(|undecoded| undecoded.stored.into()),
            pushed_columns,
            lock: builder
                .locked_scan
                .take_if(|offered| Arc::ptr_eq(&offered.0, plan))
                .map(|(_, how)| how),
            filter: builder.test(&plan.filter)?,
            follows_settings,
            engine: builder.planned.engine.clone().filter(|_| is_pushable && has_key),
            is_started: false,
            is_filtering: false,
            wanted: None,
            returned: 0,
            has_paged: false,
            unread: KeySet::default(),
            behind: VecDeque::new(),
            pages: None,
            page_rows: None,
            is_short: false,
            is_long: false,
            keys_max: GETS_PER_REQUEST,
            asked: Vec::new(),
            values: Vec::new(),
            searching: None,
            getting: None,
            paging: None,
            ready: VecDeque::new(),
            last_key: Bytes::new(),
            pushed: None,
            output: Default::default(),
        })
    }

    /// Starts with rows that were read ahead, and the keys that are left.
    pub fn preload(&mut self, (rows, left): Found, frame: &mut Frame) -> SqlResult<()> {
        frame.rows_read += rows.len() as u64;
        self.usage.read(rows.len());
        self.receive(rows.into_iter())?;
        self.unread = left;
        self.start()?;
        self.page_rows = self.page_rows.map(|rows| rows.max(self.plan.first_rows * PAGE_GROWTH));
        Ok(())
    }

    /// Goes on with the rows of these keys.
    pub fn read_rows(&mut self, keys: Vec<Bytes>) -> SqlResult<()> {
        self.unread.points = keys;
        if !self.is_started {
            return self.start();
        }
        self.unread.points.reverse();
        Ok(())
    }

    /// Computes the keys to read.
    fn open(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        if self.searching.is_none() {
            ready!(self.keys.poll(&mut self.unread, frame, cx))?;
            let searcher = self.searcher.as_mut().filter(|_| !self.unread.spans.is_empty());
            self.searching =
                searcher.map(|searcher| searcher.start(&self.plan.table.def, frame)).transpose()?;
        }
        if self.searching.is_some()
            && let Some(mut points) = ready!(finish(&mut self.searching, cx))?
        {
            if self.plan.reverse {
                points.reverse();
            }
            self.unread = KeySet { points, spans: Vec::new() };
        }
        self.plan.announce_rows(&self.unread, &*frame.run()?.txn);
        Poll::Ready(match self.plan.ahead.and_then(|place| frame.ahead.remove(&place)) {
            Some((keys, found)) if keys == self.unread => self.preload(found, frame),
            _ => self.start(),
        })
    }

    fn start(&mut self) -> SqlResult<()> {
        self.usage.began();
        let (plan, spans) = (&*self.plan, take(&mut self.unread.spans));
        let may_push = self.engine.is_some() && !spans.is_empty();
        self.page_rows = first_page_rows(plan, self.wanted.map(|wanted| wanted.rows), may_push);
        self.pages = match &plan.mixed {
            _ if spans.is_empty() => None,
            Some(order) => Some(Unpaged::Mixed(MixedPages::new(spans, order, &self.keys.maker)?)),
            None if plan.is_merged => Some(Unpaged::Merged(MergedPages::new(&self.plan, spans))),
            None => Some(Unpaged::Plain(Pages::new(spans))),
        };
        // Keys are taken from the end.
        self.unread.points.reverse();
        self.is_started = true;
        Ok(())
    }

    /// Makes the next request larger: a little if most of the wanted rows have been returned.
    fn grow(&mut self) {
        let is_near = self
            .wanted
            .is_some_and(|wanted| (wanted.rows / 2 + 1..wanted.rows).contains(&self.returned));
        let rows =
            self.page_rows.map(|rows| rows.saturating_mul(if is_near { 2 } else { PAGE_GROWTH }));
        self.page_rows = rows.filter(|rows| *rows < LONG || self.wanted.is_some());
    }

    fn decode(&self, (key, value): &Pair, frame: &mut Frame) -> SqlResult<()> {
        let plan::Scan { table, access, .. } = &*self.plan;
        self.actual.iter().for_each(|actual| actual.change(|counts| counts.examined += 1));
        let index =
            (!plain(key).starts_with(&self.rows_prefix)).then(|| table.def.index(access.index));
        let Some(index) = index.flatten() else {
            table
                .key
                .into_iter()
                .for_each(|col| frame[Slot::from(col)].assign(&Datum::Bytes(key[..].into())));
            self.stored
                .iter()
                .for_each(|slot| frame[*slot].assign(&Datum::Bytes(value[..].into())));
            return self.decoding.decode(key, value, |at, value| {
                frame[self.columns[at].1].assign(value);
                Ok(())
            });
        };
        for (id, stored) in row::index_columns(&table.def, index, key, value)? {
            self.columns
                .iter()
                .filter(|(wanted, _)| *wanted == id)
                .for_each(|(_, slot)| frame[*slot].assign(&stored));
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
        self.is_filtering = self.follows_settings || !pushed.is_exact();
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
    fn receive(&mut self, pairs: impl Iterator<Item = Pair>) -> SqlResult<()> {
        let mut pairs = pairs.peekable();
        match self.plan.is_covering
            || pairs.peek().is_none_or(|(key, _)| plain(key).starts_with(&self.rows_prefix))
        {
            true => self.ready.extend(pairs),
            false => self.behind.extend(self.plan.keys_behind(&pairs.collect::<Vec<_>>())?),
        }
        Ok(())
    }

    /// Takes the keys that were asked for and exist. The unanswered ones are asked for again.
    fn receive_values(&mut self) -> SqlResult<()> {
        let (mut keys, mut values) = (take(&mut self.asked), take(&mut self.values));
        self.keys_max = match values.len() < keys.len() {
            true => values.len(),
            false => (self.keys_max * 2).min(GETS_PER_REQUEST),
        };
        for key in keys.drain(values.len()..).rev() {
            match plain(&key).starts_with(&self.rows_prefix) {
                true => self.behind.push_front(key),
                false => self.unread.points.push(key),
            }
        }
        // Rows behind the entries of a page were counted with it.
        if !self.has_paged {
            self.usage.read(values.iter().flatten().count());
        }
        let pairs = keys.drain(..).zip(values.drain(..));
        self.receive(pairs.filter_map(|(key, value)| Some((key, value?))))?;
        (self.asked, self.values) = (keys, values);
        Ok(())
    }

    /// The scan for a program, with the results of the subqueries that earlier rows have needed.
    fn for_program(&self) -> Arc<plan::Scan> {
        let mut plan = Arc::clone(&self.plan);
        if self.follows_settings {
            Arc::make_mut(&mut plan).filter.retain(|condition| read_by(condition).is_empty());
        }
        if plan.filter.iter().any(Expr::has_subquery) {
            let mut result = |part: &Expr| {
                let Kind::Planned(place, _) = part.kind else { return None };
                Some(Expr::constant(self.filter.subquery_result(place)?.clone(), part.ty))
            };
            Arc::make_mut(&mut plan).filter.iter_mut().for_each(|one| one.replace(&mut result));
        }
        plan
    }

    /// Starts the next read. Returns false if there is nothing left.
    fn request(&mut self, frame: &mut Frame) -> SqlResult<bool> {
        if self.is_short && self.behind.is_empty() {
            self.is_short = false;
            self.grow();
        }
        let most = self.page_rows.unwrap_or(u64::MAX).min(self.keys_max as u64) as usize;
        if self.behind.is_empty() {
            self.asked.extend(std::iter::from_fn(|| self.unread.points.pop()).take(most));
            self.is_short = self.asked.len() == most;
        } else {
            self.asked.extend(self.behind.drain(..most.min(self.behind.len())));
        }
        if let (Some(how), [key]) = (self.lock, &self.asked[..])
            && self.returned == 0
            && self.unread.points.is_empty()
            && let Some(value) = frame.run()?.txn.try_get_locked(key, how)
        {
            frame.is_row_locked = how.for_write;
            self.values.push(value);
            return self.receive_values().map(|()| true);
        }
        if !self.asked.is_empty() {
            if frame.run()?.txn.try_get(&self.asked, &mut self.values) {
                return self.receive_values().map(|()| true);
            }
            let (txn, mut keys) = (Arc::clone(&frame.run()?.txn), self.asked.clone());
            let lock = self.lock.filter(|_| keys.len() == 1 && txn.locks_before_writing());
            self.getting = Some(Box::pin(async move {
                match lock {
                    Some(how) => Ok(vec![txn.get_to_lock(keys.remove(0), how).await?]),
                    None => txn.get_first(keys).await,
                }
            }));
            return Ok(true);
        }
        let Some(mut pages) = self.pages.take().filter(Unpaged::has_more) else { return Ok(false) };
        self.has_paged = true;
        if let Some(engine) = self.engine.as_ref().filter(|_| self.is_long && self.pushed.is_none())
        {
            self.pushed = engine.push_down(&self.for_program(), &self.pushed_columns, frame)?;
        }
        frame.missed.extend(self.plan.ahead);
        let (txn, reverse, rows_max) =
            (Arc::clone(&frame.run()?.txn), self.plan.reverse, self.page_rows);
        let (program, ahead) = (
            self.pushed.as_ref().map(|pushed| pushed.program()),
            !reverse && self.wanted.is_none(),
        );
        self.paging = Some(Box::pin(async move {
            let request = |span| ScanRequest { span, reverse, rows_max, program: program.clone() };
            let page = match &mut pages {
                Unpaged::Plain(pages) => pages.next(&txn, request, ahead).await?,
                Unpaged::Merged(pages) => Box::pin(pages.next(&txn, rows_max)).await?,
                Unpaged::Mixed(pages) => pages.next(&*txn, rows_max).await?,
            };
            Ok((pages, page))
        }));
        Ok(true)
    }

    fn receive_page(&mut self, pages: Unpaged, page: ScanPage, frame: &mut Frame) -> SqlResult<()> {
        frame.rows_read += page.rows_read;
        self.usage.read(page.rows_read as usize);
        self.is_short = self.page_rows.is_some_and(|most| page.rows_read >= most);
        self.is_long = self.is_short && page.rows_read >= FIRST_ROWS / 10;
        if let Some((output, pushed)) = page.output.as_ref().zip(self.pushed.as_ref()) {
            self.actual.iter().for_each(|actual| actual.examined(&page));
            self.output = Default::default();
            pushed.decode(output, &mut self.output.0)?;
        }
        self.pages = Some(pages);
        self.receive(page.rows.into_iter())
    }
}

impl Operator for Scan {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        if !self.is_started {
            ready!(self.open(frame, cx))?;
        }
        loop {
            if self.is_filtering {
                let holds = ready!(self.filter.poll(frame, cx))?;
                self.is_filtering = false;
                if holds {
                    self.returned += 1;
                    return row(true);
                }
            }
            ready!(frame.tick(cx))?;
            if let Some(pair) = self.ready.pop_front() {
                self.decode(&pair, frame)?;
                self.last_key = pair.0;
                self.is_filtering = true;
            } else if self.output.1 < self.output.0.len() {
                self.load_output(frame)?;
                if !self.is_filtering {
                    self.returned += 1;
                    return row(true);
                }
            } else if self.getting.is_some() {
                self.values = ready!(finish(&mut self.getting, cx))?;
                self.receive_values()?;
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
        (self.searching, self.returned, self.is_short, self.has_paged) = (None, 0, false, false);
        self.is_long = false;
        self.unread.points.clear();
        self.unread.spans.clear();
        self.asked.clear();
        self.behind.clear();
        self.ready.clear();
        self.last_key = Bytes::new();
        self.output = Default::default();
        if how == Reset::Release {
            self.ready.shrink_to(128);
            self.values.shrink_to(128);
            self.behind.shrink_to(128);
            self.unread.points.shrink_to(128);
        }
        self.keys.reset(how);
        self.filter.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.wanted = Some(wanted);
    }
}
