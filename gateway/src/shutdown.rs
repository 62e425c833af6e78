//! The shutdown of a node's sessions. Idle sessions end first, the others after their transaction,
//! or in the middle of it if that takes too long. A client whose commit is in progress receives its
//! outcome. The gateway then gives up its leases (rule N12).

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::task::{Poll, Waker};

use futures::future::join_all;
use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_services::config::ROLL_CALL_RETRY_PAUSE;
use quorate_services::schema::before_epochs;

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
    /// How often a drain has asked the open sessions to end.
    dismissals: AtomicU64,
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
        let dismissals = self.0.dismissals.load(Ordering::SeqCst);
        Stopping { shared: self.0.clone(), dismissals, listed: None }
    }

    /// Whether the shutdown has begun.
    pub fn has_begun(&self) -> bool {
        self.0.has_reached(Stage::Draining)
    }

    /// Advances to a stage. Stages never go back.
    fn reach(&self, stage: Stage) {
        self.0.stage.fetch_max(stage as u8, Ordering::SeqCst);
        self.wake_all();
    }

    /// Has the sessions that are open now end between their transactions.
    pub(crate) fn dismiss_sessions(&self) {
        self.0.dismissals.fetch_add(1, Ordering::SeqCst);
        self.wake_all();
    }

    fn wake_all(&self) {
        let wakers = self.0.wakers.lock().clone();
        wakers.into_values().for_each(Waker::wake);
    }
}

/// A session's view of the shutdown.
#[derive(Debug)]
pub struct Stopping {
    shared: Arc<Shared>,
    /// The dismissals from before the session.
    dismissals: u64,
    /// The session's entry among the wakers.
    listed: Option<(u64, Waker)>,
}

impl Clone for Stopping {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), dismissals: self.dismissals, listed: None }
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
        self.until(|stopping| stopping.has_reached(stage)).await;
    }

    /// Returns when the session must end between its transactions.
    pub async fn dismissed(&mut self) {
        self.until(Self::is_dismissed).await;
    }

    /// Whether the session must end between its transactions.
    pub fn is_dismissed(&self) -> bool {
        self.has_reached(Stage::Draining)
            || self.shared.dismissals.load(Ordering::SeqCst) > self.dismissals
    }

    async fn until(&mut self, holds: impl Fn(&Self) -> bool) {
        poll_fn(|cx| {
            if !self.listed.as_ref().is_some_and(|(_, known)| known.will_wake(cx.waker())) {
                let mut wakers = self.shared.wakers.lock();
                let unused = wakers.last_key_value().map_or(0, |(last, _)| last + 1);
                let id = self.listed.as_ref().map_or(unused, |(id, _)| *id);
                wakers.insert(id, cx.waker().clone());
                self.listed = Some((id, cx.waker().clone()));
            }
            if holds(self) { Poll::Ready(()) } else { Poll::Pending }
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

    /// Gives up the leases and ends the node's epoch, so that no other node waits for this one
    /// (rule N12). Call it when the sessions and the duties have ended. If it fails, the other
    /// nodes fence this one off like any that is silent.
    pub async fn give_up_leases(&self) {
        let epochs = self.kv.epochs();
        let is_alone = self.cluster.connector().nodes().len() == 1;
        let mut is_settled = false;
        let give_up = Box::pin(async {
            self.catalog.give_up_lease().await;
            is_settled = true;
            if epochs.newest().is_none() && !is_alone && self.catalog.is_loaded() {
                before_epochs::fence_self(&self.catalog).await?;
            }
            self.kv.give_up_table_locks().await
        });
        let attempt = async {
            tokio::select! {
                biased;
                done = give_up => done.is_ok(),
                () = self.majority_is_gone() => false,
            }
        };
        if runtime::within(SHUTDOWN_COMMITS_GRACE / 2, attempt).await != Some(true) {
            tracing::info!("the node stops without having given up its leases");
        }
        epochs.retire(is_settled);
    }

    /// Returns when at most half of the nodes answer, as it is while a whole cluster stops.
    async fn majority_is_gone(&self) {
        loop {
            runtime::pause(ROLL_CALL_RETRY_PAUSE).await;
            let nodes = self.cluster.connector().nodes().into_iter();
            let answers = join_all(nodes.map(|node| self.cluster.brief_status_of(node))).await;
            if 2 * answers.iter().flatten().count() <= answers.len() {
                return;
            }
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

    #[test]
    fn a_drain_dismisses_only_the_sessions_that_are_open() {
        let stop = Stop::default();
        let earlier = stop.stopping();
        stop.dismiss_sessions();
        let later = stop.stopping();
        assert!(earlier.clone().is_dismissed() && !later.is_dismissed() && !stop.has_begun());
        stop.reach(Stage::Draining);
        assert!(later.is_dismissed());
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
