//! The registry's functions as DataFusion's.

pub mod adapter;
mod kernels;
mod membership;
pub mod once;

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::expr::{Placeholder, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use quorate_functions::registry::{Code, Function, REGISTRY, Signature as Types};
use quorate_functions::session::SessionValue;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use crate::aggregates::PgAggregate;
use crate::error::{OrSql as _, to_datafusion};
use crate::exec::Slot;
use crate::scalar::Scalar as _;
use adapter::PgFunction;

/// A function of the session: only a name to find; it becomes a placeholder before any pass.
#[derive(Debug, PartialEq, Eq, Hash)]
struct SessionFunction {
    name: &'static str,
    value: SessionValue,
    ty: PgType,
    signature: Signature,
}

impl ScalarUDFImpl for SessionFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Ok(self.ty.arrow())
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Err(to_datafusion(SqlError::internal(format!("{} is not bound to a session", self.name))))
    }
}

/// A function with a constant result, whatever its arguments.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ConstantFunction {
    name: &'static str,
    value: ScalarValue,
    ty: PgType,
    signature: Signature,
}

impl ScalarUDFImpl for ConstantFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Ok(self.value.data_type())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(self.ty.field(self.name, true)))
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Ok(ColumnarValue::Scalar(self.value.clone()))
    }
}

/// A function whose calls are replaced by a value; `None` for any other.
fn of_value(function: &Function) -> SqlResult<Option<ScalarUDF>> {
    let name = function.name;
    let (ty, arguments) = match &function.signature {
        Types::Fixed(overload) => (overload.ret, TypeSignature::Nullary),
        Types::Any(ret) => {
            (*ret, TypeSignature::OneOf(vec![TypeSignature::VariadicAny, TypeSignature::Nullary]))
        }
        Types::Rule(_) => return Ok(None),
    };
    Ok(match &function.code {
        Code::SessionValue(value) => {
            let signature = Signature::new(arguments, Volatility::Volatile);
            Some(ScalarUDF::new_from_impl(SessionFunction { name, value: *value, ty, signature }))
        }
        Code::Constant(value) => {
            let signature = Signature::new(arguments, Volatility::Immutable);
            let value = value.to_scalar(ty)?;
            Some(ScalarUDF::new_from_impl(ConstantFunction { name, value, ty, signature }))
        }
        Code::Row(_) | Code::Expanded | Code::Session => None,
    })
}

/// Registers our functions and aggregates over DataFusion's of the same names.
pub fn register(mut state: SessionState) -> SqlResult<SessionState> {
    for function in REGISTRY.all() {
        if let Some(function) = of_value(function)? {
            state.register_udf(Arc::new(function)).or_sql()?;
        }
    }
    for name in REGISTRY.names() {
        state.register_udf(PgFunction::udf(name)).or_sql()?;
    }
    if let Some(bool_and) = state.aggregate_functions().get("bool_and").cloned() {
        let every = bool_and.as_ref().clone().with_aliases(["every"]);
        state.register_udaf(Arc::new(every)).or_sql()?;
    }
    for aggregate in PgAggregate::all() {
        state.register_udaf(aggregate).or_sql()?;
    }
    Ok(state)
}

fn slot_of(value: SessionValue) -> Slot {
    match value {
        SessionValue::TxnTime => Slot::TxnTime,
        SessionValue::StatementTime => Slot::StatementTime,
        SessionValue::NodeStart => Slot::NodeStart,
        SessionValue::CurrentDate => Slot::CurrentDate,
        SessionValue::LocalTimestamp => Slot::LocalTimestamp,
        SessionValue::LocalTime => Slot::LocalTime,
        SessionValue::CurrentTime => Slot::CurrentTime,
        SessionValue::SessionUser => Slot::SessionUser,
        SessionValue::User => Slot::User,
        SessionValue::Database => Slot::Database,
        SessionValue::BackendPid => Slot::BackendPid,
        SessionValue::Schema => Slot::Schema,
    }
}

/// Turns a call of a session function into the placeholder of its value.
pub fn session_placeholder(expr: Expr) -> DfResult<Transformed<Expr>> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = &expr else {
        return Ok(Transformed::no(expr));
    };
    let any: &dyn std::any::Any = func.inner().as_ref();
    let Some(function) = any.downcast_ref::<SessionFunction>().filter(|_| args.is_empty()) else {
        return Ok(Transformed::no(expr));
    };
    let (slot, ty) = (slot_of(function.value), function.ty);
    let field = Arc::new(ty.field("", true));
    Ok(Transformed::yes(Expr::Placeholder(Placeholder::new_with_field(
        slot.placeholder(),
        Some(field),
    ))))
}
