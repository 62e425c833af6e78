//! A table of the catalog as DataFusion's planner sees it.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Constraint, Constraints, Result as DfResult};
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use quorate_catalog::TableDef;

use crate::exec::RunCell;
use crate::exec::access::Parts;
use crate::exec::ways::Wanted;
use crate::statistics::TableStatistics;

/// A stored table. Its columns are those of the definition, hidden ones last; a query sees hidden
/// ones only where a statement of ours asks for them.
#[derive(Debug, Clone)]
pub struct KvTable {
    /// The definition.
    pub table: Arc<TableDef>,
    /// The cell of the plan instance being built; none before.
    pub cell: Option<Arc<RunCell>>,
    /// The table's statistics.
    pub statistics: Option<Arc<TableStatistics>>,
    /// The computed parts of its indexes, as conditions have them.
    parts: Parts,
    schema: SchemaRef,
    constraints: Constraints,
}

impl KvTable {
    /// A table; `hidden`: with its hidden columns.
    pub fn new(table: Arc<TableDef>, hidden: bool) -> Self {
        let shown = table.columns.iter().filter(|c| hidden || !c.hidden);
        let fields: Vec<_> = shown.map(|c| c.ty.field(&c.name, c.nullable)).collect();
        let key = table.primary().columns.iter().map(|part| table.position(part.column));
        let key: Option<Vec<usize>> =
            key.map(|place| place.filter(|i| *i < fields.len())).collect();
        let constraints =
            Constraints::new_unverified(key.into_iter().map(Constraint::PrimaryKey).collect());
        Self {
            table,
            cell: None,
            statistics: None,
            parts: vec![],
            schema: Arc::new(Schema::new(fields)),
            constraints,
        }
    }

    /// Lets scans use these computed parts of the table's indexes too.
    #[must_use]
    pub fn with_parts(self, parts: Parts) -> Self {
        Self { parts, ..self }
    }

    /// The table with its hidden columns visible.
    #[must_use]
    pub fn showing_hidden(&self) -> Self {
        Self::new(Arc::clone(&self.table), true).with_parts(self.parts.clone())
    }

    /// The stored table that a plan reads from, if it is one.
    pub fn of_source(source: &Arc<dyn TableSource>) -> Option<&Self> {
        let any: &dyn std::any::Any = source.as_ref();
        any.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref()
    }
}

#[async_trait]
impl TableProvider for KvTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn constraints(&self) -> Option<&Constraints> {
        Some(&self.constraints)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> DfResult<Vec<TableProviderFilterPushDown>> {
        let takes = |filter: &&Expr| {
            if filter.is_volatile() {
                TableProviderFilterPushDown::Unsupported
            } else {
                TableProviderFilterPushDown::Exact
            }
        };
        Ok(filters.iter().map(takes).collect())
    }

    async fn scan(
        &self,
        _state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let all = || (0..self.schema.fields().len()).collect();
        let output: Vec<usize> = projection.cloned().unwrap_or_else(all);
        let cell = self.cell.clone().unwrap_or_default();
        let (table, parts) = (Arc::clone(&self.table), self.parts.clone());
        let scan =
            Wanted::new(table, parts, filters, output, cell, self.statistics.clone())?.scan()?;
        Ok(Arc::new(scan.with_limit(limit)))
    }
}
