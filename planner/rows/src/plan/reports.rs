//! Plans a costly join once more, as a report.
//!
//! The batch engine reads a cached table on all cores, many times faster than the unit of cost
//! says, while look-ups gain nothing. So the second plan prices look-ups higher. It is used only if
//! the engine can run its large joins, and the column cache can hold what it scans.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_bind::tree::{Expr, Kind, Op, Rel};

use super::cost::Want;
use super::physical::Planner;
use super::{Node, Plan};
use crate::Engine;

/// The cost from which on a join is a report.
const REPORT_COST_MIN: f64 = 200_000.0;
/// How much more a look-up costs in a report.
pub(super) const LOOKUP_WEIGHT: f64 = 32.0;
/// The rows from which on a scan runs on all cores.
pub(super) const LONG_SCAN_ROWS: f64 = 50_000.0;
/// The cached bytes that a key or a value is taken to have.
const CACHED_VALUE_BYTES: f64 = 8.0;

static COLUMN_CACHE_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Tells the planner how many bytes of columns this node can cache.
pub fn expect_column_cache(bytes: usize) {
    COLUMN_CACHE_BYTES.store(bytes, Ordering::Relaxed);
}

impl Plan {
    /// Whether the plan costs as much as a long scan.
    pub(super) fn is_long(&self) -> bool {
        self.cost.once + self.cost.total >= LONG_SCAN_ROWS
    }
}

/// Whether an expression is a subquery whose result differs between rows.
fn is_correlated(expr: &Expr) -> bool {
    let Kind::Subquery(query) = &expr.kind else { return false };
    !expr.args.is_empty() || !query.outer_columns().is_empty()
}

/// The bytes of columns that a plan's long scans need; `None` if the engine cannot run one of
/// them, or one of the large hash joins.
#[recursive::recursive]
fn cached_bytes(plan: &Plan, engine: &dyn Engine) -> Option<f64> {
    let inputs = match (&plan.node, plan.inputs.as_slice()) {
        (Node::Scan(scan), _) if scan.reads_rows() && plan.is_long() => {
            let bytes = (scan.table.columns.len() + 1) as f64 * CACHED_VALUE_BYTES;
            // The row executor sends such a filter to the data once it has the subquery's result.
            let is_constant = |one: &Expr| !one.contains(&is_correlated);
            let travels =
                scan.filter.iter().any(Expr::has_subquery) && scan.filter.iter().all(is_constant);
            return (engine.runs(plan) || travels).then_some(plan.cost.total * bytes);
        }
        (Node::Op(Op::Join(..)), [_, Plan { node: Node::Hashed { .. }, inputs, .. }])
            if inputs[0].rows >= LONG_SCAN_ROWS && !engine.runs(plan) =>
        {
            return None;
        }
        (Node::Lookup(_), inputs) => &inputs[..1],
        (_, inputs) => inputs,
    };
    inputs.iter().map(|input| cached_bytes(input, engine)).sum()
}

/// The cost of a plan if none of its limits stops it early.
#[recursive::recursive]
fn worst_cost(plan: &Plan) -> f64 {
    plan.inputs.iter().map(worst_cost).fold(plan.cost.once + plan.cost.total, f64::max)
}

impl Planner<'_> {
    /// Whether a plan is costly, or is long already and becomes costly if its limit is not reached.
    fn is_costly(&self, rel: &Rel, plan: &Plan, want: &Want) -> bool {
        let price = self.price(plan, want);
        price >= REPORT_COST_MIN
            || price >= LONG_SCAN_ROWS
                && rel.contains(&|op| matches!(op, Op::Limit { .. }))
                && worst_cost(plan) >= REPORT_COST_MIN
    }

    /// The plan of a relation whose conditions have been pushed down.
    pub(super) fn plan_or_report(&mut self, rel: Rel, want: &Want) -> Plan {
        let engine = self.planning.engine.filter(|_| {
            self.planning.placement != crate::Placement::Rows
                && self.estimator.loops <= 1.0
                && rel.contains(&|op| matches!(op, Op::Join(..)))
        });
        let Some(engine) = engine else { return self.plan(rel, want) };
        let effort = self.effort;
        let plan = self.plan(rel.clone(), want);
        if !plan.is_known || !self.is_costly(&rel, &plan, want) || !self.is_pure(&plan) {
            return plan;
        }
        self.effort = effort;
        self.estimator.is_report = true;
        let report = self.plan(rel, want);
        self.estimator.is_report = false;
        let capacity = COLUMN_CACHE_BYTES.load(Ordering::Relaxed) as f64;
        match cached_bytes(&report, &**engine) {
            Some(bytes) if bytes <= capacity => report,
            _ => plan,
        }
    }
}
