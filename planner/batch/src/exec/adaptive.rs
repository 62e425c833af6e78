//! Joins whose one side may have few rows: that is unknown until they are read.
//!
//! [`AdaptiveJoinExec`] reads that side first. If it ends soon, the other side's rows are looked up
//! by their keys; else both sides are hashed, starting with the rows already read.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quorate_types::error::SqlError;

use super::scan::plain_properties;
use crate::error::OrDf as _;
use crate::statistics::Estimate;

fn properties(schema: SchemaRef) -> Arc<PlanProperties> {
    Arc::new(plain_properties(&schema))
}

/// Rows on their way to the join that takes them.
#[derive(Default)]
struct Handover(Mutex<Option<SendableRecordBatchStream>>);

impl fmt::Debug for Handover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handover")
    }
}

/// The side that was read first, as both joins have it.
#[derive(Debug, Clone)]
pub struct ReadSideExec {
    /// What statistics expect of the side.
    pub estimate: Option<Estimate>,
    rows: Arc<Handover>,
    properties: Arc<PlanProperties>,
}

impl ReadSideExec {
    /// A placeholder for a side with this schema.
    pub fn new(schema: SchemaRef, estimate: Option<Estimate>) -> Self {
        Self { estimate, rows: Arc::default(), properties: properties(schema) }
    }
}

impl DisplayAs for ReadSideExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("The first input")
    }
}

impl ExecutionPlan for ReadSideExec {
    fn name(&self) -> &'static str {
        "ReadSideExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        _partition: usize,
        _context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let rows = self.rows.0.lock().take();
        rows.ok_or_else(|| SqlError::internal("a side of a join is read twice")).or_df()
    }
}

/// See the [module](self).
#[derive(Debug)]
pub struct AdaptiveJoinExec {
    /// The side that is read first.
    first: Arc<dyn ExecutionPlan>,
    /// The join for few rows, and the one for many, over [`ReadSideExec`]s.
    joins: [Arc<dyn ExecutionPlan>; 2],
    rows: Arc<Handover>,
    /// The most rows that count as few.
    few: usize,
    properties: Arc<PlanProperties>,
}

impl AdaptiveJoinExec {
    /// A join of `first`, for which `side` stands in both joins.
    pub fn new(
        first: Arc<dyn ExecutionPlan>,
        side: &ReadSideExec,
        by_lookup: Arc<dyn ExecutionPlan>,
        by_hash: Arc<dyn ExecutionPlan>,
        few: usize,
    ) -> Self {
        let properties = properties(by_hash.schema());
        Self { first, joins: [by_lookup, by_hash], rows: Arc::clone(&side.rows), few, properties }
    }
}

impl DisplayAs for AdaptiveJoinExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "AdaptiveJoin: lookups up to {} rows of the first input, else hashed", self.few)
    }
}

/// The first rows of a stream, and whether these are all.
async fn beginning(
    input: &mut SendableRecordBatchStream,
    few: usize,
) -> DfResult<(Vec<RecordBatch>, bool)> {
    let (mut read, mut rows) = (Vec::new(), 0);
    while rows <= few {
        let Some(batch) = input.next().await.transpose()? else { return Ok((read, true)) };
        rows += batch.num_rows();
        read.push(batch);
    }
    Ok((read, false))
}

impl ExecutionPlan for AdaptiveJoinExec {
    fn name(&self) -> &'static str {
        "AdaptiveJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        std::iter::once(&self.first).chain(&self.joins).collect()
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let [first, by_lookup, by_hash] = children
            .try_into()
            .map_err(|_| SqlError::internal("an adaptive join has three children"))
            .or_df()?;
        let (rows, few) = (Arc::clone(&self.rows), self.few);
        let properties = Arc::clone(&self.properties);
        Ok(Arc::new(Self { first, joins: [by_lookup, by_hash], rows, few, properties }))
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
        let mut input = self.first.execute(partition, Arc::clone(&context))?;
        let (joins, rows, few) = (self.joins.clone(), Arc::clone(&self.rows), self.few);
        let joined = async move {
            let schema = input.schema();
            let (read, all) = beginning(&mut input, few).await?;
            let read = stream::iter(read.into_iter().map(Ok)).chain(input);
            *rows.0.lock() = Some(Box::pin(RecordBatchStreamAdapter::new(schema, read)));
            joins[usize::from(!all)].execute(partition, context)
        };
        let joined = stream::once(joined).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), joined)))
    }
}
