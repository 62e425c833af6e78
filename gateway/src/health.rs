//! Whether a node should get new clients, and how long its load balancers take to notice that it
//! should not.
//!
//! A balancer is any address that has asked for the node's health lately. A node that nobody asks
//! has none, and waits for none.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::runtime;

use crate::Gateway;
use crate::config::{BALANCER_CHECK_INTERVAL, BALANCER_WAIT_MAX};

/// The failed checks after which HAProxy and Kubernetes stop sending clients, by default.
const CHECKS_TO_FAIL: u32 = 3;
/// How long a balancer is remembered after its last check.
const REMEMBERED: Duration = BALANCER_WAIT_MAX.saturating_mul(CHECKS_TO_FAIL);
/// The most balancers that are remembered.
const BALANCERS_MAX: usize = 64;

/// The checks from one address.
#[derive(Debug)]
struct Checks {
    last: Duration,
    /// The last two pauses between them. One long pause does not make a rhythm.
    gaps: [Duration; 2],
}

impl Checks {
    /// How long the balancer takes to give up a node that is unhealthy since this time. Until it
    /// has checked again, only one check is awaited.
    fn delay(&self, since: Duration) -> Duration {
        let interval = self.gaps[0].min(self.gaps[1]).max(BALANCER_CHECK_INTERVAL);
        let checks = if self.last >= since { CHECKS_TO_FAIL } else { 1 };
        (interval * checks + interval / 2).min(BALANCER_WAIT_MAX)
    }
}

#[derive(Debug, Default)]
struct State {
    balancers: BTreeMap<IpAddr, Checks>,
    /// Since when the node is drained or stops.
    withdrawn_at: Option<Duration>,
    is_stopping: bool,
    /// The node is drained, and its sessions were asked to end.
    is_vacated: bool,
}

impl State {
    fn note_check(&mut self, from: IpAddr, now: Duration) {
        self.balancers.retain(|_, checks| now < checks.last + REMEMBERED);
        if let Some(checks) = self.balancers.get_mut(&from) {
            checks.gaps = [now.saturating_sub(checks.last), checks.gaps[0]];
            checks.last = now;
        } else if self.balancers.len() < BALANCERS_MAX {
            self.balancers.insert(from, Checks { last: now, gaps: Default::default() });
        }
    }

    /// How much longer a balancer may send clients to the withdrawn node.
    fn wait_left(&self, now: Duration) -> Duration {
        let Some(since) = self.withdrawn_at else { return Duration::ZERO };
        let recent = self.balancers.values().filter(|checks| since < checks.last + REMEMBERED);
        let delay = recent.map(|checks| checks.delay(since)).max().unwrap_or_default();
        (since + delay).saturating_sub(now)
    }
}

/// What the health of a node depends on, apart from its catalog and its clock.
#[derive(Default)]
pub(crate) struct Health {
    state: Mutex<State>,
    is_disk_hung: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
}

impl Gateway {
    /// Makes the node's health depend on its disk. Only the first call has an effect.
    pub fn watch_disk(&self, is_hung: impl Fn() -> bool + Send + Sync + 'static) {
        self.health.is_disk_hung.get_or_init(|| Box::new(is_hung));
    }

    /// Answers a check of the node's health: why it should get no clients, if there is a reason.
    pub(crate) fn check_health(&self, from: IpAddr) -> Option<&'static str> {
        let mut state = self.health.state.lock();
        state.note_check(from, self.kv.clock().monotonic());
        if state.is_stopping || self.stop.has_begun() {
            return Some("the node is shutting down");
        }
        let drained = state.withdrawn_at.map(|_| "the node is drained");
        drop(state);
        drained.or_else(|| self.why_unable())
    }

    /// Why the node cannot run statements.
    fn why_unable(&self) -> Option<&'static str> {
        if self.health.is_disk_hung.get().is_some_and(|is_hung| is_hung()) {
            Some("the disk does not answer")
        } else if self.check_clock().is_err() {
            Some("the clock is off from most other nodes'")
        } else if self.catalog.check_open().is_err() {
            Some("the catalog is being upgraded")
        } else {
            (!self.catalog.is_fresh()).then_some("the catalog cannot be reached")
        }
    }

    /// Whether a client that wants to write should try another host. That is not so while a
    /// balancer may still send clients here, because those have no other host.
    pub(crate) fn is_standby(&self) -> bool {
        let is_vacated = self.health.state.lock().is_vacated;
        is_vacated || self.why_unable().is_some()
    }

    /// Turns unhealthy, and serves on until the balancers have noticed.
    async fn withdraw(&self) {
        let clock = self.kv.clock();
        self.health.state.lock().withdrawn_at.get_or_insert(clock.monotonic());
        loop {
            let left = self.health.state.lock().wait_left(clock.monotonic());
            if left.is_zero() {
                return;
            }
            runtime::pause(left).await;
        }
    }

    /// Turns unhealthy for good, and returns when no balancer sends clients any more.
    pub async fn announce_stop(&self) {
        self.health.state.lock().is_stopping = true;
        self.withdraw().await;
    }

    /// Turns unhealthy, waits for the balancers, and has the sessions end between transactions.
    /// Clients can still connect afterwards, so that an operator can revert this.
    pub async fn drain(&self) {
        self.withdraw().await;
        self.health.state.lock().is_vacated = true;
        self.stop.dismiss_sessions();
    }

    /// Reverts [`Self::drain`].
    pub fn undrain(&self) {
        let mut state = self.health.state.lock();
        state.is_vacated = false;
        if !state.is_stopping {
            state.withdrawn_at = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds for which a node waits that withdraws at second 100, after checks at these.
    fn wait(checks: &[u64]) -> u64 {
        let since = Duration::from_secs(100);
        let mut state = State { withdrawn_at: Some(since), ..State::default() };
        for at in checks {
            state.note_check(IpAddr::from([127, 0, 0, 1]), Duration::from_secs(*at));
        }
        state.wait_left(since).as_secs()
    }

    #[test]
    fn a_node_waits_for_as_long_as_its_balancer_needs() {
        assert_eq!(wait(&[]), 0, "there is none");
        assert_eq!(wait(&[10, 12, 14]), 0, "it has left");
        assert_eq!(wait(&[95, 97, 99]), 3, "it may check again");
        assert_eq!(wait(&[70, 99]), 3, "two checks are no rhythm");
        assert_eq!(wait(&[95, 97, 99, 101]), 7, "it needs three failures");
        assert_eq!(wait(&[90, 94, 98, 102]), 14);
        assert_eq!(wait(&[60, 90, 120]), BALANCER_WAIT_MAX.as_secs());
    }
}
