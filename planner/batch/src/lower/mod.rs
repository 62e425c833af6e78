//! From a subtree of a plan to DataFusion's logical plan.
//!
//! The subtree is already optimized and typed, and is lowered for one execution: parameters and
//! outer columns become constants. Columns are named by their numbers. An input that DataFusion
//! cannot run becomes a [`Feed`].

mod aggregate;
pub mod expr;
mod join;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::Column;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{self as df, LogicalPlan, LogicalPlanBuilder};
use datafusion::physical_plan::streaming::PartitionStream;
use quorate_bind::tree::{Col, Cols, Expr, Op, SetOperator, SortKey};
use quorate_catalog::kv::Span;
use quorate_rows::actual::Meter;
use quorate_rows::ops::Builder;
use quorate_rows::ops::keys::{KeySet, ScanKeys};
use quorate_rows::plan::{Node, Plan, Planned, Scan};
use quorate_rows::{Frame, Placement};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use self::expr::{Lowering, column, is_detached, name_of, with_constants};
use crate::error::OrSql as _;
use crate::feed::Feed;
use crate::metering::counting;
use crate::physical::{BuildKeys, SharedFilter};
use crate::program::Reader;
use crate::scan::TableScan;

/// Whether DataFusion can run the top operator of a plan.
pub fn runs(plan: &Plan) -> bool {
    let is_runnable = match &plan.node {
        Node::Scan(scan) => scan.reads_rows() && !scan.reverse && scan.table.key.is_none(),
        Node::Op(Op::Filter(_) | Op::Compute(_) | Op::Sort(_)) => true,
        Node::Op(Op::SetOperation(SetOperator::Append, ..)) => plan.inputs.len() > 1,
        // DataFusion keeps the order of rows in neither a join nor a grouping that spills.
        Node::Op(Op::Distinct(keys)) => !plan.inputs[0].is_sorted && !keys.is_empty(),
        Node::Op(Op::Join(..)) | Node::Lookup(_) => {
            !plan.is_sorted
                && plan.inputs.last().is_some_and(|right| is_hashed(&plan.inputs[0], right))
        }
        Node::Op(Op::Aggregate { keys, calls, sets: None }) => {
            calls.iter().all(|(_, call)| aggregate::runs(call, !keys.is_empty()))
                && calls.len() + keys.len() > 0
        }
        Node::Hashed { .. } => true,
        _ => false,
    };
    is_runnable && !plan.is_grouped() && plan.node.exprs().into_iter().all(is_detached)
}

/// Whether it does so in this execution. Look-ups stay with the row executor until an execution has
/// had too many of them.
pub fn takes(plan: &Plan, placement: Placement) -> bool {
    runs(plan)
        && match &plan.node {
            Node::Lookup(lookup) => {
                placement == Placement::Batches || lookup.has_fallen_back.load(Ordering::Relaxed)
            }
            Node::Hashed { .. } => false,
            _ => true,
        }
}

/// Whether the right side of a join is a hash table that does not depend on the left one.
fn is_hashed(left: &Plan, right: &Plan) -> bool {
    let Node::Hashed { keys, .. } = &right.node else { return false };
    !keys.is_empty()
        && keys.iter().flatten().all(is_detached)
        && right.inputs[0].outer_columns().is_disjoint(&left.defined())
}

/// The conditions of a scan, with the constants of this execution.
pub fn conditions(scan: &Scan, frame: &Frame) -> SqlResult<Vec<Expr>> {
    let defined = scan.table.columns.iter().map(|(_, col)| *col).chain(scan.table.key).collect();
    scan.filter.iter().map(|condition| with_constants(condition, &defined, frame)).collect()
}

/// A subtree as DataFusion's plan.
pub struct Lowered {
    /// The plan, with the live columns of the subtree.
    pub logical: LogicalPlan,
    pub feeds: Vec<Feed>,
    pub build_keys: BuildKeys,
}

/// `None` if the row executor is better for this execution. At most `limit` rows will be read.
pub fn lower(
    plan: &Plan,
    builder: &mut Builder<'_>,
    limit: Option<usize>,
) -> SqlResult<Option<Lowered>> {
    let planned = Arc::clone(builder.planned);
    let mut lowerer = Lowerer {
        builder,
        planned: &planned,
        defined: plan.defined(),
        feeds: Vec::new(),
        build_keys: BuildKeys::default(),
        key_filters: Vec::new(),
        names: 0,
    };
    if !takes(plan, planned.placement) {
        return Ok(None);
    }
    let logical = lowerer.plan(plan, limit)?.build().or_sql()?;
    Ok(Some(Lowered { logical, feeds: lowerer.feeds, build_keys: lowerer.build_keys }))
}

struct Lowerer<'a, 'b> {
    builder: &'a mut Builder<'b>,
    planned: &'a Planned,
    /// The columns that the subtree defines.
    defined: Cols,
    feeds: Vec<Feed>,
    build_keys: BuildKeys,
    /// The filters of the joins above, each with the scan and the column that it is for.
    key_filters: Vec<(Arc<Scan>, Col, SharedFilter)>,
    /// The helper columns so far.
    names: usize,
}

fn unqualified(name: &str) -> df::Expr {
    df::Expr::Column(Column::new_unqualified(name))
}

fn leaf(source: Arc<dyn PartitionStream>) -> SqlResult<LogicalPlanBuilder> {
    let table = StreamingTable::try_new(Arc::clone(source.schema()), vec![source]).or_sql()?;
    LogicalPlanBuilder::scan("leaf", provider_as_source(Arc::new(table)), None).or_sql()
}

/// The rows with further columns.
fn extended(input: LogicalPlanBuilder, more: Vec<df::Expr>) -> SqlResult<LogicalPlanBuilder> {
    let all =
        input.schema().columns().into_iter().map(df::Expr::Column).chain(more).collect::<Vec<_>>();
    input.project(all).or_sql()
}

impl Lowerer<'_, '_> {
    fn exprs(&self) -> Lowering<'_> {
        Lowering(&self.planned.columns)
    }

    fn type_of(&self, col: Col) -> PgType {
        self.planned.columns[col.index()].ty
    }

    fn bound(&self, expr: &Expr) -> SqlResult<Expr> {
        with_constants(expr, &self.defined, self.builder.frame)
    }

    /// An expression as the value of a column.
    fn assigned(&self, col: Col, value: &Expr) -> SqlResult<df::Expr> {
        Ok(self.exprs().value(&self.bound(value)?, self.type_of(col))?.alias(name_of(col)))
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("t{}", self.names)
    }

    fn schema(&self, columns: impl IntoIterator<Item = Col>) -> SchemaRef {
        let field = |col| Field::new(name_of(col), self.type_of(col).arrow(), true);
        Arc::new(Schema::new(columns.into_iter().map(field).collect::<Vec<_>>()))
    }

    #[recursive::recursive]
    fn plan(&mut self, plan: &Plan, limit: Option<usize>) -> SqlResult<LogicalPlanBuilder> {
        let is_taken = takes(plan, self.planned.placement);
        let meter = is_taken.then(|| self.builder.meter(plan)).flatten();
        let mut lowered = match &plan.node {
            _ if !is_taken => self.feed(plan)?,
            Node::Scan(scan) => self.scan(scan, &plan.live, meter.clone())?,
            Node::Op(Op::Filter(conditions)) => {
                let input = self.plan(&plan.inputs[0], None)?;
                self.filter(input, conditions)?
            }
            Node::Op(Op::Compute(values)) => self.compute(plan, values)?,
            Node::Op(Op::Sort(keys)) => self.sort(plan, keys, limit)?,
            Node::Op(Op::SetOperation(_, columns, lists)) => self.append(plan, columns, lists)?,
            Node::Op(Op::Distinct(keys)) => self.distinct(plan, keys)?,
            Node::Op(Op::Aggregate { keys, calls, .. }) => self.aggregate(plan, keys, calls)?,
            Node::Op(Op::Join(kind, on)) => self.join(plan, *kind, on)?,
            Node::Lookup(lookup) if let Some((_, on)) = &lookup.fallback => {
                self.join(plan, lookup.kind, on)?
            }
            _ => return Err(SqlError::internal("an operator that the batch engine lacks")),
        };
        if let Some(meter) = meter {
            lowered = lowered.filter(counting(meter)).or_sql()?;
        }
        // The alias drops the name of a leaf's table, which all leaves share.
        lowered.project(plan.live.iter().map(|col| column(*col).alias(name_of(*col)))).or_sql()
    }

    fn feed(&mut self, plan: &Plan) -> SqlResult<LogicalPlanBuilder> {
        let columns: Vec<(Col, PgType)> =
            plan.live.iter().map(|col| (*col, self.type_of(*col))).collect();
        let feed = Feed::new(
            self.builder.operator(plan)?,
            &columns,
            self.schema(plan.live.iter().copied()),
        );
        let outlet = Arc::clone(&feed.outlet);
        self.feeds.push(feed);
        leaf(outlet)
    }

    fn spans(&mut self, scan: &Arc<Scan>) -> SqlResult<Vec<Span>> {
        let (mut keys, mut maker) = (KeySet::default(), ScanKeys::new(self.builder, scan)?);
        match maker.poll(&mut keys, self.builder.frame, &mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => done.map(|()| keys.spans),
            Poll::Pending => Err(SqlError::internal("the keys of a scan wait for something")),
        }
    }

    fn table(
        &mut self,
        scan: &Arc<Scan>,
        (reader, schema): (Reader, SchemaRef),
        meter: Option<(Arc<Meter>, bool)>,
    ) -> SqlResult<LogicalPlanBuilder> {
        let (txn, spans) = (Arc::clone(&self.builder.frame.run()?.txn), self.spans(scan)?);
        let (reader, usage) = (Arc::new(reader), self.builder.usage(scan));
        let located = |(source, col, filter): &(Arc<Scan>, Col, SharedFilter)| {
            let place = reader.columns().iter().position(|(_, known)| known == col)?;
            Arc::ptr_eq(source, scan).then(|| (place, Arc::clone(filter)))
        };
        let key_filters = self.key_filters.iter().filter_map(located).collect();
        leaf(Arc::new(TableScan { txn, spans, reader, schema, meter, usage, key_filters }))
    }

    fn scan(
        &mut self,
        scan: &Arc<Scan>,
        live: &[Col],
        meter: Option<Arc<Meter>>,
    ) -> SqlResult<LogicalPlanBuilder> {
        let columns: Vec<_> =
            scan.table.columns.iter().copied().filter(|(_, col)| live.contains(col)).collect();
        let (reader, rest) =
            Reader::new(&scan.table, &conditions(scan, self.builder.frame)?, &columns)?;
        let schema = self.schema(reader.columns().iter().map(|(_, col)| *col));
        let table = self.table(scan, (reader, schema), meter.map(|meter| (meter, false)))?;
        self.filter(table, &rest)
    }

    /// Each condition sees only the rows that those before it have kept.
    fn filter(
        &self,
        input: LogicalPlanBuilder,
        conditions: &[Expr],
    ) -> SqlResult<LogicalPlanBuilder> {
        if conditions.len() > 8 {
            return self.filter(input, &[Expr::all(conditions.to_vec())]);
        }
        conditions.iter().try_fold(input, |input, expr| {
            input.filter(self.exprs().value(&self.bound(expr)?, PgType::Bool)?).or_sql()
        })
    }

    fn compute(&mut self, plan: &Plan, values: &[(Col, Expr)]) -> SqlResult<LogicalPlanBuilder> {
        let (mut input, mut step, mut new) =
            (self.plan(&plan.inputs[0], None)?, Vec::new(), Cols::new());
        for (col, value) in values {
            if !value.columns().is_disjoint(&new) {
                (input, new) = (extended(input, std::mem::take(&mut step))?, Cols::new());
            }
            step.push(self.assigned(*col, value)?);
            new.insert(*col);
        }
        extended(input, step)
    }

    fn sort(
        &mut self,
        plan: &Plan,
        keys: &[SortKey],
        limit: Option<usize>,
    ) -> SqlResult<LogicalPlanBuilder> {
        let (input, mut more, mut order) =
            (self.plan(&plan.inputs[0], None)?, Vec::new(), Vec::new());
        for SortKey { expr, direction } in keys {
            let mut key = self.exprs().key(&self.bound(expr)?)?;
            if !matches!(key, df::Expr::Column(_)) {
                let name = self.new_name();
                more.push(std::mem::replace(&mut key, unqualified(&name)).alias(name));
            }
            order.push(key.sort(!direction.descending, direction.nulls_first));
        }
        extended(input, more)?
            .sort_with_limit(order, limit.filter(|rows| (1..=100_000).contains(rows)))
            .or_sql()
    }

    fn append(
        &mut self,
        plan: &Plan,
        columns: &[Col],
        lists: &[Vec<Expr>],
    ) -> SqlResult<LogicalPlanBuilder> {
        let mut inputs = Vec::new();
        for (input, list) in plan.inputs.iter().zip(lists) {
            let values = columns
                .iter()
                .zip(list)
                .map(|(col, value)| self.assigned(*col, value))
                .collect::<SqlResult<Vec<_>>>()?;
            inputs.push(Arc::new(
                self.plan(input, None)?.project(values).or_sql()?.build().or_sql()?,
            ));
        }
        Ok(LogicalPlanBuilder::from(LogicalPlan::Union(
            df::Union::try_new_with_loose_types(inputs).or_sql()?,
        )))
    }
}
