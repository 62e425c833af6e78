//! `COLLATE` with a language: what orders texts gets their keys in their place.
//!
//! A clause moves outward through what only passes texts on, until something orders by it or
//! compares for equality. One that is left then would hold for something else, and is refused.

use std::ops::ControlFlow;

use quorate_syntax::names::{column_name, folded};
use quorate_syntax::spelling::keeps_collations;
use quorate_syntax::walk;
use quorate_types::collation::ICU_SUFFIX;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    BinaryOperator as Op, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, ObjectName, OrderByExpr, OrderByKind, Query, SelectItem, SetExpr,
    Statement, VisitorMut, WindowType,
};
use sqlparser::tokenizer::TokenWithSpan;

use super::rewrite::{function, text};

/// Rewrites a statement.
pub(super) fn to_keys(statement: &mut Statement, tokens: &[TokenWithSpan]) -> SqlResult<()> {
    if !keeps_collations(tokens) {
        return Ok(());
    }
    walk::visit_mut(statement, &mut Keys).break_value().map_or(Ok(()), Err)?;
    if let Statement::Query(query) = statement {
        for_client(query)?;
    }
    let left = walk::expressions(statement, |expr| match expr {
        Expr::Collate { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    match left.is_break() {
        true => Err(SqlError::unsupported("a collation in this place")
            .with_hint("Name it in ORDER BY, or where texts are compared.")),
        false => Ok(()),
    }
}

/// Takes the clauses off expressions; the collation that they agree on.
fn take<'a>(exprs: impl IntoIterator<Item = &'a mut Expr>) -> SqlResult<Option<String>> {
    let mut found: Option<String> = None;
    for expr in exprs {
        let Expr::Collate { expr: inner, collation } = expr else { continue };
        let name = collation.0.last().and_then(|part| part.as_ident()).map(folded);
        if let Some((a, b)) = found.as_ref().zip(name.as_ref()).filter(|(a, b)| a != b) {
            let message =
                format!("collation mismatch between explicit collations \"{a}\" and \"{b}\"");
            return Err(SqlError::new(SqlState::COLLATION_MISMATCH, message));
        }
        (found, *expr) = (name, inner.as_ref().clone());
    }
    Ok(found)
}

/// Puts keys in the place of texts that are ordered together; by which collation of ICU.
fn order(mut exprs: Vec<&mut Expr>) -> SqlResult<Option<String>> {
    let name = take(exprs.iter_mut().map(|expr| &mut **expr))?;
    let Some(name) = name.filter(|name| name.ends_with(ICU_SUFFIX)) else { return Ok(None) };
    for expr in exprs {
        *expr = function("pg_collation_key", vec![expr.clone(), text(&name)]);
    }
    Ok(Some(name))
}

fn order_by(sorts: &mut [OrderByExpr]) -> SqlResult<()> {
    sorts.iter_mut().try_for_each(|sort| order(vec![&mut sort.expr]).map(drop))
}

fn sorts_of(query: &mut Query) -> &mut [OrderByExpr] {
    match query.order_by.as_mut().map(|order| &mut order.kind) {
        Some(OrderByKind::Expressions(sorts)) => sorts,
        _ => &mut [],
    }
}

/// The arguments of a call, once its own orders are seen to.
fn arguments(call: &mut Function) -> SqlResult<Vec<&mut Expr>> {
    if let Some(WindowType::WindowSpec(window)) = &mut call.over {
        order_by(&mut window.order_by)?;
    }
    let FunctionArguments::List(list) = &mut call.args else { return Ok(vec![]) };
    for clause in &mut list.clauses {
        if let FunctionArgumentClause::OrderBy(sorts) = clause {
            order_by(sorts)?;
        }
    }
    let plain = list.args.iter_mut().filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    Ok(plain.collect())
}

/// One expression, whose parts are done.
fn rewrite(expr: &mut Expr) -> SqlResult<()> {
    let passed_on = match expr {
        Expr::Nested(inner) => take([inner.as_mut()])?,
        Expr::BinaryOp { left, op, right } => {
            let both = vec![left.as_mut(), right];
            match op {
                Op::StringConcat => take(both)?,
                Op::Eq | Op::NotEq => take(both)?.and(None),
                Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => order(both)?.and(None),
                _ => None,
            }
        }
        Expr::Like { expr, pattern, .. } => take([expr.as_mut(), pattern])?.and(None),
        Expr::Between { expr, low, high, .. } if matches!(**expr, Expr::Collate { .. }) => {
            order(vec![expr, low, high])?.and(None)
        }
        Expr::Function(call) => {
            match (call.name.to_string().to_lowercase().as_str(), arguments(call)?) {
                ("coalesce", args) => take(args)?,
                ("min" | "max" | "least" | "greatest", args) => order(args)?.inspect(|_| {
                    *expr = function("pg_collated_text", vec![expr.clone()]);
                }),
                _ => None,
            }
        }
        _ => None,
    };
    if let Some(name) = passed_on {
        let collation = ObjectName::from(vec![Ident::with_quote('"', name)]);
        *expr = Expr::Collate { expr: Box::new(expr.clone()), collation };
    }
    Ok(())
}

/// The collations of a statement's result hold for its ORDER BY alone.
fn for_client(query: &mut Query) -> SqlResult<()> {
    let mut sorts = sorts_of(query).to_vec();
    let SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    if select.distinct.is_some() {
        return Ok(());
    }
    for (place, item) in (1..).zip(&mut select.projection) {
        // Behind a star places are not known.
        let SelectItem::ExprWithAlias { expr, alias } = item else { break };
        for sort in sorts.iter_mut().filter(|_| matches!(expr, Expr::Collate { .. })) {
            let mut named = &sort.expr;
            while let Expr::Nested(inner) = named {
                named = inner;
            }
            if matches!(named, Expr::Identifier(name) if folded(name) == folded(alias))
                || named.to_string().parse::<usize>() == Ok(place)
            {
                sort.expr = expr.clone();
            }
        }
        take([expr])?;
    }
    order_by(&mut sorts)?;
    sorts_of(query).clone_from_slice(&sorts);
    Ok(())
}

struct Keys;

impl VisitorMut for Keys {
    type Break = SqlError;

    /// Columns keep the names of what the client wrote.
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        let SetExpr::Select(select) = query.body.as_mut() else { return ControlFlow::Continue(()) };
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item {
                let alias = Ident::with_quote('"', column_name(expr));
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        order_by(sorts_of(query)).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        rewrite(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}
