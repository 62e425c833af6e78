//! The rows of a table in the order of their distance to a vector, by a vector index.
//!
//! A round takes candidates from the index, reads their rows through the scan's filter, and
//! computes the distances of those that pass. Only the nearest share of them is returned, because
//! the index may have left out rows that are nearer than the others. Rounds grow until that share
//! is what the reader wants, so a filter never leaves a `LIMIT` unfilled.
//!
//! Estimates are weak for vectors that lie far from all centroids. The nearest rows then often had
//! bad ones, and that causes a larger round too.
//!
//! A threshold on the distance is not part of that filter: the first row beyond it ends the search.
//! A round that would read more than the exact search gives way to it, until a row is returned.
//!
//! If the reader goes on, so do the rounds. They may find a row too late for its place, so a reader
//! that drops rows must sort again (`late_rows`), or else it gets an exact search.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_bind::tree::{Cols, Expr, Kind, Scope, SortKey};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::order::{Direction, append_sort_key};

use super::candidates::{Candidates, Search};
use super::keys::{KeyMaker, KeySet};
use super::scan::Scan;
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, finish, row, slots};
use crate::eval::Program;
use crate::plan::nearest::{bounded_distance, candidates_for};
use crate::plan::{self, Node, Plan};
use crate::{Frame, Reservation, RowBuffer, Slot};

/// The least and the greatest factor by which a round's ranks exceed those of the one before.
const GROWTH: [f64; 2] = [2.0, 16.0];
/// The ranks of a first round are no more than this, unless the reader wants more rows.
const GUESSED_RANKS_MAX: f64 = 2_000.0;
/// So many of the nearest rows, or more, show whether the estimates are weak.
const JUDGED_ROWS: usize = 20;
/// They are if more than one in so many of these rows was in the worse half of the candidates.
const SURPRISES: usize = 4;
/// The same for an index without lists.
const SURPRISES_UNTRAINED: usize = 10;
/// The growth of the ranks after weak estimates.
const WEAK_GROWTH: f64 = 8.0;
/// The memory of a key in a set, or of a row's place in the order, besides their bytes.
const KEY_BYTES: usize = 64;

/// What an execution does next.
#[derive(Default)]
enum Phase {
    #[default]
    Opening,
    Searching,
    Reading,
    /// The scan's row gets its distance.
    Measuring,
    Returning,
    /// The rounds have become too large.
    GivingWay,
    /// The session has asked for an exact search, or the reader may need any row, or it is cheaper.
    Exact,
    /// A row lay beyond the threshold.
    Ended,
}

/// The state of one execution.
#[derive(Default)]
struct Progress {
    phase: Phase,
    search: Option<Arc<Search>>,
    searching: Option<BoxFuture<'static, SqlResult<Candidates>>>,
    /// The rows that are to be returned before the rounds pause.
    goal: usize,
    /// The last round is good for so many nearest rows, before the filter.
    ranks: f64,
    candidates_max: Option<f64>,
    probes: usize,
    is_exhausted: bool,
    is_trained: bool,
    /// The keys of the last round's candidates with the worse estimates, sorted.
    worse_half: Vec<Bytes>,
    /// The keys of the rows that have been read.
    seen: BTreeSet<Bytes>,
    /// The rows that have passed the filter.
    rows: RowBuffer,
    /// Their keys.
    keys: Vec<Bytes>,
    /// Whether each lies beyond the threshold.
    are_beyond: Vec<bool>,
    /// The sort key and the place of each of them that has not been returned.
    waiting: BTreeSet<(Vec<u8>, usize)>,
    /// The sort key of the last row that was returned.
    floor: Vec<u8>,
    returned: usize,
    memory: Reservation,
}

/// The slots of a condition on a distance, and of the vector from which that is measured.
struct Threshold {
    holds: Slot,
    query: Slot,
}

struct NearestRows {
    plan: Arc<plan::Scan>,
    scan: Scan,
    tenants: KeyMaker,
    query: Slot,
    /// The program also computes the threshold.
    distance: (Program, Slot),
    threshold: Option<Threshold>,
    columns: Vec<Slot>,
    /// The sort of all rows.
    exact: Boxed,
    wanted: Option<Wanted>,
    progress: Progress,
}

fn search_of(scan: &plan::Scan) -> SqlResult<&plan::Nearest> {
    scan.nearest.as_deref().ok_or_else(|| SqlError::internal("a scan without its search"))
}

impl Progress {
    /// How many rows may have been returned after the last round.
    fn trusted(&self) -> f64 {
        match self.is_exhausted {
            true => f64::INFINITY,
            false => self.rows.len() as f64 * (self.ranks / self.seen.len() as f64).min(1.0),
        }
    }

    /// Whether many of the nearest rows were nearly left out, so that others probably were.
    fn has_weak_estimates(&self) -> bool {
        let wanted = self.goal.saturating_sub(self.returned);
        let judged = wanted.max(JUDGED_ROWS).min(self.waiting.len() / 5);
        let nearest = self.waiting.iter().take(judged).map(|(_, place)| &self.keys[*place]);
        let surprises = nearest.filter(|key| self.worse_half.binary_search(key).is_ok()).count();
        surprises * if self.is_trained { SURPRISES } else { SURPRISES_UNTRAINED } > judged
    }

    fn begin_round(&mut self, ranks: f64, probes_min: usize) {
        if self.returned == 0
            && self.candidates_max.is_some_and(|most| candidates_for(ranks) > most)
        {
            self.phase = Phase::GivingWay;
            return;
        }
        self.ranks = ranks;
        let round = |search: Arc<Search>| Box::pin(search.round(ranks, probes_min)) as _;
        self.searching = self.search.clone().map(round);
        self.phase = Phase::Searching;
    }

    /// Returns rows if the goal is reached, and begins a larger round otherwise.
    fn decide(&mut self) {
        let has_enough = self.returned + self.waiting.len() >= self.goal;
        if self.is_exhausted {
            self.phase = Phase::Returning;
        } else if !has_enough || self.trusted().round() < self.goal as f64 {
            let lack = 1.2 * self.goal as f64 / self.trusted().max(f64::MIN_POSITIVE);
            self.begin_round(self.ranks * lack.clamp(GROWTH[0], GROWTH[1]), 2 * self.probes);
        } else if self.has_weak_estimates() {
            self.begin_round(self.ranks.max(JUDGED_ROWS as f64 / 2.0) * WEAK_GROWTH, self.probes);
        } else {
            self.phase = Phase::Returning;
        }
    }
}

impl NearestRows {
    fn search_exactly(&mut self) {
        self.wanted.into_iter().for_each(|wanted| self.exact.expect(wanted));
        self.progress = Progress { phase: Phase::Exact, ..Progress::default() };
    }

    fn open(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        let effort = frame.run()?.session.search_effort();
        let is_fillable = |wanted: &Wanted| !wanted.is_thinned || wanted.takes_late_rows;
        let Some(wanted) = self.wanted.filter(is_fillable).filter(|_| !effort.is_exact) else {
            self.search_exactly();
            return Poll::Ready(Ok(()));
        };
        let nearest = search_of(&self.plan)?;
        let mut rows = KeySet::default();
        ready!(self.scan.keys.poll(&mut rows, frame, cx))?;
        let mut scopes = KeySet::default();
        // A partition may have been pruned.
        if !rows.spans.is_empty() {
            self.tenants.make(frame, &mut scopes)?;
        }
        let table = &self.plan.table.def;
        let query = &frame[self.query];
        self.progress.search = Some(Arc::new(Search {
            txn: Arc::clone(&frame.run()?.txn),
            table: Arc::clone(table),
            index: nearest.access.index,
            scopes: scopes.spans,
            are_lists_adjacent: table.sharding.is_none() || nearest.access.is_selective(),
            entries: nearest.entries,
            query: (!query.is_null()).then(|| query.bytes().map(<[u8]>::to_vec)).transpose()?,
            effort,
        }));
        let goal = (wanted.rows as f64).max(1.0);
        self.progress.goal = goal as usize;
        self.progress.candidates_max = nearest.candidates_max;
        self.progress.begin_round((goal / nearest.passing).min(GUESSED_RANKS_MAX).max(goal), 0);
        Poll::Ready(Ok(()))
    }

    fn read(&mut self, mut found: Candidates, frame: &mut Frame) -> SqlResult<()> {
        let progress = &mut self.progress;
        progress.worse_half = found.rows[found.rows.len() / 2..].to_vec();
        progress.worse_half.sort_unstable();
        progress.is_trained = found.is_trained;
        found.rows.retain(|key| progress.seen.insert(key.clone()));
        progress.memory.grow(frame, found.rows.iter().map(|key| key.len() + KEY_BYTES).sum())?;
        progress.probes = found.probes;
        progress.is_exhausted = found.are_all;
        progress.phase = Phase::Reading;
        found.rows.sort_unstable();
        self.scan.read_rows(found.rows)
    }

    fn keep(&mut self, frame: &mut Frame) -> SqlResult<()> {
        let progress = &mut self.progress;
        progress.phase = Phase::Reading;
        let mut key = Vec::new();
        append_sort_key(&frame[self.distance.1], PgType::Float8, Direction::default(), &mut key)?;
        if key < progress.floor && !self.wanted.is_some_and(|wanted| wanted.takes_late_rows) {
            return Ok(());
        }
        let failed = self.threshold.as_ref().filter(|test| frame[test.holds] != Datum::Bool(true));
        // The distance from another vector says nothing of the later rows.
        if failed.is_some_and(|test| frame[test.query] != frame[self.query]) {
            return Ok(());
        }
        progress.are_beyond.push(failed.is_some());
        progress.memory.grow(frame, KEY_BYTES)?;
        progress.waiting.insert((key, progress.rows.len()));
        progress.keys.push(self.scan.last_key.clone());
        progress.rows.save(frame, &self.columns)
    }
}

impl Operator for NearestRows {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        loop {
            let progress = &mut self.progress;
            match progress.phase {
                Phase::Exact => return self.exact.next(frame, cx),
                Phase::GivingWay => self.search_exactly(),
                Phase::Ended => return row(false),
                Phase::Opening => ready!(self.open(frame, cx))?,
                Phase::Searching => {
                    let found = ready!(finish(&mut progress.searching, cx))?;
                    self.read(found, frame)?;
                }
                Phase::Reading => match ready!(self.scan.next(frame, cx))? {
                    true => progress.phase = Phase::Measuring,
                    false => progress.decide(),
                },
                Phase::Measuring => {
                    ready!(self.distance.0.poll(frame, cx))?;
                    self.keep(frame)?;
                }
                // A reader often looks one row further, to find the end of a tie.
                Phase::Returning
                    if progress.is_exhausted
                        || progress.returned <= progress.goal && !progress.waiting.is_empty() =>
                {
                    ready!(frame.tick(cx))?;
                    let Some((key, place)) = progress.waiting.pop_first() else {
                        return row(false);
                    };
                    if progress.are_beyond[place] {
                        progress.phase = Phase::Ended;
                        continue;
                    }
                    progress.rows.load(place, frame, &self.columns);
                    progress.floor = key;
                    progress.returned += 1;
                    return row(true);
                }
                Phase::Returning => {
                    progress.goal = progress.returned.saturating_mul(4);
                    progress.decide();
                }
            }
        }
    }

    fn reset(&mut self, how: Reset) {
        self.progress = Progress::default();
        self.wanted = None;
        self.scan.reset(how);
        self.distance.0.reset(how);
        self.exact.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.wanted = Some(wanted);
    }
}

impl Builder<'_> {
    /// The program for the distance of a row, and for some further values. It takes the search's
    /// vector from the slot `query`.
    fn distance(
        &mut self,
        distance: &Expr,
        further: &[Expr],
        search: &plan::Nearest,
        query: Slot,
    ) -> SqlResult<(Program, Vec<Slot>)> {
        let mut values = [std::slice::from_ref(distance), further].concat();
        let operand = Expr::new(Kind::Operand(Scope::Construct, 0), search.query.ty, Vec::new());
        if let Some(arg) = values[0].args.iter_mut().find(|arg| **arg == search.query) {
            *arg = operand;
        }
        self.with_operands(Scope::Construct, vec![query], |builder| builder.program(&values))
    }

    pub(super) fn nearest(&mut self, plan: &Plan, order: &[SortKey]) -> SqlResult<Boxed> {
        let input = &plan.inputs[0];
        let Node::Scan(planned) = &input.node else {
            return Err(SqlError::internal("a search without its scan"));
        };
        let search = search_of(planned)?;
        let mut candidates = Arc::clone(planned);
        let mut further = Vec::new();
        if let Some(place) = search.threshold {
            let columns = Cols::from_iter(planned.table.columns.iter().map(|(_, col)| *col));
            let distance = bounded_distance(&planned.filter[place], &columns);
            let mut operands = distance.into_iter().flat_map(|distance| &distance.args);
            if let Some(query) = operands.find(|arg| arg.columns().is_disjoint(&columns)) {
                further = vec![Arc::make_mut(&mut candidates).filter.remove(place), query.clone()];
            }
        }
        let mut scan = Scan::new(self, &candidates, input)?;
        let rest = &mut scan.keys.rest;
        let tenants = KeyMaker::of_index(&search.access, &planned.table.def, rest)?;
        let query = rest.next().ok_or_else(|| SqlError::internal("a search without its vector"))?;
        let (distance, results) = self.distance(&order[0].expr, &further, search, query)?;
        let threshold = match results[..] {
            [_, holds, query] => Some(Threshold { holds, query }),
            _ => None,
        };
        Ok(Box::new(NearestRows {
            plan: candidates,
            scan,
            tenants,
            query,
            distance: (distance, results[0]),
            threshold,
            columns: slots(&plan.live),
            exact: self.sort(plan, order)?,
            wanted: None,
            progress: Progress::default(),
        }))
    }
}
