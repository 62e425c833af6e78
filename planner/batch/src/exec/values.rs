//! Rows handed to a plan at execution: `RETURNING` is a plan over the rows a statement wrote, and
//! the tables of `information_schema` and `pg_catalog` are rows made from the catalog.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use futures::stream;

use super::run::RunCell;
use crate::error::OrDf as _;

/// Where the rows come from.
#[derive(Debug, Clone)]
pub enum Rows {
    /// From the execution: [`super::RunState::input`].
    Input(Option<Arc<RunCell>>),
    /// Constant rows.
    Fixed(RecordBatch),
    /// From a part of the statement that ran before: [`super::SessionValues::handed`].
    Part(usize, Option<Arc<RunCell>>),
    /// The settings of the session: `pg_settings`.
    Settings(Option<Arc<RunCell>>),
    /// The cursors of the session.
    Cursors(Option<Arc<RunCell>>),
    /// The sessions of the node.
    Activity(Option<Arc<RunCell>>),
    /// The progress of the node's `COPY` statements.
    Copies(Option<Arc<RunCell>>),
    /// The node's statement statistics.
    Statements(Option<Arc<RunCell>>),
}

/// A table of such rows.
#[derive(Debug, Clone)]
pub struct ValuesTable {
    /// The table's columns.
    pub schema: SchemaRef,
    /// The table's rows.
    pub rows: Rows,
}

/// Rows in the types of a schema: a column of NULLs alone has none of its own.
fn typed(batch: &RecordBatch, schema: &SchemaRef) -> DfResult<RecordBatch> {
    let columns = batch.columns().iter().zip(schema.fields());
    let columns = columns.map(|(column, field)| cast(column, field.data_type()));
    Ok(RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_, _>>()?)?)
}

#[async_trait]
impl TableProvider for ValuesTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        _state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let all = || (0..self.schema.fields().len()).collect();
        let projection: Vec<usize> = projection.cloned().unwrap_or_else(all);
        Ok(Arc::new(ValuesExec::try_new(self.clone(), projection)?))
    }
}

/// Puts the rows out, in one batch each.
#[derive(Debug)]
pub struct ValuesExec {
    table: ValuesTable,
    projection: Vec<usize>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl ValuesExec {
    fn try_new(table: ValuesTable, projection: Vec<usize>) -> DfResult<Self> {
        let schema: SchemaRef = Arc::new(table.schema.project(&projection)?);
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Ok(Self { table, projection, schema, properties })
    }
}

impl DisplayAs for ValuesExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        match &self.table.rows {
            Rows::Input(_) => f.write_str("Written rows"),
            Rows::Part(place, _) => write!(f, "Rows of part {}", place + 1),
            Rows::Fixed(batch) => write!(f, "Catalog: rows={}", batch.num_rows()),
            Rows::Settings(_) => f.write_str("Settings"),
            Rows::Cursors(_) => f.write_str("Cursors"),
            Rows::Activity(_) => f.write_str("Sessions"),
            Rows::Copies(_) => f.write_str("Copies"),
            Rows::Statements(_) => f.write_str("Statements"),
        }
    }
}

impl ExecutionPlan for ValuesExec {
    fn name(&self) -> &'static str {
        "ValuesExec"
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
        let batches = match &self.table.rows {
            Rows::Fixed(batch) => vec![batch.clone()],
            Rows::Input(Some(cell)) => cell.get().or_df()?.input.clone(),
            Rows::Settings(Some(cell)) => {
                vec![
                    super::settings::rows(&cell.get().or_df()?.session, &self.table.schema)
                        .or_df()?,
                ]
            }
            Rows::Cursors(Some(cell)) => {
                vec![
                    super::settings::cursors(&cell.get().or_df()?.session, &self.table.schema)
                        .or_df()?,
                ]
            }
            Rows::Activity(Some(cell)) => {
                vec![
                    super::activity::rows(&cell.get().or_df()?.session, &self.table.schema)
                        .or_df()?,
                ]
            }
            Rows::Copies(Some(cell)) => {
                vec![
                    super::activity::copies(&cell.get().or_df()?.session, &self.table.schema)
                        .or_df()?,
                ]
            }
            Rows::Statements(Some(cell)) => {
                vec![
                    super::activity::statements(&cell.get().or_df()?.session, &self.table.schema)
                        .or_df()?,
                ]
            }
            Rows::Part(place, Some(cell)) => {
                let schema = &self.table.schema;
                let batches =
                    cell.get().or_df()?.session.handed.get(*place).cloned().unwrap_or_default();
                batches.iter().map(|batch| typed(batch, schema)).collect::<DfResult<_>>()?
            }
            Rows::Input(None) | Rows::Settings(None) | Rows::Cursors(None) => Vec::new(),
            Rows::Activity(None)
            | Rows::Copies(None)
            | Rows::Statements(None)
            | Rows::Part(_, None) => Vec::new(),
        };
        let projected: Vec<DfResult<RecordBatch>> = batches
            .into_iter()
            .map(|batch| batch.project(&self.projection).map_err(Into::into))
            .collect();
        let batches = stream::iter(projected);
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches)))
    }
}
