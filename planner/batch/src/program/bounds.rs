//! The comparisons of a filter by which the least and greatest values of a column rule out rows.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode as _;
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::{Accumulator, Operator};
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use super::KeyFilter;

/// The least and the greatest value of a column, in the order of Arrow's comparisons.
#[derive(Debug)]
pub(super) struct Bounds([ScalarValue; 2]);

impl Bounds {
    /// The bounds of a column of exact numbers or times that has a value.
    pub fn of(array: &ArrayRef) -> Option<Self> {
        let ty = array.data_type();
        let is_time = matches!(ty, DataType::Date32 | DataType::Timestamp(..));
        (ty.is_integer() || is_time || matches!(ty, DataType::Decimal128(..))).then_some(())?;
        let best = |accumulator: &mut dyn Accumulator| {
            accumulator.update_batch(std::slice::from_ref(array)).ok()?;
            accumulator.evaluate().ok().filter(|value| !value.is_null())
        };
        let least = best(&mut MinAccumulator::try_new(ty).ok()?)?;
        Some(Self([least, best(&mut MaxAccumulator::try_new(ty).ok()?)?]))
    }

    /// Whether all keys of a filter lie outside.
    pub fn exclude(&self, keys: &KeyFilter) -> bool {
        let integer =
            |value: &ScalarValue| i64::try_from(value.cast_to(&DataType::Int64).ok()?).ok();
        let [least, greatest] = self.0.each_ref().map(integer);
        least.is_some_and(|least| least > keys.greatest)
            || greatest.is_some_and(|greatest| greatest < keys.least)
    }
}

/// A comparison of a column with a constant, which every row that a filter keeps meets.
pub(super) struct Comparison<'a> {
    /// The column's place in the filter's input.
    pub column: usize,
    op: Operator,
    value: &'a ScalarValue,
}

impl<'a> Comparison<'a> {
    /// The comparisons that a filter makes before it does anything that could fail, and whether it
    /// does no such thing.
    pub fn all_in(filter: &'a Arc<dyn PhysicalExpr>) -> (Vec<Self>, bool) {
        let mut all = Vec::new();
        let is_safe = collect(filter, &mut all);
        (all, is_safe)
    }

    fn of(binary: &'a BinaryExpr) -> Option<Self> {
        let (column, op, value) = match binary.left().downcast_ref::<Column>() {
            Some(column) => (column, *binary.op(), binary.right()),
            None => (binary.right().downcast_ref()?, binary.op().swap()?, binary.left()),
        };
        let value = value.downcast_ref::<Literal>()?.value();
        Some(Self { column: column.index(), op, value })
    }

    /// Whether no value within these bounds meets the comparison.
    pub fn rules_out(&self, Bounds([least, greatest]): &Bounds) -> bool {
        let value = self.value;
        if value.is_null() || value.data_type() != least.data_type() {
            return false;
        }
        match self.op {
            Operator::Eq => value < least || value > greatest,
            Operator::Lt => least >= value,
            Operator::LtEq => least > value,
            Operator::Gt => greatest <= value,
            Operator::GtEq => greatest < value,
            _ => false,
        }
    }
}

/// Returns whether the condition cannot fail.
#[recursive::recursive]
fn collect<'a>(condition: &'a Arc<dyn PhysicalExpr>, all: &mut Vec<Comparison<'a>>) -> bool {
    if let Some(binary) = condition.downcast_ref::<BinaryExpr>() {
        if *binary.op() == Operator::And {
            // Both sides are evaluated for all rows.
            let is_safe = !can_fail(binary.right());
            return is_safe && collect(binary.left(), all) && collect(binary.right(), all);
        }
        all.extend(Comparison::of(binary));
    }
    // The form in which a condition that can fail follows others.
    if let Some(case) = condition.downcast_ref::<CaseExpr>()
        && let (None, [(before, last)]) = (case.expr(), case.when_then_expr())
        && let Some(otherwise) = case.else_expr().and_then(|expr| expr.downcast_ref::<Literal>())
        && *otherwise.value() == ScalarValue::Boolean(Some(false))
    {
        return collect(before, all) && collect(last, all);
    }
    !can_fail(condition)
}

fn can_fail(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let is_call =
        |part: &Arc<dyn PhysicalExpr>| Ok(part.is::<ScalarFunctionExpr>() || part.is::<CastExpr>());
    expr.exists(is_call).unwrap_or(true)
}
