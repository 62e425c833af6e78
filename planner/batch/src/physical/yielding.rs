//! Lets other tasks run, and cancel requests arrive, while a join makes many rows out of few.
//!
//! Other operators wait for storage page by page, which yields often enough.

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

use super::build_keys::Collector;
use super::wide_rows::{Consumer, Measure};

/// The turn of a join's output.
const GIVEN: Turn = Turn { batches: 8, consumer: None };
/// The turn of a join's input.
const TAKEN: Turn = Turn { batches: 8, consumer: Some(Consumer::Join) };
/// The turn of a sort's input.
const SORTED: Turn = Turn { batches: 8, consumer: Some(Consumer::Sort) };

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
    /// What the batches go into, if their width matters ([`super::wide_rows`]).
    consumer: Option<Consumer>,
}

impl DisplayAs for YieldExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("Yield")
    }
}

impl ExecutionPlan for YieldExec {
    fn name(&self) -> &'static str {
        "YieldExec"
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
        let turn = self.turn;
        let measure = turn.consumer.map(|consumer| Measure::new(&context, consumer));
        let keys = (turn.consumer == Some(Consumer::Join))
            .then(|| Collector::new(&context, &self.input.schema()));
        let inner = self.input.execute(partition, context)?;
        Ok(Box::pin(Turns { inner, turn, measure, keys, left: turn.batches }))
    }
}

/// A stream that is pending once when its turn is over.
struct Turns {
    inner: SendableRecordBatchStream,
    turn: Turn,
    measure: Option<Measure>,
    /// `None` after an error, since keys are missing then.
    keys: Option<Collector>,
    /// Batches that are left of the turn.
    left: u32,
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
        let next = std::task::ready!(self.inner.as_mut().poll_next(cx));
        match (&next, self.keys.take()) {
            (Some(Ok(batch)), Some(mut keys)) => self.keys = keys.add(batch).ok().map(|()| keys),
            (None, Some(keys)) => keys.finish(),
            (Some(Err(_)), _) | (_, None) => {}
        }
        Poll::Ready(next.map(|batch| match (batch, &self.measure) {
            (Ok(batch), Some(measure)) => measure.check(&batch).map(|()| batch),
            (batch, _) => batch,
        }))
    }
}

impl RecordBatchStream for Turns {
    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }
}

/// Puts a [`YieldExec`] over and under each join, and under each sort.
#[derive(Debug, Default)]
pub struct Yielding;

impl PhysicalOptimizerRule for Yielding {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let turn = match node.name() {
                "HashJoinExec" => TAKEN,
                "SortExec" => SORTED,
                _ => return Ok(Transformed::no(node)),
            };
            let over =
                |input, turn| -> Arc<dyn ExecutionPlan> { Arc::new(YieldExec { input, turn }) };
            let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
            let inputs = node.children().into_iter().map(|input| over(Arc::clone(input), turn));
            let inputs = inputs.collect();
            let node = node.replace_children(inputs, options)?;
            let is_join = turn.consumer == Some(Consumer::Join);
            Ok(Transformed::yes(if is_join { over(node, GIVEN) } else { node }))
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
