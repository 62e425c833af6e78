//! The rate at which a node sends snapshots. It rises while the node's other work is on time, and
//! falls back to a floor when that begins to wait.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::raft::config::SNAPSHOT_BYTES_PER_SECOND as RATES;

/// The rate is adjusted after each pause of at least this length. A pause that ends later by as
/// much means that the node's threads are busy.
const STEP: Duration = Duration::from_millis(10);

/// The pace of all snapshots of a node together.
#[derive(Debug)]
pub(super) struct Pace {
    /// The bytes per second, and the pause that is owed for what has been sent.
    state: Mutex<(u64, Duration)>,
    is_congested: AtomicBool,
}

impl Default for Pace {
    fn default() -> Self {
        Self { state: Mutex::new((*RATES.start(), Duration::ZERO)), is_congested: false.into() }
    }
}

impl Pace {
    /// Notes that Raft's frames wait for the network.
    pub fn note_congestion(&self) {
        self.is_congested.store(true, Ordering::Relaxed);
    }

    /// Waits until so many more bytes may be sent.
    pub async fn admit(&self, bytes: usize) {
        let (rate, owed) = &mut *self.state.lock().await;
        *owed += Duration::from_nanos(bytes as u64 * 1_000_000_000 / *rate);
        if *owed < STEP {
            return;
        }
        let ends = Instant::now() + std::mem::take(owed);
        tokio::time::sleep_until(ends).await;
        let is_busy = self.is_congested.swap(false, Ordering::Relaxed) || ends.elapsed() > STEP;
        *rate = next_rate(*rate, is_busy);
    }
}

fn next_rate(rate: u64, is_busy: bool) -> u64 {
    if is_busy { rate / 2 } else { rate + rate / 32 }.clamp(*RATES.start(), *RATES.end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_rises_within_a_hundred_steps_and_falls_within_four() {
        let after =
            |steps, rate, is_busy| (0..steps).fold(rate, |rate, _| next_rate(rate, is_busy));
        assert_eq!(after(100, *RATES.start(), false), *RATES.end());
        assert_eq!(after(4, *RATES.end(), true), *RATES.start());
        assert_eq!(after(1, *RATES.start(), true), *RATES.start());
    }
}
