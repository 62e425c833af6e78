//! The join that looks up the rows for many left rows in one round of requests.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_bind::tree::JoinKind;
use quorate_catalog::kv::{KvTxn, ScanRequest, Span};
use quorate_types::error::{SqlError, SqlResult};

use super::join::Matcher;
use super::keys::KeySet;
use super::scan::{GETS_PER_REQUEST, Pair, Scan};
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, finish, row, slots};
use crate::plan::{self, Node, Plan};
use crate::{Frame, RowBuffer, Slot};

/// Scans that one round may have, and the rows that each reads ahead.
const SPANS_PER_ROUND: usize = 128;
const ROWS_AHEAD: u64 = 256;

/// The rows that were read ahead for one left row, and the spans that are left.
type Found = (Vec<Pair>, Vec<Span>);

struct Lookup {
    left: (Boxed, Vec<Slot>),
    plan: Arc<plan::Scan>,
    right: (Scan, Matcher),
    fallback: Option<(u64, Boxed, Matcher)>,
    has_fallen_back: Arc<AtomicBool>,
    /// The most left rows of a round, and how many the next one takes.
    round_max: usize,
    round: usize,
    /// How many rows each scan reads ahead.
    ahead: u64,
    taken: u64,
    phase: Phase,
    is_left_done: bool,
    rows: RowBuffer,
    keys: Vec<KeySet>,
    reading: Option<BoxFuture<'static, SqlResult<Vec<Found>>>>,
    found: VecDeque<Found>,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Gathering,
    /// The keys of the current left row are being computed.
    Keying,
    Reading,
    Matching,
    Hashing,
}

/// Reads any number of keys.
pub(crate) async fn get_all(txn: &dyn KvTxn, keys: &[Bytes]) -> SqlResult<Vec<Option<Bytes>>> {
    let mut values = Vec::with_capacity(keys.len());
    for some in keys.chunks(GETS_PER_REQUEST) {
        values.extend(txn.get(some.to_vec()).await?);
    }
    Ok(values)
}

/// The pairs that exist for each list of keys. A key that several lists have is read once.
async fn get_each(txn: &dyn KvTxn, lists: Vec<Vec<Bytes>>) -> SqlResult<Vec<Vec<Pair>>> {
    let mut keys = lists.concat();
    keys.sort_unstable();
    keys.dedup();
    let values = get_all(txn, &keys).await?;
    let pair =
        |key: Bytes| values[keys.binary_search(&key).ok()?].clone().map(|value| (key, value));
    Ok(lists.into_iter().map(|list| list.into_iter().filter_map(pair).collect()).collect())
}

async fn read(
    txn: Arc<dyn KvTxn>,
    scan: Arc<plan::Scan>,
    all: Vec<KeySet>,
    ahead: u64,
) -> SqlResult<Vec<Found>> {
    let (points, mut spans): (Vec<_>, Vec<_>) =
        all.into_iter().map(|own| (own.points, own.spans)).unzip();
    let mut pairs = get_each(&*txn, points).await?;
    let request = |span: &Span| ScanRequest {
        span: span.clone(),
        reverse: scan.reverse,
        rows_max: Some(ahead),
        program: None,
    };
    let firsts: Vec<ScanRequest> =
        spans.iter().filter_map(|own| own.first()).map(request).collect();
    if !firsts.is_empty() {
        let waiting = pairs.iter_mut().zip(&mut spans).filter(|(_, spans)| !spans.is_empty());
        for ((pairs, spans), page) in waiting.zip(Arc::clone(&txn).scan_each(firsts).await) {
            let page = page?;
            *pairs = page.rows;
            spans.splice(..1, page.resume.filter(|rest| !rest.is_empty()));
        }
    }
    if !scan.is_covering {
        let keys =
            pairs.iter().map(|entries| scan.keys_behind(entries)).collect::<SqlResult<_>>()?;
        pairs = get_each(&*txn, keys).await?;
    }
    Ok(pairs.into_iter().zip(spans).collect())
}

impl Lookup {
    fn gather(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        while self.phase == Phase::Keying || self.rows.len() < self.round && !self.is_left_done {
            if self.phase == Phase::Gathering {
                self.is_left_done = !ready!(self.left.0.next(frame, cx))?;
                if self.is_left_done {
                    break;
                }
                self.rows.save(frame, &self.left.1)?;
                self.keys.push(KeySet::default());
                self.phase = Phase::Keying;
            }
            let place = self.keys.len() - 1;
            ready!(self.right.0.keys.poll(&mut self.keys[place], frame, cx))?;
            self.phase = Phase::Gathering;
        }
        self.taken += self.rows.len() as u64;
        self.round = self.round.saturating_mul(8).min(self.round_max);
        let (txn, keys) = (Arc::clone(&frame.run()?.txn), std::mem::take(&mut self.keys));
        self.reading = Some(Box::pin(read(txn, Arc::clone(&self.plan), keys, self.ahead)));
        self.phase = Phase::Reading;
        Poll::Ready(Ok(()))
    }

    fn hash(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        let Some((_, right, matcher)) = &mut self.fallback else { return row(false) };
        while !ready!(matcher.next(&mut **right, frame, cx))? {
            if !ready!(self.left.0.next(frame, cx))? {
                return row(false);
            }
            matcher.start(&mut **right, None);
        }
        row(true)
    }
}

impl Operator for Lookup {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        loop {
            match self.phase {
                Phase::Gathering | Phase::Keying => ready!(self.gather(frame, cx))?,
                Phase::Reading => {
                    self.found = ready!(finish(&mut self.reading, cx))?.into();
                    frame.rows_read +=
                        self.found.iter().map(|(rows, _)| rows.len() as u64).sum::<u64>();
                    self.phase = Phase::Matching;
                }
                Phase::Matching if ready!(self.right.1.next(&mut self.right.0, frame, cx))? => {
                    return row(true);
                }
                Phase::Matching => match self.found.pop_front() {
                    Some((rows, spans)) => {
                        self.rows.load(self.rows.len() - self.found.len() - 1, frame, &self.left.1);
                        self.right.1.start(&mut self.right.0, None);
                        self.right.0.preload(rows, spans);
                    }
                    None if self.is_left_done => return row(false),
                    None => {
                        self.rows.clear();
                        let is_over =
                            self.fallback.as_ref().is_some_and(|(limit, ..)| self.taken >= *limit);
                        self.has_fallen_back.fetch_or(is_over, Ordering::Relaxed);
                        self.phase = if is_over { Phase::Hashing } else { Phase::Gathering };
                    }
                },
                Phase::Hashing => return self.hash(frame, cx),
            }
        }
    }

    fn reset(&mut self, how: Reset) {
        (self.phase, self.round, self.is_left_done, self.reading) =
            (Phase::Gathering, self.round_max, false, None);
        self.taken = if how == Reset::Release { 0 } else { self.taken };
        self.rows.clear();
        self.keys.clear();
        self.found = VecDeque::new();
        self.left.0.reset(how);
        self.right.0.reset(how);
        self.right.1.reset(how);
        if let Some((_, right, matcher)) = &mut self.fallback {
            right.reset(how);
            matcher.reset(how);
        }
    }

    fn expect(&mut self, wanted: Wanted) {
        self.round = usize::try_from(wanted.rows).unwrap_or(usize::MAX).clamp(1, self.round_max);
        self.left.0.expect(wanted.roughly());
    }
}

impl Builder<'_> {
    pub(super) fn lookup(&mut self, plan: &Plan, lookup: &plan::Lookup) -> SqlResult<Boxed> {
        let (left, right) = (&plan.inputs[0], &plan.inputs[1]);
        let Node::Scan(scan) = &right.node else {
            return Err(SqlError::internal("a look-up without a scan"));
        };
        let fallback = lookup.fallback.as_ref().map(|(limit, on)| {
            Ok::<_, SqlError>((
                *limit,
                self.operator(&plan.inputs[2])?,
                Matcher::new(self, lookup.kind, on, &plan.inputs[2])?,
            ))
        });
        // A left side with effects must not run ahead of the join's reader.
        let mut has_effects = false;
        left.visit(&mut |node| {
            has_effects |=
                node.exprs().into_iter().any(|own| own.is_volatile() && own.needs_session())
        });
        let round_max = if has_effects {
            1
        } else if scan.access.is_points {
            GETS_PER_REQUEST
        } else {
            SPANS_PER_ROUND
        };
        let needs_one = matches!(lookup.kind, JoinKind::Semi | JoinKind::Anti)
            && scan.filter.is_empty()
            && lookup.on.is_empty();
        Ok(Box::new(Lookup {
            fallback: fallback.transpose()?,
            left: (self.operator(left)?, slots(&left.live)),
            plan: Arc::clone(scan),
            right: (
                Scan::new(self, scan, &right.live)?,
                Matcher::new(self, lookup.kind, &lookup.on, right)?,
            ),
            has_fallen_back: Arc::clone(&lookup.has_fallen_back),
            round_max,
            round: round_max,
            ahead: if needs_one { 1 } else { ROWS_AHEAD },
            taken: 0,
            phase: Phase::Gathering,
            is_left_done: false,
            rows: RowBuffer::default(),
            keys: Vec::new(),
            reading: None,
            found: VecDeque::new(),
        }))
    }
}
