//! Divides the spans of a scan among the partitions of an execution, as they ask for rows.
//!
//! The distribution of rows in a span is unknown. A partition takes as many keys as the last full
//! page has covered, and leaves the rest to the others. A wrong guess costs time and changes no
//! row.
//!
//! # Invariants
//! * The pages returned, the pieces that are being read and the queue cover the spans once.
//! * A partition ends without an error only after all pieces have been read.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_catalog::kv::{KvTxn, ScanPage, ScanRequest, Span};
use quorate_rows::ops::distance::Distance;
use quorate_rows::ops::pages::Pages;
use quorate_types::error::{SqlError, SqlResult};
use tokio::sync::{Notify, OnceCell};

/// A scan with more than so many spans or ranges for each partition is divided into runs of them.
const SHARES_PER_PARTITION_MAX: usize = 32;
/// The runs for each partition, so that they end at about the same time.
const RUNS_PER_PARTITION: usize = 8;
/// After a piece with fewer rows, the next one reaches twice as far.
const PIECE_ROWS_MIN: u64 = 20_000;

/// The unread part of a scan.
pub struct Morsels {
    spans: Vec<Span>,
    partitions: usize,
    queue: OnceCell<Mutex<Queue>>,
    changed: Notify,
}

#[derive(Default)]
struct Queue {
    /// Neighbors that one partition reads, with few calls.
    runs: VecDeque<Vec<Span>>,
    /// Spans that are cut into pieces.
    spans: VecDeque<Span>,
    stride: Option<Distance>,
    /// The number of pieces that are being read.
    reading: usize,
    failure: Option<SqlError>,
}

enum Morsel {
    Run(Vec<Span>),
    /// A span of which one page is read, and whether the stride has given it its end.
    Piece(Span, bool),
    /// The partition must wait: another one reads a piece, and may leave a rest of it.
    Later,
    End,
}

/// Fails the other partitions if the reader of a piece is dropped before its page has come.
struct Reading<'a>(&'a Mutex<Queue>, &'a Notify, bool);

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let Self(queue, changed, is_done) = self;
        let mut queue = queue.lock();
        queue.reading -= 1;
        if !*is_done {
            queue.failure.get_or_insert_with(|| SqlError::internal("a part of a scan was dropped"));
        }
        changed.notify_waiters();
    }
}

impl Queue {
    fn take(&mut self) -> SqlResult<Morsel> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if let Some(run) = self.runs.pop_front() {
            return Ok(Morsel::Run(run));
        }
        let Some(mut span) = self.spans.pop_front() else {
            return Ok(if self.reading > 0 { Morsel::Later } else { Morsel::End });
        };
        self.reading += 1;
        let cut = self.stride.as_ref().and_then(|stride| stride.after(&span.start));
        let Some(cut) = cut.filter(|cut| span.start < *cut && *cut < span.end) else {
            return Ok(Morsel::Piece(span, false));
        };
        self.spans.push_front(Span::new(cut.clone(), std::mem::replace(&mut span.end, cut)));
        Ok(Morsel::Piece(span, true))
    }

    /// Queues the rest of a piece, and corrects the stride.
    fn note(&mut self, piece: &Span, was_cut: bool, page: &mut ScanPage) {
        match page.resume.take().filter(|rest| !rest.is_empty()) {
            Some(rest) => {
                self.stride = Some(Distance::between(&piece.start, &rest.start).shortened());
                self.spans.push_front(rest);
            }
            // The next page finds the end of a gap in one call.
            None if was_cut && page.rows_read == 0 => self.stride = None,
            None if was_cut && page.rows_read < PIECE_ROWS_MIN => {
                self.stride = self.stride.take().and_then(Distance::doubled);
            }
            None => {}
        }
    }
}

/// The spans with those joined that touch.
fn joined(spans: &[Span]) -> Vec<Span> {
    let neighbors = spans.chunk_by(|a, b| a.end == b.start);
    neighbors.map(|run| Span::new(run[0].start.clone(), run[run.len() - 1].end.clone())).collect()
}

impl Morsels {
    pub fn new(spans: Vec<Span>, partitions: usize) -> Self {
        Self { spans, partitions, queue: OnceCell::new(), changed: Notify::new() }
    }

    async fn divide(&self, txn: &dyn KvTxn) -> SqlResult<Mutex<Queue>> {
        let mut shares = Vec::new();
        for span in &self.spans {
            shares.extend(txn.shares_of(span.clone(), false, usize::MAX).await?.0);
        }
        if shares.len() <= self.partitions * SHARES_PER_PARTITION_MAX {
            return Ok(Mutex::new(Queue { spans: shares.into(), ..Queue::default() }));
        }
        let runs = shares.chunks(shares.len().div_ceil(self.partitions * RUNS_PER_PARTITION));
        Ok(Mutex::new(Queue { runs: runs.map(joined).collect(), ..Queue::default() }))
    }

    /// A page that no other partition gets; `None` at the end. `run` is the caller's state.
    pub async fn next(
        &self,
        txn: &Arc<dyn KvTxn>,
        request: impl Fn(Span) -> ScanRequest,
        run: &mut Pages,
    ) -> SqlResult<Option<ScanPage>> {
        let queue = self.queue.get_or_try_init(|| self.divide(&**txn)).await?;
        loop {
            if let Some(page) = run.next(txn, &request, false).await? {
                return Ok(Some(page));
            }
            let changed = self.changed.notified();
            let morsel = queue.lock().take()?;
            match morsel {
                Morsel::Run(spans) => *run = Pages::new(spans),
                Morsel::Later => changed.await,
                Morsel::End => return Ok(None),
                Morsel::Piece(piece, was_cut) => {
                    let mut reading = Reading(queue, &self.changed, false);
                    let mut page = txn.scan(request(piece.clone())).await;
                    match &mut page {
                        Ok(page) => queue.lock().note(&piece, was_cut, page),
                        Err(error) => queue.lock().failure = Some(error.clone()),
                    }
                    reading.2 = true;
                    return page.map(Some);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    const PAGE_ROWS: usize = 20;

    /// Reads all keys with pieces that end in the order of `choices`. Returns them, and the calls.
    fn read(keys: &BTreeSet<Bytes>, choices: &[usize]) -> (Vec<Bytes>, usize) {
        let all = Span::new("", vec![0xFF; 9]);
        let mut queue = Queue { spans: [all].into(), ..Queue::default() };
        let mut pieces = Vec::new();
        let mut found = Vec::new();
        for (calls, choice) in choices.iter().cycle().enumerate() {
            while pieces.len() < 4
                && let Ok(Morsel::Piece(piece, was_cut)) = queue.take()
            {
                pieces.push((piece, was_cut));
            }
            if pieces.is_empty() {
                found.sort();
                return (found, calls);
            }
            let (piece, was_cut) = pieces.swap_remove(choice % pieces.len());
            let mut rows = keys.range(piece.start.clone()..piece.end.clone()).cloned();
            let before = found.len();
            found.extend(rows.by_ref().take(PAGE_ROWS));
            let mut page = ScanPage {
                resume: rows.next().map(|start| Span::new(start, piece.end.clone())),
                rows_read: (found.len() - before) as u64 * PIECE_ROWS_MIN * 2 / PAGE_ROWS as u64,
                ..ScanPage::default()
            };
            queue.note(&piece, was_cut, &mut page);
        }
        unreachable!("the choices repeat")
    }

    #[test]
    fn even_keys_take_hardly_more_calls_than_pages() {
        let keys = (1_000..5_000_u64).map(|key| Bytes::from((key * 7).to_be_bytes().to_vec()));
        let (found, calls) = read(&keys.collect(), &[0, 1, 2]);
        assert_eq!(found.len(), 4_000);
        assert!(calls <= 4_000 / PAGE_ROWS * 5 / 4, "{calls}");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn each_row_comes_once_however_keys_lie(
            keys in btree_set(vec(prop_oneof![0u8..4, any::<u8>()], 1..5), 0..600),
            choices in vec(0..4_usize, 1..9),
        ) {
            let keys = BTreeSet::from_iter(keys.into_iter().map(Bytes::from));
            let (found, calls) = read(&keys, &choices);
            prop_assert!(calls <= 10 + keys.len(), "{calls}");
            prop_assert_eq!(found, Vec::from_iter(keys));
        }
    }
}
