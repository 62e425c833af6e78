//! An operand that a construct reads several times and must compute only once.
//!
//! `coalesce(a, b)` becomes `CASE WHEN a IS NOT NULL THEN a ELSE b END`. Copies of `a` are wrong if
//! it has effects (`nextval`), and nested constructs double the plan with each level. Such an
//! operand is bound instead: `pg_once(a, body)`, where `body` reads a marker in place of `a`.
//! Both stay visible to all passes until [`bind`] makes a function that can be executed.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr::{Exists, InSubquery, ScalarFunction};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use quorate_types::error::SqlError;

use crate::error::to_datafusion;

/// Nodes of an operand that is still copied.
const COPIED_NODES_MAX: usize = 100;

/// The pass that bound an operand. One pass never puts its marker into the body of another of its
/// own bindings, so this is enough to match markers and bindings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Pass {
    /// `quorate_planner::semantics::coerce` and `quorate_planner::semantics::compare`.
    Meaning,
    /// The passes that make a plan executable.
    Physical,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Role {
    /// Takes the operand and the body.
    Binding(Pass),
    /// Stands for the operand in the body.
    Marker(Pass, FieldRef),
    /// Takes the operand, then what else the body reads of the row.
    Bound(Body),
}

/// A body whose marker and columns have become the arguments of a function.
#[derive(Debug)]
struct Body {
    expr: Expr,
    /// Planned at the first call, when the types of the arguments are known.
    planned: OnceLock<(SchemaRef, Arc<dyn PhysicalExpr>)>,
}

impl PartialEq for Body {
    fn eq(&self, other: &Self) -> bool {
        self.expr == other.expr
    }
}

impl Eq for Body {}

impl Hash for Body {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.expr.hash(state);
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Once {
    role: Role,
    signature: Signature,
}

fn call(role: Role, args: Vec<Expr>) -> Expr {
    let any = vec![TypeSignature::VariadicAny, TypeSignature::Nullary];
    // No rule folds, moves or shares a volatile call.
    let signature = Signature::one_of(any, Volatility::Volatile);
    ScalarUDF::new_from_impl(Once { role, signature }).call(args)
}

fn role(expr: &Expr) -> Option<&Role> {
    let Expr::ScalarFunction(call) = expr else { return None };
    role_of(&call.func)
}

fn role_of(function: &ScalarUDF) -> Option<&Role> {
    let any: &dyn std::any::Any = function.inner().as_ref();
    any.downcast_ref::<Once>().map(|once| &once.role)
}

/// Whether a function is a binding or a marker.
pub fn is_one(function: &ScalarUDF) -> bool {
    role_of(function).is_some()
}

/// Whether an expression has a binding.
pub fn occurs(expr: &Expr) -> bool {
    expr.exists(|part| Ok(role(part).is_some())).unwrap_or(true)
}

/// Whether this node can give another value each time, or has an effect.
pub fn is_volatile_node(expr: &Expr) -> bool {
    expr.is_volatile_node() && role(expr).is_none()
}

/// Whether an expression or one of its subqueries has such a node.
pub fn is_volatile(expr: &Expr) -> bool {
    let found = expr.exists(|expr| match expr {
        Expr::ScalarSubquery(subquery)
        | Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. }) => Ok(has_volatile(&subquery.subquery)),
        other => Ok(is_volatile_node(other)),
    });
    found.unwrap_or(true)
}

/// Whether any expression of a plan is volatile.
pub fn has_volatile(plan: &LogicalPlan) -> bool {
    let found = plan.exists(|node| Ok(node.expressions().iter().any(is_volatile)));
    found.unwrap_or(true)
}

/// Whether an expression is too large to be copied.
pub fn is_large(expr: &Expr) -> bool {
    let mut nodes = 0;
    let found = expr.exists(|_| {
        nodes += 1;
        Ok(nodes > COPIED_NODES_MAX)
    });
    found.unwrap_or(true)
}

/// The expression that `body` builds around an operand with this field.
///
/// # Errors
/// Any error of `body`.
pub fn with<E>(
    pass: Pass,
    (operand, field): (Expr, &FieldRef),
    body: impl FnOnce(Expr) -> Result<Expr, E>,
) -> Result<Expr, E> {
    let field = Arc::new(field.as_ref().clone().with_name("").with_nullable(true));
    let body = body(call(Role::Marker(pass, field), vec![]))?;
    Ok(call(Role::Binding(pass), vec![operand, body]))
}

/// The operand and the body of a binding, or any other expression alone.
pub fn parts(expr: Expr) -> (Expr, Option<Expr>) {
    match expr {
        Expr::ScalarFunction(mut call)
            if role_of(&call.func) == Some(&Role::Binding(Pass::Meaning)) =>
        {
            let body = call.args.pop().unwrap_or_default();
            (call.args.pop().unwrap_or_default(), Some(body))
        }
        other => (other, None),
    }
}

/// The binding of these [`parts`].
pub fn of_parts(operand: Expr, body: Expr) -> Expr {
    call(Role::Binding(Pass::Meaning), vec![operand, body])
}

fn argument_name(place: usize) -> String {
    format!("argument{place}")
}

/// Replaces the bindings in an expression by functions that can be executed.
pub fn bind(expr: Expr) -> DfResult<Transformed<Expr>> {
    expr.transform_up(|expr| {
        let pass = match role(&expr) {
            Some(Role::Binding(pass)) => *pass,
            _ => return Ok(Transformed::no(expr)),
        };
        let Expr::ScalarFunction(ScalarFunction { mut args, .. }) = expr else {
            return Err(to_datafusion(SqlError::internal("a binding is a call")));
        };
        let body = args.pop().unwrap_or_default().transform_down(|part| {
            let place = match (role(&part), &part) {
                (Some(Role::Marker(of, _)), _) if *of == pass => 0,
                (Some(Role::Marker(..)), _) | (_, Expr::Column(_) | Expr::ScalarSubquery(_)) => {
                    args.push(part);
                    args.len() - 1
                }
                _ => return Ok(Transformed::no(part)),
            };
            let argument = Expr::Column(Column::new_unqualified(argument_name(place)));
            Ok(Transformed::new(argument, true, TreeNodeRecursion::Jump))
        })?;
        let body = Body { expr: body.data, planned: OnceLock::new() };
        Ok(Transformed::yes(call(Role::Bound(body), args)))
    })
}

impl Body {
    fn schema(arguments: &[FieldRef]) -> Schema {
        let named = |(place, field): (usize, &FieldRef)| {
            field.as_ref().clone().with_name(argument_name(place)).with_nullable(true)
        };
        Schema::new(arguments.iter().enumerate().map(named).collect::<Vec<_>>())
    }

    fn plan(&self, arguments: &[FieldRef]) -> DfResult<&(SchemaRef, Arc<dyn PhysicalExpr>)> {
        if let Some(planned) = self.planned.get() {
            return Ok(planned);
        }
        let schema = DFSchema::try_from(Self::schema(arguments))?;
        let (props, context) = (ExecutionProps::new(), PhysicalPlanningContext::default());
        let expr = create_physical_expr(&self.expr, &schema, &props, &context)?;
        Ok(self.planned.get_or_init(|| (Arc::clone(schema.inner()), expr)))
    }
}

impl ScalarUDFImpl for Once {
    fn name(&self) -> &str {
        match self.role {
            Role::Marker(..) => "pg_operand",
            Role::Binding(_) | Role::Bound(_) => "pg_once",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Err(to_datafusion(SqlError::internal("the type of a binding comes from its fields")))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let field = match (&self.role, args.arg_fields) {
            (Role::Marker(_, field), _) | (Role::Binding(_), [_, field]) => Arc::clone(field),
            (Role::Binding(_), _) => {
                return Err(to_datafusion(SqlError::internal("a binding of nothing")));
            }
            (Role::Bound(body), arguments) => {
                let (schema, expr) = body.plan(arguments)?;
                expr.return_field(schema)?
            }
        };
        Ok(Arc::new(field.as_ref().clone().with_name(self.name()).with_nullable(true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let Role::Bound(body) = &self.role else {
            return Err(to_datafusion(SqlError::internal("an operand was not bound")));
        };
        let (schema, expr) = body.plan(&args.arg_fields)?;
        let rows = args.number_rows;
        let columns = args.args.into_iter().map(|value| crate::memory::column(value, rows));
        let (schema, columns) = (Arc::clone(schema), columns.collect::<DfResult<_>>()?);
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        expr.evaluate(&RecordBatch::try_new_with_options(schema, columns, &options)?)
    }
}
