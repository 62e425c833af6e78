//! Hash joins. All partitions of the probing side share one hash table.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::{JoinSide, JoinType, NullEquality, Result as DfResult};
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use futures::StreamExt as _;
use quorate_bind::tree::{Col, Expr};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::Builder;
use super::expr::Compiler;
use super::repeats::Repeats;
use super::streams::{self, Batches, Physical};
use crate::error::OrSql as _;
use crate::program::SharedFilter;
use crate::steps::{Join, Step};
use crate::values::schema_of;
use crate::wide_rows::Consumer;

/// A condition over the columns of both sides.
fn filter(condition: &Expr, sides: [Compiler<'_>; 2]) -> SqlResult<JoinFilter> {
    let mut places = Vec::new();
    let mut columns = Vec::new();
    for col in condition.columns() {
        let (side, compiler) = match sides[0].place(col) {
            Ok(_) => (JoinSide::Left, sides[0]),
            Err(_) => (JoinSide::Right, sides[1]),
        };
        let index = compiler.place(col)?;
        places.push(ColumnIndex { index, side });
        columns.push(compiler.0[index]);
    }
    let compiled = Compiler(&columns).value(condition, PgType::Bool)?;
    Ok(JoinFilter::new(compiled, places, schema_of(&columns)))
}

/// One side of a join, whose batches are shown to `watch`.
fn watched(
    side: Physical,
    repeats: &Arc<Repeats>,
    watch: fn(&Repeats, &RecordBatch) -> DfResult<()>,
) -> SqlResult<Physical> {
    let repeats = Arc::clone(repeats);
    let watching = move |batches: Batches| {
        let repeats = Arc::clone(&repeats);
        batches
            .map(move |batch| batch.and_then(|batch| watch(&repeats, &batch).map(|()| batch)))
            .boxed()
    };
    streams::mapped(side, watching).or_sql()
}

impl Builder<'_> {
    pub(super) fn join(&mut self, step: &Step, join: &Join) -> SqlResult<Physical> {
        let sides @ [left, right] = [0, 1].map(|side| Compiler(&step.inputs[side].columns));
        let mut key_filters = Vec::new();
        for (col, number) in &join.key_filters {
            let shared = SharedFilter::default();
            self.key_filters.insert(*number, Arc::clone(&shared));
            key_filters.push((left.place(*col)?, shared));
        }
        let built = self.build(&step.inputs[0])?;
        let mut built =
            self.collecting(self.gathered(built)?, Some(Consumer::Join), key_filters)?;
        let probing = self.build(&step.inputs[1])?;
        let mut probing = self.in_turns(probing, Some(Consumer::Join))?;
        if matches!(join.kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full)
        {
            let places = |side: usize| -> SqlResult<_> {
                join.keys.iter().map(|pair| sides[side].place(pair[side])).collect()
            };
            let batch_rows = self.context.batch_rows.current();
            let repeats = Arc::new(Repeats::new(batch_rows, [places(0)?, places(1)?]));
            built = watched(built, &repeats, Repeats::built)?;
            probing = watched(probing, &repeats, Repeats::probing)?;
        }
        let joined = match join.kind {
            JoinType::LeftSemi | JoinType::LeftAnti => left.0.to_vec(),
            JoinType::RightSemi | JoinType::RightAnti => right.0.to_vec(),
            _ => [left.0, right.0].concat(),
        };
        let kept = step.columns.iter().map(|(col, _)| Compiler(&joined).place(*col));
        let pair = |[key, probe]: &[Col; 2]| Ok((left.column(*key)?, right.column(*probe)?));
        let operator = HashJoinExec::try_new(
            built,
            probing,
            join.keys.iter().map(pair).collect::<SqlResult<_>>()?,
            join.condition.as_ref().map(|condition| filter(condition, sides)).transpose()?,
            &join.kind,
            Some(kept.collect::<SqlResult<_>>()?),
            PartitionMode::CollectLeft,
            NullEquality::NullEqualsNothing,
            false,
        );
        self.in_turns(Arc::new(operator.or_sql()?), None)
    }
}
