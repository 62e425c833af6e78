//! Requests of this node's gateway that are answered at once, or not at all. They pass the same
//! checks as those that arrive in a call.

use bytes::Bytes;
use quorate_proto::pb::range_request::Body as Ask;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{KeyRead, RangeId, pb};

use super::metrics::RangeMetrics;
use super::replica::{Ranges, Replica};
use super::requests::{Attempt, first_key};

impl Ranges {
    /// The value of a key, if its current version is visible and nothing is in the way. If it has
    /// a row, also the answer to the first attempt at a request for its lock.
    pub(crate) fn read_now(
        &self,
        read: &KeyRead<'_>,
        lock: Option<&pb::LockRequest>,
    ) -> Option<(Option<Bytes>, Option<pb::LockResponse>)> {
        let replica = self.replica(RangeId(read.range.range_id))?;
        let value = replica.read_current(read)?;
        RangeMetrics::inc(&self.metrics.reads);
        self.note_local_use(&replica, || Some(read.key.clone()));
        let attempt =
            value.as_ref().and(lock).and_then(|lock| replica.try_lock(read.range.epoch, lock));
        match attempt {
            Some(Attempt::Done(Answer::Lock(locked))) => Some((value, Some(locked))),
            _ => Some((value, None)),
        }
    }

    /// The answer to a read, a scan, a lock request or a draw, if its first attempt succeeds.
    pub(crate) fn answer_now(&self, range: pb::RangeRef, request: &Ask) -> Option<Answer> {
        let replica = self.replica(RangeId(range.range_id))?;
        let (attempt, counter) = match request {
            Ask::Read(read) => (replica.read(range.epoch, read).ok()?, Some(&self.metrics.reads)),
            Ask::Scan(scan) => (replica.scan(range.epoch, scan).ok()?, Some(&self.metrics.scans)),
            Ask::Lock(lock) => (replica.try_lock(range.epoch, lock)?, None),
            Ask::Draw(draw) => (replica.try_draw(range.epoch, draw, &mut None).ok()?, None),
            _ => return None,
        };
        let Attempt::Done(answer) = attempt else { return None };
        counter.into_iter().for_each(RangeMetrics::inc);
        self.note_local_use(&replica, || first_key(request));
        Some(answer)
    }

    fn note_local_use(&self, replica: &Replica, key: impl FnOnce() -> Option<Bytes>) {
        replica.uses.note(self.id());
        replica.load.note(key);
    }
}
