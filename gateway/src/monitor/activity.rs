//! What the sessions of this node are doing, as the others see it, and the end that one of them can
//! make to another.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_planner::exec::activity::{ActivityAccess, ActivityRow, CopyProgress, StatementRow};
use tokio::sync::watch;

use crate::pg::cancel::CancelRegistry;

/// What one session does.
#[derive(Debug)]
pub struct Activity {
    row: Mutex<ActivityRow>,
    /// Whether it is to end.
    ended: watch::Sender<bool>,
    /// Whether its statement is to stop.
    cancelled: AtomicBool,
}

impl Default for Activity {
    fn default() -> Self {
        Self { row: Mutex::default(), ended: watch::Sender::new(false), cancelled: false.into() }
    }
}

impl Activity {
    /// It has begun, for a client.
    pub fn start(&self, address: Option<SocketAddr>, user: &str, database: &str, now: i64) {
        let mut row = self.row.lock();
        (row.address, row.begun, row.changed, row.state) = (address, now, now, "idle");
        (row.user, row.database) = (user.to_owned(), database.to_owned());
    }

    /// Whether it is a user's.
    pub fn has_user(&self, user: &str) -> bool {
        self.row.lock().user == user
    }

    /// Its client calls itself so.
    pub fn set_application(&self, application: &str) {
        application.clone_into(&mut self.row.lock().application);
    }

    /// It runs a statement.
    pub fn set_active(&self, text: &Arc<str>, now: i64) {
        let mut row = self.row.lock();
        row.text.clone_from(text);
        row.transaction.get_or_insert(now);
        (row.statement, row.changed, row.state) = (Some(now), now, "active");
    }

    /// It waits for its client; outside of a transaction, or in one.
    pub fn set_idle(&self, state: &'static str, now: i64) {
        let mut row = self.row.lock();
        if state == "idle" {
            row.transaction = None;
        }
        (row.changed, row.state) = (now, state);
    }

    /// It begins a `COPY`, or has ended one.
    pub fn set_copy_progress(&self, copy: Option<CopyProgress>) {
        self.row.lock().copy = copy;
    }

    /// Its `COPY` has come further by so many bytes, rows, and rows left out.
    pub fn add_copy_progress(&self, bytes: usize, rows: usize, excluded: usize) {
        if let Some(copy) = &mut self.row.lock().copy {
            copy.bytes += bytes;
            copy.rows += rows;
            copy.excluded += excluded;
        }
    }

    /// Whether it runs a statement.
    pub fn is_active(&self) -> bool {
        self.row.lock().state == "active"
    }

    /// Records a request to cancel its statement, or forgets one.
    pub fn set_cancelled(&self, cancelled: bool) {
        self.cancelled.store(cancelled, Ordering::Relaxed);
    }

    /// Whether its statement is to stop.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Relaxed)
    }

    /// It is to end.
    pub fn end(&self) {
        self.ended.send_replace(true);
    }

    /// Whether it is to end.
    pub fn is_ended(&self) -> bool {
        *self.ended.borrow()
    }

    /// Waits until it is to end.
    pub async fn ended(&self) {
        let mut ended = self.ended.subscribe();
        // The sender lives as long as this.
        let _ = ended.wait_for(|ended| *ended).await;
    }

    /// As `pg_stat_activity` shows it.
    pub fn row(&self, pid: i32) -> ActivityRow {
        ActivityRow { pid, ..self.row.lock().clone() }
    }
}

impl ActivityAccess for CancelRegistry {
    fn all(&self) -> Vec<ActivityRow> {
        let mut rows: Vec<_> =
            self.activities().iter().map(|(pid, activity)| activity.row(*pid)).collect();
        rows.sort_by_key(|row| row.pid);
        rows
    }

    fn cancel(&self, pid: i32) -> bool {
        self.interrupt(pid, false)
    }

    fn terminate(&self, pid: i32) -> bool {
        self.interrupt(pid, true)
    }

    fn statements(&self) -> Vec<StatementRow> {
        self.statements.rows()
    }

    fn forget_statements(&self) {
        self.statements.clear();
    }
}
