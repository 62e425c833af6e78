//! Who is alive, without I/O. Each node sends a round to every other, and an answer makes promises.
//!
//! * [`Rounds`]: the short promise between each two nodes, which carries the leases of ranges.
//! * [`Grantor`]: the long promise of the meta range's leader, which carries a node's epoch.
//! * [`inquiry`]: asks the holder of an epoch what it still runs.
//!
//! All times are readings of the monotonic clock.

mod grantor;
pub mod inquiry;
mod rounds;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use grantor::{Grantor, Now};
pub use rounds::{Asking, News, Rounds};

use crate::config::ROUND_INTERVAL;

/// Keeps a node from taking its own stall for the silence of others.
#[derive(Debug)]
struct Stalls {
    looked_at: Duration,
    /// Until then, rounds that have waited for this node may still be unread.
    excused_until: Duration,
}

impl Stalls {
    fn new(now: Duration) -> Self {
        Self { looked_at: now, excused_until: Duration::ZERO }
    }

    /// Records a look. They are at most one [`ROUND_INTERVAL`] apart, unless the node has stalled.
    fn look(&mut self, now: Duration, is_stalled: bool) {
        if is_stalled || now > self.looked_at + 2 * ROUND_INTERVAL {
            self.excused_until = now + 2 * ROUND_INTERVAL;
        }
        self.looked_at = now;
    }

    fn excuse(&self, now: Duration) -> bool {
        now < self.excused_until
    }
}
