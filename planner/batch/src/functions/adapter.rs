//! Functions of ours in DataFusion's plans: one type for all, distinguished by name, so that they
//! travel in scan programs by name.

use std::fmt::Write as _;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use quorate_functions::call::{Arg, Call};
use quorate_functions::registry::{Code, REGISTRY};
use quorate_functions::resolve;
use quorate_types::column::ColumnBuilder;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::{FormatSettings, PgType, style, watchdog};

use super::membership;
use crate::error::{OrDf as _, OrSql as _, to_datafusion};
use crate::scalar::Scalar as _;

/// A function of ours.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct PgFunction {
    name: &'static str,
    signature: Signature,
    /// Whether the pass has settled the arguments' types. Before, a bare literal is what SQL text
    /// means by it: `1` is an `integer` though DataFusion reads a 64-bit number.
    settled: bool,
    /// The session's style at planning time.
    style: FormatSettings,
}

impl PgFunction {
    /// The function of a name in the tables.
    fn new(name: &'static str, volatility: Volatility, settled: bool) -> Self {
        let any = vec![TypeSignature::VariadicAny, TypeSignature::Nullary];
        let signature = Signature::one_of(any, volatility);
        let style = match reads_or_writes_text(name) {
            true => style::current(),
            false => FormatSettings::of_zone(style::current().zone),
        };
        Self { name, signature, settled, style }
    }

    /// The function as a DataFusion UDF, for calls in SQL text.
    pub fn udf(name: &'static str) -> Arc<ScalarUDF> {
        Self::make(name, false)
    }

    fn make(name: &'static str, settled: bool) -> Arc<ScalarUDF> {
        let volatility = if REGISTRY.is_evaluated_each_time(name) {
            Volatility::Volatile
        } else {
            Volatility::Immutable
        };
        Arc::new(ScalarUDF::new_from_impl(Self::new(name, volatility, settled)))
    }
}

/// A call as SQL text has it, its types not settled.
pub fn raw_call(name: &'static str, args: Vec<Expr>) -> Expr {
    PgFunction::udf(name).call(args)
}

/// A call of one of our functions on arguments of exactly the right types.
pub fn call(name: &'static str, args: Vec<Expr>) -> Expr {
    PgFunction::make(name, true).call(args)
}

/// The name of our function that an expression calls.
pub fn called(udf: &ScalarUDF) -> Option<&'static str> {
    let any: &dyn std::any::Any = udf.inner().as_ref();
    any.downcast_ref::<PgFunction>().map(|f| f.name)
}

fn write_call(name: &str, args: &[Expr], out: &mut String) {
    watchdog::step();
    out.push_str(name);
    out.push('(');
    for (i, arg) in args.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        match arg {
            Expr::ScalarFunction(inner) if called(&inner.func).is_some() => {
                write_call(inner.name(), &inner.args, out);
            }
            _ => write!(out, "{}", arg.schema_name()).expect("a string takes everything"),
        }
    }
    out.push(')');
}

/// The type of an expression whose field and literal value are known.
pub fn arg_of(field: &FieldRef, literal: Option<&ScalarValue>) -> SqlResult<Arg> {
    let tagged = field.metadata().contains_key(quorate_types::TYPE_KEY);
    let ty = match literal {
        Some(ScalarValue::UInt64(_)) => PgType::Numeric(Some((20, 0))),
        Some(ScalarValue::Utf8(_)) if !tagged => PgType::Unknown,
        Some(ScalarValue::Int64(Some(v))) if !tagged && i32::try_from(*v).is_ok() => PgType::Int4,
        // What DataFusion's window functions count in, until the pass has cast it.
        _ if *field.data_type() == DataType::UInt64 => PgType::Int8,
        _ => PgType::of_field(field)?.plain(),
    };
    let literal = literal.map(|value| match value {
        ScalarValue::UInt64(Some(large)) => Datum::Decimal((*large).into()),
        // No rule reads a literal of one of DataFusion's own types.
        value => Datum::of_scalar(value).map_or(Datum::Bool(false), owned),
    });
    Ok(Arg { ty, literal })
}

impl ScalarUDFImpl for PgFunction {
    fn name(&self) -> &str {
        self.name
    }

    /// Computes the default name in one pass. The default implementation copies the name of each
    /// nested call at every level above it.
    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let mut name = String::new();
        write_call(self.name, args, &mut name);
        Ok(name)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Err(to_datafusion(SqlError::internal(
            "the type of a function is told by its arguments' fields",
        )))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        watchdog::step();
        let types = args
            .arg_fields
            .iter()
            .zip(args.scalar_arguments)
            .map(|(field, literal)| {
                let mut arg = arg_of(field, *literal)?;
                if self.settled && literal.is_some() {
                    arg.ty = PgType::of_field(field)?.plain();
                }
                Ok(arg)
            })
            .collect::<SqlResult<Vec<_>>>()
            .or_df()?;
        let resolved = match resolve::function(self.name, &types) {
            Ok(resolved) => resolved,
            // The semantic pass resolves the type later.
            Err(error) if !self.settled && types.iter().any(|arg| is_a_guess(arg, &error)) => {
                return Ok(PgType::Unknown.field(self.name, true).into());
            }
            Err(error) => return Err(to_datafusion(error)),
        };
        let field = resolved.ret.field(self.name, true);
        // Only a cast or a label reports a modifier to the client; other results have the bare
        // type.
        let told = match self.name {
            "pg_cast" | "pg_assign" | "pg_pad" | "pg_field" | "pg_domain" => true,
            _ if matches!(resolved.ret, PgType::Array(_)) => true,
            "pg_label" => types.last().and_then(Arg::text) != Some(""),
            _ => {
                PgType::of_arrow(field.data_type()).map(|t| t.without_modifier())
                    != Some(resolved.ret.without_modifier())
            }
        };
        let metadata =
            if told { resolved.ret.metadata() } else { std::collections::HashMap::new() };
        Ok(Arc::new(field.with_metadata(metadata)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        style::with(self.style, || invoke(self.name, &args)).or_df()
    }
}

/// Whether a function may depend on the session's text style. Such a function is not sent in a scan
/// program if the style differs from the one that every node has.
fn reads_or_writes_text(name: &str) -> bool {
    !matches!(
        name,
        "pg_eq"
            | "pg_ne"
            | "pg_lt"
            | "pg_le"
            | "pg_gt"
            | "pg_ge"
            | "pg_add"
            | "pg_sub"
            | "pg_mul"
            | "pg_div"
            | "pg_mod"
            | "pg_neg"
            | "coalesce"
            | "nullif"
            | "abs"
            | "upper"
            | "lower"
            | "extract"
            | "date_trunc"
            | "timezone"
    )
}

/// While it plans, DataFusion takes for text what begins with an untyped one, and small numbers for
/// large ones, whose sums are `numeric`. Of a `CASE` it knows only how Arrow holds its first value,
/// which may be narrower than the others and fit several functions.
fn is_a_guess(Arg { ty, literal }: &Arg, error: &SqlError) -> bool {
    literal.is_none() && (*ty == PgType::Unknown || error.sqlstate == SqlState::AMBIGUOUS_FUNCTION)
        || matches!(ty, PgType::Text | PgType::Int8 | PgType::Numeric(_) | PgType::Enum(_))
        || matches!(ty, PgType::Jsonb | PgType::Array(quorate_types::Element::Text))
}

fn invoke(name: &'static str, call: &ScalarFunctionArgs) -> SqlResult<ColumnarValue> {
    if let ("pg_label", Some(value)) = (name, call.args.first()) {
        return Ok(value.clone());
    }
    let ret = PgType::of_field(&call.return_field)?;
    let scalar = call.args.iter().all(|a| matches!(a, ColumnarValue::Scalar(_)));
    let is_constant = scalar && !REGISTRY.is_evaluated_each_time(name);
    let rows = if is_constant { 1 } else { call.number_rows };
    let mut types = Vec::with_capacity(call.args.len());
    let mut arrays: Vec<ArrayRef> = Vec::with_capacity(call.args.len());
    for (value, field) in call.args.iter().zip(&call.arg_fields) {
        types.push(PgType::of_field(field)?.plain());
        // A scalar is kept as an array of one row: see `cell`.
        arrays.push(match value {
            ColumnarValue::Array(array) => Arc::clone(array),
            ColumnarValue::Scalar(value) => value.to_array().or_sql()?,
        });
    }
    watchdog::progress(rows);
    if let Some(done) = super::kernels::vectorized(name, &arrays, ret, rows)? {
        return Ok(done);
    }
    if let Some(answers) = membership::of_rows(name, &types, &arrays)? {
        return Ok(ColumnarValue::Array(answers));
    }
    let function = REGISTRY.find(name, &types);
    let Some((Code::Row(eval), strict)) = function.map(|own| (&own.code, own.is_strict)) else {
        return Err(SqlError::internal(format!("{name} cannot be computed from its arguments")));
    };
    let mut builder = ColumnBuilder::new(ret, rows)?;
    let mut cells: Vec<Datum<'_>> = Vec::with_capacity(arrays.len());
    for row in 0..rows {
        cells.clear();
        for array in &arrays {
            cells.push(cell(array, row)?);
        }
        if strict && cells.iter().any(|c| matches!(c, Datum::Null)) {
            builder.append(&Datum::Null)?;
            continue;
        }
        let value = eval(&Call { name, types: &types, ret }, &cells)?;
        watchdog::progress(cells.iter().chain([&value]).map(Datum::length).sum());
        builder.append(&value)?;
    }
    let array = builder.finish();
    if is_constant {
        return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0).or_sql()?));
    }
    Ok(ColumnarValue::Array(array))
}

fn cell(array: &ArrayRef, row: usize) -> SqlResult<Datum<'_>> {
    if array.data_type() == &DataType::Null {
        return Ok(Datum::Null);
    }
    Datum::of_cell(array.as_ref(), if array.len() == 1 { 0 } else { row })
}
