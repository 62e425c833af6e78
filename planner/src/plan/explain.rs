//! EXPLAIN and EXPLAIN ANALYZE: the physical plan as a tree of text.

use std::fmt::Write;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, StringArray};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayFormatType, ExecutionPlan};
use futures::{StreamExt, stream};
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::correlated::CorrelatedExec;
use quorate_batch::exec::estimates::estimate;
use quorate_batch::exec::steps::{StepsExec, is_short};
use quorate_batch::exec::{outer, yielding};
use quorate_catalog::kv::KvStats;
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::build::OutColumn;
use super::with::Part;
use super::{Body, ExecContext, Execution};
use crate::dml::{DmlKind, DmlPlan};

/// The only column of EXPLAIN.
pub fn columns() -> Vec<OutColumn> {
    vec![OutColumn { name: "QUERY PLAN".into(), ty: PgType::Text, table_oid: 0, column_no: 0 }]
}

struct Node<'a>(&'a dyn ExecutionPlan);

impl std::fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt_as(DisplayFormatType::Default, f)
    }
}

fn line(node: &Arc<dyn ExecutionPlan>, depth: usize) -> String {
    let indent = if depth == 0 { String::new() } else { "  ".repeat(depth) + "->  " };
    let rows = estimate(node.as_ref()).map(|own| format!(" (rows={:.0})", own.rows));
    format!("{indent}{}{}", Node(node.as_ref()), rows.unwrap_or_default())
}

/// The lines of a plan: a node each, children further in.
fn tree(plan: &Arc<dyn ExecutionPlan>, depth: usize, lines: &mut Vec<String>) {
    if [yielding::YIELD, outer::OUTER_SIDE].contains(&plan.name()) {
        return plan.children().into_iter().for_each(|child| tree(child, depth, lines));
    }
    if let Some(steps) = plan.downcast_ref::<StepsExec>() {
        let (first, rest) = (steps.children()[0], steps.nodes());
        for (i, node) in rest.iter().rev().enumerate() {
            lines.push(line(node, depth + i));
        }
        return tree(first, depth + rest.len(), lines);
    }
    lines.push(line(plan, depth));
    let query = plan.downcast_ref::<CorrelatedExec>().map(CorrelatedExec::query);
    for child in plan.children().into_iter().chain(query) {
        tree(child, depth + 1, lines);
    }
}

fn dml_line(plan: &DmlPlan) -> String {
    let word = match plan.kind {
        DmlKind::Insert => "Insert",
        DmlKind::Update => "Update",
        DmlKind::Delete => "Delete",
    };
    format!("{word} on {}", plan.table.name)
}

fn lines(body: &Body) -> SqlResult<Vec<String>> {
    let mut lines = Vec::new();
    match body {
        Body::Query(template) => template.with_plan(|plan| tree(plan, 0, &mut lines))?,
        Body::Dml(dml) => {
            lines.push(dml_line(dml));
            dml.source.with_plan(|plan| tree(plan, 1, &mut lines))?;
        }
        Body::With(with) => {
            for (i, part) in with.parts.iter().enumerate() {
                lines.push(format!("Part {}", i + 1));
                match part {
                    Part::Query(query) | Part::Routed(query, _) => {
                        query.with_plan(|plan| tree(plan, 1, &mut lines))?
                    }
                    Part::Write(dml) => {
                        lines.push(format!("  ->  {}", dml_line(dml)));
                        dml.source.with_plan(|plan| tree(plan, 2, &mut lines))?;
                    }
                }
            }
            lines.extend(self::lines(&with.main)?);
        }
        Body::Explain { inner, .. } => return self::lines(inner),
    }
    Ok(lines)
}

/// Runs EXPLAIN.
pub(super) async fn execute(
    body: &Body,
    analyze: bool,
    verbose: bool,
    context: ExecContext,
) -> SqlResult<SendableRecordBatchStream> {
    let mut lines = lines(body)?;
    if verbose {
        let short = match body {
            Body::Query(template) => template.with_plan(is_short)?,
            Body::Dml(dml) => dml.source.with_plan(is_short)?,
            Body::With(_) | Body::Explain { .. } => false,
        };
        lines.push(format!("Path: {}", if short { "short" } else { "long" }));
    }
    if analyze {
        let txn = Arc::clone(&context.txn);
        let before = txn.stats();
        let rows = match body {
            Body::Query(template) => count(Box::pin(template.execute(context.state())?)).await?,
            Body::With(with) => match with.execute(context).await? {
                Execution::Rows(rows) => count(rows).await?,
                Execution::Command { tag, .. } => written(&tag),
            },
            Body::Dml(plan) => {
                let (tag, _) = crate::dml::run::run(plan, context.dml()).await?;
                written(&tag)
            }
            Body::Explain { .. } => 0,
        };
        lines.push(analysis(rows, &txn.stats().since(&before)));
    }
    let schema: SchemaRef = Arc::new(Schema::new(vec![PgType::Text.field("QUERY PLAN", false)]));
    let batch =
        RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(StringArray::from(lines))])?;
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter([Ok(batch)]))))
}

async fn count(mut stream: SendableRecordBatchStream) -> SqlResult<usize> {
    let mut rows = 0;
    while let Some(batch) = stream.next().await.transpose().or_sql()? {
        rows += batch.num_rows();
    }
    Ok(rows)
}

/// How many rows a tag tells of.
fn written(tag: &str) -> usize {
    tag.rsplit(' ').next().and_then(|n| n.parse().ok()).unwrap_or(0)
}

fn analysis(rows: usize, cost: &KvStats) -> String {
    let mut line = String::new();
    let _ = write!(
        line,
        "Actual: rows={rows}, ranges={}, rpc_rounds={}, consensus_rounds={}, rows_read={}",
        cost.ranges, cost.rpc_rounds, cost.consensus_rounds, cost.rows_read
    );
    line
}
