//! Cleans up the records of committed transactions whose locks are all confirmed resolved. Their
//! keys are dropped (rule P4) in batches, so a commit pays almost nothing. A request whose answer
//! is lost is resent once; a record forgotten here, by a crash or a full queue, is found by its
//! range's sweep.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_proto::pb;
use quorate_proto::pb::range_request::Body;
use quorate_txn::config::ATTEMPT_TIMEOUT;

use super::KvClient;
use super::sender::Outgoing;
use crate::config::RECORD_GC_DELAY;
use crate::runtime;

/// The most records sent in one round.
const ROUND_MAX: usize = 256;
/// The most records in the queue; further ones are left to the sweep.
const WAITING_MAX: usize = 20_000;

/// The queue of records to drop.
#[derive(Debug, Default)]
pub(super) struct Drops(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: Vec<Waiting>,
    /// A task is sending the queue.
    sending: bool,
}

#[derive(Debug, Clone)]
struct Waiting {
    record: pb::DropRecordRequest,
    /// The request was sent before, and its answer was lost or an error.
    again: bool,
}

impl Drops {
    fn add(&self, records: impl IntoIterator<Item = Waiting>) {
        let mut state = self.0.lock();
        let room = WAITING_MAX.saturating_sub(state.waiting.len());
        state.waiting.extend(records.into_iter().take(room));
    }

    fn take(&self) -> Vec<Waiting> {
        let mut state = self.0.lock();
        let count = state.waiting.len().min(ROUND_MAX);
        let taken: Vec<_> = state.waiting.drain(..count).collect();
        state.sending = !taken.is_empty();
        taken
    }
}

impl KvClient {
    /// Queues a record to be dropped.
    pub(super) fn drop_later(self: &Arc<Self>, record: pb::DropRecordRequest) {
        self.drops.add([Waiting { record, again: false }]);
        if !std::mem::replace(&mut self.drops.0.lock().sending, true) {
            let kv = self.clone();
            runtime::spawn_if_running(async move { kv.drop_records().await });
        }
    }

    /// Sends batches until the queue is empty.
    async fn drop_records(&self) {
        loop {
            runtime::pause(RECORD_GC_DELAY).await;
            let taken = self.drops.take();
            if taken.is_empty() {
                return;
            }
            let request = |waiting: &Waiting| Outgoing {
                key: waiting.record.anchor.clone(),
                body: Body::DropRecord(waiting.record.clone()),
            };
            let requests = taken.iter().map(request).collect();
            let answers = self.sender().round(requests, ATTEMPT_TIMEOUT).await;
            let lost = taken.into_iter().zip(answers).filter(|(_, answer)| answer.is_err());
            let lost = lost.map(|(waiting, _)| waiting).filter(|waiting| !waiting.again);
            self.drops.add(lost.map(|waiting| Waiting { again: true, ..waiting }));
        }
    }
}
