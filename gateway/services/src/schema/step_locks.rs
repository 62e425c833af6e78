//! The table locks of online index changes. Each step disturbs the transactions that use the table
//! (rule D1), so it takes a strong lock; but only for a moment, and without keeping others waiting
//! behind a long transaction.

use std::sync::Arc;

use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::table_locks::{TableLock, TableLocks};
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::catalog::store::impact::LockSet;
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::indexes::IndexOp;
use quorate_planner::error::SqlError;
use quorate_proto::pb;

use crate::config::STEP_LOCK_MAX;

/// Whether a statement is made of such steps, if it is a transaction of its own.
pub fn is_online(op: &DdlOp) -> bool {
    matches!(
        op,
        DdlOp::Index(IndexOp::Create(_))
            | DdlOp::Index(IndexOp::Rebuild { .. })
            | DdlOp::Index(IndexOp::Drop { .. })
    )
}

/// The advisory locks of a session.
pub trait AdvisoryLocks: std::fmt::Debug + Send + Sync {
    /// The checks with which a commit validates that the session holds them (rule W7).
    ///
    /// # Errors
    /// `57P01` if one is lost.
    fn checks(&self) -> Result<Vec<pb::ReadCheck>, SqlError>;
}

/// The session for which a schema change waits.
#[derive(Debug, Clone)]
pub struct Locker {
    /// The session's table locks.
    pub locks: Arc<TableLocks>,
    /// The statement, with its `lock_timeout`.
    pub info: StatementInfo,
    /// The session's advisory locks.
    pub advisory: Option<Arc<dyn AdvisoryLocks>>,
}

/// Releases the locks since a mark when it is dropped.
pub(super) struct StepLock {
    locks: Arc<TableLocks>,
    mark: usize,
}

impl Drop for StepLock {
    fn drop(&mut self) {
        self.locks.back_to(self.mark);
    }
}

impl StepLock {
    /// Keeps the locks while the step is announced, unless a silent gateway delays that.
    pub async fn during<T>(self, announcement: impl Future<Output = T>) -> T {
        let mut announcement = Box::pin(announcement);
        if let Some(done) = runtime::within(STEP_LOCK_MAX, &mut announcement).await {
            return done;
        }
        drop(self);
        announcement.await
    }
}

impl Locker {
    /// The locker of work that has no session.
    pub(super) fn in_background(kv: &Arc<KvClient>) -> Self {
        Self {
            locks: TableLocks::in_background(kv),
            info: StatementInfo::default(),
            advisory: None,
        }
    }

    /// A guard without locks so far.
    pub(super) fn guard(&self) -> StepLock {
        StepLock { locks: self.locks.clone(), mark: self.locks.mark() }
    }

    /// Takes a lock until the guard is dropped.
    pub(super) async fn lock(&self, lock: TableLock) -> Result<StepLock, SqlError> {
        let guard = self.guard();
        self.locks.lock(&[lock], &self.info).await.map(|()| guard)
    }

    /// Takes the locks for one step.
    pub(super) async fn lock_step(&self, wanted: LockSet) -> Result<StepLock, SqlError> {
        let guard = self.guard();
        Box::pin(self.locks.lock_politely(&wanted.to_vec(), &self.info)).await.map(|()| guard)
    }
}
