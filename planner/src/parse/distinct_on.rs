//! `SELECT DISTINCT ON … ORDER BY …` as DataFusion takes it: the expressions of both clauses in one
//! order, and all those of `DISTINCT ON` first.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    Distinct, Expr, OrderByExpr, OrderByKind, OrderByOptions, Query, SelectItem, SetExpr,
    Statement, Value, VisitorMut,
};

/// Brings them in order wherever they stand.
pub(super) fn align(statement: &mut Statement) -> SqlResult<()> {
    struct Queries;
    impl VisitorMut for Queries {
        type Break = SqlError;

        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
            match align_query(query) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => ControlFlow::Break(error),
            }
        }
    }
    match walk::visit_mut(statement, &mut Queries) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

fn align_query(query: &mut Query) -> SqlResult<()> {
    let SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    let projection = &select.projection;
    let Some(Distinct::On(on)) = &mut select.distinct else { return Ok(()) };
    let Some(order) = &mut query.order_by else { return Ok(()) };
    let OrderByKind::Expressions(order) = &mut order.kind else { return Ok(()) };
    let mut left: Vec<Expr> = Vec::new();
    for expr in std::mem::take(on) {
        if !left.iter().any(|known| meant(known, projection) == meant(&expr, projection)) {
            left.push(expr);
        }
    }
    let mut sorts: Vec<OrderByExpr> = Vec::new();
    let mut others = false;
    for sort in std::mem::take(order) {
        let own = meant(&sort.expr, projection).clone();
        if sorts.iter().any(|known| *meant(&known.expr, projection) == own) {
            continue;
        }
        match left.iter().position(|expr| *meant(expr, projection) == own) {
            Some(_) if others => return Err(mismatch()),
            Some(i) => {
                left.remove(i);
                // As it is written: what it stands for may be a place or a name again.
                on.push(sort.expr.clone());
                sorts.push(sort);
            }
            None => {
                others = true;
                sorts.push(sort);
            }
        }
    }
    if others && !left.is_empty() {
        return Err(mismatch());
    }
    for expr in left {
        let options = OrderByOptions { asc: None, nulls_first: None };
        sorts.push(OrderByExpr { expr: expr.clone(), options, with_fill: None });
        on.push(expr);
    }
    *order = sorts;
    Ok(())
}

fn mismatch() -> SqlError {
    let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
}

/// What an expression of either clause stands for: a number and the name of a result column, that
/// column.
pub(super) fn meant<'a>(expr: &'a Expr, projection: &'a [SelectItem]) -> &'a Expr {
    let column = |item: &'a SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    };
    match expr {
        Expr::Nested(inner) => meant(inner, projection),
        Expr::Value(value) => match &value.value {
            Value::Number(digits, _) => {
                let place = digits.parse::<usize>().ok().and_then(|n| n.checked_sub(1));
                place.and_then(|i| projection.get(i)).and_then(column).unwrap_or(expr)
            }
            _ => expr,
        },
        Expr::Identifier(name) => {
            let mut named = projection.iter().filter_map(|item| match item {
                SelectItem::ExprWithAlias { expr, alias } => {
                    (folded(alias) == folded(name)).then_some(expr)
                }
                _ => None,
            });
            named.next().filter(|first| named.all(|other| other == *first)).unwrap_or(expr)
        }
        other => other,
    }
}
