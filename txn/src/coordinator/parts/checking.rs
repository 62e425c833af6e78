//! Validates what the transaction has read (rule P9) and the rows that it references (K1).
//!
//! The referenced rows are looked up before the seal, while readers can still push. After it, one
//! check for each span of them shows that nothing there was deleted since (rule B5).

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_proto::{Timestamp, pb};

use super::calls::Work;
use super::{PartsCoordinator, Phase};
use crate::config::{PART_KEYS_MAX, PARTS_AT_ONCE};
use crate::keys::{KeySpan, next_key};
use crate::step::GatewayTask;

/// What is left to check.
#[derive(Debug, Default)]
pub(super) struct Checks {
    /// What was read and must not have changed.
    pub reads: Vec<pb::ReadCheck>,
    /// The spans whose referenced rows have to be looked up. The gateway may be reading the first.
    parent_spans: VecDeque<KeySpan>,
    is_awaited: bool,
    /// The spans whose referenced rows were found before the seal.
    summaries: Vec<pb::ReadCheck>,
}

/// Whether a check stands for the referenced rows of a span.
pub(super) fn is_summary(check: &pb::ReadCheck) -> bool {
    check.present && !check.end.is_empty()
}

impl Checks {
    pub fn new(reads: Vec<pb::ReadCheck>, has_parents: bool) -> Self {
        let parent_spans = has_parents.then(KeySpan::default).into_iter().collect();
        Self { reads, parent_spans, ..Self::default() }
    }

    pub fn has_parents(&self) -> bool {
        !self.parent_spans.is_empty()
    }
}

impl PartsCoordinator {
    /// Begins the checks that follow the seal.
    pub(super) fn begin_checking(&mut self, commit_ts: Timestamp) {
        self.phase = Phase::Checking(commit_ts);
        let Checks { reads, summaries, .. } = &mut self.checks;
        for list in [reads, summaries].map(std::mem::take) {
            for checks in list.chunks(PART_KEYS_MAX) {
                self.queue(Work::Check(checks.to_vec(), commit_ts));
            }
        }
    }

    /// Asks for more referenced rows if there is room. Returns whether all checks have passed.
    pub(super) fn go_on_checking(&mut self) -> bool {
        let has_room = !self.checks.is_awaited && self.calls.works().count() < PARTS_AT_ONCE;
        if let Some(span) = self.checks.parent_spans.front().filter(|_| has_room).cloned() {
            self.checks.is_awaited = true;
            self.ask(GatewayTask::ReadParents(span));
        }
        !self.checks.has_parents() && self.calls.is_empty()
    }

    pub(super) fn got_parents(&mut self, checks: Vec<pb::ReadCheck>, upto: Timestamp) {
        self.checks.is_awaited = false;
        let Some(span) = self.checks.parent_spans.pop_front() else { return };
        let Some((first, last)) = checks.first().zip(checks.last()) else { return };
        let end = next_key(&last.start);
        self.checks.parent_spans.push_front(KeySpan::new(end.clone(), span.end));
        if self.phase == Phase::Prechecking(upto) {
            let start = Bytes::copy_from_slice(&first.start);
            let summary = pb::ReadCheck { start, end, read_at: upto.0, present: true, held: None };
            self.checks.summaries.push(summary);
        }
        self.queue(Work::Check(checks, upto));
    }

    /// A row was deleted in one of these spans, or is about to be. It may not be a referenced one.
    pub(super) fn doubt(&mut self, summaries: Vec<pb::ReadCheck>, upto: Timestamp) {
        if let [only] = &summaries[..] {
            return self.checks.parent_spans.push_back(KeySpan::of_check(only));
        }
        summaries.into_iter().for_each(|summary| self.queue(Work::Check(vec![summary], upto)));
    }
}
