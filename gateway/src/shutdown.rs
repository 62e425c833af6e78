//! The shutdown of a node's sessions. Idle sessions end first, the others after their transaction,
//! or in the middle of it if that takes too long. A client whose commit is in progress receives its
//! outcome.

use std::future::Future;

use quorate_kvclient::runtime;
use tokio::sync::watch;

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

/// Signals the shutdown to all sessions of a node.
#[derive(Debug)]
pub struct Stop(watch::Sender<Stage>);

impl Default for Stop {
    fn default() -> Self {
        Self(watch::channel(Stage::Serving).0)
    }
}

impl Stop {
    /// Subscribes a session to the shutdown.
    pub fn stopping(&self) -> Stopping {
        Stopping(self.0.subscribe())
    }

    /// Whether the shutdown has begun.
    pub fn has_begun(&self) -> bool {
        *self.0.borrow() >= Stage::Draining
    }

    /// Advances to a stage. Stages never go back.
    fn reach(&self, stage: Stage) {
        self.0.send_if_modified(|now| {
            let before = std::mem::replace(now, stage.max(*now));
            before != *now
        });
    }
}

/// A session's view of the shutdown.
#[derive(Debug, Clone)]
pub struct Stopping(watch::Receiver<Stage>);

impl Stopping {
    /// Returns when this stage is reached.
    pub async fn reached(&mut self, stage: Stage) {
        if self.0.wait_for(|now| *now >= stage).await.is_err() {
            // The sender is gone, so the stage is never reached.
            std::future::pending::<()>().await;
        }
    }

    /// Whether this stage is reached.
    pub fn has_reached(&self, stage: Stage) -> bool {
        *self.0.borrow() >= stage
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
}
