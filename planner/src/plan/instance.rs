//! Physical plans that are built once and executed many times.
//!
//! A [`Template`] is an optimized logical plan with placeholders. It makes [`Instance`]s: physical
//! plans whose parameters read the instance's own cell. An execution takes an instance out of the
//! template's pool and puts it back when its stream is dropped; concurrent executions have one
//! each.
//!
//! # Invariants
//!
//! * An instance is either in the pool or in use by one execution, never both.
//! * The cell of an instance in the pool is empty.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use futures::Stream;
use parking_lot::Mutex;
use quorate_batch::error::{OrSql as _, to_datafusion};
use quorate_batch::exec::run::is_stateless;
use quorate_batch::exec::wide_rows::BatchRows;
use quorate_batch::exec::{RunCell, RunState, yielding};
use quorate_batch::functions::once;
use quorate_batch::guard::guarded;
use quorate_batch::memory::QueryPool;
use quorate_types::error::SqlResult;
use quorate_types::watchdog::{Interrupt, watched};

use super::engine::Engine;

/// Instances a template keeps for the next executions.
const POOL_MAX: usize = 16;

/// Executions after which an instance is built anew: its nodes add metrics with each of them.
const USES_MAX: u32 = 256;

/// What plans are made from.
#[derive(Debug)]
pub struct Template {
    engine: Arc<Engine>,
    logical: LogicalPlan,
    schema: SchemaRef,
    /// An execution can begin again without anybody noticing.
    is_pure: bool,
    pool: Mutex<Vec<Instance>>,
    built: AtomicU64,
}

/// A physical plan and the cell its parameters read.
#[derive(Debug)]
pub struct Instance {
    /// The plan.
    pub plan: Arc<dyn ExecutionPlan>,
    cell: Arc<RunCell>,
    account: Arc<QueryPool>,
    context: Arc<TaskContext>,
    batch_rows: Arc<BatchRows>,
    stateless: bool,
    searches: bool,
    uses: u32,
}

impl Instance {
    fn new(engine: &Engine, plan: Arc<dyn ExecutionPlan>, cell: Arc<RunCell>) -> Self {
        let (stateless, searches) = (is_stateless(&plan), yielding::searches(&plan));
        let account = QueryPool::shared();
        let batch_rows = Arc::new(BatchRows::default());
        let config = engine.state().config().clone().with_extension(Arc::clone(&batch_rows));
        let context = engine.task_context(Arc::clone(&account), config);
        Self { plan, cell, account, context, batch_rows, stateless, searches, uses: 0 }
    }
}

impl Template {
    /// A template of an optimized plan; builds its first instance, so that what cannot be executed
    /// is refused now.
    pub fn new(engine: Arc<Engine>, logical: LogicalPlan) -> SqlResult<Arc<Self>> {
        let cell = RunCell::new();
        let plan = engine.physical(&logical, &cell)?;
        let first = Instance::new(&engine, plan, cell);
        Ok(Arc::new(Self {
            schema: first.plan.schema(),
            is_pure: !once::has_volatile(&logical),
            engine,
            logical,
            pool: Mutex::new(vec![first]),
            built: AtomicU64::new(1),
        }))
    }

    /// The columns that come out.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The optimized plan.
    pub fn logical(&self) -> &LogicalPlan {
        &self.logical
    }

    /// How many instances were built so far.
    pub fn built(&self) -> u64 {
        self.built.load(Ordering::Relaxed)
    }

    /// Looks at a physical plan of the template.
    pub fn with_plan<T>(&self, look: impl FnOnce(&Arc<dyn ExecutionPlan>) -> T) -> SqlResult<T> {
        let instance = self.take()?;
        let answer = look(&instance.plan);
        self.give_back(instance);
        Ok(answer)
    }

    /// Changes the physical plan that the next execution takes.
    #[cfg(test)]
    pub fn change_plan(&self, by: impl FnOnce(Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan>) {
        let instance = self.take().unwrap();
        self.pool.lock().push(Instance { plan: by(instance.plan), ..instance });
    }

    fn take(&self) -> SqlResult<Instance> {
        if let Some(instance) = self.pool.lock().pop() {
            return Ok(instance);
        }
        let cell = RunCell::new();
        let plan = self.engine.physical(&self.logical, &cell)?;
        self.built.fetch_add(1, Ordering::Relaxed);
        Ok(Instance::new(&self.engine, plan, cell))
    }

    fn give_back(&self, mut instance: Instance) {
        instance.cell.clear();
        instance.uses += 1;
        if instance.uses >= USES_MAX || instance.account.check().is_err() {
            return;
        }
        if !instance.stateless {
            match reset_plan_states(Arc::clone(&instance.plan)) {
                Ok(plan) => instance.plan = plan,
                Err(_) => return,
            }
        }
        let mut pool = self.pool.lock();
        if pool.len() < POOL_MAX {
            pool.push(instance);
        }
    }

    /// Executes the plan. The instance is given back when the stream is dropped.
    pub fn execute(self: &Arc<Self>, state: RunState) -> SqlResult<PlanStream> {
        let mut loan = Loan { template: Arc::clone(self), instance: Some(self.take()?) };
        let instance = loan.instance.as_mut().expect("just put there");
        let interrupt = state.session.interrupt.clone();
        instance.cell.set(Arc::new(state));
        instance.batch_rows.set_can_restart(self.is_pure);
        let plan = Arc::clone(&instance.plan);
        let stream = watched(interrupt.as_ref(), || plan.execute(0, Arc::clone(&instance.context)));
        let searches = instance.searches;
        let stream = stream.inspect_err(|_| loan.instance = None)?.or_sql()?;
        Ok(PlanStream { stream, plan, searches, interrupt, failed: false, loan })
    }
}

/// An instance in use; dropping it gives the instance back.
#[derive(Debug)]
struct Loan {
    template: Arc<Template>,
    instance: Option<Instance>,
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some(instance) = self.instance.take() {
            self.template.give_back(instance);
        }
    }
}

/// The rows of one execution.
pub struct PlanStream {
    // Dropped before the loan: nothing polls an instance that is back in the pool.
    stream: SendableRecordBatchStream,
    plan: Arc<dyn ExecutionPlan>,
    searches: bool,
    interrupt: Option<Arc<dyn Interrupt>>,
    failed: bool,
    loan: Loan,
}

impl PlanStream {
    /// The plan that is being executed, for its metrics.
    pub fn plan(&self) -> &Arc<dyn ExecutionPlan> {
        &self.plan
    }

    /// Polls the plan, and begins again where a join needs smaller batches.
    fn poll_plan(&mut self, cx: &mut Context<'_>) -> Poll<Option<DfResult<RecordBatch>>> {
        loop {
            let next = ready!(self.stream.as_mut().poll_next(cx));
            let Some(instance) = &mut self.loan.instance else { return Poll::Ready(next) };
            let Some(rows) = instance.batch_rows.take_wanted() else {
                instance.batch_rows.set_can_restart(false);
                return Poll::Ready(next);
            };
            // The next execution takes a new instance, with the usual size.
            instance.uses = USES_MAX;
            let config = instance.context.session_config().clone().with_batch_size(rows);
            let engine = &self.loan.template.engine;
            instance.context = engine.task_context(Arc::clone(&instance.account), config);
            instance.plan = reset_plan_states(Arc::clone(&instance.plan))?;
            self.plan = Arc::clone(&instance.plan);
            self.stream = self.plan.execute(0, Arc::clone(&instance.context))?;
        }
    }
}

impl Stream for PlanStream {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        debug_assert!(
            self.failed || self.loan.instance.is_some(),
            "an instance in use is not in the pool"
        );
        if self.failed {
            return Poll::Ready(None);
        }
        if let Some(instance) = &self.loan.instance {
            instance.account.check()?;
        }
        let (searches, interrupt) = (self.searches, self.interrupt.clone());
        let mut poll = || self.poll_plan(cx);
        let poll = || guarded(|| if searches { yielding::in_place(poll) } else { poll() });
        match watched(interrupt.as_ref(), poll).flatten() {
            Ok(polled) => polled,
            Err(error) => {
                // What it left behind is in no state to be used again.
                self.failed = true;
                self.loan.instance = None;
                Poll::Ready(Some(Err(to_datafusion(error))))
            }
        }
    }
}

impl RecordBatchStream for PlanStream {
    fn schema(&self) -> SchemaRef {
        self.stream.schema()
    }
}
