//! Groups. Each partition aggregates its rows first, unless that would hardly reduce them.

use std::sync::Arc;

use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use futures::StreamExt as _;
use quorate_bind::tree::Col;
use quorate_types::error::SqlResult;

use super::Builder;
use super::expr::Compiler;
use super::streams::{self, Physical, partitions_of};
use crate::aggregates::Call;
use crate::error::{OrDf as _, OrSql as _};
use crate::steps::{Aggregation, Phase, Step, Work};
use crate::values::{self, name_of, schema_of};

/// Aggregates each partition of an input by itself.
fn in_each_partition(
    step: &Step,
    aggregation: &Aggregation,
    input: Physical,
) -> SqlResult<Physical> {
    let compiler = Compiler(&step.inputs[0].columns);
    let input_schema = input.schema();
    let group = |col: &Col| Ok((compiler.column(*col)?, name_of(*col)));
    let groups = aggregation.groups.iter().map(group).collect::<SqlResult<_>>()?;
    let compiled = |(number, (call, args)): (usize, &(Call, Vec<Col>))| {
        let call =
            AggregateExprBuilder::new(Arc::new(call.clone().udaf()), compiler.columns(args)?);
        let call = call.schema(Arc::clone(&input_schema)).alias(format!("call {number}"));
        call.build().map(Arc::new).or_sql()
    };
    let calls = aggregation.calls.iter().enumerate().map(compiled).collect::<SqlResult<_>>()?;
    let mode = match aggregation.phase {
        Phase::Partial => AggregateMode::Partial,
        _ if partitions_of(&input) == 1 => AggregateMode::Single,
        Phase::Whole | Phase::Partitioned => AggregateMode::SinglePartitioned,
    };
    let groups = PhysicalGroupBy::new_single(groups);
    let filters = vec![None; aggregation.calls.len()];
    let operator = AggregateExec::try_new(mode, groups, calls, filters, input, input_schema);
    let operator: Physical = Arc::new(operator.or_sql()?);
    let schema = schema_of(&step.columns);
    streams::from_fn(Arc::clone(&schema), partitions_of(&operator), move |partition, context| {
        let schema = Arc::clone(&schema);
        let batches = streams::lazily(&operator, partition, context);
        batches.map(move |batch| values::renamed(&schema, &batch?).or_df()).boxed()
    })
    .or_sql()
}

impl Builder<'_> {
    pub(super) fn aggregate(&mut self, step: &Step, whole: &Aggregation) -> SqlResult<Physical> {
        let input = self.build(&step.inputs[0])?;
        if whole.phase != Phase::Whole || partitions_of(&input) == 1 {
            return in_each_partition(step, whole, input);
        }
        if let Some(merging) = step.in_two_phases()
            && let Work::Aggregate(last) = &merging.work
            && let Work::Aggregate(first) = &merging.inputs[0].work
        {
            let states = in_each_partition(&merging.inputs[0], first, input)?;
            let states = match step.has_few_groups() {
                true => self.gathered(states)?,
                false => {
                    self.shuffled(states, Compiler(&merging.inputs[0].columns), &last.groups)?
                }
            };
            return in_each_partition(&merging, last, states);
        }
        let rows = self.shuffled(input, Compiler(&step.inputs[0].columns), &whole.groups)?;
        in_each_partition(step, whole, rows)
    }
}
