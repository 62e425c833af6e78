//! Window functions and aggregates: the types of their arguments, what they are ordered by, and
//! frames.
//!
//! DataFusion computes them. Of `lag`, `lead`, `nth_value` and `ntile` it knows those whose offset
//! is a number in the text; a `RowFunction` computes the others.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int32Array, new_null_array};
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int32Type};
use datafusion::common::{
    DFSchema, Result as DfResult, ScalarValue, get_required_group_by_exprs_indices,
};
use datafusion::logical_expr::expr::{AggregateFunction, Sort, WindowFunction};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Cast, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, PartitionEvaluator, Signature,
    Volatility, Window, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
    WindowUDF, WindowUDFImpl,
};
use quorate_batch::aggregates;
use quorate_batch::error::{OrDf as _, OrSql as _};
use quorate_functions::resolve;
use quorate_functions::resolve::common::common_type;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::numeric::Numeric;
use quorate_types::{PgType, datetime, zone};
use sqlparser::ast;

use super::coerce::{arg, boolean, convert, labelled, told_type};
use super::compare::sort_key;

fn sorts(sorts: Vec<Sort>, schema: &DFSchema) -> SqlResult<Vec<Sort>> {
    let mut keys: Vec<Sort> = Vec::with_capacity(sorts.len());
    for sort in sorts {
        let expr = sort_key(sort.expr, schema)?;
        // A key that is named again orders nothing.
        if !keys.iter().any(|known| known.expr == expr) {
            keys.push(Sort { expr, ..sort });
        }
    }
    Ok(keys)
}

/// An aggregate.
pub fn aggregate(mut function: AggregateFunction, schema: &DFSchema) -> SqlResult<Expr> {
    let params = &mut function.params;
    let args = std::mem::take(&mut params.args);
    params.args =
        super::aggregates::arguments(function.func.name(), args, params.distinct, schema)?;
    params.order_by = sorts(std::mem::take(&mut params.order_by), schema)?;
    if let Some(filter) = params.filter.take() {
        params.filter = Some(Box::new(boolean(*filter, "FILTER", schema)?));
    }
    if let Some(settled) = aggregates::settled(function.func.name()) {
        function.func = settled;
    }
    Ok(Expr::AggregateFunction(function))
}

/// A window function, or an aggregate over a window.
pub fn window(mut function: WindowFunction, schema: &DFSchema) -> SqlResult<Expr> {
    let params = &mut function.params;
    let args = std::mem::take(&mut params.args);
    params.args = match &function.fun {
        WindowFunctionDefinition::AggregateUDF(udaf) => {
            let args = super::aggregates::arguments(udaf.name(), args, params.distinct, schema)?;
            if let Some(ours) = aggregates::for_windows(udaf.name()) {
                function.fun = WindowFunctionDefinition::AggregateUDF(ours);
            }
            args
        }
        WindowFunctionDefinition::WindowUDF(udwf) => {
            let name = udwf.name();
            let Some(name) =
                quorate_functions::aggregates::EQUAL_WINDOWS.iter().find(|known| **known == name)
            else {
                return Err(SqlError::unsupported(format_args!("the window function {name}")));
            };
            let args = arguments(name, args, schema)?;
            if !is_plain(name, &args) {
                function.fun = WindowFunctionDefinition::WindowUDF(RowFunction::udwf(name));
            }
            args
        }
    };
    let ordered_by = params.order_by.first().map(|sort| arg(&sort.expr, schema)).transpose()?;
    params.order_by = sorts(std::mem::take(&mut params.order_by), schema)?;
    params.partition_by = std::mem::take(&mut params.partition_by)
        .into_iter()
        .map(|e| sort_key(e, schema))
        .collect::<SqlResult<_>>()?;
    if let Some(filter) = params.filter.take() {
        params.filter = Some(Box::new(boolean(*filter, "FILTER", schema)?));
    }
    if let (WindowFrameUnits::Range, Some(by)) = (params.window_frame.units, ordered_by) {
        let key = params.order_by[0].expr.get_type(schema).or_sql()?;
        let frame = std::mem::replace(&mut params.window_frame, WindowFrame::new(None));
        params.window_frame = range_frame(frame, by.ty, &key)?;
    }
    Ok(Expr::WindowFunction(Box::new(function)))
}

/// The arguments with their types settled.
fn arguments(name: &str, mut args: Vec<Expr>, schema: &DFSchema) -> SqlResult<Vec<Expr>> {
    let types = args.iter().map(|e| arg(e, schema)).collect::<SqlResult<Vec<_>>>()?;
    let fail = || resolve::undefined_function(name, &types);
    let most = match name {
        "lag" | "lead" => 3,
        "nth_value" => 2,
        "first_value" | "last_value" | "ntile" => 1,
        _ => 0,
    };
    let least = if name == "nth_value" { 2 } else { most.min(1) };
    if !(least..=most).contains(&args.len()) {
        return Err(fail());
    }
    let offset = if name == "ntile" { 0 } else { 1 };
    if let (Some(expr), Some(from)) = (args.get_mut(offset), types.get(offset)) {
        if !matches!(from.ty, PgType::Unknown | PgType::Int2 | PgType::Int4) {
            return Err(fail());
        }
        *expr = convert(std::mem::take(expr), from.ty, PgType::Int4, false)?;
    }
    if matches!(name, "ntile") || args.is_empty() {
        return Ok(args);
    }
    let mut ty = types[0].ty;
    if let (Some(default), Some(from)) = (args.get_mut(2), types.get(2)) {
        ty = common_type(name, &[types[0].clone(), from.clone()]).map_err(|_| fail())?;
        *default = convert(std::mem::take(default), from.ty, ty, false)?;
    } else if ty == PgType::Unknown {
        let message = "could not determine polymorphic type because input has type unknown";
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let value = convert(std::mem::take(&mut args[0]), types[0].ty, ty, false)?;
    // The result is of the type without its modifier.
    let modified = told_type(&value, schema).or_sql()?.is_some_and(|name| name.ends_with(')'));
    let plain = match ty {
        PgType::Numeric(_) => None,
        ty => Some(ty.without_modifier()),
    };
    args[0] = if modified { labelled(value, plain, schema)? } else { value };
    Ok(args)
}

/// Whether DataFusion computes the call as PostgreSQL does.
fn is_plain(name: &str, args: &[Expr]) -> bool {
    let literal = |i: usize| match args.get(i) {
        Some(Expr::Literal(value, _)) => Some(value),
        _ => None,
    };
    let positive = |i: usize| matches!(literal(i), Some(ScalarValue::Int32(Some(1..))));
    match name {
        "lag" | "lead" => {
            let offset = matches!(literal(1), Some(ScalarValue::Int32(Some(_))));
            (args.len() < 2 || offset) && (args.len() < 3 || literal(2).is_some())
        }
        "nth_value" => positive(1),
        "ntile" => positive(0),
        _ => true,
    }
}

/// The window with aliases where keys are left out of a PARTITION BY that others of them determine,
/// as GROUP BY does: DataFusion does not sort by them, and then misses their order.
fn with_fewest_keys(mut window: Window) -> Window {
    let below = Arc::clone(window.input.schema());
    for expr in &mut window.window_expr {
        let name = expr.schema_name().to_string();
        let Expr::WindowFunction(function) = expr else { continue };
        let keys = &mut function.params.partition_by;
        let names: Vec<String> = keys.iter().map(|key| key.schema_name().to_string()).collect();
        let Some(needed) = get_required_group_by_exprs_indices(&below, &names) else { continue };
        if needed.len() < keys.len() {
            *keys = needed.into_iter().map(|i| keys[i].clone()).collect();
            *expr = std::mem::take(expr).alias(name);
        }
    }
    window
}

/// The results of a window as the nodes above know them. DataFusion counts rows in unsigned
/// numbers, PostgreSQL in `bigint`, and `ntile` in `integer`. And each function stands there once
/// and without an alias: of equal ones DataFusion would make a common expression, which a window
/// function cannot be.
pub fn shown(window: Window) -> SqlResult<LogicalPlan> {
    let before = window.input.schema().fields().len();
    let schema = Arc::clone(&window.schema);
    let window = with_fewest_keys(window);
    let counted = |field: &Field| *field.data_type() == DataType::UInt64;
    let aliased = |expr: &Expr| matches!(expr, Expr::Alias(_));
    if !schema.fields().iter().any(|field| counted(field))
        && !window.window_expr.iter().any(aliased)
    {
        return Ok(LogicalPlan::Window(window));
    }
    let mut functions: Vec<Expr> = Vec::with_capacity(window.window_expr.len());
    let mut places: Vec<usize> = (0..before).collect();
    for expr in window.window_expr {
        let expr = expr.unalias();
        let known = functions.iter().position(|known| *known == expr);
        places.push(before + known.unwrap_or(functions.len()));
        if known.is_none() {
            functions.push(expr);
        }
    }
    let window = Window::try_new(functions, window.input).or_sql()?;
    let mut exprs = Vec::with_capacity(places.len());
    for (place, (qualifier, field)) in places.into_iter().zip(schema.iter()) {
        let (from, own) = window.schema.qualified_field(place);
        let mut expr = Expr::Column((from, own).into());
        if counted(own) {
            let ntile = |expr: &Expr| match expr {
                Expr::WindowFunction(of) => of.fun.name() == "ntile",
                _ => false,
            };
            let own = place.checked_sub(before).and_then(|i| window.window_expr.get(i));
            let ty = if own.is_some_and(ntile) { DataType::Int32 } else { DataType::Int64 };
            expr = Expr::Cast(Cast::new(Box::new(expr), ty));
        }
        let same =
            matches!(&expr, Expr::Column(_)) && from == qualifier && own.name() == field.name();
        exprs.push(if same {
            expr
        } else {
            expr.alias_qualified(qualifier.cloned(), field.name())
        });
    }
    LogicalPlanBuilder::from(LogicalPlan::Window(window)).project(exprs).or_sql()?.build().or_sql()
}

/// A RANGE frame as DataFusion can find its ends.
fn range_frame(frame: WindowFrame, by: PgType, key: &DataType) -> SqlResult<WindowFrame> {
    let free = |bound: &WindowFrameBound| match bound {
        WindowFrameBound::CurrentRow => true,
        WindowFrameBound::Preceding(by) | WindowFrameBound::Following(by) => by.is_null(),
    };
    if free(&frame.start_bound) && free(&frame.end_bound) {
        // Without an offset the ends are ends of groups of equal rows, whatever their type.
        let dated = key.is_temporal() && !matches!(key, DataType::Time64(_));
        let known = key.is_numeric() || key.is_string() || dated || key.is_null();
        return Ok(match known || *key == DataType::Boolean {
            true => frame,
            false => WindowFrame::new_bounds(
                WindowFrameUnits::Groups,
                frame.start_bound,
                frame.end_bound,
            ),
        });
    }
    let bound = |bound: WindowFrameBound| {
        Ok::<_, SqlError>(match bound {
            WindowFrameBound::Preceding(ScalarValue::Utf8(Some(text))) => {
                WindowFrameBound::Preceding(distance(&text, by)?)
            }
            WindowFrameBound::Following(ScalarValue::Utf8(Some(text))) => {
                WindowFrameBound::Following(distance(&text, by)?)
            }
            other => other,
        })
    };
    let (start, end) = (bound(frame.start_bound)?, bound(frame.end_bound)?);
    Ok(WindowFrame::new_bounds(WindowFrameUnits::Range, start, end))
}

/// The offsets of a frame as DataFusion's planner reads them: text of one kind or another.
pub fn read_offsets(expr: &mut ast::Expr) {
    let ast::Expr::Function(call) = expr else { return };
    let Some(ast::WindowType::WindowSpec(spec)) = &mut call.over else { return };
    let Some(frame) = &mut spec.window_frame else { return };
    for bound in std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound) {
        let (ast::WindowFrameBound::Preceding(Some(offset))
        | ast::WindowFrameBound::Following(Some(offset))) = bound
        else {
            continue;
        };
        let text = match offset.as_ref() {
            ast::Expr::Cast { expr, data_type: ast::DataType::Interval { .. }, .. } => expr,
            _ => &*offset,
        };
        if let ast::Expr::Value(value) = text.as_ref()
            && let ast::Value::SingleQuotedString(_) = &value.value
        {
            **offset = ast::Expr::Interval(ast::Interval {
                value: text.clone(),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            });
        }
    }
}

/// How far from the current row a RANGE frame reaches, for a column of a type.
fn distance(text: &str, by: PgType) -> SqlResult<ScalarValue> {
    let refused = |what: &str| SqlError::unsupported(format_args!("RANGE with {what}"));
    let value = match by {
        PgType::Date | PgType::Timestamp | PgType::TimestampTz => {
            let span = datetime::parse_interval(text)?;
            if by == PgType::Date && span.micros != 0 {
                return Err(refused("an offset of less than a day from a date"));
            }
            let days = span.months != 0 || span.days != 0;
            if by == PgType::TimestampTz && days && !zone::current().is_utc() {
                return Err(refused("an offset of days from a timestamp with time zone"));
            }
            quorate_batch::scalar::interval_scalar(span)?
        }
        PgType::Numeric(Some((p, s))) => match Numeric::parse(text)? {
            number @ Numeric::Finite { scale, .. } if i64::from(scale) <= i64::from(s) => {
                ScalarValue::Decimal128(Some(number.to_decimal(p, s)?), p, s)
            }
            _ => return Err(refused("an offset of more digits than the column has")),
        },
        ty if ty.is_integer() || matches!(ty, PgType::Float4 | PgType::Float8) => {
            quorate_batch::scalar::from_text(text, ty)?
        }
        PgType::Numeric(None) => return Err(refused("an offset from a numeric without precision")),
        ty => {
            let message = format!(
                "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {}",
                ty.sql_name()
            );
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    };
    Ok(value)
}

/// `lag`, `lead`, `nth_value` or `ntile` with arguments that are known only row by row.
#[derive(Debug, PartialEq, Eq, Hash)]
struct RowFunction {
    name: &'static str,
    signature: Signature,
}

impl RowFunction {
    fn udwf(name: &'static str) -> Arc<WindowUDF> {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Arc::new(WindowUDF::new_from_impl(Self { name, signature }))
    }
}

impl WindowUDFImpl for RowFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn partition_evaluator(
        &self,
        _args: PartitionEvaluatorArgs,
    ) -> DfResult<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(RowEvaluator { name: self.name, row: 0 }))
    }

    fn field(&self, args: WindowUDFFieldArgs) -> DfResult<FieldRef> {
        let value = args.get_input_field(0).filter(|_| self.name != "ntile");
        let own = Field::new(args.name(), DataType::Int32, true);
        Ok(Arc::new(value.map_or(own, |value| {
            value.as_ref().clone().with_name(args.name()).with_nullable(true)
        })))
    }
}

/// A [`RowFunction`] over one partition.
#[derive(Debug)]
struct RowEvaluator {
    name: &'static str,
    /// The rows whose frames were looked at.
    row: usize,
}

/// The number that a row has as an offset.
fn number_at(offsets: &ArrayRef, row: usize) -> Option<i64> {
    let offsets = offsets.as_primitive::<Int32Type>();
    offsets.is_valid(row).then(|| i64::from(offsets.value(row)))
}

impl RowEvaluator {
    fn not_positive(&self) -> SqlError {
        let state = match self.name {
            "ntile" => SqlState::INVALID_ARGUMENT_FOR_NTILE,
            _ => SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE,
        };
        SqlError::new(state, format!("argument of {} must be greater than zero", self.name))
    }

    /// Buckets of almost the same size; the first ones have a row more.
    fn tiles(&self, count: Option<i64>, rows: usize) -> SqlResult<ArrayRef> {
        let Some(count) = count else { return Ok(new_null_array(&DataType::Int32, rows)) };
        let count = usize::try_from(count).ok().filter(|n| *n > 0);
        let count = count.ok_or_else(|| self.not_positive())?;
        let (size, larger) = (rows / count, rows % count);
        let tile = |row: usize| match row.checked_sub(larger * (size + 1)) {
            None => row / (size + 1),
            Some(rest) => larger + rest / size.max(1),
        };
        let tiles = (0..rows).map(|row| i32::try_from(tile(row) + 1).unwrap_or(i32::MAX));
        Ok(Arc::new(Int32Array::from_iter_values(tiles)))
    }

    /// The value so many rows away, or the row's own default.
    fn shifted(&self, values: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        let none = new_null_array(values[0].data_type(), 1);
        let sign = if self.name == "lag" { -1 } else { 1 };
        let cells: Vec<(usize, usize)> = (0..rows)
            .map(|row| {
                let away = match values.get(1) {
                    Some(offsets) => number_at(offsets, row),
                    None => Some(1),
                };
                let Some(away) = away else { return (1, 0) };
                let there = i64::try_from(row).unwrap_or(i64::MAX).saturating_add(sign * away);
                match usize::try_from(there).ok().filter(|there| *there < rows) {
                    Some(there) => (0, there),
                    None if values.len() > 2 => (2, row),
                    None => (1, 0),
                }
            })
            .collect();
        let mut arrays = vec![values[0].as_ref(), none.as_ref()];
        arrays.extend(values.get(2).map(|defaults| defaults.as_ref()));
        Ok(interleave(&arrays, &cells)?)
    }
}

impl PartitionEvaluator for RowEvaluator {
    fn uses_window_frame(&self) -> bool {
        self.name == "nth_value"
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        if self.name == "ntile" {
            let count = if rows == 0 { None } else { number_at(&values[0], 0) };
            return self.tiles(count, rows).or_df();
        }
        self.shifted(values, rows)
    }

    fn evaluate(&mut self, values: &[ArrayRef], range: &Range<usize>) -> DfResult<ScalarValue> {
        let row = self.row;
        self.row += 1;
        let none = || ScalarValue::try_from(values[0].data_type());
        let Some(n) = number_at(&values[1], row) else { return none() };
        let n = usize::try_from(n)
            .ok()
            .filter(|n| *n > 0)
            .ok_or_else(|| self.not_positive())
            .or_df()?;
        match range.start + n - 1 {
            there if there < range.end => ScalarValue::try_from_array(&values[0], there),
            _ => none(),
        }
    }
}
