//! The shutdown of a node's sessions. Idle sessions end first, the others after their transaction,
//! or in the middle of it if that takes too long. A client whose commit is in progress receives its
//! outcome.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;
use quorate_kvclient::runtime;

use crate::Gateway;
use crate::config::{
    SHUTDOWN_CLEANUP_GRACE, SHUTDOWN_COMMITS_GRACE, SHUTDOWN_STATEMENTS_GRACE,
    SHUTDOWN_TRANSACTIONS_GRACE,
};

/// The stage of a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Serving,
    /// A session ends when it is idle without an open transaction. New clients are refused.
    Draining,
    /// A session ends as soon as it is not in the middle of a commit.
    Ending,
    /// The remaining sessions are dropped.
    Abandoned,
}

/// The stage, and the tasks that have waited for one. A task stays listed between its waits, so
/// a session that waits for its client touches no shared lock.
#[derive(Debug, Default)]
struct Shared {
    stage: AtomicU8,
    wakers: Mutex<BTreeMap<u64, Waker>>,
}

impl Shared {
    fn has_reached(&self, stage: Stage) -> bool {
        self.stage.load(Ordering::SeqCst) >= stage as u8
    }
}

/// Signals the shutdown to all sessions of a node.
#[derive(Debug, Default)]
pub struct Stop(Arc<Shared>);

impl Stop {
    /// Subscribes a session to the shutdown.
    pub fn stopping(&self) -> Stopping {
        Stopping { shared: self.0.clone(), listed: None }
    }

    /// Whether the shutdown has begun.
    pub fn has_begun(&self) -> bool {
        self.0.has_reached(Stage::Draining)
    }

    /// Advances to a stage. Stages never go back.
    fn reach(&self, stage: Stage) {
        self.0.stage.fetch_max(stage as u8, Ordering::SeqCst);
        let wakers = self.0.wakers.lock().clone();
        wakers.into_values().for_each(Waker::wake);
    }
}

/// A session's view of the shutdown.
#[derive(Debug)]
pub struct Stopping {
    shared: Arc<Shared>,
    /// The session's entry among the wakers.
    listed: Option<(u64, Waker)>,
}

impl Clone for Stopping {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), listed: None }
    }
}

impl Drop for Stopping {
    fn drop(&mut self) {
        if let Some((id, _)) = &self.listed {
            self.shared.wakers.lock().remove(id);
        }
    }
}

impl Stopping {
    /// Returns when this stage is reached.
    pub async fn reached(&mut self, stage: Stage) {
        poll_fn(|cx| {
            if !self.listed.as_ref().is_some_and(|(_, known)| known.will_wake(cx.waker())) {
                let mut wakers = self.shared.wakers.lock();
                let unused = wakers.last_key_value().map_or(0, |(last, _)| last + 1);
                let id = self.listed.as_ref().map_or(unused, |(id, _)| *id);
                wakers.insert(id, cx.waker().clone());
                self.listed = Some((id, cx.waker().clone()));
            }
            if self.has_reached(stage) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Whether this stage is reached.
    pub fn has_reached(&self, stage: Stage) -> bool {
        self.shared.has_reached(stage)
    }
}

impl Gateway {
    /// Ends all sessions in bounded time and finishes their clean-up, so that other nodes need not
    /// wait for it: verdicts are written, locks resolved and released. `sessions` is
    /// [`crate::pg::serve`].
    pub async fn end_sessions(&self, sessions: impl Future<Output = ()>) {
        let mut sessions = std::pin::pin!(sessions);
        self.stop.reach(Stage::Draining);
        let mut ended = runtime::within(SHUTDOWN_TRANSACTIONS_GRACE, &mut sessions).await;
        if ended.is_none() {
            self.stop.reach(Stage::Ending);
            ended = runtime::within(SHUTDOWN_STATEMENTS_GRACE, &mut sessions).await;
        }
        if ended.is_none() {
            runtime::within(SHUTDOWN_COMMITS_GRACE, self.kv().committed()).await;
            ended = runtime::within(SHUTDOWN_STATEMENTS_GRACE, &mut sessions).await;
        }
        if ended.is_none() {
            self.stop.reach(Stage::Abandoned);
            ended = runtime::within(SHUTDOWN_STATEMENTS_GRACE, &mut sessions).await;
        }
        let settled = runtime::within(SHUTDOWN_CLEANUP_GRACE, self.kv().settled()).await;
        if ended.is_none() || settled.is_none() {
            tracing::warn!("some transactions are left for others to finish");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stages_only_go_up() {
        let stop = Stop::default();
        let session = stop.stopping();
        assert!(!stop.has_begun() && !session.has_reached(Stage::Draining));
        stop.reach(Stage::Ending);
        stop.reach(Stage::Draining);
        assert!(stop.has_begun() && session.has_reached(Stage::Ending));
        assert!(!session.has_reached(Stage::Abandoned));
    }

    #[tokio::test]
    async fn a_session_is_woken_for_each_stage_and_leaves_no_waker() {
        let stop = Stop::default();
        let mut session = stop.stopping();
        let waiting = tokio::spawn(async move { session.reached(Stage::Ending).await });
        for stage in [Stage::Draining, Stage::Ending] {
            tokio::task::yield_now().await;
            assert_eq!((waiting.is_finished(), stop.0.wakers.lock().len()), (false, 1));
            stop.reach(stage);
        }
        waiting.await.expect("it ends");
        assert!(stop.0.wakers.lock().is_empty());
    }
}
