//! An operator of DataFusion whose partitions come from a closure.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties as _};
use futures::future::try_join_all;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

/// A physical plan of DataFusion.
pub type Physical = Arc<dyn ExecutionPlan>;
/// The rows of a partition.
pub type Batches = BoxStream<'static, DfResult<RecordBatch>>;

type Open = dyn Fn(usize, Arc<TaskContext>) -> Batches + Send + Sync;

struct Partition {
    schema: SchemaRef,
    number: usize,
    open: Arc<Open>,
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {}", self.number)
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = (self.open)(self.number, context);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

/// An operator with so many partitions, of whose rows DataFusion assumes nothing.
pub fn from_fn(
    schema: SchemaRef,
    partitions: usize,
    open: impl Fn(usize, Arc<TaskContext>) -> Batches + Send + Sync + 'static,
) -> DfResult<Physical> {
    let open: Arc<Open> = Arc::new(open);
    let partition = |number| -> Arc<dyn PartitionStream> {
        Arc::new(Partition { schema: Arc::clone(&schema), number, open: Arc::clone(&open) })
    };
    let all = (0..partitions).map(partition).collect();
    Ok(Arc::new(StreamingTableExec::try_new(schema, all, None, [], false, None)?))
}

pub fn partitions_of(plan: &Physical) -> usize {
    plan.output_partitioning().partition_count()
}

/// A partition that starts when it is first polled. Some operators start tasks at once otherwise.
pub fn lazily(plan: &Physical, partition: usize, context: Arc<TaskContext>) -> Batches {
    let plan = Arc::clone(plan);
    stream::once(async move { plan.execute(partition, context) }).try_flatten().boxed()
}

/// An operator that passes each partition of its input through a function.
pub fn mapped(
    input: Physical,
    map: impl Fn(Batches) -> Batches + Send + Sync + 'static,
) -> DfResult<Physical> {
    from_fn(input.schema(), partitions_of(&input), move |partition, context| {
        map(lazily(&input, partition, context))
    })
}

/// One partition with all rows of the input, which begins when each of the input's has begun.
pub fn started_together(input: Physical) -> DfResult<Physical> {
    from_fn(input.schema(), 1, move |_, context| {
        let started = |partition| {
            let mut batches = lazily(&input, partition, Arc::clone(&context)).fuse();
            async move {
                let first = batches.try_next().await?;
                DfResult::<_>::Ok(stream::iter(first).map(Ok).chain(batches))
            }
        };
        let all = try_join_all((0..partitions_of(&input)).map(started));
        stream::once(all).map_ok(stream::select_all).try_flatten().boxed()
    })
}

/// A plan with at most so many partitions, each of which reads some of the input's in turn.
pub fn concatenated(input: Physical, most: usize) -> DfResult<Physical> {
    from_fn(input.schema(), most.min(partitions_of(&input)), move |first, context| {
        let open = |partition| lazily(&input, partition, Arc::clone(&context));
        let partitions = (first..partitions_of(&input)).step_by(most);
        stream::iter(Vec::from_iter(partitions.map(open))).flatten().boxed()
    })
}
