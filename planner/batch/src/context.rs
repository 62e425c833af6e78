//! What the operators of one execution on one node share.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use datafusion::execution::TaskContext;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::prelude::SessionConfig;
use quorate_catalog::kv::KvTxn;

use crate::counters::Counters;
use crate::memory::QueryPool;
use crate::spill::RESOURCES;
use crate::threads::Supervisor;
use crate::wide_rows::BatchRows;

/// The rows of a batch, unless they are wide.
pub const BATCH_ROWS: usize = 8192;

/// DataFusion's settings, which hold nothing of any session.
pub static CONFIG: LazyLock<SessionConfig> = LazyLock::new(|| {
    SessionConfig::new()
        .with_target_partitions(1)
        .with_batch_size(BATCH_ROWS)
        .with_create_default_catalog_and_schema(false)
});

/// The surroundings of one execution.
#[derive(Debug, Clone)]
pub struct Context {
    pub txn: Arc<dyn KvTxn>,
    pub counters: Arc<dyn Counters>,
    pub memory: Arc<QueryPool>,
    pub batch_rows: Arc<BatchRows>,
    /// `None` if the execution runs in the task of its statement.
    pub supervisor: Option<Arc<Supervisor>>,
    /// The partitions of a scan. Several need a supervisor.
    pub partitions: usize,
    /// The place of this node among those that run the stage.
    pub task: usize,
}

impl Context {
    /// DataFusion's context.
    pub fn task_context(&self) -> Arc<TaskContext> {
        let memory_pool = Arc::<QueryPool>::clone(&self.memory);
        Arc::new(TaskContext::new(
            None,
            String::new(),
            CONFIG.clone().with_batch_size(self.batch_rows.current()),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            Arc::new(RuntimeEnv { memory_pool, ..RESOURCES.as_ref().clone() }),
        ))
    }
}
