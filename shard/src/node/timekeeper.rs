//! Keeps a node's time: waits for it at the start, stores its bound (rule T3), and sets it (rule
//! T5).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_proto::Timestamp;
use quorate_txn::clock::{NodeClock, PhysicalClock, Standing};
use quorate_txn::config::{CLOCK_BOUND_AHEAD, CLOCK_BOUND_INTERVAL};
use tokio::time::Instant;

use super::config::{PING_AGAIN, REJOIN_EVERY};
use super::maintenance::Every;
use super::offsets::{Offset, Time, micros};
use super::steady_clock::SteadyClock;
use super::steering::step_us;
use super::{Node, identity, runtime};

/// A node's time, and what is known about it.
#[derive(Debug)]
pub(super) struct Timekeeper {
    steady: Arc<SteadyClock>,
    /// A round of pings has ended.
    is_compared: AtomicBool,
    /// A range has accepted the time. Until then the stored bound stays where it was.
    is_confirmed: AtomicBool,
}

impl Timekeeper {
    /// Returns it with a clock whose readings are above `floor`.
    pub fn new(
        machine: Arc<dyn PhysicalClock>,
        floor: Timestamp,
        max_offset: Duration,
    ) -> (Self, Arc<NodeClock>) {
        let steady = Arc::new(SteadyClock::new(machine, floor, max_offset));
        let clock = Arc::new(NodeClock::new(steady.clone(), floor, max_offset));
        (Self { steady, is_compared: false.into(), is_confirmed: false.into() }, clock)
    }

    /// What the node reports to others.
    pub fn time(&self) -> Time {
        Time { wall_ahead_us: self.steady.wall().ahead_us, is_unconfirmed: !self.is_confirmed() }
    }

    fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::SeqCst)
    }
}

/// Waits until the wall clock has passed the stored bound, if a crash explains the distance.
/// Otherwise one of the two is wrong, and the node's time starts at the bound.
pub(super) async fn wait_for_bound(clock: &NodeClock) {
    let longest = CLOCK_BOUND_AHEAD + clock.max_offset();
    let mut wait = clock.wait_after_restart();
    if !wait.is_zero() && wait <= longest {
        tracing::info!(?wait, "waits until its clock has passed its earlier life");
    }
    while !wait.is_zero() && wait <= longest {
        tokio::time::sleep(wait.min(PING_AGAIN)).await;
        wait = clock.wait_after_restart();
    }
    if !wait.is_zero() {
        tracing::warn!(
            by = ?wait,
            "the wall clock is behind this node's data: it is wrong now, or was ahead before. The \
             node goes on from the time of its data"
        );
    }
}

impl Node {
    pub(super) async fn keep_time(&self) {
        let clock = &self.ranges.clock;
        let mut bound = Every::new(CLOCK_BOUND_INTERVAL);
        let mut was_apart = false;
        loop {
            let wall = self.time.steady.wall();
            was_apart = self.log_wall_clock(was_apart, wall.ahead_us);
            if !self.time.is_confirmed() {
                if wall.jumped_us < -micros(CLOCK_BOUND_AHEAD) {
                    // It has served nothing, so it may forget its readings, as in a crash.
                    tracing::warn!("the wall clock was ahead at the start: the node starts again");
                    self.restart.notify_one();
                    return;
                }
                self.time.is_confirmed.store(self.is_time_accepted(), Ordering::SeqCst);
            }
            let is_confirmed = self.time.is_confirmed();
            let is_near = clock.physical().bound_after(PING_AGAIN) >= self.ranges.clock_bound();
            if bound.due(Instant::now()) || is_confirmed && is_near {
                self.write_clock_bound().await;
            }
            tokio::time::sleep(if is_confirmed { PING_AGAIN } else { REJOIN_EVERY }).await;
        }
    }

    /// Returns whether the wall clock is apart from the node's time, and logs when that changes.
    fn log_wall_clock(&self, was_apart: bool, ahead_us: i64) -> bool {
        let is_apart = ahead_us.abs() > micros(self.ranges.clock.max_offset());
        if is_apart && !was_apart {
            tracing::warn!(
                node = %self.id(), ahead_ms = ahead_us / 1000,
                "the wall clock is apart from this node's time, and is not used: check time \
                 synchronisation"
            );
        } else if was_apart && !is_apart {
            tracing::info!(node = %self.id(), "the wall clock and this node's time agree again");
        }
        is_apart
    }

    /// Whether most voters of a range have accepted this node's readings (rule N1). A node that
    /// shares no range only needs the others not to outvote it.
    fn is_time_accepted(&self) -> bool {
        if self.takes_part() {
            return true;
        }
        // Not `led`, which is empty until the bound has risen.
        let leads = || self.ranges.replicas().iter().any(|replica| replica.group.lease().leader);
        self.time.is_compared.load(Ordering::SeqCst)
            && !matches!(self.ranges.clock.standing(), Standing::Off { .. })
            && (leads() || self.ranges.replica_count() == 0 && !self.live().is_empty())
    }

    /// Rule T3: durable first, used then. The same write persists what rule N1 has observed.
    pub(super) async fn write_clock_bound(&self) {
        let mut bound = self.ranges.clock_bound();
        if self.time.is_confirmed() {
            bound = bound.max(self.ranges.clock.now().bound_after(CLOCK_BOUND_AHEAD));
        }
        match self.store_clock_bound(bound).await {
            Ok(()) => self.ranges.set_clock_bound(bound),
            Err(why) => self.fail(&why),
        }
    }

    /// Lowers the bound to the last reading, so that the next incarnation need not wait.
    pub(super) async fn write_last_clock_bound(&self) {
        let last = self.ranges.clock.last().min(self.ranges.clock_bound());
        if let Err(error) = self.store_clock_bound(last).await {
            tracing::error!(%error, "the clock's bound was not written");
        }
    }

    async fn store_clock_bound(&self, bound: Timestamp) -> Result<(), String> {
        let (log, incarnations) = (self.log.clone(), self.incarnations.clone());
        let store = move || identity::store_clock_bound(&*log, &incarnations, bound);
        match runtime::blocking(self.config.workers_as_tasks, store).await {
            Some(stored) => stored.map_err(|error| error.to_string()),
            None => Err(String::from("writing the clock's bound panicked")),
        }
    }

    /// Sets the node's time by the answers to a round of pings that began at `began`.
    pub(super) fn steer(&self, began: Duration) {
        let clock = &self.ranges.clock;
        let members = self.connector.book().len();
        let mut seen = self.seen.lock();
        let mut answers: Vec<_> = seen.iter().filter(|(_, seen)| seen.at >= began).collect();
        answers.sort_by_key(|(node, _)| **node);
        let others: Vec<(Offset, Time)> =
            answers.into_iter().map(|(_, seen)| (seen.offset, seen.time)).collect();
        let wall = self.time.steady.wall();
        let local =
            Time { wall_ahead_us: wall.ahead_us, is_unconfirmed: !self.time.is_confirmed() };
        let lasted = clock.monotonic().saturating_sub(wall.jumped_at);
        let by_us = step_us(local, lasted, &others, members, clock.max_offset());
        if by_us == 0 {
            return;
        }
        let is_large = self.time.steady.step(by_us);
        for seen in seen.values_mut() {
            seen.offset.us = seen.offset.us.saturating_sub(by_us);
        }
        drop(seen);
        if is_large {
            clock.note_jump();
            tracing::warn!(
                node = %self.id(), by_ms = by_us / 1000,
                "this node sets its time to that of most clocks"
            );
        }
    }

    /// The node's standing is that of a complete round of pings from now on.
    pub(super) fn note_clocks_compared(&self) {
        self.time.is_compared.store(true, Ordering::SeqCst);
    }
}
