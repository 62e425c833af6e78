//! An expression of the row executor as a function of DataFusion. Where no kernel applies, it is
//! evaluated row by row, so it skips the same branches and raises the same errors.

use std::fmt;
use std::hash::{Hash, Hasher};

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{
    self as df, ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use parking_lot::Mutex;
use quorate_bind::tree::Expr;
use quorate_rows::Formula;
use quorate_types::column::ColumnBuilder;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::append_key;
use quorate_types::{PgType, watchdog};

use crate::error::OrDf as _;
use crate::{kernels, values};

/// What a function returns for the value of its expression.
#[derive(Debug, Clone, Copy)]
pub enum Yield {
    /// The value, in this type's representation.
    Value(PgType),
    /// Bytes that compare as the value does, or NULL.
    Key,
}

struct Function {
    formula: Mutex<Formula>,
    expr: Expr,
    yields: Yield,
    signature: Signature,
}

/// A call of an expression over the columns `0..args.len()`.
pub fn call(expr: &Expr, yields: Yield, args: Vec<df::Expr>) -> SqlResult<df::Expr> {
    let (formula, signature) = (
        Mutex::new(Formula::new(expr, args.len())?),
        Signature::any(args.len(), Volatility::Immutable),
    );
    let signature =
        if args.is_empty() { Signature::nullary(Volatility::Immutable) } else { signature };
    Ok(ScalarUDF::new_from_impl(Function { formula, expr: expr.clone(), yields, signature })
        .call(args))
}

impl Function {
    fn ret(&self) -> PgType {
        if let Yield::Value(ty) = self.yields { ty } else { PgType::Bytea }
    }

    fn evaluate(&self, arrays: &[ArrayRef], rows: usize) -> SqlResult<ArrayRef> {
        watchdog::progress(rows);
        if let Yield::Value(ty) = self.yields
            && let Some(done) = kernels::evaluate(&self.expr, arrays, rows, ty)
        {
            return Ok(done);
        }
        let (mut formula, mut builder, mut key) =
            (self.formula.lock(), ColumnBuilder::new(self.ret(), rows)?, Vec::new());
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
            append_key(value, self.expr.ty, &mut key)?;
            builder.append(&Datum::Bytes(key[..].into()))?;
        }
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
        Ok(self.ret().arrow())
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
