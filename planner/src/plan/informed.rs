//! Gives the tables of a plan their statistics.

use std::sync::Arc;

use datafusion::catalog::default_table_source::provider_as_source;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use quorate_batch::error::OrSql as _;
use quorate_batch::statistics::{Basis, Statistics};
use quorate_batch::table::KvTable;
use quorate_types::error::SqlResult;

/// Attaches table statistics to a plan, and returns the statistics that it then depends on.
pub fn informed(plan: LogicalPlan, known: &Statistics) -> SqlResult<(LogicalPlan, Vec<Basis>)> {
    let (mut scans, mut groups) = (0, false);
    plan.apply_with_subqueries(|node| {
        scans += usize::from(matches!(node, LogicalPlan::TableScan(_)));
        groups |= matches!(node, LogicalPlan::Aggregate(own) if !own.group_expr.is_empty());
        Ok(TreeNodeRecursion::Continue)
    })
    .or_sql()?;
    let mut bases = Vec::new();
    let informed = plan
        .transform_up_with_subqueries(|mut node| {
            if let LogicalPlan::TableScan(scan) = &mut node
                && let Some(table) = KvTable::of_source(&scan.source)
            {
                let has_choice = scans > 1 || groups || table.table.indexes.len() > 1;
                let (statistics, basis) = known.consult(&table.table, has_choice);
                bases.push(basis);
                if statistics.is_some() {
                    let mut table = table.clone();
                    table.statistics = statistics;
                    scan.source = provider_as_source(Arc::new(table));
                    return Ok(Transformed::yes(node));
                }
            }
            Ok(Transformed::no(node))
        })
        .or_sql()?;
    Ok((informed.data, bases))
}
