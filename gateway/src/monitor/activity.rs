//! The activity of this node's sessions as other sessions see it, and their cancellation and
//! termination.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_planner::catalog::ObjectId;
use quorate_planner::session::activity::{ActivityRow, CopyProgress};

/// The activity of one session.
#[derive(Debug, Default)]
pub struct Activity {
    row: Mutex<ActivityRow>,
    /// Whether the session must terminate.
    ended: AtomicBool,
    /// The task of the session, which waits for that.
    waker: AtomicWaker,
    /// Whether the session's statement must stop.
    cancelled: AtomicBool,
}

impl Activity {
    /// Records the start of the session.
    pub fn start(
        &self,
        address: Option<SocketAddr>,
        (user, role): (&str, Option<ObjectId>),
        database: &str,
        now: i64,
    ) {
        let mut row = self.row.lock();
        row.role = role;
        (row.address, row.begun, row.changed, row.state) = (address, now, now, "idle");
        (row.user, row.database) = (user.to_owned(), database.to_owned());
    }

    /// Records the role of a session that was admitted without one.
    pub fn set_role(&self, role: ObjectId) {
        self.row.lock().role = Some(role);
    }

    /// Records the id by which the owners of locks name the session.
    pub fn set_lock_session(&self, id: u64) {
        self.row.lock().lock_session = id;
    }

    /// Whether the session belongs to the role with this id and name.
    pub fn is_of(&self, role: ObjectId, name: &str) -> bool {
        let row = self.row.lock();
        row.role.map_or(row.user == name, |id| id == role)
    }

    /// Whether the session is connected to this database.
    pub fn has_database(&self, database: &str) -> bool {
        self.row.lock().database == database
    }

    /// Sets the application name.
    pub fn set_application(&self, application: &str) {
        application.clone_into(&mut self.row.lock().application);
    }

    /// Records the start of a statement.
    pub fn set_active(&self, text: &Arc<str>, now: i64) {
        let mut row = self.row.lock();
        row.text.clone_from(text);
        row.transaction.get_or_insert(now);
        (row.statement, row.changed, row.state) = (Some(now), now, "active");
    }

    /// Records that the session waits for its client, inside or outside a transaction.
    pub fn set_idle(&self, state: &'static str, now: i64) {
        let mut row = self.row.lock();
        if state == "idle" {
            row.transaction = None;
        }
        (row.changed, row.state) = (now, state);
    }

    /// Records the start of a `COPY`, or with `None` its end.
    pub fn set_copy_progress(&self, copy: Option<CopyProgress>) {
        self.row.lock().copy = copy;
    }

    /// Adds bytes, rows and excluded rows to the progress of the `COPY`.
    pub fn add_copy_progress(&self, bytes: usize, rows: usize, excluded: usize) {
        if let Some(copy) = &mut self.row.lock().copy {
            copy.bytes += bytes;
            copy.rows += rows;
            copy.excluded += excluded;
        }
    }

    /// Whether the session is running a statement.
    pub fn is_active(&self) -> bool {
        self.row.lock().state == "active"
    }

    /// Sets or clears a request to cancel the session's statement.
    pub fn set_cancelled(&self, cancelled: bool) {
        self.cancelled.store(cancelled, Ordering::Relaxed);
    }

    /// Whether the session's statement must stop.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Relaxed)
    }

    /// Requests the termination of the session.
    pub fn end(&self) {
        self.ended.store(true, Ordering::SeqCst);
        self.waker.wake();
    }

    /// Whether the session must terminate.
    pub fn is_ended(&self) -> bool {
        self.ended.load(Ordering::SeqCst)
    }

    /// Waits until the session must terminate. Only its own task may wait.
    pub async fn ended(&self) {
        std::future::poll_fn(|cx| {
            self.waker.register(cx.waker());
            if self.is_ended() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// The session's row of `pg_stat_activity`.
    pub fn row(&self, pid: i32) -> ActivityRow {
        ActivityRow { pid, ..self.row.lock().clone() }
    }
}
