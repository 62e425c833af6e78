//! Fills the reserved spans with their rows, one file for each (rule I6).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_proto::Timestamp;

use super::calls::Work;
use super::{PartsCoordinator, Phase};
use crate::config::FILES_AT_ONCE;
use crate::keys::KeySpan;
use crate::state::Verdict;
use crate::step::GatewayTask;

/// The spans that the transaction has reserved, and that have no rows yet.
#[derive(Debug, Default)]
pub(super) struct Reserved {
    ends_by_start: BTreeMap<Bytes, Bytes>,
    /// The gateway packs the next file.
    is_awaited: bool,
}

impl Reserved {
    pub fn add(&mut self, span: KeySpan) {
        self.ends_by_start.insert(span.start, span.end);
    }
}

impl PartsCoordinator {
    /// Sends the files a few at a time, and then the verdict.
    pub(super) fn go_on_ingesting(&mut self, commit_ts: Timestamp) {
        let in_flight = self.calls.works().count();
        if self.reserved.is_awaited || in_flight >= FILES_AT_ONCE {
            return;
        }
        if let Some((start, end)) = self.reserved.ends_by_start.pop_first() {
            self.reserved.is_awaited = true;
            self.ask(GatewayTask::PackFile(KeySpan::new(start, end)));
        } else if self.calls.is_empty() {
            self.phase = Phase::Committing;
            self.begin(Work::Verdict(Verdict::Committed(commit_ts)));
        }
    }

    pub(super) fn got_file(&mut self, rows: Bytes, commit_ts: Timestamp) {
        self.reserved.is_awaited = false;
        self.begin(Work::Ingest(rows, commit_ts));
    }
}
