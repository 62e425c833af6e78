//! [`SteadyClock`]: a node's time, which does not follow the jumps of its wall clock (rule T5).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::Timestamp;
use quorate_txn::clock::PhysicalClock;
use quorate_txn::config::LEASE;
use quorate_txn::injected_bugs::Bug;

use super::offsets::micros;

/// Readings this close together count as one moment.
const RESOLUTION: Duration = Duration::from_millis(1);
/// How often a thread that was descheduled between the clocks reads them again.
const SAMPLE_RETRIES: usize = 2;

/// A reading of the wall clock, taken between two of the monotonic clock.
#[derive(Debug, Clone, Copy)]
struct Sample {
    before: Duration,
    wall: Timestamp,
    after: Duration,
}

impl Sample {
    fn of(machine: &dyn PhysicalClock) -> Self {
        let read = || Self {
            before: machine.monotonic(),
            wall: machine.now(),
            after: machine.monotonic(),
        };
        let mut sample = read();
        for _ in 0..SAMPLE_RETRIES {
            if sample.after.saturating_sub(sample.before) > RESOLUTION {
                sample = read();
            }
        }
        sample
    }

    /// How far the wall clock has jumped, if that is certainly more than `limit`. The rates of the
    /// two clocks may differ by a tenth, as for leases (rule L1).
    fn jump_us_since(self, earlier: Self, limit: Duration) -> Option<i64> {
        let least = self.before.saturating_sub(earlier.after);
        let most = self.after.saturating_sub(earlier.before);
        let moved_us = self.wall.to_micros() - earlier.wall.to_micros();
        let plausible =
            micros(least - least / 10) - micros(limit)..=micros(most + most / 10 + limit);
        (!plausible.contains(&moved_us)).then(|| moved_us - micros(least))
    }
}

/// How the wall clock has behaved.
#[derive(Debug, Clone, Copy)]
pub(super) struct WallClock {
    /// The wall clock minus the node's time.
    pub ahead_us: i64,
    /// The sum of its jumps since the start.
    pub jumped_us: i64,
    /// The monotonic time of its last jump, or of the start.
    pub jumped_at: Duration,
}

#[derive(Debug)]
struct State {
    last: Sample,
    wall: WallClock,
    /// The monotonic time at which the leases from before the last forward jump have ended.
    leases_end: Duration,
}

/// The machine's wall clock without its jumps.
///
/// # Invariants
/// * Between two readings the time moves as the monotonic clock does, give or take `limit` and the
///   drift, unless [`Self::step`] was called.
/// * For one lease after a forward jump or a large step, it reports that it may have slept.
#[derive(Debug)]
pub(super) struct SteadyClock {
    machine: Arc<dyn PhysicalClock>,
    limit: Duration,
    /// The last sample's wall time if that was the node's time and no lease was in doubt, else 0.
    /// Readings just after it need no lock.
    plain: AtomicU64,
    state: Mutex<State>,
}

impl SteadyClock {
    /// Starts at the wall clock, or at `floor` if the wall clock is more than `limit` behind that.
    pub fn new(machine: Arc<dyn PhysicalClock>, floor: Timestamp, limit: Duration) -> Self {
        let last = Sample::of(&*machine);
        let ahead_us = match floor > last.wall.bound_after(limit) {
            true => last.wall.to_micros() - floor.to_micros() - micros(RESOLUTION),
            false => 0,
        };
        let wall = WallClock { ahead_us, jumped_us: 0, jumped_at: last.after };
        let state = Mutex::new(State { last, wall, leases_end: Duration::ZERO });
        Self { machine, limit, plain: AtomicU64::new(0), state }
    }

    /// How the wall clock has behaved up to now.
    pub fn wall(&self) -> WallClock {
        self.read();
        self.state.lock().wall
    }

    /// Moves the node's time. Returns whether that was by more than the limit.
    pub fn step(&self, by_us: i64) -> bool {
        let mut state = self.state.lock();
        self.plain.store(0, Ordering::SeqCst);
        state.wall.ahead_us -= by_us;
        let is_large = by_us.abs() > micros(self.limit);
        if is_large {
            state.leases_end = self.machine.monotonic() + LEASE;
        }
        is_large
    }

    /// Returns the node's time, and whether the machine may have slept.
    fn read(&self) -> (Timestamp, bool) {
        let wall = self.machine.now();
        let plain = Timestamp(self.plain.load(Ordering::SeqCst));
        if !plain.is_zero() && plain <= wall && wall < plain.bound_after(RESOLUTION) {
            return (wall, false);
        }
        let mut state = self.state.lock();
        let sample = Sample::of(&*self.machine);
        let jump_us = sample.jump_us_since(state.last, self.limit);
        if let Some(jump_us) = jump_us.filter(|_| !Bug::ClockJumpBelieved.is_injected()) {
            let ahead_us = state.wall.ahead_us + jump_us;
            state.wall = WallClock {
                // A wall clock that comes back is used again.
                ahead_us: if ahead_us.abs() > micros(self.limit) { ahead_us } else { 0 },
                jumped_us: state.wall.jumped_us + jump_us,
                jumped_at: sample.after,
            };
            if jump_us > 0 {
                state.leases_end = sample.after + LEASE;
            }
        }
        state.last = sample;
        let ahead_us = state.wall.ahead_us;
        let may_have_slept = sample.before < state.leases_end;
        let is_plain = ahead_us == 0 && !may_have_slept;
        self.plain.store(if is_plain { sample.wall.0 } else { 0 }, Ordering::SeqCst);
        let by = Duration::from_micros(ahead_us.unsigned_abs());
        match ahead_us > 0 {
            true => (sample.wall.bound_before(by), may_have_slept),
            false => (sample.wall.bound_after(by), may_have_slept),
        }
    }
}

impl PhysicalClock for SteadyClock {
    fn now(&self) -> Timestamp {
        self.read().0
    }

    fn monotonic(&self) -> Duration {
        self.machine.monotonic()
    }

    fn may_have_slept(&self) -> bool {
        self.read().1
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicI64;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(250);
    const START_MS: i64 = 1_800_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    #[derive(Debug, Default)]
    struct Machine {
        elapsed_ms: AtomicI64,
        shift_ms: AtomicI64,
        /// Passes before and after each reading of the wall clock.
        pause_ms: AtomicI64,
    }

    impl Machine {
        fn pass(&self, ms: i64) -> i64 {
            self.elapsed_ms.fetch_add(ms, Ordering::SeqCst) + ms
        }

        fn shift(&self, ms: i64) {
            self.shift_ms.store(ms, Ordering::SeqCst);
        }
    }

    impl PhysicalClock for Machine {
        fn now(&self) -> Timestamp {
            let pause_ms = self.pause_ms.load(Ordering::SeqCst);
            let elapsed_ms = self.pass(pause_ms);
            self.pass(pause_ms);
            at(elapsed_ms + self.shift_ms.load(Ordering::SeqCst))
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.pass(0).unsigned_abs())
        }
    }

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_duration(Duration::from_millis((START_MS + ms).unsigned_abs()))
    }

    fn start(floor: Timestamp) -> (Arc<Machine>, SteadyClock) {
        let machine = Arc::new(Machine::default());
        (machine.clone(), SteadyClock::new(machine, floor, LIMIT))
    }

    fn now_ms(clock: &SteadyClock) -> i64 {
        (clock.now().to_micros() + 500) / 1000 - START_MS
    }

    #[test]
    fn a_jump_is_left_out_and_a_clock_that_comes_back_is_used_again() {
        for jump_ms in [HOUR_MS, -HOUR_MS, 400, -400] {
            let (machine, clock) = start(Timestamp::ZERO);
            assert_eq!(now_ms(&clock), 0);
            machine.pass(100);
            machine.shift(jump_ms);
            assert_eq!(now_ms(&clock), 100);
            machine.pass(5000);
            assert_eq!(now_ms(&clock), 5100);
            assert!((clock.wall().ahead_us - jump_ms * 1000).abs() <= 1);
            machine.shift(20);
            assert_eq!((now_ms(&clock), clock.wall().ahead_us), (5120, 0));
        }
    }

    #[test]
    fn small_steps_drift_and_descheduled_threads_are_no_jumps() {
        let (machine, clock) = start(Timestamp::ZERO);
        machine.shift(240);
        assert_eq!(now_ms(&clock), 240);
        machine.pass(100_000);
        machine.shift(-4000);
        assert_eq!(now_ms(&clock), 96_000);
        for pause_ms in [30_000, 0, 700, 0] {
            machine.pause_ms.store(pause_ms, Ordering::SeqCst);
            assert!(!clock.may_have_slept());
            assert_eq!(clock.wall().jumped_us, 0);
        }
    }

    /// To the node, a suspended machine looks like a wall clock that jumps ahead.
    #[test]
    fn no_lease_outlives_a_forward_jump_or_a_large_step() {
        let (machine, clock) = start(Timestamp::ZERO);
        let lasts_one_lease = || {
            assert!(clock.may_have_slept());
            machine.pass(micros(LEASE) / 1000 - 1);
            assert!(clock.may_have_slept());
            machine.pass(1);
            assert!(!clock.may_have_slept());
        };
        assert!(!clock.may_have_slept());
        machine.shift(HOUR_MS);
        lasts_one_lease();
        assert!(clock.step(clock.wall().ahead_us));
        lasts_one_lease();
        assert_eq!(clock.now(), machine.now());
        machine.shift(0);
        assert!(!clock.may_have_slept() && !clock.step(-1000));
    }

    #[test]
    fn the_time_starts_above_a_floor_that_is_far_ahead() {
        let (machine, clock) = start(at(HOUR_MS));
        assert!(clock.now() > at(HOUR_MS));
        machine.pass(1000);
        assert_eq!(now_ms(&clock), HOUR_MS + 1001);
        assert_eq!(start(at(200)).1.wall().ahead_us, 0);
    }
}
