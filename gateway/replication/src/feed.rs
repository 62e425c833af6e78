//! The messages around a plugin's output, as the streaming protocol has them in `CopyData`.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_txn::clock::NodeClock;

use crate::plugins::EPOCH_US;
use crate::position::Lsn;
use crate::slots::{Claim, Progress};
use crate::stream::{Batch, Part};

/// The longest time without a message to the consumer.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The size of a status update after its tag: three positions, a time and a flag.
const STATUS_BYTES: usize = 33;

/// A consumer that confirms only the last row of a transaction has its commit too, if it reports
/// so long after that was sent.
const COMMIT_DELIVERY_TIME: Duration = Duration::from_secs(3);

/// What a consumer must confirm to have everything that was sent.
#[derive(Clone, Copy)]
struct Unconfirmed {
    /// The position of the last message.
    end: Lsn,
    /// The position of the last message that is no commit.
    last_change: Lsn,
    sent_at: Duration,
}

/// The state of the conversation with a consumer.
///
/// # Invariants
/// * No keepalive names a position before which a transaction is still to be sent, because
///   consumers confirm those positions.
/// * The slot's hold follows the stream only while `unconfirmed` is `None` (rule O4).
pub struct Feed {
    claim: Arc<Claim>,
    clock: Arc<NodeClock>,
    progress: Progress,
    unconfirmed: Option<Unconfirmed>,
    /// `wal_sender_timeout`; zero for no limit.
    timeout: Duration,
    heard_at: Duration,
    spoke_at: Duration,
    /// The consumer has been asked for a status update since its last one.
    has_asked: bool,
    /// The consumer waits for a keepalive.
    owes_keepalive: bool,
    message: Vec<u8>,
}

impl Feed {
    /// The feed of a stream that begins at a position.
    pub fn new(claim: Arc<Claim>, start: Lsn, clock: &Arc<NodeClock>, timeout: Duration) -> Self {
        let started_us = clock.physical().to_micros();
        let progress = Progress { started_us, sent: start, ..Progress::default() };
        claim.report(Some(progress));
        // A consumer that starts further on has not confirmed what it skips.
        let skipped = Unconfirmed { end: start, last_change: start, sent_at: clock.monotonic() };
        Self {
            unconfirmed: (!claim.is_quiet_until(start)).then_some(skipped),
            claim,
            clock: clock.clone(),
            progress,
            timeout,
            heard_at: clock.monotonic(),
            spoke_at: clock.monotonic(),
            has_asked: false,
            owes_keepalive: true,
            message: Vec::new(),
        }
    }

    fn begin(&mut self, tag: u8, positions: &[Lsn]) {
        self.message.clear();
        self.message.put_u8(tag);
        positions.iter().for_each(|position| self.message.put_u64(position.0));
        self.message.put_i64(self.clock.physical().to_micros() - EPOCH_US);
    }

    fn keepalive(&mut self, asks: bool, put: impl FnOnce(&[u8])) {
        self.begin(b'k', &[self.progress.sent]);
        self.message.put_u8(asks.into());
        put(&self.message);
        (self.spoke_at, self.owes_keepalive) = (self.clock.monotonic(), false);
    }

    /// Puts out a batch.
    pub fn send(&mut self, batch: Batch, mut put: impl FnMut(&[u8])) {
        let is_idle = batch.messages.last().is_none_or(|last| last.part == Part::Commit);
        for message in batch.messages {
            let position =
                if message.part == Part::Description { Lsn(0) } else { message.position };
            self.begin(b'w', &[position, position]);
            self.message.put_slice(&message.data);
            put(&self.message);
            self.spoke_at = self.clock.monotonic();
            let before = self.unconfirmed.filter(|_| message.part == Part::Commit);
            let last_change = before.map_or(message.position, |before| before.last_change);
            self.unconfirmed =
                Some(Unconfirmed { end: message.position, last_change, sent_at: self.spoke_at });
        }
        self.message = Vec::new();
        if batch.complete > self.progress.sent {
            self.progress.sent = batch.complete;
            self.claim.report(Some(self.progress));
            if is_idle {
                self.keepalive(false, put);
            }
        }
        if self.unconfirmed.is_none() {
            self.claim.extend_quiet(self.progress.sent);
        }
    }

    fn confirm(&mut self, flushed: Lsn) {
        self.claim.confirm(flushed);
        let now = self.clock.monotonic();
        self.unconfirmed.take_if(|sent| {
            flushed >= sent.end
                || flushed >= sent.last_change && now > sent.sent_at + COMMIT_DELIVERY_TIME
        });
    }

    /// Takes a message of the consumer.
    ///
    /// # Errors
    /// `08P01` if it is none of the protocol.
    pub fn receive(&mut self, message: &[u8]) -> SqlResult<()> {
        match message {
            [b'r', status @ ..] if status.len() >= STATUS_BYTES => {
                let mut rest = status;
                self.progress.reported = std::array::from_fn(|_| Lsn(rest.get_u64()));
                self.progress.replied_us = Some(self.clock.physical().to_micros());
                self.owes_keepalive |= status[STATUS_BYTES - 1] != 0;
                let [_, flushed, _] = self.progress.reported;
                self.confirm(flushed);
                self.claim.report(Some(self.progress));
            }
            // The feedback of a hot standby means nothing here.
            [b'h', ..] => {}
            _ => {
                let message = "invalid message from the consumer of a replication slot";
                return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
            }
        }
        (self.heard_at, self.has_asked) = (self.clock.monotonic(), false);
        Ok(())
    }

    /// Whether the consumer has been silent for longer than the timeout.
    pub fn has_timed_out(&self) -> bool {
        // After a pause of this node, the consumer first gets its chance to answer.
        self.has_asked && self.clock.monotonic() > self.heard_at + self.timeout
    }

    /// Puts out a keepalive, if one is due.
    ///
    /// # Errors
    /// The slot is lost, is gone, or has another owner.
    pub fn tick(&mut self, put: impl FnOnce(&[u8])) -> SqlResult<()> {
        let now = self.clock.monotonic();
        let half = self.timeout / 2;
        let asks = !self.has_asked && !self.timeout.is_zero() && now > self.heard_at + half;
        if asks {
            (self.has_asked, self.heard_at) = (true, now - half);
        }
        if asks || self.owes_keepalive || now > self.spoke_at + KEEPALIVE_INTERVAL {
            self.keepalive(asks, put);
        }
        self.claim.check()
    }

    /// Stores the confirmed position. A slot that is not temporary is free when this returns.
    pub async fn close(self) {
        self.claim.report(None);
        match Arc::try_unwrap(self.claim) {
            Ok(claim) => claim.release().await,
            Err(temporary) => drop(temporary.renew().await),
        }
    }
}
