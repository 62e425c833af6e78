//! Aggregates that are an operator between all values: `sum` of `money`, `range_agg` and
//! `range_intersect_agg`.

use std::collections::VecDeque;

use datafusion::arrow::array::{ArrayRef, AsArray as _};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::Accumulator;
use quorate_functions::call::Call;
use quorate_functions::registry::{Code, REGISTRY};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, Simple};

use crate::error::OrDf as _;

/// The operator of an aggregate whose result has this type, if it is one of these.
pub fn operator(name: &str, ret: PgType) -> Option<&'static str> {
    match (name, ret) {
        ("sum", PgType::Simple(Simple::Money)) | ("range_agg", _) => Some("pg_add"),
        ("range_intersect_agg", _) => Some("pg_mul"),
        _ => None,
    }
}

/// Partial results, each with the number of values it covers. Two of equal size are merged, so that
/// growing results are not copied for each value. In a moving frame the values stay separate.
#[derive(Debug)]
pub struct Folded {
    operator: &'static str,
    ty: PgType,
    moves: bool,
    parts: VecDeque<(usize, Vec<u8>)>,
}

impl Folded {
    /// An empty accumulator.
    pub fn new(operator: &'static str, ty: PgType, moves: bool) -> Self {
        Self { operator, ty, moves, parts: VecDeque::new() }
    }

    fn combine(&self, a: &[u8], b: &[u8]) -> SqlResult<Vec<u8>> {
        let call = Call { name: self.operator, types: &[self.ty; 2], ret: self.ty };
        let Some(Code::Row(eval)) = REGISTRY.find(call.name, call.types).map(|own| &own.code)
        else {
            return Err(SqlError::internal("an aggregate without its operator"));
        };
        Ok(eval(&call, &[a, b].map(|own| Datum::Bytes(own.into())))?.bytes()?.to_vec())
    }
}

impl Accumulator for Folded {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        for value in values[0].as_binary_view().iter().flatten() {
            let mut new = (1, value.to_vec());
            while let Some(last) = self.parts.pop_back_if(|last| !self.moves && last.0 == new.0) {
                new = (new.0 * 2, self.combine(&last.1, &new.1).or_df()?);
            }
            self.parts.push_back(new);
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.parts.drain(..values[0].len() - values[0].null_count());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.moves
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let mut parts = self.parts.iter().map(|(_, part)| part);
        let all =
            parts.next().map(|first| parts.try_fold(first.clone(), |a, b| self.combine(&a, b)));
        Ok(ScalarValue::BinaryView(all.transpose().or_df()?))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.parts.iter().map(|(_, part)| part.len()).sum::<usize>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.update_batch(states)
    }
}
