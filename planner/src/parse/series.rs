//! `generate_series` and its like in a select list: PostgreSQL gives a row for each of their
//! values, as if they stood in FROM, where they are put. A call in FROM is LATERAL without saying
//! so.

use std::ops::ControlFlow;

use quorate_functions::aggregates;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::{column_name, folded};
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::parser_error;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, Expr, Ident, SelectItem, Statement, TableFactor, Visitor, VisitorMut};
use sqlparser::parser::Parser;

use crate::semantics::series::NAMES;

const ALIAS: &str = "quorate_series";

/// Moves calls in select lists to FROM.
pub(super) fn to_from(statement: &mut Statement) -> SqlResult<()> {
    struct Selects;
    impl VisitorMut for Selects {
        type Break = SqlError;

        fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<SqlError> {
            match comes_after_distinct(query) {
                true => ControlFlow::Break(SqlError::unsupported(
                    "a function that gives rows behind DISTINCT ON",
                )),
                false => ControlFlow::Continue(()),
            }
        }

        fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<SqlError> {
            if let Err(error) = moved(select) {
                return ControlFlow::Break(error);
            }
            // Functions in FROM may refer to what stands before them, with the word or without.
            let mut first = true;
            for from in &mut select.from {
                let joined = from.joins.iter_mut().map(|join| &mut join.relation);
                for relation in std::iter::once(&mut from.relation).chain(joined) {
                    match relation {
                        TableFactor::Function { lateral, .. } => *lateral = !first,
                        TableFactor::Table { .. } => as_function(relation, !first),
                        _ => {}
                    }
                    first = false;
                }
            }
            ControlFlow::Continue(())
        }
    }
    match walk::visit_mut(statement, &mut Selects) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Whether there are series and none is sorted by: PostgreSQL makes their rows after `DISTINCT ON`.
fn comes_after_distinct(query: &ast::Query) -> bool {
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return false };
    let Some(ast::Distinct::On(on)) = &select.distinct else { return false };
    let sorts = query.order_by.iter().flat_map(|order| match &order.kind {
        ast::OrderByKind::Expressions(sorts) => sorts.as_slice(),
        ast::OrderByKind::All(_) => &[],
    });
    let keys: Vec<&Expr> = on.iter().chain(sorts.map(|sort| &sort.expr)).collect();
    let mut are_keys = select.projection.iter().zip(1..).filter_map(|(item, place)| {
        let (expr, name) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, column_name(expr)),
            SelectItem::ExprWithAlias { expr, alias } => (expr, folded(alias)),
            _ => return None,
        };
        let mut seen = Seen::default();
        let _: ControlFlow<()> = walk::visit(expr, &mut seen);
        let is_it = |key: &&Expr| match key {
            Expr::Identifier(own) => folded(own) == name,
            key => *key == expr || key.to_string().parse() == Ok::<usize, _>(place),
        };
        (!seen.series.is_empty()).then(|| keys.iter().any(is_it))
    });
    are_keys.next().is_some_and(|first| !first && !are_keys.any(|is| is))
}

/// A call in FROM, as what the parser makes of one that follows the word LATERAL.
fn as_function(relation: &mut TableFactor, lateral: bool) {
    if let TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } = relation {
        *relation = TableFactor::Function {
            lateral,
            name: name.clone(),
            args: args.args.clone(),
            with_ordinality: *with_ordinality,
            alias: alias.clone(),
        };
    }
}

fn call_name(function: &ast::Function) -> String {
    let last = function.name.0.last().and_then(|part| part.as_ident());
    last.map(|ident| ident.value.to_lowercase()).unwrap_or_default()
}

/// What is in a select list, subqueries left out.
#[derive(Default)]
struct Seen {
    series: Vec<ast::Function>,
    aggregates: bool,
    windows: bool,
    depth: usize,
}

impl Visitor for Seen {
    type Break = ();

    fn pre_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(function) = expr
            && self.depth == 0
        {
            let name = call_name(function);
            if NAMES.contains(&name.as_str()) {
                self.series.push(function.clone());
            }
            // Beside them a series would be counted after the grouping.
            self.aggregates |= aggregates::is_one(&name) && function.over.is_none();
            self.windows |= function.over.is_some();
        }
        ControlFlow::Continue(())
    }
}

/// Several series: each row has the next value of all of them, NULL behind the end of the shorter.
fn side_by_side(select: &mut ast::Select, calls: &[ast::Function]) -> SqlResult<()> {
    struct Replace<'a>(&'a [ast::Function]);
    impl VisitorMut for Replace<'_> {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Function(function) = expr
                && let Some(i) = self.0.iter().position(|call| call == function)
            {
                *expr = Expr::CompoundIdentifier(vec![Ident::new(ALIAS), Ident::new(value(i))]);
            }
            ControlFlow::Continue(())
        }
    }
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) = item {
            let alias = Ident::with_quote('"', column_name(expr));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
        if let SelectItem::ExprWithAlias { expr, .. } = item {
            let _: ControlFlow<()> = walk::visit_mut(expr, &mut Replace(calls));
        }
    }
    let (mut from, mut place) = (String::new(), String::new());
    for (i, call) in calls.iter().enumerate() {
        let series = format!(
            "{call} WITH ORDINALITY AS quorate_s{i} ({}, n)",
            value(i),
            call = call.to_sql()
        );
        if i == 0 {
            (from, place) = (series, "quorate_s0.n".into());
        } else {
            from = format!("{from} FULL JOIN {series} ON {place} = quorate_s{i}.n");
            place = format!("coalesce({place}, quorate_s{i}.n)");
        }
    }
    let values = (0..calls.len()).map(value).collect::<Vec<_>>().join(", ");
    let text = format!("LATERAL (SELECT {values} FROM {from} ORDER BY {place}) AS {ALIAS}");
    let mut parser = Parser::new(&Postgres).try_with_sql(&text).map_err(parser_error)?;
    select.from.push(parser.parse_table_and_joins().map_err(parser_error)?);
    Ok(())
}

fn value(i: usize) -> String {
    format!("quorate_v{i}")
}

fn moved(select: &mut ast::Select) -> SqlResult<()> {
    let mut seen = Seen::default();
    for item in &select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            let _: ControlFlow<()> = walk::visit(expr, &mut seen);
        }
    }
    let Some(first) = seen.series.first().cloned() else { return Ok(()) };
    let name = call_name(&first);
    let grouped = !matches!(&select.group_by, ast::GroupByExpr::Expressions(e, _) if e.is_empty());
    if seen.aggregates || grouped || select.having.is_some() {
        return Err(SqlError::unsupported(format_args!("{name} beside aggregates or GROUP BY")));
    }
    if seen.windows {
        return Err(SqlError::unsupported(format_args!("{name} beside window functions")));
    }
    let mut calls: Vec<ast::Function> = Vec::new();
    for call in seen.series {
        if !calls.contains(&call) {
            calls.push(call);
        }
    }
    if calls.len() > 1 {
        return side_by_side(select, &calls);
    }
    let ast::FunctionArguments::List(list) = first.args else {
        return Err(SqlError::unsupported(format_args!("{name} of a query")));
    };
    struct Replace<'a>(&'a str);
    impl VisitorMut for Replace<'_> {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Function(function) = expr
                && call_name(function) == self.0
            {
                *expr = Expr::CompoundIdentifier(vec![Ident::new(ALIAS), Ident::new(self.0)]);
            }
            ControlFlow::Continue(())
        }
    }
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            let _: ControlFlow<()> = walk::visit_mut(expr, &mut Replace(&name));
        }
    }
    let relation = TableFactor::Function {
        lateral: false,
        name: ast::ObjectName::from(vec![Ident::new(&name)]),
        args: list.args,
        with_ordinality: false,
        alias: Some(ast::TableAlias {
            explicit: true,
            name: Ident::new(ALIAS),
            columns: vec![ast::TableAliasColumnDef::from_name(name.as_str())],
            at: None,
        }),
    };
    select.from.push(ast::TableWithJoins { relation, joins: vec![] });
    Ok(())
}
