//! Rows of subqueries as JSON: `to_json((SELECT r FROM … AS r))` is
//! `(SELECT to_json(r) FROM … AS r)`.

use std::ops::ControlFlow;

use quorate_functions::json::JSON_ROW;
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident,
    ObjectName, Query, SelectItem, SetExpr, Statement, TableFactor, Value,
};

/// Rewrites them.
pub(super) fn of_subqueries(statement: &mut Statement) {
    let _ = walk::expressions_mut(statement, |expr| {
        if let Some(inside) = inside(expr) {
            *expr = inside;
        }
        ControlFlow::<()>::Continue(())
    });
}

fn inside(expr: &Expr) -> Option<Expr> {
    let Expr::Function(function) = expr else { return None };
    let name = function.name.to_string().to_lowercase();
    if !["row_to_json", "to_json", "to_jsonb"].contains(&name.as_str()) {
        return None;
    }
    let FunctionArguments::List(list) = &function.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))] = list.args.as_slice() else {
        return None;
    };
    let mut query = subquery(arg)?.clone();
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let [SelectItem::UnnamedExpr(row)] = select.projection.as_mut_slice() else { return None };
    let Expr::Identifier(of) = &*row else { return None };
    if let [from] = select.from.as_slice()
        && let (TableFactor::Derived { subquery, alias: Some(alias), .. }, true) =
            (&from.relation, from.joins.is_empty() && select.selection.is_none())
        && folded(&alias.name) == folded(of)
        && let Some(parts) = parts(subquery)
    {
        return Some(of_parts(function, parts));
    }
    let alias = |factor: &TableFactor| match factor {
        TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Table { alias: Some(alias), .. } => folded(&alias.name) == folded(of),
        _ => false,
    };
    if !select.from.iter().any(|from| alias(&from.relation)) {
        return None;
    }
    let mut function = function.clone();
    if let FunctionArguments::List(list) = &mut function.args {
        list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(row.clone()))];
    }
    *row = Expr::Function(function);
    Some(Expr::Subquery(Box::new(query)))
}

/// Names and values of a query without FROM: it has one row.
fn parts(query: &Query) -> Option<Vec<Expr>> {
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    let plain = query.with.is_none() && query.limit_clause.is_none() && select.from.is_empty();
    if !plain || select.selection.is_some() || select.distinct.is_some() {
        return None;
    }
    let mut parts = Vec::new();
    for item in &select.projection {
        let (name, value) = match item {
            SelectItem::ExprWithAlias { expr, alias } => (folded(alias), expr),
            SelectItem::UnnamedExpr(expr @ Expr::Identifier(name)) => (folded(name), expr),
            SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(names)) => {
                (folded(names.last()?), expr)
            }
            _ => return None,
        };
        parts.extend([Expr::value(Value::SingleQuotedString(name)), value.clone()]);
    }
    Some(parts)
}

/// The function of an object made of names and values.
fn of_parts(function: &Function, parts: Vec<Expr>) -> Expr {
    let parts = parts.into_iter().map(|part| FunctionArg::Unnamed(FunctionArgExpr::Expr(part)));
    let args = |args| {
        FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: vec![],
        })
    };
    let row = Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new(JSON_ROW)]),
        args: args(parts.collect()),
        ..function.clone()
    });
    Expr::Function(Function {
        args: args(vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(row))]),
        ..function.clone()
    })
}

fn subquery(expr: &Expr) -> Option<&Query> {
    match expr {
        Expr::Nested(inner) => subquery(inner),
        Expr::Subquery(query) => Some(query),
        _ => None,
    }
}
