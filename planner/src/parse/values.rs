//! Rows, fields, slices and casts to domains as the calls that compute them. Names are resolved
//! before: until then brackets and dots may mean something else.

use std::ops::ControlFlow;

use quorate_catalog::named::looked_up;
use quorate_catalog::{expressions, object_name};
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{AccessExpr, DataType, Expr, Subscript, Value, VisitMut};

use super::rewrite::{self, columns, function, text};

/// A row of these names and values.
pub fn row(fields: impl Iterator<Item = (String, Expr)>) -> Expr {
    function("pg_row", fields.flat_map(|(name, value)| [text(&name), value]).collect())
}

/// Puts the calls there.
pub fn all_to_calls(part: &mut impl VisitMut) -> SqlResult<()> {
    let visit =
        |expr: &mut Expr| to_call(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue);
    walk::expressions_mut(part, visit).break_value().map_or(Ok(()), Err)
}

/// The same for one expression, whose parts are done.
pub fn to_call(expr: &mut Expr) -> SqlResult<()> {
    *expr = match &*expr {
        Expr::Tuple(_) | Expr::Function(_) if let Some(values) = columns(expr) => {
            row((1..).map(|n| format!("f{n}")).zip(values))
        }
        // DataFusion plans the elements without knowing the query around, or its parameters.
        Expr::Array(array) if !array.elem.is_empty() => function("pg_array", array.elem.clone()),
        Expr::CompoundFieldAccess { root, access_chain } => parts(root, access_chain)?,
        // DataFusion would look for a common type by its own rules.
        Expr::IsDistinctFrom(a, b) => function("pg_distinct", vec![*a.clone(), *b.clone()]),
        Expr::IsNotDistinctFrom(a, b) => function("pg_same", vec![*a.clone(), *b.clone()]),
        Expr::Position { expr, r#in } => function("strpos", vec![*r#in.clone(), *expr.clone()]),
        Expr::Cast { data_type: DataType::Custom(name, _), .. } => {
            let Ok(name) = object_name(name) else { return Ok(()) };
            let domain = looked_up(|catalog, _| catalog.user_type(&name)?.domain());
            let Some(domain) = domain.flatten() else { return Ok(()) };
            let not_null = (!domain.nullable).then_some(("", "VALUE IS NOT NULL"));
            let checks =
                domain.checks.iter().map(|check| (check.name.as_str(), check.sql.as_str()));
            not_null.into_iter().chain(checks).try_fold(expr.clone(), |value, (check, sql)| {
                let args = vec![value, condition(sql, expr)?, text(&name), text(check)];
                Ok::<_, SqlError>(function("pg_domain", args))
            })?
        }
        _ => return Ok(()),
    };
    Ok(())
}

/// The condition of a domain about a value.
fn condition(sql: &str, value: &Expr) -> SqlResult<Expr> {
    let mut condition = expressions::parse(sql)?;
    rewrite::plain(&mut condition)?;
    super::subqueries::conditions(&mut condition)?;
    let _ = walk::expressions_mut(&mut condition, |expr| {
        if matches!(expr, Expr::Identifier(name) if folded(name) == "value") {
            *expr = value.clone();
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(condition)
}

/// The name behind a dot; while names are resolved it stands as a literal.
pub fn field_name(field: &Expr) -> SqlResult<Expr> {
    match field {
        Expr::Identifier(name) => Ok(text(&folded(name))),
        Expr::Value(_) => Ok(field.clone()),
        _ => Err(SqlError::unsupported("this part of a value")),
    }
}

fn parts(root: &Expr, chain: &[AccessExpr]) -> SqlResult<Expr> {
    let is_subscript = |access: &AccessExpr| matches!(access, AccessExpr::Subscript(_));
    let is_slice =
        |access: &AccessExpr| matches!(access, AccessExpr::Subscript(Subscript::Slice { .. }));
    let mut value = root.clone();
    for run in chain.chunk_by(|a, b| is_subscript(a) && is_subscript(b)) {
        let (mut args, sliced) = (vec![value], run.iter().any(is_slice));
        for access in run {
            match access {
                AccessExpr::Dot(field) => args.push(field_name(field)?),
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    args.extend(sliced.then(|| Expr::value(Value::Number("1".into(), false))));
                    args.push(index.clone());
                }
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                    args.extend(lower_bound.iter().chain(upper_bound).cloned());
                }
            }
        }
        let name = if sliced {
            "pg_slice"
        } else if is_subscript(&run[0]) {
            "pg_subscript"
        } else {
            "pg_field"
        };
        value = function(name, args);
    }
    Ok(value)
}
