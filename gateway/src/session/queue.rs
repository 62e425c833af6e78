//! The queue in which transactions wait for their start while the node is overloaded.
//!
//! A limited number of requests run at a time. While others wait, the limit rises if the node's
//! threads are idle, and falls back to its floor if they are late. So requests that wait for a lock
//! or a distant replica hold nobody up, and those that compete for the CPU do.
//!
//! # Invariants
//! * *The queue causes no deadlock.* A request within a transaction never waits, and a running
//!   request counts for at most two periods.
//! * Waiters start in the order of their arrival, those with a [`Pass`] first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use tokio::sync::oneshot;

/// The time after which running requests age, and the settings are read again.
const PERIOD: Duration = Duration::from_secs(1);
/// How often the limit is adjusted while requests wait. A timer that is late by as much means that
/// the threads are busy.
const TICK: Duration = Duration::from_millis(4);

/// A pass is good for this many requests at once.
const PASS_REQUESTS: u32 = 20;
/// A pass gains one request in this time.
const PASS_INTERVAL: Duration = Duration::from_secs(5);

/// Lets a few requests of a session go ahead, also in a full queue. That serves an operator, and
/// gives little to a session that is part of the load.
#[derive(Debug, Default)]
pub struct Pass {
    /// When the pass has regained all that was used.
    whole_at: Duration,
}

impl Pass {
    fn take(&mut self, now: Duration) -> bool {
        let whole_at = self.whole_at.max(now) + PASS_INTERVAL;
        let is_good = whole_at <= now + PASS_INTERVAL * PASS_REQUESTS;
        if is_good {
            self.whole_at = whole_at;
        }
        is_good
    }
}

/// The settings of the queue.
#[derive(Debug, Clone, Copy, Default)]
pub struct Limits {
    /// So many requests may always run.
    pub running: usize,
    /// The most requests that wait.
    pub waiting: usize,
}

/// What the queue asks its node.
pub trait Host: Send + Sync {
    /// Monotonic time.
    fn now(&self) -> Duration;
    /// The current settings.
    fn limits(&self) -> Limits;
}

#[derive(Default)]
struct State {
    limits: Limits,
    limit: usize,
    /// The number of the current period; 0 before the first.
    period: u64,
    /// The running requests that began in the previous and in the current period.
    running: [usize; 2],
    waiters: VecDeque<oneshot::Sender<Turn>>,
    /// So many of the first waiters have used a pass.
    ahead: usize,
    is_paced: bool,
}

/// The queue of one node.
pub struct Queue {
    host: Box<dyn Host>,
    state: Mutex<State>,
}

/// A running request.
pub struct Turn {
    queue: Arc<Queue>,
    period: u64,
}

/// The outcome of [`Queue::enter`].
pub enum Entry {
    /// The request runs at once.
    Runs(Turn),
    /// The request waits for its turn. Dropping this gives its place up.
    Waits(oneshot::Receiver<Turn>),
}

impl State {
    fn has_room(&self) -> bool {
        self.running[0] + self.running[1] < self.limit
    }

    fn start(&mut self, queue: &Arc<Queue>) -> Turn {
        self.running[1] += 1;
        Turn { queue: queue.clone(), period: self.period }
    }

    fn end(&mut self, period: u64) {
        if let Some(at) = (period + 1).checked_sub(self.period) {
            self.running[at as usize] -= 1;
        }
    }

    fn advance(&mut self, host: &dyn Host) {
        let period = host.now().as_secs() / PERIOD.as_secs() + 1;
        if period > self.period {
            self.running = [if period == self.period + 1 { self.running[1] } else { 0 }, 0];
            (self.period, self.limits) = (period, host.limits());
            // Nothing has held the limit up in the last period.
            let kept = if self.is_paced { self.limit } else { self.limit - self.limit.div_ceil(4) };
            self.limit = kept.max(self.limits.running);
        }
    }

    /// Starts the waiters for which there is room.
    fn start_waiters(&mut self, queue: &Arc<Queue>) {
        while self.has_room()
            && let Some(waiter) = self.waiters.pop_front()
        {
            self.ahead = self.ahead.saturating_sub(1);
            if let Err(mut unused) = waiter.send(self.start(queue)) {
                self.end(std::mem::take(&mut unused.period));
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        // A turn without a period was never taken.
        if self.period > 0 {
            let mut state = self.queue.state.lock();
            state.end(self.period);
            state.start_waiters(&self.queue);
        }
    }
}

impl Queue {
    /// An empty queue.
    pub fn new(host: impl Host + 'static) -> Arc<Self> {
        Arc::new(Self { host: Box::new(host), state: Mutex::default() })
    }

    /// The number of waiting requests.
    pub fn waiting(&self) -> usize {
        self.state.lock().waiters.len()
    }

    /// Admits a request, or queues it if it `may_wait`. Only one that waits is asked for its pass.
    ///
    /// # Errors
    /// `53000` if the queue is full.
    pub fn enter<'a>(
        self: &Arc<Self>,
        may_wait: bool,
        pass: impl FnOnce() -> Option<&'a mut Pass>,
    ) -> Result<Entry, SqlError> {
        let mut state = self.state.lock();
        state.advance(&*self.host);
        if !may_wait || state.waiters.is_empty() && state.has_room() {
            return Ok(Entry::Runs(state.start(self)));
        }
        let goes_ahead = pass().is_some_and(|pass| pass.take(self.host.now()));
        if !goes_ahead && state.waiters.len() >= state.limits.waiting {
            return Err(SqlError::new(SqlState::INSUFFICIENT_RESOURCES, "the node is overloaded")
                .with_detail("The statement has not begun. The queue of the node is full.")
                .with_hint("Send it again after a pause, or to another node."));
        }
        let (sender, receiver) = oneshot::channel();
        let place = if goes_ahead { state.ahead } else { state.waiters.len() };
        state.waiters.insert(place, sender);
        state.ahead += usize::from(goes_ahead);
        if !std::mem::replace(&mut state.is_paced, true) {
            runtime::spawn(self.clone().pace());
        }
        Ok(Entry::Waits(receiver))
    }

    /// Adjusts the limit until no request waits.
    async fn pace(self: Arc<Self>) {
        loop {
            let before = self.host.now();
            runtime::pause(TICK).await;
            if !self.adjust(self.host.now().saturating_sub(before) > 2 * TICK) {
                return;
            }
        }
    }

    /// One step of the limit. Returns whether requests still wait.
    fn adjust(self: &Arc<Self>, is_busy: bool) -> bool {
        let mut state = self.state.lock();
        state.advance(&*self.host);
        state.limit = match is_busy {
            true => (state.limit - state.limit.div_ceil(8)).max(state.limits.running),
            false => state.limit + state.limit / 16 + 1,
        };
        state.start_waiters(self);
        state.is_paced = !state.waiters.is_empty();
        state.is_paced
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::FutureExt as _;

    use super::*;

    /// A node whose clock shows these milliseconds.
    impl Host for Arc<AtomicU64> {
        fn now(&self) -> Duration {
            Duration::from_millis(self.load(Ordering::SeqCst))
        }

        fn limits(&self) -> Limits {
            Limits { running: 2, waiting: 3 }
        }
    }

    /// A queue with two running and three waiting requests.
    fn full(clock: &Arc<AtomicU64>) -> (Arc<Queue>, Vec<Turn>, Vec<oneshot::Receiver<Turn>>) {
        let queue = Queue::new(clock.clone());
        let mut running = Vec::new();
        let mut waiting = Vec::new();
        for _ in 0..5 {
            match queue.enter(true, || None).unwrap() {
                Entry::Runs(turn) => running.push(turn),
                Entry::Waits(receiver) => waiting.push(receiver),
            }
        }
        assert_eq!((running.len(), queue.waiting()), (2, 3));
        (queue, running, waiting)
    }

    /// The test never yields, so the pacer does not run by itself.
    #[tokio::test]
    async fn a_busy_node_starts_one_waiter_for_each_request_that_ends() {
        let clock = Arc::default();
        let (queue, mut running, mut waiting) = full(&clock);
        let refusal = queue.enter(true, || None).err().map(|error| error.sqlstate);
        assert_eq!(refusal, Some(SqlState::INSUFFICIENT_RESOURCES));
        assert!(matches!(queue.enter(false, || None), Ok(Entry::Runs(_))));
        assert!(queue.adjust(true) && queue.waiting() == 3);
        drop(waiting.remove(0));
        running.pop();
        running.push((&mut waiting[0]).now_or_never().unwrap().unwrap());
        clock.store(1_999, Ordering::SeqCst);
        assert!(queue.adjust(true));
        // Requests that never end stop counting.
        clock.store(2_000, Ordering::SeqCst);
        assert!(!queue.adjust(true) && (&mut waiting[1]).now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_pass_goes_ahead_of_a_full_queue_until_it_is_used_up() {
        let (queue, mut running, mut waiting) = full(&Arc::default());
        let mut pass = Pass::default();
        for _ in 0..PASS_REQUESTS {
            let Ok(Entry::Waits(turn)) = queue.enter(true, || Some(&mut pass)) else {
                panic!("the request waits");
            };
            running.pop();
            running.push(turn.now_or_never().unwrap().unwrap());
        }
        assert!((&mut waiting[0]).now_or_never().is_none());
        assert!(queue.enter(true, || Some(&mut pass)).is_err());
        assert!(pass.take(PASS_INTERVAL) && !pass.take(PASS_INTERVAL));
    }

    #[tokio::test]
    async fn an_idle_node_holds_nobody_up() {
        let (_queue, _running, waiting) = full(&Arc::default());
        assert!(futures::future::join_all(waiting).await.iter().all(Result::is_ok));
    }
}
