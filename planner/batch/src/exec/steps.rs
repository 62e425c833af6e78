//! Filters and projections as steps over the batches of their input.
//!
//! DataFusion's own nodes register metrics for each expression whenever they are executed, which
//! costs a short statement more than the rows it reads. [`Steps`] puts a [`StepsExec`] in the place
//! of each chain of them, with the very same expressions: the semantics do not change.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions,
};
use futures::{Stream, StreamExt};

use crate::memory::column;

/// The name of [`StepsExec`].
pub const STEPS: &str = "StepsExec";

/// Nodes of ours that read or hand on rows with no operator or metric of DataFusion's.
const OF_THE_SHORT_PATH: [&str; 11] = [
    STEPS,
    "ScanExec",
    "LookupJoinExec",
    "LockRowsExec",
    "ConcatExec",
    "ParamLimitExec",
    "ValuesExec",
    "ParamValuesExec",
    // In the place of that in EXPLAIN, which keeps its constants.
    "DataSourceExec",
    super::yielding::YIELD,
    super::outer::OUTER_SIDE,
];

/// Whether a plan takes the short path: it is made of such nodes alone.
pub fn is_short(plan: &Arc<dyn ExecutionPlan>) -> bool {
    OF_THE_SHORT_PATH.contains(&plan.name()) && plan.children().into_iter().all(is_short)
}

/// What is done with a batch.
#[derive(Debug)]
enum Step {
    /// Only rows for which it is true, and of them the columns at these places.
    Filter { condition: Arc<dyn PhysicalExpr>, places: Option<Arc<[usize]>> },
    /// Other columns are made of the batch's.
    Project { exprs: Vec<Arc<dyn PhysicalExpr>>, schema: SchemaRef },
}

impl Step {
    /// The step of one of DataFusion's nodes.
    fn of(node: &Arc<dyn ExecutionPlan>) -> Option<Self> {
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            let condition = Arc::clone(filter.predicate());
            let places = filter.projection().clone();
            return filter.fetch().is_none().then_some(Self::Filter { condition, places });
        }
        let projection = node.downcast_ref::<ProjectionExec>()?;
        let exprs = projection.expr().iter().map(|own| Arc::clone(&own.expr)).collect();
        Some(Self::Project { exprs, schema: node.schema() })
    }

    fn take(&self, batch: &RecordBatch) -> DfResult<RecordBatch> {
        let rows = batch.num_rows();
        match self {
            Self::Filter { condition, places } => {
                let kept = condition.evaluate(batch)?.into_array(rows)?;
                let kept = as_boolean_array(&kept)?;
                match places {
                    Some(places) => Ok(filter_record_batch(&batch.project(places)?, kept)?),
                    None => Ok(filter_record_batch(batch, kept)?),
                }
            }
            Self::Project { exprs, schema } => {
                let columns = exprs.iter().map(|expr| column(expr.evaluate(batch)?, rows));
                let columns = columns.collect::<DfResult<_>>()?;
                let options = RecordBatchOptions::new().with_row_count(Some(rows));
                let schema = Arc::clone(schema);
                Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
            }
        }
    }
}

/// Does steps with the batches of its input, one after the other.
#[derive(Debug)]
pub struct StepsExec {
    input: Arc<dyn ExecutionPlan>,
    steps: Arc<[Step]>,
    /// The nodes that this one replaces, the topmost last.
    nodes: Vec<Arc<dyn ExecutionPlan>>,
}

impl StepsExec {
    /// One for these nodes, of which each is the input of the next.
    fn over(input: Arc<dyn ExecutionPlan>, nodes: Vec<Arc<dyn ExecutionPlan>>) -> Option<Self> {
        let steps = nodes.iter().map(Step::of).collect::<Option<Vec<_>>>()?;
        Some(Self { input, steps: steps.into(), nodes })
    }

    /// The nodes that this one replaces, the topmost last.
    pub fn nodes(&self) -> &[Arc<dyn ExecutionPlan>] {
        &self.nodes
    }

    fn last(&self) -> &Arc<dyn ExecutionPlan> {
        self.nodes.last().expect("it stands for one at least")
    }
}

impl DisplayAs for StepsExec {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.last().fmt_as(t, f)
    }
}

impl ExecutionPlan for StepsExec {
    fn name(&self) -> &'static str {
        STEPS
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.last().properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        for node in &self.nodes {
            if node.apply_expressions(f)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let (steps, nodes) = (Arc::clone(&self.steps), self.nodes.clone());
        Ok(Arc::new(Self { input: children.swap_remove(0), steps, nodes }))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.replace_children(
            children,
            ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute),
        )
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let input = self.input.execute(partition, context)?;
        let (steps, schema) = (Arc::clone(&self.steps), self.schema());
        Ok(Box::pin(Batches { input, steps, schema }))
    }
}

/// One execution.
struct Batches {
    input: SendableRecordBatchStream,
    steps: Arc<[Step]>,
    schema: SchemaRef,
}

impl Stream for Batches {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let Some(batch) = ready!(self.input.poll_next_unpin(cx)).transpose()? else {
                return Poll::Ready(None);
            };
            let mut steps = self.steps.iter();
            let done = steps.try_fold(batch, |batch, step| match batch.num_rows() {
                0 => Ok(batch),
                _ => step.take(&batch),
            })?;
            if done.num_rows() > 0 {
                return Poll::Ready(Some(Ok(done)));
            }
        }
    }
}

impl RecordBatchStream for Batches {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}

/// Puts a [`StepsExec`] in the place of each chain of filters and projections. No rule that looks
/// for these comes after it.
#[derive(Debug, Default)]
pub struct Steps;

impl PhysicalOptimizerRule for Steps {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            if Step::of(&node).is_none() {
                return Ok(Transformed::no(node));
            }
            let below = Arc::clone(node.children()[0]);
            let steps = match below.downcast_ref::<StepsExec>() {
                Some(first) => {
                    let nodes = first.nodes.iter().cloned().chain([Arc::clone(&node)]);
                    StepsExec::over(Arc::clone(&first.input), nodes.collect())
                }
                None => StepsExec::over(below, vec![Arc::clone(&node)]),
            };
            Ok(match steps {
                Some(steps) => Transformed::yes(Arc::new(steps)),
                None => Transformed::no(node),
            })
        })
        .data()
    }

    fn name(&self) -> &str {
        "steps"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// A plan with DataFusion's nodes in the place of the steps. Tests compare the results of both.
pub fn unfolded(plan: Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
    let unfold = |node: Arc<dyn ExecutionPlan>| {
        let Some(steps) = node.downcast_ref::<StepsExec>() else {
            return Ok(Transformed::no(node));
        };
        let options = || ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        let over = |below, own: &Arc<dyn ExecutionPlan>| {
            Arc::clone(own).replace_children(vec![below], options())
        };
        steps.nodes.iter().try_fold(Arc::clone(&steps.input), over).map(Transformed::yes)
    };
    plan.transform_up(unfold).data()
}
