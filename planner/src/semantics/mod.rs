//! What SQL means: one pass over a plan before DataFusion's optimizer.
//!
//! [`plan::meaning`] gives every expression the types and the meaning PostgreSQL gives it. A
//! function that is not in the registry is refused with `0A000`.
//!
//! The pass can be run again over its own result and changes nothing then.
//!
//! * [`Operators`]: operators keep their SQL names until their types are known.
//! * [`TypeNames`]: types in casts are PostgreSQL's.
//! * [`coerce`], [`compare`], [`windows`]: expressions; [`plan`], [`setops`]: nodes.

pub mod aggregates;
pub mod coerce;
pub mod compare;
pub mod distinct;
pub mod large_constants;
mod missing;
pub mod plan;
pub mod series;
pub mod setops;
pub mod values;
pub mod windows;

use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, TypePlanner,
};
use datafusion::logical_expr::{Expr, GetFieldAccess, LogicalPlan, ScalarUDF};
use quorate_batch::error::{OrDf as _, OrSql as _};
use quorate_batch::functions::adapter::{self as function, raw_call};
use quorate_catalog::ColumnDef;
use quorate_functions::REGISTRY;
use quorate_functions::resolve::postgres;
use quorate_syntax::spelling::ONE_SIDED;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use sqlparser::ast::{self, BinaryOperator};

/// Registers the functions, and the planners of `VALUES` and of functions in `FROM`.
pub fn register(state: SessionState) -> SqlResult<SessionState> {
    let mut state = quorate_batch::functions::register(state)?;
    state.register_relation_planner(Arc::new(series::SeriesRelations)).or_sql()?;
    state.register_relation_planner(Arc::new(values::ValuesRelations)).or_sql()?;
    Ok(state)
}

/// What a function is called by its name in SQL text: ours, or one that answers why there is none.
/// `None`: an aggregate or window function, or no function at all.
pub fn function_named(state: &SessionState, name: &str) -> Option<Arc<ScalarUDF>> {
    let ours = |f: &&Arc<ScalarUDF>| function::called(f).is_some() || REGISTRY.is_value(name);
    if let Some(function) = state.scalar_functions().get(name).filter(ours) {
        return Some(Arc::clone(function));
    }
    let other = state.aggregate_functions().contains_key(name)
        || state.window_functions().contains_key(name);
    (!other && postgres::knows(name)).then(|| missing::missing(name))
}

/// The plan after DataFusion's analyzer and its checks.
pub fn checked(plan: LogicalPlan, state: &SessionState) -> SqlResult<LogicalPlan> {
    state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {}).or_sql()
}

/// An expression of a type brought to the type of the column it is assigned to.
pub fn assignment_cast(expr: Expr, from: &PgType, to: &ColumnDef) -> SqlResult<Expr> {
    coerce::assignment(expr, *from, to.ty, &to.name)
}

/// A cell of VALUES as DataFusion planned it, brought to the type of the column it goes to.
pub fn assigned_cell(expr: Expr, to: &ColumnDef) -> SqlResult<Expr> {
    let none = DFSchema::empty();
    let expr = coerce::expression(coerce::without_silent_cast(expr), &none).or_sql()?.data;
    let from = coerce::arg(&expr, &none)?.ty;
    assignment_cast(expr, &from, to)
}

/// Gives operators our functions, whose types follow PostgreSQL's rules.
#[derive(Debug)]
pub struct Operators;

fn function_of(op: &BinaryOperator) -> Option<&'static str> {
    Some(match op {
        BinaryOperator::Plus => "pg_add",
        BinaryOperator::Minus => "pg_sub",
        BinaryOperator::Multiply => "pg_mul",
        BinaryOperator::Divide => "pg_div",
        BinaryOperator::Modulo => "pg_mod",
        BinaryOperator::StringConcat => "pg_concat",
        BinaryOperator::Eq => "pg_eq",
        BinaryOperator::NotEq => "pg_ne",
        BinaryOperator::Lt => "pg_lt",
        BinaryOperator::LtEq => "pg_le",
        BinaryOperator::Gt => "pg_gt",
        BinaryOperator::GtEq => "pg_ge",
        BinaryOperator::PGExp | BinaryOperator::BitwiseXor => "pg_pow",
        BinaryOperator::PGBitwiseXor => "pg_bitxor",
        BinaryOperator::BitwiseAnd => "pg_bitand",
        BinaryOperator::BitwiseOr => "pg_bitor",
        BinaryOperator::PGBitwiseShiftLeft => "pg_shl",
        BinaryOperator::PGBitwiseShiftRight => "pg_shr",
        BinaryOperator::PGRegexMatch => "pg_match",
        BinaryOperator::PGRegexIMatch => "pg_imatch",
        BinaryOperator::PGRegexNotMatch => "pg_not_match",
        BinaryOperator::PGRegexNotIMatch => "pg_not_imatch",
        BinaryOperator::Arrow => "pg_json_get",
        BinaryOperator::LongArrow => "pg_json_text",
        BinaryOperator::HashArrow => "pg_json_path",
        BinaryOperator::HashMinus => "pg_json_delete",
        BinaryOperator::HashLongArrow => "pg_json_path_text",
        BinaryOperator::AtArrow => "pg_contains",
        BinaryOperator::ArrowAt => "pg_contained",
        BinaryOperator::Question => "pg_json_has",
        BinaryOperator::QuestionPipe => "pg_json_has_any",
        BinaryOperator::QuestionAnd => "pg_json_has_all",
        BinaryOperator::PGOverlap => "pg_overlaps",
        BinaryOperator::AtAt => "pg_ts_match",
        BinaryOperator::AtQuestion => "pg_path_exists",
        BinaryOperator::AndLt => "pg_overleft",
        BinaryOperator::AndGt => "pg_overright",
        BinaryOperator::PGStartsWith => "starts_with",
        BinaryOperator::Custom(symbol) if symbol == "-|-" => "pg_adjacent",
        BinaryOperator::LtDashGt => "pg_ts_phrase",
        BinaryOperator::Custom(symbol) if symbol == "<<=" => "pg_within",
        BinaryOperator::Custom(symbol) if symbol == ">>=" => "pg_around",
        BinaryOperator::PGCustomBinaryOperator(name) if name[0] == ONE_SIDED => {
            return name.get(1).and_then(|name| REGISTRY.known(name));
        }
        _ => return None,
    })
}

impl ExprPlanner for Operators {
    fn plan_binary_op(
        &self,
        expr: RawBinaryExpr,
        _schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        let Some(name) = function_of(&expr.op) else { return Ok(PlannerResult::Original(expr)) };
        if let BinaryOperator::PGCustomBinaryOperator(_) = &expr.op {
            return Ok(PlannerResult::Planned(raw_call(name, vec![expr.right])));
        }
        Ok(PlannerResult::Planned(raw_call(name, vec![expr.left, expr.right])))
    }

    fn plan_array_literal(
        &self,
        exprs: Vec<Expr>,
        _schema: &DFSchema,
    ) -> DfResult<PlannerResult<Vec<Expr>>> {
        if exprs.is_empty() {
            // What it is cast to says what it holds.
            let empty = ScalarValue::Utf8(Some(String::from("{}")));
            return Ok(PlannerResult::Planned(Expr::Literal(empty, None)));
        }
        Ok(PlannerResult::Planned(raw_call("pg_array", exprs)))
    }

    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        _schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawFieldAccessExpr>> {
        let RawFieldAccessExpr { field_access, expr } = access;
        let field_access = match field_access {
            // A text between the brackets.
            GetFieldAccess::NamedStructField { name } => {
                GetFieldAccess::ListIndex { key: Box::new(Expr::Literal(name, None)) }
            }
            other => other,
        };
        Ok(match field_access {
            GetFieldAccess::ListIndex { key } => {
                // All subscripts together name an element.
                let args = match expr {
                    Expr::ScalarFunction(call)
                        if function::called(&call.func) == Some("pg_subscript") =>
                    {
                        call.args.into_iter().chain([*key]).collect()
                    }
                    expr => vec![expr, *key],
                };
                PlannerResult::Planned(raw_call("pg_subscript", args))
            }
            GetFieldAccess::ListRange { start, stop, .. } => {
                PlannerResult::Planned(raw_call("pg_slice", vec![expr, *start, *stop]))
            }
            field_access => PlannerResult::Original(RawFieldAccessExpr { field_access, expr }),
        })
    }

    /// DataFusion's `substr` knows neither bytes nor patterns.
    fn plan_substring(&self, args: Vec<Expr>) -> DfResult<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(raw_call("substring", args)))
    }
}

/// Types in casts and definitions are PostgreSQL's, modifiers and all.
#[derive(Debug)]
pub struct TypeNames;

impl TypePlanner for TypeNames {
    fn plan_type_field(&self, ty: &ast::DataType) -> DfResult<Option<FieldRef>> {
        Ok(Some(Arc::new(quorate_catalog::pg_type(ty).or_df()?.field("", true))))
    }
}
