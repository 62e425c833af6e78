//! From the tokens of a statement to sqlparser's syntax tree.

use std::borrow::Cow;
use std::ops::ControlFlow;

use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::Postgres;
use crate::{
    assignments, chains, check, grammar, inference, lacking, locking, only, regroup, spelling,
    tokens, walk,
};

/// How deep statements may nest.
const DEPTH_MAX: usize = 160;

fn parse<T>(
    tokens: &[TokenWithSpan],
    whole: &str,
    rule: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> SqlResult<T> {
    let tokens =
        assignments::to_calls(spelling::known(crate::clauses::known(tokens::plain(tokens)))?);
    let mut parser = Parser::new(&Postgres)
        .with_recursion_limit(DEPTH_MAX)
        .with_tokens_with_locations(tokens.clone());
    let error = match (rule(&mut parser), parser.peek_token()) {
        (Ok(tree), next) if next.token == Token::EOF => return Ok(tree),
        (Ok(_), next) => tokens::error_near(&next, whole),
        (Err(error), _) => tokens::syntax_error(&error, &tokens, whole),
    };
    Err(lacking::refusal(&tokens).unwrap_or(error))
}

/// Parses the tokens of one statement of the text `whole`.
///
/// # Errors
/// `42601` with a position, or `0A000` for syntax that PostgreSQL has.
pub fn tree(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<ast::Statement> {
    parse(tokens, whole, |parser| parser.parse_statement())
}

/// Parses a statement for the binder: with PostgreSQL's precedence, and checked for what only
/// sqlparser accepts.
///
/// # Errors
/// As [`tree`].
pub fn statement(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<ast::Statement> {
    checked(tokens, whole)
        .map_err(|error| grammar::refusal_if_valid(error, tokens::text_of(whole, tokens)))
}

fn checked(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<ast::Statement> {
    let tokens = inference::named(Cow::Borrowed(tokens), whole)?;
    let mut statement = tree(&tokens, whole)?;
    chains::balance(&mut statement);
    check::check(&statement)?;
    regroup_all(&mut statement);
    chains::balance(&mut statement);
    only::mark(&mut statement, &tokens);
    locking::mark(&mut statement, tokens::lock_strengths(&tokens));
    Ok(statement)
}

fn regroup_all(tree: &mut impl ast::VisitMut) {
    struct Regroup;
    impl ast::VisitorMut for Regroup {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
            regroup::regroup(expr);
            ControlFlow::Continue(())
        }
    }
    let _ = walk::visit_mut(tree, &mut Regroup);
}

fn tokens_of(sql: &str) -> SqlResult<Vec<TokenWithSpan>> {
    let mut all = tokens::split(tokens::tokenize(sql)?);
    match (all.pop(), all.is_empty()) {
        (Some(mut tokens), true) => {
            tokens::cut_names(&mut tokens);
            Ok(tokens)
        }
        _ => Err(SqlError::syntax("one query or expression is expected")),
    }
}

/// Parses the query of a view.
///
/// # Errors
/// As [`tree`].
pub fn query(sql: &str) -> SqlResult<Box<ast::Query>> {
    match statement(&tokens_of(sql)?, sql)? {
        ast::Statement::Query(query) => Ok(query),
        _ => Err(SqlError::syntax("a query is expected")),
    }
}

/// Parses a statement of a routine's body.
///
/// # Errors
/// As [`tree`].
pub fn query_or_write(sql: &str) -> SqlResult<ast::Statement> {
    use ast::Statement::{Delete, Insert, Merge, Query, Update};
    match statement(&tokens_of(sql)?, sql)? {
        parsed @ (Query(_) | Insert(_) | Update(_) | Delete(_) | Merge(_)) => Ok(parsed),
        _ => Err(SqlError::syntax("a query or a write is expected")),
    }
}

/// Whether such a statement is a write, or has one in its `WITH`.
pub fn writes(statement: &ast::Statement) -> bool {
    struct Writes;
    impl ast::Visitor for Writes {
        type Break = ();

        fn pre_visit_statement(&mut self, statement: &ast::Statement) -> ControlFlow<()> {
            match statement {
                ast::Statement::Query(_) => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        }
    }
    walk::visit(statement, &mut Writes).is_break()
}

/// Parses an expression of a definition.
///
/// # Errors
/// As [`tree`].
pub fn expression(sql: &str) -> SqlResult<ast::Expr> {
    let tokens = tokens_of(sql)?;
    let mut expr = parse(&tokens, sql, |parser| parser.parse_expr())
        .map_err(|error| grammar::refusal_if_valid(error, &format!("SELECT ({sql}\n)")))?;
    chains::balance(&mut expr);
    regroup_all(&mut expr);
    only::mark(&mut expr, &tokens);
    Ok(expr)
}
