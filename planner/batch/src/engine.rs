//! DataFusion as the row executor's engine, and the operator that runs one of its plans.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};

use datafusion::arrow::array::RecordBatch;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{
    SendableRecordBatchStream, SessionState, SessionStateBuilder, TaskContext,
};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner as _};
use datafusion::prelude::SessionConfig;
use quorate_bind::tree::Col;
use quorate_rows::ops::{Boxed, Builder, Next, Operator, Reset, Wanted, row};
use quorate_rows::plan::{Plan, Scan};
use quorate_rows::{Engine, Frame, Placement, Pushed, Slot};
use quorate_types::error::SqlResult;
use quorate_types::memory::spill_folder;

use crate::at_once::run_to_end;
use crate::error::OrSql as _;
use crate::feed::Feed;
use crate::lower::Lowered;
use crate::memory::QueryPool;
use crate::physical::{self, BatchRows};
use crate::{lower, program, values};

/// Temporary files of all statements together; beyond it they fail with `53200`.
pub const SPILL_BYTES_MAX: u64 = 1 << 30;

/// The rows of a batch, unless they are wide.
pub const BATCH_ROWS: usize = 8192;

/// The batch engine.
#[derive(Debug, Clone, Copy)]
pub struct DataFusion;

/// DataFusion's set-up, which holds nothing of any session. Plans arrive optimized and typed, so
/// it has no logical rules and no functions.
static STATE: LazyLock<SessionState> = LazyLock::new(|| {
    let mut config = SessionConfig::new()
        .with_target_partitions(1)
        .with_batch_size(BATCH_ROWS)
        .with_create_default_catalog_and_schema(false);
    let options = config.options_mut();
    options.execution.planning_concurrency = 1;
    options.execution.skip_physical_aggregate_schema_check = true;
    options.optimizer.enable_dynamic_filter_pushdown = false;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    let mode = spill_folder().map(|folder| DiskManagerMode::Directories(vec![folder]));
    let disk = DiskManagerBuilder::default()
        .with_mode(mode.unwrap_or_default())
        .with_max_temp_directory_size(SPILL_BYTES_MAX);
    let runtime =
        RuntimeEnvBuilder::new().with_disk_manager_builder(disk).build_arc().unwrap_or_default();
    SessionStateBuilder::new()
        .with_config(config)
        .with_physical_optimizer_rules(physical::rules())
        .with_runtime_env(runtime)
        .build()
});

impl Engine for DataFusion {
    fn runs(&self, plan: &Plan) -> bool {
        lower::runs(plan)
    }

    fn takes(&self, plan: &Plan, placement: Placement) -> bool {
        lower::takes(plan, placement)
    }

    fn start(
        &self,
        plan: &Plan,
        builder: &mut Builder<'_>,
        wanted: Option<Wanted>,
    ) -> SqlResult<Option<Boxed>> {
        let limit = wanted
            .filter(|wanted| wanted.is_exact)
            .and_then(|wanted| usize::try_from(wanted.rows).ok());
        let Some(Lowered { logical, feeds, build_keys }) = lower::lower(plan, builder, limit)?
        else {
            return Ok(None);
        };
        let (memory, batch_rows) = (QueryPool::shared(), Arc::new(BatchRows::default()));
        let config = STATE.config().clone().with_extension(Arc::clone(&batch_rows));
        let config = config.with_extension(Arc::new(build_keys));
        let stream = execute(&logical, &memory, config.clone())?;
        let columns = plan.live.iter().map(|col| Slot::from(*col)).collect();
        Ok(Some(Box::new(Batches {
            logical,
            config,
            feeds,
            stream,
            memory,
            batch_rows,
            columns,
            batch: None,
            at: 0,
        })))
    }

    fn push_down(
        &self,
        scan: &Scan,
        columns: &[(usize, Col)],
        frame: &Frame,
    ) -> SqlResult<Option<Box<dyn Pushed>>> {
        let conditions = lower::conditions(scan, frame)?;
        let (reader, rest) = program::Reader::new(&scan.table, &conditions, columns)?;
        Ok(Some(Box::new(program::Rows { reader, is_exact: rest.is_empty() })))
    }
}

fn execute(
    logical: &LogicalPlan,
    memory: &Arc<QueryPool>,
    config: SessionConfig,
) -> SqlResult<SendableRecordBatchStream> {
    let plan =
        run_to_end(DefaultPhysicalPlanner::default().create_physical_plan(logical, &*STATE))?
            .or_sql()?;
    let runtime = Arc::new(RuntimeEnv {
        memory_pool: Arc::<QueryPool>::clone(memory),
        ..STATE.runtime_env().as_ref().clone()
    });
    let context = TaskContext::new(
        None,
        String::new(),
        config,
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        runtime,
    );
    plan.execute(0, Arc::new(context)).or_sql()
}

/// One execution of a plan, row by row.
struct Batches {
    logical: LogicalPlan,
    config: SessionConfig,
    feeds: Vec<Feed>,
    stream: SendableRecordBatchStream,
    memory: Arc<QueryPool>,
    batch_rows: Arc<BatchRows>,
    columns: Vec<Slot>,
    batch: Option<RecordBatch>,
    at: usize,
}

impl Batches {
    fn poll_batch(
        &mut self,
        frame: &mut Frame,
        cx: &mut Context<'_>,
    ) -> Poll<SqlResult<Option<RecordBatch>>> {
        loop {
            for feed in self.feeds.iter_mut().filter(|feed| feed.is_wanted()) {
                ready!(feed.fill(frame, cx))?;
            }
            self.memory.check().or_sql()?;
            let Poll::Ready(next) = self.stream.as_mut().poll_next(cx) else {
                if self.feeds.iter().any(Feed::is_wanted) {
                    continue;
                }
                return Poll::Pending;
            };
            let Some(rows) = self.batch_rows.take_wanted() else {
                self.batch_rows.forbid_restart();
                return Poll::Ready(next.transpose().or_sql());
            };
            self.feeds.iter_mut().for_each(Feed::rewind);
            let config = self.config.clone().with_batch_size(rows);
            self.stream = execute(&self.logical, &self.memory, config)?;
        }
    }
}

impl Operator for Batches {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        loop {
            if let Some(batch) = self.batch.as_ref().filter(|batch| self.at < batch.num_rows()) {
                ready!(frame.tick(cx))?;
                for (array, slot) in batch.columns().iter().zip(&self.columns) {
                    frame[*slot].assign(&values::cell(array, self.at)?);
                }
                self.at += 1;
                return row(true);
            }
            (self.batch, self.at) = (ready!(self.poll_batch(frame, cx))?, 0);
            if self.batch.is_none() {
                return row(false);
            }
        }
    }

    /// The row executor drops the operator instead, since the plan holds the outer values.
    fn reset(&mut self, _: Reset) {}
}
