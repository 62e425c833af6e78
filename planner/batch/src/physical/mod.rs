//! From [steps](crate::steps) to DataFusion's operators.
//!
//! Scans have several partitions. Filters, computations and the probing side of a join keep them.
//! A hash table and the result gather them, a sort merges them, and groups exchange rows or states.
//! With one partition no operator starts a task, and rows come in the same order every time.
//!
//! # Invariants
//! * Each task that DataFusion starts polls a [`Turns`].

mod aggregate;
pub mod expr;
mod join;
mod repeats;
pub mod streams;
mod turns;

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::physical_expr::{LexOrdering, Partitioning, PhysicalSortExpr};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExecBuilder;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use futures::{StreamExt as _, TryStreamExt as _};
use quorate_bind::tree::{Col, Expr};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::order::Direction;

use self::expr::Compiler;
use self::streams::{Physical, partitions_of};
use self::turns::Turns;
use crate::context::Context;
use crate::counters::Figure;
use crate::error::{OrSql as _, to_datafusion};
use crate::formula::Yield;
use crate::program::SharedFilter;
use crate::scan::{Scanning, TableScan};
use crate::steps::{Order, Step, Work};
use crate::values::{name_of, schema_of};
use crate::wide_rows::Consumer;

/// Makes the operators of one execution.
pub struct Builder<'a> {
    context: &'a Arc<Context>,
    /// The operators of the feeds.
    feeds: &'a [Physical],
    key_filters: BTreeMap<usize, SharedFilter>,
}

fn ordering(order: &Order, compiler: Compiler<'_>) -> SqlResult<LexOrdering> {
    let key = |&(col, Direction { descending, nulls_first }): &(Col, _)| {
        Ok(PhysicalSortExpr::new(compiler.column(col)?, SortOptions { descending, nulls_first }))
    };
    LexOrdering::new(order.keys.iter().map(key).collect::<SqlResult<Vec<_>>>()?)
        .ok_or_else(|| SqlError::internal("a sort without keys"))
}

impl<'a> Builder<'a> {
    pub fn new(context: &'a Arc<Context>, feeds: &'a [Physical]) -> Self {
        Self { context, feeds, key_filters: BTreeMap::new() }
    }

    /// The rows of a step in at most so many partitions.
    pub fn output(&mut self, step: &Step, partitions: usize) -> SqlResult<Physical> {
        let rows = self.build(step)?;
        let rows = if partitions_of(&rows) > partitions { self.gathered(rows)? } else { rows };
        self.in_turns(rows, None)
    }

    #[recursive::recursive]
    fn build(&mut self, step: &Step) -> SqlResult<Physical> {
        match &step.work {
            Work::Scan(scan) => self.scan(step, scan),
            Work::Feed(number) => {
                self.feeds.get(*number).cloned().ok_or_else(|| SqlError::internal("no such feed"))
            }
            Work::Filter(condition) => self.filter(step, condition),
            Work::Compute(values) => self.compute(step, values),
            Work::Sort(order) => self.sort(step, order),
            Work::Append => {
                let inputs = step.inputs.iter().map(|input| self.build(input));
                let union = UnionExec::try_new(inputs.collect::<SqlResult<_>>()?).or_sql()?;
                self.appended(union)
            }
            Work::Aggregate(aggregation) => self.aggregate(step, aggregation),
            Work::Join(join) => self.join(step, join),
            Work::Count(counter) => self.count(step, *counter),
            Work::Merge(order) => {
                let sorted = self.build(&step.inputs[0])?;
                self.merged(step, sorted, order)
            }
            Work::Exchange(..) => Err(SqlError::internal("an exchange within a stage")),
        }
    }

    fn in_turns(&self, input: Physical, consumer: Option<Consumer>) -> SqlResult<Physical> {
        self.collecting(input, consumer, Vec::new())
    }

    /// As [`Self::in_turns`], and fills the filters of some columns from the one partition.
    fn collecting(
        &self,
        input: Physical,
        consumer: Option<Consumer>,
        key_filters: Vec<(usize, SharedFilter)>,
    ) -> SqlResult<Physical> {
        let context = Arc::clone(self.context);
        let turns = move |inner| Turns::new(inner, Arc::clone(&context), consumer, &key_filters);
        streams::mapped(input, move |inner| turns(inner).boxed()).or_sql()
    }

    /// All rows in one partition, in any order.
    fn gathered(&self, input: Physical) -> SqlResult<Physical> {
        if partitions_of(&input) == 1 {
            return Ok(input);
        }
        Ok(Arc::new(CoalescePartitionsExec::new(self.in_turns(input, None)?)))
    }

    /// The rows in partitions, such that those with equal keys are in the same one.
    fn shuffled(
        &self,
        input: Physical,
        compiler: Compiler<'_>,
        keys: &[Col],
    ) -> SqlResult<Physical> {
        let partitioning = Partitioning::Hash(compiler.columns(keys)?, self.context.partitions);
        let input = self.in_turns(input, Some(Consumer::Sort))?;
        Ok(Arc::new(RepartitionExec::try_new(input, partitioning).or_sql()?))
    }

    /// The partitions of a union, of which each task reads some one after another. A table may
    /// have a thousand partitions, and each task needs memory.
    fn appended(&self, union: Physical) -> SqlResult<Physical> {
        streams::concatenated(union, self.context.partitions).or_sql()
    }

    fn scan(&self, step: &Step, scan: &TableScan) -> SqlResult<Physical> {
        let shared = |(place, number): &(usize, usize)| {
            Some((*place, Arc::clone(self.key_filters.get(number)?)))
        };
        let key_filters = scan.key_filters.iter().filter_map(shared).collect();
        let schema = schema_of(&step.columns);
        let scanning =
            Scanning::new(scan.clone(), Arc::clone(self.context), schema.clone(), key_filters);
        streams::from_fn(schema, self.context.partitions, move |_, _| {
            Arc::clone(&scanning).partition().map_err(to_datafusion).boxed()
        })
        .or_sql()
    }

    fn filter(&mut self, step: &Step, condition: &Expr) -> SqlResult<Physical> {
        let compiler = Compiler(&step.inputs[0].columns);
        let kept = step.columns.iter().map(|(col, _)| compiler.place(*col));
        let condition = compiler.value(condition, PgType::Bool)?;
        let filter = FilterExecBuilder::new(condition, self.build(&step.inputs[0])?)
            .with_batch_size(self.context.batch_rows.current())
            .apply_projection(Some(kept.collect::<SqlResult<_>>()?));
        Ok(Arc::new(filter.and_then(FilterExecBuilder::build).or_sql()?))
    }

    fn compute(&mut self, step: &Step, values: &[(Col, Expr, Yield)]) -> SqlResult<Physical> {
        let compiler = Compiler(&step.inputs[0].columns);
        let column = |(col, _): &(Col, PgType)| {
            let value = match values.iter().find(|(computed, ..)| computed == col) {
                Some((_, expr, yields)) => compiler.yielding(expr, *yields)?,
                None => compiler.column(*col)?,
            };
            Ok((value, name_of(*col)))
        };
        let columns = step.columns.iter().map(column).collect::<SqlResult<Vec<_>>>()?;
        Ok(Arc::new(ProjectionExec::try_new(columns, self.build(&step.inputs[0])?).or_sql()?))
    }

    fn sort(&mut self, step: &Step, order: &Order) -> SqlResult<Physical> {
        let input = self.build(&step.inputs[0])?;
        let input = self.in_turns(input, Some(Consumer::Sort))?;
        let sort = SortExec::new(ordering(order, Compiler(&step.columns))?, input)
            .with_preserve_partitioning(true)
            .with_fetch(order.limit);
        self.merged(step, Arc::new(sort), order)
    }

    /// Sorted partitions as one, whose order DataFusion does not see. It would take `a > 5 OR NULL`
    /// for sorted too, and end its groups early.
    fn merged(&self, step: &Step, input: Physical, order: &Order) -> SqlResult<Physical> {
        let hidden = |sorted: Physical| streams::mapped(sorted, std::convert::identity).or_sql();
        if partitions_of(&input) == 1 {
            return hidden(input);
        }
        let keys = ordering(order, Compiler(&step.columns))?;
        let merge = SortPreservingMergeExec::new(keys, self.in_turns(input, None)?);
        hidden(Arc::new(merge.with_fetch(order.limit)))
    }

    fn count(&mut self, step: &Step, counter: usize) -> SqlResult<Physical> {
        let counters = Arc::clone(&self.context.counters);
        let counted = move |batches: streams::Batches| {
            let counters = Arc::clone(&counters);
            let add = move |rows: usize| counters.add(Figure::Returned, counter, rows as u64);
            batches.inspect_ok(move |batch| add(batch.num_rows())).boxed()
        };
        streams::mapped(self.build(&step.inputs[0])?, counted).or_sql()
    }
}
