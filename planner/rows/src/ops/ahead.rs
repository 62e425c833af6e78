//! Reads ahead for the scans of subqueries and lateral joins, which run for each row of an input.
//!
//! For many input rows at once, the operator computes the keys that those scans will have and reads
//! their first rows. It leaves them in the frame when it returns the input row. A scan takes them
//! only if it computes the same keys, so reading ahead never changes a result.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quorate_types::error::{SqlError, SqlResult};

use super::keys::{KeySet, ScanKeys};
use super::reads::{Prefetch, Round, SPANS_PER_ROUND};
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, row, slots};
use crate::plan::{Plan, Scan};
use crate::{Frame, RowBuffer, Slot};

/// A scan with its place in the frame, and its keys for each row of the round.
struct Served {
    place: usize,
    prefetch: Prefetch,
    maker: ScanKeys,
    keys: Vec<KeySet>,
}

struct ReadAhead {
    input: Boxed,
    columns: Vec<Slot>,
    served: Vec<Served>,
    round: Round,
    is_input_done: bool,
    rows: RowBuffer,
    /// The next row of the round to return, once its rows are gathered.
    at: Option<usize>,
}

impl ReadAhead {
    fn gather(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        while self.rows.len() < self.round.rows && !self.is_input_done {
            self.is_input_done = !ready!(self.input.next(frame, cx))?;
            if self.is_input_done {
                break;
            }
            self.rows.save(frame, &self.columns)?;
            for Served { maker, keys, .. } in &mut self.served {
                let mut wanted = KeySet::default();
                // The scan may never run for this row, so it is left to raise an error itself.
                if !matches!(maker.poll(&mut wanted, frame, cx), Poll::Ready(Ok(()))) {
                    maker.reset(Reset::Rescan);
                    wanted = KeySet::default();
                }
                keys.push(wanted);
            }
        }
        self.round.grow();
        self.at = Some(0);
        // A miss of an earlier round must not start a read beside this one.
        frame.missed.retain(|place| self.served.iter().all(|served| served.place != *place));
        Poll::Ready(
            self.served
                .iter_mut()
                .try_for_each(|served| served.prefetch.begin(served.keys.clone(), frame)),
        )
    }

    /// Waits for the reads of all scans, which run side by side.
    fn wait(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        let mut is_pending = false;
        for Served { place, prefetch, .. } in &mut self.served {
            if frame.missed.remove(place) {
                prefetch.missed(frame)?;
            }
            is_pending |= prefetch.poll(cx)?.is_pending();
        }
        if is_pending { Poll::Pending } else { Poll::Ready(Ok(())) }
    }

    fn clear(&mut self) {
        self.at = None;
        self.rows.clear();
        self.served.iter_mut().for_each(|served| served.keys.clear());
    }
}

impl Operator for ReadAhead {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        loop {
            match self.at {
                None => ready!(self.gather(frame, cx))?,
                Some(at) if at < self.rows.len() => {
                    ready!(self.wait(frame, cx))?;
                    self.rows.load(at, frame, &self.columns);
                    for Served { place, prefetch, keys, .. } in &mut self.served {
                        frame.ahead.extend(
                            prefetch
                                .found
                                .pop_front()
                                .map(|found| (*place, (std::mem::take(&mut keys[at]), found))),
                        );
                    }
                    self.at = Some(at + 1);
                    return row(true);
                }
                Some(_) if self.is_input_done => return row(false),
                Some(_) => {
                    self.clear();
                }
            }
        }
    }

    fn reset(&mut self, how: Reset) {
        self.clear();
        self.served.iter_mut().for_each(|served| served.prefetch.reset());
        self.round.reset();
        self.is_input_done = false;
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.round.begin_with(wanted.rows);
        self.input.expect(wanted);
    }
}

impl Builder<'_> {
    pub(super) fn read_ahead(&mut self, plan: &Plan, scans: &[Arc<Scan>]) -> SqlResult<Boxed> {
        let input = self.operator(&plan.inputs[0])?;
        let served = |scan: &Arc<Scan>| {
            let place = scan
                .ahead
                .ok_or_else(|| SqlError::internal("a scan has no place to read ahead"))?;
            Ok(Served {
                place,
                prefetch: Prefetch::new(scan),
                maker: ScanKeys::new(self, scan)?,
                keys: Vec::new(),
            })
        };
        let round_max = scans.iter().map(|scan| scan.round_max()).min().unwrap_or(SPANS_PER_ROUND);
        Ok(Box::new(ReadAhead {
            input,
            columns: slots(&plan.live),
            served: scans.iter().map(served).collect::<SqlResult<_>>()?,
            round: Round::new(round_max),
            is_input_done: false,
            rows: RowBuffer::default(),

            at: None,
        }))
    }
}
