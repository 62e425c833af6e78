//! The reasons for which a session stops its statement: a cancel request, `statement_timeout`,
//! `pg_terminate_backend` and the shutdown of the node. The session wakes a statement that waits. A
//! statement that computes polls here, through the planner's watchdog.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::KvClient;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::watchdog::Interrupt;

use crate::config::WORKER_HELD_MAX;
use crate::monitor::activity::Activity;
use crate::shutdown::{Stage, Stopping};

/// The longest time between two offers of a worker. Each offer costs the statement 2 ms.
const RELEASE_INTERVAL_MAX: Duration = Duration::from_millis(400);

/// The interrupts of one session.
pub struct Interrupts {
    kv: Arc<KvClient>,
    stopping: Stopping,
    activity: Arc<Activity>,
    times: Mutex<Times>,
}

/// Monotonic times of the running statement.
#[derive(Default)]
struct Times {
    /// The time at which the statement times out.
    deadline: Option<Duration>,
    /// Since when the statement has held its thread without waiting.
    computes_since: Duration,
    /// When it next offers the thread's worker to another thread.
    releases_at: Duration,
}

impl Times {
    /// Whether the statement must offer its worker now. On a busy machine no thread may start in
    /// time to take it, so the offer is repeated at growing intervals.
    fn must_release(&mut self, now: Duration, is_first: bool) -> bool {
        if is_first {
            self.computes_since = now;
        } else if now < self.releases_at {
            return false;
        }
        let held = now.saturating_sub(self.computes_since);
        self.releases_at = now + held.clamp(WORKER_HELD_MAX, RELEASE_INTERVAL_MAX);
        !is_first
    }
}

impl fmt::Debug for Interrupts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interrupts")
    }
}

impl Interrupts {
    /// Creates the interrupts of the session with this activity.
    pub fn new(kv: Arc<KvClient>, stopping: Stopping, activity: Arc<Activity>) -> Arc<Self> {
        Arc::new(Self { kv, stopping, activity, times: Mutex::default() })
    }

    /// Sets the statement's deadline to `limit` from now; `None` removes it.
    pub fn set_timeout(&self, limit: Option<Duration>) {
        self.times.lock().deadline = limit.map(|limit| self.kv.clock().monotonic() + limit);
    }

    /// The time that the running statement has left.
    pub fn time_left(&self) -> Option<Duration> {
        self.times.lock().deadline.map(|at| at.saturating_sub(self.kv.clock().monotonic()))
    }

    /// The error for a statement whose session was woken.
    pub fn why_cancelled(&self) -> SqlError {
        if self.stopping.has_reached(Stage::Ending) {
            return node_stops();
        }
        if self.activity.is_ended() {
            return ended_by_another();
        }
        SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")
    }
}

impl Interrupt for Interrupts {
    fn check(&self, is_first: bool) -> Result<(), SqlError> {
        if self.activity.is_cancelled() {
            return Err(self.why_cancelled());
        }
        let (now, mut times) = (self.kv.clock().monotonic(), self.times.lock());
        if times.deadline.is_some_and(|at| at <= now) {
            return Err(timed_out());
        }
        if times.must_release(now, is_first) {
            drop(times);
            runtime::release_worker();
        }
        Ok(())
    }
}

/// The error of `statement_timeout`.
pub fn timed_out() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to statement timeout")
}

/// The error of a session that another session has terminated.
pub fn ended_by_another() -> SqlError {
    let message = "terminating connection due to administrator command";
    SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
}

/// The error of a session whose node is shutting down.
pub fn node_stops() -> SqlError {
    let message = "terminating connection because the node is shutting down";
    SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_computing_statement_offers_its_worker_again_and_again() {
        let mut times = Times::default();
        assert!(!times.must_release(Duration::ZERO, true));
        let offers = (1..=1_600).filter(|ms| times.must_release(Duration::from_millis(*ms), false));
        assert_eq!(Vec::from_iter(offers), [50, 100, 200, 400, 800, 1_200, 1_600]);
    }
}
