//! Schema changes that no client has asked for. Like PostgreSQL's autovacuum, they end when a
//! statement needs their table lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_kvclient::statement_info::{GIVES_WAY, StatementInfo};
use quorate_kvclient::table_locks::TableLocks;
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::TableMode;
use quorate_planner::types::watchdog::Interrupt;
use quorate_proto::pb;

use super::step_locks::Locker;
use crate::jobs;

/// The time between two searches for waiting statements.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a statement waits.
#[derive(Debug, Default)]
struct Awaited(AtomicBool);

impl Interrupt for Awaited {
    fn check(&self, _: bool) -> SqlResult<()> {
        match self.0.load(Ordering::Relaxed) {
            true => Err(SqlError::new(SqlState::QUERY_CANCELED, "a statement needs the table")),
            false => Ok(()),
        }
    }
}

/// The locker of such work.
pub(super) struct GivingWay {
    pub locker: Locker,
    awaited: Arc<Awaited>,
}

impl GivingWay {
    /// `purpose` stands for the statement in lists of locks.
    pub fn new(kv: &Arc<KvClient>, purpose: &str) -> Self {
        let awaited = Arc::<Awaited>::default();
        let locks = TableLocks::interruptible(kv, Some(awaited.clone()));
        let application = GIVES_WAY.into();
        let info = StatementInfo { application, statement: purpose.into(), ..Default::default() };
        Self { locker: Locker { locks, info, advisory: None }, awaited }
    }

    /// Whether a change has ended with an error because it gave way.
    pub fn is_cause_of(&self, error: &SqlError) -> bool {
        self.awaited.check(true).is_err() || error.sqlstate == SqlState::DEADLOCK_DETECTED
    }

    /// Runs a change. It fails with `57014` if a client's schema change waits for it.
    pub async fn run<T>(&self, kv: &Arc<KvClient>, change: impl Future<Output = T>) -> T {
        let session = self.locker.locks.session();
        let is_blocked = |wait: &pb::RowLock| {
            TableMode::of_number(wait.table_mode).is_some_and(|mode| !mode.is_weak())
                && wait.owner.as_ref().is_some_and(|owner| owner.application != GIVES_WAY)
                && wait.blockers.iter().any(|blocker| blocker.session == session)
        };
        let search = async {
            loop {
                runtime::pause(SEARCH_INTERVAL).await;
                if kv.list_waits().await.iter().any(is_blocked) {
                    self.awaited.0.store(true, Ordering::Relaxed);
                }
            }
        };
        tokio::select! {
            biased;
            ended = jobs::obeying(self.awaited.clone(), change) => ended,
            never = search => never,
        }
    }
}
