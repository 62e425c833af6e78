//! Statements that compute for long without waiting: other tasks get their turn meanwhile, and a
//! cancel request is noticed.
//!
//! Storage is waited for page by page, which yields often enough for most plans. What makes many
//! rows out of few (joins, series, recursion) can go on for hours between two pages, so it gives up
//! its turn every few batches ([`YieldExec`]). A nested loop may even need long for one batch, and
//! look at millions of pairs before it has one: it is polled where no other task waits for the
//! thread ([`in_place`]), and gives up its turn with each batch it takes. There tokio's own budget
//! does not count, so DataFusion's `CooperativeExec`, which relies on it, would never yield.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions,
};
use futures::Stream;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::correlated::CorrelatedExec;
use super::wide_rows::Measure;

/// Batches in one turn.
const BATCHES_PER_TURN: u32 = 8;

/// Rows that a nested loop takes in one turn: it puts each beside all of its other side, and a page
/// of storage may have a hundred thousand.
pub const ROWS_SEARCHED_PER_TURN: usize = 1024;

/// The turn of a node's output.
const GIVEN: Turn = Turn { batches: BATCHES_PER_TURN, rows: usize::MAX, is_joined: false };
/// The turn of a searching node's input.
const SEARCHED: Turn = Turn { batches: 1, rows: ROWS_SEARCHED_PER_TURN, is_joined: true };
/// The turn of a hash join's input.
const HASHED: Turn = Turn { batches: u32::MAX, rows: usize::MAX, is_joined: true };

/// The name of [`YieldExec`].
pub const YIELD: &str = "YieldExec";

/// Nodes that can make any number of rows out of a few.
const MULTIPLIES: [&str; 8] = [
    "CorrelatedExec",
    "CrossJoinExec",
    "HashJoinExec",
    "NestedLoopJoinExec",
    "RecursiveQueryExec",
    "SeriesExec",
    "SortMergeJoinExec",
    "UnnestExec",
];

/// Nodes that may look at any number of rows before they have one to give.
const SEARCHES: [&str; 2] = ["CrossJoinExec", "NestedLoopJoinExec"];

/// The rows of its input, with a pause for others every few batches.
#[derive(Debug)]
pub struct YieldExec {
    input: Arc<dyn ExecutionPlan>,
    turn: Turn,
}

/// The limits of one turn.
#[derive(Debug, Clone, Copy)]
struct Turn {
    batches: u32,
    /// Larger batches are cut.
    rows: usize,
    /// The batches go into a join ([`super::wide_rows`]).
    is_joined: bool,
}

impl DisplayAs for YieldExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("Yield")
    }
}

impl ExecutionPlan for YieldExec {
    fn name(&self) -> &'static str {
        YIELD
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0), turn: self.turn }))
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0), turn: self.turn }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let mut turn = self.turn;
        let measure = turn.is_joined.then(|| Measure::new(&context));
        // A cross join makes batches of the size that it takes.
        if let Some(measure) = measure.as_ref().filter(|_| turn.rows < usize::MAX) {
            turn.rows = turn.rows.min(measure.rows);
        }
        let inner = self.input.execute(partition, context)?;
        Ok(Box::pin(Turns { inner, turn, measure, left: turn.batches, rest: None }))
    }
}

/// A stream that is pending once when its turn is over.
struct Turns {
    inner: SendableRecordBatchStream,
    turn: Turn,
    measure: Option<Measure>,
    /// Batches that are left of the turn.
    left: u32,
    /// Rows of the last batch that were not returned yet.
    rest: Option<RecordBatch>,
}

impl Turns {
    /// The first part of a batch; what is over is kept.
    fn part(&mut self, batch: RecordBatch) -> RecordBatch {
        let (rows, most) = (batch.num_rows(), self.turn.rows);
        if rows <= most {
            return batch;
        }
        self.rest = Some(batch.slice(most, rows - most));
        batch.slice(0, most)
    }
}

impl Stream for Turns {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.left == 0 {
            self.left = self.turn.batches;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.left -= 1;
        let next = match self.rest.take() {
            Some(rest) => Poll::Ready(Some(Ok(rest))),
            None => self.inner.as_mut().poll_next(cx).map(|next| {
                next.map(|batch| match (batch, &self.measure) {
                    (Ok(batch), Some(measure)) => measure.check(&batch).map(|()| batch),
                    (batch, _) => batch,
                })
            }),
        };
        next.map(|next| next.map(|batch| batch.map(|batch| self.part(batch))))
    }
}

impl RecordBatchStream for Turns {
    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }
}

/// Puts a [`YieldExec`] over what can make any number of rows, and under joins.
#[derive(Debug, Default)]
pub struct Yielding;

impl PhysicalOptimizerRule for Yielding {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            if !MULTIPLIES.contains(&node.name()) {
                return Ok(Transformed::no(node));
            }
            let over =
                |input, turn| -> Arc<dyn ExecutionPlan> { Arc::new(YieldExec { input, turn }) };
            let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
            let taken = match node.name() {
                "HashJoinExec" => HASHED,
                name if SEARCHES.contains(&name) => SEARCHED,
                _ => return Ok(Transformed::yes(over(node, GIVEN))),
            };
            let inputs = node.children().into_iter().map(|input| over(Arc::clone(input), taken));
            let inputs = inputs.collect();
            let node = node.replace_children(inputs, options)?;
            Ok(Transformed::yes(over(node, GIVEN)))
        })
        .data()
    }

    fn name(&self) -> &str {
        "yielding"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether one poll of the plan may take long.
pub fn searches(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let query = plan.downcast_ref::<CorrelatedExec>().map(CorrelatedExec::query);
    SEARCHES.contains(&plan.name()) || plan.children().into_iter().chain(query).any(searches)
}

/// Does what may take long without waiting. Where the runtime has several threads, the tasks that
/// wait for this one move to another.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            tokio::task::block_in_place(work)
        }
        _ => work(),
    }
}
