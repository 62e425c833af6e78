//! A placeholder for a function that PostgreSQL has and Quorate lacks.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use quorate_batch::error::{OrDf as _, to_datafusion};
use quorate_batch::functions::adapter::arg_of;
use quorate_functions::resolve::postgres::{has, refusal};
use quorate_functions::resolve::undefined_function;
use quorate_types::error::{SqlError, SqlResult};

/// A function that PostgreSQL has and Quorate has not: it answers which of the two errors it is
/// once it is known what it is called with.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Missing {
    name: String,
    signature: Signature,
}

/// What stands for a function of PostgreSQL that Quorate lacks while a statement is planned.
pub fn missing(name: &str) -> Arc<ScalarUDF> {
    let any = vec![TypeSignature::VariadicAny, TypeSignature::Nullary];
    let signature = Signature::one_of(any, Volatility::Volatile);
    Arc::new(ScalarUDF::new_from_impl(Missing { name: name.to_owned(), signature }))
}

impl ScalarUDFImpl for Missing {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Err(to_datafusion(SqlError::unsupported(format_args!("function {}", self.name))))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let args = args.arg_fields.iter().zip(args.scalar_arguments);
        let args = args.map(|(field, value)| arg_of(field, *value)).collect::<SqlResult<Vec<_>>>();
        // Values of types that Quorate lacks are only taken by functions that it lacks.
        let args = args.or_df()?;
        Err(to_datafusion(match has(&self.name, &args) {
            true => refusal(&self.name, &args),
            false => undefined_function(&self.name, &args),
        }))
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Err(to_datafusion(SqlError::unsupported(format_args!("function {}", self.name))))
    }
}
