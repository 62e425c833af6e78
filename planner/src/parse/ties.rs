//! `FETCH FIRST n ROWS WITH TIES` as a condition on the rank of a row: what the parser finds is
//! `LIMIT quorate_with_ties(n)` (see [`quorate_syntax::spelling`]).

use std::ops::ControlFlow;

use quorate_syntax::dialect::Postgres;
use quorate_syntax::print::ToSql;
use quorate_syntax::spelling::WITH_TIES;
use quorate_syntax::tokens::parser_error;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    Expr, FunctionArguments, LimitClause, OrderByExpr, OrderByKind, Query, SetExpr, Statement,
    VisitorMut,
};
use sqlparser::parser::Parser;

use super::distinct_on::meant;

/// Puts the conditions in.
pub(super) fn to_ranks(statement: &mut Statement) -> SqlResult<()> {
    struct Queries;
    impl VisitorMut for Queries {
        type Break = SqlError;

        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
            match of_query(query) {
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

fn of_query(query: &mut Query) -> SqlResult<()> {
    let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause else {
        return Ok(());
    };
    let Some(count) = limit.as_ref().and_then(marked) else { return Ok(()) };
    *limit = None;
    let skipped = offset.as_ref().map_or_else(|| "0".into(), |offset| offset.value.to_sql());
    let order = match query.order_by.as_ref().map(|order| &order.kind) {
        Some(OrderByKind::Expressions(order)) if !order.is_empty() => order,
        _ => {
            let message = "WITH TIES cannot be specified without ORDER BY clause";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    };
    let select = match query.body.as_mut() {
        SetExpr::Select(select) if select.distinct.is_none() => select,
        _ => return Err(SqlError::unsupported("WITH TIES behind DISTINCT, UNION and their kind")),
    };
    let keys = order.iter().map(|sort| {
        let expr = meant(&sort.expr, &select.projection).clone();
        OrderByExpr { expr, ..sort.clone() }.to_sql()
    });
    let keys = keys.collect::<Vec<_>>().join(", ");
    let last = format!("CAST({skipped} AS bigint) + CAST({count} AS bigint)");
    let ranked = format!("rank() OVER (ORDER BY {keys}) <= {last} AND CAST({count} AS bigint) > 0");
    let ranked = Parser::new(&Postgres)
        .try_with_sql(&ranked)
        .map_err(parser_error)?
        .parse_expr()
        .map_err(parser_error)?;
    select.qualify = Some(ranked);
    Ok(())
}

/// The number of rows, if ties come with them.
fn marked(limit: &Expr) -> Option<String> {
    match limit {
        Expr::Function(call) if call.name.to_string() == WITH_TIES => match &call.args {
            FunctionArguments::List(list) => list.args.first().map(ToSql::to_sql),
            _ => None,
        },
        _ => None,
    }
}
