//! Counts the rows of DataFusion's operators for `EXPLAIN ANALYZE`.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{
    self as df, ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quorate_rows::actual::Meter;

#[derive(Debug)]
struct Counter(Arc<Meter>, Signature);

/// A condition that holds for each row, and counts it.
pub fn counting(meter: Arc<Meter>) -> df::Expr {
    ScalarUDF::new_from_impl(Counter(meter, Signature::nullary(Volatility::Volatile)))
        .call(Vec::new())
}

impl ScalarUDFImpl for Counter {
    fn name(&self) -> &'static str {
        "counter"
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        self.0.returned(args.number_rows as u64);
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(vec![true; args.number_rows]))))
    }
}

impl PartialEq for Counter {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Counter {}

impl Hash for Counter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(Arc::as_ptr(&self.0), state);
    }
}
