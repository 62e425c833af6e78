//! Cancel requests: a second connection names the first by its process id and secret.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_proto::NodeId;
use tokio::sync::Notify;

use crate::monitor::activity::Activity;
use crate::monitor::statements::Statements;

/// The bits of a process id that count the sessions of a node. The others have the node's id.
const COUNT_BITS: u32 = 31 - NodeId::PID_BITS;

/// The part of a process id that is the same for all sessions of a node.
fn pid_prefix(node: NodeId) -> i32 {
    (node.in_pids() as i32) << COUNT_BITS
}

/// Whether a process id is one that a node gives out.
pub(super) fn is_pid_of(pid: i32, node: NodeId) -> bool {
    pid >> COUNT_BITS << COUNT_BITS == pid_prefix(node)
}

/// The sessions that can be cancelled.
///
/// # Invariants
/// * A session is in the map exactly while its [`Registration`] lives.
#[derive(Debug, Default)]
pub struct CancelRegistry {
    pid_prefix: i32,
    sessions: Mutex<Sessions>,
    /// The statistics of the sessions' statements.
    pub statements: Statements,
}

/// The handle by which other sessions reach a session.
#[derive(Debug)]
struct Entry {
    secret: i32,
    cancelled: Arc<Notify>,
    activity: Arc<Activity>,
}

impl Entry {
    /// Stops the session's statement, whether that waits or computes.
    fn cancel(&self) {
        self.activity.set_cancelled(true);
        self.cancelled.notify_one();
    }
}

#[derive(Debug, Default)]
struct Sessions {
    by_pid: HashMap<i32, Entry>,
    last_count: i32,
}

/// A session's entry in the registry, removed on drop.
pub struct Registration {
    registry: Arc<CancelRegistry>,
    /// The backend process id that the client receives.
    pub pid: i32,
    /// The secret that a cancel request must present.
    pub secret: i32,
    /// Woken by a cancel request, and when the node stops.
    pub cancelled: Arc<Notify>,
    /// The session's activity, as others see it.
    pub activity: Arc<Activity>,
}

impl CancelRegistry {
    /// The registry of a node, whose process ids differ from those of other nodes.
    pub fn new(node: Option<NodeId>) -> Arc<Self> {
        Arc::new(Self { pid_prefix: node.map_or(0, pid_prefix), ..Self::default() })
    }

    /// Gives a new session its process id and secret.
    pub fn register(self: &Arc<Self>, secret: i32) -> Registration {
        let cancelled = Arc::new(Notify::new());
        let mut sessions = self.sessions.lock();
        let pid = loop {
            sessions.last_count = sessions.last_count % ((1 << COUNT_BITS) - 1) + 1;
            let pid = self.pid_prefix | sessions.last_count;
            if !sessions.by_pid.contains_key(&pid) {
                break pid;
            }
        };
        let activity = Arc::new(Activity::default());
        let entry = Entry { secret, cancelled: cancelled.clone(), activity: activity.clone() };
        sessions.by_pid.insert(pid, entry);
        Registration { registry: self.clone(), pid, secret, cancelled, activity }
    }

    /// Cancels the session's statement if the secret is right, and is silent otherwise, like
    /// Postgres.
    pub fn cancel(&self, pid: i32, secret: i32) {
        let sessions = self.sessions.lock();
        if let Some(entry) = sessions.by_pid.get(&pid)
            && entry.secret == secret
        {
            // If the session cannot be interrupted right now, it notices the request soon after.
            entry.cancel();
        }
    }

    /// Cancels the statements of all sessions at shutdown.
    pub fn cancel_all(&self) {
        self.sessions.lock().by_pid.values().for_each(Entry::cancel);
    }

    /// Cancels a session's statement, or terminates the session if `ends` is set. Returns whether
    /// the session exists.
    pub fn interrupt(&self, pid: i32, ends: bool) -> bool {
        let sessions = self.sessions.lock();
        let Some(entry) = sessions.by_pid.get(&pid) else { return false };
        if ends {
            entry.activity.end();
        }
        // An idle session has nothing to cancel, and its next statement must not be affected.
        if ends || entry.activity.is_active() {
            entry.cancel();
        }
        true
    }

    /// The activity of each session.
    pub fn activities(&self) -> Vec<(i32, Arc<Activity>)> {
        let sessions = self.sessions.lock();
        sessions.by_pid.iter().map(|(pid, entry)| (*pid, entry.activity.clone())).collect()
    }

    /// How many sessions are open.
    pub fn len(&self) -> usize {
        self.sessions.lock().by_pid.len()
    }

    /// Whether no session is open.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.sessions.lock().by_pid.remove(&self.pid);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_right_secret_cancels() {
        let registry = Arc::new(CancelRegistry::default());
        let session = registry.register(7);
        let cancelled = session.cancelled.clone();
        let waiting = cancelled.notified();
        tokio::pin!(waiting);
        waiting.as_mut().enable();
        registry.cancel(session.pid, 8);
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        registry.cancel(session.pid, 7);
        assert!(futures::poll!(waiting.as_mut()).is_ready());
        drop(session);
        assert!(registry.is_empty());
    }
}
