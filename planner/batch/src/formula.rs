//! An expression of the row executor as a function of DataFusion. Where no kernel applies, it is
//! evaluated row by row, so it skips the same branches and raises the same errors.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use parking_lot::Mutex;
use quorate_bind::tree::Expr;
use quorate_functions::cast::number;
use quorate_rows::Formula;
use quorate_types::column::ColumnBuilder;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::append_key;
use quorate_types::{PgType, watchdog};

use crate::aggregates::addends;
use crate::context::CONFIG;
use crate::error::OrDf as _;
use crate::{kernels, values};

/// What a function returns for the value of its expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Yield {
    /// The value, in this type's representation.
    Value(PgType),
    /// Bytes that compare as the value does, or NULL.
    Key,
    /// A `numeric` without limits as one of the [`addends`] of a sum.
    Addend,
}

impl Yield {
    pub fn ty(self) -> PgType {
        if let Self::Value(ty) = self { ty } else { PgType::Bytea }
    }
}

struct Function {
    /// The compiled expression, once for each thread that has needed it at the same time.
    idle: Mutex<Vec<Formula>>,
    expr: Expr,
    yields: Yield,
    signature: Signature,
}

/// A call of an expression over the columns `0..args.len()`.
pub fn call(
    expr: Expr,
    yields: Yield,
    args: Vec<Arc<dyn PhysicalExpr>>,
) -> SqlResult<Arc<dyn PhysicalExpr>> {
    let idle = Mutex::new(vec![Formula::new(&expr, args.len())?]);
    let signature = Signature::any(args.len(), Volatility::Immutable);
    let function = Function { idle, expr, yields, signature };
    let field = Arc::new(Field::new("formula", yields.ty().arrow(), true));
    let function = Arc::new(ScalarUDF::new_from_impl(function));
    Ok(Arc::new(ScalarFunctionExpr::new(
        "formula",
        function,
        args,
        field,
        CONFIG.options().clone(),
    )))
}

impl Function {
    fn evaluate(&self, arrays: &[ArrayRef], rows: usize) -> SqlResult<ArrayRef> {
        watchdog::progress(rows);
        let done = match self.yields {
            Yield::Value(ty) => kernels::evaluate(&self.expr, arrays, rows, ty),
            Yield::Addend => kernels::addends(&self.expr, arrays, rows),
            Yield::Key => None,
        };
        if let Some(done) = done {
            return Ok(done);
        }
        let idle = self.idle.lock().pop();
        let mut formula = idle.map_or_else(|| Formula::new(&self.expr, arrays.len()), Ok)?;
        let mut builder = ColumnBuilder::new(self.yields.ty(), rows)?;
        let mut key = Vec::new();
        for row in 0..rows {
            for (column, array) in
                (0..).zip(arrays).filter(|(_, array)| row == 0 || array.len() > 1)
            {
                formula.set(column, &values::cell(array, row)?);
            }
            let value = formula.value()?;
            watchdog::progress(value.length());
            if matches!(self.yields, Yield::Value(_)) || value.is_null() {
                builder.append(value)?;
                continue;
            }
            key.clear();
            if self.yields == Yield::Addend {
                key.push(addends::GENERAL);
                number(value, self.expr.ty)?.write_bytes(&mut key);
            } else {
                append_key(value, self.expr.ty, &mut key)?;
            }
            builder.append(&Datum::Bytes(key[..].into()))?;
        }
        self.idle.lock().push(formula);
        Ok(builder.finish())
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        "formula"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.yields.ty().arrow())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let arrays =
            args.args.into_iter().map(|value| value.into_array(1)).collect::<DfResult<Vec<_>>>()?;
        self.evaluate(&arrays, args.number_rows).map(ColumnarValue::Array).or_df()
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self, state);
    }
}
