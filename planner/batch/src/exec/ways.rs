//! The ways to read a table for a query: through one of its indexes, with a filter for what its
//! keys do not answer.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::physical_expr::create_physical_expr;
use quorate_catalog::{IndexId, TableDef};
use quorate_types::error::SqlError;

use super::access::{AccessPath, Parts, Pruning, choices, conjuncts, covers};
use super::fetch::RowReader;
use super::lazy;
use super::run::RunCell;
use super::scan::ScanExec;
use crate::error::OrDf as _;
use crate::statistics::{Estimate, TableStatistics};

/// An index entry and the fetch of its row cost as much as this many rows of a scan.
const FETCH_COST: f64 = 10.0;

/// What a query wants of a table.
#[derive(Debug)]
pub struct Wanted {
    table: Arc<TableDef>,
    parts: Parts,
    /// What must hold, its columns named without the table.
    conjuncts: Vec<Expr>,
    /// The output columns, as places in the table.
    output: Vec<usize>,
    cell: Arc<RunCell>,
    statistics: Option<Arc<TableStatistics>>,
}

impl Wanted {
    /// A request for these columns of the rows that pass the filters.
    pub fn new(
        table: Arc<TableDef>,
        parts: Parts,
        filters: &[Expr],
        output: Vec<usize>,
        cell: Arc<RunCell>,
        statistics: Option<Arc<TableStatistics>>,
    ) -> DfResult<Arc<Self>> {
        let conjuncts = conjuncts(filters).into_iter().map(unqualified).collect::<DfResult<_>>()?;
        Ok(Arc::new(Self { table, parts, conjuncts, output, cell, statistics }))
    }

    /// What statistics expect of the rows, with the columns at these places of the table.
    pub fn estimate(&self, places: impl IntoIterator<Item = usize>) -> Option<Estimate> {
        Some(self.statistics.as_ref()?.estimate(&self.table, &self.conjuncts, places))
    }

    /// The columns that must be read, those of all filters among them.
    fn needed(&self) -> Vec<usize> {
        let filtered = self.conjuncts.iter().flat_map(Expr::column_refs);
        let place = |name: &str| self.table.columns.iter().position(|c| c.name == name);
        let mut needed = self.output.clone();
        needed.extend(filtered.filter_map(|column| place(&column.name)));
        needed.sort_unstable();
        needed.dedup();
        needed
    }

    /// The access paths, best first. Statistics choose among indexes that narrow the rows down.
    /// They never prefer anything to a whole key, nor all rows to an index: the value asked for may
    /// be a rare one.
    fn choices(&self) -> Vec<(AccessPath, Vec<usize>)> {
        let needed = self.needed();
        let mut all = choices(&self.table, &self.parts, &self.conjuncts, &needed);
        let Some(statistics) = &self.statistics else { return all };
        let cost = |(path, answered): &(AccessPath, Vec<usize>)| {
            let conjuncts = answered.iter().map(|i| &self.conjuncts[*i]);
            let rows = statistics.estimate(&self.table, conjuncts, []).rows;
            let index = self.table.index(path.index).filter(|_| path.index != IndexId::PRIMARY);
            let fetches = index.is_some_and(|index| !covers(&self.table, index, &needed));
            if fetches { rows * FETCH_COST } else { rows }
        };
        let narrows = |path: &AccessPath| !path.points && (path.strength() > 0 || path.is_range());
        let narrowing = all.iter().take_while(|(path, _)| narrows(path)).count();
        all[..narrowing].sort_by(|a, b| cost(a).total_cmp(&cost(b)));
        all
    }

    /// The scan that finds the rows best.
    pub fn scan(self: &Arc<Self>) -> DfResult<ScanExec> {
        let best = self.choices().into_iter().next();
        self.through(best.ok_or_else(|| SqlError::internal("a table has a primary key")).or_df()?)
    }

    /// The scans that use as much of the filters as one of these does, itself first.
    pub fn as_good_as(self: &Arc<Self>, path: &AccessPath) -> DfResult<Vec<ScanExec>> {
        let good = |own: &AccessPath| {
            own.strength() >= path.strength() && (own.is_range() || !path.is_range())
        };
        let choices = self.choices().into_iter().filter(|(own, _)| good(own));
        choices.map(|choice| self.through(choice)).collect()
    }

    fn through(self: &Arc<Self>, (path, answered): (AccessPath, Vec<usize>)) -> DfResult<ScanExec> {
        let rest = self.conjuncts.iter().enumerate().filter(|(i, _)| !answered.contains(i));
        let rest: Vec<Expr> = rest.map(|(_, expr)| expr.clone()).collect();
        // Columns that only an answered conjunct names need not be decoded.
        let names: Vec<_> = rest.iter().flat_map(Expr::column_refs).collect();
        let named = |i: usize| names.iter().any(|c| c.name == self.table.columns[i].name);
        let mut needed = self.needed();
        needed.retain(|i| self.output.contains(i) || named(*i));
        let layout = Arc::new(RowReader::new(Arc::clone(&self.table), needed).or_df()?);
        let filter = conjunction(rest).map(|expr| {
            let expr = lazy::conditions(expr, true)?.data;
            let schema = DFSchema::try_from(layout.schema().as_ref().clone())?;
            let (props, context) = (ExecutionProps::new(), PhysicalPlanningContext::default());
            create_physical_expr(&expr, &schema, &props, &context)
        });
        let places = self.output.iter().map(|i| {
            layout.place_of(*i).ok_or_else(|| SqlError::internal("a column is not decoded")).or_df()
        });
        let places = places.collect::<DfResult<Vec<_>>>()?;
        let cell = Arc::clone(&self.cell);
        let scan = ScanExec::try_new(layout, path, filter.transpose()?, places, cell)?;
        let pruning = Pruning::new(&self.table, &self.parts, &self.conjuncts);
        Ok(scan.wanted_by(Arc::clone(self)).pruned_by(pruning))
    }
}

/// The expression with columns of one table named without it.
pub fn unqualified(expr: Expr) -> DfResult<Expr> {
    let bare = expr.transform(|expr| {
        Ok(match expr {
            Expr::Column(column) => {
                Transformed::yes(Expr::Column(Column::new_unqualified(column.name)))
            }
            other => Transformed::no(other),
        })
    });
    bare.data()
}
