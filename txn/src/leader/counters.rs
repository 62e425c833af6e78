//! The counters of sequences (rule Q1). The leader hands out values from memory, and reserves them
//! ahead by ordinary commits of the stored position.
//!
//! # Invariants
//! * A counter is used only while the stored version is the one that reserved its values. So any
//!   other write of the position ends it, and so does a new term.
//! * The stored position is never behind a value that was handed out.
//! * Unused values come again only if none was drawn after them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::{LeaderState, Waiting};
use crate::apply::{StateView, ViewError, invalid};
use crate::config::{SEQUENCE_BLOCK, SEQUENCE_BLOCK_LIFETIME_MIN, SEQUENCE_BLOCK_MAX};
use crate::sequence::SequenceState;
use crate::state::TxnMeta;

/// The most counters of a range. Beyond it, the one with the oldest reservation is dropped.
const COUNTERS_MAX: usize = 16_384;

/// Values that are reserved, or are about to be.
#[derive(Debug, Clone, PartialEq)]
pub struct Counter {
    rules: pb::SequenceRules,
    /// The position that clients have seen.
    position: SequenceState,
    /// The reserved values after it.
    left: i64,
    size: i64,
    reserved_at: Duration,
    /// The timestamp of the stored version.
    stored_at: Timestamp,
    /// The ticket and the size of the last draw.
    last_draw: Option<(u64, u32)>,
}

impl Counter {
    fn take_back(&mut self, request: &pb::DrawRequest) {
        let unused = request.unused_count;
        let is_last = |(ticket, count): &mut _| *ticket == request.unused_ticket && unused < *count;
        if self.last_draw.take_if(is_last).is_some() {
            let steps = i64::from(unused).wrapping_mul(self.rules.increment);
            self.position.last = self.position.last.wrapping_sub(steps);
            self.left += i64::from(unused);
        }
    }
}

/// The counters of a range, by the keys of their positions.
#[derive(Debug, Default)]
pub struct Counters(BTreeMap<Bytes, Counter>);

impl Counters {
    /// Adopts a reservation that this leader has committed.
    pub fn reserved(&mut self, key: Bytes, counter: Counter, commit_ts: Timestamp) {
        self.0.insert(key, Counter { stored_at: commit_ts, ..counter });
        if self.0.len() > COUNTERS_MAX {
            let oldest = self.0.values().map(|counter| counter.reserved_at).min();
            self.0.retain(|_, counter| {
                Some(counter.reserved_at) != oldest || counter.stored_at == commit_ts
            });
        }
    }
}

/// The result of a request for values.
#[derive(Debug, Clone, PartialEq)]
pub enum Drawing {
    /// The answer, once the lease is checked again.
    Done(pb::DrawResponse),
    /// The position is being written: ask again when anything was applied.
    Wait(Waiting),
    /// The answer.
    Refuse(pb::RangeError),
    /// Commit this, give the counter to [`Counters::reserved`], and ask again.
    Reserve(Box<(pb::CommitRequest, Counter)>),
}

fn without_values(SequenceState { last, called }: SequenceState) -> pb::DrawResponse {
    pb::DrawResponse { last, called, ..pb::DrawResponse::default() }
}

impl LeaderState {
    /// Hands out values of a sequence. `clock` is a new reading of the node's hybrid clock.
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn draw(
        &mut self,
        request: &pb::DrawRequest,
        view: &dyn StateView,
        (clock, now): (Timestamp, Duration),
    ) -> Result<Drawing, ViewError> {
        let (key, wanted) = (&request.key, i64::from(request.count));
        let rules = request.rules.unwrap_or_default();
        if let Err(error) = self.check_serves() {
            return Ok(Drawing::Refuse(error));
        }
        match self.in_writers_way(key, TxnId::default(), view)? {
            Some(waiting) if waiting.ends_by_itself() => return Ok(Drawing::Wait(waiting)),
            Some(waiting) => return Ok(Drawing::Refuse(waiting.give_up())),
            None => {}
        }
        let stored = view.latest(key)?;
        let stored_at = stored.as_ref().map(|version| version.commit_ts);
        let mut counter =
            self.counters.0.get_mut(key).filter(|counter| Some(counter.stored_at) == stored_at);
        counter.iter_mut().for_each(|counter| counter.take_back(request));
        let position = match (&counter, &stored) {
            (Some(counter), _) => Some(counter.position),
            (None, Some(version)) => SequenceState::decode(&version.value),
            (None, None) => Some(SequenceState { last: rules.start, called: false }),
        };
        let Some(position) = position else {
            return Ok(Drawing::Refuse(invalid("the value of a sequence is damaged")));
        };
        if let Some(counter) = &mut counter
            && counter.rules == rules
            && wanted.min(counter.left) > 0
            && let Some((run, after)) = position.take(&rules, wanted.min(counter.left))
        {
            let count = u32::try_from(run.count).unwrap_or(request.count);
            (counter.position, counter.left) = (after, counter.left - run.count);
            counter.last_draw = Some((clock.0, count));
            let (first, ticket) = (run.first, clock.0);
            let drawn = pb::DrawResponse { first, count, ticket, ..without_values(after) };
            return Ok(Drawing::Done(drawn));
        }
        let is_busy = |counter: &&&mut Counter| {
            now.saturating_sub(counter.reserved_at) < SEQUENCE_BLOCK_LIFETIME_MIN
        };
        let size =
            counter.as_ref().filter(is_busy).map_or(SEQUENCE_BLOCK, |counter| counter.size * 2);
        let size = size.max(wanted).min(SEQUENCE_BLOCK_MAX);
        let Some((run, end)) = position.take(&rules, size).filter(|_| wanted > 0) else {
            return Ok(Drawing::Done(without_values(position)));
        };
        // The position must stay where the reservation begins.
        counter.into_iter().for_each(|counter| (counter.left, counter.last_draw) = (0, None));
        // No other leader has this term, and this one never reads the same clock again.
        let id = TxnId(u128::from(clock.0) << 64 | u128::from(self.term));
        let (value, read_at) = (end.encode().into(), clock.0);
        let commit = pb::CommitRequest {
            txn: Some(
                TxnMeta { id, anchor: key.clone(), commit_start: clock, epoch: Default::default() }
                    .to_pb(),
            ),
            writes: vec![pb::Write { key: key.clone(), value, read_at, ..pb::Write::default() }],
            ..pb::CommitRequest::default()
        };
        let (left, stored_at, last_draw) = (run.count, Timestamp::ZERO, None);
        let counter =
            Counter { rules, position, left, size, reserved_at: now, stored_at, last_draw };
        Ok(Drawing::Reserve(Box::new((commit, counter))))
    }
}
