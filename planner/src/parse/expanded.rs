//! `information_schema._pg_expandarray`, by which drivers ask for the columns of a key. It gives
//! the elements of an array with their places, as rows in a column; here each part of them is a
//! column.

use std::ops::ControlFlow;

use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::{is_word, parser_error};
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{
    AccessExpr, Expr, Ident, Query, Select, SelectItem, SetExpr, Statement, VisitorMut,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::TokenWithSpan;

const CALL: &str = "_pg_expandarray";
/// What it is called in FROM.
const ROWS: &str = "quorate_expanded";
/// The parts of a row.
const PARTS: [&str; 2] = ["x", "n"];

/// Puts the columns there.
///
/// # Errors
/// `42601` for arguments that are none.
pub(super) fn to_columns(statement: &mut Statement, tokens: &[TokenWithSpan]) -> SqlResult<()> {
    if !tokens.iter().any(|token| is_word(Some(token), CALL)) {
        return Ok(());
    }
    let mut whole = Whole::default();
    if let ControlFlow::Break(error) = walk::visit_mut(statement, &mut whole) {
        return Err(error);
    }
    let _: ControlFlow<()> = walk::visit_mut(statement, &mut Parts(whole.0));
    Ok(())
}

/// The argument of a call.
fn argument(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Nested(inner) => argument(inner),
        Expr::Function(call) => {
            let last = call.name.0.last()?.as_ident().map(folded)?;
            let args = call.args.to_sql();
            (last == CALL).then(|| args[1..args.len() - 1].to_owned())
        }
        _ => None,
    }
}

/// The value that a part is taken of, and which part.
fn part(expr: &Expr) -> Option<(&Expr, String)> {
    match expr {
        Expr::CompoundFieldAccess { root, access_chain } => match access_chain.as_slice() {
            [AccessExpr::Dot(Expr::Identifier(name))] => {
                let name = folded(name);
                PARTS.contains(&name.as_str()).then_some((root.as_ref(), name))
            }
            _ => None,
        },
        _ => None,
    }
}

fn column(part: &str) -> SqlResult<Expr> {
    let cast = if part == "n" { "int" } else { "smallint" };
    let text = format!("CAST({ROWS}.{part} AS {cast})");
    Parser::new(&Postgres)
        .try_with_sql(&text)
        .map_err(parser_error)?
        .parse_expr()
        .map_err(parser_error)
}

/// The name of a column for a part of the rows in another.
fn name_of(column: &str, part: &str) -> Ident {
    Ident::with_quote('"', format!("{column}.{part}"))
}

/// Moves the calls to FROM; the names of columns that had whole rows.
#[derive(Default)]
struct Whole(Vec<String>);

impl Whole {
    fn select(&mut self, select: &mut Select) -> SqlResult<()> {
        let mut of = None;
        let mut items = Vec::with_capacity(select.projection.len());
        for item in std::mem::take(&mut select.projection) {
            let (expr, alias) = match &item {
                SelectItem::UnnamedExpr(expr) => (expr, None),
                SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias.clone())),
                _ => {
                    items.push(item);
                    continue;
                }
            };
            if let Some((root, part)) = part(expr)
                && let Some(found) = argument(root)
            {
                of = Some(found);
                let alias = alias.unwrap_or_else(|| Ident::new(&part));
                items.push(SelectItem::ExprWithAlias { expr: column(&part)?, alias });
            } else if let Some(found) = argument(expr) {
                of = Some(found);
                let name = alias.map_or_else(|| CALL.to_owned(), |alias| folded(&alias));
                for part in PARTS {
                    let (expr, alias) = (column(part)?, name_of(&name, part));
                    items.push(SelectItem::ExprWithAlias { expr, alias });
                }
                self.0.push(name);
            } else {
                items.push(item);
            }
        }
        select.projection = items;
        let (Some(of), Some(last)) = (of, select.from.last_mut()) else { return Ok(()) };
        let text = format!(
            "SELECT 1 FROM t CROSS JOIN LATERAL unnest({of}) WITH ORDINALITY AS {ROWS}(x, n)"
        );
        let query = Parser::new(&Postgres)
            .try_with_sql(&text)
            .map_err(parser_error)?
            .parse_query()
            .map_err(parser_error)?;
        if let SetExpr::Select(mut own) = *query.body
            && let Some(own) = own.from.pop()
        {
            last.joins.extend(own.joins);
        }
        Ok(())
    }
}

impl VisitorMut for Whole {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        match query.body.as_mut() {
            SetExpr::Select(select) => {
                self.select(select).map_or_else(ControlFlow::Break, ControlFlow::Continue)
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Takes parts of the rows by the columns they are in now.
struct Parts(Vec<String>);

impl VisitorMut for Parts {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let Some((root, part)) = part(expr) else { return ControlFlow::Continue(()) };
        let root = if let Expr::Nested(inner) = root { inner } else { root };
        let mut names = match root {
            Expr::Identifier(name) => vec![name.clone()],
            Expr::CompoundIdentifier(names) => names.clone(),
            _ => return ControlFlow::Continue(()),
        };
        if let Some(last) = names.last_mut()
            && self.0.contains(&folded(last))
        {
            *last = name_of(&folded(last), &part);
            *expr = Expr::CompoundIdentifier(names);
        }
        ControlFlow::Continue(())
    }
}
