//! The registry's functions in scan programs, where they travel by name.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quorate_bind::tree::{Col, Expr, Function, Kind};
use quorate_functions::registry::REGISTRY;
use quorate_rows::eval::apply;
use quorate_types::column::ColumnBuilder;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::owned;
use quorate_types::{FormatSettings, PgType, style, watchdog};

use crate::context::CONFIG;
use crate::error::{OrDf as _, OrSql as _, to_datafusion};
use crate::{kernels, values};

/// The functions of one name. The types of the arguments select one of them.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Named {
    name: &'static str,
    signature: Signature,
}

/// A call of a function of the registry; `None` if it has no such name.
pub(super) fn call(
    name: &str,
    args: Vec<Arc<dyn PhysicalExpr>>,
    result: DataType,
) -> Option<Arc<dyn PhysicalExpr>> {
    let signature = Signature::variadic_any(Volatility::Immutable);
    let function = ScalarUDF::new_from_impl(Named { name: REGISTRY.known(name)?, signature });
    let field = Field::new(name, result, true).into();
    Some(Arc::new(ScalarFunctionExpr::new(
        name,
        function.into(),
        args,
        field,
        CONFIG.options().clone(),
    )))
}

impl ScalarUDFImpl for Named {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Err(to_datafusion(SqlError::internal("a scan program states the type of each call")))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        style::with(FormatSettings::default(), || invoke(self.name, &args)).or_df()
    }
}

fn invoke(name: &'static str, call: &ScalarFunctionArgs) -> SqlResult<ColumnarValue> {
    let is_constant = call.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)))
        && !REGISTRY.is_evaluated_each_time(name);
    let types = call
        .arg_fields
        .iter()
        .map(|field| PgType::of_field(field).map(|ty| ty.plain()))
        .collect::<SqlResult<Vec<_>>>()?;
    let arrays =
        call.args.iter().map(|value| value.to_array(1)).collect::<DfResult<Vec<_>>>().or_sql()?;
    let rows = if is_constant { 1 } else { call.number_rows };
    let array = evaluate(name, (&types, PgType::of_field(&call.return_field)?), &arrays, rows)?;
    Ok(if is_constant {
        ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0).or_sql()?)
    } else {
        ColumnarValue::Array(array)
    })
}

fn evaluate(
    name: &'static str,
    (types, ret): (&[PgType], PgType),
    arrays: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    watchdog::progress(rows);
    let function = REGISTRY
        .find(name, types)
        .ok_or_else(|| SqlError::corrupt(format!("a scan program calls {name}")))?;
    let argument = |((place, ty), array): ((u32, &PgType), &ArrayRef)| match array.len() {
        1 => values::cell(array, 0).map(|value| Expr::constant(owned(value), *ty)),
        _ => Ok(Expr::column(Col(place), *ty)),
    };
    let args = (0..).zip(types).zip(arrays).map(argument).collect::<SqlResult<_>>()?;
    let call = Expr::new(Kind::Call(Function(function)), ret, args);
    if let Some(done) = kernels::evaluate(&call, arrays, rows, ret) {
        return Ok(done);
    }
    let (mut builder, mut cells) =
        (ColumnBuilder::new(ret, rows)?, Vec::with_capacity(arrays.len()));
    for row in 0..rows {
        cells.clear();
        arrays
            .iter()
            .try_for_each(|array| values::argument(array, row).map(|value| cells.push(value)))?;
        builder.append(&apply(Function(function), types, ret, &cells)?)?;
    }
    Ok(builder.finish())
}
