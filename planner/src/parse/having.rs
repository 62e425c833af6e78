//! Aggregates that are compared with the rows of a subquery: `HAVING sum(a) >= ALL (SELECT …)`.
//!
//! Other comparisons go into the subquery, where an aggregate would be that one's. These are made
//! with an array of its rows.

use std::ops::ControlFlow;

use quorate_functions::aggregates;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, BinaryOperator as Op, Expr, Query, Statement, VisitorMut};

use super::subqueries::{keep_name, parse};

/// Rewrites them wherever they stand.
pub(super) fn rewrite(statement: &mut Statement) -> SqlResult<()> {
    struct Comparisons;
    impl VisitorMut for Comparisons {
        type Break = SqlError;

        fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<SqlError> {
            select.projection.iter_mut().for_each(keep_name);
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
            match compared(expr).map(|text| parse(&text?)) {
                Some(Ok(compared)) => *expr = compared,
                Some(Err(error)) => return ControlFlow::Break(error),
                None => {}
            }
            ControlFlow::Continue(())
        }
    }
    match walk::visit_mut(statement, &mut Comparisons) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// The comparison with an array, if an aggregate is compared.
fn compared(expr: &Expr) -> Option<SqlResult<String>> {
    let (left, op, query, quantifier) = match expr {
        Expr::AnyOp { left, compare_op, right, .. } => (left, compare_op, rows(right)?, "ANY"),
        Expr::AllOp { left, compare_op, right } => (left, compare_op, rows(right)?, "ALL"),
        Expr::InSubquery { expr, subquery, negated } => match negated {
            false => (expr, &Op::Eq, subquery.as_ref(), "ANY"),
            true => (expr, &Op::NotEq, subquery.as_ref(), "ALL"),
        },
        _ => return None,
    };
    let aggregate = |expr: &Expr| match expr {
        Expr::Function(call) if call.over.is_none() => {
            aggregates::is_one(&call.name.to_string().to_lowercase())
        }
        _ => false,
    };
    let found = walk::expressions(left, |expr| match aggregate(expr) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    });
    found.is_break().then(|| match super::rewrite::columns(left) {
        Some(_) => Err(SqlError::unsupported("a row of aggregates beside a subquery")),
        None => Ok(format!(
            "pg_element({left}) {op} {quantifier} (ARRAY({query}))",
            left = left.to_sql(),
            query = query.to_sql(),
            op = op.to_sql()
        )),
    })
}

fn rows(right: &Expr) -> Option<&Query> {
    match right {
        Expr::Subquery(query) => Some(query),
        _ => None,
    }
}
