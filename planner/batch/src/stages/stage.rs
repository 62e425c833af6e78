//! The operator of a stage. It travels as steps, from which each task makes its own operators.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion_distributed::{
    BroadcastExec, DistributedTaskContext, NetworkBroadcastExec, NetworkCoalesceExec,
    NetworkShuffleExec,
};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_rows::actual::StageCounts;
use quorate_types::error::{SqlError, SqlResult};
use serde::{Deserialize, Serialize};

use super::failure;
use super::host::{Host, alive};
use super::report::Tally;
use crate::context::Context;
use crate::counters::{Counters as _, Figure};
use crate::error::{OrDf as _, OrSql as _, to_datafusion};
use crate::physical::Builder;
use crate::physical::expr::Compiler;
use crate::physical::streams::{self, Physical, partitions_of};
use crate::steps::{Exchange, Step, Work};
use crate::values::{self, schema_of};

/// A stage as it is sent.
#[derive(Debug, Serialize, Deserialize)]
struct Fragment {
    /// The stage's feeds are the stages below it.
    root: Step,
    /// The numbers of those stages.
    sources: Vec<usize>,
    partitions: usize,
}

/// Cuts steps at their exchanges. Returns the last stage, and the others by their numbers.
pub fn cut(root: Step, partitions: usize) -> SqlResult<(Physical, Vec<StageCounts>)> {
    let mut cutter = Cutter { partitions, stages: Vec::new() };
    Ok((cutter.stage(root, 1)?, cutter.stages))
}

struct Cutter {
    partitions: usize,
    stages: Vec<StageCounts>,
}

impl Cutter {
    fn stage(&mut self, mut root: Step, partitions: usize) -> SqlResult<Physical> {
        let mut inputs = Vec::new();
        self.detach(&mut root, &mut inputs)?;
        let (sources, inputs) = inputs.into_iter().unzip();
        Ok(StageExec::shared(Arc::new(Fragment { root, sources, partitions }), inputs))
    }

    /// Replaces the exchanges of a stage by feeds.
    #[recursive::recursive]
    fn detach(&mut self, step: &mut Step, inputs: &mut Vec<(usize, Physical)>) -> SqlResult<()> {
        let Work::Exchange(exchange, tasks) = &step.work else {
            return step.inputs.iter_mut().try_for_each(|input| self.detach(input, inputs));
        };
        let source = step.inputs.swap_remove(0);
        let (output, network): (_, Physical) = match exchange {
            Exchange::Gather => {
                let network = NetworkCoalesceExec::try_new(self.stage(source, 1)?, *tasks, 1);
                ("gather", Arc::new(network.or_sql()?))
            }
            Exchange::Broadcast => {
                let head = Arc::new(BroadcastExec::new(self.stage(source, 1)?, 1));
                ("broadcast", Arc::new(NetworkBroadcastExec::try_new(head, *tasks).or_sql()?))
            }
            Exchange::Shuffle(keys) => {
                let by =
                    Partitioning::Hash(Compiler(&step.columns).columns(keys)?, self.partitions);
                let head = RepartitionExec::try_new(self.stage(source, self.partitions)?, by);
                let network = NetworkShuffleExec::try_new(Arc::new(head.or_sql()?), *tasks);
                ("shuffle", Arc::new(network.or_sql()?))
            }
        };
        inputs.push((self.stages.len(), network));
        self.stages.push(StageCounts { output, tasks: *tasks, rows: 0, bytes: 0 });
        step.work = Work::Feed(inputs.len() - 1);
        Ok(())
    }
}

#[derive(Debug)]
struct StageExec {
    fragment: Arc<Fragment>,
    inputs: Vec<Physical>,
    properties: Arc<PlanProperties>,
    /// The operators of this task, once it runs.
    operators: OnceLock<SqlResult<Weak<Physical>>>,
    tally: Arc<Tally>,
}

/// The rows of another stage, which are counted with the bytes that they took on the network.
fn counted(input: &Physical, stage: usize, tally: &Arc<Tally>) -> SqlResult<Physical> {
    let state = Arc::new((Arc::clone(input), Arc::clone(tally), AtomicU64::new(0)));
    let count = move |batches: streams::Batches| {
        let rows_tally = Arc::clone(&state.1);
        let state = Arc::clone(&state);
        let count_bytes = stream::poll_fn(move |_| {
            let (input, tally, counted) = &*state;
            let is_bytes = |name: &str| name == "bytes_transferred";
            let metrics = input.metrics().unwrap_or_default();
            let values = metrics.iter().map(|metric| metric.value());
            let bytes = values.filter(|value| is_bytes(value.name())).map(|value| value.as_usize());
            let bytes = bytes.sum::<usize>() as u64;
            let before = counted.fetch_max(bytes, Ordering::Relaxed);
            tally.add(Figure::BytesSent, stage, bytes.saturating_sub(before));
            std::task::Poll::Ready(None)
        });
        let count_rows = move |rows| rows_tally.add(Figure::RowsSent, stage, rows as u64);
        batches.inspect_ok(move |batch| count_rows(batch.num_rows())).chain(count_bytes).boxed()
    };
    streams::mapped(Arc::clone(input), count).or_sql()
}

impl StageExec {
    fn shared(fragment: Arc<Fragment>, inputs: Vec<Physical>) -> Physical {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema_of(&fragment.root.columns)),
            Partitioning::UnknownPartitioning(fragment.partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Arc::new(Self {
            fragment,
            inputs,
            properties,
            operators: OnceLock::new(),
            tally: Arc::default(),
        })
    }

    fn build(&self, host: &Host, task: &Arc<TaskContext>) -> SqlResult<Physical> {
        let tally = host.gateway_tally.as_ref().unwrap_or(&self.tally);
        let context = Arc::new(Context {
            counters: Arc::<Tally>::clone(tally),
            task: DistributedTaskContext::from_ctx(task).task_index,
            ..host.context.clone()
        });
        let Fragment { root, sources, partitions } = &*self.fragment;
        let feeds =
            self.inputs.iter().zip(sources).map(|(input, stage)| counted(input, *stage, tally));
        let mut feeds = feeds.collect::<SqlResult<Vec<_>>>()?;
        if host.gateway_tally.is_some() && matches!(root.work, Work::Feed(_)) {
            // A query can run again only before its first row, so all tasks must have read by then.
            feeds = vec![streams::started_together(feeds.swap_remove(0)).or_sql()?];
        }
        Builder::new(&context, &feeds).output(root, *partitions)
    }

    fn open(&self, partition: usize, task: Arc<TaskContext>) -> SqlResult<streams::Batches> {
        let host = task.session_config().get_extension::<Weak<Host>>();
        let host = host.ok_or_else(|| SqlError::internal("a stage without its query"))?;
        let host = alive(&host)?;
        let operators = self.operators.get_or_init(|| Ok(host.keep(self.build(&host, &task)?)));
        let plan = alive(&operators.clone()?)?;
        Ok(match partition < partitions_of(&plan) {
            true => host.until_end(streams::lazily(&plan, partition, task)),
            false => stream::empty().boxed(),
        })
    }
}

impl DisplayAs for StageExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for StageExec {
    fn name(&self) -> &'static str {
        "StageExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Physical> {
        self.inputs.iter().collect()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Physical>) -> DfResult<Physical> {
        Ok(Self::shared(Arc::clone(&self.fragment), children))
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let failed = |error| stream::iter([Err(to_datafusion(error))]).boxed();
        let batches = self.open(partition, task).unwrap_or_else(failed);
        let schema = self.schema();
        let batches = batches.map(move |batch| values::renamed(&schema, &batch?).or_df());
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.map_err(failure::sent))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.tally.metrics())
    }
}

/// Encodes a stage as JSON. Only nodes of one release read it, so its form is free to change.
#[derive(Debug)]
pub struct Codec;

impl PhysicalExtensionCodec for Codec {
    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Physical],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<Physical> {
        let unreadable = |error| SqlError::internal(format!("a stage cannot be read: {error}"));
        let fragment = serde_json::from_slice(bytes).map_err(unreadable).or_df()?;
        Ok(StageExec::shared(Arc::new(fragment), inputs.to_vec()))
    }

    fn try_encode(
        &self,
        node: Physical,
        bytes: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<()> {
        let stage = node.downcast_ref::<StageExec>();
        let stage =
            stage.ok_or_else(|| SqlError::internal("an operator outside a stage")).or_df()?;
        let unwritable = |error| SqlError::internal(format!("a stage cannot be sent: {error}"));
        serde_json::to_writer(bytes, &*stage.fragment).map_err(unwritable).or_df()
    }
}
